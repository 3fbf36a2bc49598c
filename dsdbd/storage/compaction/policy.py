"""Compaction policy: pure functions that select the adjacent segments to compact next."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

_SMALLEST_TIER_BYTES = 64 << 10


class Coverage(NamedTuple):
    """The rows of a segment, its number of series, and the time range of its typical series."""

    rows: int
    series: int
    first_ns: int
    last_ns: int


def _tier(size: int, fan: int) -> int:
    tier = 0
    while size > _SMALLEST_TIER_BYTES * fan**tier:
        tier += 1
    return tier


def choose_merge(sizes: Sequence[int], *, fan: int, max_bytes: int) -> tuple[int, int] | None:
    """Return the half-open index range of the segments to compact, or None if no compaction is due.

    ``sizes`` is ordered oldest first. Segments are grouped into size tiers that grow by a factor of ``fan``. The newest
    segments up to a tier are compacted once there are ``fan`` of them. A row is therefore rewritten once per tier, and
    each tier up to ``max_bytes / fan`` keeps fewer than ``fan`` segments.
    """
    for tier in range(_tier(max(max_bytes // fan, 1), fan) + 1):
        start = len(sizes)
        total = 0
        while start > 0 and _tier(sizes[start - 1], fan) <= tier and total + sizes[start - 1] <= max_bytes:
            start -= 1
            total += sizes[start]
        if len(sizes) - start >= fan:
            return start, len(sizes)
    return None


def choose_full_merge(sizes: Sequence[int], *, fan: int, max_bytes: int) -> tuple[int, int] | None:
    """Return the half-open index range of the segments to compact in an idle shard, or None.

    The longest range of adjacent segments that fits in one file is chosen; ties go to the oldest range. A file is not
    rewritten just to absorb files that total less than 1/``fan`` of its size.
    """
    best: tuple[int, int] | None = None
    for start in range(len(sizes)):
        total = largest = 0
        for stop in range(start, len(sizes)):
            total += sizes[stop]
            largest = max(largest, sizes[stop])
            if total > max_bytes:
                break
            pays = stop > start and (total - largest) * fan >= largest
            if pays and (best is None or stop + 1 - start > best[1] - best[0]):
                best = start, stop + 1
    return best


def choose_completion(sizes: Sequence[int], *, max_bytes: int) -> tuple[int, int] | None:
    """Return the oldest of the newest small segments if they fill a file, and otherwise None.

    The result has over half of ``max_bytes``. Tiers alone would leave files of a much smaller fraction.
    """
    start = len(sizes)
    while start > 0 and 2 * sizes[start - 1] <= max_bytes:
        start -= 1
    total = 0
    for stop in range(start, len(sizes)):
        if (total := total + sizes[stop]) > max_bytes:
            return start, stop
    return None


def follow_each_other(segments: Sequence[Coverage], *, fan: int) -> bool:
    """Return True if less than 1/``fan`` of the rows can have duplicates in other segments, judging by their times."""
    ordered, repeated = sorted(segments, key=lambda one: one.first_ns), 0.0
    for at, one in enumerate(ordered):
        for other in ordered[at + 1 :]:
            if other.first_ns > one.last_ns:
                break
            shared_ns = min(one.last_ns, other.last_ns) - other.first_ns + 1
            repeated += shared_ns * min(each.rows / (each.last_ns - each.first_ns + 1) for each in (one, other))
    return repeated * fan < sum(one.rows for one in segments)


def within_memory(group_bytes: Sequence[int], start: int, stop: int, *, max_bytes: int) -> int:
    """Return a new ``stop`` for a range of segments so that compacting them fits in ``max_bytes`` of memory.

    ``group_bytes`` holds the size of each segment's largest row group. At least two segments are kept.
    """
    end = start + min(2, stop - start)
    total = sum(group_bytes[start:end])
    while end < stop and total + group_bytes[end] <= max_bytes:
        total += group_bytes[end]
        end += 1
    return end


def balanced_suffix(sizes: Sequence[int], growth: int) -> int:
    """Return the first index from which two or more segments total ``growth`` times the largest, or ``len(sizes)``.

    Compacting only such ranges rewrites each row a logarithmic number of times.
    """
    return next((at for at in range(len(sizes) - 1) if sum(sizes[at:]) >= growth * max(sizes[at:])), len(sizes))
