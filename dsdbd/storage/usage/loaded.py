"""Counts the rows of a shard whose series have IDs: those in memory, and those in indexed files."""

from __future__ import annotations

import weakref
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage.blocks.rows import column_bytes
from dsdbd.storage.blocks.tombstone import by_measurement
from dsdbd.storage.blocks.value_table import fields_of, series_of
from dsdbd.storage.inventory.parts import SeriesTable
from dsdbd.storage.inventory.tags import TagTable, marks
from dsdbd.storage.inventory.times import Deletes
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.view import ShardView
from dsdbd.storage.usage.amounts import SERIES_PER_STEP, Amounts, Usage, UsageBuilder
from dsdbd.storage.usage.files import Interrupted
from dsdbd.storage.usage.runs import file_amounts, remaining_lengths

_MIN_SERIES_FOR_COLUMNS = 4_096
"""The number of a measurement's new series from which reading their tags from the index beats parsing their keys."""
_TIME_BYTES, _VALUE_BYTES, _FILE_BYTES = 8, 16, 1_000


class LoadedUsage:
    """Remembers the counted files and series of one shard and catalog. It must be discarded after an error."""

    def __init__(self) -> None:
        self._files: weakref.WeakKeyDictionary[Segment | SharedSegment, Amounts] = weakref.WeakKeyDictionary()
        self._removals = -1
        self._counts: Int64s = np.empty(0, np.int64)
        self._is_sketched: Bools = np.empty(0, np.bool_)
        """A mask of the series, in the order of ``_Counter``. ``_counts`` has the number for each measurement."""
        self._usage = Usage()

    @property
    def size_bytes(self) -> int:
        """The approximate memory used by this object."""
        return self._usage.size_bytes + len(self._usage.table) + len(self._is_sketched) + _FILE_BYTES * len(self._files)

    def update(self, view: ShardView, is_stopped: Callable[[], bool]) -> Usage:
        """Return the usage of a view whose files are all indexed. Raises OSError, CorruptData or Interrupted."""
        counter, builder = _Counter(view), UsageBuilder()
        known = np.pad(self._counts, (0, len(counter.counts) - len(self._counts)))
        is_sketched = np.zeros_like(counter.is_live)
        lengths = np.stack([known, counter.counts - known], axis=1).ravel()
        is_sketched[np.tile([True, False], len(known)).repeat(lengths)] = self._is_sketched
        if view.removals == self._removals:
            counter.is_live |= is_sketched
        else:
            self._files.clear()
        self._files.update({file: counter.of_file(file) for file in view.files if file not in self._files})
        amounts = Amounts.joined([*(self._files[file] for file in view.files), *counter.of_memory()])
        builder.add_amounts(counter.names, amounts)
        series, tags = self._usage.series, self._usage.tags
        if len(lost := np.flatnonzero(is_sketched & ~counter.is_live)):
            # A sketch cannot forget a member, so the measurements that have lost series start again.
            has_lost = marks(counter.starts.searchsorted(lost, "right") - 1, len(counter.names))
            names = {counter.names[at] for at in np.flatnonzero(has_lost).tolist()}
            series, tags = series.without(names), tags.without(names)
            is_sketched &= ~has_lost.repeat(counter.counts)
        builder.add(Usage(series=series, tags=tags))
        for measurements, table in counter.tags_of(np.flatnonzero(counter.is_live & ~is_sketched)):
            if is_stopped():
                raise Interrupted
            builder.add_series(counter.names, measurements, table)
        self._removals, self._counts, self._is_sketched = view.removals, counter.counts, counter.is_live
        self._usage = builder.finish()
        return self._usage


def _joined(parts: Sequence[tuple[Int64s, ...]]) -> tuple[Int64s, ...]:
    return parts[0] if len(parts) == 1 else tuple(map(np.concatenate, zip(*parts, strict=True)))


