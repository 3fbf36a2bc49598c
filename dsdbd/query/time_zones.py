"""Vectorised UTC offset lookup, and GROUP BY time buckets in local time.

``zoneinfo`` only returns the offset for one timestamp at a time. This module finds offset transitions by sampling the
offset every few days and bisecting between samples that differ. Transitions are computed and cached in blocks of
several years.
"""

from __future__ import annotations

from bisect import bisect_right
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np

from dsdbd.model.columns import Int64s

SECOND_NS = 1_000_000_000
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_BLOCK_S = 1 << 29
"""The time span, in seconds, for which a time zone's UTC offset transitions are computed and cached together.

It is about 17 years.
"""
_STEP_S = 3 * 86_400
"""The interval at which a time zone's UTC offset is sampled to find its transitions.

No time zone has ever changed its offset and changed it back within this time.
"""
_CACHED_BLOCKS = 1024
_DAY_S = 86_400
_INT64_LIMIT = 1 << 63


def _offset_s(zone: ZoneInfo, time_s: int) -> int:
    offset = (_EPOCH + timedelta(seconds=time_s)).astimezone(zone).utcoffset()
    return 0 if offset is None else round(offset.total_seconds())


@lru_cache(maxsize=_CACHED_BLOCKS)
def _offset_changes_of_block(name: str, number: int) -> tuple[list[int], list[int]]:
    """Return the start time of each UTC offset in a block of years, and the offsets, both in seconds."""
    zone = ZoneInfo(name)
    start = number * _BLOCK_S
    times, offsets = [start], [_offset_s(zone, start)]
    before, known = start, offsets[0]
    while before < start + _BLOCK_S - 1:
        after = min(before + _STEP_S, start + _BLOCK_S - 1)
        offset = _offset_s(zone, after)
        if offset != known:
            low, high = before, after
            while high - low > 1:
                middle = (low + high) // 2
                if _offset_s(zone, middle) == known:
                    low = middle
                else:
                    high = middle
            times.append(high)
            offset = _offset_s(zone, high)
            offsets.append(offset)
            before, known = high, offset
        else:
            before = after
    return times, offsets


