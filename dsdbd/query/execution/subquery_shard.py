"""An in-memory shard that holds the rows of a subquery, so that the outer statement can scan them like stored data.

A stored series has one row per timestamp, but a subquery can return several rows with the same tags and timestamp (raw
points from several stored series, or several ``distinct`` values). The second such row is therefore assigned to a
second series with the same tags, the third row to a third series, and so on. The order of these series preserves the
original row order.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate, matches
from dsdbd.model.scan import (
    KeyColumn,
    MeasurementSummary,
    MultiScanRequest,
    ScanChunk,
    ScanRequest,
    SeriesSet,
    TagColumn,
)
from dsdbd.model.series import Series
from dsdbd.model.string_dictionary import StringDictionary
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.plan.subquery_scope import read_range
from dsdbd.query.tables.column_ops import decode_dictionary
from dsdbd.query.tables.groups import GroupSet
from dsdbd.query.tables.series_rows import SeriesBlock, slice_columns
from dsdbd.query.tables.sorting import run_lengths, run_starts

_DIGITS = 10
"""The number of digits in the synthetic series keys of subquery rows.

The numbers are zero-padded to this width, which fits any row count and makes the keys sort numerically.
"""


def subquery_shards(
    blocks: Sequence[SeriesBlock],
    nested: NestedPlan,
    number: int,
    most_rows: int,
    times: tuple[int, int] | None = None,
) -> Iterator[SubqueryShard]:
    """Split the rows of a subquery into in-memory shards of about ``most_rows`` rows, to keep each scan short.

    Args:
        blocks: The subquery's rows. They must include either all or none of the rows of each series and timestamp.
        nested: The plan of the subquery.
        number: The 0-based index of the subquery in the statement.
        most_rows: The target number of rows per shard.
        times: The inclusive time range of the rows to keep, or None to keep all rows.
    """
    for block in blocks:
        group = np.repeat(block.group, run_lengths(block.starts, len(block)))
        moments = run_starts(group, block.data[0].values)
        start = 0
        while start < len(block):
            # Rows with the same timestamp must go into the same shard, because they are ranked against each other.
            later = int(np.searchsorted(moments, start + most_rows))
            stop = int(moments[later]) if later < len(moments) else len(block)
            data = slice_columns(block.data, start, stop)
            rows = _SubqueryRows(block.groups, group[start:stop], data, block.dimensions)
            if times is not None:
                rows = rows.take(np.flatnonzero((data[0].values >= times[0]) & (data[0].values <= times[1])))
            if len(rows.group):
                yield SubqueryShard.of(rows, nested, number)
            start = stop


def row_ranges(outer: SelectPlan, inner: SelectPlan) -> list[tuple[int, int] | None]:
    """Return the range of subquery row timestamps that corresponds to each time range of the outer statement.

    None means all rows. The timestamp of an aggregated row is the start of its bucket, which may precede the outer time
    range.
    """
    if not outer.parts:
        return [None]
    ranges: list[tuple[int, int] | None] = []
    free_from = MIN_TIME_NS
    for low, high in map(read_range, outer.by_time()):
        first = low
        if inner.calls and inner.interval_ns:
            first = inner.bucket_start(low) if inner.months else low - inner.interval_ns + 1
        ranges.append((max(first, free_from), high))
        free_from = high + 1
    return ranges


class _SubqueryRows(msgspec.Struct, frozen=True):
    """The rows of a subquery: each row's group and the data columns, the first of which holds the timestamps."""

    groups: GroupSet
    group: Int32s
    data: tuple[Column, ...]
    dimensions: tuple[str, ...]

    def take(self, order: Int64s) -> _SubqueryRows:
        """Return the rows at the given indices, in that order."""
        return _SubqueryRows(
            self.groups, self.group[order], tuple(column.take(order) for column in self.data), self.dimensions
        )

    def sorted_by_time(self, *, descending: bool) -> _SubqueryRows:
        """Sort each group's rows by time. ``descending`` indicates that the subquery returned the newest rows first."""
        rows = self.take(np.arange(len(self.group) - 1, -1, -1)) if descending else self
        time_ns, group = rows.data[0].values, rows.group
        wrong = (group[1:] < group[:-1]) | ((group[1:] == group[:-1]) & (time_ns[1:] < time_ns[:-1]))
        return rows.take(np.lexsort((time_ns, group)).astype(np.int64)) if bool(wrong.any()) else rows


