"""Detects the schema changes, drops and downsampling that overlap a backup. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.storage.blocks.tombstone import decode_tombstones

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.backup.manifest import Contents, ShardRecord
    from dsdbd.storage.blocks.tombstone import Tombstone


def rewritten_databases(before: Contents, after: Contents, copied: Iterable[ShardRecord]) -> set[str]:
    """Return the databases in which a measurement was altered or dropped while the shards ``copied`` were copied."""
    changes = {*after.running_changes, *after.finished_changes} - {*before.running_changes, *before.finished_changes}
    return {one.database for one in changes} | {
        record.database
        for record in copied
        for one in decode_tombstones(bytes(record.tombstones))
        # Before feature level 4, only its tombstones reveal a finished schema change.
        if one.version > before.taken_ns and (is_drop(one) or spans_shard(one, record))
    }


def stored_ids(contents: Contents) -> set[int]:
    """Return the IDs of the shards whose files are intact, including the shards that are kept for UNDROP."""
    return {one.id for one in contents.shards} | {one.shard.id for one in contents.retired}


def is_drop(tombstone: Tombstone) -> bool:
    """Return True if a tombstone deletes a whole measurement."""
    return tombstone.predicate is None and tombstone.min_ns <= MIN_TIME_NS and tombstone.max_ns >= MAX_TIME_NS


def spans_shard(tombstone: Tombstone, record: ShardRecord) -> bool:
    """Return True if a tombstone has exactly the time range of its shard, as the tombstones of a schema change do."""
    return (tombstone.min_ns, tombstone.max_ns) == (record.start_ns, record.end_ns - 1)
