"""Summaries replace raw points only after every owner has verified them against a complete replica."""

import asyncio
import time
from itertools import pairwise
from pathlib import Path

import numpy as np
import pytest

from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.downsampling.requests import PATH, run_step
from dsdbd.coordinator.schema_changes.fence import FENCE_PATH
from dsdbd.errors import DSDBError
from dsdbd.meta import commands
from dsdbd.meta.state.downsampling import attempts
from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.metric_storage import HISTOGRAM
from dsdbd.replication.repair.messages import EXPORT_PATH
from tests.live.daemons import wait_until

pytestmark = pytest.mark.usefixtures("eager_summaries")
DAY_S, RAW_SHARD = 86_400, 1
VALUES = [1, 2, 3, 4]


def start(cluster, count=1, check_interval_s=1, replicas=None):
    """Return the nodes, leader first. Their only shard group has four points in one interval."""
    nodes = cluster.grow(count, settings={"retention": [f'check-interval = "{check_interval_s}s"']})
    nodes[0].rows(f"CREATE DATABASE d WITH REPLICATION {replicas or count} SHARD DURATION 1d NAME p")
    assert nodes[0].write("\n".join(f"m v={one} {one}" for one in VALUES), db="d", consistency="all").status == 204
    return sorted(nodes, key=lambda node: not node.is_leader())


def set_rule(node, due_in_s=-DAY_S):
    node.rows(f"ALTER RETENTION POLICY p ON d DOWNSAMPLE TO 1h AFTER {int(time.time()) - DAY_S + due_in_s}s")


def values(node):
    """Return the stored values. Selecting a summary field turns the estimation of points off."""
    return [row[1] for row in node.rows("SELECT v, __summary_rows_3600s__ FROM m", db="d")]


def state(node):
    return node.call(lambda services: services.node.metadata.state)


def propose(node, command):
    return node.call(lambda services: services.node.metadata.propose(command))


def step(node, name, attempt=0, shard=RAW_SHARD):
    return node.call(lambda services: run_step(services.node, services.node.data_id, name, shard, attempt=attempt))


def begin_attempt(node):
    """Start an attempt that the test can drive until the job first runs, two seconds after startup."""
    set_rule(node)
    return propose(node, commands.StartDownsampling("d", "p", 1)).index


def store_locally(node, points):
    """Store values by time in one replica only, like a write whose coordinator has crashed."""

    async def store(services):
        column = Column(FieldType.FLOAT, np.array(list(points.values()), float))
        table = Points("m", [b"m"], np.zeros(len(points), np.int32), np.array(list(points)), {"v": column})
        batch = Batch(await services.versions.next_reserved(), [table])
        await asyncio.wrap_future(services.storage.require().submit(key_of(services.node.shards.get(RAW_SHARD)), batch))

    node.call(store)


def notices(node):
    return " ".join(node.get("/health").json["notices"])


def wait_postponed(node, reason):
    wait_until(lambda: reason in notices(node), f"downsampling is postponed: {reason}", pause_s=0.2)


def wait_downsampled(node):
    wait_until(lambda: state(node).databases["d"].policies["p"].shard_groups[0].downsampled_ns, "downsampled", 40)


def counters(node):
    (series,) = node.query("SHOW STATS FOR 'downsampling'")["results"][0]["series"]
    return dict(zip(series["columns"], series["values"][0], strict=True))


def test_an_owner_rejects_missing_outdated_and_cancelled_summaries(cluster):
    (node,) = start(cluster, check_interval_s=1800)
    attempt = begin_attempt(node)
    with pytest.raises(DSDBError, match="do not match"):
        step(node, "verify", attempt)
    step(node, "summarize", attempt)
    assert len(set(step(node, "verify", attempt).digests)) == 2
    assert node.call(lambda services: services.storage.require().shard(2).sizes().file_bytes), "files are verified"
    store_locally(node, {2: 9})
    with pytest.raises(DSDBError, match="do not match"):
        step(node, "verify", attempt)
    with pytest.raises(DSDBError, match="shard 99"):
        step(node, "verify", attempt, 99)
    propose(node, commands.FreeDropped((attempt,)))
    with pytest.raises(DSDBError, match="cancelled"):
        step(node, "verify", attempt)


@pytest.mark.parametrize("name", ["inspect", "verify"])
def test_a_replica_that_has_lost_points_is_not_downsampled(cluster, name):
    (node,) = start(cluster, check_interval_s=1800)
    attempt = begin_attempt(node)
    step(node, "summarize", attempt)
    node.call(lambda services: services.storage.losses.add(incomplete=[RAW_SHARD]))
    with pytest.raises(DSDBError, match="has lost points"):
        step(node, name, attempt)


