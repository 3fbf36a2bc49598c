"""Merges segments of one measurement into one, row group by row group, so that files of any size fit into memory."""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec
import numpy as np

from dsdbd.errors import CorruptData
from dsdbd.limits import MIN_RAFT_FREE_BYTES
from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.block import DamagedBlock
from dsdbd.storage.blocks.rows import Rows, concat_rows
from dsdbd.storage.compaction.policy import choose_full_merge, choose_merge, within_memory
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.segment.format import DEFAULT_LAYOUT, SegmentLayout
from dsdbd.storage.segment.reader import Segment, schema_of
from dsdbd.storage.segment.writer import SegmentWriter, unthrottled
from dsdbd.storage.settings import StoreSettings
from dsdbd.system import durable_files
from dsdbd.system.free_space import reserve_of, space_of

_RESERVE_BYTES = 64 << 20
"""Free space that a merge leaves, whatever the settings."""


class CompactionStopped(Exception):
    """The merge was stopped early; its unfinished file is gone."""


class Throttle(msgspec.Struct, frozen=True):
    """Keeps a merge within a rate, and stops it.

    ``rest`` is called with the decoded bytes of each row group that was written, and may wait. ``is_stopped`` says
    whether to end early.
    """

    rest: Callable[[int], None]
    is_stopped: Callable[[], bool]


UNTHROTTLED = Throttle(unthrottled, lambda: False)


def throttle_wait_s(size_bytes: int, bytes_per_s: int, spent_s: float) -> float:
    """Time to wait after ``size_bytes`` that took ``spent_s``, so as to stay within the rate. Pure."""
    return max(0.0, size_bytes / bytes_per_s - spent_s)


def choose_segments(segments: Sequence[Segment], settings: StoreSettings, *, full: bool) -> list[Segment]:
    """Neighbouring segments to merge now, oldest first; empty when there is nothing to do. Pure."""
    plan = choose_full_merge if full else choose_merge
    sizes = [segment.memory_bytes for segment in segments]
    choice = plan(sizes, fan=settings.merge_files, max_bytes=settings.merge_max_bytes)
    if choice is None:
        return []
    held = [segment.group_bytes for segment in segments]
    return list(segments[choice[0] : within_memory(held, *choice, max_bytes=settings.merge_memory_bytes)])


def has_room(directory: Path, size_bytes: int, reserve_bytes: int = 0) -> bool:
    """Whether a new file of so many bytes leaves as many free for the log, and the reserve. Raises OSError."""
    space = space_of(directory)
    return space.free > 2 * size_bytes + max(_RESERVE_BYTES, reserve_of(space.total, reserve_bytes))


def has_room_to_purge(directory: Path, size_bytes: int) -> bool:
    """Whether a file can be rewritten without its deleted rows. That frees space, so it may use the reserve.

    Raises OSError.
    """
    return space_of(directory).free > size_bytes + MIN_RAFT_FREE_BYTES


def all_rows(rows: Rows) -> Rows:
    """Every row."""
    return rows


def merge_segments(
    segments: Sequence[Segment],
    ranks: Int64s,
    series: SeriesSet,
    path: Path,
    throttle: Throttle = UNTHROTTLED,
    filter_rows: Callable[[Rows], Rows] = all_rows,
    layout: SegmentLayout = DEFAULT_LAYOUT,
) -> Int64s | None:
    """Write the rows of ``segments``, oldest first, to the segment ``path``; returns the rank of each of its runs.

    ``ranks``: by series number its place in ``series``, which is in key order and holds every series of the segments.
    Rows of the same series and time are folded as by ``fold_for_storage``; then ``filter_rows`` may leave out rows,
    which have ranks for series. None, and no file, when no row is left. Memory: about two row groups of each segment.
    Durable on return. Raises DamagedBlock, CompactionStopped and OSError; then no file is left.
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
            for rows in _merged_rows(sources, types, throttle):
                writer.append(filter_rows(rows))
            if not writer.rows:
                raise _NoRowsLeftError
            return writer.finish()
    except _NoRowsLeftError:
        return None


class _NoRowsLeftError(Exception):
    """No row is left, so the unfinished file must go."""


def _nullable(segments: Sequence[Segment], types: Mapping[str, FieldType]) -> set[str]:
    """Fields that some row of the result may not have.

    Of two rows of one series and time the older keeps only the fields that the newer does not have. So where rows of
    two files may meet and some of them do not have a field, any field may be missing.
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
    """Reads one segment from front to back; ``rows``: read and not yet merged, with ranks for series numbers."""

    def __init__(self, segment: Segment, ranks: Int64s) -> None:
        self._segment = segment
        self._run_ranks = ranks[segment.runs().series]
        self._next_group = 0
        self.rows: Rows | None = None
        self.refill_rows = max(segment.rows // segment.row_groups // 2, 1)
        """The next row group is read when fewer rows are left."""

    @property
    def more(self) -> bool:
        """Whether row groups are left to read."""
        return self._next_group < self._segment.row_groups

    def read_group(self) -> None:
        """Read the next row group. Raises DamagedBlock, OSError."""
        try:
            rows = self._segment.read_group(self._next_group, self._run_ranks)
        except CorruptData as error:
            raise DamagedBlock(error.message, self._segment) from error
        self._next_group += 1
        self.rows = rows if self.rows is None else concat_rows([self.rows, rows], self._segment.fields)

    def last_key(self) -> tuple[int, int]:
        """Rank and time of the last row that was read."""
        assert self.rows is not None, "asked of sources with rows"
        return int(self.rows.series[-1]), int(self.rows.time_ns[-1])

    def take(self, below: tuple[int, int] | None) -> MemoryBlock | None:
        """Remove and return the rows in front of a rank and time, or all."""
        rows = self.rows
        if rows is None:
            return None
        end = len(rows)
        if below is not None:
            low, high = (int(np.searchsorted(rows.series, below[0], side=side)) for side in ("left", "right"))
            end = low + int(np.searchsorted(rows.time_ns[low:high], below[1]))
        self.rows = rows.slice(end, len(rows)) if end < len(rows) else None
        return MemoryBlock.from_sorted(rows.slice(0, end)) if end else None


def _merged_rows(sources: Sequence[_Source], types: Mapping[str, FieldType], throttle: Throttle) -> Iterator[Rows]:
    """The rows of all sources by (series, time, version), folded, in pieces that share no series and time.

    A row can be merged when all sources were read beyond its series and time. So the bound is the least of the last
    rows that were read of sources with more to come. Rows at the bound wait, because others of their time may follow.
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
            held = {key for block in blocks for key in block.fields}
            yield merge_blocks(blocks, {key: types[key] for key in types if key in held})
        elif bound is None:
            return
        else:
            # All rows that were read of some source have one series and time: read on.
            for key, source in open_ends:
                if key == bound:
                    source.read_group()
