"""When the repair service compares replicas, which writes it compares, and when it calls a replica clean."""

import gc
import shutil
import time
import weakref

import pytest

from dsdbd.cluster.membership.detection.link_reports import LinkReport
from dsdbd.errors import NoLeader, ShardUnavailable
from dsdbd.replication.repair.messages import DIGESTS_PATH, SUMMARIES_PATH
from dsdbd.replication.repair.schedule import MAX_VERSION
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.replication.repair.owners import is_clean, key, simulated
from tests.storage.storage_model import open_store, put

BOTH = (1, 2)


def compared(owners):
    return [(one.time_s, dict(one.body.shards)) for one in owners.requests(SUMMARIES_PATH)]


def counted(repair):
    return {name: count for name, count in repair.counters.items() if count}


@simulated
async def test_new_and_suspect_replicas_are_compared_at_once_and_others_at_the_interval(owners):
    owners.assign({7: BOTH, 9: (2, 3)})
    repair = await owners.start()
    assert repair.verdict.is_settled() and counted(repair) == {"compared": 1}
    await owners.until(1.4)
    owners.assign({7: BOTH, 8: BOTH})
    await owners.until(2.6)
    repair.suspect(shards={8})
    assert is_clean(repair, 7) and not is_clean(repair, 8) and not repair.verdict.is_settled()
    await owners.until(12.5)
    assert compared(owners) == [(0.3, {7: 0}), (1.4, {8: 0}), (2.6, {8: 0}), (10, {7: 0}), (12, {8: 0})]


@pytest.mark.parametrize(
    ("path", "error", "failed"),
    [
        (SUMMARIES_PATH, ShardUnavailable("busy"), 3),
        (DIGESTS_PATH, ShardUnavailable("busy"), 3),
        (DIGESTS_PATH, RuntimeError("a bug"), 0),
    ],
)
@simulated
async def test_any_failure_is_retried_with_a_doubling_delay(owners, path, error, failed):
    owners.assign({7: BOTH})
    owners.write([2], 7, 1)
    owners.faults[2, path] = error
    repair = await owners.start()
    assert owners.times(path) == [0.3]
    await owners.until(3.5)
    assert owners.times(path) == [0.3, 1.3, 3.3] and repair.counters["failed"] == failed
    assert not is_clean(repair, 7) and not repair.progress()


@pytest.mark.parametrize("broken", BOTH)
@simulated
async def test_an_unreadable_replica_is_retried_alone(owners, broken):
    home = owners.directory / str(broken)
    store = open_store(home)
    put(store, 1, [("h", 1, {"f": 1.0})], key(7))
    store.delete(key(7), [Tombstone("m", None, 5, 6, 2)])
    store.flush()
    store.close()
    shutil.rmtree(home / "wal")
    (path,) = home.glob("data/**/tombstones*")
    path.unlink()
    path.mkdir()
    owners.assign({7: BOTH, 8: BOTH})
    repair = await owners.start()
    assert not is_clean(repair, 7) and is_clean(repair, 8) and repair.counters["failed"] == (broken == 1)
    await owners.until(1.5)
    assert compared(owners) == [(0.3, {7: 0, 8: 0}), (1.3, {7: 0})]


@simulated
async def test_nothing_is_trusted_before_the_metadata_is_current_and_the_store_is_open(owners):
    owners.assign({7: BOTH})
    owners.faults["leader", "barrier"] = NoLeader("election")
    storage, owners[1].storage.opened = owners[1].storage, None
    repair = await owners.start()
    assert not repair.verdict.is_settled() and not is_clean(repair, 7) and repair.settled_tombstone_version(7) == 0
    owners.faults.clear()
    await owners.until(2.5)
    assert owners.times("barrier", "leader") == [0.3, 1.3] and not compared(owners)
    storage.opened = owners.store(1)
    await owners.until(2.7)
    assert repair.verdict.is_settled()
    storage.opened = None
    repair.suspect()
    await owners.until(3)
    assert len(compared(owners)) == 1


@simulated
async def test_shutdown_does_not_wait_for_a_peer(owners):
    owners.assign({7: BOTH})
    owners.write([1], 7, 1)
    owners.faults[2, SUMMARIES_PATH] = 5
    with owners.store(1).shard(7).state.lock:
        repair = await owners.start()
        await owners.stop()
    assert owners.now_s == 0.5
    with pytest.raises(ShardUnavailable, match="shutting down"):
        await repair.digest_server.totals(owners.place(7), 0)


@pytest.mark.parametrize("is_down", [False, True])
@simulated
async def test_a_slow_or_dead_peer_does_not_delay_the_comparison_with_another(owners, is_down):
    owners.assign({7: (1, 2, 3)})
    owners.faults[2, SUMMARIES_PATH] = 0 if is_down else 9
    repair = await owners.start()
    if is_down:
        del owners.probes[2]
    await owners.until(3.3)
    repair.suspect()
    await owners.until(3.33)
    assert owners.times(SUMMARIES_PATH) == [0.3] and owners.times(SUMMARIES_PATH, 3) == [0.3, 3.3]


