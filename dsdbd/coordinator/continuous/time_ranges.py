"""Set operations on lists of time ranges."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TypeAlias

import numpy as np

from dsdbd.model.columns import Int64s

Range: TypeAlias = tuple[int, int]
"""An inclusive start and an exclusive end, in nanoseconds."""


def union(ranges: Iterable[Range]) -> list[Range]:
    """Return sorted, disjoint, non-empty ranges that cover the same timestamps as ``ranges``."""
    merged: list[Range] = []
    for start, end in sorted(ranges):
        if merged and start <= merged[-1][1]:
            merged[-1] = merged[-1][0], max(merged[-1][1], end)
        elif start < end:
            merged.append((start, end))
    return merged


def subtract(ranges: Sequence[Range], removed: Iterable[Range]) -> list[Range]:
    """Return the parts of sorted, disjoint ranges that are outside ``removed``."""
    remaining = list(ranges)
    for low, high in union(removed):
        parts = (part for start, end in remaining for part in ((start, min(end, low)), (max(start, high), end)))
        remaining = [(start, end) for start, end in parts if start < end]
    return remaining


def intersect(ranges: Sequence[Range], others: Iterable[Range]) -> list[Range]:
    """Return the parts of sorted, disjoint ranges that are inside ``others``."""
    return subtract(ranges, subtract(ranges, others))


def cover(ranges: Sequence[Range], times_ns: Int64s, min_gap_ns: int, max_ranges: int) -> list[Range]:
    """Extend sorted ranges to cover one or more timestamps, closing small gaps until at most ``max_ranges`` remain."""
    first_ns, last_ns = times_ns.item(times_ns.argmin()), times_ns.item(times_ns.argmax())
    if ranges and ranges[-1][0] <= first_ns and last_ns < ranges[-1][1] + min_gap_ns:
        return [*ranges[:-1], (ranges[-1][0], max(ranges[-1][1], last_ns + 1))]
    known = np.array(ranges, dtype=np.int64).reshape(-1, 2)
    starts, ends = np.sort(np.append(known[:, 0], times_ns)), np.sort(np.append(known[:, 1], times_ns + 1))
    gaps = starts[1:] - ends[:-1]
    cuts = np.flatnonzero(gaps >= min_gap_ns)
    cuts = np.sort(cuts[np.argsort(-gaps[cuts])[: max_ranges - 1]])
    return list(zip(starts[np.append(0, cuts + 1)].tolist(), ends[np.append(cuts, -1)].tolist(), strict=True))
