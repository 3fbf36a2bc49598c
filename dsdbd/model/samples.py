"""Samples: a single-table representation of writes that span many measurements with few values each.

Monitoring agents send a few samples for each of many metrics. Per-measurement overhead would dominate the cost of such
a write, so the write remains one table from the decoder to the head.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import pairwise
from typing import Any, NamedTuple, overload

import numpy as np
import numpy.typing as npt
import pyarrow as pa

from dsdbd.model.columns import Bools, Int32s, Int64s, Points, used_series
from dsdbd.model.field_type import FieldType
from dsdbd.model.row_parts import Part, points_of
from dsdbd.model.words import NO_TEXTS, column_of, words_of

_MIN_COLUMNS, _MAX_VALUES_PER_COLUMN = 8, 64
"""The thresholds for keeping a write in one ``Samples`` table instead of one table per measurement.

They are the minimum number of field columns and the maximum average number of values per column.
"""
_MAX_BODIES = 8


class Target(NamedTuple):
    """The measurement, series key and field in which the values of one metric are stored."""

    measurement: str
    series: bytes
    field: str = "value"


class SampledField(NamedTuple):
    """A field of a measurement in a ``Samples`` table. ``key`` is the column name under which it is stored."""

    measurement: str
    key: str
    type: FieldType = FieldType.FLOAT


class Samples(Sequence[Points]):
    """A table of samples, each a single field value, that can also be read as a sequence of ``Points``.

    Samples with the same series, field and timestamp are in write order. Test for this class with ``type(points) is
    Samples``: ``isinstance`` is five times slower for a subclass of an abstract class, which matters for single-point
    writes.

    Attributes:
        keys: The series keys, which may contain duplicates. Every key has at least one sample.
        fields: The distinct fields. Every field has at least one sample.
        key_of: For each sample, the index of its series in ``keys`` (int32).
        field_of: For each sample, the index of its field in ``fields`` (int32).
        time_ns: For each sample, the timestamp (int64).
        words: For each sample, the value encoded as in ``dsdbd.model.words``. Strings are indices into ``texts``.
        begins: True for each sample that starts a point, whose other samples follow directly. None if every sample is a
            separate point.
    """

    __slots__ = ("_tables", "begins", "field_of", "fields", "key_of", "keys", "texts", "time_ns", "words")

    def __init__(
        self,
        keys: Sequence[bytes],
        fields: Sequence[SampledField],
        key_of: Int32s,
        field_of: Int32s,
        time_ns: Int64s,
        words: Int64s,
        texts: Any = NO_TEXTS,
        begins: Bools | None = None,
    ) -> None:
        self.keys = keys
        self.fields = fields
        self.key_of = key_of
        self.field_of = field_of
        self.time_ns = time_ns
        self.words = words
        self.texts = texts
        self.begins = begins
        self._tables: list[Points] | None = None

    @staticmethod
    def of(targets: Sequence[Target], index: Int32s, time_ns: Int64s, values: npt.NDArray[np.float64]) -> Samples:
        """Build a table of float samples.

        ``targets`` lists the measurement, series and field of each metric, and ``index`` maps each sample to one of
        these entries. Unused entries are dropped.
        """
        used = np.flatnonzero(np.bincount(index, minlength=len(targets)))
        if len(used) < len(targets):
            targets = [targets[place] for place in used.tolist()]
            index = np.searchsorted(used, index).astype(np.int32)
        fields: dict[tuple[str, str], int] = {}
        field_of = [fields.setdefault((measurement, field), len(fields)) for measurement, _, field in targets]
        keys = [series for _, series, _ in targets]
        named = [SampledField(*field) for field in fields]
        return Samples(keys, named, index, np.array(field_of, np.int32)[index], time_ns, values.view(np.int64))

    @property
    def rows(self) -> int:
        """The number of points. A point with several fields consists of several samples (field values)."""
        return len(self.key_of) if self.begins is None else int(np.count_nonzero(self.begins))

    @staticmethod
    def of_tables(tables: Iterable[Points]) -> Samples:
        """Convert ``Points`` tables to samples, discarding any per-row versions."""
        keys: list[bytes] = []
        fields: dict[SampledField, int] = {}
        parts: list[tuple[Any, ...]] = []
        texts, text_count = [NO_TEXTS], 0
        for table in tables:
            words: Int64s = np.empty((len(table), len(table.fields)), np.int64)
            there: Bools = np.ones(words.shape, np.bool_)
            places = []
            for place, (key, column) in enumerate(table.fields.items()):
                places.append(fields.setdefault(SampledField(table.measurement, key, column.type), len(fields)))
                if column.valid is not None:
                    there[:, place] = column.valid
                    column = column.take(np.flatnonzero(column.valid))
                found, own_texts = words_of(column)
                words[there[:, place], place] = found + text_count if len(own_texts) else found
                texts.append(own_texts)
                text_count += len(own_texts)
            rows, place_of = np.nonzero(there)
            key_of = table.series_index[rows] + len(keys)
            begins = np.diff(rows, prepend=-1) > 0
            parts.append((key_of, np.array(places)[place_of], table.time_ns[rows], words[there], begins))
            keys += table.series
        key_of, field_of, time_ns, all_words, begins = map(np.concatenate, zip(*parts, strict=True))
        places_of = key_of.astype(np.int32), field_of.astype(np.int32)
        return Samples(keys, list(fields), *places_of, time_ns, all_words, pa.concat_arrays(texts), begins)

    @staticmethod
    def concat(parts: Sequence[Samples]) -> Samples:
        """Concatenate one or more tables in the given order. A field key must have the same type in all of them."""
        keys: list[bytes] = []
        fields: dict[SampledField, int] = {}
        columns: list[tuple[Any, ...]] = []
        for part in parts:
            places = np.array([fields.setdefault(field, len(fields)) for field in part.fields], np.int32)
            begins = np.ones(len(part.words), np.bool_) if part.begins is None else part.begins
            columns.append((part.key_of + np.int32(len(keys)), places[part.field_of], part.time_ns, part.words, begins))
            keys += part.keys
        key_of, field_of, time_ns, words, begins = map(np.concatenate, zip(*columns, strict=True))
        has_begins = any(part.begins is not None for part in parts)
        texts = join_texts(parts, words)
        return Samples(keys, list(fields), key_of, field_of, time_ns, words, texts, begins if has_begins else None)

    def select(self, samples: Int64s) -> Samples:
        """Return the samples at the given indices, in that order. The selection must not split a point."""
        (found,) = self._cut(samples, np.array([0, len(samples)]))
        return found

    def divide(self, part_of: Int64s) -> Iterator[tuple[int, Samples]]:
        """Partition the samples and return an iterator of (partition number, samples) pairs.

        ``part_of`` holds the partition of each sample and must be equal for all samples of a point. Partitions may be
        as small as a few samples, so they are all computed in one vectorised pass.
        """
        order = np.argsort(part_of, kind="stable")
        numbers = part_of[order]
        starts = np.flatnonzero(np.diff(numbers, prepend=-1))
        return zip(numbers[starts].tolist(), self._cut(order, np.append(starts, len(order))), strict=True)

    def _cut(self, samples: Int64s, bounds: Int64s) -> Iterator[Samples]:
        """Yield the samples at the given indices as several ``Samples`` tables, split at the offsets in ``bounds``."""
        part_of = np.repeat(np.arange(len(bounds) - 1), np.diff(bounds))
        keys, key_bounds, key_of = _renumber_by_partition(self.key_of[samples], part_of, len(bounds) - 1)
        fields, field_bounds, field_of = _renumber_by_partition(self.field_of[samples], part_of, len(bounds) - 1)
        times, words = self.time_ns[samples], self.words[samples]
        begins = None if self.begins is None else self.begins[samples]
        is_text = np.array([field.type is FieldType.STRING for field in self.fields], np.bool_)
        text_at = np.flatnonzero(is_text[self.field_of[samples]]) if len(self.texts) else samples[:0]
        text_bounds = text_at.searchsorted(bounds).tolist()
        for part, (start, stop) in enumerate(pairwise(bounds.tolist())):
            # Copy the slices, because a view would keep the memory of all partitions alive.
            own_words, texts = words[start:stop].copy(), NO_TEXTS
            at = text_at[text_bounds[part] : text_bounds[part + 1]] - start
            if len(at):
                texts = self.texts.take(pa.array(own_words[at]))
                own_words[at] = np.arange(len(at))
            yield Samples(
                [self.keys[place] for place in keys[key_bounds[part] : key_bounds[part + 1]]],
                [self.fields[place] for place in fields[field_bounds[part] : field_bounds[part + 1]]],
                key_of[start:stop],
                field_of[start:stop],
                times[start:stop].copy(),
                own_words,
                texts,
                None if begins is None else begins[start:stop],
            )

    def without(self, marked: Bools) -> Samples:
        """Return the samples, excluding every point that contains a sample marked in the mask."""
        kept = ~marked
        if self.begins is not None:
            point_of = np.cumsum(self.begins) - 1
            kept = (np.bincount(point_of[marked], minlength=self.rows) == 0)[point_of]
        return self if kept.all() else self.select(np.flatnonzero(kept))

    def with_fields(self, fields: Sequence[SampledField]) -> Samples:
        """Return the same samples with ``fields`` replacing the field descriptions."""
        columns = self.key_of, self.field_of, self.time_ns, self.words, self.texts, self.begins
        return Samples(self.keys, fields, *columns)

    def counts(self) -> Iterator[tuple[str, int]]:
        """Return (measurement, point count) pairs. A measurement may appear more than once."""
        field_of = self.field_of if self.begins is None else self.field_of[self.begins]
        counts = np.bincount(field_of, minlength=len(self.fields)).tolist()
        return ((field.measurement, count) for field, count in zip(self.fields, counts, strict=True) if count)

    def __bool__(self) -> bool:
        return len(self.key_of) > 0

    def __len__(self) -> int:
        return len(self.tables())

    @overload
    def __getitem__(self, index: int) -> Points: ...
    @overload
    def __getitem__(self, index: slice) -> list[Points]: ...
    def __getitem__(self, index: int | slice) -> Points | list[Points]:
        return self.tables()[index]

    def __iter__(self) -> Iterator[Points]:
        return iter(self.tables())

    def tables(self) -> list[Points]:
        """Return the samples as per-measurement ``Points`` tables. The conversion is cached."""
        if self._tables is None:
            self._tables = _tables_of(self)
        return self._tables


def join_texts(parts: Sequence[Samples], words: Int64s) -> Any:
    """Concatenate the strings of several tables, and renumber them in ``words``, the tables' concatenated words."""
    texts, start, count = [], 0, 0
    for part in parts:
        if len(part.texts):
            if count:
                shifts = np.array([count * (field.type is FieldType.STRING) for field in part.fields], np.int64)
                words[start : start + len(part.words)] += shifts.take(part.field_of)
            texts.append(part.texts)
            count += len(part.texts)
        start += len(part.words)
    return pa.concat_arrays(texts) if texts else NO_TEXTS


