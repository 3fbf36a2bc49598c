"""A replica with corrupt files or rejected writes is not clean until it has been compared in full."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from concurrent.futures import Future
from pathlib import Path
from typing import Any

import pytest

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.services import Services
from dsdbd.errors import DiskFull
from dsdbd.meta.state.meta_state import DataNode, Shard
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.replication.handoff.messages import encode_delete_hint
from dsdbd.replication.repair.messages import (
    DIGESTS_PATH,
    SUMMARIES_PATH,
    DigestsResponse,
    SummariesRequest,
    SummariesResponse,
    Summary,
)
from dsdbd.replication.repair.service import AntiEntropy
from dsdbd.storage import ShardKey
from dsdbd.storage.blocks.tombstone import Tombstone, encode_tombstones
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.replication.repair.owners import is_clean
from tests.storage.storage_model import make_batch, open_store

KEY = ShardKey("d", "p", 7)
OTHER = DataNode(2, "2" * 32, "127.0.0.1:1", "127.0.0.1:1")


class Equal:
    """A fake owner whose replica equals the local replica. It records the requests that it receives."""

    def __init__(self, services: Services) -> None:
        self.asked: list[int] = []
        self.meanwhile: Callable[[], None] = lambda: None
        self._node, self._repair = services.node, services.repair
        self._node.peers.call = self.call  # type: ignore[assignment]

    async def call(self, _address: str, _method: str, path: str, body: bytes, **_: Any) -> bytes:
        if path == DIGESTS_PATH:
            return encode(DigestsResponse([]))
        assert path == SUMMARIES_PATH
        ((shard_id, below),) = decode_request(body, SummariesRequest).shards
        self.asked.append(below)
        glance = await self._repair.digest_server.totals(self._node.shards.all()[shard_id], below)
        self.meanwhile()
        return encode(SummariesResponse([Summary(shard_id, glance.total, glance.tombstones)]))


def comparing(tmp_path: Path, act: Callable[[Services, AntiEntropy, Equal], Any]) -> None:
    """Run ``act`` on a node whose replica of shard 7 has recent writes."""

    async def all_of_it() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (1, 2)), data_nodes=(OTHER,)))
        store = open_store(tmp_path)
        services = services_of(node, store)
        repair = services.repair
        repair._schedule.set_pairs({7: [2]}, 0.0)
        other = Equal(services)
        await asyncio.wrap_future(store.submit(KEY, make_batch(node.clock.now_ns(), [("h", 1, {"f": 1.0})])))
        try:
            async with asyncio.timeout(60):
                await act(services, repair, other)
        finally:
            repair.digest_server.close()
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())


def found_damaged(services: Services) -> None:
    """Record corruption as the storage engine does, which may happen on any thread."""
    assert services.storage.opened is not None
    shard = services.storage.opened.shard(7)
    assert shard is not None
    shard.state.damages += 1


async def change(services: Services) -> None:
    store = services.storage.opened
    assert store is not None
    await asyncio.wrap_future(store.submit(KEY, make_batch(services.node.clock.now_ns(), [("h", 2, {"f": 2.0})])))


def test_only_full_comparison_makes_corrupt_replica_clean(tmp_path: Path) -> None:
    async def act(services: Services, repair: AntiEntropy, other: Equal) -> None:
        await repair._compare(2, [7])
        assert other.asked == [0], "the first comparison after a start is a full one"
        assert is_clean(repair, 7)
        await change(services)
        await repair._compare(2, [7])
        assert other.asked[1] > 0, "the newest writes are left out"
        assert is_clean(repair, 7)
        found_damaged(services)
        assert not is_clean(repair, 7), "before the schedule hears of it"
        repair.on_damage(7)
        assert not is_clean(repair, 7)
        await change(services)
        await repair._compare(2, [7])
        assert other.asked[2] == 0
        assert is_clean(repair, 7)

    comparing(tmp_path, act)


@pytest.mark.parametrize("told", [True, False])
def test_corruption_during_comparison_requires_new_comparison(tmp_path: Path, told: bool) -> None:
    async def act(services: Services, repair: AntiEntropy, other: Equal) -> None:
        def damage() -> None:
            found_damaged(services)
            if told:
                repair.on_damage(7)

        other.meanwhile = damage
        await repair._compare(2, [7])
        assert not is_clean(repair, 7)
        other.meanwhile = lambda: None
        await repair._compare(2, [7])
        assert other.asked == [0, 0]
        assert is_clean(repair, 7)

    comparing(tmp_path, act)


@pytest.mark.parametrize("what", ["write", "later", "deletion"])
def test_replica_that_rejected_write_is_not_clean(tmp_path: Path, what: str) -> None:
    """Otherwise only the coordinator would know about the missed write, although any node may serve the read."""

    async def act(services: Services, repair: AntiEntropy, _: Equal) -> None:
        await repair._compare(2, [7])
        store = services.storage.opened
        assert is_clean(repair, 7) and store is not None

        def full(*_args: Any, **_kwargs: Any) -> Any:
            if what != "later":
                raise DiskFull("no room")
            stored: Future[None] = Future()
            stored.set_exception(DiskFull("no room"))
            return stored

        if what == "deletion":
            store.delete_all = full  # type: ignore[method-assign]
            body = encode_delete_hint(KEY, encode_tombstones([Tombstone("m", None, 0, 9, 5)]), 1)
            sent = services.deleter.receive(body)
        else:
            store.submit = full  # type: ignore[method-assign]
            sent = services.writer.receive(7, encode_batch(make_batch(1, [("h", 1, {"f": 1.0})])), 1)
        with pytest.raises(DiskFull):
            await sent
        assert not is_clean(repair, 7) and not repair.verdict.is_settled()
        await repair._compare(2, [7])
        assert is_clean(repair, 7)

    comparing(tmp_path, act)
