"""When an owner refuses or interrupts a step of downsampling, and how it writes the summaries."""

import asyncio
from itertools import pairwise

import pytest

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.downsampling.owner import serve_step
from dsdbd.coordinator.downsampling.requests import StepRequest
from dsdbd.errors import DSDBError
from dsdbd.meta import commands
from dsdbd.meta.state import Shard
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.inprocess.cluster import run_simulated
from tests.meta.dialogue import Machine
from tests.storage.storage_model import open_store, put

HOUR_NS = 3600 * 10**9
DAY_NS = 24 * HOUR_NS
RAW, SUMMARIES = ShardKey("d", "p", 1), ShardKey("d", "p", 2)


class Owner:
    """The only owner of a shard that is being downsampled to hours. Measurements a, b and c have two hours each."""

    def __init__(self, directory, **settings):
        machine = Machine()
        for command in (
            commands.CreateDataNode("a", "a", "a"),
            commands.RaiseFeatureLevel(4),
            commands.CreateDatabase("d"),
            commands.CreateRetentionPolicy("d", "p", 0, 1, DAY_NS, downsample=(HOUR_NS, HOUR_NS)),
            commands.CreateShardGroups("d", "p", (-2 * DAY_NS,)),
            commands.StartDownsampling("d", "p", 1),
        ):
            assert machine.submit(command).ok
        self.node, self.store = lone_node(directory, machine.state), open_store(directory, **settings)
        self.services, self.attempt = services_of(self.node, self.store), machine.state.index

    async def __aenter__(self):
        for name in "abc":
            self.write(name)
        return self

    async def __aexit__(self, *_):
        await self.services.versions.close()
        self.store.close()

    def write(self, name):
        put(
            self.store, 1, [("h", half * HOUR_NS // 2 - 2 * DAY_NS, {"f": float(half)}) for half in range(4)], RAW, name
        )

    def step(self, name, index=0):
        body = encode(StepRequest(name, RAW.shard_id, index, self.attempt))
        return asyncio.ensure_future(serve_step(self.services, body))


def test_a_step_needs_current_metadata_a_running_node_and_a_compared_replica(tmp_path):
    async def check():
        async with Owner(tmp_path) as owner:
            with pytest.raises(DSDBError, match="is older than"):
                await owner.step("inspect", 99)
            owner.node.fatal.set_result(None)
            with pytest.raises(DSDBError, match="is stopping"):
                await owner.step("summarize")
            for owners, error in (((1, 2), "may be missing writes"), ((2,), "not an owner")):
                owner.node.metadata.state = state_of(Shard(1, owners))
                with pytest.raises(DSDBError, match=error):
                    await owner.step("inspect")

    run_simulated(check())


def test_summaries_are_verified_in_fully_compacted_files(tmp_path):
    async def check():
        async with Owner(tmp_path, shared_values=0) as owner:  # a flush would merge shared files itself
            await owner.step("summarize")
            owner.store.flush()
            await owner.step("summarize")
            await owner.step("verify")
            assert owner.store.shard(SUMMARIES.shard_id).merge(full=True) == 0

    run_simulated(check())


def test_verification_fails_if_raw_points_arrive_meanwhile(tmp_path):
    async def check():
        async with Owner(tmp_path) as owner:
            await owner.step("summarize")
            raw, summaries = (owner.store.shard(key.shard_id).state for key in (RAW, SUMMARIES))
            # Stop the step at the compaction, at the digest of the raw points, and at the digest of the summaries.
            summaries.merge_lock.acquire()
            verifying = owner.step("verify")
            for held, following in pairwise((summaries.merge_lock, raw.lock, summaries.lock)):
                await asyncio.sleep(0.1)
                following.acquire()
                held.release()
            await asyncio.sleep(0.1)
            owner.write("late")
            summaries.lock.release()
            with pytest.raises(DSDBError, match="changed during verification"):
                await verifying

    run_simulated(check())


def test_summaries_wait_for_a_flush_while_memory_is_full(tmp_path):
    async def check():
        async with Owner(tmp_path, head_shard_hard_bytes=1) as owner:
            put(owner.store, 1, [("a", 0, {"f": 1.0})], ShardKey("d", "p", 9))
            await asyncio.sleep(2)
            summarizing = owner.step("summarize")
            await asyncio.sleep(1)
            assert not summarizing.done()
            owner.store.flush()
            await asyncio.wait_for(summarizing, 3)

    run_simulated(check())


@pytest.mark.parametrize(("limit", "writes"), [(4, 3), (5, 2)])
def test_small_measurements_share_a_write(tmp_path, monkeypatch, limit, writes):
    """Each measurement has four values."""
    monkeypatch.setattr("dsdbd.query.downsampling.summarize._MAX_BATCH_VALUES", 2 * limit)

    async def check():
        async with Owner(tmp_path) as owner:
            before = owner.store.stats()["writes"]
            await owner.step("summarize")
            assert owner.store.stats()["writes"] - before == writes

    run_simulated(check())
