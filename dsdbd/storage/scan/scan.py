"""Reads sorted blocks and yields batches with one row per series and timestamp.

Most rows are returned as the block stores them. A series is merged row by row only if it overlaps in time between
blocks, or has several versions of a row within one block.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import Edge, ScanChunk, SeriesSet
from dsdbd.storage.blocks.rows import concat_fields, held_types, merge_versions, series_starts
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.storage.scan.block_reader import DEFAULT_BATCH_ROWS, BlockReader
from dsdbd.storage.scan.read_ahead import read_ahead
from dsdbd.storage.scan.run_selection import (
    MAX_NS,
    MIN_NS,
    RunSelection,
    WantedSeries,
    in_series_order,
    in_time_order,
    overlapping_series,
    overlaps,
    select_runs,
    series_groups,
    time_groups,
)

_SINGLE_RUN: Int64s = np.zeros(1, dtype=np.int64)
_TIMESTAMPS_PER_VALUE_COST = 8
"""The number of timestamps that can be compared for the cost of reading one value."""
_STRING_COST = 16
"""The estimated cost of reading a string of unknown length, expressed as an equivalent number of values."""
_MAX_ROWS_FOR_FULL_EDGE_READ = 2_048
"""The maximum number of rows that are read in full even if only the first or last rows of each series are needed.

At this size, a full read is no slower than locating those rows.
"""
_EDGE_WINDOW_GROWTH_FACTOR = 16
_MAX_EDGE_WINDOW_ATTEMPTS = 3
"""The number of increasingly large time windows to search for the first or last rows of a series.

