"""The scan interface between queries and shards: requests, series sets and chunks of sorted rows."""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Mapping, Sequence
from collections.abc import Set as AbstractSet
from types import MappingProxyType
from typing import Any, NamedTuple, TypeVar, overload

import msgspec
import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column, Int32s, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import TagPredicate
from dsdbd.model.series import Series, parse_key
from dsdbd.model.string_dictionary import StringDictionary

_MAX_SERIES_WITHOUT_ARROW = 64
"""The maximum number of series to process in plain Python, which is faster than calling Arrow for small sets."""
_SERIES_PER_STEP = 1 << 16
"""The number of series to examine per step when collecting distinct tag values.

One step usually finds all values of a low-cardinality tag.
"""


class TagColumn(msgspec.Struct, frozen=True):
    """The dictionary-encoded values of one tag for a set of series.

    ``codes`` (int32) holds each series' index into ``values``, or -1 if the series does not have the tag. ``values``
    holds distinct, non-empty strings, some of which may be unused. A potentially large dictionary is a
    ``StringDictionary``.
    """

    codes: Int32s
    values: Sequence[str]

    def to_arrow(self) -> Any:
        """Return each series' tag value as an Arrow ``large_string`` array, with null if the tag is absent."""
        absent = self.codes < 0
        mask = absent if absent.any() else None
        return StringDictionary.of(self.values).array.take(pa.array(self.codes, mask=mask))

    def distinct(self) -> Any:
        """Return the tag values in use, unordered, as an Arrow ``large_string`` array (a list for small sets)."""
        if len(self.codes) <= _MAX_SERIES_WITHOUT_ARROW:
            return [self.values[code] for code in dict.fromkeys(self.codes.tolist()) if code >= 0]
        marks = np.zeros(len(self.values) + 1, dtype=np.bool_)
        for start in range(0, len(self.codes), _SERIES_PER_STEP):
            marks[self.codes[start : start + _SERIES_PER_STEP]] = True  # -1 sets the extra last entry
            if len(marks) <= _SERIES_PER_STEP and marks[:-1].all():
                break
        return StringDictionary.of(self.values).take(np.flatnonzero(marks[:-1]))


class TagColumns(Mapping[str, TagColumn]):
    """A mapping from tag key to ``TagColumn`` that builds each column on demand."""

    @abstractmethod
    def present(self, name: str) -> TagColumn:
        """Return a tag's column for only those series that have the tag.

        This keeps the cost low when thousands of series each have a different tag key.
        """


class KeyColumn(Sequence[bytes]):
    """A sequence of canonical series keys that are built on demand, in bulk if possible."""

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

    def take(self, numbers: Int64s) -> list[bytes]:
        """Return the series keys at the given indices."""
        if len(numbers) <= _MAX_SERIES_WITHOUT_ARROW:
            return list(map(self.key, numbers.tolist()))
        found: list[bytes] = self.array(numbers).cast(pa.large_binary()).to_pylist()
        return found

    @abstractmethod
    def key(self, number: int) -> bytes:
        """Return the series key at the given index."""

    @abstractmethod
    def array(self, numbers: Int64s) -> Any:
        """Return the keys of the series with the given indices as an Arrow ``large_string`` array."""

    @abstractmethod
    def in_order(self, numbers: Int64s) -> Int64s:
        """Return the given series indices sorted by series key."""


