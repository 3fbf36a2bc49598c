"""Segment file naming. A flushed segment gets a new number; a compacted segment gets its inputs' number range."""

from __future__ import annotations

import re
from collections.abc import Iterable

_NAME = re.compile(r"([0-9]{8,})(?:-([0-9]{8,}))?\.parquet")


def segment_name(low: int, high: int) -> str:
    """Return the file name of the segment that covers the numbers ``low`` to ``high``."""
    return f"{low:08d}.parquet" if low == high else f"{low:08d}-{high:08d}.parquet"


def parse_segment_name(name: str) -> tuple[int, int] | None:
    """Return the lowest and highest number in a segment file name, or None if it is not a segment name."""
    match = _NAME.fullmatch(name)
    if match is None:
        return None
    low = int(match[1])
    return low, low if match[2] is None else int(match[2])


def superseded(ranges: Iterable[tuple[int, int]]) -> set[tuple[int, int]]:
    """Return the segment number ranges that are contained in another range.

    The corresponding files were replaced by a compaction, but a crash prevented their removal.
    """
    ordered = sorted(set(ranges), key=lambda item: (item[0], -item[1]))
    inside: set[tuple[int, int]] = set()
    reach = -1
    for low, high in ordered:
        if high <= reach:
            inside.add((low, high))
        else:
            reach = high
    return inside
