"""`dsdbd recover`: the surviving node continues alone, and the previous voters do not form a second cluster."""

from __future__ import annotations

import time

import pytest

from dsdbd.storage import Store
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.inprocess.cluster import InProcessCluster, Node
from tests.inprocess.programs import run_dsdbd
from tests.live.daemons import wait_until
from tests.rules.cluster.test_bootstrap import no_traceback
from tests.rules.cluster.test_older_copies import dsdb, rows_set_aside
from tests.rules.cluster.test_votes import voters

pytestmark = pytest.mark.slow


def recover(daemon: Node, *flags: str) -> tuple[int, str]:
    """Run `dsdbd recover` with a node's configuration, and return the exit code and output."""
    done = run_dsdbd("recover", "-config", daemon.root / "dsdb.conf", *flags)
    return done.returncode, done.stdout + done.stderr


def test_survivor_continues_alone_and_previous_voters_rejoin(cluster: InProcessCluster) -> None:
    cluster.grow(3)
    left, second, third = cluster.daemons
    left.rows("CREATE DATABASE d")
    for time_ns, daemon in enumerate(cluster.daemons):
        assert daemon.write(f"m v={time_ns} {time_ns}", db="d", consistency="quorum").status == 204
    code, said = recover(left, "-yes")
    assert code == 12
    assert "stop it first" in said
    left.stop()
    code, said = recover(left, "-yes")
    assert code == 12
    assert "Start this node" in said
    second.kill()
    third.kill()
    code, said = recover(left)
    assert code == 1
    assert f"given up:       {', '.join(sorted([second.address, third.address]))}" in said
    assert "Nothing was changed" in said
    code, said = recover(left, "-yes")
    assert code == 0, said

    left.start()
    left.rows("CREATE DATABASE after")
    assert left.write("m v=9 9", db="d").status == 204
    assert left.write("m v=1 1", db="after").status == 204
    notice = "the cluster was recovered from a lost quorum at"
    assert notice in left.status()["notices"][0]
    assert notice in left.get("/health").json["notices"][0]

    # Previous voters that cannot reach the survivor still have a majority according to their Raft logs.
    left.stop()
    for daemon in (second, third):
        daemon.start(wait=False)
    second.wait_ready()
    second.rows("CREATE DATABASE of_former_voters")
    # Write to a shard that is missing from the recovered metadata.
    assert second.write("m v=8 99999999999999999", db="d", consistency="quorum").status == 204
    third.kill()
    left.start()
    # One node learns of the recovery while running, and the other before it votes.
    third.start()
    for daemon in (second, third):
        wait_until(lambda daemon=daemon: ["after"] in daemon.rows("SHOW DATABASES"), "it has the recovered metadata")
        assert ["of_former_voters"] not in daemon.rows("SHOW DATABASES")
        wait_until(lambda daemon=daemon: len(daemon.rows("SELECT v FROM m", db="d")) == 5, "no point is missing")
        assert list((daemon.root / "meta").glob("raft.before-*")), "its log is laid aside"
    wait_until(lambda: voters(left) == {daemon.address for daemon in cluster.daemons}, "the former voters vote again")
    second.rows("CREATE DATABASE through_another")
    wait_until(lambda: ["through_another"] in third.rows("SHOW DATABASES"), "one cluster")
    no_traceback(cluster.daemons)


def test_unknown_shards_are_reported_with_restore_command(cluster: InProcessCluster) -> None:
    first, second, left = cluster.grow(3)
    first.rows("CREATE DATABASE known")
    wait_until(lambda: ["known"] in left.rows("SHOW DATABASES"), "the survivor knows the database")
    assert left.stop() == 0
    create = (
        'CREATE DATABASE "it\'s new"; CREATE DATABASE unwanted; '
        "CREATE RETENTION POLICY week ON known DURATION INF REPLICATION 3"
    )
    wait_until(lambda: all("error" not in one for one in first.query(create).get("results", [["error"]])), "created")
    for database, policy in (("it's new", ""), ("unwanted", ""), ("known", "week")):
        response = first.write("m v=1 1\nm v=2 2", db=database, rp=policy, consistency="quorum")
        assert response.status == 204, response.body
    first.kill()
    second.kill()
    # Only the first owner has this delete.
    delete_offline(first, "it's new", Tombstone("m", None, 1, 1, time.time_ns()))
    code, said = recover(left, "-yes")
    assert code == 0 and "users and databases that were dropped" in said and "old passwords" in said

    left.start()
    first.start()

    def problems() -> list[str]:
        return [one for one in left.status()["problems"] if "missing from the recovered metadata" in one]

    wait_until(lambda: len(problems()) == 3, "the status lists the shards")
    for problem in problems():
        if "unwanted" not in problem:
            assert dsdb(left, problem.partition("Restore them with: ")[2].partition(" (or")[0]).returncode == 0
    wait_until(lambda: len(problems()) == 1, "two warnings clear")
    done = dsdb(left, problems()[0].rpartition(": ")[2].removesuffix(")"))
    assert "sudo dsdb import" in done.stdout
    assert not problems()
    assert rows_set_aside(first, "unwanted") == 2

    # The second owner returns later, with the deleted point.
    second.start()
    wait_until(lambda: second.log.count("points of a former shard written again") == 2, "it writes its points")
    assert [row[1] for row in left.rows("SELECT v FROM m", db="it's new", consistency="quorum")] == [2]
    assert len(left.rows("SELECT v FROM week.m", db="known")) == 2
    no_traceback(cluster.daemons)


