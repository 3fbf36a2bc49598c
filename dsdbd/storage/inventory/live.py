"""Maintains the inventory of loaded shards that share a series catalog."""

from __future__ import annotations

import itertools
import threading
from collections.abc import Iterable, Iterator, Sequence
from functools import partial

import numpy as np
import pyarrow as pa

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.field_type import TYPES, FieldType
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.blocks.value_table import ValueTable, fields_of, series_of
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.inventory.additions import Additions, ShardCursor
from dsdbd.storage.inventory.parts import SeriesTable
from dsdbd.storage.inventory.table import Inventory, StoredFields
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.inventory.times import Deletes, Presence, RunBounds, SeriesTimes
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.nonblocking import WouldBlock, check_may_scan, check_may_wait, locked, must_not_block
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.state import ShardState

_RUNS_PER_STEP = 1 << 15
_MEASUREMENT_BYTES, _SHARD_BYTES = 50, 1_500
_DERIVED_BYTES = 512 << 10
_NEW_SERIES_COST = 100
"""The cost of adding a series, expressed as the number of values that can be scanned in the same time."""


class LiveInventory:
    """The inventory of a fixed list of shards. It is thread-safe, and holds no reference to a shard or catalog.

    An update takes time in proportion to the values and series that were written since the previous one. After a
    delete, the time bounds and fields are collected again.
    """

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._cursors: list[ShardCursor] = []
        self._names: tuple[str, ...] = ()
        self._fields: list[StoredFields] = []
        self._distinct_fields: dict[StoredFields, StoredFields] = {}
        self._owners: Int64s = np.empty(0, np.int64)
        """The measurement ID for each field ID, or -1 if the field has not been added."""
        self._deleted_from: Int64s = np.empty(0, np.int64)
        self._measurements: Int32s = np.empty(0, np.int32)
        self._counts: Int64s = np.empty(0, np.int64)
        """For each measurement, the number of series IDs that have a row."""
        self._rows: Int32s = np.empty(0, np.int32)
        """The rows, sorted by measurement ID and series ID."""
        self._tags = TagTable()
        self._times = SeriesTimes.empty(0)
        self._derived = SizedCache(_DERIVED_BYTES)

    def current(self, states: Sequence[ShardState]) -> Inventory:
        """Return the inventory with every acknowledged write. Raises OSError, Overloaded or WouldBlock."""
        with locked(self._lock):
            if [one.changes for one in self._cursors] != [state.changes for state in states]:
                (self._update_without_blocking if must_not_block() else self._update)(states)
            examine = partial(self._examine, states, self._tags.count)
            fields = tuple(self._fields)
            return Inventory(
                self._names,
                fields,
                self._deleted_from,
                self._measurements,
                self._tags,
                self._times,
                examine,
                self._derived,
            )

    def _update_without_blocking(self, states: Sequence[ShardState]) -> None:
        """Add a few values of known fields, which is faster than switching threads. Raises WouldBlock."""
        catalog = states[0].catalog

        def add(values: list[ValueTable]) -> None:
            if len(catalog.fields) * len(TYPES) > len(self._owners):
                raise WouldBlock
            for runs in self._values(catalog, values, ()):
                self._times.add(runs)

        if not self._cursors:
            raise WouldBlock
        for cursor, state in zip(self._cursors, states, strict=True):
            if cursor.changes != state.changes:
                cursor.advance_without_blocking(state, add)

    def _update(self, states: Sequence[ShardState]) -> None:
        # After an error, there are no cursors, so the next update starts from the beginning.
        catalog, cursors, self._cursors = states[0].catalog, self._cursors, []
        if not cursors or not all(map(ShardCursor.is_valid, cursors, states)):
            cursors = list(map(ShardCursor, states))
            self._times, self._fields, self._distinct_fields = SeriesTimes.empty(self._tags.count), [], {}
            self._owners, self._derived = np.empty(0, np.int64), SizedCache(_DERIVED_BYTES)
            entries = (catalog.find(name) for name in set[str]().union(*(one.deleted_from for one in cursors)))
            self._deleted_from = np.array([one.number_of_measurement for one in entries if one is not None], np.int64)
        for cursor, state in zip(cursors, states, strict=True):
            if cursor.changes != state.changes:
                added = self._advance(cursor, state)
                for runs, deleted in self._runs(catalog, added):
                    self._times.add(runs, deleted)
        self._cursors = cursors

    @property
    def size_bytes(self) -> int:
        """The approximate memory used by the inventory."""
        arrays = self._tags.size_bytes() + self._times.size_bytes() + 2 * self._rows.nbytes + self._derived.size_bytes()
        return arrays + _MEASUREMENT_BYTES * len(self._names) + _SHARD_BYTES * len(self._cursors)

    def _advance(self, cursor: ShardCursor, state: ShardState) -> Additions:
        """Return the new rows of a shard, after making room for their measurements and fields."""
        added, numbers = cursor.advance(state), state.catalog.fields
        self._names += tuple(map(numbers.measurement_name, range(len(self._names), numbers.measurement_count)))
        self._counts = np.append(self._counts, np.zeros(len(self._names) - len(self._counts), np.int64))
        self._fields += [frozenset()] * (len(self._names) - len(self._fields))
        self._owners = np.append(self._owners, np.full(len(numbers) * len(TYPES) - len(self._owners), -1))
        for name, types in added.types.items():
            self._add_fields(numbers.measurement(name), types.items())
        return added

    def _add_fields(self, measurement: int, fields: Iterable[tuple[str, FieldType]]) -> None:
        united = self._fields[measurement].union(fields)
        if len(united) == len(self._fields[measurement]):
            return
        self._derived = SizedCache(_DERIVED_BYTES)
        if len(self._distinct_fields) > len(self._names):
            self._distinct_fields.clear()
        self._fields[measurement] = self._distinct_fields.setdefault(united, united)

    def _runs(
        self, catalog: SeriesCatalog, added: Additions
    ) -> Iterator[tuple[RunBounds, tuple[Bools, Bools, Bools] | None]]:
        """Yield the arguments of ``SeriesTimes.add`` for new rows, and add their series and fields."""
        yield from ((runs, None) for runs in self._values(catalog, added.values, added.tombstones))
        if not added.shared and not added.blocks:
            return
        deletes, deleted_from = Deletes(added.tombstones, self._names), {one.measurement for one in added.tombstones}
        for file in added.shared:
            self._owners_of(catalog, file.fields)
        of_shared = (SeriesTable.of_shared(file, catalog.fields) for file in added.shared)
        of_blocks = (
            _table_of(block, catalog.fields.measurement(name), needs_version=name in deleted_from)
            for name, block in added.blocks
        )
        for measurements, series, _, *bounds in _in_steps(itertools.chain(of_shared, of_blocks)):
            runs = RunBounds(self._rows_of(catalog, measurements, series), *bounds)
            yield runs, deletes.apply(runs, self._measurements, self._tags) if deletes else None

    def _values(
        self, catalog: SeriesCatalog, parts: Iterable[ValueTable], tombstones: Sequence[Tombstone]
    ) -> Iterator[RunBounds]:
        """Yield a run for each value that is not deleted."""
        for columns, time_ns, versions in _in_steps((part.column, part.time_ns, part.version) for part in parts):
            rows = self._rows_of(catalog, self._owners_of(catalog, fields_of(columns)), series_of(columns))
            runs = RunBounds(rows, time_ns, time_ns, versions)
            oldest = int(versions.min()) if tombstones else 0
            if deletes := Deletes([one for one in tombstones if one.version > oldest], self._names):
                is_left = ~deletes.apply(runs, self._measurements, self._tags)[0]
                runs = RunBounds(*(array[is_left] for array in runs))
            yield runs

    def _owners_of(self, catalog: SeriesCatalog, fields: Int64s) -> Int64s:
        """Return the measurement IDs of fields, and add the fields that are new."""
        owners = self._owners[fields]
        if owners.min(initial=0) < 0:
            check_may_wait()
            new = np.flatnonzero(marks(fields[owners < 0], len(self._owners)))
            by_name: dict[str, list[tuple[str, FieldType]]] = {}
            for name, key, kind in map(catalog.fields.field, new.tolist()):
                by_name.setdefault(name, []).append((key, kind))
            for name, some in by_name.items():
                self._add_fields(catalog.fields.measurement(name), some)
            self._owners[new] = catalog.fields.measurements_of(new)
            owners = self._owners[fields]
        return owners

    def _rows_of(self, catalog: SeriesCatalog, measurements: Int64s, series: Int64s) -> Int64s:
        """Return the rows of series, adding those that are new."""
        if (is_new := series >= self._counts[measurements]).any():
            self._add_series(catalog, np.flatnonzero(marks(measurements[is_new], len(self._names))))
        rows: Int32s = self._rows[(np.cumsum(self._counts) - self._counts)[measurements] + series]
        return rows.astype(np.int64)

    def _add_series(self, catalog: SeriesCatalog, grown: Int64s) -> None:
        if must_not_block():
            check_may_scan(_NEW_SERIES_COST * len(grown) + self._tags.count // 8)
            total = sum(len(catalog.entry(self._names[number])) for number in grown.tolist())
            check_may_scan(_NEW_SERIES_COST * (total - int(self._counts[grown].sum())))
        tags, counts, keys = self._tags, [], []
        for number, known in zip(grown.tolist(), self._counts[grown].tolist(), strict=True):
            count = 0
            while True:
                keys += (some := catalog.entry(self._names[number]).keys_from(known + count, _RUNS_PER_STEP))
                count += len(some)
                if len(keys) >= _RUNS_PER_STEP:
                    tags, keys = tags.plus_keys(pa.array(keys, pa.large_binary())), []
                if len(some) < _RUNS_PER_STEP:
                    break
            counts.append(count)
        tags, measurements = tags.plus_keys(pa.array(keys, pa.large_binary())), np.repeat(grown, counts)
        self._rows, self._measurements, self._times, self._tags = (
            np.insert(self._rows, np.cumsum(self._counts)[measurements], np.arange(self._tags.count, tags.count)),
            np.append(self._measurements, measurements.astype(np.int32)),
            self._times.grown(len(measurements)),
            tags,
        )
        self._counts[grown] += counts
        self._derived = SizedCache(_DERIVED_BYTES)

    def _examine(self, states: Sequence[ShardState], count: int, min_ns: int, max_ns: int) -> Presence:
        """Return the presence of the first ``count`` rows, from each run and from the values of small measurements."""
        certain, doubtful = np.zeros((2, count), np.bool_)

        def add(catalog: SeriesCatalog, added: Additions) -> None:
            with self._lock:
                for runs, deleted in self._runs(catalog, added):
                    times, is_known = SeriesTimes.empty(len(runs.rows)), runs.rows < count
                    times.add(runs._replace(rows=np.arange(len(runs.rows))), deleted)
                    for found, of_runs in zip((certain, doubtful), times.between(min_ns, max_ns), strict=True):
                        found[runs.rows[of_runs & is_known]] = True

        def within(values: ValueTable) -> ValueTable:
            return values.take((values.time_ns >= min_ns) & (values.time_ns <= max_ns))

        for state in states:
            with self._lock:
                added = self._advance(ShardCursor(state), state)
            unread = []
            for file in added.shared:
                overlaps = ((file.bounds.first_ns <= max_ns) & (file.bounds.last_ns >= min_ns)).any()
                try:
                    for values in file.read_groups(keep=True) if overlaps else ():
                        add(state.catalog, Additions([within(values)], [], [], {}, added.tombstones))
                except (CorruptData, FileNotFoundError):
                    unread.append(file)  # Its series remain doubtful, and scanning them handles the error.
            add(state.catalog, added._replace(values=list(map(within, added.values)), shared=unread))
        return Presence(certain, doubtful & ~certain)


def _table_of(block: Segment | MemoryBlock, measurement: int, *, needs_version: bool) -> SeriesTable:
    try:
        return SeriesTable.of_block(block, measurement, needs_version=needs_version)
    except (CorruptData, FileNotFoundError):
        return SeriesTable.of_block(block, measurement)  # Its series remain doubtful, and a scan handles the error.


def _in_steps(parts: Iterable[tuple[Int64s, ...]]) -> Iterator[tuple[Int64s, ...]]:
    """Combine small parts and split large ones, which bounds both the overhead and the memory of each step."""
    waiting: list[tuple[Int64s, ...]] = []
    count = 0
    for part in parts:
        for start in range(0, len(part[0]), _RUNS_PER_STEP):
            waiting.append(tuple([array[start : start + _RUNS_PER_STEP] for array in part]))
            count += len(waiting[-1][0])
            if count >= _RUNS_PER_STEP:
                yield tuple(map(np.concatenate, zip(*waiting, strict=True)))
                waiting, count = [], 0
    if waiting:
        yield tuple(map(np.concatenate, zip(*waiting, strict=True)))