If all attempts fail, the whole series is read. A window can yield too few rows because of nulls or overwritten values.
"""


class Scan(msgspec.Struct, frozen=True):
    """A single scan of one measurement.

    Attributes:
        wanted: The IDs of the series in ``series``.
        reader: Provides the blocks, fields and time range.
        only_with_values: Whether to skip rows in which all requested fields are null.
        edge: If set, only the first or last rows of each series are required (see ``ScanRequest``).
        whole_runs: Whether to avoid runs of a series that interleave in time.
    """

    series: SeriesSet
    wanted: WantedSeries
    reader: BlockReader
    only_with_values: bool
    edge: Edge | None = None
    whole_runs: bool = False

    def pieces(self) -> Iterator[ScanChunk]:
        """Yield the scan's rows in batches. Raises CorruptFile or OSError."""
        reader = self.reader
        parts = []
        for number, source in enumerate(reader.sources):
            if self.only_with_values and not reader.fields_of(source.block):
                continue
            part = select_runs(number, source.lookup, self.wanted, reader.min_ns, reader.max_ns)
            if part is not None:
                parts.append(part)
        # Charge the read budget for the timestamp search that trims the runs. Column reads are charged below.
        check_may_scan(sum(part.rows() for part in parts) // _TIMESTAMPS_PER_VALUE_COST)
        strings = list(reader.types.values()).count(FieldType.STRING)
        row_cost, exceeds_times = 1 + len(reader.types) + strings * _STRING_COST, reader.exceeds_times(parts)
        if exceeds_times and self._may_trim_later(parts):
            check_may_scan(sum(part.rows() for part in parts) * row_cost)
            yield from self._read_unmerged(self._with_small_parts_trimmed(parts), apart=False)
            return
        for group in reader.trimmed(parts) if exceeds_times else [parts]:
            check_may_scan(sum(part.rows() for part in group) * row_cost)
            yield from self._read_all(group) if self.edge is None else self._read_edge(group, self.edge)

    def _may_trim_later(self, parts: Sequence[RunSelection]) -> bool:
        """Return True if a large part can be trimmed batch by batch as it is read, because no series needs a merge."""
        if self.edge is not None or not any(map(self.reader.is_slow_to_trim, parts)):
            return False
        sources = [self.reader.sources[part.source] for part in parts]
        return all(one.block.unique and not one.deletions for one in sources) and self._overlapping(parts) is None

    def _with_small_parts_trimmed(self, parts: Sequence[RunSelection]) -> list[RunSelection]:
        reader, found = self.reader, []
        for part in parts:
            found += [part] if reader.is_slow_to_trim(part) else reader.narrow([part], reader.min_ns, reader.max_ns)
        return found

    def _series_to_merge(self, parts: Sequence[RunSelection], found: Bools | None) -> Bools | None:
        """Return a mask of the scan's series that need row-by-row deduplication, or None if there are none.

        ``found`` marks the series that already need it because they overlap between blocks.
        """
        for part in parts:
            source = self.reader.sources[part.source]
            mixed = None if source.block.unique else self._repeated(part)
            for mask in source.deletions:
                hit = mask.series[part.position] & mask.times.overlaps(part.first_ns, part.last_ns)
                mixed = hit if mixed is None else mixed | hit
            if mixed is not None and mixed.any():
                if found is None:
                    found = np.zeros(len(self.series), dtype=np.bool_)
                found[part.position[mixed]] = True
        return found

    def _with_equal_times(self, parts: Sequence[RunSelection]) -> Bools:
        """Return a mask of the scan's series that may have the same timestamp in two blocks.

        Slightly out-of-order writes make the time ranges of all series overlap, but rarely produce duplicate
        timestamps.
        """
        size = len(self.series)
        found: Bools = np.zeros(size, dtype=np.bool_)
        before: list[RunSelection] = []
        for part, first, last in overlaps(sorted(parts, key=lambda part: int(part.first_ns.min())), size):
            low, high = np.full(size, MAX_NS, dtype=np.int64), np.full(size, MIN_NS, dtype=np.int64)
            low[part.position], high[part.position] = first, last
            pieces = self.reader.portions(part)
            shared = self.reader.narrow([*before, *pieces], low, high)
            if sum(one.rows() for one in shared) > self.reader.piece_rows:
                found |= low <= high
            elif shared:
                times = np.concatenate([self.reader.times(one.source, one.starts, one.stops) for one in shared])
                position = np.concatenate([np.repeat(one.position, one.stops - one.starts) for one in shared])
                order = np.lexsort((times, position))
                times, position = times[order], position[order]
                found[position[1:][(times[1:] == times[:-1]) & (position[1:] == position[:-1])]] = True
            before += pieces
        return found

    def _repeated(self, part: RunSelection) -> Bools:
        """Return a mask of the selected row ranges (one per series) that contain a duplicate timestamp."""
        times = self.reader.times(part.source, part.starts, part.stops)
        places = np.cumsum(part.stops - part.starts)
        same = times[1:] == times[:-1]
        same[places[:-1] - 1] = False
        runs: Bools = np.zeros(len(part), dtype=np.bool_)
        runs[places.searchsorted(np.flatnonzero(same), side="right")] = True
        return runs

    def _read_all(self, parts: Sequence[RunSelection]) -> Iterator[ScanChunk]:
        limit = self.reader.piece_rows
        overlapping = self._overlapping(parts)
        may_merge = overlapping is not None or any(self.reader.sources[part.source].deletions for part in parts)
        if may_merge and sum(part.rows() for part in parts) > limit:
            # A merge reads its blocks in turn, so blocks that do not fit in the cache together would be decoded
            # repeatedly.
            for group in self._by_time(parts, max(limit // 2, 1)):
                yield from self._read_group(group, self._overlapping(group))
        else:
            yield from self._read_group(parts, overlapping)

    def _overlapping(self, parts: Sequence[RunSelection]) -> Bools | None:
        return overlapping_series(_by_last_time(parts) if self.whole_runs else parts, len(self.series))

    def _by_time(self, parts: Sequence[RunSelection], rows: int) -> Iterator[Sequence[RunSelection]]:
        """Yield the row ranges selected from the scan's blocks in groups that do not overlap in time.

        In-memory rows are split at the gaps between segments, because one block can hold the rows of many shards.
        """
        sources = self.reader.sources
        in_memory = [part for part in parts if sources[part.source].block.is_in_memory]
        in_files = [part for part in parts if not sources[part.source].block.is_in_memory]
        groups = time_groups(in_files, rows)
        if len(groups) == 1:
            yield parts
            return
        starts = [min(int(part.first_ns.min()) for part in group) for group in groups[1:]]
        for group, low, high in zip(groups, [MIN_NS, *starts], [*(at - 1 for at in starts), MAX_NS], strict=True):
            yield sorted([*group, *self.reader.narrow(in_memory, low, high)], key=lambda part: part.source)

    def _read_group(self, parts: Sequence[RunSelection], overlapping: Bools | None) -> Iterator[ScanChunk]:
        limit = self.reader.piece_rows
        rows = sum(part.rows() for part in parts)
        # Large selections are read separately, so they may overlap in time as long as no timestamp is duplicated.
        apart = overlapping is not None and not self.whole_runs and rows >= self.reader.limits.join_rows * len(parts)
        to_merge = self._series_to_merge(parts, self._with_equal_times(parts) if apart else overlapping)
        if to_merge is not None:
            chosen = [part.where(to_merge[part.position]) for part in parts]
            parts = [part for part in (one.where(~to_merge[one.position]) for one in parts) if len(part)]
            # A merge window holds up to twice this many rows, and a string column must remain below 2 GiB.
            max_rows = max(1, limit // 2) if FieldType.STRING in self.reader.types.values() else limit
            for group in series_groups([part for part in chosen if len(part)], len(self.series), max_rows):
                yield from self._merged(group, max_rows)
        yield from self._read_unmerged(parts, apart=apart)

    def _read_unmerged(self, parts: Sequence[RunSelection], *, apart: bool) -> Iterator[ScanChunk]:
        """Yield the rows of parts without duplicates. Unless ``apart`` is set, small parts are joined."""
        joined: list[RunSelection] = []
        rows, limit = 0, self.reader.piece_rows
        for part in _by_last_time(parts) if self.whole_runs else parts:
            if apart or len(parts) == 1 or part.rows() >= min(self.reader.limits.join_rows, limit):
                if joined and self.whole_runs:
                    yield from self._joined(joined)
                    joined, rows = [], 0
                yield from self._read_portions(part)
                continue
            joined.append(part)
            rows += part.rows()
            if rows >= limit // 2:
                yield from self._joined(joined)
                joined, rows = [], 0
        if joined:
            yield from self._joined(joined)

    def _read_portions(self, part: RunSelection) -> Iterator[ScanChunk]:
        portions = self.reader.portions(part)
        if len(portions) == 1:
            yield from self._read_part(portions[0])
            return
        with closing(read_ahead(self.reader.trimmed_columns, portions, self.reader.rows_to_decode(part))) as results:
            for read in filter(None, results):
                yield from self._batch_of(*read)

    def _read_part(self, part: RunSelection) -> Iterator[ScanChunk]:
        return self._batch_of(part, *self.reader.columns(part))

    def _batch_of(self, part: RunSelection, times: Int64s, columns: Mapping[str, Column]) -> Iterator[ScanChunk]:
        lengths = part.stops - part.starts
        yield from self._make_batch(part.position, np.cumsum(lengths) - lengths, times, columns)

    def _joined(self, parts: list[RunSelection]) -> Iterator[ScanChunk]:
        """Yield the rows selected from several blocks as one batch. No series may overlap in time between blocks."""
        if len(parts) == 1:
            yield from self._read_part(parts[0])
            return
        one_series = len(self.series) == 1
        if one_series:
            parts = in_time_order(parts)
        read = [self.reader.columns(part) for part in parts]
        order, position, starts = (None, _SINGLE_RUN, _SINGLE_RUN) if one_series else in_series_order(parts)
        times = np.concatenate([times for times, _ in read])
        by_part = [(len(times), columns) for times, columns in read]
        columns = dict(concat_fields(by_part, held_types(self.reader.types, [columns for _, columns in read])))
        if order is not None:
            times = times[order]
            columns = {key: column.take(order) for key, column in columns.items()}
        yield from self._make_batch(position, starts, times, columns)

    def _merged(self, parts: Sequence[RunSelection], limit: int) -> Iterator[ScanChunk]:
        """Yield batches for the series that require a row-by-row merge."""
        for window in self.reader.windows(parts, limit):
            if len(rows := merge_versions(self.reader.sorted_rows(window))):
                starts = series_starts(rows.series)
                yield from self._make_batch(rows.series[starts], starts, rows.time_ns, rows.fields)

    def _make_batch(
        self, position: Int64s, starts: Int64s, times: Int64s, columns: Mapping[str, Column]
    ) -> Iterator[ScanChunk]:
        """Yield the given rows as one batch, or nothing if no row qualifies."""
        if not len(times):
            return
        check_may_scan(sum([one.values.nbytes for one in columns.values() if one.type is FieldType.STRING]) // 8)
        batch = ScanChunk(self.series, position.astype(np.int32), starts, times, columns)
        masks = [column.valid for column in columns.values() if column.valid is not None]
        if self.only_with_values and len(masks) == len(columns):
            has_value: Bools = np.zeros(len(times), dtype=np.bool_)
            for mask in masks:
                has_value |= mask
            if not has_value.any():
                return
            batch = batch.where(has_value)
        yield batch

    def _read_edge(self, parts: list[RunSelection], edge: Edge) -> Iterator[ScanChunk]:
        """Yield at least the first or last ``edge.count`` rows of each series, using ever larger time windows."""
        pieces = self._edge_of_one_run(parts, edge)
        if pieces is not None:
            yield from pieces
            return
        if sum(part.rows() for part in parts) <= _MAX_ROWS_FOR_FULL_EDGE_READ:
            yield from self._read_all(parts)
            return
        missing = np.full(len(self.series), edge.count, dtype=np.int64)
        count = edge.count
        for _ in range(_MAX_EDGE_WINDOW_ATTEMPTS):
            if not parts:
                return
            cut = self._edge_times(parts, count, newest=edge.newest)
            low: int | Int64s = cut if edge.newest else self.reader.min_ns
            high: int | Int64s = self.reader.max_ns if edge.newest else cut
            for batch in self._read_all(self.reader.narrow(parts, low, high)):
                missing -= np.bincount(batch.run_series, batch.run_lengths(), len(missing)).astype(np.int64)
                yield batch
            parts = [part for part in (one.where(missing[one.position] > 0) for one in parts) if len(part)]
            # Continue with the rows beyond the cutoff. There are none if the cutoff is the end of the scan's range.
            if edge.newest:
                beyond = [part.where(cut[part.position] > self.reader.min_ns) for part in parts]
                parts = self.reader.narrow(beyond, self.reader.min_ns, np.where(cut > self.reader.min_ns, cut - 1, cut))
            else:
                beyond = [part.where(cut[part.position] < self.reader.max_ns) for part in parts]
                parts = self.reader.narrow(beyond, np.where(cut < self.reader.max_ns, cut + 1, cut), self.reader.max_ns)
            count *= _EDGE_WINDOW_GROWTH_FACTOR
        yield from self._read_all(parts)

    def _edge_of_one_run(self, parts: Sequence[RunSelection], edge: Edge) -> list[ScanChunk] | None:
        """Return the first or last rows of a scan that reads a single series from a single block.

        Return None if this fast path does not apply.
        """
        if len(parts) != 1 or len(parts[0]) != 1 or self._series_to_merge(parts, None) is not None:
            return None
        part = parts[0]
        if edge.newest:
            starts, stops = np.maximum(part.stops - edge.count, part.starts), part.stops
        else:
            starts, stops = part.starts, np.minimum(part.starts + edge.count, part.stops)
        pieces = list(self._read_part(replace(part, starts=starts, stops=stops, times=None)))
        is_enough = sum(map(len, pieces)) == edge.count or int(stops[0] - starts[0]) == part.rows()
        return pieces if is_enough else None

    def _edge_times(self, parts: Sequence[RunSelection], count: int, *, newest: bool) -> Int64s:
        """Return, for each series, the cutoff timestamp that delimits about ``count`` of its newest or oldest rows.

        For a series with fewer rows, the cutoff is the far end of the scan's time range.
        """
        position = np.concatenate([part.position for part in parts])
        lengths = np.concatenate([part.stops - part.starts for part in parts])
        first = np.concatenate([part.first_ns for part in parts])
        last = np.concatenate([part.last_ns for part in parts])
        # The bitwise complement reverses the order without overflowing.
        order = np.lexsort((~last if newest else first, position))
        grouped = position[order]
        new = np.concatenate([np.ones(1, dtype=np.bool_), grouped[1:] != grouped[:-1]])
        total = np.cumsum(lengths[order])
        before = total - lengths[order]
        group = np.cumsum(new) - 1
        before -= before[new][group]
        kept = np.flatnonzero(before < count)
        starts = np.flatnonzero(new[kept])
        series = grouped[kept][starts]
        enough = np.add.reduceat(lengths[order][kept], starts) >= count
        runs = np.diff(np.append(starts, len(kept)))
        bound = (
            np.minimum.reduceat(first[order][kept], starts)
            if newest
            else np.maximum.reduceat(last[order][kept], starts)
        )
        cut = np.full(len(self.series), self.reader.min_ns if newest else self.reader.max_ns, dtype=np.int64)
        cut[series[enough]] = bound[enough]
        exact = np.full(len(position), -1, dtype=np.int64)
        single = enough & (runs == 1)
        exact[order[kept][starts[single]]] = series[single]
        at = 0
        for part in parts:
            here = exact[at : at + len(part)]
            at += len(part)
            chosen = here >= 0
            if chosen.any():
                rows = part.stops[chosen] - count if newest else part.starts[chosen] + count - 1
                cut[here[chosen]] = self.reader.times(part.source, rows, rows + 1)
        return cut


def _by_last_time(parts: Sequence[RunSelection]) -> list[RunSelection]:
    """Sort selections by their newest rows, which a late point does not change."""
    return sorted(parts, key=lambda part: int(part.last_ns.max(initial=MIN_NS)))


def buffer_batches(pieces: Iterator[ScanChunk], max_bytes: int) -> Iterator[list[ScanChunk]]:
    """Buffer batches and yield them in lists of up to about ``DEFAULT_BATCH_ROWS`` rows or ``max_bytes``.

    If corruption is detected before the first list is yielded, the scan can restart without the corrupt file.
    """
    first: list[ScanChunk] = []
    rows = size_bytes = 0
    for batch in pieces:
        first.append(batch)
        rows += len(batch)
        size_bytes += batch.time_ns.nbytes + sum(column.values.nbytes for column in batch.fields.values())
        if rows >= DEFAULT_BATCH_ROWS or size_bytes >= max_bytes:
            yield first
            first = []
    if first:
        yield first
