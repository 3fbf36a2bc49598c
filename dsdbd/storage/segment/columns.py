"""Decodes the columns of a segment file by row group, using the store's column cache."""

from __future__ import annotations

import bisect
import itertools
from functools import cache
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow.parquet as pq

from dsdbd.errors import CorruptData
from dsdbd.model.columns import FIELD_TYPES, Column, Int64s, concat_columns
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.row_ranges import gather_column, slice_column
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.segment.column_cache import CachedColumn, ColumnCache
from dsdbd.storage.segment.format import METADATA_KEY, NANOS, ROW_GROUP_ROWS, TIME
from dsdbd.storage.segment.parquet.numeric_file import NumericFile, Outline
from dsdbd.system.process.control_group import cpu_count

SPAN_GROUPS = 16
"""Maximum number of consecutive row groups that are decoded and cached as one array, for zero-copy scans."""
_MAX_SPAN_ROWS = 20 * ROW_GROUP_ROWS
_MIN_VALUES_FOR_THREADS = 131_072
"""Fewer values are decoded in the calling thread, because waking other threads would take about as long."""
_MIN_THREADS = 4
"""With fewer threads, pyarrow is no faster than the compiled decoder in the calling thread."""
_MAX_RANGES_FOR_PYTHON_LOOP = 32
"""The maximum number of row ranges to process in a Python loop. More ranges use vectorised operations."""


def open_reader(path: Path, cache: ColumnCache, file_id: int) -> Any:
    """Return a Parquet reader for exclusive use. The caller should return it to ``cache.files`` afterwards."""
    if (reader := cache.files.take(file_id)) is None:
        footer = cache.footers.get(file_id) or cache.footers.in_use(file_id)
        # With pre-buffering, an idle reader would hold the compressed pages of its last read.
        reader = pq.ParquetFile(path, metadata=footer, page_checksum_verification=True, pre_buffer=False)
        if footer is None:
            cache.footers.offer(file_id, reader.metadata)
    return reader


def read_outline(path: Path, cache: ColumnCache, file_id: int) -> Outline:
    """Read the footer of a file with pyarrow."""
    reader = open_reader(path, cache, file_id)
    cache.files.put_back(file_id, reader)
    metadata, schema = reader.metadata, reader.schema_arrow
    columns = {one.name: (FIELD_TYPES[one.type], one.nullable) for one in schema if one.type in FIELD_TYPES}
    rows = [metadata.row_group(at).num_rows for at in range(metadata.num_row_groups)]
    return Outline(metadata.metadata[METADATA_KEY], rows, columns)


