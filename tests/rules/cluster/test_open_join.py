"""A new cluster gives its secret to a node that has only -join, for as long as that node could administer it."""

from __future__ import annotations

import ssl
import urllib.error
import urllib.request
from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.membership.applicant import GRANT_PATH, OFFER_PATH
from dsdbd.cluster.membership.messages import PROTOCOL, JoinRequest, encode
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.secret import store_secrets
from dsdbd.cluster.rpc.signing import signed_headers
from dsdbd.errors import DSDBError
from dsdbd.system.tls.link_security import LinkSecurity, Mode
from dsdbd.system.tls.node_certificates import ANY_DIGEST
from tests.helpers.certificates import make_certificate
from tests.inprocess.programs import run_cli
from tests.live.daemons import free_port, request, wait_until
from tests.rules.cluster.test_events import held
from tests.rules.cluster.test_membership import empty
from tests.rules.cluster.test_recovery import recover
from tests.rules.cluster.test_secrets import invitation, renew, secret_of
from tests.rules.cluster.test_startup_errors import refused, with_secret, write_secret

if TYPE_CHECKING:
    from tests.inprocess.cluster import InProcessCluster, Node

CLOSED = {"DSDB_CLUSTER_OPEN_JOIN": "false"}
AUTHENTICATED = {"DSDB_HTTP_AUTH_ENABLED": "true"}
SUPPLIED = "a secret that it did not generate"
OWN_SECRET = b"the secret of the operator"
APPLICATION = encode(JoinRequest(PROTOCOL, "a" * 32, "", "stranger:8088", "", ""))


def host(cluster: InProcessCluster, *join: Node, environ: dict[str, str] | None = None, **settings: list[str]) -> Node:
    """Add a node that listens on all interfaces, as it does by default."""
    node = cluster.add(settings={"": ['hostname = "127.0.0.1"'], **settings}, join=[one.meta_address for one in join])
    node.environ = {
        "DSDB_META_BIND_ADDRESS": f":{node.http_port}",
        "DSDB_HTTP_BIND_ADDRESS": f":{node.http_port}",
        "DSDB_META_HTTP_BIND_ADDRESS": f":{node.meta_port}",
        **(environ or {}),
    }
    return node


def restart(node: Node, environ: dict[str, str]) -> None:
    node.stop()
    node.environ = {**node.environ, **environ}
    node.start()


def apply_directly(member: Node, address: str) -> str:
    """Request the secret as a node does, but without asking for an offer first. Return the error, or ""."""

    async def send(services) -> str:
        security = LinkSecurity(mode=Mode.ALWAYS, only_digest=ANY_DIGEST)
        peers = PeerClient(security, lambda: (services.node.cluster_id, ""))
        try:
            await peers.call(address, "POST", GRANT_PATH, APPLICATION, timeout_s=30)
        except DSDBError as error:
            return error.message
        finally:
            await peers.close()
        return ""

    return member.call(send)


def assert_closed(member: Node, reason: str) -> Node:
    """Assert that a node is refused with the reason and the remedy, and return that node."""
    late = host(member.cluster, member)
    refused(late, 15, member.meta_address, reason, "dsdb node invite")
    assert not list((late.root / "meta").glob("cluster.secret*"))
    assert reason in apply_directly(member, member.address)
    return late


def asks_for_renewal(node: Node, key: str = "problems") -> bool:
    return any("dsdb node renew-secret" in one for one in node.status()[key])


