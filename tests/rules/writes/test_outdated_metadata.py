"""A node never makes a client discard data because of metadata that may be outdated."""

import json
import socket
import time

import pyarrow as pa
import pytest

from dsdbd.meta import commands
from dsdbd.meta.state import Privilege
from tests.inputs.prometheus.requests import request_1, request_2, series
from tests.live.daemons import free_port, request, wait_until
from tests.rules.privileges.roles import PASSWORD, SETTINGS, administer, create_user, login, propose
from tests.rules.privileges.test_accounts import token
from tests.rules.privileges.test_sql import login_error

DAY_S = 86_400
PROTOBUF = {"Content-Type": "application/x-protobuf", "Content-Encoding": "snappy"}
PROTOCOLS = ("1", "2", "3", "remote write 1", "remote write 2", "otlp")


def send(node, protocol, database, policy="autogen", age_s=0, headers=None, name="m", **credentials):
    """Write one float, and return the status. OTLP reports a dropped point with the status 200, which becomes 400."""
    time_s, headers, bucket = int(time.time()) - age_s, headers or {}, f"{database}/{policy}"
    body = f"{name} value=1,gauge=1 {time_s * 10**9}".encode()
    path, params = {
        "1": ("/write", {"db": database, "rp": policy}),
        "2": ("/api/v2/write", {"bucket": bucket}),
        "3": ("/api/v3/write_lp", {"db": bucket}),
        "otlp": (f"/otlp/{bucket}/v1/metrics", {}),
    }.get(protocol, (f"/prometheus/{bucket}/api/v1/write", {}))
    if protocol.startswith("remote write"):
        encode = request_1 if protocol.endswith("1") else request_2
        body = pa.compress(encode(series({"__name__": name}, (time_s * 1000, 1))), "snappy", asbytes=True)
        headers = headers | PROTOBUF
        headers["Content-Type"] += ";proto=io.prometheus.write.v2.Request" * protocol.endswith("2")
    elif protocol == "otlp":
        metric = {"name": name, "gauge": {"dataPoints": [{"timeUnixNano": str(time_s * 10**9), "asDouble": 1}]}}
        body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": [metric]}]}]}).encode()
        headers = headers | {"Content-Type": "application/json"}
    response = request("POST", node.url(path, **params, **credentials), body, headers)
    if response.status == 503:  # Telegraf discards a batch if the error has one of these phrases, whatever the status.
        assert not any(
            one in response.body
            for one in (b"database not found", b"policy not found", b"partial write", b"beyond retention")
        )
    return response.status if response.status != 200 else 400 if response.json else 204


def is_leader(node):
    return node.call(lambda services: services.node.metadata.raft.status().role == "leader")


def start(cluster, count):
    nodes = cluster.grow(count, settings=SETTINGS)
    create_user(nodes[0], "admin", admin=True)
    for name in ("ungranted", "renewed"):
        create_user(nodes[0], name)
    administer(nodes[0], f"CREATE DATABASE d WITH REPLICATION {count}; GRANT ALL ON d TO renewed")
    administer(nodes[0], f"CREATE RETENTION POLICY short ON d DURATION 1d REPLICATION {count}")
    cluster.barrier()
    for policy in ("autogen", "short"):
        assert {send(nodes[-1], protocol, "d", policy, **login("admin")) for protocol in PROTOCOLS} == {204}
    assert nodes[0].write('retyped value="x",gauge="x"', db="d", **login("admin")).status == 204
    return nodes


def requests_that_a_change_allows(node, protocol):
    admin = login("admin")
    return {
        "user": send(node, protocol, "d", **login("new")),
        "token": send(node, protocol, "d", headers={"Authorization": f"Bearer {token('new')}"}),
        "password": send(node, protocol, "d", u="renewed", p="another"),
        "privilege": send(node, protocol, "d", **login("ungranted")),
        "database": send(node, protocol, "later", **admin),
        "policy": send(node, protocol, "d", "later", **admin),
        "duration": send(node, protocol, "d", "short", 2 * DAY_S, **admin),
        "type": send(node, protocol, "d", name="retyped", **admin),
    }


def change(node):
    create_user(node, "new")
    for user in ("new", "ungranted"):
        propose(node, commands.SetPrivilege(user, "d", Privilege.ALL))
    administer(node, "SET PASSWORD FOR renewed = 'another'; CREATE DATABASE later; DROP MEASUREMENT retyped")
    administer(node, "CREATE RETENTION POLICY later ON d DURATION INF REPLICATION 3")
    administer(node, "ALTER RETENTION POLICY short ON d DURATION 9d")


REJECTED = {"user": 401, "token": 401, "password": 401, "privilege": 403, "database": 404, "policy": 404}
REJECTED |= {"duration": 400, "type": 400}


