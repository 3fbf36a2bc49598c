"""MAX SIZE deletes the oldest shard groups, and only those that it must."""

import itertools
import random
import time

import pytest

from tests.inprocess.programs import run_cli
from tests.live.daemons import wait_until

HOUR_NS = 3600 * 10**9
POLICY = "ALTER RETENTION POLICY autogen ON d"


def start(cluster, count=1, clauses=""):
    nodes = cluster.grow(count, settings={"data": ['cache-snapshot-write-cold-duration = "1s"']})
    nodes[0].rows(f"CREATE DATABASE d WITH SHARD DURATION 1h {clauses}")
    return nodes


def fill(cluster, node, hours_ago, megabytes=0.3, source=""):
    """Write incompressible strings into one shard group."""
    start_ns = (time.time_ns() // HOUR_NS - hours_ago) * HOUR_NS
    noise = random.Random(f"{hours_ago}{source}")
    lines = [
        f'm,s={source}{at % 8} v="{noise.randbytes(10_000).hex()}" {start_ns + at}'
        for at in range(int(megabytes * 100))
    ]
    response = node.write("\n".join(lines), db="d")
    cluster.advance(3)
    return response


def ages(node, policy="autogen"):
    """Return the ages, in hours, of the shard groups that have points."""
    rows = node.rows(f"SELECT count(v) FROM d.{policy}.m GROUP BY time(1h) fill(none)", epoch="ns")
    return [time.time_ns() // HOUR_NS - at // HOUR_NS for at, _ in rows]


def limit(node):
    return (node.rows("SHOW RETENTION POLICIES ON d")[0][12:] or [""])[0]


@pytest.fixture(autouse=True)
def _early_in_the_hour(cluster):
    cluster.shift_wall_clocks(3660 - time.time() % 3600)


def test_growth_deletes_the_oldest_groups_for_good(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1500kB")
    node.rows("CREATE DATABASE unlimited")
    assert node.write("m v=1 1", db="unlimited").status == 204
    for age in range(9, -1, -1):
        assert fill(cluster, node, age).status == 204
    cluster.advance(62)
    assert ages(node) == [3, 2, 1, 0]
    assert len(list(node.root.glob("data/d/autogen/*"))) == 4
    assert node.rows("SHOW DROPPED") == []
    assert node.rows("SELECT v FROM m", db="unlimited")
    events = node.call(lambda services: [one.message for one in services.node.events.since()])
    assert sum("exceeded MAX SIZE 1500kB" in message for message in events) == 6

    assert b"points beyond retention policy (MAX SIZE has deleted" in fill(cluster, node, 4).body
    node.rows(f"{POLICY} MAX SIZE 1GB")
    assert fill(cluster, node, 4).status == 204


def test_explain_predicts_a_new_limit_and_undrop_reverts_it(cluster):
    first, _, third = start(cluster, 3, "REPLICATION 2")
    for age in range(5, -1, -1):
        fill(cluster, first, age)
    groups, total = third.query(f"EXPLAIN {POLICY} MAX SIZE 1.1 MB")["results"][0]["series"]
    assert (len(groups["values"]), total["values"][0][0], limit(first)) == (3, 3, "")
    assert 1.8e6 < total["values"][0][1] < 2.2e6, "replicas count once"
    third.rows(f"{POLICY} MAX SIZE 1.1 MB")
    cluster.advance(5)
    assert (ages(first), limit(first)) == ([2, 1, 0], "1100kB")
    ((dropped_id, *_),) = first.rows("SHOW DROPPED")
    assert "MAX SIZE is now off" in first.rows(f"UNDROP {dropped_id}")[0][0]
    cluster.advance(5)
    assert (ages(first), limit(first)) == ([5, 4, 3, 2, 1, 0], "")


@pytest.mark.parametrize(
    ("clauses", "kept"), [("DURATION 3h", 4), ("DURATION 2h MAX SIZE 1GB", 3), ("DURATION 4h MAX SIZE 1.1MB", 3)]
)
def test_explain_predicts_a_shorter_duration(cluster, clauses, kept):
    (node,) = cluster.grow(1, settings={"retention": ['check-interval = "2s"']})
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1h")
    for age in range(5, -1, -1):
        fill(cluster, node, age)
    groups, total = node.query(f"EXPLAIN {POLICY} {clauses}")["results"][0]["series"]
    count, before_bytes, after_bytes, _, oldest, _ = total["values"][0]
    assert (count, len(ages(node))) == (6 - kept, 6)
    assert before_bytes - after_bytes == sum(row[3] for row in groups["values"]) > count * 300_000
    node.rows(f"{POLICY} {clauses}")
    cluster.advance(10)
    assert node.rows("SHOW SHARD GROUPS")[0][3] == oldest
    assert ages(node) == list(range(kept))[::-1]


def test_what_restored_points_displace_can_be_restored_too(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1MB")
    for age in (3, 2):
        fill(cluster, node, age)
    shard_id = node.rows("SHOW SHARDS")[-1][0]
    node.rows(f"DROP SHARD {shard_id}")
    for age in (1, 0):
        fill(cluster, node, age)
    assert "has MAX SIZE 1MB" in node.rows(f"UNDROP SHARD {shard_id}")[0][0]
    cluster.advance(5)
    assert ages(node) == [2, 1, 0]
    node.rows("UNDROP RETENTION POLICY autogen ON d")
    cluster.advance(5)
    assert (ages(node), limit(node)) == ([3, 2, 1, 0], "")


@pytest.mark.parametrize("age", [0, 30], ids=["current", "newest"])
def test_a_limit_below_the_current_group_keeps_it_and_warns(cluster, age):
    (node,) = start(cluster)
    fill(cluster, node, age + 1)
    fill(cluster, node, age, 1.2)
    (result,) = node.query(f"{POLICY} MAX SIZE 1MB")["results"]
    assert "exceeds MAX SIZE 1MB" in result["messages"][0]["text"]
    cluster.advance(5)
    assert ages(node) == [age]
    assert "exceeds MAX SIZE 1MB" in node.status()["problems"][0]
    node.rows(f"{POLICY} MAX SIZE OFF")
    assert node.status()["problems"] == []


@pytest.mark.slow_except(count=[1])
@pytest.mark.parametrize("count", [1, 3])
def test_unflushed_rows_count_with_the_size_that_they_will_have(cluster, count):
    node = cluster.grow(count)[0]
    node.rows("CREATE DATABASE d WITH SHARD DURATION 1h")
    for age in range(3, -1, -1):
        start_ns = (time.time_ns() // HOUR_NS - age) * HOUR_NS
        lines = (f'm v="{"same" * 200}" {start_ns + at}' for at in range(1000))
        assert node.write("\n".join(lines), db="d").status == 204
    fill(cluster, node, 4, 1.2)
    assert sum(path.stat().st_size for path in node.root.glob("wal/*.wal")) > 5e6
    node.rows(f"{POLICY} MAX SIZE 1MB")
    cluster.advance(5)
    assert ages(node) == [3, 2, 1, 0]


def test_points_that_are_written_again_do_not_displace_the_history(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1500kB")
    for age in (3, 2, 1, 0) * 3:
        fill(cluster, node, age)
    cluster.advance(62)
    assert ages(node) == [3, 2, 1, 0]
    assert sum(path.stat().st_size for path in node.root.glob("data/d/**/*.parquet")) < 1.5e6


def test_deleted_points_do_not_displace_the_history(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1500kB")
    for age in (5, 4, 3, 2):
        fill(cluster, node, age)
    node.rows("DELETE FROM m WHERE s =~ /[1-7]/", db="d")
    for age in (1, 0):
        fill(cluster, node, age)
    cluster.advance(62)
    assert ages(node) == [5, 4, 3, 2, 1, 0]


@pytest.mark.slow
def test_files_that_overlap_without_repeating_rows_count_fully(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1MB")
    for age, source in itertools.product((2, 1, 0), "ab"):
        fill(cluster, node, age, 0.2, source)
    cluster.advance(62)
    assert ages(node) == [1, 0]


def test_a_replica_that_catches_up_does_not_displace_the_history(cluster):
    first, _, third = start(cluster, 3, "REPLICATION 3 MAX SIZE 1500kB")
    third.stop()
    wait_until(lambda: first.status()["leader"], "there is a leader")
    for age in (3, 2, 1, 0):
        fill(cluster, first, age)
    third.start()
    cluster.advance(30)
    assert ages(third) == [3, 2, 1, 0]


def test_future_points_do_not_displace_the_history(cluster):
    (node,) = start(cluster, clauses="MAX SIZE 1MB")
    for age in (1, 0, -9000, -9001, -9002):
        fill(cluster, node, age)
    cluster.advance(62)
    assert ages(node) == [1, 0]
    assert "points with future timestamps" in node.status()["problems"][0]


@pytest.mark.slow
def test_the_wal_stays_small_although_another_database_is_not_flushed(cluster):
    node = cluster.add().start()
    node.rows("CREATE DATABASE slow; CREATE DATABASE d WITH SHARD DURATION 1h MAX SIZE 20MB")
    assert node.write("m v=1", db="slow").status == 204
    for _ in range(10):
        fill(cluster, node, 0)
    assert sum(path.stat().st_size for path in node.root.glob("wal/*.wal")) < 1.7e6
    node.kill()
    assert node.start().rows("SELECT v FROM m", db="slow")


def test_a_silent_owner_never_causes_more_deletions(cluster):
    first, second, third = start(cluster, 3, "REPLICATION 1")
    for age in range(3, -1, -1):
        fill(cluster, first, age)
    third.stop()
    wait_until(lambda: first.status()["leader"], "there is a leader")
    assert "did not respond" in str(first.query(f"EXPLAIN {POLICY} MAX SIZE 1500kB"))
    first.rows(f"{POLICY} MAX SIZE 1500kB")
    cluster.advance(10)
    assert len(second.rows("SHOW SHARD GROUPS")) == 4


def test_copies_name_the_limit_instead_of_applying_it(cluster, tmp_path):
    (node,) = start(cluster, clauses="MAX SIZE 2GiB")
    fill(cluster, node, 1)
    assert run_cli("backup", "-host", node.address, str(tmp_path / "backup")).returncode == 0
    done = run_cli("restore", "-host", node.address, "-database", "d", "-newdb", "e", str(tmp_path / "backup"))
    assert "ALTER RETENTION POLICY autogen ON e MAX SIZE 2GiB" in done.stdout + done.stderr
    assert len(node.rows("SHOW RETENTION POLICIES ON e")[0]) == 5
    target = cluster.add().start()
    done = run_cli("import", "-host", target.address, f"http://{node.address}")
    assert done.returncode == 0
    assert "MAX SIZE 2GiB" in done.stdout + done.stderr
    assert limit(target) == ""
