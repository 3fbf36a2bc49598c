"""Records when the values that a delete removes were written.

Flushes and compactions discard deleted values without a trace. A point-in-time restore needs these records to tell
whether a delete removed values that no backup has. Without a record, it assumes that values are missing. The records
are lost at a restart, but ``discards`` remembers that they existed.
"""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections import deque
from collections.abc import Iterable, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.errors import CorruptData, Overloaded
from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.tombstone import Tombstone, by_measurement
from dsdbd.storage.shard.discards import Discard, OverwriteNotes
from dsdbd.storage.shard.measurement_view import open_view
from dsdbd.storage.shard.replica import versioned_scan
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState

INSPECTION_CPU_S = 0.1
"""The CPU time after which a thread stops reading the rows that a delete request removes, and uses file statistics."""
_MAX_RECORDS = 10_000
_MAX_INSPECTED_TOMBSTONES = 100
"""The number of a measurement's tombstones above which its rows are not read, because each read applies all of them."""
_MAX_RANGES = 8


class Removal(NamedTuple):
    """The values that a tombstone removes from one replica.

    The inclusive ranges in ``written`` contain all their versions. ``values`` is their number, or None if unknown.
    """

    tombstone: Tombstone
    written: tuple[tuple[int, int], ...]
    values: int | None


class DeleteLog:
    """The newest removals in a node's shards since startup. Thread-safe."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._records: deque[tuple[int, Removal]] = deque(maxlen=_MAX_RECORDS)

    def add(self, shard_id: int, removals: Iterable[Removal]) -> None:
        """Record the removals of a completed delete."""
        with self._lock:
            self._records.extend((shard_id, one) for one in removals)

    def of(self, shard_id: int) -> list[Removal]:
        """Return the recorded removals in a shard."""
        with self._lock:
            return [one for number, one in self._records if number == shard_id]


def inspect_delete(shard: Shard, tombstones: Sequence[Tombstone], deadline_cpu_s: float) -> list[Removal]:
    """Return what tombstones are about to remove, omitting those for which that is unknown.

    No rows are read in an unloaded shard, or after ``time.thread_time()`` has reached ``deadline_cpu_s``.
    """
    found, state = [], shard.state
    # An unreadable file or a full series index must not prevent a delete.
    with contextlib.suppress(CorruptData, Overloaded, OSError):
        state.load_tombstones()
        for name, new in by_measurement(tombstones).items():
            known, blocks = state.tombstones.of(name), _block_bounds(shard, name)
            is_indexed = state.loaded and not state.has_unnumbered_series(name)
            is_cheap = len(known) + len(new) <= _MAX_INSPECTED_TOMBSTONES and is_indexed
            for one in new:
                if known.hides(one):
                    continue  # the rows may be gone already, for example because repair delivered the tombstone first
                newest = [last for low, high, last in blocks if low <= one.max_ns and high >= one.min_ns]
                if not newest:
                    found.append(Removal(one, (), 0))
                    continue
                exact = read_removal(state, one, deadline_cpu_s) if is_cheap else None
                found.append(exact or Removal(one, ((0, max(newest)),), None))
    return found


def record_delete(shard: Shard, tombstones: Sequence[Tombstone], removals: Sequence[Removal]) -> None:
    """Durably note that tombstones are about to remove values. ``removals`` is the result of ``inspect_delete``."""
    written = {one.tombstone: one.written for one in removals}
    found: dict[int, Discard] = {}
    # A delete must succeed on a full disk. Its tombstones then remain as the only record.
    with contextlib.suppress(OSError), shard.state.files_lock:
        state = shard.state
        state.load_tombstones()
        for one in tombstones:
            if not state.tombstones.of(one.measurement).hides(one) and (
                ranges := written.get(one, ((0, one.version),))
            ):
                last = max(ranges[-1][1], found[one.version].last if one.version in found else 0)
                found[one.version] = Discard(0, last, one.version, one.version, 1, (one.measurement,), is_delete=True)
        notes, names = OverwriteNotes(state), {one.measurement for one in tombstones}
        with state.lock:
            tables = [(name, one) for head in state.heads() for name in names for one in head.existing_tables(name)]
        for name, table in tables:
            notes.add_table(name, table)  # the delete may drop the whole table
        notes.save(found.values())


def read_removal(state: ShardState, tombstone: Tombstone, deadline_cpu_s: float = math.inf) -> Removal | None:
    """Read the values that a tombstone would remove. Return None at the deadline. Raises CorruptData or OSError."""
    if time.thread_time() >= deadline_cpu_s:
        return None
    versions, values = [np.empty(0, np.int64)], 0
    with open_view(state, tombstone.measurement) as view:
        if view is None:
            return Removal(tombstone, (), 0)
        scan, chosen = versioned_scan(view, tombstone.min_ns, tombstone.max_ns), None
        if tombstone.predicate is not None:
            selected = view.measurement.index.select(tombstone.predicate)
            chosen = np.isin(np.arange(len(scan.series)), selected)
        for rows in scan.read_all(chosen, with_overwritten=True):
            if time.thread_time() >= deadline_cpu_s:
                return None
            older = rows.version < tombstone.version
            versions.append(np.unique(rows.version[older]))
            values += sum(
                int((older if one.valid is None else older & one.valid).sum()) for one in rows.fields.values()
            )
    return Removal(tombstone, _ranges(np.unique(np.concatenate(versions))), values)


def _ranges(versions: Int64s) -> tuple[tuple[int, int], ...]:
    """Cover ascending versions with a few ranges, which leave out the longest pauses between writes."""
    cuts = np.sort(np.argsort(-np.diff(versions))[: _MAX_RANGES - 1]) + 1
    return tuple((int(part[0]), int(part[-1])) for part in np.split(versions, cuts) if len(part))


def _block_bounds(shard: Shard, name: str) -> list[tuple[int, int, int]]:
    """Return the time range and the newest version of each file and in-memory table of a measurement."""
    with shard.state.files_lock:
        state = shard.state
        if not state.loaded and not state.heads():
            return [(part.min_ns, part.max_ns, part.newest) for part in shard.manifest.parts_of(name)]
        state.load(is_required=True)
        with state.lock:
            measurement = state.find(name)
            if measurement is None:
                return []
            segments = list(measurement.segments)
            found = [(one.min_ns, one.max_ns, one.newest_version) for one in state.head_tables(name)]
            found += [(one.min_ns, one.max_ns, one.newest_version()) for one in state.shared_rows_of(name)]
        return found + [(one.min_ns, one.max_ns, one.newest_version()) for one in segments]
