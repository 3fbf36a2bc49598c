"""Files of a moved shard are removed only if nothing changed after an owner confirmed that it holds all rows."""

from __future__ import annotations

import asyncio
from pathlib import Path

from dsdbd.meta.state import Shard
from dsdbd.replication.transfer.final_sync import FinalSyncRequest
from dsdbd.replication.transfer.shard_cleanup import ShardCleanup
from dsdbd.storage import ShardKey
from tests.helpers.lone_node import lone_node, services_of, state_of
from tests.storage.storage_model import open_store, put

KEY, OTHER = ShardKey("d", "p", 7), ShardKey("d", "p", 8)


def test_rows_written_after_confirmation_are_kept(tmp_path: Path) -> None:
    async def reap() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (2,)), Shard(8, (2,))))
        store = open_store(tmp_path)
        services = services_of(node, store)
        try:
            cleanup = ShardCleanup(node, services.storage, services.detector)
            put(store, 1, [("h", 1, {"f": 1.0})], KEY)
            put(store, 1, [("h", 1, {"f": 1.0})], OTHER)
            shard = store.shard(7)
            assert shard is not None
            changes = shard.changes
            put(store, 2, [("h", 2, {"f": 1.0})], KEY)
            assert store.retain(cleanup._keeps_all_but(shard, changes)) == 0
            shard.flush()
            changes = shard.changes
            node.metadata.state = state_of(Shard(7, (1, 2)), Shard(8, (2,)), index=2)
            assert store.retain(cleanup._keeps_all_but(shard, changes)) == 0, "it came back"
            node.metadata.state = state_of(Shard(7, (2,)), Shard(8, (2,)), index=3)
            assert store.retain(cleanup._keeps_all_but(shard, changes)) == 1
            assert [one.shard_id for one in store.shards()] == [8]
        finally:
            store.close()

    asyncio.run(reap())


def test_changed_content_requires_new_confirmation() -> None:
    asked = FinalSyncRequest(7, 1, 5, 3, 100)
    assert asked not in {FinalSyncRequest(7, 1, 5, 4, 100), FinalSyncRequest(7, 1, 5, 3, 101)}


def test_moved_shard_with_corrupt_files_is_quarantined(tmp_path: Path) -> None:
    async def remove() -> None:
        node = lone_node(tmp_path, state_of(Shard(7, (2,))))
        store = open_store(tmp_path)
        services = services_of(node, store)
        try:
            put(store, 1, [("h", 1, {"f": 1.0})], KEY)
            shard = store.shard(7)
            assert shard is not None
            (shard.directory / "m" / "corrupt").mkdir(parents=True)
            (shard.directory / "m" / "corrupt" / "00000009.parquet").write_bytes(b"partly readable")
            cleanup = ShardCleanup(node, services.storage, services.detector)
            assert cleanup._remove_confirmed(store, shard, shard.changes) == 1
            assert not store.shards()
            assert len(list(tmp_path.glob("*/.set-aside/*/data/d/p/7/m/corrupt/*.parquet"))) == 1
        finally:
            store.close()

    asyncio.run(remove())