def test_a_replica_with_a_corrupt_file_is_not_downsampled(cluster):
    (node,) = start(cluster, check_interval_s=1800)
    node.stop()
    (path,) = (node.root / "data").rglob("*.parquet")
    path.write_bytes(b"damaged")
    with pytest.raises(DSDBError, match="quarantined"):
        step(node.start(), "inspect")


def test_a_replica_that_awaits_hints_is_not_downsampled(cluster):
    leader, other = start(cluster, 2)
    for route in ("/internal/shards/", EXPORT_PATH):
        cluster.network.drop(None, None, route)
    assert leader.write("m v=5 5", db="d", consistency="one").status == 204
    cluster.advance(3)
    with pytest.raises(DSDBError, match="may be missing writes"):
        step(other, "inspect")


def test_summaries_include_the_points_of_every_replica(cluster):
    leader, other = start(cluster, 2)
    store_locally(leader, {5: 10})
    store_locally(other, {6: 100})
    cluster.advance(1)
    set_rule(leader)
    wait_downsampled(other)
    for node in (leader, other):
        assert values(node) == [100]
        assert node.rows("SELECT count(v), sum(v) FROM m", db="d")[0][1:] == [6, 120]
    (kept,) = state(leader).dropped
    assert kept.until_ns - kept.dropped_ns == DAY_S * 10**9
    assert counters(leader).items() >= {"errors": 0, "groupsDownsampled": 1}.items()


@pytest.mark.slow_except(change=[{2: 9}])
@pytest.mark.parametrize(("change", "reason"), [({2: 3, 3: 2}, "differ"), ({2: 9}, "do not match")])
def test_an_attempt_is_discarded_if_one_replica_changes(cluster, change, reason):
    leader, other = start(cluster, 2)
    cluster.network.delay(leader, other, 1, PATH)
    set_rule(leader)
    wait_until(lambda: any((leader.root / "data/d/p/2").rglob("*.parquet")), "the leader verifies its replica")
    cluster.advance(0.3)
    store_locally(other, change)
    wait_postponed(leader, reason)
    assert len(values(other)) == len(VALUES)
    cluster.network.heal()
    wait_downsampled(leader)


@pytest.mark.slow
def test_failed_attempts_reopen_the_group_and_are_retried_less_and_less_often(cluster):
    leader, other = start(cluster, 2)
    cluster.network.drop(None, None, EXPORT_PATH)
    times_s = []
    set_rule(leader)
    for failures in range(1, 6):
        wait_until(lambda count=failures: leader.log.count("attempt discarded") == count, "a failure", pause_s=0.01)
        times_s.append(cluster.now_s)
        cluster.advance(0.1)
        assert not any(attempts(state(leader)))
        warnings = [check["name"] for check in leader.get("/health").json["checks"]]
        assert ("downsampling" in warnings) == (failures == 5)
    assert [after - before for before, after in pairwise(times_s)] == pytest.approx([1, 2, 4, 8], abs=0.45)
    assert counters(leader)["errors"] == 5 and values(other) == VALUES


def test_an_abandoned_attempt_is_discarded_even_without_a_rule(cluster):
    (node,) = start(cluster, check_interval_s=1800)
    begin_attempt(node)
    node.rows("ALTER RETENTION POLICY p ON d DOWNSAMPLE OFF")
    assert state(node).dropped
    wait_until(lambda: not state(node).dropped, "the summaries are discarded", 5)
    assert values(node) == VALUES


def test_the_job_waits_for_a_node_that_is_down(cluster):
    leader, _, third = start(cluster, 3)
    third.kill()
    leader.wait_down(third)
    set_rule(leader)
    wait_postponed(leader, "is down, and may have writes")
    assert values(leader) == VALUES


def test_the_job_waits_until_writes_have_stopped(cluster):
    (node,) = start(cluster, check_interval_s=5)
    set_rule(node)
    for _ in range(4):
        assert node.write("m v=1 1", db="d").status == 204
        cluster.advance(2)
    assert "no writes for 5 seconds" in notices(node)
    cluster.advance(2.5)
    assert values(node) == VALUES
    cluster.advance(2.6)
    assert values(node) == VALUES[-1:]


def test_a_group_that_was_due_when_the_rule_was_set_is_downsampled_at_once(cluster):
    (node,) = start(cluster, check_interval_s=1800)
    set_rule(node)
    cluster.advance(2.5)
    assert values(node) == VALUES[-1:]


