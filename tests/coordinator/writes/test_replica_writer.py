"""Handling of a batch that no owner accepts."""

from __future__ import annotations

import asyncio
from pathlib import Path

from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.meta.state.meta_state import IncomingCopy, Shard
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch

KEY = ShardKey("d", "p", 7)


def test_consistency_any_succeeds_during_transfer_with_all_owners_down(tmp_path: Path) -> None:
    shard = Shard(7, (2, 3), (IncomingCopy(4, 2),))
    batch = make_batch(1, [("h", 1, {"f": 1.0})])

    async def write() -> None:
        services = services_of(lone_node(tmp_path, state_of(shard)))
        await services.handoff.open()
        owners = services.writer._replicas
        try:
            async with asyncio.timeout(30):
                await owners.store([ShardWrite(KEY, shard, batch, encode_batch(batch))], Consistency.ANY, is_new=True)
                await owners.finish()
            assert not owners._background, "nothing waits for itself"
            assert [services.handoff.queued_bytes(owner) > 0 for owner in (2, 3, 4)] == [True, True, False]
        finally:
            await services.handoff.close()

    asyncio.run(write())
