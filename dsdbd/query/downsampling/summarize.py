"""Replaces the points of a measurement with summaries where that saves space, and copies the other points."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import cache

import numpy as np

from dsdbd.limits import MAX_DOWNSAMPLED_FIELDS
from dsdbd.model.columns import Bools, Column, Int64s, Points, non_empty_columns
from dsdbd.model.field_type import FieldType, field_of, key_for
from dsdbd.model.metric_storage import HISTOGRAM, is_marker
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.summary_fields import is_summary_field, row_count_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.downsampling.savings import are_smaller, shrinks
from dsdbd.query.downsampling.states import summary_columns
from dsdbd.query.downsampling.stretches import MIN_POINTS, Stretches, are_describable, divide
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.column_ops import decode_dictionary

_MAX_BATCH_VALUES = 1 << 17
_COMPARED_VALUES = 1 << 22
_GOLDEN_RATIO = 0.6180339887
_MAX_ROWS = 1 << 18
"""The number of rows to summarize at once, at about 150 bytes each."""


class Summarizer:
    """Summarizes one measurement of one shard.

    ``registered`` holds the measurement's field types in the metadata. With an interval of 0, all points are copied.
    ``check`` is called regularly, and may raise an error to stop the work.
    """

    def __init__(
        self,
        reader: ShardReader,
        measurement: str,
        registered: Mapping[str, FieldType],
        interval_ns: int,
        check: Callable[[], object],
    ) -> None:
        self._reader = reader
        self._measurement = measurement
        self._registered = registered
        self._check = check
        self._fields, _, extents, retyped = reader.summary(measurement)
        self.value_count = sum(one.rows for one in extents) * len(self._fields)
        """An upper bound on the number of raw values."""
        # The buckets of a histogram are meaningful only together, and can be in different shards.
        is_histogram = HISTOGRAM in registered or HISTOGRAM in self._fields
        is_too_wide = sum(not is_summary_field(name) for name in self._fields) > MAX_DOWNSAMPLED_FIELDS
        # A scan separates rows by the types of their fields, so a chunk would not hold consecutive points.
        is_mixed = any(len(set(types.values())) > 1 for types in retyped.values())
        self._interval_ns = 0 if is_histogram or is_too_wide or is_mixed else interval_ns

    def rows(self) -> Iterator[Points]:
        """Yield the rows that replace the measurement's points, in batches of bounded size."""
        return (table for _, tables in self.parts() for table in tables)

    def parts(self) -> Iterator[tuple[ScanChunk, Iterable[Points]]]:
        """Yield the raw points in parts, each with its replacement, which is computed only if it is read."""
        trial = cache(self._trial)

        def replacement(chunk: ScanChunk) -> Iterator[Points]:
            sample = trial() if self._interval_ns else {}
            yield from sample.get(_identity(chunk)) or self._replacement(chunk, summarizes=bool(sample))

        return ((chunk, replacement(chunk)) for chunk in self.chunks())

    def _trial(self) -> dict[bytes, list[Points]]:
        """Return the replacements of a sample of the chunks, or none if the measurement would not become smaller."""
        sample, rows, share = [], 0, _COMPARED_VALUES / max(self.value_count, 1)
        for number, chunk in enumerate(self.chunks()):
            rows += len(chunk)
            if is_sampled(number, share):
                sample.append((chunk, list(self._replacement(chunk, summarizes=True))))
        if all(sum(map(len, tables)) == len(chunk) for chunk, tables in sample):
            return {}
        before = (table for chunk, _ in sample for table in self._replacement(chunk, summarizes=False))
        after = [table for _, tables in sample for table in tables]
        if not shrinks(before, after, rows / sum(len(chunk) for chunk, _ in sample)):
            return {}
        return {_identity(chunk): tables for chunk, tables in sample}

    def chunks(self) -> Iterator[ScanChunk]:
        """Yield the raw points in parts that can be summarized separately."""
        request = ScanRequest(
            measurement=self._measurement,
            predicate=EVERY_SERIES,
            min_ns=MIN_TIME_NS,
            max_ns=MAX_TIME_NS,
            fields=list(self._fields),
            every_type=True,
        )
        for chunk in self._reader.scan(request) if self._fields else ():
            parts = chunk.run_starts // _MAX_ROWS
            for part in np.unique(parts):
                self._check()
                yield chunk.where(np.repeat(parts == part, chunk.run_lengths())) if parts[-1] else chunk

    def _replacement(self, chunk: ScanChunk, *, summarizes: bool) -> Iterator[Points]:
        fields = non_empty_columns(chunk.fields)
        series, is_raw = np.repeat(chunk.series.numbers[chunk.run_series], chunk.run_lengths()), _all(len(chunk))
        for rows, cells in _field_sets(chunk, fields, self._interval_ns) if summarizes else ():
            self._check()
            with np.errstate(all="ignore"):
                replaced, lasts, summaries = self._summarize(chunk.time_ns, fields, rows, cells)
            is_raw[replaced] = False
            yield from self._tables(chunk.series, series[lasts], chunk.time_ns[lasts], summaries, _all(len(lasts)))
        yield from self._tables(chunk.series, series, chunk.time_ns, fields, is_raw)

    def _summarize(
        self, time_ns: Int64s, fields: Mapping[str, Column], rows: Int64s, cells: Stretches
    ) -> tuple[Int64s, Int64s, dict[str, Column]]:
        """Return the ``rows`` that summaries replace, the last row of each summary, and the summaries."""
        present = {name: one for name, one in fields.items() if one.valid is None or one.valid[rows[0]]}
        values, time_ns = _take(present, rows), time_ns if len(rows) == len(time_ns) else time_ns[rows]
        stretches, states = divide(cells, time_ns, values)
        is_candidate = stretches.each(are_describable(stretches, time_ns, {one: values[one] for one in states}))
        if not is_candidate.any():
            return rows[:0], rows[:0], {}
        if not is_candidate.all():
            rows, time_ns, stretches = rows[is_candidate], time_ns[is_candidate], stretches.only(is_candidate)
            values = _take(values, np.flatnonzero(is_candidate))
            states = {name: one[is_candidate] for name, one in states.items()}
        summaries = _take(values, stretches.lasts)
        summaries[row_count_field(self._interval_ns)] = Column(FieldType.INTEGER, stretches.counts)
        for name, column in values.items():
            summaries |= summary_columns(name, column, time_ns, stretches, states.get(name))
        is_kept = are_smaller(stretches, time_ns, values, summaries)
        kept = {name: column.take(np.flatnonzero(is_kept)) for name, column in summaries.items()}
        return rows if is_kept.all() else rows[stretches.each(is_kept)], rows[stretches.lasts[is_kept]], kept

    def _tables(
        self, known: SeriesSet, series: Int64s, time_ns: Int64s, fields: Mapping[str, Column], mask: Bools
    ) -> Iterator[Points]:
        chosen, step = np.flatnonzero(mask), _MAX_BATCH_VALUES // (len(fields) + 1) + 1
        for rows in (chosen[start : start + step] for start in range(0, len(chosen), step)):
            of_rows = series[rows]
            starts = np.flatnonzero(np.append(True, of_rows[1:] != of_rows[:-1]))
            numbers, of_runs = np.unique(of_rows[starts], return_inverse=True)
            index = np.repeat(of_runs.astype(np.int32), np.diff(starts, append=len(rows)))
            keys = SeriesSet(self._measurement, known.all_keys, numbers, {}).series_keys()
            columns = {
                self._key(field_of(name), one.type): decode_dictionary(one.take(rows)) for name, one in fields.items()
            }
            yield Points(self._measurement, keys, index, time_ns[rows], non_empty_columns(columns))

    def _key(self, field: str, kind: FieldType) -> str:
        return key_for(field, kind, self._registered.get(field, self._fields.get(field, kind)))


