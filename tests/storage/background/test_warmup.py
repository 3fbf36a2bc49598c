"""The files of all shards are opened after startup, so that the first query does not have to open them."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdbd.storage import ShardKey
from tests.storage.storage_model import eventually, open_store, put


@pytest.mark.slow
def test_shards_are_loaded_before_the_first_query(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    for shard_id in range(1, 6):
        put(store, 1, [("a", shard_id, {"f": 1.0})], ShardKey("db", "autogen", shard_id))
    store.close(flush_s=60.0)
    store = open_store(tmp_path)
    shards = store.shards()
    assert len(shards) == 5
    eventually(lambda: all(shard.state.loaded for shard in shards))
    assert all(shard.sizes().files for shard in shards)
    store.close()


def test_warmup_skips_unreadable_shard(tmp_path: Path) -> None:
    store = open_store(tmp_path)
    for shard_id in (1, 2, 3):
        put(store, 1, [("a", shard_id, {"f": 1.0})], ShardKey("db", "autogen", shard_id))
    store.close(flush_s=60.0)
    # Replacing the file with a directory causes an OSError, even for root.
    deletions = tmp_path / "data" / "db" / "autogen" / "3" / "tombstones.json"
    deletions.mkdir()
    store = open_store(tmp_path)
    eventually(lambda: {shard.shard_id for shard in store.shards() if shard.state.loaded} == {1, 2})
    store.close()
