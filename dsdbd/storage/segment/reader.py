"""Reads a segment, the Parquet file of one measurement, as a block of sorted rows.

docs/format/segment.md documents the format for external readers. Corruption raises CorruptFile, and the shard then
quarantines the file.
"""

from __future__ import annotations

import errno
import re
import zlib
from bisect import bisect_right
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TypeVar

import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import TagColumn
from dsdbd.storage.blocks.block import Decoded, Runs
from dsdbd.storage.blocks.row_ranges import coalesce, expand
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.segment.column_cache import ColumnCache, next_file_id
from dsdbd.storage.segment.columns import ColumnReader, open_reader, read_outline
from dsdbd.storage.segment.corruption import READ_ERRORS, raise_read_error
from dsdbd.storage.segment.format import (
    FIRST_FORMAT,
    METADATA_KEY,
    TIME,
    VERSION,
    RunTable,
    decode_footer,
    decode_runs,
    decode_some_tags,
)
from dsdbd.storage.segment.parquet.numeric_file import open_file

_ALLOCATION_SIZE_PATTERN = re.compile(r"\bsize (\d+)")
"""Extracts the requested allocation size from Arrow's out-of-memory message."""
_MAX_PLAUSIBLE_ALLOCATION_BYTES = 1 << 30
"""The largest plausible allocation when reading a segment is this value plus four times its decoded size.

A larger allocation indicates a corrupt length field.
"""
_T = TypeVar("_T")


