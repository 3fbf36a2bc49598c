"""What background repair transfers, when it runs, and what it reports."""

import contextlib
import time

import pytest

from dsdbd.replication.repair.messages import COMPLETE_PATH, DIGESTS_PATH, EXPORT_PATH, SUMMARIES_PATH
from dsdbd.replication.repair.schedule import MAX_VERSION
from tests.helpers.databases import data_id
from tests.live.daemons import wait_until
from tests.rules.guarantees.statements import guarantee
from tests.rules.replication.replicas import NO_HINTS, OFTEN, RARELY, READ_PATH, Replicas, select, statistics


def wait_stored(replicas, owner, times, timeout_s=5):
    wait_until(lambda: replicas.stored(owner) == times, f"{owner} has {times}", timeout_s, 0.1)


def is_all_clean(node):
    return node.call(lambda services: services.repair.verdict.is_settled())


def settled_version(replicas, node):
    return node.call(lambda services: services.repair.settled_tombstone_version(replicas.shard))


@contextlib.contextmanager
def crash(node):
    node.kill()
    yield
    node.start()


def partition(node):
    return node.network.isolate(node)


def lost_requests(node):
    """The node appears healthy, but receives no writes or deletes."""
    stack = contextlib.ExitStack()
    for route in ("/internal/shards/", "/internal/delete"):
        stack.enter_context(node.network.drop(None, node, route))
    return stack


@guarantee("all replicas of a shard converge automatically within 30 seconds")
@pytest.mark.parametrize("failure", [crash, partition, lost_requests])
def test_replicas_converge_without_hints(cluster, failure):
    replicas = Replicas(cluster, 3, NO_HINTS)
    writer, _, away = replicas.owners
    with failure(away):
        cluster.advance(3)
        assert writer.write("m v=1 1", db="d", consistency="quorum").status == 204
        writer.query("DELETE FROM m WHERE time = 0", db="d")
    wait_until(lambda: all(replicas.stored(one) == [1] for one in replicas.owners), "convergence", 30, 0.2)


def test_equal_replicas_exchange_one_summary_per_interval(cluster):
    first, _ = Replicas(cluster, 2, OFTEN).owners
    before = statistics(first)
    cluster.advance(4)
    count = cluster.network.count(SUMMARIES_PATH, source=first)
    assert count in (3, 4, 5) and cluster.network.count("/internal/repair", source=first) == count
    assert statistics(first) == before | {"compared": before["compared"] + count, "unequal": 0, "failed": 0}
    assert is_all_clean(first) and first.rows("SHOW REPAIRS") == []


@pytest.mark.slow
def test_one_repair_fetches_every_measurement_and_reports_it(cluster):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    before, names = statistics(first), [f"n{number}" for number in range(66)]
    replicas.plant([second], 1, 2, names=names, age_s=60)
    wait_until(lambda: statistics(first)["rows"], "the repair", pause_s=0.3)
    assert all(replicas.stored(first, name) == [1, 2] for name in names)
    assert [cluster.network.count(path, source=first) for path in (DIGESTS_PATH, EXPORT_PATH)] == [2, 66]
    assert not cluster.network.count(EXPORT_PATH, source=second)
    after, (row,) = statistics(first), first.rows("SHOW REPAIRS")
    assert row[4:10] == ["repair", int(data_id(second)), int(data_id(first)), "done", 132, after["bytes"]]
    assert (after["rows"], after["different"] - before["different"], after["deletions"]) == (132, 1, 0)
    assert after["bytes"] > 0


@pytest.mark.slow
def test_rows_are_not_fetched_again_while_the_peer_is_behind(cluster):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    cluster.network.drop(second, first, SUMMARIES_PATH)
    replicas.plant([first], 1, age_s=60)
    cluster.advance(6)
    cluster.network.requests.clear()
    cluster.advance(3)
    assert cluster.network.count(DIGESTS_PATH) and not cluster.network.count(EXPORT_PATH)
    assert (statistics(first)["unequal"], statistics(first)["rows"]) == (1, 0) and is_all_clean(first)


