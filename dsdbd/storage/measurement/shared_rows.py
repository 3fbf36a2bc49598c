"""SharedRows: the rows of one measurement in a shared segment."""

from __future__ import annotations

import weakref
from collections.abc import Container, Mapping, Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType, add_type
from dsdbd.model.scan import Extent, MeasurementSummary
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.measurement.head_table import in_portions
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.segment.shared_segment import SharedSegment

SHARED_NUMBERS = (0, 0)
"""Stands for all shared segments where tombstones list files; the numbers of other segments begin at 1."""

_ONLY_SERIES: Int64s = np.zeros(1, dtype=np.int64)


class SharedRows:
    """Rows of a measurement in ``file``; made when the measurement is read.

    ``rows``: at most so many. ``measurement``, ``min_ns``, ``max_ns``, ``fields``: as of a segment.
    """

    __slots__ = ("_blocks", "_columns", "fields", "file", "max_ns", "measurement", "min_ns", "rows")

    def __init__(self, file: SharedSegment, measurement: str, columns: Mapping[int, slice], numbers: FieldNumbers):
        """``columns``: places of the columns of each field, at least one, by its number."""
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
        """The rows of a measurement in a file; None where it has none."""
        columns = {number: places for number in numbers.of(measurement) if (places := file.columns_of(number))}
        return SharedRows(file, measurement, columns, numbers) if columns else None

    def newest_version(self) -> int:
        """Greatest version of a row."""
        return max(int(self.file.bounds.newest[places].max()) for _, places in self._columns)

    def series(self) -> Int64s:
        """Numbers of the series."""
        return np.unique(np.concatenate([self.file.series[places] for _, places in self._columns]))

    def rows_of(self, fields: Container[str] | None = None) -> list[Rows]:
        """The rows of each field by series and time; ``fields``: only these. Raises CorruptData, OSError."""
        found = []
        for field, places in self._columns:
            if fields is None or field.key in fields:
                start, stop = self.file.starts[places.start], self.file.starts[places.stop]
                found.append(self.file.read(int(start), int(stop)).rows(field.key))
        return found

    def blocks(self) -> list[MemoryBlock]:
        """The rows as blocks, the same ones as long as a reader has them. Raises CorruptData, OSError."""
        known = [block for one in self._blocks if (block := one()) is not None]
        if known and len(known) == len(self._blocks):
            return known
        found = [MemoryBlock.from_unsorted(rows) for rows in in_portions(self.rows_of())]
        self._blocks = [weakref.ref(block) for block in found]
        return found


def summary_of_shared(
    name: str, catalog: SeriesCatalog, shards: Sequence[Sequence[SharedSegment]]
) -> MeasurementSummary:
    """What shards have of a measurement in their shared segments, without an object for each."""
    numbers = [(number, catalog.fields.field(number)) for number in reversed(catalog.fields.of(name))]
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
                        series.append(file.series[places])
        if held:
            extents.append(Extent(rows, min(times), max(times)))
            for key, kind in held.items():
                add_type(types, key, kind)
    if not types:
        return MeasurementSummary({}, frozenset(), ())
    known = np.unique(np.concatenate(series)) if series else _ONLY_SERIES
    return MeasurementSummary(types, frozenset(entry.tag_keys(known)), tuple(extents))