def _renumber_by_partition(places: Int32s, part_of: Int64s, parts: int) -> tuple[list[int], list[int], Int32s]:
    """Renumber the series or field indices of samples separately for each partition of a write.

    Return the indices that the partitions use (concatenated), the boundaries of each partition in that list, and each
    sample's new index within its partition.
    """
    size = int(places.max(initial=0)) + 1
    used, index = np.unique(part_of * size + places, return_inverse=True)
    bounds = used.searchsorted(np.arange(parts + 1) * size)
    return (used % size).tolist(), bounds.tolist(), (index - bounds[part_of]).astype(np.int32)


def _tables_of(samples: Samples) -> list[Points]:
    count = len(samples.key_of)
    firsts: Int64s = np.arange(count) if samples.begins is None else np.flatnonzero(samples.begins)
    ends = np.append(firsts, count)[1:]
    field_of = samples.field_of.astype(np.int32, copy=False)
    bounds = (field_of.itemsize * firsts).tolist(), (field_of.itemsize * ends).tolist()
    places = field_of.tobytes()
    by_fields: dict[bytes, list[int]] = {}
    for point, (start, end) in enumerate(zip(*bounds, strict=True)):
        by_fields.setdefault(places[start:end], []).append(point)
    by_measurement: dict[str, list[tuple[list[SampledField], Int64s]]] = {}
    for held, points in by_fields.items():
        fields = [samples.fields[place] for place in np.frombuffer(held, np.int32).tolist()]
        by_measurement.setdefault(fields[0].measurement, []).append((fields, np.array(points, np.int64)))
    numbers = {key: number for number, key in enumerate(dict.fromkeys(samples.keys))}
    keys = list(numbers)
    key_of = np.array([numbers[key] for key in samples.keys], np.int32)[samples.key_of[firsts]]
    tables: list[Points] = []
    for measurement, parts in by_measurement.items():
        rows = np.sort(np.concatenate([points for _, points in parts]))
        series, series_index = used_series(keys, key_of[rows])
        tables += points_of(
            measurement,
            series,
            [
                _part(samples, fields, firsts[points], rows.searchsorted(points), series_index)
                for fields, points in parts
            ],
        )
    return tables


def _part(samples: Samples, fields: Sequence[SampledField], at: Int64s, rows: Int64s, series_index: Int32s) -> Part:
    """Convert the samples of points that have the same fields into columns (a ``Part``).

    ``at`` holds the index of each point's first sample, and ``rows`` each point's row number in the measurement.
    """
    columns = {
        field.key: column_of(field.type, samples.words[at + place], samples.texts) for place, field in enumerate(fields)
    }
    return Part(rows, series_index[rows], samples.time_ns[at], columns)


def are_small(columns: int, values: int, bodies: int = 1) -> bool:
    """Return True if a write with this many columns and values is faster to process as ``Samples``.

    ``bodies`` is the number of request bodies that were parsed together. The threshold scales with it, up to a limit,
    so that a few bodies get the same representation together as they would separately.
    """
    return columns >= _MIN_COLUMNS and values <= _MAX_VALUES_PER_COLUMN * columns * min(bodies, _MAX_BODIES)