def is_sampled(number: int, share: float) -> bool:
    """Select a share of all numbers, including 0, evenly and without a period that the data could have too."""
    return number * _GOLDEN_RATIO % 1 < share


def _identity(chunk: ScanChunk) -> bytes:
    """Identify the rows of a chunk. Two scans can divide the rows differently."""
    series = chunk.series.numbers[chunk.run_series]
    return np.concatenate([series, chunk.run_lengths(), chunk.time_ns[chunk.run_starts]]).tobytes()


def in_batches(tables: Iterable[Points]) -> Iterator[list[Points]]:
    """Group the rows of small measurements, so that they share a WAL sync."""
    batch, values = [], 0
    for table in tables:
        batch.append(table)
        values += len(table) * len(table.fields)
        if values >= _MAX_BATCH_VALUES // 2:
            yield batch
            batch, values = [], 0
    if batch:
        yield batch


def _all(count: int) -> Bools:
    return np.ones(count, np.bool_)


def _take(fields: Mapping[str, Column], rows: Int64s) -> dict[str, Column]:
    """Return the values in some ascending rows."""
    columns = {name: Column(one.type, one.values) for name, one in fields.items()}
    return {name: decode_dictionary(one if len(rows) == len(one) else one.take(rows)) for name, one in columns.items()}


def _field_sets(chunk: ScanChunk, fields: Mapping[str, Column], interval_ns: int) -> Iterator[tuple[Int64s, Stretches]]:
    """Yield the rows that have the same fields, divided so that no other row has one of these fields in between.

    Rows with a marker field, such as a stale marker or an earlier summary, are omitted.
    """
    masks = {name: _all(len(chunk)) if one.valid is None else one.valid for name, one in fields.items()}
    is_marked = np.logical_or.reduce([~_all(len(chunk)), *(masks[name] for name in filter(is_marker, masks))])
    intervals = chunk.time_ns // interval_ns
    is_cell_start = is_marked | np.append(True, intervals[1:] != intervals[:-1])
    is_cell_start[chunk.run_starts] = True
    if masks and not is_marked.any() and all(mask.all() for mask in masks.values()):
        cells = Stretches(is_cell_start)
        if (is_long := cells.each(cells.counts >= MIN_POINTS)).any():
            yield np.flatnonzero(is_long), cells.only(is_long)
        return
    cell, field_set = np.cumsum(is_cell_start), is_marked.astype(np.int64)
    distinct = {mask.tobytes(): mask for name, mask in masks.items() if not is_marker(name)}.values()
    for mask in distinct:
        field_set = field_set * 2 + mask
        field_set = (np.cumsum(np.bincount(field_set) > 0) - 1)[field_set]
    is_start = is_marked.copy()
    for rows in map(np.flatnonzero, distinct):
        is_start[rows] |= (np.diff(cell[rows], prepend=-1) != 0) | (np.diff(field_set[rows], prepend=-1) != 0)
    order = np.argsort(field_set, kind="stable")
    found = Stretches(is_start[order])
    order = order[found.each(found.counts >= MIN_POINTS)]
    for rows in np.split(order, np.flatnonzero(np.diff(field_set[order])) + 1) if len(order) else ():
        yield rows, Stretches(is_start[rows])
