"""Reduces the points of a measurement to the last point and a summary per series, field and interval."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

import numpy as np

from dsdbd.limits import MAX_DOWNSAMPLED_FIELDS
from dsdbd.model.columns import Column, Int64s, Points, concat_columns, non_empty_columns
from dsdbd.model.field_type import FieldType, key_for
from dsdbd.model.metric_storage import HISTOGRAM, is_marker
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanChunk, ScanRequest, SeriesSet
from dsdbd.model.summaries import States, marker_columns, merge_states, states_of_points
from dsdbd.model.summary_fields import is_summary_field, row_count_field
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.tables.column_ops import decode_dictionary, take_or_missing
from dsdbd.query.tables.sorting import run_lengths, run_starts

_MAX_SUMMARIES = 1 << 17
"""The number of summaries to hold in memory, at about 100 bytes each."""
_MAX_MERGED_POINTS = 1 << 16
_MAX_BATCH_VALUES = 1 << 17
_Field = tuple[str, FieldType]


class Window(NamedTuple):
    """An inclusive time range of whole intervals, and the number of passes that its series need to fit in memory."""

    min_ns: int
    max_ns: int
    passes: int


class _Summaries(NamedTuple):
    series: Int64s
    states: States


def windows(reader: ShardReader, measurement: str, interval_ns: int) -> Iterator[Window]:
    """Split the time range of a measurement's points, so that each part has a bounded number of summaries."""
    fields, _, extents, _ = reader.summary(measurement)
    if not fields or not extents:
        return
    min_ns, max_ns = min(one.min_ns for one in extents), max(one.max_ns for one in extents)
    first, end = min_ns // interval_ns, max_ns // interval_ns + 1
    per_interval = len(reader.series(measurement, EVERY_SERIES)) * len(fields)
    summaries = min(per_interval * (end - first), sum(one.rows for one in extents) * len(fields))
    step = max((end - first) * _MAX_SUMMARIES // max(summaries, 1), 1)
    passes = summaries // (end - first) // (4 * _MAX_SUMMARIES) + 1
    for number in range(first, end, step):
        yield Window(max(number * interval_ns, min_ns), min((number + step) * interval_ns - 1, max_ns), passes)


class Summarizer:
    """Summarizes one measurement of one shard.

    ``registered`` holds the measurement's field types in the metadata. ``check`` is called regularly, and may raise an
    error to stop the work.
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
        self._interval_ns = interval_ns
        self._check = check
        self._fields, _, self._extents, self._retyped = reader.summary(measurement)
        self.value_count = sum(one.rows for one in self._extents) * len(self._fields)
        """An upper bound on the number of raw values."""

    @property
    def _keeps_all_points(self) -> bool:
        """True if the measurement is copied unchanged.

        The buckets of a native or OpenTelemetry histogram are meaningful only together, and can be in different shards.
        """
        is_histogram = HISTOGRAM in self._registered or HISTOGRAM in self._fields
        is_too_wide = len(self._fields) > MAX_DOWNSAMPLED_FIELDS
        return is_histogram or is_too_wide or any(map(is_summary_field, self._fields))

    def rows(self) -> Iterator[Points]:
        """Yield the rows that replace the measurement's points, in batches of bounded size."""
        for window in windows(self._reader, self._measurement, self._interval_ns):
            for number in range(window.passes):
                for table in self._tables(window, number):
                    step = max(_MAX_BATCH_VALUES // len(table.fields), 1)
                    for start in range(0, len(table), step):
                        yield table.slice(start, min(start + step, len(table)))

    def sample(self, values: int) -> tuple[Iterable[Points], Iterable[Points]]:
        """Return the raw rows and the summarized rows of the first intervals, which have about ``values`` values."""
        window = next(windows(self._reader, self._measurement, self._interval_ns))
        length_ns = (max(one.max_ns for one in self._extents) - window.min_ns) * values // self.value_count
        end_ns = ((window.min_ns + length_ns) // self._interval_ns + 2) * self._interval_ns
        window = window._replace(max_ns=min(window.max_ns, end_ns - 1))
        return map(self._copy, self._scan(window, 0)), self._tables(window, 0)

    def _tables(self, window: Window, number: int) -> Iterable[Points]:
        tables = None if self._keeps_all_points else self._summarize(window, number)
        return map(self._copy, self._scan(window, number)) if tables is None else tables

    def _scan(self, window: Window, number: int, fields: Iterable[str] = ()) -> Iterator[ScanChunk]:
        request = ScanRequest(
            measurement=self._measurement,
            predicate=EVERY_SERIES,
            min_ns=window.min_ns,
            max_ns=window.max_ns,
            fields=list(fields or self._fields),
        )
        for chunk in self._reader.scan(request):
            self._check()
            is_chosen = chunk.series.numbers[chunk.run_series] % window.passes == number
            if is_chosen.any():
                yield chunk.where(np.repeat(is_chosen, chunk.run_lengths()))

    def _key(self, field: str, kind: FieldType) -> str:
        return key_for(field, kind, self._registered.get(field, self._fields[field]))

    def _copy(self, chunk: ScanChunk) -> Points:
        fields = {self._key(name, one.type): decode_dictionary(one) for name, one in chunk.fields.items()}
        return self._table(chunk.series, _series_of(chunk), chunk.time_ns, non_empty_columns(fields))

    def _table(self, known: SeriesSet, series: Int64s, time_ns: Int64s, fields: Mapping[str, Column]) -> Points:
        numbers, index = np.unique(series, return_inverse=True)
        keys = SeriesSet(self._measurement, known.all_keys, numbers, {}).series_keys()
        return Points(self._measurement, keys, index.astype(np.int32), time_ns, fields)

    def _summarize(self, window: Window, number: int) -> list[Points] | None:
        """Return the rows that summarize one pass over a window, or None if the states cannot represent the points."""
        parts: dict[_Field, list[_Summaries]] = {}
        row_counts: list[tuple[Int64s, Int64s, Int64s]] = []
        known = None
        for chunk in self._scan(window, number):
            known = chunk.series
            row_counts.append(self._count_rows(chunk))
            if not self._retyped:
                self._add(chunk, parts)
        # A scan separates rows by the types of their fields, which would interleave the points of the other fields.
        for field in self._fields if self._retyped else ():
            for chunk in self._scan(window, number, [field]):
                self._add(chunk, parts)
        merged = {field: one for field in parts if (one := self._merge(parts[field])) is not None}
        if len(merged) < len(parts):
            return None
        if known is None or not merged:
            return []
        series, interval, counts = map(np.concatenate, zip(*row_counts, strict=True))
        order = np.lexsort((interval, series))
        return [self._join(known, merged, np.add.reduceat(counts[order], run_starts(series[order], interval[order])))]

    def _count_rows(self, chunk: ScanChunk) -> tuple[Int64s, Int64s, Int64s]:
        """Return the series, the interval and the number of rows with an ordinary field, for each part of a chunk."""
        series, interval = _series_of(chunk), chunk.time_ns // self._interval_ns
        starts, is_visible = run_starts(series, interval), np.zeros(len(chunk), np.bool_)
        for column in (column for name, column in chunk.fields.items() if not is_marker(name)):
            is_visible |= True if column.valid is None else column.valid
        return series[starts], interval[starts], np.add.reduceat(is_visible, starts, dtype=np.int64)

    def _add(self, chunk: ScanChunk, parts: dict[_Field, list[_Summaries]]) -> None:
        """Summarize each field of a chunk, and append the summaries to ``parts``."""
        series, interval = _series_of(chunk), chunk.time_ns // self._interval_ns
        run = np.repeat(chunk.run_starts, chunk.run_lengths())
        for name, column in chunk.fields.items():
            valid = np.arange(len(chunk)) if column.valid is None else np.flatnonzero(column.valid)
            for at in range(0, len(valid), _MAX_MERGED_POINTS):
                rows = valid[at : at + _MAX_MERGED_POINTS]
                starts = run_starts(run[rows], interval[rows])
                states = states_of_points(decode_dictionary(column.take(rows)), chunk.time_ns[rows])
                found = _Summaries(series[rows[starts]], merge_states(states, starts))
                parts.setdefault((name, column.type), []).append(found)

    def _merge(self, parts: list[_Summaries]) -> _Summaries | None:
        """Merge the summaries of one field from several chunks. Return None if they overlap or a state overflows."""
        series = np.concatenate([one.series for one in parts])
        states = {name: concat_columns([one.states[name] for one in parts]) for name in parts[0].states}
        order = np.lexsort((states["time"].values, series))
        series, states = series[order], {name: column.take(order) for name, column in states.items()}
        time_ns = states["time"].values
        if ((series[1:] == series[:-1]) & ((time_ns - states["firstage"].values)[1:] <= time_ns[:-1])).any():
            return None
        starts = run_starts(series, time_ns // self._interval_ns)
        states = merge_states(states, starts)
        is_finite = all(np.isfinite(one.values).all() for one in states.values() if one.type is FieldType.FLOAT)
        return _Summaries(series[starts], states) if is_finite else None

    def _join(self, known: SeriesSet, merged: Mapping[_Field, _Summaries], raw_rows: Int64s) -> Points:
        """Combine the summaries of all fields into rows. ``raw_rows`` counts the rows by series and interval."""
        series = np.concatenate([one.series for one in merged.values()])
        time_ns = np.concatenate([one.states["time"].values for one in merged.values()])
        order = np.lexsort((time_ns, series))
        starts, row_of = run_starts(series[order], time_ns[order]), np.empty(len(order), np.int64)
        row_of[order] = np.repeat(np.arange(len(starts)), run_lengths(starts, len(order)))
        series, time_ns = series[order[starts]], time_ns[order[starts]]
        fields: dict[str, Column] = {}
        is_visible = np.zeros(len(starts), np.bool_)
        for (name, kind), (own, states) in merged.items():
            source = np.full(len(starts), -1)
            source[row_of[: len(own)]], row_of = np.arange(len(own)), row_of[len(own) :]
            columns = {self._key(name, kind): states["last"]}
            if not is_marker(name):
                columns |= marker_columns(name, states)
                is_visible |= source >= 0
            fields |= {key: take_or_missing(column, source) for key, column in columns.items()}
        if any(map(is_summary_field, fields)):
            starts = run_starts(series, time_ns // self._interval_ns)
            last = np.maximum.reduceat(np.where(is_visible, np.arange(len(series)), -1), starts)
            counts = np.zeros(len(series), np.int64)
            counts[last[last >= 0]] = raw_rows[last >= 0]
            fields[row_count_field(self._interval_ns)] = Column(FieldType.INTEGER, counts, is_visible)
        return self._table(known, series, time_ns, fields)


def _series_of(chunk: ScanChunk) -> Int64s:
    return np.repeat(chunk.series.numbers[chunk.run_series], chunk.run_lengths())
