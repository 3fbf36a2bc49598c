"""Finds the files, unflushed rows and tombstones of one measurement in a cold shard."""

from __future__ import annotations

from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

from dsdbd.model.field_type import FieldType
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.tombstone import MeasurementTombstones
from dsdbd.storage.index.series_index import SeriesIndex
from dsdbd.storage.manifest.contents import Part
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.upkeep import stored_rows
from dsdbd.storage.shard.view import rows_token

_ENTRY_BYTES = 700
"""The approximate memory used by a snapshot, and by each of its parts."""


class Unflushed(NamedTuple):
    """Rows that a late write has added to a cold shard, and the index that their series IDs belong to."""

    rows: Sequence[Rows]
    series_index: SeriesIndex


class Snapshot(NamedTuple):
    """The contents of a measurement at one version of a shard's files (see ``DiskFiles.version``).

    ``parts`` omits the parts that a single tombstone deletes entirely. ``types`` maps storage keys to types.
    """

    name: str
    version: Hashable
    parts: Sequence[Part]
    unflushed: Unflushed | None
    tombstones: MeasurementTombstones
    types: Mapping[str, FieldType]

    def may_have_deleted_rows(self) -> bool:
        """Return False if the tombstones hide no stored row, for example because their rows have been purged."""
        if not self.tombstones or self.unflushed:
            return bool(self.tombstones)
        affected = frozenset().union(*(one.files for one in self.tombstones))
        stored = [one.numbers for one in stored_rows(self.name, self.parts)]
        return any(first <= low and high <= last for first, last in stored for low, high in affected)


def take_snapshot(shard: Shard, name: str, cache: SizedCache) -> Snapshot:
    """Return a snapshot with every write that was acknowledged before the call. Raises OSError or WouldBlock."""
    key, token = (Snapshot, shard.shard_id, name), rows_token(shard)
    found: Snapshot | None = cache.get(key, token)
    if found is not None:
        return found
    check_may_read()
    with shard.state.files_lock:
        state = shard.state
        state.load_tombstones()
        tombstones = state.tombstones.of(name)
        parts = [part for part in shard.manifest.parts_of(name) if not _is_deleted(part, tombstones)]
        with state.lock:
            version = shard.disk_files.version()
            tables = state.head_tables(name) if state.heads() and state.find(name) else []
            rows = [rows for table in tables for rows in table.all_rows() if len(rows)]
    types: dict[str, FieldType] = {}
    for field_key, kind in (
        *(field for part in parts for field in part.schema.fields),
        *((key, column.type) for some in rows for key, column in some.fields.items()),
    ):
        types.setdefault(field_key, kind)
    unflushed = Unflushed(rows, state.catalog.entry(name).index) if rows else None
    found = Snapshot(name, version, parts, unflushed, tombstones, types)
    if unflushed is None:  # the entry would keep the rows in memory after their flush
        cache.put(key, found, _ENTRY_BYTES * (1 + len(parts) + len(types) // 4), token)
    return found


def _is_deleted(part: Part, tombstones: MeasurementTombstones) -> bool:
    return any(one.deletes_all(part.min_ns, part.max_ns, part.newest) for one in tombstones)
