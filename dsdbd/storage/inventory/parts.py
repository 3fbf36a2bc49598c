"""The series table of a part, which is a dedicated segment, a shared segment or some unflushed rows.

A part never changes, so whatever is derived from its table needs no invalidation. Tables include deleted rows.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Container, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import fields_of, series_of
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.manifest.listing import SHARED_DIR
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.scan.run_selection import MAX_NS
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_format import ColumnTable
from dsdbd.storage.segment.shared_segment import SharedSegment


class SeriesTable(NamedTuple):
    """Arrays with an element for each run, which is some of the rows of one series or of one of its fields.

    ``measurement`` and ``series`` are IDs from the series catalog, or indexes into a ``FileSeries``. ``newest`` is an
    upper bound on the versions.
    """

    measurement: Int64s
    series: Int64s
    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s
    newest: Int64s

    @staticmethod
    def of_block(block: Segment | MemoryBlock, measurement: int, *, needs_version: bool = False) -> SeriesTable:
        """Return the table of an indexed block. With ``needs_version``, this may raise CorruptData or OSError."""
        runs, newest = block.runs(), block.newest_version() if needs_version else MAX_NS
        measurements, versions = np.full(len(runs.series), measurement), np.full(len(runs.series), newest)
        return SeriesTable(measurements, runs.series, runs.lengths, runs.first_ns, runs.last_ns, versions)

    @staticmethod
    def of_shared(file: SharedSegment, fields: FieldNumbers) -> SeriesTable:
        """Return the table of an indexed shared segment."""
        return SeriesTable(fields.measurements_of(fields_of(file.columns)), series_of(file.columns), *file.bounds)

    @staticmethod
    def of_rows(measurements: Int64s, series: Int64s, time_ns: Int64s, versions: Int64s) -> SeriesTable:
        """Return the table of unsorted rows or values, each of which is a run."""
        return SeriesTable(measurements, series, np.ones_like(series), time_ns, time_ns, versions)


class FileSeries:
    """The series of a file. ``measurements`` has an index into ``names`` for each of them.

    ``keys`` is an Arrow array of the series keys of a shared segment, and None for a dedicated segment.
    """

    def __init__(self, names: Sequence[str], measurements: Int64s, keys: Any, tags: TagTable | None = None) -> None:
        self.names, self.measurements, self.keys, self._tags = names, measurements, keys, tags

    @property
    def tags(self) -> TagTable:
        """The tags of each series, which are parsed on first use."""
        if self._tags is None:
            self._tags = TagTable().plus_keys(self.keys)
        return self._tags


class FileReader:
    """Reads the series tables of files without a series index.

    Successive shared segments with the same columns return the same ``FileSeries`` object. The tables of dedicated
    segments have only the tags that ``keys`` accepts, and a real ``newest`` only for the measurements in ``versioned``.
    """

    def __init__(self, versioned: Container[str] = (), keys: Callable[[str], bool] | None = None) -> None:
        self._versioned, self._keys = versioned, keys
        self._last: tuple[bytes, FileSeries, Int64s] | None = None
        """The digest of the last shared segment's names, its series, and the series of each column."""

    def read(self, path: Path) -> tuple[SeriesTable, FileSeries, int]:
        """Return the table of a file, its series, and its size in bytes. Raises CorruptData or OSError."""
        if path.parent.name == SHARED_DIR:
            return self._read_shared(SharedSegment(path, 0, 0))
        with contextlib.closing(Segment(path, 0, 0)) as segment:
            runs = segment.read_run_table(None if self._keys is None else set(filter(self._keys, segment.tags)))
            newest = segment.newest_version() if segment.measurement in self._versioned else MAX_NS
        count = len(runs.lengths)
        own, versions = np.broadcast_to(np.int64(0), count), np.broadcast_to(np.int64(newest), count)
        table = SeriesTable(own, np.arange(count), runs.lengths, runs.first_ns, runs.last_ns, versions)
        series = FileSeries([segment.measurement], own, None, TagTable().plus_columns(count, runs.tags))
        return table, series, segment.size_bytes

    def _read_shared(self, file: SharedSegment) -> tuple[SeriesTable, FileSeries, int]:
        digest = file.read_names(lambda table: table.digest)
        if self._last is None or self._last[0] != digest:
            names = file.read_names(ColumnTable.names)
            keys = pa.array(names.series, pa.large_binary())
            self._last = digest, FileSeries(names.measurements, names.series_measurement, keys), names.column_series
        _, series, of_columns = self._last
        return SeriesTable(series.measurements[of_columns], of_columns, *file.bounds), series, file.size_bytes