class SubqueryShard(msgspec.Struct, frozen=True):
    """A ``ShardReader`` over the rows of a subquery.

    Attributes:
        names: The index in ``rows.data`` of each column name.
        groups_of_series: For each series, the index of its group in ``rows.groups`` (int32).
        series_of_row: For each row, the index of its series (int32). Rows are sorted by series and then by time.
    """

    rows: _SubqueryRows
    names: Mapping[str, int]
    groups_of_series: Int32s
    keys: _SeriesKeys
    series_of_row: Int32s

    @staticmethod
    def of(rows: _SubqueryRows, nested: NestedPlan, number: int) -> SubqueryShard:
        """Build an in-memory shard from the rows that the subquery plan ``nested`` returned."""
        rows = rows.sorted_by_time(descending=not nested.plan.ascending)
        names: dict[str, int] = {}
        for known in (nested.output_names, [column.name for column in nested.plan.columns]):
            for place, name in enumerate(known, 1):
                names.setdefault(name, place)
        starts = run_starts(rows.group, rows.data[0].values)
        rank = np.arange(len(rows.group)) - np.repeat(starts, run_lengths(starts, len(rows.group)))
        if bool(rank.any()):
            order = np.lexsort((rank, rows.group)).astype(np.int64)
            rows, rank = rows.take(order), rank[order]
        firsts = run_starts(rows.group, rank) if bool(rank.any()) else run_starts(rows.group)
        series = np.repeat(np.arange(len(firsts), dtype=np.int32), run_lengths(firsts, len(rows.group)))
        groups = rows.group[firsts]
        # InfluxDB 1.x sorts aggregates with the same timestamp by their tags, even in a descending result.
        backwards = not nested.plan.ascending and bool(nested.plan.calls)
        keys = _SeriesKeys(rows.groups, groups, rank[firsts], number, backwards=backwards)
        return SubqueryShard(rows, names, groups, keys, series)

    def measurements(self) -> list[str]:
        """Return the names of the measurements that have rows."""
        names: list[str] = self.rows.groups.names.to_pylist()
        return names

    def summary(self, measurement: str) -> MeasurementSummary:
        """Return the schema of the subquery's rows, which lists all columns, including GROUP BY tags, as fields.

        The summary has no row estimate.
        """
        del measurement
        fields = dict.fromkeys(self.rows.dimensions, FieldType.STRING)
        fields |= {name: self.rows.data[place].type for name, place in self.names.items()}
        return MeasurementSummary(fields, frozenset(self.rows.dimensions), ())

    def summaries(self, measurements: Sequence[str]) -> Iterable[tuple[str, MeasurementSummary]]:
        """Return the name and the summary of each measurement, in the given order."""
        return [(name, self.summary(name)) for name in measurements]

    def scan_many(self, request: MultiScanRequest) -> tuple[list[ScanChunk], dict[str, SubqueryShard]]:
        """Leave all measurements to ``scan``."""
        return [], dict.fromkeys(request.measurements, self)

    def between(self, min_ns: int, max_ns: int) -> SubqueryShard | None:
        """Return this shard unchanged, because the subquery has already applied the time range."""
        del min_ns, max_ns
        return self

    def series(self, measurement: str, predicate: TagPredicate) -> SeriesSet:
        """Return the series of a measurement.

        Tag conditions are applied as row filters, so ``predicate`` must match either all series or none.
        """
        chosen = self._matching_series(measurement, predicate)
        tags = {}
        for dimension, texts, codes in zip(
            self.rows.dimensions, self.rows.groups.texts, self.rows.groups.codes, strict=True
        ):
            own = codes[self.groups_of_series[chosen]]
            has_empty = int(len(texts) > 0 and texts[0].as_py() == "")
            tags[dimension] = TagColumn(own - has_empty, StringDictionary(texts[has_empty:].cast(pa.large_string())))
        return SeriesSet(measurement, self.keys, chosen, tags)

    def _matching_series(self, measurement: str, predicate: TagPredicate) -> Int64s:
        names = self.rows.groups.names.to_pylist()
        if measurement not in names or not matches(predicate, Series(measurement, ())):
            return np.zeros(0, dtype=np.int64)
        measurement_codes = self.rows.groups.name_codes[self.groups_of_series]
        return np.flatnonzero(measurement_codes == names.index(measurement))

    def scan(self, request: ScanRequest) -> Iterator[ScanChunk]:
        """Yield all rows of a measurement. The subquery has already applied the time range."""
        series = self.series(request.measurement, request.predicate)
        if not len(series):
            return
        index, time_ns = self.series_of_row, self.rows.data[0].values
        rows: Int64s | None = None
        if len(series) < len(self.groups_of_series):
            places = np.full(len(self.groups_of_series), -1, dtype=np.int32)
            places[series.numbers] = np.arange(len(series), dtype=np.int32)
            rows = np.flatnonzero(places[index] >= 0)
            index, time_ns = places[index[rows]], time_ns[rows]
        columns = {}
        for name in request.fields:
            column = self._column(name)
            if column is not None:
                columns[name] = column if rows is None else column.take(rows)
        starts = run_starts(index)
        yield ScanChunk(series, index[starts], starts, time_ns, columns)

    def _column(self, name: str) -> Column | None:
        """Return the subquery column or GROUP BY tag with the given name, or None. Absent tags are empty strings."""
        place = self.names.get(name)
        if place is not None:
            return decode_dictionary(self.rows.data[place])
        if name not in self.rows.dimensions:
            return None
        dimension = self.rows.dimensions.index(name)
        codes = self.rows.groups.codes[dimension][self.rows.group]
        return Column(FieldType.STRING, self.rows.groups.texts[dimension].take(pa.array(codes)))


