"""Finds the rows at which GROUP BY time buckets start. Large buckets are found by a search instead of row by row."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.query.calendar_buckets import CalendarBuckets
from dsdbd.query.time_zones import bucket_boundaries, bucket_bounds, uniform_offset

_MIN_ROWS_PER_BUCKET = 16
"""The minimum average number of rows per bucket at which searching for bucket starts pays off.

With fewer rows per bucket, dividing every timestamp by the interval is faster.
"""
_MIN_ROWS = 2_048
"""The minimum number of rows at which bucket starts are found by searching.

With fewer rows, dividing every timestamp by the interval is faster.
"""
_MAX_CORRECTION_ROWS = 2
"""How many rows the search for a time bucket's first row steps from its estimate before using binary search.

Points usually arrive at regular intervals, so most estimates are close.
"""

BucketStarts = tuple[Int64s, Int64s, Int64s]
"""The positions of the non-empty GROUP BY time buckets in scanned rows, as three int64 arrays in row order.

For each bucket, the arrays hold its first row, the index of its run (the consecutive rows of one series) and its start
time.
"""


def split_into_buckets(
    times: Int64s, run_starts: Int64s, interval_ns: int, offset_ns: int, zone: str = "", *, ascending: bool = True
) -> BucketStarts:
    """Split the rows of each series at the boundaries of the GROUP BY time buckets.

    Args:
        times: The timestamps of the rows, ascending within each run (the consecutive rows of one series).
        run_starts: The first row of each run. No run is empty.
        interval_ns: The interval of ``GROUP BY time``.
        offset_ns: The offset of ``GROUP BY time``.
        zone: The time zone of ``tz()``, or "" for UTC.
        ascending: The sort order of the result, which affects the buckets when the local clock is set back.
    """
    if zone and len(times):
        first, last = times[run_starts], times[np.append(run_starts[1:], len(times)) - 1]
        first_ns, last_ns = int(first.min()), int(last.max())
        uniform_ns = uniform_offset(first_ns, last_ns, interval_ns, offset_ns, zone)
        if uniform_ns is not None:
            return split_into_buckets(times, run_starts, interval_ns, uniform_ns)
        if (last_ns - first_ns) // interval_ns >= len(times):  # more intervals than rows
            bucket_of_row, _ = bucket_bounds(times, interval_ns, offset_ns, zone, ascending=ascending)
            return _split_at_changes(bucket_of_row, run_starts)
        edges, buckets = bucket_boundaries(first_ns, last_ns, interval_ns, offset_ns, zone, ascending=ascending)
        starts, run, number = _split_at_edges(times, run_starts, edges)
        # When the local clock is set back, a bucket can occur twice with no rows in between.
        bucket = buckets[number]
        is_new = np.append(True, (bucket[1:] != bucket[:-1]) | (run[1:] != run[:-1]))
        return starts[is_new], run[is_new], bucket[is_new]
    found = find_bucket_starts(times, run_starts, interval_ns, offset_ns)
    if found is not None:
        return found
    starts, run, number = _split_at_changes((times - offset_ns) // interval_ns, run_starts)
    return starts, run, number * interval_ns + offset_ns


def split_into_months(times: Int64s, run_starts: Int64s, calendar: CalendarBuckets) -> BucketStarts:
    """Split the rows of each series like ``split_into_buckets``, but at the boundaries of calendar buckets."""
    if len(times) == 0:
        return times, times, times
    first, last = times[run_starts], times[np.append(run_starts[1:], len(times)) - 1]
    edges = calendar.edges(int(first.min()), int(last.max()))[:-1]
    starts, run, index = _split_at_edges(times, run_starts, edges)
    return starts, run, edges[index]


def _split_at_changes(numbers: Int64s, run_starts: Int64s) -> BucketStarts:
    """Split the rows of each series wherever a row's time bucket number differs from the previous row's."""
    changed = np.empty(len(numbers), dtype=np.bool_)
    np.not_equal(numbers[1:], numbers[:-1], out=changed[1:])
    changed[run_starts] = True
    starts = np.flatnonzero(changed)
    return starts, np.searchsorted(run_starts, starts, side="right") - 1, numbers[starts]


def _split_at_edges(times: Int64s, run_starts: Int64s, edges: Int64s) -> BucketStarts:
    """Split the rows of each series into time buckets at the sorted timestamps ``edges``.

    The edges must cover all rows. The third array of the result holds indexes into ``edges`` instead of start times.
    """
    if len(times) >= _MIN_ROWS:
        ends = np.append(run_starts[1:], len(times))
        lowest = np.searchsorted(edges, times[run_starts], side="right") - 1
        counts = np.searchsorted(edges, times[ends - 1], side="right") - lowest
        if int(counts.sum()) * _MIN_ROWS_PER_BUCKET <= len(times):
            run, number = _list_buckets(lowest, counts)
            if (found := _search(times, run_starts, ends, run, edges[number], number)) is not None:
                return found
    return _split_at_changes(np.searchsorted(edges, times, side="right") - 1, run_starts)


def find_bucket_starts(times: Int64s, run_starts: Int64s, interval_ns: int, offset_ns: int) -> BucketStarts | None:
    """Find the first row of each fixed-length bucket by searching. Return None if the buckets are too small."""
    if len(times) < _MIN_ROWS:
        return None
    ends = np.append(run_starts[1:], len(times))
    lowest = (times[run_starts] - offset_ns) // interval_ns
    counts = (times[ends - 1] - offset_ns) // interval_ns - lowest + 1
    if int(counts.sum()) * _MIN_ROWS_PER_BUCKET > len(times) or int(counts.min()) < 1:
        return None
    run, number = _list_buckets(lowest, counts)
    edge = number * interval_ns + offset_ns
    return _search(times, run_starts, ends, run, edge, edge)


def _list_buckets(lowest: Int64s, counts: Int64s) -> tuple[Int64s, Int64s]:
    """List the time buckets that each series spans, as arrays of series run indexes and bucket numbers.

    ``lowest`` holds each run's first bucket number, and ``counts`` holds its number of buckets.
    """
    run = np.repeat(np.arange(len(counts)), counts)
    return run, np.arange(len(run)) + (lowest - (np.cumsum(counts) - counts))[run]


def _search(
    times: Int64s, run_starts: Int64s, ends: Int64s, run: Int64s, edge: Int64s, label: Int64s
) -> BucketStarts | None:
    """Find the first row of each time bucket by interpolation search. The result omits empty buckets.

    ``edge`` holds each bucket's start time, and ``run`` selects the range of rows (one series) to search.
    """
    first, last = times[run_starts], times[ends - 1]
    begin, end = run_starts[run], ends[run]
    # Estimate in floats, which cannot overflow. Rounding errors are corrected below, like irregular timestamps.
    origin = first.astype(np.float64)
    rows_per_ns = (ends - run_starts - 1) / np.maximum(last - origin, 1.0)
    expected = np.ceil((edge - origin[run]) * rows_per_ns[run])
    at = begin + np.clip(expected, 0, end - begin - 1).astype(np.int64)
    for _ in range(_MAX_CORRECTION_ROWS):
        at -= (at > begin) & (times[at - 1] >= edge)
        at += (at < end - 1) & (times[at] < edge)
    wrong = np.flatnonzero((times[at] < edge) | ((at > begin) & (times[at - 1] >= edge)))
    if len(wrong):
        at[wrong] = _first_rows(times, begin[wrong], end[wrong] - 1, edge[wrong])
        if bool((times[at] < edge).any()):
            return None  # a bucket starts before the minimum timestamp
    # An empty bucket starts at the same row as the next bucket.
    filled = np.append(at[1:] != at[:-1], True)
    return at[filled], run[filled], label[filled]


def _first_rows(times: Int64s, low: Int64s, high: Int64s, edge: Int64s) -> Int64s:
    """Binary-search rows ``low`` to ``high`` for the first timestamp at or after ``edge``, defaulting to ``high``."""
    while bool((low < high).any()):
        middle = (low + high) >> 1
        before = times[middle] < edge
        low, high = np.where(before & (low < high), middle + 1, low), np.where(before, high, middle)
    return low