@simulated
async def test_an_active_shard_is_compared_below_a_round_version_even_if_versions_are_ahead(owners):
    ahead = (time.time_ns() // 10**10 + 100) * 10**10
    owners.assign({7: BOTH, 8: BOTH})
    for shard in (7, 8):
        owners.write(BOTH, shard, 1)
    owners[1].versions.observe(ahead + 7 * 10**9)
    await owners.start()
    await owners.until(11)
    owners.write(BOTH, 8, 2)
    owners.assign({7: BOTH, 8: BOTH})
    await owners.until(20.5)
    assert compared(owners) == [(0.3, {7: 0, 8: 0}), (10, {7: ahead, 8: ahead}), (20, {7: 0, 8: ahead})]


@simulated
async def test_the_cost_of_both_digests_delays_the_comparison_after_a_repair(owners):
    owners.assign({7: BOTH})
    owners.write([1], 7, 1)
    owners.digest_cost_s = 0.1
    repair = await owners.start()
    assert counted(repair) == {"compared": 1, "different": 1, "unequal": 1} and is_clean(repair, 7)
    await owners.until(2.5)
    assert owners.times(SUMMARIES_PATH) == [0.3, 2.3]


@simulated
async def test_only_a_change_of_owners_suspends_the_purging_of_tombstones(owners):
    owners.assign({7: BOTH, 8: BOTH})
    owners.write(BOTH, 7, 1)
    owners.probes = {peer: {"clear_index": owners.state.index} for peer in (2, 3)}
    repair = await owners.start()
    owners.assign({7: BOTH, 8: BOTH, 9: (2, 3)})
    await owners.until(0.6)
    assert [repair.settled_tombstone_version(shard) for shard in (7, 8)] == [MAX_VERSION, 0]
    owners.assign({7: (1,), 8: BOTH})
    await owners.until(0.7)
    assert repair.settled_tombstone_version(7) == 0
    owners.probes = {peer: {"clear_index": owners.state.index} for peer in (2, 3)}
    await owners.until(2.2)
    assert repair.settled_tombstone_version(7) == MAX_VERSION


@simulated
async def test_a_shard_that_is_dropped_while_it_awaits_its_turn_causes_no_request(owners, monkeypatch):
    monkeypatch.setattr("dsdbd.replication.repair.service._MAX_SHARDS_PER_REQUEST", 1)
    owners.assign({7: BOTH, 8: BOTH, 9: BOTH})
    owners.faults[2, SUMMARIES_PATH] = lambda: owners.assign({7: BOTH, 9: BOTH})
    await owners.start()
    assert compared(owners) == [(0.3, {7: 0}), (0.3, {9: 0})]


@simulated
async def test_corruption_is_remembered_until_the_shard_is_dropped(owners):
    owners.assign({7: BOTH})
    owners.write(BOTH, 7, 1)
    repair = await owners.start()
    repair.on_damage(7)
    assert repair.verdict.is_settled(), "the file was quarantined before the node started"
    await owners.until(0.7)
    shard = weakref.ref(owners.store(1).shard(7))
    shard().state.damages += 1
    repair.on_damage(7)
    assert not repair.verdict.is_settled()
    await owners.until(0.8)
    owners.assign({7: BOTH})
    await owners.until(0.9)
    assert is_clean(repair, 7) and owners.times(SUMMARIES_PATH) == [0.3, 0.5, 0.7]
    owners.assign({})
    owners.store(1).retain(lambda _: False)
    await owners.until(3)
    gc.collect()
    assert shard() is None


@simulated
async def test_corruption_that_a_comparison_notices_makes_the_node_unclean(owners):
    owners.assign({7: BOTH})
    owners.write(BOTH, 7, 1)
    repair = await owners.start()
    owners.store(1).shard(7).state.damages += 1
    owners.faults[2, SUMMARIES_PATH] = 0.2
    repair.suspect(lightly=True)
    await owners.until(0.52)
    assert not repair.verdict.is_settled() and not is_clean(repair, 7)


@pytest.mark.parametrize(("owes", "stays_clean"), [(False, True), (None, False), (True, False)])
@simulated
async def test_a_restarted_peer_leaves_a_replica_clean_only_if_it_reports_that_it_has_no_hints(
    owners, owes, stays_clean
):
    owners.assign({7: BOTH})
    repair = await owners.start()
    await owners.until(0.7)
    owners.faults[2, SUMMARIES_PATH] = 1
    owners.probes[2] = {"started_ns": 2, "owes": owes, "left_out": bool(owes)}
    await owners.until(1.2)
    assert (
        owners.times(SUMMARIES_PATH) == [0.3, 1] and is_clean(repair, 7) == repair.verdict.is_settled() == stays_clean
    )


@simulated
async def test_replicas_are_compared_when_a_peer_without_hints_reaches_this_node_again(owners):
    owners.assign({7: BOTH})
    owners.probes[3] = {"owes": None, "links": [LinkReport("3" * 32, (owners[1].node.uuid,))]}
    repair = await owners.start()
    await owners.until(0.7)
    assert not is_clean(repair, 7) and not repair.verdict.is_settled()
    owners.probes[3]["links"] = []
    await owners.until(1.2)
    assert owners.times(SUMMARIES_PATH) == [0.3, 1]


@simulated
async def test_a_full_comparison_of_a_written_shard_pulls_old_and_recent_rows_separately(owners):
    owners.assign({7: BOTH})
    owners.write(BOTH, 7, 1)
    owners.store(1).flush()
    owners.write([2], 7, 2)
    owners.write([2], 7, 3, version=time.time_ns())
    repair = await owners.start()
    older, newer = (one.body for one in owners.requests(DIGESTS_PATH))
    assert older.below == newer.since != 0
    assert owners.stored(1, 7) == [1, 2, 3] and is_clean(repair, 7)


@simulated
async def test_a_time_range_of_an_unloaded_shard_is_repaired(owners):
    owners.assign({7: BOTH, 8: BOTH})
    owners.write([2], 8, 3, 9)
    for shard in (7, 8):
        owners.store(1).make_replica(key(shard), 0, 10)
        assert (await owners.pull(shard, min_ns=2, max_ns=5)).equal == (shard == 7)
    assert [one.body.part.is_all for one in owners.requests(DIGESTS_PATH)] == [True, True, False]
    assert owners.stored(1, 8) == [3]