class _Counter:
    """Counts rows, and marks their series in ``is_live``, which is ordered by measurement ID and series ID."""

    def __init__(self, view: ShardView) -> None:
        self._view, self._catalog, self._fields = view, view.state.catalog, view.state.catalog.fields
        self.names = list(map(self._fields.measurement_name, range(self._fields.measurement_count)))
        self.counts = np.array([len(self._catalog.find(name) or ()) for name in self.names], np.int64)
        self.starts: Int64s = np.append(0, self.counts.cumsum())
        self.is_live: Bools = np.zeros(self.starts[-1], np.bool_)
        tombstones = by_measurement(view.tombstones)
        self._tombstones = {at: tombstones[name] for at, name in enumerate(self.names) if name in tombstones}

    def of_file(self, file: Segment | SharedSegment) -> Amounts:
        if isinstance(file, SharedSegment):
            table = self._across_measurements(SeriesTable.of_shared(file, self._fields))
        else:
            number = self._fields.measurement(file.measurement)
            table = SeriesTable.of_block(file, number, needs_version=number in self._tombstones)
            table = self._across_measurements(table)
        return file_amounts(table, self._mark(table), file.size_bytes, is_shared=isinstance(file, SharedSegment))

    def of_memory(self) -> list[Amounts]:
        # Under load, each array operation may have to wait for the GIL, so the batches are combined first.
        parts = []
        if values := self._view.values:
            columns, time_ns, versions = _joined([(one.column, one.time_ns, one.version) for one in values])
            owners = self._fields.measurements_of(fields_of(columns))
            parts.append((owners, series_of(columns), time_ns, versions, np.full(len(columns), _VALUE_BYTES)))
        for name, batches in self._view.dense:
            series, time_ns, versions = _joined([(one.series, one.time_ns, one.version) for one in batches])
            size = sum(column_bytes(column) for one in batches for column in one.fields.values()) // len(series)
            owners = np.broadcast_to(self._fields.measurement(name), len(series))
            parts.append((owners, series, time_ns, versions, np.full(len(series), _TIME_BYTES + size)))
        if not parts:
            return []
        *rows, sizes = _joined(parts)
        measurements, series, _, time_ns, _, _ = table = self._across_measurements(SeriesTable.of_rows(*rows))
        left = self._mark(table)
        found = Amounts(measurements, time_ns, time_ns, left, left * 0, sizes * left).by_measurement()
        # The fields of a point may be separate values, and a point may have been written twice.
        times = pa.array(time_ns).dictionary_encode()
        points = np.sort((series * len(times.dictionary) + times.indices.to_numpy())[left > 0])
        counts = np.diff(points[np.diff(points, prepend=-1) > 0].searchsorted(self.starts * len(times.dictionary)))
        return [found._replace(points=counts[found.measurement])]

    def _across_measurements(self, table: SeriesTable) -> SeriesTable:
        return table._replace(series=self.starts[table.measurement] + table.series)

    def _mark(self, runs: SeriesTable) -> Int64s:
        """Mark the series that have rows, and return the length of each run without its deleted rows."""
        present = np.flatnonzero(marks(runs.measurement, len(self.names))).tolist() if self._tombstones else []
        deletes = Deletes((one for at in present for one in self._tombstones.get(at, ())), self.names)
        left = remaining_lengths(runs, deletes, partial(self._matches, runs))
        self.is_live[runs.series[left > 0]] = True
        return left

    def _matches(self, runs: SeriesTable, predicate: TagPredicate, at: Int64s) -> Bools:
        is_selected: Bools = np.zeros(len(self.is_live), np.bool_)
        for number in np.flatnonzero(marks(runs.measurement[at], len(self.names))).tolist():
            ids = self._catalog.entry(self.names[number]).index.select(predicate)
            is_selected[self.starts[number] + ids[ids < self.counts[number]]] = True
        return is_selected[runs.series[at]]

    def tags_of(self, series: Int64s) -> Iterator[tuple[Int64s, TagTable]]:
        """Yield the measurements and tags of ascending series, in batches."""
        for start in range(0, len(series), SERIES_PER_STEP):
            some = series[start : start + SERIES_PER_STEP]
            bounds, keys = some.searchsorted(self.starts), list[bytes]()
            counts = np.diff(bounds)
            for at in np.flatnonzero(counts).tolist():
                entry, ids = self._catalog.entry(self.names[at]), some[bounds[at] : bounds[at + 1]] - self.starts[at]
                if len(ids) >= _MIN_SERIES_FOR_COLUMNS:
                    yield np.full(len(ids), at), TagTable().plus_columns(len(ids), entry.index.subset("", ids).tags)
                    counts[at] = 0
                elif entry.has_index:
                    keys += entry.keys(ids)
                else:
                    keys += map(entry.keys_from(0, int(ids[-1]) + 1).__getitem__, ids.tolist())
            yield np.arange(len(counts)).repeat(counts), TagTable().plus_keys(pa.array(keys, pa.large_binary()))
