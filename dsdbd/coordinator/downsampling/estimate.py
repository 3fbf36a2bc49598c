"""Estimates the size of a downsampled shard, by downsampling a sample of it into a temporary store."""

from __future__ import annotations

import contextlib
import tempfile
from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path

from dsdbd.model.columns import Batch, Points
from dsdbd.query.downsampling.summarize import Summarizer, in_batches, is_sampled
from dsdbd.replication.transfer.file_server import tree_bytes
from dsdbd.storage import ShardKey, Store, StoreSettings

_SAMPLED_VALUES = 4_000_000
_KEY = ShardKey("sample", "sample", 1)


def size_afterwards(measurements: Sequence[Summarizer]) -> float:
    """Return the expected size in bytes. Raises OSError."""
    share = min(_SAMPLED_VALUES / max(sum(one.value_count for one in measurements), 1), 1)
    total = sampled = 0

    def sample() -> Iterator[Points]:
        nonlocal total, sampled
        for number, (chunk, tables) in enumerate(part for one in measurements for part in one.parts()):
            values = sum(len(chunk) if each.valid is None else int(each.valid.sum()) for each in chunk.fields.values())
            total += values
            if is_sampled(number, share):
                sampled += values
                yield from tables

    # The sample of a large measurement must get the file layout of a large measurement.
    return _stored_bytes(sample(), round(StoreSettings().shared_values * share**0.5)) * total / max(sampled, 1)


def _stored_bytes(tables: Iterable[Points], shared_values: int) -> int:
    settings = StoreSettings(shared_values=shared_values, reserve_bytes=0)
    with (
        tempfile.TemporaryDirectory(prefix="dsdb-") as home,
        contextlib.closing(Store(data_dir=Path(home, "data"), wal_dir=Path(home, "wal"), settings=settings)) as store,
    ):
        store.open(lambda _: None)
        for batch in in_batches(tables):
            if store.is_catching_up():
                store.flush()
            store.submit(_KEY, Batch(1, batch)).result()
        store.flush()
        for shard in store.shards():
            shard.merge(full=True)
        return sum(tree_bytes(shard.directory) for shard in store.shards())