class _SeriesKeys(KeyColumn):
    """The synthetic series keys of a subquery's rows.

    A key consists of the measurement, the tags, the rank among rows with the same timestamp, and the index of the
    subquery. If ``backwards`` is set, measurements and tags sort in descending order.
    """

    def __init__(self, groups: GroupSet, group: Int32s, rank: Int64s, number: int, *, backwards: bool) -> None:
        self._groups = groups
        self._group = group
        self._rank = rank
        self._number = number
        self._backwards = backwards

    def __len__(self) -> int:
        return len(self._group)

    def key(self, number: int) -> bytes:
        """Return the key of the series with the given index."""
        text: str = self.array(np.array([number], dtype=np.int64))[0].as_py()
        return text.encode()

    def array(self, numbers: Int64s) -> Any:
        """Return the keys of the series with the given indices as an Arrow ``large_string`` array."""
        groups, group = self._groups, self._group[numbers]
        parts: list[Any] = []
        if self._backwards:
            parts.append(_digits(len(groups) - 1 - group))
        parts.append(groups.names.take(pa.array(groups.name_codes[group])))
        parts += [texts.take(pa.array(codes[group])) for texts, codes in zip(groups.texts, groups.codes, strict=True)]
        rank = _digits(self._rank[numbers])
        last = pa.repeat(pa.scalar(str(self._number).zfill(_DIGITS)), len(numbers))
        wide = [part.cast(pa.large_string()) for part in (*parts, rank, last)]
        return pc.binary_join_element_wise(*wide, pa.scalar("\0", pa.large_string()))

    def in_order(self, numbers: Int64s) -> Int64s:
        """Return the given series indices sorted by series key."""
        order: Int64s = numbers[pc.sort_indices(self.array(numbers)).to_numpy().astype(np.int64)]
        return order


def _digits(numbers: Int64s | Int32s) -> Any:
    return pc.utf8_lpad(pa.array(numbers).cast(pa.string()), _DIGITS, "0")
