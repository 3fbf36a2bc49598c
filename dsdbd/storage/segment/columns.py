"""ColumnReader: decodes columns of one segment file, row group by row group, through the cache of the store."""

from __future__ import annotations

import bisect
import itertools
from pathlib import Path
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq

from dsdbd.errors import CorruptData
from dsdbd.model.columns import Column, Int64s, concat_columns
from dsdbd.storage.blocks.row_ranges import gather_column, slice_column
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.segment.column_cache import CachedColumn, ColumnCache
from dsdbd.storage.segment.format import NANOS, TIME

SPAN_GROUPS = 16
"""Neighbouring row groups decoded in one call and cached as one array: a scan of them is a view, not a copy."""
_FEW_RANGES = 32
"""Up to so many ranges of rows are handled one by one, more all together."""


def open_reader(path: Path, cache: ColumnCache, file_id: int) -> Any:
    """A Parquet reader for this thread alone, which gives it to ``cache.files`` after use."""
    # With pre-buffering, an idle reader would hold the compressed pages of its last read.
    return cache.files.take(file_id) or pq.ParquetFile(path, page_checksum_verification=True, pre_buffer=False)


class ColumnReader:
    """Reads the columns of a file. Damage raises CorruptData, or an error of Arrow.

    ``starts``: int64, the first row of each row group, and at the end the number of all rows; ``bounds``: the same as a
    list. ``sizes_bytes``: int64, memory of each row group as columns. ``groups``, ``nanos``: ``row_groups`` and
    ``nanos`` of SegmentFooter.
    """

    def __init__(
        self, path: Path, cache: ColumnCache, file_id: int, starts: Int64s, groups: Int64s, *, nanos: bool
    ) -> None:
        self.starts = starts
        self.bounds: list[int] = starts.tolist()
        self.sizes_bytes = groups[:, 2]
        self._first_ns, self._last_ns = groups[:, 0], groups[:, 1]
        self._path = path
        self._cache = cache
        self._id = file_id
        self._nanos = nanos
        rows = self.bounds[-1]
        fitting_rows = rows * cache.piece_bytes // max(int(self.sizes_bytes.sum()), 1)
        self.piece_rows: int = max(fitting_rows, rows // max(len(groups), 1), 1)
        """The rows that fit into a piece. Fewer rows than a row group has would be decoded repeatedly."""

    def groups_of(self, starts: Int64s, stops: Int64s) -> list[int]:
        """Row groups that hold rows of the ranges, ascending."""
        if len(starts) <= _FEW_RANGES:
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
        """Cut a run of rows, of one series, to the row groups that may have some within inclusive times."""
        first, last = bisect.bisect_right(self.bounds, start) - 1, bisect.bisect_left(self.bounds, stop) - 1
        if last - first < 2:
            return start, stop
        # Only the groups between the first and the last one have no rows of other series.
        ends, begins = self._last_ns[first + 1 : last], self._first_ns[first + 1 : last]
        low, high = int(ends.searchsorted(min_ns)), int(begins.searchsorted(max_ns, side="right"))
        if begins[0] <= min_ns:
            start = self.bounds[first + 1 + low]
        if high < len(begins):
            stop = self.bounds[first + 1 + high]
        return start, max(stop, start + 1)

    def cached(self, name: str, groups: list[int]) -> list[CachedColumn]:
        """A column of some row groups, ascending; decodes what the cache is missing."""
        found = self._cache.get(self._id, name, groups)
        missing = [group for group in groups if group not in found]
        if missing:
            for part in self._load([name], missing):
                found.update(dict.fromkeys(range(part.first, part.stop), part))
        if len(groups) == 1:
            return list(found.values())
        return [part for part, _ in itertools.groupby(found[group] for group in groups)]

    def gather(self, parts: list[CachedColumn], starts: Int64s, stops: Int64s) -> Column | None:
        """Rows of a column in ranges, given its ``cached`` parts; None without any row.

        A view where one range lies in row groups that were decoded together.
        """
        if 1 < len(starts) <= _FEW_RANGES:
            return self._gather_few(parts, starts, stops)
        if 1 < len(parts) <= SPAN_GROUPS and len(starts) == 1:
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
        """Join the neighbouring parts of a span in the cache where most of their rows are read.

        Small queries decode a span part by part; to join them again in every large one would take longer than the rest.
        """
        first, stop = parts[0].first, parts[-1].stop
        if first // SPAN_GROUPS != (stop - 1) // SPAN_GROUPS or 2 * rows < self.bounds[stop] - self.bounds[first]:
            return parts
        joined = CachedColumn(self._id, parts[0].name, first, stop, concat_columns([part.column for part in parts]))
        self._cache.put(joined)
        return [joined]

    def _gather_few(self, parts: list[CachedColumn], starts: Int64s, stops: Int64s) -> Column:
        """As ``gather``, range by range: for a few ranges that is quicker."""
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
        """Decode what the cache is missing; columns that miss the same row groups are decoded together."""
        wanted: dict[tuple[int, ...], list[str]] = {}
        for name in names:
            missing = tuple(self._cache.missing(self._id, name, groups))
            if missing:
                wanted.setdefault(missing, []).append(name)
        for missing, together in wanted.items():
            self._load(together, list(missing))

    def _load(self, names: list[str], groups: list[int]) -> list[CachedColumn]:
        """Decode columns of row groups and add them to the cache."""
        check_may_read()
        parts: list[CachedColumn] = []
        for span in self._spans(groups):
            for name, column in self.decode(names, span).items():
                parts.append(CachedColumn(self._id, name, span[0], span[-1] + 1, column))
                self._cache.put(parts[-1])
        return parts

    def decode(self, names: list[str], groups: list[int]) -> dict[str, Column]:
        """Decode columns of neighbouring row groups, past the cache; times are in nanoseconds."""
        reader = open_reader(self._path, self._cache, self._id)
        stored = [*names, NANOS] if self._nanos and TIME in names else names
        table = reader.read_row_groups(groups, columns=stored, use_threads=len(names) > 1)
        self._cache.files.give(self._id, reader)
        if table.num_rows != self.bounds[groups[-1] + 1] - self.bounds[groups[0]]:
            raise CorruptData("it contradicts itself: a row group is shorter than its footer says")
        return {name: _times(table) if name == TIME else Column.from_arrow(table.column(name)) for name in names}

    def _spans(self, groups: list[int]) -> list[list[int]]:
        """The row groups in spans of neighbours, each to be decoded in one call."""
        spans: list[list[int]] = []
        size = 0
        for group in groups:
            size += int(self.sizes_bytes[group])
            # Spans begin at multiples, so that different reads of the same rows share cached columns.
            if spans and spans[-1][-1] == group - 1 and group % SPAN_GROUPS and size <= self._cache.piece_bytes:
                spans[-1].append(group)
            else:
                spans.append([group])
                size = int(self.sizes_bytes[group])
        return spans


def _times(table: Any) -> Column:
    """The times in nanoseconds, whichever unit they are stored in."""
    stored = table.column(TIME)
    times = Column.from_arrow(stored.cast(pa.int64()))
    if stored.type.unit == "ns":
        return times
    time_ns = times.values * 1000
    if NANOS in table.column_names:
        time_ns += table.column(NANOS).to_numpy()
    return Column(times.type, time_ns)