def test_a_group_that_a_clock_change_makes_due_waits_for_a_stable_clock(cluster):
    (node,) = start(cluster, check_interval_s=10)
    set_rule(node, DAY_S)
    cluster.advance(10.5)
    assert counters(node)["checks"] == 0
    cluster.shift_wall_clocks(2 * DAY_S)
    cluster.advance(6)
    assert values(node) == VALUES and "clock has just changed" in notices(node)
    cluster.advance(2)
    assert values(node) == VALUES[-1:]


def test_a_group_that_becomes_due_under_a_stable_clock_does_not_wait(cluster):
    (node,) = start(cluster, check_interval_s=6)
    set_rule(node, 7)
    cluster.advance(5.5)
    assert values(node) == VALUES
    cluster.advance(3.6)
    assert values(node) == VALUES[-1:]


def test_the_job_waits_while_any_shard_of_the_group_is_copied(cluster):
    leader, _ = start(cluster, 2, replicas=1)
    cluster.network.block(None, None, "/internal/files")
    shard, other = state(leader).databases["d"].policies["p"].shard_groups[0].shards
    propose(leader, commands.BeginMoves((commands.ShardMove(shard.id, *other.owners, *shard.owners),)))
    set_rule(leader)
    wait_postponed(leader, "is being copied")
    assert values(leader) == VALUES


def test_the_job_waits_for_a_schema_change(cluster):
    leader, other = start(cluster, 2)
    with cluster.network.block(leader, other, FENCE_PATH) as blocked:
        change = cluster.background(leader.rows, "ALTER MEASUREMENT m RENAME FIELD v TO w", db="d")
        wait_until(lambda: blocked.hits, "the change has started")
        set_rule(leader)
        wait_postponed(leader, "ALTER MEASUREMENT statement is in progress")
    change.result()
    wait_downsampled(leader)
    assert leader.rows("SELECT sum(w) FROM m", db="d", epoch="s") == [[0, sum(VALUES)]]


def test_histograms_are_kept_even_if_their_marker_is_in_another_shard(cluster):
    (node,) = start(cluster)
    propose(node, commands.CreateFields("d", "p", {"m": {HISTOGRAM: FieldType.STRING}}))
    set_rule(node)
    wait_downsampled(node)
    assert values(node) == VALUES


@pytest.mark.parametrize("is_cancelled", [False, True])
def test_large_summaries_are_written_in_parts_until_the_attempt_is_cancelled(cluster, is_cancelled, monkeypatch):
    monkeypatch.setattr("dsdbd.query.downsampling.summarize._MAX_BATCH_VALUES", 1 << 15)
    (node,) = start(cluster, check_interval_s=1800)
    lines = (f"large,k={k} v={-half * 1.5} {half * 1800}" for k in range(400) for half in range(48))
    assert node.write("\n".join(lines), db="d", precision="s").status == 204
    attempt = begin_attempt(node)
    node.on_sync = lambda fd: time.sleep(0.3 * Path(f"/proc/self/fd/{fd}").readlink().is_relative_to(node.root / "wal"))
    summarizing = cluster.background(step, node, "summarize", attempt)
    if is_cancelled:
        cluster.advance(0.1)
        node.rows("ALTER RETENTION POLICY p ON d DOWNSAMPLE OFF")
        with pytest.raises(DSDBError, match="cancelled"):
            summarizing.result()
    else:
        summarizing.result()
        node.on_sync = lambda _: None
        assert step(node, "verify", attempt).digests


def test_a_postponed_group_does_not_delay_a_later_group(cluster):
    (node,) = start(cluster)
    assert node.write(f"m v=1 {-DAY_S}", db="d", precision="s").status == 204
    node.call(lambda services: services.storage.losses.add(incomplete=[2]))
    set_rule(node)
    cluster.advance(1.5)
    assert values(node) == [1, VALUES[-1]] and "shard group 2 of d.p is postponed" in notices(node)


def test_a_rule_that_changes_during_a_run_is_checked_again_for_the_next_group(cluster):
    leader, other = start(cluster, 2)
    assert leader.write(f"m v=1 {-DAY_S}", db="d", precision="s", consistency="all").status == 204
    cluster.advance(1)
    with cluster.network.block(leader, other, PATH) as blocked:
        set_rule(leader)
        wait_until(lambda: blocked.hits, "the first group is inspected")
        set_rule(leader, -2 * DAY_S)
    wait_postponed(leader, "its rule has just changed")
    with cluster.network.block(leader, other, PATH):
        cluster.advance(1.5)
        assert "its rule has just changed" in notices(leader), "the reason is shown until an attempt starts"
        cluster.network.block(None, None, EXPORT_PATH)
    wait_until(lambda: any(attempts(state(leader))), "the attempt starts")
    assert "postponed" not in notices(leader)