class SeriesSet(msgspec.Struct, frozen=True):
    """An unordered set of distinct series, normally of one measurement.

    ``all_keys[numbers[i]]`` is the canonical key of series i. ``tags`` has a column for every tag key that a series in
    the set may have.

    If the set spans several measurements, ``measurement`` is empty and ``of_many`` holds the sorted measurement names
    and each series' int32 index into those names.
    """

    measurement: str
    all_keys: Sequence[bytes]
    numbers: Int64s
    tags: Mapping[str, TagColumn]
    of_many: tuple[list[str], Int32s] | None = None
    groupings: dict[tuple[str, ...], Any] | None = None
    """If many queries share the set, the place where they keep its GROUP BY groups by tag keys."""

    def __len__(self) -> int:
        return len(self.numbers)

    def series_keys(self) -> list[bytes]:
        """Return the canonical key of each series as a list of bytes."""
        keys = self.all_keys
        if isinstance(keys, KeyColumn):
            return keys.take(self.numbers)
        return [keys[number] for number in self.numbers.tolist()]

    def distinct_keys(self) -> Any:
        """Return the series keys as an Arrow ``large_string`` array, or as a list of strings if there are few."""
        if len(self) <= _MAX_SERIES_WITHOUT_ARROW:
            return [self.all_keys[number].decode() for number in self.numbers.tolist()]
        return self.key_array()

    def key_array(self) -> Any:
        """Return the series keys as an Arrow ``large_string`` array."""
        if isinstance(self.all_keys, KeyColumn):
            return self.all_keys.array(self.numbers)
        return pa.array(self.series_keys(), pa.large_binary()).cast(pa.large_string())

    def first_keys(self, count: int) -> Any:
        """Return the first ``count`` series keys in sorted order, as an Arrow ``large_string`` array."""
        if isinstance(self.all_keys, KeyColumn):
            return self.all_keys.array(self.all_keys.in_order(self.numbers)[:count])
        keys = self.key_array()
        return keys.take(pc.sort_indices(keys)[:count])

    def present(self, tag_key: str) -> TagColumn:
        """Return a tag's column for only those series that have the tag, in no particular order."""
        if isinstance(self.tags, TagColumns):
            return self.tags.present(tag_key)
        column = self.tags[tag_key]
        if column.codes.min(initial=0) >= 0:
            return column
        return TagColumn(column.codes[column.codes >= 0], column.values)

    def texts(self, tag_key: str) -> list[str]:
        """Return each series' value for a tag, or an empty string if the series does not have the tag."""
        column = self.tags.get(tag_key)
        if column is None:
            return [""] * len(self)
        values = column.values
        if isinstance(values, StringDictionary) and len(self) > _MAX_SERIES_WITHOUT_ARROW:
            texts: list[str] = pc.fill_null(column.to_arrow(), "").to_pylist()
            return texts
        return [values[code] if code >= 0 else "" for code in column.codes.tolist()]

    @staticmethod
    def of(measurement: str, series: Sequence[Series]) -> SeriesSet:
        """Build a series set from ``Series`` objects, for tests and small inputs. Series indexes do not use this."""
        tags = {}
        for tag_key in sorted({name for one in series for name, _ in one.tags}):
            places: dict[str, int] = {}
            codes = [places.setdefault(text, len(places)) if (text := one.tag(tag_key)) else -1 for one in series]
            tags[tag_key] = TagColumn(np.array(codes, dtype=np.int32), tuple(places))
        keys = [one.key() for one in series]
        return SeriesSet(measurement, keys, np.arange(len(keys), dtype=np.int64), tags)

    def parsed(self) -> list[Series]:
        """Parse the series keys into a list of ``Series``."""
        return [parse_key(key) for key in self.series_keys()]


def runs_of(mask: Bools, run_starts: Int64s) -> tuple[Int64s, Int64s]:
    """Return the runs (consecutive rows of one series) that keep a row under ``mask``, and their new offsets."""
    counts = np.add.reduceat(mask, run_starts, dtype=np.int64)
    runs = np.flatnonzero(counts)
    return runs, (np.cumsum(counts) - counts)[runs]


