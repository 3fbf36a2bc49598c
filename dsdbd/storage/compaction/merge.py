"""Compaction of a measurement's segments into one file, streamed by row group to bound memory use."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec
import numpy as np

from dsdbd.limits import MIN_RAFT_FREE_BYTES
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.rows import OnOverwrite, Rows, concat_rows
from dsdbd.storage.compaction.policy import (
    choose_completion,
    choose_full_merge,
    choose_merge,
    repeated_fraction,
    within_memory,
)
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.segment.format import DEFAULT_LAYOUT, SegmentLayout
from dsdbd.storage.segment.reader import Segment, schema_of
from dsdbd.storage.segment.writer import SegmentWriter, unthrottled
from dsdbd.storage.settings import StoreSettings
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import reserve_of, space_of

_RESERVE_BYTES = 64 << 20
"""Minimum disk space that a compaction leaves free, regardless of the settings."""


class CompactionStopped(Exception):
    """Raised when a compaction is cancelled. The partial output file has been removed."""


class Throttle(msgspec.Struct, frozen=True):
    """Callbacks that rate-limit and cancel a compaction.

    ``rest`` is called with the uncompressed size of each row group written, and may sleep. ``is_stopped`` returns True
    if the compaction should be cancelled.
    """

    rest: Callable[[int], None]
    is_stopped: Callable[[], bool]


UNTHROTTLED = Throttle(unthrottled, lambda: False)


def throttle_wait_s(size_bytes: int, bytes_per_s: int, spent_s: float) -> float:
    """Return the seconds to sleep to stay within the rate, after writing ``size_bytes`` in ``spent_s``."""
    return max(0.0, size_bytes / bytes_per_s - spent_s)


def choose_segments(segments: Sequence[Segment], settings: StoreSettings, *, full: bool) -> list[Segment]:
    """Return the adjacent segments to compact next, oldest first, or an empty list if there are none."""
    plan = choose_full_merge if full else choose_merge
    sizes = [segment.memory_bytes for segment in segments]
    max_bytes = min(_bytes_per_period(segments, settings), settings.merge_max_bytes)
    choice = plan(sizes, fan=settings.merge_files, max_bytes=max_bytes)
    if choice is None and max_bytes < settings.merge_max_bytes:
        choice = choose_completion(sizes, max_bytes=max_bytes)
    if choice is None:
        return []
    held = [segment.group_bytes for segment in segments]
    return list(segments[choice[0] : within_memory(held, *choice, max_bytes=settings.merge_memory_bytes)])


def exceeds_period(segments: Sequence[Segment], settings: StoreSettings) -> bool:
    """Return True if the segments may be too long for one file. ``choose_segments`` then needs their series IDs."""
    return sum(segment.rows for segment in segments) > settings.period_rows


def _bytes_per_period(segments: Sequence[Segment], settings: StoreSettings) -> int:
    """Return the decoded size that limits the time range of a file.

    A file is sorted by series, so a query for a short time range of many series decodes all of it. There is no such
    limit for segments that repeat each other's rows, because only a compaction removes the duplicates.
    """
    if exceeds_period(segments, settings):
        runs = [segment.runs() for segment in segments]
        if repeated_fraction(runs) * settings.merge_files < 1:
            most = max(settings.period_rows, settings.period_series_rows * max(len(one.series) for one in runs))
            return most * sum(one.memory_bytes for one in segments) // sum(one.rows for one in segments)
    return settings.merge_max_bytes


def has_disk_space(directory: Path, size_bytes: int, reserve_bytes: int = 0) -> bool:
    """Return True if there is enough free disk space to compact segments that total ``size_bytes``.

    The space must cover twice that size (for the new file and the WAL) plus the configured reserve. Raises OSError.
    """
    space = space_of(directory)
    return space.free > 2 * size_bytes + max(_RESERVE_BYTES, reserve_of(space.total, reserve_bytes))


def has_disk_space_to_purge(directory: Path, size_bytes: int) -> bool:
    """Return True if there is enough disk space to rewrite a file without its deleted rows.

    Purging frees space, so it may use the disk space that is normally kept in reserve. Raises OSError.
    """
    return space_of(directory).free > size_bytes + MIN_RAFT_FREE_BYTES


def merge_segments(
    segments: Sequence[Segment],
    ranks: Int64s,
    series: SeriesSet,
    path: Path,
    throttle: Throttle = UNTHROTTLED,
    filter_rows: Callable[[Rows], Rows] = lambda rows: rows,
    layout: SegmentLayout = DEFAULT_LAYOUT,
    *,
    on_overwrite: OnOverwrite | None = None,
    on_merged: Callable[[], None] = lambda: None,
) -> Int64s | None:
    """Compact ``segments`` (oldest first) into a new segment at ``path``.

    ``series`` contains all series of the inputs in key order, and ``ranks`` maps each series ID to its position in
    ``series``. Duplicate rows are reduced by ``fold_for_storage`` and then passed to ``filter_rows``, with ranks in
    place of series IDs. About two row groups per input are held in memory. ``on_overwrite`` receives the dropped
    duplicates, also with ranks, and ``on_merged`` is called before the new file replaces its inputs.

    Returns the series rank of each run in the new file, which is durable on return. If no rows remain, returns None and
    creates no file. Raises CorruptFile, CompactionStopped or OSError, in which case no file is left behind.
    """
    types = dict(schema_of(segments))
    sources = [_Source(segment, ranks) for segment in segments]
    try:
        with (
            durable_files.replacing(path) as temporary,
            SegmentWriter(
                temporary,
                series,
                types,
                _nullable(segments, types),
                layout,
                thorough=True,
                rest=throttle.rest,
            ) as writer,
        ):
            for rows in _merged_rows(sources, types, throttle, on_overwrite):
                writer.append(filter_rows(rows))
            on_merged()
            if not writer.rows:
                raise _NoRowsLeftError
            return writer.finish()
    except _NoRowsLeftError:
        return None


class _NoRowsLeftError(Exception):
    """Raised internally to discard the output file when a compaction produces no rows."""


def _nullable(segments: Sequence[Segment], types: Mapping[str, FieldType]) -> set[str]:
    """Return the fields that may be null in the compacted segment.

    If two rows share a series and timestamp, the older row keeps only the fields that the newer row lacks. Every field
    is therefore nullable if the inputs overlap in time and any input has null values.
    """
    missing = {
        key
        for key, field_type in types.items()
        for segment in segments
        if segment.fields.get(key) is not field_type or key in segment.nullable_fields
    }
    spans = sorted((segment.min_ns, segment.max_ns) for segment in segments)
    meet = any(later[0] <= earlier[1] for earlier, later in itertools.pairwise(spans))
    return set(types) if missing and meet else missing


class _Source:
    """Sequential reader of one input segment of a compaction.

    ``rows`` buffers the rows that are not merged yet. Their series IDs are replaced by ranks (positions in series key
    order).
    """

    def __init__(self, segment: Segment, ranks: Int64s) -> None:
        self._segment = segment
        self._run_ranks = ranks[segment.runs().series]
        self._next_group = 0
        self.rows: Rows | None = None
        self.refill_rows = max(segment.rows // segment.row_groups // 2, 1)
        """The next row group is read when fewer than this many rows are buffered."""

    @property
    def more(self) -> bool:
        """Whether the segment has unread row groups."""
        return self._next_group < self._segment.row_groups

    def read_group(self) -> None:
        """Read the next row group. Raises CorruptFile, OSError."""
        rows = self._segment.read_group(self._next_group, self._run_ranks)
        self._next_group += 1
        self.rows = rows if self.rows is None else concat_rows([self.rows, rows], self._segment.fields)

    def last_key(self) -> tuple[int, int]:
        """Return the sort key of the last buffered row: its series' position in key order, and its timestamp."""
        assert self.rows is not None, "the source must have buffered rows"
        return int(self.rows.series[-1]), int(self.rows.time_ns[-1])

    def take(self, below: tuple[int, int] | None) -> MemoryBlock | None:
        """Remove and return the buffered rows that sort before ``below``, or all rows if it is None.

        ``below`` is a pair of a series' position in key order and a timestamp.
        """
        rows = self.rows
        if rows is None:
            return None
        end = len(rows)
        if below is not None:
            low, high = (int(np.searchsorted(rows.series, below[0], side=side)) for side in ("left", "right"))
            end = low + int(np.searchsorted(rows.time_ns[low:high], below[1]))
        self.rows = rows.slice(end, len(rows)) if end < len(rows) else None
        return MemoryBlock.from_sorted(rows.slice(0, end)) if end else None


def _merged_rows(
    sources: Sequence[_Source], types: Mapping[str, FieldType], throttle: Throttle, on_overwrite: OnOverwrite | None
) -> Iterator[Rows]:
    """Yield the merged rows of all sources in sorted batches that never split a (series, time) key.

    A row can be emitted once every source has been read past its key, so each batch ends at the smallest last key among
    the unfinished sources. Rows with exactly that key are held back, because more may follow.
    """
    while True:
        if throttle.is_stopped():
            raise CompactionStopped
        for source in sources:
            while source.more and (source.rows is None or len(source.rows) < source.refill_rows):
                source.read_group()
        open_ends = [(source.last_key(), source) for source in sources if source.more]
        bound = min((key for key, _ in open_ends), default=None)
        blocks = [block for source in sources if (block := source.take(bound)) is not None]
        if blocks:
            yield merge_blocks(blocks, types, None, on_overwrite)
        elif bound is None:
            return
        else:
            # An input segment has buffered only rows with the same series and timestamp, so read more from that
            # segment.
            for key, source in open_ends:
                if key == bound:
                    source.read_group()