def test_tombstones_of_an_unknown_shard_spare_the_older_shards(cluster: InProcessCluster) -> None:
    first, second, left = cluster.grow(3)
    first.rows("CREATE DATABASE d")
    assert first.write("m v=1 1", db="d", consistency="all").status == 204
    known = max(row[0] for row in first.rows("SHOW SHARDS"))
    assert left.stop() == 0
    cluster.leader()
    assert first.write(f"n v=2 {10**18}", db="d", consistency="quorum").status == 204
    first.kill()
    second.kill()
    # As if the point had been deleted, and restored after the tombstone of its own shard had expired.
    delete_offline(first, "d", Tombstone("m", None, 0, 2 * 10**18, time.time_ns()), above_id=known)
    assert recover(left, "-yes")[0] == 0
    left.start()
    first.start()
    wait_until(lambda: "points of a former shard written again" in first.log, "it writes its points")
    assert [row[1] for row in left.rows("SELECT v FROM m, n", db="d", consistency="quorum")] == [1, 2]


def delete_offline(daemon: Node, database: str, tombstone: Tombstone, above_id: int = 0) -> None:
    """Store a tombstone in the shards of a stopped node."""
    store = Store(data_dir=daemon.root / "data", wal_dir=daemon.root / "wal")
    store.open(lambda _: None)
    try:
        keys = [shard.key for shard in store.shards() if shard.key.database == database and shard.shard_id > above_id]
        store.delete_all([(key, [tombstone]) for key in keys])
    finally:
        store.close()


def test_replicas_keep_both_field_types_if_recovery_lost_the_type(cluster: InProcessCluster) -> None:
    week = 7 * 86_400 * 10**9
    first, second, left = cluster.grow(3)

    def write(daemon: Node, lines: str, consistency: str) -> None:
        response = daemon.write(lines, db="d", consistency=consistency)
        assert response.status == 204, response.body

    first.rows("CREATE DATABASE d")
    write(first, f"other v=1 1\nother v=1 {week}", "all")
    assert left.stop() == 0
    # The survivor knows the shards of the first two weeks, but not the shard of the third.
    wait_until(lambda: "error" not in first.query("CREATE DATABASE probe").get("results", [["error"]])[0], "a leader")
    write(first, f"same v=1i 1\nunknown v=1i {2 * week}\napart v=1i 1", "quorum")
    first.kill()
    second.kill()
    assert recover(left, "-yes")[0] == 0
    left.start()
    write(left, f'same v="a" 2\nunknown v="a" {2 * week + 1}\napart v="a" {week}', "one")
    first.start()
    second.start()

    def values(daemon: Node, name: str) -> list[object]:
        answer = daemon.query(f"SELECT v::integer FROM {name}; SELECT v::string FROM {name}", db="d")
        series = [one for result in answer.get("results", []) for one in result.get("series", [])]
        return [row[1] for one in series for row in one["values"]]

    names = ("same", "unknown", "apart")
    wait_until(
        lambda: all(values(daemon, name) == [1, "a"] for daemon in cluster.daemons for name in names),
        "every node returns the values of both types",
    )
    wait_until(lambda: not left.status()["problems"], "the cluster is healthy")
    for daemon in cluster.daemons:
        for name in names:
            assert daemon.rows(f"SHOW FIELD KEYS FROM {name}", db="d") == [["v", "integer"], ["v", "string"]], name
            (result,) = daemon.query(f"SELECT * FROM {name}", db="d")["results"]
            assert result["messages"][0]["text"].startswith("field has several types"), name

    # Later writes replace the values of their type, whichever key a replica uses for it.
    write(left, 'same v="b" 2', "all")
    write(left, "same v=5i 1", "all")
    assert [values(daemon, "same") for daemon in cluster.daemons] == [[5, "b"]] * 3
    no_traceback(cluster.daemons)
