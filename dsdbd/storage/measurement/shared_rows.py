"""Access to one measurement's rows in a shared segment, the file that holds many small measurements."""

from __future__ import annotations

import weakref
from collections.abc import Container, Mapping, Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType, add_type
from dsdbd.model.scan import Extent, MeasurementSummary
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.rows import Rows, concat_rows, join_fields, series_starts
from dsdbd.storage.blocks.value_table import series_of
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.head_table import in_portions
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.storage.segment.shared_segment import SharedSegment

SHARED_NUMBERS = (0, 0)
"""The placeholder for all shared (multi-measurement) segments in the list of files that a tombstone affects.

Regular segment numbers start at 1.
"""

_ONLY_SERIES: Int64s = np.zeros(1, dtype=np.int64)
EMPTY_SUMMARY = MeasurementSummary({}, frozenset(), ())


class SharedRows:
    """The rows of one measurement in a shared segment, created on demand when the measurement is read.

    ``measurement``, ``min_ns``, ``max_ns`` and ``fields`` have the same meaning as in ``Segment``. ``rows`` is an upper
    bound on the row count.
    """

    __slots__ = ("_blocks", "_columns", "fields", "file", "max_ns", "measurement", "min_ns", "rows")

    def __init__(self, file: SharedSegment, measurement: str, columns: Mapping[int, slice], numbers: FieldNumbers):
        """Create a view of one measurement's rows in a segment that holds many small measurements.

        ``columns`` maps each field ID to its range of columns in the file (one per series), and must not be empty.
        """
        self.file = file
        self.measurement = measurement
        self._columns = [(numbers.field(number), places) for number, places in columns.items()]
        self.fields: Mapping[str, FieldType] = {field.key: field.type for field, _ in reversed(self._columns)}
        times = [time_ns for places in columns.values() for time_ns in file.times_of(places)]
        self.min_ns, self.max_ns = min(times), max(times)
        self.rows = sum(int(file.starts[places.stop] - file.starts[places.start]) for places in columns.values())
        self._blocks: list[weakref.ref[MemoryBlock]] = []

    @staticmethod
    def find(file: SharedSegment, measurement: str, numbers: FieldNumbers) -> SharedRows | None:
        """Return the rows of a measurement in a shared segment, or None if the segment has none."""
        columns = {number: places for number in numbers.of(measurement) if (places := file.columns_of(number))}
        return SharedRows(file, measurement, columns, numbers) if columns else None

    def newest_version(self) -> int:
        """Return the highest row version."""
        return max(int(self.file.bounds.newest[places].max()) for _, places in self._columns)

    def series(self) -> Int64s:
        """Return the distinct IDs of the series that have rows."""
        found = np.concatenate([series_of(self.file.columns[places]) for _, places in self._columns])
        return np.sort(found) if len(self._columns) == 1 else _distinct(found)

    def rows_of(self, fields: Container[str] | None = None, series: Int64s | None = None) -> list[Rows]:
        """Return one batch of rows per field, sorted by series and time. Raises CorruptData or OSError.

        If ``fields`` is given, only those fields are read. If the ascending IDs ``series`` are given, the rows of other
        series may be omitted.
        """
        found = []
        for field, places in self._columns:
            if fields is None or field.key in fields:
                first, end = (places.start, places.stop) if series is None else self._span(places, series)
                if first < end:
                    found.append(self.file.read_columns(first, end, field.key, field.type))
        return found

    def _span(self, places: slice, series: Int64s) -> tuple[int, int]:
        """Return the smallest range within the columns of a field that includes the given series."""
        stored = series_of(self.file.columns[places])
        if len(series) == 1:
            (wanted,) = (stored == series).nonzero()
        else:
            (wanted,) = (series.searchsorted(stored, "right") > series.searchsorted(stored)).nonzero()
        return (places.start + int(wanted[0]), places.start + int(wanted[-1]) + 1) if len(wanted) else (0, 0)

    def blocks(self) -> list[MemoryBlock]:
        """Return the rows as in-memory blocks, reusing blocks still held by a reader. Raises CorruptData or OSError."""
        known = [block for one in self._blocks if (block := one()) is not None]
        if known and len(known) == len(self._blocks):
            return known
        found = [MemoryBlock.from_unsorted(rows) for rows in in_portions(self.rows_of())]
        self._blocks = [weakref.ref(block) for block in found]
        return found


def _distinct(series: Int64s) -> Int64s:
    """Return the sorted distinct IDs. Sorting is several times faster than the hash table of ``np.unique``."""
    ordered = np.sort(series)
    return ordered[series_starts(ordered)]


def sorted_blocks(parts: Sequence[Rows]) -> list[MemoryBlock]:
    """Combine the results of ``SharedRows.rows_of``, oldest first, into a few blocks. Raises WouldBlock."""
    check_may_scan(sum(map(len, parts)) // 2)
    by_field: dict[tuple[str, FieldType], list[Rows]] = {}
    for part in parts:
        ((key, column),) = part.fields.items()
        by_field.setdefault((key, column.type), []).append(part)
    merged = []
    for (key, kind), some in by_field.items():
        rows = concat_rows(some, {key: kind})
        # Newer files usually have newer rows, so ordering the runs of each series is enough to sort the rows.
        starts = series_starts(rows.series)
        order = np.argsort(rows.series[starts], kind="stable")
        merged.append(rows.take(expand(starts[order], np.append(starts[1:], len(rows))[order])))
    may_join = 1 < len(merged) == len({key for key, _ in by_field})
    return [MemoryBlock.from_unsorted(rows) for rows in (join_fields(merged) if may_join else merged)]


def summary_of_shared(
    name: str, catalog: SeriesCatalog, shards: Sequence[Sequence[SharedSegment]]
) -> MeasurementSummary:
    """Summarize a measurement across the shared segments of several shards, without creating per-shard objects."""
    numbers = [(number, catalog.fields.field(number)) for number in reversed(catalog.fields.of(name))]
    if not numbers:
        return EMPTY_SUMMARY
    entry = catalog.entry(name)
    types: dict[str, FieldType] = {}
    extents, series = [], []
    for files in shards:
        rows, times = 0, list[int]()
        held: dict[str, FieldType] = {}
        for file in files:
            for number, field in numbers:
                places = file.columns_of(number)
                if places is not None:
                    held[field.key] = field.type
                    rows += int(file.starts[places.stop] - file.starts[places.start])
                    times += file.times_of(places)
                    if len(entry) > 1:
                        series.append(series_of(file.columns[places]))
        if held:
            extents.append(Extent(rows, min(times), max(times)))
            for key, kind in held.items():
                add_type(types, key, kind)
    if not types:
        return EMPTY_SUMMARY
    known = _distinct(np.concatenate(series)) if series else _ONLY_SERIES
    return MeasurementSummary(types, frozenset(entry.tag_keys(known)), tuple(extents))
