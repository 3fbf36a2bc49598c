"""A full disk costs no more restorable data than necessary, even if the metadata or the disk is slow."""

import asyncio
from types import SimpleNamespace

from dsdbd.errors import DiskFull
from dsdbd.meta import commands
from dsdbd.meta.apply.command import apply
from dsdbd.services.dropped_cleanup import DroppedCleanup
from dsdbd.storage import ShardKey
from dsdbd.system.disk.free_space import Disks
from tests.helpers.lone_node import lone_node, services_of
from tests.inprocess.cluster import run_simulated
from tests.meta.dialogue import Machine
from tests.storage.storage_model import open_store, put

DAY_NS = 86_400 * 10**9


def test_a_purge_is_retried_and_the_next_one_waits_for_its_effect(disk, tmp_path):
    machine, failures = Machine(), [DiskFull("no room")]
    setup = [commands.CreateDataNode("a", "a", "a"), commands.RaiseFeatureLevel(4)]
    for name in "ab":
        setup += [
            commands.CreateDatabase(name, commands.PolicySpec("p")),
            commands.CreateShardGroups(name, "p", (0,)),
            commands.DropDatabase(name, DAY_NS),
        ]
    assert all(machine.submit(command).ok for command in setup)

    async def check():
        node, store = lone_node(tmp_path, machine.state), open_store(tmp_path)
        metadata, services = node.metadata, services_of(node, store)

        async def propose(envelope, _timeout_s):
            if failures:
                raise failures.pop()
            metadata.state, result = apply(metadata.state, metadata.state.index + 1, envelope)
            return result

        for shard, name in enumerate("ab", 1):
            put(store, 1, [("h", 1, {"f": 1.0})], ShardKey(name, "p", shard))
        metadata.backend = SimpleNamespace(propose=propose, raft=None)
        disk.free = lambda: 10**8 if store.shard(1) else disk.total
        node.disks = Disks({"data": tmp_path}, 10**9)
        node.disks.refresh()
        job = asyncio.create_task(DroppedCleanup(node, services.storage, services.detector).run())
        try:
            await asyncio.sleep(4)
            store.retain(lambda key: key.shard_id != 1)
            await asyncio.sleep(2)
            assert not job.done() and [entry.content.name for entry in metadata.state.dropped] == ["b"]
        finally:
            job.cancel()
            store.close()

    run_simulated(check())