def test_writes_that_may_be_in_flight_are_not_repaired(cluster):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    replicas.plant([second], 1, age_s=60)
    for at in range(2, 5):
        replicas.plant(replicas.owners, at, names="n")
        replicas.plant([second], at)
        cluster.advance(1.5)
        assert replicas.stored(first) == list(range(at))
        replicas.plant([first], at, age_s=1.5)
    # An idle shard is compared completely, whatever the versions of its rows.
    replicas.plant([second], 5, age_s=-30)
    wait_stored(replicas, first, list(range(6)))


@pytest.mark.slow_except(route=["/internal/repair/digests"])
@pytest.mark.parametrize("route", [SUMMARIES_PATH, DIGESTS_PATH, EXPORT_PATH])
def test_failed_repair_is_counted_and_retried_after_a_pause(cluster, route):
    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    replicas.plant([second], 1, age_s=60)
    with cluster.network.drop(first, second, route):
        cluster.advance(3.5)
        failed = statistics(first)["failed"]
        assert failed in (3, 4) and failed == first.log.count("replica repair failed") + first.log.count(
            "comparison failed"
        )
        if route != SUMMARIES_PATH:
            assert not is_all_clean(first), "the replica is known to differ"
    assert all(row[7] != "failed" for row in first.rows("SHOW REPAIRS")), "nothing was received"
    wait_stored(replicas, first, [0, 1])
    assert "internal error" not in first.log


@pytest.mark.slow
@pytest.mark.parametrize("end", ["repaired", "dropped"])
def test_a_failure_is_reported_only_until_it_is_overcome(cluster, end):
    def states():
        return {(row[7], bool(row[11])) for row in first.rows("SHOW REPAIRS")}

    replicas = Replicas(cluster, 2, OFTEN)
    first, second = replicas.owners
    with cluster.network.delay(first, second, 0.3, EXPORT_PATH):
        replicas.plant([second], 1, names="abcdefghijklnopqrm", age_s=60)
        wait_until(lambda: ("running", False) in states(), "some rows have arrived")
        fault = cluster.network.drop(first, second, "/internal/repair")
    wait_until(lambda: ("failed", True) in states(), "the repair fails")
    cluster.advance(3)
    assert ("failed", True) in states()
    if end == "dropped":
        first.rows("DROP DATABASE d NOW")
    with fault:
        pass
    wait_until(lambda: states() == {("done", False)}, "the error is gone")
    assert end == "dropped" or wait_until(lambda: replicas.stored(first) == [0, 1], "the replica is complete")


@pytest.mark.slow
def test_slow_or_dead_owner_does_not_delay_repair_from_another(cluster):
    replicas = Replicas(cluster, 3, OFTEN)
    first, second, third = replicas.owners
    with cluster.network.block(first, second, SUMMARIES_PATH):
        cluster.advance(2)
        replicas.plant([third], 1, age_s=60)
        wait_stored(replicas, first, [0, 1], 2)
        assert cluster.network.count(SUMMARIES_PATH, source=first, target=second) == 1
    second.kill()
    cluster.advance(3)
    failed = statistics(first)["failed"]
    replicas.plant([third], 2, age_s=60)
    cluster.advance(2)
    assert replicas.stored(first) == [0, 1, 2] and statistics(first)["failed"] == failed


def test_rate_limit_applies_to_background_repair_but_not_to_reads(cluster):
    replicas = Replicas(cluster, 2, {"anti-entropy": [*OFTEN["anti-entropy"], "max-throughput = 1"]})
    first, second = replicas.owners
    replicas.plant([second], 1, names="abcdefghim", age_s=60)
    cluster.advance(3)
    assert (replicas.stored(first, "a"), replicas.stored(first)) == ([1], [0])
    assert {row[7] for row in first.rows("SHOW REPAIRS")} == {"running"}
    cluster.network.drop(first, second, READ_PATH)
    assert select(first, consistency="quorum", timeout_s=2) == ([0, 1], "")


