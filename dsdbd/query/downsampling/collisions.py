"""Finds the values of a write that could be counted twice, because they overlap a summary.

A raw value spans its timestamp, and a summary spans the time from its first to its last point. Two values of one series
and field collide if their spans overlap and at least one of them is a summary, unless they are identical. Fields are
independent, because downsampling itself stores the raw values of one field beside the summaries of another.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Column, Int64s, Points
from dsdbd.model.field_type import FieldType, field_of
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagPredicate, flattened
from dsdbd.model.scan import ScanRequest
from dsdbd.model.series import parse_key
from dsdbd.model.summary_fields import PREFIX, field_of_state, interval_of, may_have_summaries
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.query.shard_reader import ShardReader
from dsdbd.query.summaries.stored_rows import interval_end

_FIRST_AGE = f"{PREFIX}firstage_"
_MAX_SERIES_IN_PREDICATE = 256


class Collision(msgspec.Struct, array_like=True, frozen=True):
    """The rows of a write in which one field collides, and the series and the span of one summary that is involved.

    ``rows`` holds int64 row numbers, which continue from each table of the write to the next.
    """

    field: str
    rows: bytes
    series: bytes
    first_ns: int
    last_ns: int


class _Spans(NamedTuple):
    """The values of one field. ``digest`` identifies a summary, and is 0 for a raw value."""

    row: Int64s
    series: Int64s
    first_ns: Int64s
    last_ns: Int64s
    digest: Int64s

    def where(self, mask: Bools) -> _Spans:
        return _Spans(*(column[mask] for column in self))


def colliding_rows(collisions: Iterable[Collision], row_count: int) -> Bools:
    """Return the mask of a write's rows that have any of the collisions."""
    mask = np.zeros(row_count, np.bool_)
    for one in collisions:
        mask[np.frombuffer(one.rows, np.int64)] = True
    return mask


def first_times(table: Points) -> Int64s:
    """Return the time of the first point that each row stands for."""
    first_ns = table.time_ns
    for key, column in table.fields.items():
        if key.startswith(_FIRST_AGE):
            first_ns = np.minimum(first_ns, _span_starts(table.time_ns, column))
    return first_ns


def collisions_within(tables: Sequence[Points]) -> list[Collision]:
    """Return the collisions between the rows of one write."""
    return [one for written in _by_measurement(tables) for one in written.collisions(written.spans)]


def collisions_with_stored(
    tables: Sequence[Points], readers: Sequence[ShardReader], check: Callable[[], object]
) -> list[Collision]:
    """Return the collisions of a write with stored rows. ``check`` may raise an error to stop the work."""
    found: list[Collision] = []
    for written in _by_measurement(tables):
        for reader in readers:
            for stored in written.stored_spans(reader):
                check()
                found += written.collisions(stored)
    return found


def _by_measurement(tables: Sequence[Points]) -> Iterator[_Written]:
    parts: dict[str, list[tuple[int, Points]]] = {}
    offset = 0
    for table in filter(len, tables):
        parts.setdefault(table.measurement, []).append((offset, table))
        offset += len(table)
    return (_Written(name, own) for name, own in parts.items())


class _Written:
    """The values that a write has for one measurement. Each table comes with the number of its first row."""

    def __init__(self, measurement: str, tables: Sequence[tuple[int, Points]]) -> None:
        self._measurement = measurement
        self._keys = list(dict.fromkeys(key for _, table in tables for key in table.series))
        self._numbers = {key: number for number, key in enumerate(self._keys)}
        self._min_ns = min(int(first_times(table).min()) for _, table in tables)
        self._max_ns = max(int(table.time_ns.max()) for _, table in tables)
        self._has_summaries = any(may_have_summaries(table.fields) for _, table in tables)
        parts: dict[str, list[_Spans]] = {}
        for offset, table in tables:
            series = self._numbered(table.series)[table.series_index]
            for name, spans in _spans(series, table.time_ns, table.fields).items():
                parts.setdefault(name, []).append(spans._replace(row=spans.row + offset))
        self.spans = {name: _Spans(*map(np.concatenate, zip(*own, strict=True))) for name, own in parts.items()}

    def _numbered(self, keys: Sequence[bytes]) -> Int64s:
        return np.array([self._numbers.get(key, -1) for key in keys], np.int64)

    def stored_spans(self, reader: ShardReader) -> Iterator[dict[str, _Spans]]:
        """Yield the stored values that may collide, in chunks. For a raw write, only summaries are read."""
        stored = reader.summary(self._measurement).fields
        fields = (
            list(stored) if self._has_summaries else [n for n in (_FIRST_AGE + n for n in self.spans) if n in stored]
        )
        if not fields:
            return
        request = ScanRequest(
            measurement=self._measurement,
            predicate=self._predicate(),
            min_ns=self._min_ns,
            max_ns=interval_end(self._max_ns, map(interval_of, stored)),
            fields=fields,
        )
        known = None
        for chunk in reader.scan(request):
            if chunk.series is not known:
                known, numbers = chunk.series, self._numbered(chunk.series.series_keys())
            yield _spans(np.repeat(numbers[chunk.run_series], chunk.run_lengths()), chunk.time_ns, chunk.fields)

    def _predicate(self) -> TagPredicate:
        """Return a predicate that matches at least the written series."""
        series = list(map(parse_key, self._keys)) if len(self._keys) <= _MAX_SERIES_IN_PREDICATE else []
        values = {tag: {one.tag(tag) for one in series} for tag, _ in (series[0].tags if series else ())}
        return flattened(AllOf(tuple(AnyOf(tuple(TagEquals(tag, one) for one in values[tag])) for tag in values)))

    def collisions(self, others: Mapping[str, _Spans]) -> Iterator[Collision]:
        """Yield a collision for each field in which a written value collides with one of ``others``."""
        for name in sorted(self.spans.keys() & others.keys(), reverse=True):
            own, other = self.spans[name], others[name]
            summaries, is_summary = other.where(other.digest != 0), own.digest != 0
            digests = np.sort(summaries.digest)
            identical = digests.searchsorted(own.digest, "right") - digests.searchsorted(own.digest)
            collides = _count_overlaps(own, summaries) > identical
            collides[is_summary] |= _count_overlaps(own.where(is_summary), other.where(other.digest == 0)) > 0
            if collides.any():
                example = own.where(np.arange(len(collides)) == collides.argmax())
                if not example.digest[0]:
                    example = summaries.where(_count_overlaps(summaries, example) > 0)
                span = int(example.first_ns[0]), int(example.last_ns[0])
                field = name.partition("__")[2]
                yield Collision(field, own.row[collides].tobytes(), self._keys[example.series[0]], *span)