class Segment:
    """An open segment file, which implements the ``Block`` interface.

    Attributes:
        low: The first file number that the segment covers.
        high: The last file number that the segment covers.
        tags: The tag keys that may occur in the segment's series.
        run_series: The series ID of each run, or None until the shard has indexed the result of ``read_tags``.
        pins: The number of readers that may still access the file. Guarded by the shard's lock.
        obsolete: Whether to delete the file once it is unpinned. Guarded by the shard's lock.
        modified_s: The file's modification time in Unix seconds.
    """

    is_in_memory = False

    def __init__(self, path: Path, low: int, high: int, cache: ColumnCache | None = None) -> None:
        """Open a segment and read its footer. Raises CorruptData or OSError."""
        self.path = path
        self.low = low
        self.high = high
        self.pins = 0
        self.lookup = self.live = None
        self.obsolete = False
        self._opened = False
        self.run_series: Int64s | None = None
        self._cache = ColumnCache(0, 1) if cache is None else cache
        self._id = next_file_id()
        self._run_table: RunTable | None = None
        self._newest: int | None = None
        self._starts: Int64s = np.empty(0, dtype=np.int64)
        try:
            self._reading(self._open)
            self._opened = True
        except BaseException:
            self.close()
            raise

    def _reading(self, work: Callable[[], _T]) -> _T:
        """Run a read, converting Arrow decoding errors and unreadable disk sectors to CorruptFile.

        Other OSErrors propagate unchanged. Running out of memory raises OSError, unless it happens while reading the
        footer or the allocation is so large that a length must be corrupt.
        """
        try:
            return work()
        except MemoryError as error:
            wanted = _ALLOCATION_SIZE_PATTERN.search(str(error))
            if not self._opened or (
                wanted and int(wanted[1]) > _MAX_PLAUSIBLE_ALLOCATION_BYTES + 4 * self.memory_bytes
            ):
                raise_read_error(error, "segment", self.path)
            raise OSError(errno.ENOMEM, "not enough memory to read the segment", str(self.path)) from error
        except READ_ERRORS as error:
            raise_read_error(error, "segment", self.path)

    def _open(self) -> None:
        outline, numeric = open_file(self.path, METADATA_KEY) or (read_outline(self.path, self._cache, self._id), None)
        about, sizes = decode_footer(outline.entry), outline.rows
        stat = self.path.stat()
        self.size_bytes, self.modified_s = stat.st_size, stat.st_mtime
        self.measurement = about.measurement
        self.unique = about.unique
        self._runs_at = about.runs
        groups = np.array(about.row_groups, dtype=np.int64).reshape(-1, 3)
        if len(groups) != len(sizes) or not sizes:
            raise CorruptData("corrupt footer: the number of row groups does not match the segment metadata")
        starts = np.concatenate([np.zeros(1, dtype=np.int64), np.cumsum(sizes, dtype=np.int64)])
        unit_ns = 1 if about.format == FIRST_FORMAT else 1000
        self._columns = ColumnReader(
            self.path, self._cache, self._id, starts, groups, nanos=about.nanos, numeric=numeric, unit_ns=unit_ns
        )
        self.rows = self._columns.bounds[-1]
        self.min_ns, self.max_ns = int(groups[:, 0].min()), int(groups[:, 1].max())
        self.tags: dict[str, str] = {}
        self._field_columns: dict[str, str] = {}
        self.fields: dict[str, FieldType] = {}
        nullable = set()
        for name, role, key in about.columns:
            if role == "tag":
                self.tags[key] = name
            elif role == "field":
                field_type, is_nullable = outline.columns[name]
                # Version 0.2.0 listed fields whose values were all deleted. Such a field must not hide a tag.
                if is_nullable and key in self.tags and self._is_all_null(name):
                    continue
                self._field_columns[key] = name
                self.fields[key] = field_type
                if is_nullable:
                    nullable.add(key)
        self.nullable_fields = frozenset(nullable)

    def _is_all_null(self, name: str) -> bool:
        masks = (self._columns.decode([name], [group])[name].valid for group in range(self.row_groups))
        return all(valid is not None and not valid.any() for valid in masks)

    @property
    def file_id(self) -> int:
        """The ID under which the segment's columns are stored in the column cache."""
        return self._id

    def close(self) -> None:
        """Evict the segment's cached columns and close its file. A later read reopens the file if it still exists."""
        self._cache.drop(self._id)

    def close_file(self) -> None:
        """Close the segment's file, but keep its cached columns."""
        self._cache.files.drop(self._id)

    @property
    def memory_bytes(self) -> int:
        """The approximate decoded size of all rows, in bytes."""
        return int(self._columns.sizes_bytes.sum())

    @property
    def group_bytes(self) -> int:
        """The decoded size of the largest row group, in bytes."""
        return int(self._columns.sizes_bytes.max())

    def newest_version(self) -> int:
        """Return the highest row version from the footer statistics, or the int64 maximum if they are missing.

        Raises CorruptData.
        """
        if self._newest is None:
            self._newest = self._reading(self._newest_version)
        return self._newest

    def _newest_version(self) -> int:
        reader = open_reader(self.path, self._cache, self._id)
        self._cache.files.put_back(self._id, reader)
        metadata = reader.metadata
        at = reader.schema_arrow.get_field_index(VERSION)
        known = [metadata.row_group(group).column(at).statistics for group in range(metadata.num_row_groups)]
        if any(one is None or not one.has_min_max for one in known):
            return (1 << 63) - 1
        return max(int(one.max) for one in known)

    # --- runs

    def read_tags(self) -> dict[str, TagColumn]:
        """Return the tag columns of the segment's series, with one entry per series. Raises CorruptData or OSError."""
        return dict(self._reading(lambda: self._table(with_tags=True)).tags)

    def read_some_tags(self, keys: Collection[str]) -> tuple[int, dict[str, TagColumn]]:
        """Return the segment's series count and the given tag columns, uncached. Raises CorruptData or OSError."""
        return self._reading(lambda: decode_some_tags(self._encoded_runs(), keys))

    def read_run_table(self, keys: Collection[str] | None = None) -> RunTable:
        """Return the list of the segment's series with all or some tags, uncached. Raises CorruptData or OSError."""
        return self._reading(lambda: self._read_table(keys))

    def _table(self, *, with_tags: bool = False) -> RunTable:
        """Return the list of the segment's series (the run table), reading it from the file if necessary.

        Its tags are discarded once the series are indexed.
        """
        known = self._run_table
        if known is None or (with_tags and len(known.tags) < len(self.tags)):
            known = self._read_table()
            # Assign the table last: other threads treat it as the signal that ``_starts`` is set.
            self._starts = np.cumsum(known.lengths) - known.lengths
            self._run_table = known
        return known

    def _encoded_runs(self) -> bytes:
        check_may_read()
        with self.path.open("rb") as file:
            file.seek(self._runs_at.offset)
            encoded = file.read(self._runs_at.size_bytes)
        if zlib.crc32(encoded) != self._runs_at.crc32:
            raise CorruptData("checksum mismatch in the series run table")
        return encoded

    def _read_table(self, keys: Collection[str] | None = None) -> RunTable:
        table = decode_runs(self._encoded_runs(), keys)
        if int(table.lengths.sum()) != self.rows or table.tags.keys() != set(self.tags if keys is None else keys):
            raise CorruptData("the series run table does not match the row count or tags in the footer")
        return table

    def number_series(self, numbers: Int64s) -> None:
        """Record the ID of each series in the segment, given in the order of ``read_tags``."""
        table = self._reading(self._table)
        assert len(numbers) == len(table.lengths), "every run must have a series ID"
        self.run_series = numbers
        self._run_table = RunTable(table.lengths, table.first_ns, table.last_ns, {})

    def runs(self) -> Runs:
        """Return the row range and time range of each series in the segment. Call ``number_series`` first."""
        assert self.run_series is not None, "the shard must index the segment's series first"
        table = self._reading(self._table)
        return Runs(self.run_series, self._starts, table.lengths, table.first_ns, table.last_ns)

    @property
    def run_starts(self) -> Int64s:
        """The first row of each series in the segment. Access can raise CorruptData or OSError."""
        self._reading(self._table)
        return self._starts

    @property
    def portions(self) -> Int64s:
        """The first row of each span of row groups that is decoded as one array."""
        return self._columns.starts[: -1 : self._columns.span_groups]

    @property
    def piece_rows(self) -> int:
        """The maximum number of rows to read at a time."""
        return self._columns.piece_rows

    # --- rows

    def prepare(self, starts: Int64s, stops: Int64s, fields: Sequence[str]) -> None:
        """Prefetch the timestamps and fields of the row ranges, plus versions if the segment has duplicate rows.

        Raises CorruptData or OSError.
        """
        names = [TIME, *(self._field_columns[key] for key in fields)] + ([] if self.unique else [VERSION])
        groups = self._columns.groups_of(starts, stops)
        self._reading(lambda: self._columns.load_missing(groups, names))

    def cache_column(self, column: str, first: int, stop: int) -> None:
        """Decode row groups ``first`` to ``stop`` (exclusive) of a column into the cache, if they exist.

        Raises CorruptData or OSError.
        """
        if column in (TIME, VERSION, *self._field_columns.values()) and 0 <= first < stop <= self.row_groups:
            self._reading(lambda: self._columns.load_missing(list(range(first, stop)), [column]))

    def times(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the nanosecond timestamps of the row ranges. Raises CorruptData or OSError."""
        values: Int64s = self._rows_of(TIME, starts, stops).values
        return values

    def narrow(self, start: int, stop: int, min_ns: int, max_ns: int) -> tuple[int, int]:
        """Trim a series' row range to the row groups that may overlap an inclusive time range."""
        return self._columns.narrow(start, stop, min_ns, max_ns)

    def decoded(self, field: str | None, row: int) -> Decoded | None:
        """Return the cached chunk of column ``field`` that contains ``row``, or None if the chunk is not cached.

        If ``field`` is None, the timestamp column is used.
        """
        bounds = self._columns.bounds
        name = TIME if field is None else self._field_columns[field]
        part = self._cache.find(self._id, name, bisect_right(bounds, row) - 1)
        return None if part is None else (bounds[part.first], part.column.values, part.column.valid)

    def decode(self, start: int, stop: int, fields: Sequence[str]) -> None:
        """Decode the timestamps and fields of a row range into the column cache. Raises CorruptFile or OSError."""
        check_may_read()
        self.prepare(np.array([start]), np.array([stop]), fields)

    def versions(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the versions of the rows in the given ranges. Raises CorruptData or OSError."""
        values: Int64s = self._rows_of(VERSION, starts, stops).values
        return values

    def column(self, field: str, starts: Int64s, stops: Int64s) -> Column:
        """Return the values of ``field``, which must be in ``fields``. Raises CorruptData or OSError."""
        return self._rows_of(self._field_columns[field], starts, stops)

    def _rows_of(self, name: str, starts: Int64s, stops: Int64s) -> Column:
        """Read row ranges of a column. A single range within row groups decoded together is returned as a view."""
        if len(starts) != 1:
            nonempty = stops > starts
            starts, stops = coalesce(starts[nonempty], stops[nonempty])
        parts = self._reading(lambda: self._columns.cached(name, self._columns.groups_of(starts, stops)))
        found = self._columns.gather(parts, starts, stops)
        return self._empty(name) if found is None else found

    def _empty(self, name: str) -> Column:
        if name in (TIME, VERSION):
            return Column(FieldType.INTEGER, np.empty(0, dtype=np.int64))
        key = next(key for key, column in self._field_columns.items() if column == name)
        missing = Column.missing(self.fields[key], 0)
        return Column(missing.type, missing.values)

    # --- sequential reading

    @property
    def row_groups(self) -> int:
        """The number of Parquet row groups in the segment."""
        return len(self._columns.sizes_bytes)

    def read_runs(self, runs: Runs, fields: Sequence[str]) -> Iterator[Rows]:
        """Yield the rows of some series by row group, bypassing the cache. Raises CorruptData or OSError."""
        stops, bounds = runs.starts + runs.lengths, self._columns.bounds
        rows, series = expand(runs.starts, stops), np.repeat(runs.series, runs.lengths)
        names = [TIME, VERSION, *(self._field_columns[key] for key in fields)]
        for group in self._columns.groups_of(runs.starts, stops):
            inside = slice(*rows.searchsorted(bounds[group : group + 2]))
            columns = self._reading(partial(self._columns.decode, names, [group]))
            times, versions, *values = (columns[name].take(rows[inside] - bounds[group]) for name in names)
            yield Rows(series[inside], times.values, versions.values, dict(zip(fields, values, strict=True)))

    def read_groups(self, run_series: Int64s | None = None) -> Iterator[Rows]:
        """Yield all row groups (see ``read_group``). By default, the series are numbered by their position."""
        series = np.arange(len(self.run_starts), dtype=np.int64) if run_series is None else run_series
        return (self.read_group(group, series) for group in range(self.row_groups))

    def read_group(self, group: int, run_series: Int64s) -> Rows:
        """Read all rows of a row group, bypassing the cache. Raises CorruptData or OSError.

        ``run_series`` holds, for each series in the segment, the ID or sort position with which to label its rows.
        """
        low, high = self._columns.bounds[group], self._columns.bounds[group + 1]
        table = self._reading(self._table)
        first = int(np.searchsorted(self._starts, low, side="right")) - 1
        last = int(np.searchsorted(self._starts, high, side="left"))
        starts = self._starts[first:last]
        lengths = np.minimum(starts + table.lengths[first:last], high) - np.maximum(starts, low)
        names = [TIME, VERSION, *self._field_columns.values()]
        columns = self._reading(lambda: self._columns.decode(names, [group]))
        return Rows(
            np.repeat(run_series[first:last], lengths),
            columns[TIME].values,
            columns[VERSION].values,
            {key: columns[name] for key, name in self._field_columns.items()},
        )


def schema_of(segments: Sequence[Segment]) -> Mapping[str, FieldType]:
    """Return the union of the segments' fields. If types conflict, the earliest segment's type wins."""
    types: dict[str, FieldType] = {}
    for segment in segments:
        for key, field_type in segment.fields.items():
            types.setdefault(key, field_type)
    return types
