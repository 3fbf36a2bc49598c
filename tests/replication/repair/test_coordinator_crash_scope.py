"""Which shards and peers the repair after a coordinator's crash covers, and when it compares whole replicas instead."""

import time

import pytest

from dsdbd.errors import ShardUnavailable
from dsdbd.replication.repair.messages import DIGESTS_PATH, RECENT_WRITES_PATH, SUMMARIES_PATH
from tests.replication.repair.owners import simulated

BOTH = (1, 2)


async def crash(owners, *shards):
    """Node 3 writes to the shards on node 2 only, and restarts. Node 1 notices at time 1."""
    await owners.until(0.7)
    for shard in shards:
        owners.write([2], shard, 1, version=time.time_ns() >> 10 << 10 | 3)
        owners[2].repair.crashed_coordinators.note_write(shard)
    owners.probes[3] = {"started_ns": 2}
    await owners.until(1.2)


def pulled(owners):
    return sorted(one.body.shard_id for one in owners.requests(DIGESTS_PATH) if one.body.coordinator == 3)


def compared_later(owners):
    return [(one.time_s, sorted(dict(one.body.shards))) for one in owners.requests(SUMMARIES_PATH)[1:]]


@simulated
async def test_only_shared_shards_with_recent_writes_are_pulled(owners):
    owners.assign({6: BOTH, 7: BOTH, 8: (2,), 9: (1, 3)})
    crashes = (await owners.start()).crashed_coordinators
    await crash(owners, 7, 8, 99)
    assert pulled(owners) == [7] and owners.stored(1, 7) == [1] and crashes.counters == {"nodes": 1, "shards": 1}
    assert [owners.times(RECENT_WRITES_PATH, node) for node in (1, 2, 3)] == [[], [1], []]
    (request,), settings = owners.requests(RECENT_WRITES_PATH), owners[1].node.config.cluster
    # The node was silent for half a second, and the margin is three seconds.
    assert round(request.body.ago_s - settings.write_timeout_s - settings.shard_writer_timeout_s, 1) == 3.5
    assert owners.requests(DIGESTS_PATH)[0].body.since == 1, "node 1 has seen no version yet"
    assert not compared_later(owners)


@simulated
async def test_older_shards_above_the_limit_are_compared_in_full(owners, monkeypatch):
    monkeypatch.setattr("dsdbd.replication.repair.coordinator_crash._MAX_FAST_PATH_SHARDS", 2)
    owners.assign(dict.fromkeys((6, 7, 8, 9), BOTH))
    await owners.start()
    await crash(owners, 7, 8, 9)
    assert pulled(owners) == [8, 9] and compared_later(owners) == [(1, [7])]


@simulated
async def test_everything_is_compared_if_the_peers_have_forgotten_the_writes(owners, monkeypatch):
    monkeypatch.setattr("dsdbd.replication.repair.coordinator_crash._REMEMBERED_S", 3)
    owners.assign({7: BOTH, 8: BOTH})
    await owners.start()
    await crash(owners)
    assert compared_later(owners) == [(1, [7, 8])] and not owners.times(RECENT_WRITES_PATH)


@pytest.mark.parametrize(("fault", "at_s"), [(ShardUnavailable("busy"), 1), (RuntimeError("a bug"), 1), (9, 3)])
@simulated
async def test_a_peer_that_does_not_report_its_writes_is_compared_in_full(owners, fault, at_s):
    owners.assign({7: BOTH})
    owners.faults[2, RECENT_WRITES_PATH] = fault
    await owners.start()
    await crash(owners)
    await owners.until(at_s + 0.5)
    assert compared_later(owners) == [(at_s, [7])]


@pytest.mark.parametrize("path", [RECENT_WRITES_PATH, DIGESTS_PATH])
@simulated
async def test_an_internal_error_releases_waiting_reads(owners, path):
    owners.assign(dict.fromkeys(range(1, 7), BOTH))
    crashes = (await owners.start()).crashed_coordinators
    owners.faults[2, RECENT_WRITES_PATH] = 0.5
    await crash(owners, *range(1, 7))
    owners.faults[2, path] = RuntimeError("a bug")
    await crashes.wait_for([owners.place(1)])
    assert owners.now_s == 1.5 and not crashes.may_miss_writes(1)


@simulated
async def test_reads_of_shared_shards_wait_for_the_metadata_of_the_peer(owners):
    owners.assign({5: (1,), 6: BOTH})
    crashes = (await owners.start()).crashed_coordinators
    owners.assign({5: (1,), 6: BOTH, 7: BOTH, 8: BOTH, 9: BOTH}, nodes=[2])
    await crash(owners, 7, 8, 9)
    await crashes.wait_for([owners.place(5)])
    assert owners.now_s == 1.2 and crashes.may_miss_writes(6)
    owners.assign({6: BOTH, 7: BOTH, 8: (2,)})
    await crashes.wait_for([owners.place(7)])
    assert pulled(owners) == [7] and owners.stored(1, 7) == [1]
    await owners.until(1.4)
    assert compared_later(owners) == [(1.2, [7])]


@simulated
async def test_crashes_during_a_repair_cause_one_more_repair_and_reads_stop_waiting_at_its_deadline(owners):
    owners.assign({7: BOTH, 8: BOTH})
    crashes = (await owners.start()).crashed_coordinators
    deadline_s = 1.5 + owners[1].node.config.cluster.shard_mapper_timeout_s / 2
    owners.faults[2, DIGESTS_PATH] = deadline_s
    await crash(owners, 7)
    assert crashes.may_miss_writes(7) and not crashes.may_miss_writes(8)
    for started_ns, time_s in ((3, 1.7), (4, 2.2)):
        owners.probes[3] = {"started_ns": started_ns}
        await owners.until(time_s)
        assert crashes.may_miss_writes(8)
    await crashes.wait_for([owners.place(7)])
    assert owners.now_s == deadline_s
    owners.faults.clear()
    await owners.until(deadline_s + 1.2)
    assert crashes.counters["nodes"] == 2 and not crashes.may_miss_writes(7)


@simulated
async def test_the_repair_starts_between_ticks(owners):
    owners.assign({7: BOTH})
    await owners.start()
    await owners.until(1.2)
    await crash(owners)
    await owners.until(1.7)
    assert owners.times(RECENT_WRITES_PATH) == [1.5]
