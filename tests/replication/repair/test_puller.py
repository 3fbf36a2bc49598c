"""What one repair transfers and concludes, and how it fails."""

import asyncio
import itertools
import time

import pytest

from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.errors import ShardUnavailable
from dsdbd.replication.repair.comparison import tombstone_id
from dsdbd.replication.repair.messages import COMPLETE_PATH, DIGESTS_PATH, EXPORT_PATH, Range
from dsdbd.replication.repair.progress import RepairProgress
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.replication.repair.owners import key, simulated


@simulated
async def test_later_writes_are_newer_than_a_pulled_tombstone(owners):
    owners.assign({7: (1, 2)})
    owners.write([1, 2], 7, 1, 2, 3)
    ahead = time.time_ns() + 10**10
    deleted = [Tombstone("m", None, at, at, ahead + at) for at in (1, 2)]
    owners.store(2).delete(key(7), deleted)
    owners.digest_cost_s = 2
    assert await owners.pull(7) == (True, set(map(tombstone_id, deleted)), 4)
    assert owners.stored(1, 7) == [3] and owners[1].versions.last == ahead + 2 and not owners.times(EXPORT_PATH)


@simulated
async def test_a_tombstone_that_the_peer_lacks_counts_as_shared_only_if_it_is_old_and_all_rows_are_equal(owners):
    owners.assign({7: (1, 2)})
    owners.probes = {peer: {"kept_for_s": 0} for peer in (2, 3)}
    owners.write([1, 2], 7, 1)
    await owners.start()
    old, recent = Tombstone("m", None, 5, 5, 9), Tombstone("m", None, 6, 6, time.time_ns() - 10**9)
    owners.store(1).delete(key(7), [old, recent])
    assert (await owners.pull(7)).shared_tombstones == {tombstone_id(old)}
    assert not (await owners.pull(7, max_ns=3)).shared_tombstones
    owners.write([2], 7, 5)
    assert not (await owners.pull(7)).shared_tombstones
    assert owners.stored(1, 7) == [1]


@simulated
async def test_a_repair_gives_up_while_deletes_keep_arriving(owners):
    owners.assign({7: (1, 2)})
    owners.write([1, 2], 7, 1)
    deletes = (Tombstone("m", None, at, at, time.time_ns()) for at in itertools.count())
    owners.faults[2, DIGESTS_PATH] = lambda: owners.store(2).delete(key(7), [next(deletes)])
    with pytest.raises(ShardUnavailable, match="changing faster"):
        await owners.pull(7)
    assert len(owners.times(DIGESTS_PATH)) == 4


@pytest.mark.parametrize(("part", "expected"), [({"below": 6}, [1]), ({"since": 6}, [2]), ({"min_ns": 2}, [2])])
@simulated
async def test_a_partial_repair_ignores_other_rows_and_does_not_replace_a_full_one(owners, part, expected):
    owners.assign({7: (1, 2)})
    owners.write([2], 7, 1, version=5)
    owners.write([2], 7, 2, version=6)
    assert [(await owners.pull(7, **part)).equal for _ in range(2)] == [False, True]
    assert owners.stored(1, 7) == expected
    owners.write([1], 7, 3)
    for again in ({}, part, {}):
        before = len(owners.times(EXPORT_PATH))
        await owners.pull(7, **again)
    assert owners.stored(1, 7) == [1, 2, 3] and len(owners.times(EXPORT_PATH)) == before


@simulated
async def test_each_measurement_is_fetched_once_across_pages(owners, monkeypatch):
    monkeypatch.setattr("dsdbd.replication.repair.digest_server._MAX_GRIDS_PER_RESPONSE", 3)
    owners.assign({7: (1, 2)})
    owners.write([1], 7, 1, name="local")
    for name in "abcdef":
        owners.write([2], 7, 1, name=name)
    await owners.pull(7)
    assert [one.body.measurement for one in owners.requests(EXPORT_PATH)] == list("abcdef")
    assert [one.body.after for one in owners.requests(DIGESTS_PATH)] == ["", "c"]


@simulated
async def test_only_a_read_tries_an_owner_that_has_just_failed(owners):
    owners.assign({7: (1, 2)})
    reads, places = owners[1].repair.read_repair, [owners.place(7)]
    owners.write([2], 7, 1, 2)
    await reads.repair_from_majority(1, places, ["m"], 1, 1)
    await reads.repair_from_all(1, places)
    for path in (DIGESTS_PATH, EXPORT_PATH):
        assert [one.last_resort for one in owners.requests(path)] == [True, False]
    assert not owners.times(COMPLETE_PATH, 1)
    for repair in (owners.pull(7, 9), reads.repair_from_all(9, places)):
        with pytest.raises(ShardUnavailable, match="data node 9 is not registered"):
            await repair


@simulated
async def test_a_read_stops_the_repairs_that_it_does_not_need_and_does_not_hide_a_bug(owners):
    owners.assign({7: (1, 2, 3)})
    reads, places, tasks = owners[1].repair.read_repair, [owners.place(7)], asyncio.all_tasks()
    owners.faults[3, DIGESTS_PATH] = 5
    await reads.repair_from_majority(1, places, None, 0, 9)
    assert owners.now_s == 0 and asyncio.all_tasks() == tasks
    owners.faults[2, DIGESTS_PATH] = RuntimeError("a bug")
    with pytest.raises(RuntimeError):
        await reads.repair_from_majority(1, places, None, 0, 9)


@simulated
async def test_a_failure_is_reported_after_the_other_shards_are_repaired(owners):
    owners.assign({7: (1, 2), 8: (1, 3)})
    owners.write([2], 7, 1)
    owners.write([3], 8, 1)
    owners.faults = {(2, EXPORT_PATH): ShardUnavailable("busy"), (3, EXPORT_PATH): 1}
    with pytest.raises(ShardUnavailable, match=r"only 1 of 2 owners of shard 7 .*: busy"):
        await owners[1].repair.read_repair.repair_from_all(1, [owners.place(7), owners.place(8)])
    assert owners.stored(1, 8) == [1]


@simulated
async def test_a_failure_is_reported_after_the_other_measurements_are_repaired(owners):
    owners.assign({7: (1, 2)})
    for name in "am":
        owners.write([2], 7, 1, name=name)
    errors = [ShardUnavailable("busy")]

    def fail_once():
        if errors:
            raise errors.pop()

    owners.faults[2, EXPORT_PATH] = fail_once
    with pytest.raises(ShardUnavailable, match="busy"):
        await owners.pull(7)
    assert owners.stored(1, 7) == [1]


@simulated
async def test_a_rate_limit_spreads_the_received_bytes_over_time(owners):
    owners.assign({7: (1, 2)})
    owners.write([2], 7, 1, 2)
    progress = RepairProgress.begin(owners.place(7), 2, 1, 0)
    await owners[1].repair.puller.at_rate(RateLimiter(100)).pull(owners.place(7), 2, Range(), progress)
    assert progress.rows == 2 and 0 < owners.now_s == pytest.approx(progress.bytes / 100, abs=0.2)
