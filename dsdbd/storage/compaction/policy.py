"""Compaction policy: pure functions that select the adjacent segments to compact next."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.storage.blocks.block import Runs

_SMALLEST_TIER_BYTES = 64 << 10
_SAMPLE_SERIES = 1_024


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


def repeated_fraction(segments: Sequence[Runs]) -> float:
    """Estimate the fraction of the rows that repeat those of another segment, from the time range of each series."""
    step = 1 + sum(len(runs.series) for runs in segments) // _SAMPLE_SERIES
    sample = np.unique(np.concatenate([runs.series[at % step :: step] for at, runs in enumerate(segments)]))
    origin_ns = float(segments[0].first_ns[0])
    first, last = np.full(len(sample), np.inf), np.full(len(sample), -np.inf)
    rows, repeated = np.zeros(len(sample)), 0.0
    for runs in sorted(segments, key=lambda runs: int(runs.last_ns.max())):
        at = np.flatnonzero(np.isin(runs.series, sample))
        series, lengths = sample.searchsorted(runs.series[at]), runs.lengths[at]
        start, end = runs.first_ns[at] - origin_ns, runs.last_ns[at] - origin_ns
        end = np.maximum(end + 1, np.nextafter(end, np.inf))
        shared = (np.minimum(end, last[series]) - np.maximum(start, first[series])).clip(0)
        repeated += float(shared @ np.minimum(lengths / (end - start), rows[series] / abs(last - first)[series]))
        first[series], last[series] = np.minimum(start, first[series]), np.maximum(end, last[series])
        rows[series] += lengths
    return repeated / float(rows.sum())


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