@pytest.mark.slow
def test_tombstone_is_kept_until_every_owner_has_it(cluster):
    replicas = Replicas(cluster, 2, OFTEN | NO_HINTS)
    first, second = replicas.owners
    replicas.plant(replicas.owners, 1, age_s=60)
    before_ns = time.time_ns()
    with lost_requests(second), cluster.network.drop(second, first, SUMMARIES_PATH):
        for at in (5, 1):  # the first tombstone deletes nothing, so the rows of the replicas remain equal
            first.query(f"DELETE FROM m WHERE time = {at}", db="d")
            cluster.advance(3)
            assert before_ns < settled_version(replicas, first) < before_ns + 10**9
    assert (replicas.stored(first), replicas.stored(second)) == ([0], [0, 1])
    wait_until(lambda: settled_version(replicas, first) == MAX_VERSION, "both owners have the tombstones")
    assert replicas.stored(second) == [0] and statistics(second)["deletions"] == 2
    assert not cluster.network.count(EXPORT_PATH, source=second)
    second.kill()
    wait_until(lambda: settled_version(replicas, first) == 0, "an unreachable node may have deleted points")


def test_disabled_repair_blocks_neither_reads_nor_purging(cluster):
    replicas = Replicas(cluster, 2, {"anti-entropy": ["enabled = false"]})
    first, second = replicas.owners
    replicas.plant([first], 1)
    with crash(second):
        pass
    cluster.advance(3)
    assert is_all_clean(second) and settled_version(replicas, second) == MAX_VERSION
    assert not cluster.network.count("/internal/repair")
    assert select(second) == ([0], "")
    assert select(second, consistency="quorum") == ([0, 1], "")


@pytest.mark.slow
def test_owner_whose_hints_were_lost_pulls_from_every_other_owner(cluster):
    replicas = Replicas(cluster, 3, RARELY | {"hinted-handoff": ["max-size = 4096"]})
    first, second, away = replicas.owners
    cluster.network.drop(None, None, SUMMARIES_PATH)
    replicas.plant([second], 999, age_s=60)
    with cluster.network.drop(away, second, EXPORT_PATH):
        with crash(away):
            lines = "\n".join(f"m v={at / 7} {at}" for at in range(999))
            assert first.write(lines, db="d", consistency="quorum").status == 204
            cluster.advance(2)
        cluster.advance(1)
        cluster.network.requests.clear()
        cluster.advance(6)
        assert statistics(first, "handoff")["lostShards"] == 1
        assert cluster.network.count(COMPLETE_PATH) in (1, 2)
    wait_until(lambda: not statistics(first, "handoff")["lostShards"], "the repair", 6, 0.5)
    assert replicas.stored(away) == list(range(1000))
    assert "repair after lost hints failed" in first.log and "internal error" not in first.log


@pytest.mark.slow
def test_crash_repairs_only_the_recent_writes_of_that_coordinator(cluster):
    replicas = Replicas(cluster, 3, RARELY | {"cluster": ['write-timeout = "4s"', 'shard-writer-timeout = "3s"']})
    first, second, gone = replicas.owners
    number = int(data_id(gone))
    cluster.advance(12)  # a node that has just started pulls older writes too
    cluster.network.drop(None, None, SUMMARIES_PATH)
    replicas.plant([second], 1, age_s=9.5, coordinator=number)
    replicas.plant([second], 2, age_s=60, coordinator=number)
    replicas.plant([second], 3, coordinator=int(data_id(second)))
    cluster.network.delay(first, second, 1, EXPORT_PATH)
    gone.kill()
    wait_until(lambda: cluster.network.count(EXPORT_PATH, source=first), "the repair starts")
    assert select(first) == ([0, 1], "")
    assert statistics(first, "goneCoordinators") == {"nodes": 1, "shards": 1}
    assert "internal error" not in first.log
