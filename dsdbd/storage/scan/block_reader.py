"""Reads selected series from segments and in-memory blocks, restricted to the time range of a scan."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from functools import cached_property
from itertools import pairwise

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.row_ranges import coalesce, first_at_least, gather
from dsdbd.storage.blocks.rows import Rows, concat_rows, held_types, sort_rows
from dsdbd.storage.blocks.tombstone import DeletionMask, without_deleted
from dsdbd.storage.scan.run_selection import MAX_NS, RunLookup, RunSelection, split_selection

DEFAULT_BATCH_ROWS = 327_680
"""The default number of rows per scan batch, which equals twenty row groups.

Sixteen row groups are decoded together, and the margin allows for groups that extend to the next series boundary.
"""
_LONG_RUN_ROWS = 32_768
"""For a series with more rows in a block, only the row groups near the time range are decoded."""


class Limits(msgspec.Struct, frozen=True):
    """Batch size limits, which bound a scan's memory regardless of its time range.

    Attributes:
        piece_rows: The maximum number of rows per batch.
        text_rows: The maximum number of rows per batch if string fields, which may be long, are read.
        join_rows: Selections with fewer rows are combined with those from other blocks to reduce per-batch overhead.
        trim_pieces: The maximum number of batches whose timestamps are read at once to find the time range in a block.
    """

    piece_rows: int = DEFAULT_BATCH_ROWS
    text_rows: int = 32_768
    join_rows: int = 16_384
    trim_pieces: int = 6


class ScanSource(msgspec.Struct, frozen=True):
    """A segment or in-memory block to scan, with an index of its series and the deletes that apply to it.

    The deletion masks are indexed by each series' position in the scan.
    """

    block: Block
    lookup: RunLookup
    deletions: Sequence[DeletionMask] = ()

    @staticmethod
    def of(block: Block) -> ScanSource:
        """Return a source for all rows of a block, whose series must be indexed."""
        if block.lookup is None:
            block.lookup = RunLookup(block.runs())
        return ScanSource(block, block.lookup)


class BlockReader(msgspec.Struct, frozen=True, dict=True):
    """Reads rows from several blocks. Every method may raise CorruptFile or OSError.

    Attributes:
        sources: The blocks. Blocks of the same shard are ordered oldest first.
        types: The fields to read and their types.
        min_ns: The inclusive start of the time range.
        max_ns: The inclusive end of the time range.
    """

    sources: Sequence[ScanSource]
    types: Mapping[str, FieldType]
    min_ns: int
    max_ns: int
    limits: Limits = Limits()

    @cached_property
    def piece_rows(self) -> int:
        """The maximum number of rows per batch."""
        limit = self.limits.text_rows if FieldType.STRING in self.types.values() else self.limits.piece_rows
        return min([limit, *(source.block.piece_rows for source in self.sources)])

    # --- trimming runs

    def exceeds_times(self, parts: Sequence[RunSelection]) -> bool:
        """Return True if any selected block has rows outside the scan's time range."""
        lookups = [self.sources[part.source].lookup for part in parts]
        return any(lookup.min_ns < self.min_ns or lookup.max_ns > self.max_ns for lookup in lookups)

    def is_slow_to_trim(self, part: RunSelection) -> bool:
        """Return True if trimming a selection reads all of its timestamps, and they fill many batches."""
        if len(part) == 1 or part.rows() <= self.piece_rows * self.limits.trim_pieces:
            return False
        return int((part.stops - part.starts).max()) <= _LONG_RUN_ROWS

    def trimmed(self, parts: list[RunSelection]) -> Iterator[list[RunSelection]]:
        """Yield the row ranges within the scan's time range, in groups of series if that takes many timestamps."""
        most = self.piece_rows * self.limits.trim_pieces
        for part in parts:
            if len(part) > 1 and part.rows() > most:
                cut = part.where((part.first_ns < self.min_ns) | (part.last_ns > self.max_ns))
                if len(cut) > 1 and cut.rows() > most:
                    first = cut.position[: len(cut) // 2]
                    for invert in (False, True):
                        half = (one.where(np.isin(one.position, first, invert=invert)) for one in parts)
                        yield from self.trimmed(list(filter(len, half)))
                    return
        yield self.narrow(parts, self.min_ns, self.max_ns)

    def narrow(self, parts: Sequence[RunSelection], low: int | Int64s, high: int | Int64s) -> list[RunSelection]:
        """Trim the selected row ranges to an inclusive time range.

        Each bound is either a scalar, or an array with one timestamp for each series of the scan.
        """
        narrowed = []
        for part in parts:
            result: RunSelection | None
            if len(part) == 1:
                at = int(part.position[0])
                start = low if isinstance(low, int) else int(low[at])
                result = self._narrow_run(part, start, high if isinstance(high, int) else int(high[at]))
            else:
                lows = np.full(len(part), low, dtype=np.int64) if isinstance(low, int) else low[part.position]
                highs = np.full(len(part), high, dtype=np.int64) if isinstance(high, int) else high[part.position]
                result = self._narrow_part(part, lows, highs)
            if result is not None and len(result):
                narrowed.append(result)
        return narrowed

    def _narrow_run(self, part: RunSelection, low: int, high: int) -> RunSelection | None:
        """Trim the row range of one series to an inclusive time range. This is the fast path for small queries."""
        first, last = int(part.first_ns[0]), int(part.last_ns[0])
        if first > high or last < low:
            return None
        if first >= low and last <= high:
            return part
        start, times = int(part.starts[0]), part.times
        if times is None:
            starts, stops = part.starts, part.stops
            if stops.item() - start > _LONG_RUN_ROWS:
                start, stop = self._row_groups_between(part.source, start, stops.item(), low, high)
                starts, stops = np.array([[start], [stop]])
            times = self.times(part.source, starts, stops)
        bounds = (
            start + (int(times.searchsorted(low)) if first < low else 0),
            start + (int(times.searchsorted(high, side="right")) if last > high else len(times)),
            max(first, low),
            min(last, high),
        )
        if bounds[0] >= bounds[1]:
            return None
        starts, stops, firsts, lasts = np.array(bounds, dtype=np.int64).reshape(4, 1)
        read = times[bounds[0] - start : bounds[1] - start]
        return RunSelection(part.source, part.position, starts, stops, firsts, lasts, read)

    def _row_groups_between(self, source: int, start: int, stop: int, low: int, high: int) -> tuple[int, int]:
        """Trim the row range of one series to the row groups that may have rows in an inclusive time range."""
        first, end = self.sources[source].block.narrow(start, stop, low, high)
        # Adjacent series are read without a copy, which is better than skipping a few rows.
        return (first, end) if 2 * (end - first) <= stop - start else (start, stop)

    def _narrow_part(self, part: RunSelection, low: Int64s, high: Int64s) -> RunSelection:
        inside = (part.first_ns <= high) & (part.last_ns >= low)
        if not inside.all():
            part, low, high = part.where(inside), low[inside], high[inside]
        late, early = part.first_ns < low, part.last_ns > high
        cut = late | early
        if not cut.any():
            return part
        starts, stops = part.starts[cut], part.stops[cut]
        if len(long_runs := (stops - starts > _LONG_RUN_ROWS).nonzero()[0]):
            runs = np.stack([starts, stops, low[cut], high[cut]], axis=1)[long_runs].tolist()
            starts[long_runs], stops[long_runs] = np.array(
                [self._row_groups_between(part.source, *run) for run in runs]
            ).T
        all_starts, all_stops, places = part.starts.copy(), part.stops.copy(), np.flatnonzero(cut)
        groups = self._decoded_together(part.source, starts, stops)
        for runs in groups:
            times = self.times(part.source, starts[runs], stops[runs])
            at, ends = places[runs], np.cumsum(lengths := stops[runs] - starts[runs])
            offsets, last = ends - lengths, ends
            first = first_at_least(times, offsets, ends, low[at]) if late.any() else offsets
            if early.any():
                first_after = first_at_least(times, first, ends, np.minimum(high[at], MAX_NS - 1) + 1)
                last = np.where(early[at], first_after, ends)
            all_starts[at], all_stops[at] = starts[runs] + (first - offsets), starts[runs] + (last - offsets)
        bounds = np.maximum(part.first_ns, low), np.minimum(part.last_ns, high)
        narrowed = RunSelection(part.source, part.position, all_starts, all_stops, *bounds)
        kept = all_starts < all_stops
        if len(starts) < len(part) or len(groups) > 1 or int((last - first).sum()) > self.limits.join_rows:
            return narrowed.where(kept)
        return replace(narrowed.where(kept), times=gather(times, first[kept], last[kept]))

    def _decoded_together(self, source: int, starts: Int64s, stops: Int64s) -> list[slice]:
        """Divide many rows into groups of ranges that lie in one decoded array, and so are read without a copy."""
        if int((stops - starts).sum()) <= self.limits.piece_rows:
            return [slice(None)]
        cuts = np.unique([0, *starts.searchsorted(self.sources[source].block.portions), len(starts)]).tolist()
        return [slice(*bounds) for bounds in pairwise(cuts)]

    def windows(self, parts: Sequence[RunSelection], limit: int) -> Iterator[Sequence[RunSelection]]:
        """Yield the selected row ranges, split into time windows if they contain many rows.

        Rows with the same timestamp are never split across two windows.
        """
        if sum(part.rows() for part in parts) <= 2 * limit:
            yield parts
            return
        longest = max(parts, key=RunSelection.rows)
        places = np.arange(int(longest.starts[0]) + limit, int(longest.stops[0]), limit, dtype=np.int64)
        cuts = self.times(longest.source, places, places + 1).tolist() if len(places) else []
        low = self.min_ns
        for high in [*(cut - 1 for cut in cuts if cut > self.min_ns), self.max_ns]:
            window = self.narrow(parts, low, high)
            if window:
                yield window
            low = high + 1

    def rows_to_decode(self, part: RunSelection) -> int:
        """Estimate the rows that a selection decodes if they are not cached. Close ranges share their row groups."""
        if self.sources[part.source].block.is_in_memory:
            return 0
        return min(int(part.stops[-1] - part.starts[0]), part.rows() + len(part) * _LONG_RUN_ROWS // 2)

    def portions(self, part: RunSelection) -> list[RunSelection]:
        """Split the row ranges selected from one block into batches that are small enough for a single read."""
        return split_selection(part, self.piece_rows, self.sources[part.source].block.portions)

    # --- reading

    def sorted_rows(self, parts: Sequence[RunSelection]) -> Rows:
        """Read rows from several blocks, oldest first, and sort them. Overwritten values are included."""
        found = [self.rows(part) for part in parts]
        return sort_rows(concat_rows(found, held_types(self.types, [rows.fields for rows in found])))

    def rows(self, part: RunSelection) -> Rows:
        """Read the selected rows with their versions, excluding deleted rows."""
        versions = self.sources[part.source].block.versions(*coalesce(part.starts, part.stops))
        times, columns = self.columns(part)
        series = np.repeat(part.position, part.stops - part.starts)
        return without_deleted(self.sources[part.source].deletions, Rows(series, times, versions, columns))

    def fields_of(self, block: Block) -> list[str]:
        """Return the requested fields that exist in ``block`` with the requested type."""
        return [key for key, field_type in self.types.items() if block.fields.get(key) is field_type]

    def columns(self, part: RunSelection) -> tuple[Int64s, dict[str, Column]]:
        """Read the timestamps and field columns of the selected rows."""
        block = self.sources[part.source].block
        starts, stops = coalesce(part.starts, part.stops)
        names = self.fields_of(block)
        if part.times is not None and len(names) == 1:
            # Only one column is needed, so prefetching would not save a read.
            return part.times, {names[0]: block.column(names[0], starts, stops)}
        block.prepare(starts, stops, names)
        return block.times(starts, stops), {name: block.column(name, starts, stops) for name in names}

    def trimmed_columns(self, part: RunSelection) -> tuple[RunSelection, Int64s, dict[str, Column]] | None:
        """Trim a selection to the scan's time range and read it, or return None if no row is left."""
        if self.exceeds_times([part]):
            if not (parts := self.narrow([part], self.min_ns, self.max_ns)):
                return None
            (part,) = parts
        return part, *self.columns(part)

    def times(self, source: int, starts: Int64s, stops: Int64s) -> Int64s:
        """Read the timestamps of the given row ranges from one segment or in-memory block."""
        block = self.sources[source].block
        return block.times(*coalesce(starts, stops))
