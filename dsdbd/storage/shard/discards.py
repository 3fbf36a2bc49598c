"""Keeps a durable summary of the overwritten and deleted values that a replica has discarded.

A value that is written and replaced between two backups is in neither of them. A point-in-time restore needs this
summary to tell whether it lacks such a value. The summary has a bounded size, and merging its records only widens them.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import msgspec
import numpy as np

from dsdbd.decoding import decode_json
from dsdbd.model.columns import Bools, Int64s
from dsdbd.storage.blocks.rows import Overwritten, Rows
from dsdbd.storage.blocks.tombstone import deleted_rows
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.measurement.head_table import HeadTable
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.shard.state import ShardState
from dsdbd.system.disk import durable_files

DISCARDS_FILE = "discarded+versions.json"
"""No measurement's directory has this name, because a plus sign would be escaped."""
_MAX_RECORDS = 128
"""The number of records for overwrites, and for deletes, above which similar ones are merged."""
_MAX_NAMES = 3


class Discard(msgspec.Struct, frozen=True, array_like=True):
    """Values with versions from ``first`` to ``last`` that writes or deletes from ``since`` to ``until`` removed.

    ``count`` is the number of overwritten values, or of deletes. ``measurements`` names a few of those affected.
    """

    first: int
    last: int
    since: int
    until: int
    count: int
    measurements: tuple[str, ...]
    is_delete: bool = False


def stored_discards(state: ShardState) -> list[Discard]:
    """Read a replica's records. A corrupt file stands for any earlier overwrite. Raises OSError."""
    path = state.directory.path / DISCARDS_FILE
    try:
        return decode_json(path.read_bytes(), list[Discard])
    except FileNotFoundError:
        return []
    except (msgspec.MsgspecError, UnicodeDecodeError):
        written_ns = path.stat().st_mtime_ns
        return [Discard(0, written_ns, 0, written_ns, 1 << 40, ("",))]


def store_discards(state: ShardState, added: Sequence[Discard]) -> None:
    """Durably add records. A crash leaves either the old or the new file. Raises OSError."""
    with state.files_lock:
        if state.dropped or not added:
            return
        known = stored_discards(state)
        # A repeated transfer or delete brings the same records again.
        records = merged([*known, *(one for one in added if one not in known)])
        state.directory.create()
        durable_files.write_atomic(state.directory.path / DISCARDS_FILE, msgspec.json.encode(records))


class OverwriteNotes:
    """Collects the overwritten values that one flush or compaction omits. Not thread-safe.

    ``save`` must precede the rename of the output file, so that a crash can only leave a superfluous record.
    """

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._taken: list[tuple[HeadTable, list[Overwritten]]] = []
        self.records: list[Discard] = []

    def add(self, name: str, lost: Overwritten) -> None:
        """Note rows of a measurement. ``lost.rows.series`` holds series IDs."""
        self._add(lost, np.zeros(len(lost.by), np.int64), lambda _: name)

    def add_values(self, lost: ValueTable, by: Int64s) -> None:
        """Note values of any measurements, with the versions that have replaced them."""
        fields, rows = self._state.catalog.fields, Rows(lost.series, lost.time_ns, lost.version, {})
        self._add(
            Overwritten(rows, by, np.ones(len(by), np.int64)),
            fields.measurements_of(lost.fields),
            fields.measurement_name,
        )

    def add_table(self, name: str, table: HeadTable) -> None:
        """Note the rows that sorting has removed from an in-memory table."""
        with self._state.lock:
            parts = list(table.overwritten)
        self._taken.append((table, parts))
        for part in parts:
            self.add(name, part)

    def save(self, deletes: Iterable[Discard] = ()) -> None:
        """Durably store the notes, together with the records of deletes. Raises OSError."""
        store_discards(self._state, [*self.records, *deletes])
        with self._state.lock:
            for table, parts in self._taken:
                saved = set(map(id, parts))
                table.overwritten = [one for one in table.overwritten if id(one) not in saved]
        self._taken, self.records = [], []

    def _add(self, lost: Overwritten, measurements: Int64s, name_of: Callable[[int], str]) -> None:
        kept = np.ones(len(measurements), np.bool_)
        for number in np.unique(measurements).tolist() if self._state.tombstones.all else ():
            if self._state.tombstones.of(name := name_of(number)):
                at = np.flatnonzero(measurements == number)
                kept[at] = ~self._were_deleted_first(name, lost.rows.take(at), lost.by[at])
        if not kept.any():
            return
        # Many rows share their versions. Combining them first is cheaper than grouping every row.
        keys = [lost.rows.version[kept], lost.by[kept], measurements[kept]]
        order = np.argsort(keys[0] * 1_000_003 + keys[1] * 101 + keys[2])
        keys = [key[order] for key in keys]
        starts = np.flatnonzero(np.append(True, np.any([key[1:] != key[:-1] for key in keys], axis=0)))
        written, by, measurements = (key[starts] for key in keys)
        table = np.stack([written, written, by, by, np.add.reduceat(lost.values[kept][order], starts)], axis=1)
        found = [
            Discard(*bounds, tuple(map(name_of, np.unique(measurements[rows])[:_MAX_NAMES].tolist())))
            for bounds, rows in _groups(table)
        ]
        self.records += found
        if len(self.records) > 2 * _MAX_RECORDS:
            self.records = merged(self.records)

    def _were_deleted_first(self, name: str, rows: Rows, by: Int64s) -> Bools:
        """Return a mask of the rows that the record of a delete accounts for."""
        series, places = np.unique(rows.series, return_inverse=True)
        masks = self._state.catalog.entry(name).index.deletions(self._state.tombstones.of(name), series, MIN_NS, MAX_NS)
        old, new = (deleted_rows(masks, Rows(places, rows.time_ns, one, {})) for one in (rows.version, by))
        return old & ~new


def merged(records: Sequence[Discard]) -> list[Discard]:
    """Return a bounded number of records that cover the given ones."""
    found = []
    for is_delete in (False, True):
        some = [one for one in records if one.is_delete == is_delete]
        table = np.array([(one.first, one.last, one.since, one.until, one.count) for one in some], np.int64)
        for bounds, rows in _groups(table):
            names = sorted({name for row in rows.tolist() for name in some[row].measurements})
            found.append(Discard(*bounds, tuple(names[:_MAX_NAMES]), is_delete))
    return found


def _groups(table: Int64s) -> list[tuple[tuple[int, int, int, int, int], Int64s]]:
    """Merge the rows of a table with the numeric fields of ``Discard``. Return each result with its input rows."""
    if not len(table):
        return []
    order = np.lexsort((table[:, 0], table[:, 3]))
    table = table[order]
    steps = np.abs(np.diff(table[:, :4], axis=0)).astype(np.float64)
    # Recent records stay precise, because most restores go back only a little. One write or schema change can replace
    # countless versions, whose records are merged first.
    age = (table[-1, 3] - table[1:, 3]).astype(np.float64) + 3600e9
    distance = steps.sum(axis=1) / age * np.where(steps[:, 3] > 0, 1, 1e-6)
    cuts = np.argsort(-distance, kind="stable")[: _MAX_RECORDS - 1]
    cuts = np.sort(cuts[distance[cuts] > 0]) + 1
    starts = np.append(0, cuts)
    reducers = np.minimum, np.maximum, np.minimum, np.maximum, np.add
    columns = [reducer.reduceat(table[:, at], starts).tolist() for at, reducer in enumerate(reducers)]
    return list(zip(zip(*columns, strict=True), np.split(order, cuts), strict=True))
