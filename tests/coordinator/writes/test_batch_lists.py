"""Batches for the same owner share a request, and each batch has its own result."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any

import msgspec
import pytest

from dsdbd.coordinator.writes import remote_writer
from dsdbd.coordinator.writes.remote_writer import BATCHES_PATH, RemoteWriter, ShardBatch
from dsdbd.errors import CorruptData, NotOwner, Overloaded, Unavailable, VersionBehind
from dsdbd.http.internal.points import PointHandlers
from dsdbd.meta.state import DataNode, Shard
from dsdbd.model.encoding.batch_codec import encode_batch
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

OTHERS = (DataNode(2, "2" * 32, "127.0.0.1:1", "127.0.0.1:1"),)


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_each_batch_has_separate_result(tmp_path: Path, is_upgraded: bool) -> None:
    """The node sends to itself: the request goes straight to its handler."""

    async def run() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1, 2)), Shard(8, (2,)), data_nodes=OTHERS))
        node.config.meta.dir.mkdir(parents=True)
        store = open_store(tmp_path)
        services = services_of(node, store)
        handlers, paths = PointHandlers(services), []
        newest = node.clock.now_ns()
        services.versions.observe(newest)

        async def call(_address: str, _method: str, path_qs: str, body: bytes, **_: Any) -> bytes:
            path = path_qs.partition("?")[0]
            paths.append(path)
            if path == BATCHES_PATH:
                return await handlers.begin_batches({})(body)
            return await handlers.begin_write(int(path.rpartition("/")[2]), {"new": ""} if "new" in path_qs else {})(
                body
            )

        node.peers.call = call  # type: ignore[method-assign, assignment]
        services.detector.accepts_batch_lists = lambda _: is_upgraded  # type: ignore[method-assign, assignment]
        remote = RemoteWriter(node, services.detector, services.handoff)
        new, old = (encode_batch(make_batch(version, [("h", 1, {"f": 1.0})])) for version in (newest, 1))
        writes = [
            [ShardBatch(7, new, True)],
            [ShardBatch(8, new, True), ShardBatch(7, new, True)],
            [ShardBatch(7, old, True), ShardBatch(7, old, False)],
            [ShardBatch(9, new, True), ShardBatch(7, msgspec.msgpack.encode("no batch"), True)],
        ]
        futures = [asyncio.get_running_loop().create_future() for _ in writes]
        try:
            for batches, future in zip(writes, futures, strict=True):
                remote.store(2, batches, future.set_result)
            results = await asyncio.wait_for(asyncio.gather(*futures), 60)
            assert [[error and type(error) for error in errors] for errors in results] == [
                [None],
                [NotOwner, None],
                [VersionBehind, None],
                [Unavailable, CorruptData],
            ]
            assert results[2][0].seen == newest
            assert store.stats()["writes"] == 3
            assert (len(paths), paths.count(BATCHES_PATH)) == ((2, 1) if is_upgraded else (7, 0))
        finally:
            await services.versions.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(run())


def test_batches_wait_until_they_fill_a_request_and_an_owner_set_aside_gets_only_a_few(tmp_path, monkeypatch):
    monkeypatch.setattr(remote_writer, "_MAX_REQUEST_BYTES", 20)
    monkeypatch.setattr(remote_writer, "_MAX_ASIDE_REQUESTS", 3)

    async def run():
        node = lone_node(tmp_path, state_of(Shard(7, (1, 2)), data_nodes=OTHERS))
        services = services_of(node, None)
        remote, requests = RemoteWriter(node, services.detector, services.handoff), []
        for _ in range(5):
            remote.store(2, [ShardBatch(7, bytes(10), True)], lambda _: None)
            requests.append(remote._queues[2].in_flight)
        with pytest.raises(Overloaded, match="data node 2 is slow"):
            remote.store(2, [ShardBatch(7, bytes(10), True)], lambda _: None, can_wait=True)
        for task in remote._tasks:
            task.cancel()
        await node.peers.close()
        return requests

    assert asyncio.run(run()) == [1, 1, 2, 2, 3]
