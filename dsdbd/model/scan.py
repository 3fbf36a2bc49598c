"""Scan: what a query asks of a shard, and the answer: series with tags as columns, and pieces of sorted rows."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from types import MappingProxyType
from typing import Any, NamedTuple, overload

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.series import Series, parse_key
from dsdbd.model.string_dictionary import StringDictionary

_FEW = 64
"""Up to so many series are handled without Arrow, whose calls would take longer."""
_MARK_STEP = 1 << 16
"""After this many series, all values of a tag that has few of them have usually been seen."""


class TagColumn(msgspec.Struct, frozen=True):
    """One tag of n series: ``codes`` int32[n] are positions in ``values``, -1 where a series does not have the tag.

    ``values`` are distinct and never empty; some may be of no series in the set. Where there may be many they are a
    ``StringDictionary``.
    """

    codes: Int32s
    values: Sequence[str]

    def to_arrow(self) -> Any:
        """The tag of each series, an Arrow ``large_string`` array, null where the series does not have it."""
        absent = self.codes < 0
        mask = absent if absent.any() else None
        return StringDictionary.of(self.values).array.take(pa.array(self.codes, mask=mask))

    def distinct(self) -> Any:
        """The values in use in no particular order, an Arrow ``large_string`` array; a list for few series."""
        if len(self.codes) <= _FEW:
            return [self.values[code] for code in dict.fromkeys(self.codes.tolist()) if code >= 0]
        marks = np.zeros(len(self.values) + 1, dtype=np.bool_)
        for start in range(0, len(self.codes), _MARK_STEP):
            marks[self.codes[start : start + _MARK_STEP]] = True  # -1 marks the last one
            if len(marks) <= _MARK_STEP and marks[:-1].all():
                break
        return StringDictionary.of(self.values).take(np.flatnonzero(marks[:-1]))


class TagColumns(Mapping[str, TagColumn]):
    """Tags of some series, each a column that is made when somebody asks for it."""

    @abstractmethod
    def present(self, name: str) -> TagColumn:
        """One tag, only of the series that have it: thousands of series may each have a tag key of their own."""


class KeyColumn(Sequence[bytes]):
    """Canonical series keys that are built on demand, many at a time."""

    @overload
    def __getitem__(self, index: int) -> bytes: ...
    @overload
    def __getitem__(self, index: slice) -> list[bytes]: ...
    def __getitem__(self, index: int | slice) -> bytes | list[bytes]:
        if isinstance(index, slice):
            return [self.key(number) for number in range(*index.indices(len(self)))]
        number = index + len(self) if index < 0 else index
        if not 0 <= number < len(self):
            raise IndexError(index)
        return self.key(number)

    @abstractmethod
    def key(self, number: int) -> bytes:
        """The key of one series, by its number."""

    @abstractmethod
    def array(self, numbers: Int64s) -> Any:
        """Keys of some series as an Arrow ``large_string`` array."""

    @abstractmethod
    def in_order(self, numbers: Int64s) -> Int64s:
        """The same numbers ordered by their keys."""


class SeriesSet(msgspec.Struct, frozen=True):
    """n distinct series of one measurement, in no particular order.

    ``all_keys[numbers[i]]`` is the canonical key of series i; ``numbers`` is int64[n]. ``tags`` holds every tag key
    that a series of the set may have.

    ``of_many``: for series of several measurements the names of these, sorted, and int32[n] the position of each
    series' one. ``measurement`` is empty then.
    """

    measurement: str
    all_keys: Sequence[bytes]
    numbers: Int64s
    tags: Mapping[str, TagColumn]
    of_many: tuple[list[str], Int32s] | None = None

    def __len__(self) -> int:
        return len(self.numbers)

    def series_keys(self) -> list[bytes]:
        """The canonical keys."""
        keys = self.all_keys
        if isinstance(keys, KeyColumn) and len(self) > _FEW:
            found: list[bytes] = self.key_array().cast(pa.large_binary()).to_pylist()
            return found
        return [keys[number] for number in self.numbers.tolist()]

    def distinct_keys(self) -> Any:
        """The canonical keys as texts, an Arrow ``large_string`` array; a list for few series."""
        if len(self) <= _FEW:
            return [self.all_keys[number].decode() for number in self.numbers.tolist()]
        return self.key_array()

    def key_array(self) -> Any:
        """The canonical keys as an Arrow ``large_string`` array."""
        if isinstance(self.all_keys, KeyColumn):
            return self.all_keys.array(self.numbers)
        return pa.array(self.series_keys(), pa.large_binary()).cast(pa.large_string())

    def first_keys(self, count: int) -> Any:
        """The first ``count`` keys in their order, as an Arrow ``large_string`` array."""
        if isinstance(self.all_keys, KeyColumn):
            return self.all_keys.array(self.all_keys.in_order(self.numbers)[:count])
        keys = self.key_array()
        return keys.take(pc.sort_indices(keys)[:count])

    def present(self, tag_key: str) -> TagColumn:
        """One tag, only of the series that have it, in no particular order."""
        if isinstance(self.tags, TagColumns):
            return self.tags.present(tag_key)
        column = self.tags[tag_key]
        if column.codes.min(initial=0) >= 0:
            return column
        return TagColumn(column.codes[column.codes >= 0], column.values)

    def texts(self, tag_key: str) -> list[str]:
        """Each series' value of a tag, empty where it has none."""
        column = self.tags.get(tag_key)
        if column is None:
            return [""] * len(self)
        values = column.values
        if isinstance(values, StringDictionary) and len(self) > _FEW:
            texts: list[str] = pc.fill_null(column.to_arrow(), "").to_pylist()
            return texts
        return [values[code] if code >= 0 else "" for code in column.codes.tolist()]

    @staticmethod
    def of(measurement: str, series: Sequence[Series]) -> SeriesSet:
        """The set of some series, for small sets and tests; an index makes sets from its own columns."""
        tags = {}
        for tag_key in sorted({name for one in series for name, _ in one.tags}):
            places: dict[str, int] = {}
            codes = [places.setdefault(text, len(places)) if (text := one.tag(tag_key)) else -1 for one in series]
            tags[tag_key] = TagColumn(np.array(codes, dtype=np.int32), tuple(places))
        keys = [one.key() for one in series]
        return SeriesSet(measurement, keys, np.arange(len(keys), dtype=np.int64), tags)

    def parsed(self) -> list[Series]:
        """The series one by one, parsed from their keys."""
        return [parse_key(key) for key in self.series_keys()]