class ColumnReader:
    """Reads the columns of one segment file. Corruption raises CorruptData or an Arrow error.

    The ``groups`` and ``nanos`` arguments are ``SegmentFooter.row_groups`` and ``SegmentFooter.nanos``.
    ``numeric`` is the file's compiled decoder, if it has one, which needs the unit of the time column (``unit_ns``).

    Attributes:
        starts: The first row of each row group, followed by the total row count, as an int64 array.
        bounds: ``starts`` as a Python list.
        sizes_bytes: The decoded size of each row group, as an int64 array.
    """

    def __init__(
        self,
        path: Path,
        cache: ColumnCache,
        file_id: int,
        starts: Int64s,
        groups: Int64s,
        *,
        nanos: bool,
        numeric: NumericFile | None = None,
        unit_ns: int = 1,
    ) -> None:
        self.starts = starts
        self.bounds: list[int] = starts.tolist()
        self.sizes_bytes = groups[:, 2]
        self._first_ns, self._last_ns = groups[:, 0], groups[:, 1]
        self._path = path
        self._cache = cache
        self._id = file_id
        self._nanos = nanos
        self._numeric, self._unit_ns = numeric, unit_ns
        rows = self.bounds[-1]
        fitting_rows = rows * cache.piece_bytes // max(int(self.sizes_bytes.sum()), 1)
        self.piece_rows: int = max(fitting_rows, rows // max(len(groups), 1), 1)
        """The number of rows per batch. This is at least one row group, which would otherwise be decoded repeatedly."""
        group_rows = int((starts[1:] - starts[:-1]).max(initial=1))
        self.span_groups = max(min(SPAN_GROUPS, min(self.piece_rows, _MAX_SPAN_ROWS) // group_rows), 1)
        """The row groups per array. An array fits in a batch, so that a scan neither splits nor joins arrays."""

    def groups_of(self, starts: Int64s, stops: Int64s) -> list[int]:
        """Return the ascending indexes of the row groups that overlap the given row ranges."""
        if len(starts) <= _MAX_RANGES_FOR_PYTHON_LOOP:
            groups: list[int] = []
            for start, stop in zip(starts.tolist(), stops.tolist(), strict=True):
                first = bisect.bisect_right(self.bounds, start) - 1
                groups += range(first, bisect.bisect_left(self.bounds, stop))
            return groups if len(starts) == 1 else sorted(set(groups))
        first_groups = np.searchsorted(self.starts, starts, side="right") - 1
        last_groups = np.searchsorted(self.starts, stops, side="left")
        count = len(self.starts)
        depth = np.bincount(first_groups, minlength=count) - np.bincount(last_groups, minlength=count)
        found: list[int] = np.flatnonzero(np.cumsum(depth)[:-1] > 0).tolist()
        return found

    def narrow(self, start: int, stop: int, min_ns: int, max_ns: int) -> tuple[int, int]:
        """Trim a series' row range to the row groups that may overlap an inclusive time range."""
        first, last = bisect.bisect_right(self.bounds, start) - 1, bisect.bisect_left(self.bounds, stop) - 1
        if last - first < 2:
            return start, stop
        # Only the inner row groups are known to contain no other series, so only their time bounds are usable.
        ends, group_first_ns = self._last_ns[first + 1 : last], self._first_ns[first + 1 : last]
        low, high = int(ends.searchsorted(min_ns)), int(group_first_ns.searchsorted(max_ns, side="right"))
        if group_first_ns[0] < min_ns:  # The previous group may end with other versions of the same timestamp.
            start = self.bounds[first + 1 + low]
        if high < len(group_first_ns):
            stop = self.bounds[first + 1 + high]
        return start, max(stop, start + 1)

    def cached(self, name: str, groups: list[int]) -> list[CachedColumn]:
        """Return the decoded chunks of a column for the given ascending row groups, decoding any not yet cached."""
        found = self._cache.get(self._id, name, groups)
        missing = [group for group in groups if group not in found]
        if missing:
            for part in self._load([name], missing):
                found.update(dict.fromkeys(range(part.first, part.stop), part))
        if len(groups) == 1:
            return list(found.values())
        return [part for part, _ in itertools.groupby(found[group] for group in groups)]

    def gather(self, parts: list[CachedColumn], starts: Int64s, stops: Int64s) -> Column | None:
        """Extract row ranges from the decoded column chunks that ``cached`` returned, or None if there are no rows.

        A single range within row groups that were decoded together is returned as a view.
        """
        if 1 < len(starts) <= _MAX_RANGES_FOR_PYTHON_LOOP:
            return self._gather_in_loop(parts, starts, stops)
        if 1 < len(parts) <= self.span_groups and len(starts) == 1:
            parts = self._join(parts, int(stops[0]) - int(starts[0]))
        if len(parts) == 1:
            base = self.bounds[parts[0].first]
            return gather_column(parts[0].column, starts - base, stops - base)
        gathered = []
        for part in parts:
            low, high = self.bounds[part.first], self.bounds[part.stop]
            first = int(np.searchsorted(stops, low, side="right"))
            last = int(np.searchsorted(starts, high, side="left"))
            inside = np.maximum(starts[first:last], low) - low, np.minimum(stops[first:last], high) - low
            if last > first:
                gathered.append(gather_column(part.column, *inside))
        return concat_columns(gathered) if gathered else None

    def _join(self, parts: list[CachedColumn], rows: int) -> list[CachedColumn]:
        """Concatenate adjacent cached chunks of a column into one array if at least half of their rows are being read.

        Small queries decode only a few row groups at a time. Concatenating those chunks again for every large query
        would dominate its run time.
        """
        first, stop = parts[0].first, parts[-1].stop
        size = self.span_groups
        if first // size != (stop - 1) // size or 2 * rows < self.bounds[stop] - self.bounds[first]:
            return parts
        joined = CachedColumn(self._id, parts[0].name, first, stop, concat_columns([part.column for part in parts]))
        self._cache.put(joined)
        return [joined]

    def _gather_in_loop(self, parts: list[CachedColumn], starts: Int64s, stops: Int64s) -> Column:
        """Extract row ranges one at a time, which is faster than the vectorised path for a few ranges."""
        bounds = self.bounds
        found: list[Column] = []
        at = 0
        for start, stop in zip(starts.tolist(), stops.tolist(), strict=True):
            while start < stop:
                while bounds[parts[at].stop] <= start:
                    at += 1
                base, end = bounds[parts[at].first], min(stop, bounds[parts[at].stop])
                found.append(slice_column(parts[at].column, start - base, end - base))
                start = end
        return concat_columns(found)

    def load_missing(self, groups: list[int], names: list[str]) -> None:
        """Decode uncached row groups into the cache. Columns that need the same row groups are decoded together."""
        wanted: dict[tuple[int, ...], list[str]] = {}
        for name in names:
            missing = tuple(self._cache.missing(self._id, name, groups))
            if missing:
                wanted.setdefault(missing, []).append(name)
        for missing, together in wanted.items():
            self._load(together, list(missing))

    def _load(self, names: list[str], groups: list[int]) -> list[CachedColumn]:
        """Decode the given columns and row groups, and add them to the cache."""
        check_may_read()
        parts: list[CachedColumn] = []
        for span in self._spans(groups):
            for name, column in self.decode(names, span).items():
                parts.append(CachedColumn(self._id, name, span[0], span[-1] + 1, column))
                self._cache.put(parts[-1])
        return parts

    def decode(self, names: list[str], groups: list[int]) -> dict[str, Column]:
        """Decode columns from consecutive row groups, bypassing the cache. Timestamps are in nanoseconds."""
        rows, found = self.bounds[groups[-1] + 1] - self.bounds[groups[0]], {}
        is_wide = len(names) >= _MIN_THREADS and rows * len(names) >= _MIN_VALUES_FOR_THREADS
        if self._numeric is not None and not (is_wide and _has_threads()):
            found = self._decode_compiled(self._numeric, names, groups)
        if len(found) < len(names):
            found |= self._decode_with_pyarrow([name for name in names if name not in found], groups, rows)
        return found

    def _decode_compiled(self, file: NumericFile, names: list[str], groups: list[int]) -> dict[str, Column]:
        adds_nanos = self._nanos and TIME in names
        factors = {name: self._unit_ns if name == TIME else 1 for name in ([*names, NANOS] if adds_nanos else names)}
        found = file.read(factors, groups[0], groups[-1] + 1)
        if adds_nanos:
            times, nanos = found.pop(TIME, None), found.pop(NANOS, None)
            if times is not None and nanos is not None:
                found[TIME] = np.add(times[0], nanos[0], out=times[0]), None
        return {
            name: Column(FieldType.FLOAT if values.dtype.kind == "f" else FieldType.INTEGER, values, valid)
            for name, (values, valid) in found.items()
        }

    def _decode_with_pyarrow(self, names: list[str], groups: list[int], rows: int) -> dict[str, Column]:
        reader = open_reader(self._path, self._cache, self._id)
        stored = [*names, NANOS] if self._nanos and TIME in names else names
        in_parallel = len(names) > 1 and rows * len(names) >= _MIN_VALUES_FOR_THREADS
        table = reader.read_row_groups(groups, columns=stored, use_threads=in_parallel)
        self._cache.files.put_back(self._id, reader)
        if table.num_rows != rows:
            raise CorruptData("the row count of a row group does not match the footer")
        if table.num_columns < len(stored):  # pyarrow skips unknown names, which would drop the nanoseconds.
            raise CorruptData("a column is missing from the schema in the footer")
        return {name: _times(table) if name == TIME else Column.from_arrow(table.column(name)) for name in names}

    def _spans(self, groups: list[int]) -> list[list[int]]:
        """Split row group indexes into consecutive spans that are each decoded in one call."""
        spans: list[list[int]] = []
        size = 0
        for group in groups:
            size += int(self.sizes_bytes[group])
            # Align spans to multiples of their length, so that different reads of the same rows share cache entries.
            if spans and spans[-1][-1] == group - 1 and group % self.span_groups and size <= self._cache.piece_bytes:
                spans[-1].append(group)
            else:
                spans.append([group])
                size = int(self.sizes_bytes[group])
        return spans


@cache
def _has_threads() -> bool:
    return cpu_count() >= _MIN_THREADS


def _times(table: Any) -> Column:
    """Return the table's timestamps in nanoseconds, regardless of the stored unit."""
    stored = table.column(TIME)
    array = stored.chunk(0) if stored.num_chunks == 1 else stored.combine_chunks()
    time_ns = np.frombuffer(array.buffers()[1], np.int64, len(array), 8 * array.offset)
    if stored.type.unit == "ns":
        return Column(FieldType.INTEGER, time_ns)
    time_ns = np.multiply(time_ns, 1000, out=time_ns if time_ns.flags.writeable else None)
    if NANOS in table.column_names:
        time_ns += table.column(NANOS).to_numpy()
    return Column(FieldType.INTEGER, time_ns)
