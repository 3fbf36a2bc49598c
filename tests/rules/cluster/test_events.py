"""``system.events`` shows each event once on every node, with who ordered it."""

import errno
import json
import time
from pathlib import Path

import pytest

from dsdb_tools.backup import program
from dsdbd.coordinator.events.exchange import PATH
from tests.inprocess.programs import run_cli
from tests.live.daemons import request, wait_until

pytestmark = pytest.mark.slow
ADMIN, USER = {"u": "olga", "p": "Sesame-of-olga"}, {"u": "ben", "p": "Sesame-of-ben"}
WEEK_NS = 7 * 86_400 * 10**9


def table(node, **login):
    answer = node.get("/sql", q="SELECT * FROM system.events ORDER BY time", format="jsonl", **login)
    assert answer.status == 200, answer
    return [json.loads(line) for line in answer.body.splitlines()]


def held(node, *kinds):
    """Return the events that a node has without asking its peers, oldest first."""
    events = node.call(lambda services: services.node.events.since())
    return sorted((one for one in events if one.kind in kinds), key=lambda one: one.time_ns)


def address(node):
    return node.call(lambda services: services.node.addresses.tcp)


def data_id(node):
    return node.call(lambda services: services.node.data_id)


def test_crash_of_the_leader(cluster):
    nodes = cluster.grow(3)
    cluster.advance(2)
    leader = cluster.leader()
    lost = address(leader)
    leader.kill()
    cluster.advance(8)
    leader.start()
    cluster.advance(2)
    for node in nodes:
        assert sorted(one.node for one in held(node, "node_join")) == sorted(map(address, nodes))
        assert [one.node for one in held(node, "leader_change")] == [lost, address(cluster.leader())]
        found = held(node, "node_stop", "node_down", "node_restart", "node_up")
        assert [(one.kind, one.node) for one in found] == [(f"node_{one}", lost) for one in ("down", "restart", "up")]
        assert "after a crash" in found[1].message
    cluster.network.requests.clear()
    saved_ns = (leader.root / "meta/events.json").stat().st_mtime_ns
    cluster.advance(5)
    assert not cluster.network.count(PATH) and (leader.root / "meta/events.json").stat().st_mtime_ns == saved_ns


def test_history_outlives_its_node_and_the_quorum(cluster):
    first, second, third = cluster.grow(3)
    lost = sorted(map(address, (first, second)))
    first.rows("CREATE DATABASE d")
    first.rows("DROP DATABASE d")
    cluster.advance(2)
    first.kill()
    second.kill()
    cluster.advance(5)
    third.kill()
    third.start(wait=False)
    cluster.advance(35)
    rows = table(third)
    assert {row["unreachable"] for row in rows} == {", ".join(lost)}
    assert sorted(row["node"] for row in rows if row["kind"] == "node_down") == lost
    assert [row["database"] for row in rows if row["kind"] == "drop_database"] == ["d"]


def test_node_that_does_not_return_after_a_power_failure(cluster):
    first, second, _ = nodes = cluster.grow(3)
    lost = address(nodes[2])
    for node in nodes:
        node.kill()
    first.start(wait=False)
    cluster.advance(5)
    second.start()
    cluster.advance(40)
    assert [one.node for one in held(first, "node_down", "node_up")] == [lost]


def test_query_fetches_events_that_were_not_delivered(cluster):
    first, second = cluster.grow(2)
    with cluster.network.drop(first, second, route=PATH):
        for count in (1, 2):
            first.rows("DROP DATABASE d")
            assert sum(row["kind"] == "drop_database" for row in table(second)) == count


def test_restarts_with_a_failing_disk_and_a_damaged_file(cluster):
    (node,) = cluster.grow(1)

    def fail(descriptor):
        if "events" in Path(f"/proc/self/fd/{descriptor}").readlink().name:
            raise OSError(errno.ENOSPC, "full")

    node.on_sync = fail
    node.rows("DROP DATABASE d")
    cluster.advance(4)
    assert node.log.count("event history not saved") == 1
    node.on_sync = lambda _: None
    node.stop()
    node.start()
    _, stop, restart = held(node, "drop_database", "node_stop", "node_restart")
    assert "was shut down" in stop.message and "after a shutdown" in restart.message
    node.stop()
    (node.root / "meta/events.json").write_bytes(b'{"cluster_id": "\xff')
    node.start()
    assert len(held(node, "node_restart")) == 1 and "event history not loaded" in node.log