class ScanChunk(msgspec.Struct, frozen=True):
    """A chunk of the rows returned by a scan, organised in runs: consecutive rows of one series, sorted by time.

    A scan returns each (series, timestamp) pair once. A series may have runs in several chunks, in any time order.

    Attributes:
        series: The series set, which all chunks of a scan share.
        run_series: For each run, the index of its series in ``series`` (int32).
        run_starts: For each run, the index of its first row (int64). No run is empty.
        time_ns: The timestamp of each row (int64).
        fields: The column for each field key.
    """

    series: SeriesSet
    run_series: Int32s
    run_starts: Int64s
    time_ns: Int64s
    fields: Mapping[str, Column]

    def __len__(self) -> int:
        return len(self.time_ns)

    def run_lengths(self) -> Int64s:
        """Return the length of each run, which is a group of consecutive rows of one series."""
        return np.diff(np.append(self.run_starts, len(self.time_ns)))

    def where(self, mask: Bools) -> ScanChunk:
        """Return the rows for which ``mask`` is True. The mask must select at least one row."""
        rows = np.flatnonzero(mask)
        if len(rows) == len(mask):
            return self
        runs, starts = runs_of(mask, self.run_starts)
        fields = {key: column.take(rows) for key, column in self.fields.items()}
        return ScanChunk(self.series, self.run_series[runs], starts, self.time_ns[rows], fields)

    def spread(self, per_series: Int32s) -> Int32s:
        """Expand an array with one value per series into an array with one value per row."""
        return np.repeat(per_series[self.run_series], self.run_lengths())


class Edge(msgspec.Struct, frozen=True):
    """A hint that a scan only needs the ``count`` oldest rows of each series, or the newest if ``newest`` is set."""

    count: int
    newest: bool


class ScanRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for the rows of one measurement whose series match ``predicate``, in an inclusive time range.

    Only rows with a value in at least one of ``fields`` are returned, unless ``fields`` is empty or ``every_row`` is
    set. Fields that the shard does not have are omitted from the result.

    A chunk has one type for each field. If a row has several, only the first is returned, unless ``every_type`` is set.
    The other values are then in additional columns, which are named by ``field_type.hidden_key``.

    ``whole_runs`` is a hint that the runs of a series should not interleave in time, even if that needs a merge.
    """

    measurement: str
    predicate: TagPredicate
    min_ns: int
    max_ns: int
    fields: Sequence[str]
    edge: Edge | None = None
    every_row: bool = False
    every_type: bool = False
    whole_runs: bool = False

    @property
    def only_with_values(self) -> bool:
        """True if rows without a value in any of ``fields`` are omitted."""
        return bool(self.fields) and not self.every_row


class MultiScanRequest(msgspec.Struct, frozen=True, kw_only=True):
    """A request for the rows of many measurements whose series match ``predicate``, in an inclusive time range.

    Only rows with at least one value are returned.

    Attributes:
        types: The type in which to read each field. A value that cannot be converted is treated as missing.
        edge: As in ``ScanRequest``. It applies only if a single field is read.
        any_type: The fields whose values of other types are also returned, in separate chunks.
    """

    measurements: Sequence[str]
    types: Mapping[str, FieldType]
    predicate: TagPredicate
    min_ns: int
    max_ns: int
    edge: Edge | None = None
    any_type: AbstractSet[str] = frozenset()


class Extent(msgspec.Struct, frozen=True):
    """An upper bound on the row count and time range of a measurement's data in a shard."""

    rows: int
    min_ns: int
    max_ns: int


class MeasurementSummary(NamedTuple):
    """The schema and estimated size of a measurement in one or more shards.

    Callers must not modify ``fields`` or ``tags``.

    Attributes:
        fields: The type of each field. Empty if the measurement has no rows.
        tags: The tag keys.
        extents: Estimates of the row counts and time ranges.
        changed: For each field that has values of several types, the type of each of its storage keys.
    """

    fields: Mapping[str, FieldType]
    tags: AbstractSet[str]
    extents: tuple[Extent, ...]
    changed: Mapping[str, Mapping[str, FieldType]] = MappingProxyType({})


_Request = TypeVar("_Request", ScanRequest, MultiScanRequest)


def until(request: _Request, max_ns: int | None) -> _Request:
    """Return a request without the rows after ``max_ns``, unless that is None. Its time range may be empty."""
    return request if max_ns is None or request.max_ns <= max_ns else msgspec.structs.replace(request, max_ns=max_ns)