@pytest.mark.slow
def test_nodes_join_through_any_member(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    second = host(cluster, first, meta=["enabled = false"]).start()
    third = host(cluster)
    third.join = [second.address]
    third.start()
    assert secret_of(first) == secret_of(second) == secret_of(third)
    assert renew(third).status == 200
    restart(first, {})
    fourth = host(cluster, first).start()
    first.rows("CREATE DATABASE d WITH REPLICATION 4")
    wait_until(lambda: fourth.write("m v=1 1", db="d", consistency="all").status == 204, "all nodes store a point")
    cluster.advance(3)
    assert [(one.node, one.address) for one in held(first, "open_join")] == [
        (one.address, "127.0.0.1") for one in (second, third, fourth)
    ]
    assert first.status()["open_join"] and not asks_for_renewal(first, "notices")
    assert not any(secret_of(first).strip() in one.log for one in cluster.daemons)


@pytest.mark.slow
@pytest.mark.parametrize("has_run_alone", [False, True])
def test_nodes_with_the_same_join_list_form_one_cluster(cluster: InProcessCluster, has_run_alone: bool) -> None:
    nodes = [host(cluster) for _ in range(3)]
    for node in nodes:
        if has_run_alone:
            node.start().stop()
        node.join = [one.meta_address for one in nodes]
    for node in nodes:
        node.start(wait=False)
        cluster.advance(1)
    for node in nodes:
        node.wait_ready()
    cluster.wait_servers(3)
    assert len({secret_of(node) for node in nodes}) == 1
    host(cluster, nodes[1]).start()


@pytest.mark.slow
def test_node_waits_for_its_member_and_trusts_nobody_meanwhile(cluster: InProcessCluster) -> None:
    first = host(cluster)
    second = host(cluster, first).start(wait=False)
    wait_until(lambda: f"waiting for {first.meta_address}" in second.log, "the node waits")
    headers = signed_headers(b"", method="GET", path_qs="/cluster/hello", cluster_id="", sender="", body=b"")
    assert request("GET", second.url("/cluster/hello"), headers=headers).status == 403
    assert "not a member" in apply_directly(second, second.address)
    first.start()
    second.wait_ready()


@pytest.mark.slow
def test_single_node_joins_only_if_it_is_empty(cluster: InProcessCluster) -> None:
    first, unused, used = (host(cluster).start() for _ in range(3))
    used.rows("CREATE DATABASE kept")
    for node in (unused, used):
        node.join = [first.meta_address]
        restart(node, {})
    assert len(first.servers()["data_nodes"]) == 2 and secret_of(unused) == secret_of(first)
    assert used.rows("SHOW DATABASES") == [["kept"]] and secret_of(used) != secret_of(first)


@pytest.mark.slow
def test_cluster_that_began_on_loopback_is_open_at_its_new_addresses(cluster: InProcessCluster) -> None:
    local = cluster.add().start()
    local.stop()
    first = host(cluster)
    first.root = local.root
    host(cluster, first.start()).start()


@pytest.mark.slow
@pytest.mark.parametrize(("environ", "reason"), [(CLOSED, "open-join = false"), (AUTHENTICATED, "authentication")])
def test_setting_of_any_member_closes_the_cluster_permanently(
    cluster: InProcessCluster, environ: dict[str, str], reason: str
) -> None:
    assert_closed(host(cluster, environ=environ).start(), reason)
    first = host(cluster).start()
    refused(host(cluster, first, environ=environ), 15, "does not request one", "dsdb node invite")
    second = host(cluster, first).start()
    restart(second, environ)
    wait_until(lambda: not first.status()["open_join"], "the cluster is closed")
    restart(second, {name: str(value == "false").lower() for name, value in environ.items()})
    late = assert_closed(first, reason)
    late.arguments = invitation(first)
    late.start()
    assert len(held(first, "open_join")) == 1 and not asks_for_renewal(first)


@pytest.mark.slow
def test_user_closes_the_cluster(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    first.rows("CREATE USER ann WITH PASSWORD 'word'")
    first.rows("DROP USER ann")
    assert_closed(first, "a user was created")


@pytest.mark.slow_except(source=["copy", "cluster file"])
@pytest.mark.parametrize("has_run", [False, True])
@pytest.mark.parametrize("source", ["copy", "setting", "variable", "cluster file"])
def test_supplied_secret_is_never_given_away(cluster: InProcessCluster, source: str, has_run: bool) -> None:
    first, file = host(cluster), cluster.root / "supplied.toml"
    if has_run:
        first.start().rows("CREATE DATABASE d")
        first.stop()
    (first.root / "meta").mkdir(parents=True, exist_ok=True)
    if source == "copy":
        store_secrets(first.root / "meta", [OWN_SECRET])
    elif source == "setting":
        first.settings |= with_secret(write_secret(file, OWN_SECRET.decode()))
    elif source == "variable":
        first.environ |= {"DSDB_CLUSTER_SECRET": OWN_SECRET.decode()}
    else:
        write_secret(file, f'secret = "{OWN_SECRET.decode()}"\n[machines."127.0.0.1"]\n')
        first.arguments = "-cluster", str(file)
    assert_closed(first.start(), SUPPLIED)


@pytest.mark.slow
def test_member_with_a_local_api_stays_closed(cluster: InProcessCluster) -> None:
    first = host(cluster)
    first.environ |= {"DSDB_HTTP_BIND_ADDRESS": first.address}
    assert_closed(first.start(), "only local clients")
    assert "404" in apply_directly(first, first.meta_address)
    second = host(cluster, first)
    second.arguments = invitation(first)
    host(cluster, first, second.start()).start()


@pytest.mark.slow
def test_secret_is_requested_from_the_client_port(cluster: InProcessCluster) -> None:
    first, port = host(cluster), free_port()
    first.environ |= {"DSDB_META_BIND_ADDRESS": f":{port}"}
    first.start()
    assert "404" in apply_directly(first, f"127.0.0.1:{port}")
    host(cluster, first).start()


def test_plain_http_cannot_obtain_the_secret(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    own = {"X-DSDB-Cluster": first.status()["cluster_id"]}
    for headers in (own, own | {"Origin": "http://example.org"}, own | {"X-Forwarded-Proto": "https"}):
        assert request("POST", first.url(GRANT_PATH), APPLICATION, headers).status == 403
    assert secret_of(first).strip().encode() not in first.get(OFFER_PATH).body
    assert not held(first, "open_join")


def test_https_admits_nodes_but_not_browsers(cluster: InProcessCluster) -> None:
    make_certificate(certificate := cluster.root / "https.pem")
    https = ["https-enabled = true", f'https-certificate = "{certificate}"']
    first = host(cluster, http=https, meta=https).start(wait=False)
    second = host(cluster, first).start()
    assert secret_of(first) == secret_of(second)
    headers = {"X-DSDB-Cluster": second.status()["cluster_id"]}
    context = ssl.create_default_context(cafile=certificate)
    with cluster.real_time(), pytest.raises(urllib.error.HTTPError, match="403") as rejected:
        urllib.request.urlopen(
            urllib.request.Request(f"https://{first.address}{GRANT_PATH}", APPLICATION, headers), context=context
        )
    with rejected.value as response:
        assert b"connection from a node" in response.read()


@pytest.mark.slow_except(mode=["never"])
@pytest.mark.parametrize("mode", ["never", "always"])
def test_nodes_join_with_any_encryption_setting(cluster: InProcessCluster, mode: str) -> None:
    first, second = nodes = [host(cluster, environ={"DSDB_CLUSTER_ENCRYPTION": mode}) for _ in range(2)]
    for node in nodes:
        node.join = [first.meta_address, second.meta_address]
        node.start(wait=False)
    for node in nodes:
        node.wait_ready()
    assert secret_of(first) == secret_of(second)


@pytest.mark.slow
def test_node_with_certificates_verifies_the_member(cluster: InProcessCluster) -> None:
    make_certificate(pem := cluster.root / "nodes.pem")
    files = {"DSDB_CLUSTER_ENCRYPTION_CERTIFICATE": str(pem), "DSDB_CLUSTER_ENCRYPTION_AUTHORITY": str(pem)}
    refused(host(cluster, host(cluster).start(), environ=files), 15, "untrusted certificate")
    host(cluster, host(cluster, environ=files).start(), environ=files).start()


@pytest.mark.slow_except(is_removed=[True])
@pytest.mark.parametrize("is_removed", [False, True])
def test_status_asks_for_a_renewal_until_it_is_done(cluster: InProcessCluster, is_removed: bool) -> None:
    first = host(cluster).start()
    second = host(cluster, first, meta=["enabled = false"]).start()
    if is_removed:
        assert renew(first).status == 200  # The member receives the new secret too.
        first.rows(f"DROP DATA SERVER {second.call(lambda services: services.node.data_id)}")
    else:
        assert apply_directly(first, first.address) == ""
    assert asks_for_renewal(first, "notices") and not asks_for_renewal(first)
    restart(first, CLOSED)
    wait_until(lambda: asks_for_renewal(first), "the status has a problem")
    assert "dsdb node renew-secret" in run_cli("status", "-host", first.address).stdout
    wait_until(lambda: renew(first).status == 200, "the secret is renewed")
    assert not asks_for_renewal(first) and not asks_for_renewal(first, "notices")


@pytest.mark.slow
def test_interrupted_join_needs_no_renewal_once_it_is_complete(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    second = host(cluster, first)
    with cluster.network.block(first, second):
        second.start(wait=False)
        wait_until(lambda: "cluster secret received" in second.log, "the node has the secret")
        second.kill()
    first.rows("CREATE USER ann WITH PASSWORD 'word'")
    assert asks_for_renewal(first)
    second.start()
    assert not asks_for_renewal(first)
    assert not (second.root / "meta" / "cluster.secret.recipient").exists()


@pytest.mark.slow
def test_wiped_member_receives_the_secret_only_if_it_can_join(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    second = host(cluster, first, meta=["enabled = false"]).start()
    second.kill()
    empty(second)
    refused(second, 12, "node already exists")
    assert len(held(first, "open_join")) == 1
    second.environ |= {"DSDB_CLUSTER_REPLACE_LOST_NODE": "true"}
    second.start()


def test_recovered_cluster_is_closed(cluster: InProcessCluster) -> None:
    first = host(cluster).start()
    lost = [host(cluster, first).start() for _ in range(2)]
    for node in (*lost, first):
        node.kill()
    assert recover(first, "-yes")[0] == 0
    assert_closed(first.start(), "dsdbd recover")
