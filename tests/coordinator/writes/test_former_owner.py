"""A node that no longer owns a shard acknowledges no writes to it, even if they are already queued for the WAL."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dsdbd.coordinator.services import Services
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.errors import DSDBError, NotOwner
from dsdbd.meta.state.meta_state import DataNode, MetaState, Shard
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.storage import ShardKey, Store
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import make_batch, open_store

KEY = ShardKey("d", "p", 7)
BATCH = make_batch(1, [("h", 1, {"f": 1.0})])
OTHERS = (DataNode(2, "2" * 32, "127.0.0.1:1", "127.0.0.1:1"),)


def states(*owners: tuple[int, ...]) -> list[MetaState]:
    return [state_of(Shard(7, each), index=at, data_nodes=OTHERS) for at, each in enumerate(owners, 1)]


def during_the_sync(store: Store, act: Callable[[], None]) -> None:
    """Call ``act`` after the next batch is queued for the WAL, but before it is acknowledged."""
    submit = store.submit

    def submit_and_act(*args: Any, **kwargs: Any) -> Any:
        stored = submit(*args, **kwargs)
        act()
        return stored

    store.submit = submit_and_act  # type: ignore[method-assign]


def run(tmp_path: Path, before: MetaState, after: MetaState, write: Callable[[Services], Any]) -> None:
    async def all_of_it() -> None:
        node = lone_node(tmp_path, before)
        store = open_store(tmp_path)
        try:
            during_the_sync(store, lambda: setattr(node.metadata, "state", after))
            async with asyncio.timeout(60):
                await write(services_of(node, store))
        finally:
            await node.peers.close()
            await asyncio.to_thread(store.close)

    asyncio.run(all_of_it())


async def receive(services: Services) -> None:
    await services.writer.receive(7, encode_batch(BATCH), 1)


def test_previous_owner_does_not_acknowledge_queued_batch(tmp_path: Path) -> None:
    before, after = states((1, 2), (2,))
    with pytest.raises(NotOwner):
        run(tmp_path, before, after, receive)


@pytest.mark.parametrize("after", [states((1, 2), (1, 3))[1], state_of(index=2, data_nodes=OTHERS)])
def test_batch_is_acknowledged_if_node_remains_owner_or_shard_is_dropped(tmp_path: Path, after: MetaState) -> None:
    run(tmp_path, states((1, 2))[0], after, receive)


def test_previous_sole_owner_forwards_batch_to_new_owner(tmp_path: Path) -> None:
    before, after = states((1,), (2,))

    async def store(services: Services) -> None:
        owners = services.writer.replicas
        try:
            await owners.store(
                [ShardWrite(KEY, Shard(7, (1,)), BATCH, encode_batch(BATCH))], Consistency.ONE, is_new=True
            )
        finally:
            await owners.finish()

    with pytest.raises(DSDBError, match=r"127\.0\.0\.1:1"):
        run(tmp_path, before, after, store)
