"""Stores the summaries of discarded values (``Discard``) among the deletes of a backup. This module performs no I/O.

Version 0.4.0 rejects a manifest with a new key. A summary is therefore a ``DeleteEntry`` whose tombstones have a
version that is too low to delete anything, which that release copies into its backups and ignores in a restore.
"""

from __future__ import annotations

from dsdbd.coordinator.backup.manifest import DeleteEntry, RetiredEntry
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.storage.blocks.tombstone import Tombstone, decode_tombstones, encode_tombstones
from dsdbd.storage.shard.discards import Discard

UNKNOWN = Discard(0, MAX_TIME_NS, 0, MAX_TIME_NS, 0, ("",))
"""Stands for the summaries of owners that did not supply them."""
_OVERWRITE, _DELETE, _DROP = 0, 1, 2


def entry_of(shard_id: int, discard: Discard, *, is_copied: bool) -> DeleteEntry:
    """Encode a summary. Only the values that another than the copied replica has discarded can be in the backup."""
    version = _DELETE if discard.is_delete else _OVERWRITE
    text = encode_tombstones(
        Tombstone(name, None, discard.since, discard.until, version) for name in discard.measurements
    )
    count = None if is_copied and not discard.is_delete else discard.count
    return DeleteEntry(shard_id, discard.until, text.decode(), ((discard.first, discard.last),), count)


def entry_of_drop(dropped: RetiredEntry) -> DeleteEntry:
    """Encode the drop of a shard that the backup lacks. The two tombstones name its database and retention policy."""
    shard, at_ns = dropped.shard, dropped.dropped_ns or 0
    text = encode_tombstones(Tombstone(name, None, at_ns, at_ns, _DROP) for name in (shard.database, shard.policy))
    return DeleteEntry(shard.id, at_ns, text.decode(), ((0, at_ns),), None)


def dropped_place(entry: DeleteEntry) -> tuple[str, ...]:
    """Return the database and retention policy in a result of ``entry_of_drop``, or nothing for other entries."""
    return tuple(one.measurement for one in decode_tombstones(entry.tombstone.encode()) if one.version == _DROP)


def discard_of(entry: DeleteEntry) -> Discard | None:
    """Return the summary in an entry, with a count of 0 if the values are certainly gone, or None for a delete."""
    tombstones = decode_tombstones(entry.tombstone.encode())
    if not tombstones or (one := tombstones[0]).version > _DROP:
        return None
    names = tuple(one.measurement for one in tombstones)
    ((first, last),) = entry.written
    return Discard(first, last, one.min_ns, one.max_ns, entry.values or 0, names, one.version != _OVERWRITE)
