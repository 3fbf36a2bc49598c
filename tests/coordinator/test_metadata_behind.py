"""A node whose metadata is older than the requesting node's rejects the request without acting on it."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from pathlib import Path

import msgspec
import pytest
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.backup.snapshot import BackupSource, DigestsRequest
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, WhenBehind
from dsdbd.coordinator.services import Services
from dsdbd.errors import ShardUnavailable
from dsdbd.meta.state.meta_state import Shard
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.replication.handoff.messages import DeleteRequest
from dsdbd.replication.repair import messages
from dsdbd.replication.repair.shard_sync import ShardSync
from dsdbd.replication.transfer.final_sync import FinalSync, FinalSyncRequest
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

BATCH = make_batch(1, [("h", 1, {"f": 1.0})])
HERE, NEWER = 1, 2


async def write(services: Services, index: int) -> None:
    await services.writer.receive(7, encode_batch(BATCH), index)


async def delete(services: Services, index: int) -> None:
    encoded = encode_tombstones([Tombstone("m", None, 0, 9, 5)])
    request = DeleteRequest(5, index, [(7, 0)], [encoded])
    await services.deleter.receive(encode(request))


async def read(services: Services, index: int) -> None:
    request = ReadRequest("schema", "d", "p", [7], metadata_index=index)
    await services.reader.cluster.serve(msgspec.msgpack.encode(request), Cancellation(ReadOptions()), WhenBehind.READ)


async def digests_for_a_backup(services: Services, index: int) -> None:
    await BackupSource(services.node, services.storage, services.repair.verdict).serve_digests(
        encode(DigestsRequest(7, index))
    )


async def summaries(services: Services, index: int) -> None:
    request = messages.SummariesRequest(index, 2, [(7, 0)])
    await services.repair.digest_server.summaries(encode(request))


async def digests(services: Services, index: int) -> None:
    request = messages.DigestsRequest(index, 7, {}, 0)
    await services.repair.digest_server.digests(encode(request))


async def complete(services: Services, index: int) -> None:
    request = messages.CompleteRequest(index, [7])
    await services.repair.read_repair.answer(encode(request))


async def absorb(services: Services, index: int) -> None:
    sync = ShardSync(services.node, services.versions, services.repair.puller)
    request = encode(FinalSyncRequest(7, 2, index, 0, 0))
    await FinalSync(services.node, services.storage, sync).receive(request)


@pytest.mark.parametrize("ask", [write, delete, read, digests_for_a_backup, summaries, digests, complete, absorb])
def test_request_is_rejected_while_metadata_is_behind(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, ask: Callable[[Services, int], Awaitable[None]]
) -> None:
    for module in ("transfer.final_sync", "repair.read_repair", "repair.digest_server"):
        monkeypatch.setattr(f"dsdbd.replication.{module}._METADATA_TIMEOUT_S", 0.02)

    async def all_of_it() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1,)), index=HERE))
        short = replace(node.config.cluster, shard_writer_timeout_s=0.02, shard_mapper_timeout_s=0.02)
        node.config = replace(node.config, cluster=short)
        store = open_store(tmp_path)
        services = services_of(node, store)
        try:
            async with asyncio.timeout(60):
                with pytest.raises(
                    ShardUnavailable, match=r"\(index 1\) is older than on the requesting node \(index 2\)"
                ):
                    await ask(services, NEWER)
                assert store.shard(7) is None, "neither a point nor a deletion was stored"
                if ask is not absorb:
                    await ask(services, HERE)
        finally:
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())