def test_orders_name_their_user_and_respect_privileges(cluster, tmp_path):
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows(f"CREATE USER olga WITH PASSWORD '{ADMIN['p']}' WITH ALL PRIVILEGES")
    node.query(f"CREATE DATABASE d; CREATE USER ben WITH PASSWORD '{USER['p']}'; GRANT ALL ON d TO ben", **ADMIN)
    node.write("m,k=a v=1 1\nn v=1 1", db="d", **ADMIN)

    def tool(name, *words):
        arguments = [name, "-host", node.address, "-username", "olga", "-password", ADMIN["p"], "-database", "d"]
        return cluster.background(program.run, [*arguments, *map(str, words)], {}).result()

    (tmp_path / "file").touch()
    assert [tool("backup", tmp_path / name) for name in ("copy", "file")] == [0, 1]
    assert [tool("restore", "-newdb", "e", tmp_path / name) for name in ("copy", "absent")] == [0, 1]
    node.query("DROP SERIES WHERE k = 'a'; DROP DATABASE e; UNDROP DATABASE e; DROP USER nobody", db="d", **ADMIN)
    assert request("POST", node.url("/query", q="DROP DATABASE d", **USER)).status == 403
    span = json.dumps({"start": "1970-01-01T00:00:00Z", "stop": "1971-01-01T00:00:00Z"}).encode()
    assert request("POST", node.url("/api/v2/delete", bucket="d", **USER), span).status == 204
    assert request("DELETE", node.url("/api/v2/buckets/e/autogen", **ADMIN)).status == 204
    assert [row["kind"] for row in table(node, **USER)] == ["delete"]
    request("POST", node.url("/query", q="DROP USER ben", db="d", **ADMIN, **{"async": "true"}))
    wait_until(lambda: held(node, "drop_user"), "the statement has run")
    rows = table(node, **ADMIN)
    assert [(row["kind"], row["database"], row["user_name"]) for row in rows if row["address"]] == [
        ("backup", "d", "olga"),
        ("backup_failure", "d", "olga"),
        ("restore_start", "e", "olga"),
        ("restore", "e", "olga"),
        ("restore_failure", "e", "olga"),
        ("drop_series", "d", "olga"),
        ("drop_database", "e", "olga"),
        ("undrop", "e", "olga"),
        ("delete", "d", "ben"),
        ("drop_retention_policy", "e", "olga"),
        ("drop_user", None, "olga"),
    ]
    assert "Sesame" not in str(rows)


def test_delete_that_reaches_only_some_replicas(cluster):
    first, _, third = cluster.grow(3)
    first.rows("CREATE DATABASE d WITH REPLICATION 3")
    first.write("m v=1 1", db="d", consistency="all")
    with cluster.network.drop(first, third, route="/internal/delete"):
        assert request("POST", first.url("/query", q="DELETE FROM m", db="d", consistency="all")).status >= 500
    assert [one.message for one in held(first, "delete")] == ["Failed, but may have taken effect: DELETE FROM m"]


def test_drain_and_removal_through_the_node_itself(cluster):
    (first,) = cluster.grow(1)
    second = cluster.add(join=[first.meta_address], settings={"meta": ["enabled = false"]}).start()
    leaving, number = address(second), data_id(second)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    first.write("\n".join(f"m v=1 {week * WEEK_NS}" for week in range(2)), db="d")
    owned = first.call(lambda services: [one.shard.owners for one in services.node.shards.all().values()])
    run_cli("node", "drain", str(number), "-yes", "-host", first.address)
    moves = [one.message for one in held(first, "shard_move") if one.database == "d"]
    assert len(moves) == owned.count((number,)) > 0
    assert all(one.endswith(f"was moved from {leaving} to {address(first)}.") for one in moves)
    request("POST", second.url("/query", q=f"DROP DATA SERVER {number}"))
    cluster.advance(2)
    kinds = "drain", "drop_server", "node_removal"
    assert [(one.kind, one.node) for one in held(first, *kinds)] == [(kind, leaving) for kind in kinds]


def test_expiry_purge_and_failed_scheduled_backup(cluster, tmp_path):
    settings = {"retention": ['check-interval = "1s"'], "backup": [f'destination = "{tmp_path}/absent"']}
    (node,) = cluster.grow(1, settings=settings)
    node.rows("CREATE DATABASE d")
    node.write(f"m v=1 1\nm v=1 {time.time_ns()}", db="d")
    node.rows("ALTER RETENTION POLICY autogen ON d DURATION 52w")
    (expiry,) = wait_until(lambda: held(node, "retention"), "the group expires", pause_s=1)
    assert (expiry.database, expiry.address) == ("d", "") and "to 1970-01-05" in expiry.message
    node.rows(f"DROP DROPPED {node.rows('SHOW DROPPED')[0][0]}")
    assert [one.database for one in held(node, "alter_retention_policy", "purge", "drop_dropped")] == ["d"] * 3
    (failure,) = wait_until(lambda: held(node, "backup_failure"), "the backup fails", 120, 1)
    assert "does not exist" in failure.message