def runs_of(mask: Bools, run_starts: Int64s) -> tuple[Int64s, Int64s]:
    """The runs that have a row whose mask is True, and where each of them begins among these rows."""
    counts = np.add.reduceat(mask, run_starts, dtype=np.int64)
    runs = np.flatnonzero(counts)
    return runs, (np.cumsum(counts) - counts)[runs]


class Piece(msgspec.Struct, frozen=True):
    """Some rows of a scan, sorted by run, and by time within a run.

    ``series``: shared by all pieces of one scan. ``run_series``: int32[r], position in ``series`` of each run.
    ``run_starts``: int64[r], first row of each run; every run has at least one row. ``time_ns``: int64[n].
    ``fields``: field key to a Column of n rows. A scan gives each (series, time) once; a series may have runs in
    several pieces, of any times.
    """

    series: SeriesSet
    run_series: Int32s
    run_starts: Int64s
    time_ns: Int64s
    fields: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.time_ns)

    def run_lengths(self) -> Int64s:
        """Rows of each run, int64[r]."""
        return np.diff(np.append(self.run_starts, len(self.time_ns)))

    def where(self, mask: Bools) -> Piece:
        """The rows whose mask is True, of which there must be some."""
        rows = np.flatnonzero(mask)
        if len(rows) == len(mask):
            return self
        runs, starts = runs_of(mask, self.run_starts)
        fields = {key: column.take(rows) for key, column in self.fields.items()}
        return Piece(self.series, self.run_series[runs], starts, self.time_ns[rows], fields)

    def spread(self, per_series: Int32s) -> Int32s:
        """Repeat a value per series of the set for each row."""
        return np.repeat(per_series[self.run_series], self.run_lengths())


class Edge(msgspec.Struct, frozen=True):
    """Limit of a scan, as a hint: only the ``count`` oldest (or ``newest``) rows of each series are needed."""

    count: int
    newest: bool


class ScanRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Request for rows of one measurement: of series that match ``predicate``, within inclusive times.

    Only rows with a value in one of ``fields`` are given, all rows when it is empty or with ``every_row``. Fields that
    the shard does not have are left out of the result.
    """

    measurement: str
    predicate: TagPredicate
    min_ns: int
    max_ns: int
    fields: Sequence[str]
    edge: Edge | None = None
    every_row: bool = False

    @property
    def only_with_values(self) -> bool:
        """Whether rows without a value in ``fields`` are left out."""
        return bool(self.fields) and not self.every_row


class ManyRequest(msgspec.Struct, frozen=True, kw_only=True):
    """Request for rows of many measurements: of series that match ``predicate``, within inclusive times.

    ``types``: of the fields to read, by name; a value that does not convert into the type is missing. Only rows with a
    value are given. ``edge``: as in ``ScanRequest``, where one field is read. ``any_type``: fields whose values of
    other types are returned as well, in pieces of their own.
    """

    measurements: Sequence[str]
    types: Mapping[str, FieldType]
    predicate: TagPredicate
    min_ns: int
    max_ns: int
    edge: Edge | None = None
    any_type: AbstractSet[str] = frozenset()


class Extent(msgspec.Struct, frozen=True):
    """Upper bound of a measurement's content in a shard: it has no more rows, and none outside these times."""

    rows: int
    min_ns: int
    max_ns: int


class MeasurementSummary(NamedTuple):
    """What one or several shards have of a measurement; no caller may change ``fields`` or ``tags``.

    ``fields``: with their types, none without any row. ``tags``: tag keys. ``extents``: estimate number and times of
    the rows. ``changed``: of the fields with values of several types, by name, the keys of these and their types.
    """

    fields: Mapping[str, FieldType]
    tags: AbstractSet[str]
    extents: tuple[Extent, ...]
    changed: Mapping[str, Mapping[str, FieldType]] = MappingProxyType({})
