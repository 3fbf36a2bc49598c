"""A queryable table that combines the values of all small measurements of several shards.

A typical workload has thousands of measurements with a few points per day over several years. Selecting rows from one
combined table is about 100 times faster than looking up each measurement in each shard.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import cached_property
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import TYPES, FieldType, add_type, has_changed_types
from dsdbd.model.predicate import EVERY_SERIES, TagPredicate
from dsdbd.model.scan import Extent, MeasurementSummary, MultiScanRequest, ScanChunk
from dsdbd.model.words import column_of
from dsdbd.storage.blocks.row_ranges import expand, gather
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.catalog.joined_series import JoinedSeries
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.inventory.times import Deletes
from dsdbd.storage.measurement.shared_rows import EMPTY_SUMMARY

_NUMERIC_TYPES = (FieldType.FLOAT, FieldType.INTEGER)
VALUE_BYTES = 16
"""Bytes per cached value: the timestamp and the 64-bit value."""


class JoinedValues:
    """An immutable, thread-safe table of the deduplicated values of many small measurements from several shards.

    A run holds the values of one field and one series in time order.

    Attributes:
        names: The sorted measurement names.
        changed: The measurements that have a field with several types, which must be read through ``changed_types``.
    """

    def __init__(self, catalog: SeriesCatalog, table: ValueTable) -> None:
        """Index the values in ``table`` by measurement, field and series. They must be sorted and deduplicated."""
        self.catalog = catalog
        starts = table.starts()
        columns = table.column[starts]
        self._bounds: Int64s = np.append(starts, len(table))
        self._time_ns, self._words, self._texts = table.time_ns, table.words, table.texts
        # Store one series ID per run, so that the table's per-value column IDs can be freed.
        self._series: Int64s = columns & 0xFFFF_FFFF
        of_run = columns >> 32
        firsts = np.flatnonzero(np.diff(of_run, prepend=-1))
        self._fields: Int64s = of_run[firsts]
        self._field_runs: Int64s = np.append(firsts, len(columns))
        found = [catalog.fields.field(number) for number in self._fields.tolist()]
        self.names = sorted({field.measurement for field in found})
        self._codes = {name: code for code, name in enumerate(self.names)}
        self._name_of: Int64s = np.array([self._codes[field.measurement] for field in found], np.int64)
        self._keys = [field.key for field in found]
        self._key_codes = {key: code for code, key in enumerate(dict.fromkeys(self._keys))}
        self._key_of: Int64s = np.array([self._key_codes[key] for key in self._keys], np.int64)
        self._types: Int64s = self._fields & (len(TYPES) - 1)
        retyped = catalog.fields.retyped
        self.changed = frozenset(
            field.measurement
            for number, field in zip(self._fields.tolist(), found, strict=True)
            if number in retyped or has_changed_types((field.key,))
        )

    def __len__(self) -> int:
        return len(self._time_ns)

    @property
    def size_bytes(self) -> int:
        """The memory used by the values, in bytes."""
        return len(self) * VALUE_BYTES + 24 * len(self._series) + int(self._texts.nbytes)

    def table(self) -> ValueTable:
        """Return the values as a ``ValueTable``, with all versions set to 0."""
        column = np.repeat(self._fields, np.diff(self._field_runs)) << 32 | self._series
        versions = np.broadcast_to(np.int64(0), len(self))
        return ValueTable(np.repeat(column, np.diff(self._bounds)), self._time_ns, versions, self._words, self._texts)

    def within(self, spans: Sequence[tuple[int, int]]) -> JoinedValues:
        """Return the values whose timestamps fall in any of the half-open time ranges ``spans``."""
        inside: Bools = np.zeros(len(self), np.bool_)
        for first, end in joined_spans(spans):
            inside |= (self._time_ns >= first) & (self._time_ns < end)
        return JoinedValues(self.catalog, self.table().take(inside).without_unused_strings())

    # --- one measurement

    def __contains__(self, measurement: object) -> bool:
        return measurement in self._codes

    def _field_indexes(self, measurement: str) -> list[int]:
        """Return the indexes in ``_fields`` of a measurement's fields."""
        numbers = np.array(self.catalog.fields.of(measurement), np.int64)
        at = self._fields.searchsorted(numbers)
        at = at[at < len(self._fields)]
        return [place for place in np.unique(at).tolist() if self._name_of[place] == self._codes.get(measurement)]

    def rows(self, measurement: str) -> list[Rows]:
        """Return one batch of rows per field of a measurement, sorted by series and time."""
        found = []
        for place in self._field_indexes(measurement):
            low, high = self._field_runs[place : place + 2].tolist()
            bounds = self._bounds[low : high + 1]
            start, stop = int(bounds[0]), int(bounds[-1])
            series = np.repeat(self._series[low:high], np.diff(bounds))
            versions = np.broadcast_to(np.int64(0), stop - start)
            column = column_of(TYPES[int(self._types[place])], self._words[start:stop], self._texts)
            found.append(Rows(series, self._time_ns[start:stop], versions, {self._keys[place]: column}))
        return found

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return the fields, tag keys and extent of a measurement, which are empty if it is not in the table.

        A field with several types is listed once per type, under separate keys.
        """
        return self._summaries[self._codes[measurement]] if measurement in self._codes else EMPTY_SUMMARY

    @cached_property
    def _summaries(self) -> list[MeasurementSummary]:
        count = len(self.names)
        rows, first, last = np.zeros(count, np.int64), np.full(count, (1 << 63) - 1), np.full(count, -(1 << 63))
        runs = self._field_runs[:-1]
        if len(runs):
            np.add.at(rows, self._name_of, np.diff(self._bounds[self._field_runs]))
            np.minimum.at(first, self._name_of, np.minimum.reduceat(self._time_ns[self._bounds[:-1]], runs))
            np.maximum.at(last, self._name_of, np.maximum.reduceat(self._time_ns[self._bounds[1:] - 1], runs))
        fields: list[dict[str, FieldType]] = [{} for _ in self.names]
        known: dict[tuple[tuple[str, FieldType], ...], dict[str, FieldType]] = {}
        for code, key, kind in zip(self._name_of.tolist(), self._keys, self._types.tolist(), strict=True):
            add_type(fields[code], key, TYPES[kind])
        # Measurements with identical fields share one dictionary, so the planner can detect that by identity.
        fields = [known.setdefault(tuple(one.items()), one) for one in fields]
        extents = [(Extent(*one),) for one in zip(rows.tolist(), first.tolist(), last.tolist(), strict=True)]
        return list(map(MeasurementSummary, fields, self.series.tag_keys(), extents))

    # --- many measurements

    @cached_property
    def series(self) -> JoinedSeries:
        """The series of all measurements."""
        return JoinedSeries(self.catalog, self.names, self._name_of_run, self._series)

    @cached_property
    def _name_of_run(self) -> Int64s:
        return np.repeat(self._name_of, np.diff(self._field_runs))

    def _chosen(self, measurements: Sequence[str]) -> Bools:
        """Return a mask over ``names`` that selects the given measurements."""
        chosen: Bools = np.zeros(len(self.names), np.bool_)
        chosen[[code for name in measurements if (code := self._codes.get(name)) is not None]] = True
        return chosen

    def are_deleted(self, deletes: Deletes, versions: Int64s) -> Bools:
        """Return a mask of the deleted values, given the version of each. ``deletes`` must refer to ``names``."""
        found: Bools = np.zeros(len(self), np.bool_)
        for runs, min_ns, max_ns, version in deletes.selecting(self._name_of_run, self._matches):
            at = expand(self._bounds[runs], self._bounds[runs + 1])
            found[at] |= (self._time_ns[at] >= min_ns) & (self._time_ns[at] <= max_ns) & (versions[at] < version)
        return found

    def _matches(self, predicate: TagPredicate, runs: Int64s) -> Bools:
        return self.series.matching(predicate)[self.series.of_run[runs]]

    def scan(self, request: MultiScanRequest) -> ScanChunk | None:
        """Return the requested rows of many measurements, grouped by series, or None if there are none."""
        chosen = self._chosen(request.measurements)
        parts = []
        for key, kind in request.types.items():
            of_key = [
                TYPES[code] is kind or (kind in _NUMERIC_TYPES and TYPES[code] in _NUMERIC_TYPES)
                for code in range(len(TYPES))
            ]
            has_key = self._key_of == self._key_codes.get(key, -1)
            fields = has_key & np.array(of_key)[self._types] & chosen[self._name_of]
            runs = np.flatnonzero(np.repeat(fields, np.diff(self._field_runs)))
            if request.predicate != EVERY_SERIES:
                runs = runs[self._matches(request.predicate, runs)]
            parts.append(self._cut(runs, request, kind, key))
        parts = [part for part in parts if len(part.runs)]
        if not parts:
            return None
        return self._single_field_batch(parts[0]) if len(request.types) == 1 else self._multi_field_batch(parts)

    def _cut(self, runs: Int64s, request: MultiScanRequest, kind: FieldType, key: str) -> _Part:
        starts, stops = self._bounds[runs], self._bounds[runs + 1]
        if len(runs):
            if (self._time_ns[starts] < request.min_ns).any():
                starts = starts + _counts(self._time_ns < request.min_ns, starts, stops)
            if (self._time_ns[stops - 1] > request.max_ns).any():
                stops = stops - _counts(self._time_ns > request.max_ns, starts, stops)
        if request.edge is not None and len(request.types) == 1:
            if request.edge.newest:
                starts = np.maximum(starts, stops - request.edge.count)
            else:
                stops = np.minimum(stops, starts + request.edge.count)
        some = np.flatnonzero(starts < stops)
        return _Part(key, kind, runs[some], starts[some], stops[some])

    def _single_field_batch(self, part: _Part) -> ScanChunk:
        """Build a result batch from the selected rows of a single field."""
        lengths = part.stops - part.starts
        series, run_series = self.series.subset(self.series.of_run[part.runs])
        times = gather(self._time_ns, part.starts, part.stops)
        return ScanChunk(
            series, run_series, np.cumsum(lengths) - lengths, times, {part.key: self._values(part, lengths)}
        )

    def _multi_field_batch(self, parts: Sequence[_Part]) -> ScanChunk:
        """Build a result batch from several fields, with one row per series and timestamp."""
        lengths = [part.stops - part.starts for part in parts]
        times = np.concatenate([gather(self._time_ns, part.starts, part.stops) for part in parts])
        of_run = [
            np.repeat(self.series.of_run[part.runs], run_lengths)
            for part, run_lengths in zip(parts, lengths, strict=True)
        ]
        series = np.concatenate(of_run)
        order = np.lexsort((times, series))
        times, series = times[order], series[order]
        is_run = np.diff(series, prepend=-1) != 0
        is_row = is_run | (np.diff(times, prepend=times[0]) != 0)
        row = np.empty(len(order), np.int64)
        row[order] = np.cumsum(is_row) - 1
        count = int(is_row.sum())
        fields = {}
        start = 0
        for part, run_lengths in zip(parts, lengths, strict=True):
            size = int(run_lengths.sum())
            source: Int64s = np.full(count, -1, np.int64)
            source[row[start : start + size]] = np.arange(size)
            start += size
            column, present = self._values(part, run_lengths), source >= 0
            taken = column.take(np.maximum(source, 0))
            fields[part.key] = Column(taken.type, taken.values, None if present.all() else present)
        found, run_series = self.series.subset(series[is_run])
        return ScanChunk(found, run_series, np.flatnonzero(is_run[is_row]), times[is_row], fields)

    def _values(self, part: _Part, lengths: Int64s) -> Column:
        """Return the selected values, converted to the requested type."""
        words = gather(self._words, part.starts, part.stops)
        field = self._field_runs.searchsorted(part.runs, side="right") - 1
        stored = np.unique(self._types[field])
        if len(stored) == 1:
            column = column_of(TYPES[int(stored[0])], words, self._texts)
            return column if column.type is part.kind else Column(part.kind, column.values.astype(_dtype(part.kind)))
        is_float = np.repeat(TYPES.index(FieldType.FLOAT) == self._types[field], lengths)
        if part.kind is FieldType.FLOAT:
            return Column(part.kind, np.where(is_float, words.view(np.float64), words.astype(np.float64)))
        whole = np.where(is_float, words.view(np.float64), 0.0).astype(np.int64)
        return Column(part.kind, np.where(is_float, whole, words))


class _Part(NamedTuple):
    """The rows of one field that a scan selects, as a half-open range from ``starts`` to ``stops`` per series."""

    key: str
    kind: FieldType
    runs: Int64s
    starts: Int64s
    stops: Int64s


def _dtype(kind: FieldType) -> Any:
    return np.float64 if kind is FieldType.FLOAT else np.int64


def _counts(mask: Bools, starts: Int64s, stops: Int64s) -> Int64s:
    """Return the number of True entries of ``mask`` in each range."""
    total: Int64s = np.concatenate([np.zeros(1, np.int64), np.cumsum(mask)])
    return total[stops] - total[starts]


def joined_spans(spans: Sequence[tuple[int, int]]) -> list[tuple[int, int]]:
    """Merge overlapping and adjacent time ranges."""
    joined: list[tuple[int, int]] = []
    for first, end in sorted(spans):
        if joined and first <= joined[-1][1]:
            joined[-1] = joined[-1][0], max(end, joined[-1][1])
        else:
            joined.append((first, end))
    return joined