@pytest.mark.slow_except(protocols=[PROTOCOLS[:1]])
@pytest.mark.parametrize("protocols", [PROTOCOLS[:1], PROTOCOLS[1:]], ids=["write", "others"])
def test_isolated_node_lets_agents_retry(cluster, protocols):
    first, _, third = start(cluster, 3)
    for protocol in protocols:
        assert requests_that_a_change_allows(third, protocol) == REJECTED, protocol
    with cluster.network.isolate(third):
        cluster.advance(5)
        change(first)
        for protocol in protocols:
            assert requests_that_a_change_allows(third, protocol) == dict.fromkeys(REJECTED, 503), protocol
        assert send(third, "1", "d", **login("admin")) == 204
        assert send(third, "1", "d") == 401, "a client must still be asked for its credentials"
    cluster.advance(10)
    for protocol in protocols:
        assert requests_that_a_change_allows(third, protocol) == dict.fromkeys(REJECTED, 204), protocol


@pytest.mark.parametrize("kind", ["privilege", "policy", "duration"])
def test_lagging_node_catches_up_before_it_decides(cluster, kind):
    nodes = start(cluster, 3)
    (leader,) = filter(is_leader, nodes)
    lagging = next(one for one in nodes if one is not leader)
    command, policy, age_s, user = {
        "privilege": (commands.SetPrivilege("ungranted", "d", Privilege.WRITE), "autogen", 0, "ungranted"),
        "policy": (commands.CreateRetentionPolicy("d", "later", 0, 3), "later", 0, "admin"),
        "duration": (commands.UpdateRetentionPolicy("d", "short", 0), "short", 2 * DAY_S, "admin"),
    }[kind]
    index = lagging.call(lambda services: services.node.metadata.state.index)
    with cluster.network.delay(leader, lagging, 0.2), cluster.network.delay(lagging, leader, 0.2):
        propose(leader, command)
        assert lagging.call(lambda services: services.node.metadata.state.index) == index
        assert send(lagging, "1", "d", policy, age_s, **login(user)) == 204


@pytest.mark.parametrize("leads", [True, False])
def test_survivor_of_two_voters_knows_that_its_metadata_is_current(cluster, leads):
    """Otherwise, an agent with one conflicting field in each batch could store nothing until the other node returns."""
    nodes = start(cluster, 2)
    survivor, other = sorted(nodes, key=lambda one: is_leader(one) != leads)
    cluster.advance(1)
    other.kill()
    survivor.query("CREATE DATABASE uncommitted", **login("admin"))
    cluster.advance(10)
    found = requests_that_a_change_allows(survivor, "1")
    # A lone node cannot check its clock, so it tries to create a shard group for the expired point.
    assert found == REJECTED | {"database": 503, "duration": 503}


def test_data_node_does_not_wait_for_a_meta_node_that_hangs(cluster):
    voters = start(cluster, 3)
    node = cluster.add(join=[voters[0].meta_address], settings=SETTINGS | {"meta": ["enabled = false"]}).start()
    cluster.advance(5)
    assert send(node, "1", "d", **login("admin")) == 204
    for hanging, statuses in ((filter(is_leader, voters), (403, 404)), (voters, (503, 503))):
        for voter in hanging:
            cluster.network.block(node, voter, "/cluster/barrier")
        for database, status in zip(("d", "missing"), statuses, strict=True):
            cluster.advance(1)
            start_s = cluster.now_s
            assert send(node, "1", database, **login("ungranted")) == status
            # The cluster's clock is simulated. Telegraf gives up after five seconds.
            assert cluster.now_s - start_s < (5 if status == 503 else 1)


def test_failed_logins_cause_few_raft_entries(cluster):
    first, *_ = start(cluster, 3)

    def commits():
        return first.call(lambda services: services.node.metadata.raft.status().commit_index)

    before, start_s = commits(), cluster.now_s
    assert {send(first, "1", "d", **login("missing")) for _ in range(50)} == {401}
    assert 0 < commits() - before <= 1 + 2 * (cluster.now_s - start_s) < 25


def test_isolated_node_does_not_reject_readers(cluster):
    third = start(cluster, 3)[2]
    third.stop()
    third.pgsql_port = free_port()
    third.start()
    cluster.advance(5)
    paths = {"/query": {"q": "SHOW MEASUREMENTS"}, "/sql": {"q": "SELECT 1"}, "/prometheus/d/api/v1/labels": {}}
    with cluster.network.isolate(third):
        cluster.advance(5)
        for user in ("new", "ungranted"):
            assert {third.get(path, db="d", **params, **login(user)).status for path, params in paths.items()} == {503}
            assert login_error(third, user, "d", PASSWORD)["C"] == "57P03"


def test_listener_waits_for_a_policy_that_may_exist(cluster):
    first, _ = cluster.grow(2)
    first.rows("CREATE DATABASE d")
    port = free_port()
    udp = ["enabled = true", f'bind-address = "127.0.0.1:{port}"', 'database = "d"', 'retention-policy = "later"']
    third = cluster.add(join=[first.meta_address], settings={"udp": udp}).start()
    cluster.advance(5)
    with cluster.network.isolate(third), socket.socket(type=socket.SOCK_DGRAM) as sender:
        cluster.advance(5)
        first.rows("CREATE RETENTION POLICY later ON d DURATION INF REPLICATION 3")
        sender.sendto(b"m v=1 1", ("127.0.0.1", port))
        wait_until(lambda: "received points cannot be stored yet" in third.log, "the listener has tried")
    wait_until(lambda: first.rows("SELECT v FROM d.later.m", epoch="ns") == [[1, 1]], "the point is stored", 60)