def _offset_changes(name: str, low_s: int, high_s: int) -> tuple[Int64s, Int64s]:
    times: list[int] = []
    offsets: list[int] = []
    for number in range(low_s // _BLOCK_S, high_s // _BLOCK_S + 1):
        more_times, more_offsets = _offset_changes_of_block(name, number)
        times += more_times
        offsets += more_offsets
    return np.array(times, dtype=np.int64), np.array(offsets, dtype=np.int64)


def _offset_spans(name: str, first_ns: int, last_ns: int) -> list[tuple[int, int]]:
    """Split a time range at UTC offset transitions, and return the start time and offset of each span."""
    first_s, last_s = first_ns // SECOND_NS, last_ns // SECOND_NS
    spans: list[tuple[int, int]] = []
    for number in range(first_s // _BLOCK_S, last_s // _BLOCK_S + 1):
        times, offsets = _offset_changes_of_block(name, number)
        for index in range(max(bisect_right(times, first_s) - 1, 0), bisect_right(times, last_s)):
            if not spans or spans[-1][1] != offsets[index] * SECOND_NS:
                spans.append((max(times[index] * SECOND_NS, first_ns), offsets[index] * SECOND_NS))
    return spans


def uniform_offset(first_ns: int, last_ns: int, interval_ns: int, offset_ns: int, name: str) -> int | None:
    """Return the bucket offset that makes UTC buckets coincide with local-time buckets throughout a time range.

    Return None if the UTC offset changes in or near the range, in which case the buckets can differ in length.
    """
    if not name:
        return offset_ns
    # A timestamp's bucket depends on the UTC offsets from the start of the previous bucket to the end of its own.
    low_ns, high_ns = first_ns - 2 * interval_ns, last_ns + interval_ns
    if low_ns < -_INT64_LIMIT or high_ns >= _INT64_LIMIT:
        return None
    spans = _offset_spans(name, low_ns, high_ns)
    return (offset_ns - spans[0][1]) % interval_ns if len(spans) == 1 else None


def zone_offsets(name: str, times_ns: Int64s) -> Int64s:
    """Return the UTC offset of the time zone ``name`` at each timestamp, in nanoseconds."""
    if len(times_ns) == 0:
        return np.zeros(0, dtype=np.int64)
    low_s, high_s = int(times_ns.min()) // SECOND_NS, int(times_ns.max()) // SECOND_NS
    times, offsets = _offset_changes(name, low_s, high_s)
    if len(times) == 1:
        return np.full(len(times_ns), offsets[0] * SECOND_NS, dtype=np.int64)
    result: Int64s = offsets[np.searchsorted(times, times_ns // SECOND_NS, side="right") - 1] * SECOND_NS
    return result


def is_aligned(name: str, first_s: int, last_s: int, step_s: int) -> bool:
    """Return True if a zone's UTC offsets and transition times within a time range are all multiples of a step.

    Returns False for an unknown zone.
    """
    try:
        times, offsets = _offset_changes(name, first_s, last_s)
    except (KeyError, OSError, ValueError):
        return False
    first, end = np.searchsorted(times, [first_s, last_s], side="right")
    times, offsets = times[first - 1 : end], offsets[first - 1 : end]
    changes = times[1:][offsets[1:] != offsets[:-1]]
    return not (offsets % step_s).any() and not (changes % step_s).any()


def has_local_days(interval_ns: int, name: str) -> bool:
    """Return True for buckets of at least a day in a time zone, which start when its clock first reaches their time."""
    return bool(name) and interval_ns >= _DAY_S * SECOND_NS


def day_numbers(times_ns: Int64s, interval_ns: int, offset_ns: int, name: str) -> Int64s:
    """Return the number of each timestamp's bucket, if ``has_local_days``. Setting the clock back never lowers it."""
    times_s = times_ns // SECOND_NS
    changes, offsets = _changes_around(name, times_s)
    span = np.searchsorted(changes, times_s, side="right") - 1
    reached_s = changes[span] + offsets[np.maximum(span - 1, 0)]
    is_repeated = times_s + offsets[span] < reached_s
    local_ns = np.where(is_repeated, reached_s * SECOND_NS - 1, times_ns + offsets[span] * SECOND_NS)
    return (local_ns - offset_ns) // interval_ns


def day_starts(numbers: Int64s, interval_ns: int, offset_ns: int, name: str) -> Int64s:
    """Return the start of each bucket that ``day_numbers`` has numbered."""
    local_ns = numbers * interval_ns + offset_ns
    local_s = local_ns // SECOND_NS
    changes, offsets = _changes_around(name, local_s)
    span = np.searchsorted(np.maximum.accumulate(changes[1:] + offsets[:-1]), local_s, side="right")
    is_skipped = local_s - offsets[span] < changes[span]
    return np.where(is_skipped, changes[span] * SECOND_NS, local_ns - offsets[span] * SECOND_NS)


def day_start(time_ns: int, shift: int, interval_ns: int, offset_ns: int, name: str) -> int:
    """Return the start of the bucket that is ``shift`` buckets after a timestamp's bucket, if ``has_local_days``."""
    if max(abs(time_ns), abs(time_ns + shift * interval_ns)) + 3 * interval_ns >= _INT64_LIMIT:
        return time_ns - (time_ns - offset_ns) % interval_ns + shift * interval_ns  # Local time could overflow.
    grid = interval_ns, offset_ns, name
    return int(day_starts(day_numbers(np.array([time_ns]), *grid) + shift, *grid)[0])


def _changes_around(name: str, times_s: Int64s) -> tuple[Int64s, Int64s]:
    return _offset_changes(name, int(times_s.min()) - 2 * _DAY_S, int(times_s.max()) + 2 * _DAY_S)


def bucket_bounds(
    times_ns: Int64s, interval_ns: int, offset_ns: int, name: str, *, ascending: bool = True
) -> tuple[Int64s, Int64s]:
    """Return the start and the exclusive end of each timestamp's bucket. An empty ``name`` means UTC.

    A local bucket that contains an offset transition is shorter or longer than the interval. Intervals of less than a
    day follow InfluxDB 1.x: a bucket start is only moved by less than one interval. When the clock is set back, a
    timestamp's bucket may start inside the previous bucket, to which the timestamp then belongs in ascending order.
    """
    if not name:
        starts = (times_ns - offset_ns) // interval_ns * interval_ns + offset_ns
        return starts, starts + interval_ns
    if has_local_days(interval_ns, name) and len(times_ns):
        grid = interval_ns, offset_ns, name
        numbers = day_numbers(times_ns, *grid)
        return day_starts(numbers, *grid), day_starts(numbers + 1, *grid)
    starts, ends = _local_bucket_bounds(times_ns, interval_ns, offset_ns, name)
    if ascending:
        early, until = _local_bucket_bounds(starts - 1, interval_ns, offset_ns, name)
        inside = until > starts
        if bool(inside.any()):
            starts, ends = np.where(inside, early, starts), np.where(inside, until, ends)
    return starts, ends


def bucket_boundaries(
    first_ns: int, last_ns: int, interval_ns: int, offset_ns: int, name: str, *, ascending: bool = True
) -> tuple[Int64s, Int64s]:
    """Return the timestamps from ``first_ns`` to ``last_ns`` at which the bucket changes, and each new bucket.

    The result is two int64 arrays, ``edges`` and ``buckets``. ``edges`` is strictly ascending and starts with
    ``first_ns``. A timestamp ``t`` with ``edges[i] <= t < edges[i + 1]`` is in the bucket that starts at
    ``buckets[i]``, as computed by ``bucket_bounds``. When the clock is set back, a bucket's start can differ from its
    edge, and a bucket can occur twice.

    The cost is proportional to the number of intervals in the range, which the caller must limit.
    """
    spans = _offset_spans(name, first_ns, last_ns) if name else [(first_ns, 0)]
    ends_ns = [start_ns for start_ns, _ in spans[1:]] + [last_ns + 1]
    # The bucket can change only where the UTC offset changes or the local time is a multiple of the interval.
    parts: list[Int64s] = []
    for (start_ns, zone_ns), end_ns in zip(spans, ends_ns, strict=True):
        next_ns = start_ns + interval_ns - (start_ns + zone_ns - offset_ns) % interval_ns
        parts += [np.array([start_ns], dtype=np.int64), _steps(next_ns, end_ns - 1, interval_ns)]
    edges = np.concatenate(parts)
    buckets, _ = bucket_bounds(edges, interval_ns, offset_ns, name, ascending=ascending)
    changed = np.append(True, buckets[1:] != buckets[:-1])
    return edges[changed], buckets[changed]


def _steps(first_ns: int, last_ns: int, step_ns: int) -> Int64s:
    """Return the times ``first_ns + i * step_ns`` up to ``last_ns``.

    ``np.arange`` computes its length in floating point, which can drop the last time of a range of over 104 days.
    """
    if first_ns > last_ns:
        return np.zeros(0, dtype=np.int64)
    return first_ns + np.arange((last_ns - first_ns) // step_ns + 1, dtype=np.int64) * step_ns


def _local_bucket_bounds(times: Int64s, interval_ns: int, offset_ns: int, name: str) -> tuple[Int64s, Int64s]:
    zone = zone_offsets(name, times)
    into = (times + zone - offset_ns) % interval_ns
    starts = times - into
    moved = zone - zone_offsets(name, starts)
    starts = np.where(np.abs(moved) < interval_ns, starts + moved, starts)
    ends = times + (interval_ns - into)
    end_offsets = zone_offsets(name, ends)
    moved = zone - end_offsets
    # Skipped local time belongs to the next bucket, so a bucket's end moves back only if the UTC offset at the new end
    # is unchanged.
    holds = (moved > 0) | ((moved < 0) & (zone_offsets(name, ends + moved) == end_offsets))
    return starts, np.where(holds & (np.abs(moved) < interval_ns), ends + moved, ends)


def list_bucket_starts(
    first_ns: int, last_ns: int, interval_ns: int, offset_ns: int, name: str, *, ascending: bool = True
) -> Int64s:
    """Return the starts of all buckets that overlap an inclusive time range, in ascending order."""
    if first_ns > last_ns:
        return np.zeros(0, dtype=np.int64)
    if (uniform_ns := uniform_offset(first_ns, last_ns, interval_ns, offset_ns, name)) is not None:
        return _steps(first_ns - (first_ns - uniform_ns) % interval_ns, last_ns, interval_ns)
    return np.unique(bucket_boundaries(first_ns, last_ns, interval_ns, offset_ns, name, ascending=ascending)[1])


def local_times_and_suffixes(name: str, times_ns: Int64s) -> tuple[Int64s, Any]:
    """Return the local time of each timestamp in nanoseconds, and its RFC 3339 offset suffix (``Z``, ``+02:00``)."""
    offsets = zone_offsets(name, times_ns)
    distinct, place = np.unique(offsets, return_inverse=True)
    return times_ns + offsets, np.array([_offset_text(int(one)) for one in distinct])[place]


def _offset_text(offset_ns: int) -> bytes:
    if offset_ns == 0:
        return b"Z"
    minutes = abs(offset_ns) // (60 * SECOND_NS)
    return f"{'-' if offset_ns < 0 else '+'}{minutes // 60:02d}:{minutes % 60:02d}".encode()