def _count_overlaps(own: _Spans, other: _Spans) -> Int64s:
    """Return the number of spans in ``other`` that overlap each span in ``own`` and have the same series."""
    if not len(own.row) or not len(other.row):
        return np.zeros(len(own.row), np.int64)

    def count_before(bounds: Int64s, times: Int64s, side: Any) -> Int64s:
        # Ranks are small enough to share an integer with the series.
        ranked, width = np.sort(bounds), len(bounds) + 1
        keys = np.sort(other.series * width + ranked.searchsorted(bounds))
        counts: Int64s = keys.searchsorted(own.series * width + ranked.searchsorted(times, side))
        return counts

    return count_before(other.first_ns, own.last_ns, "right") - count_before(other.last_ns, own.first_ns, "left")


def _spans(series: Int64s, time_ns: Int64s, fields: Mapping[str, Column]) -> dict[str, _Spans]:
    """Return the spans of the rows whose series is not -1, by the ``TYPE__FIELD`` suffix of the field's states.

    A row count is treated as a summary that spans only its row, so that it is never replaced by a different count.
    """
    by_field: dict[str, dict[str, Column]] = {}
    for key, column in fields.items():
        if field_of_state(key) is not None:
            state, _, name = key.removeprefix(PREFIX).partition("_")
            by_field.setdefault(name, {})[state] = column
        elif interval_of(key) and column.type is FieldType.INTEGER:
            by_field[f"__{key}"] = {
                "last": Column(column.type, column.values, _valid(column) & (column.values == 1)),
                "rows": Column(column.type, column.values, _valid(column) & (np.abs(column.values) != 1)),
            }
        else:
            by_field.setdefault(f"{column.type.value}__{field_of(key)}", {})["last"] = column
    return {name: _spans_of_field(series, time_ns, states) for name, states in by_field.items()}


def _spans_of_field(series: Int64s, time_ns: Int64s, states: Mapping[str, Column]) -> _Spans:
    is_present, is_summary = np.zeros((2, len(series)), np.bool_)
    for state, column in states.items():
        is_present |= _valid(column)
        if state != "last":
            is_summary |= _valid(column)
    is_present &= series >= 0
    rows, digest = np.flatnonzero(is_present & is_summary), np.zeros(len(series), np.int64)
    if len(rows):
        total = _mixed(_mixed(series[rows]) + time_ns[rows])
        for state, column in states.items():
            total += _mixed(_bits(column.take(rows)) ^ hash(state)) * _valid(column)[rows]
        digest[rows] = total | 1
    first_ns = _span_starts(time_ns, states["firstage"]) if "firstage" in states else time_ns
    return _Spans(np.arange(len(series)), series, first_ns, time_ns, digest).where(is_present)


def _span_starts(time_ns: Int64s, ages: Column) -> Int64s:
    if ages.type is not FieldType.INTEGER:
        return time_ns
    first_ns = time_ns - np.maximum(ages.values, 0) * _valid(ages)
    return np.where(first_ns > time_ns, MIN_TIME_NS, first_ns)  # A client can send an age that overflows.


def _valid(column: Column) -> Bools:
    return np.ones(len(column), np.bool_) if column.valid is None else column.valid


def _bits(column: Column) -> Any:
    if column.type is FieldType.STRING:
        return np.array(list(map(hash, column.values.to_pylist())), np.int64)
    if column.type is FieldType.FLOAT:
        return np.where(column.values == 0, 0.0, column.values).view(np.int64)  # Exports can lose the sign of a zero.
    return column.values.astype(np.int64)


def _mixed(values: Int64s) -> Int64s:
    """Apply the SplitMix64 finalizer."""
    bits: Any = values.view(np.uint64)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB), (31, 1)):
        bits = (bits ^ (bits >> np.uint64(shift))) * np.uint64(factor)
    mixed: Int64s = bits.view(np.int64)
    return mixed
