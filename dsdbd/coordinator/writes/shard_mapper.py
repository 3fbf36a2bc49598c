"""Maps points to shards: the timestamp selects the shard group, and ``placement_hash`` selects the shard.

This module performs no I/O.
"""

from __future__ import annotations

from bisect import bisect_right
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.meta.state.lookups import oldest_writable_ns
from dsdbd.meta.state.partitions import placement_by_value, placement_hash
from dsdbd.meta.state.shard_group_times import shard_group_bounds
from dsdbd.model.field_type import has_changed_types
from dsdbd.model.point_sets import columns_of, times_of
from dsdbd.model.samples import Samples, are_small

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping, Sequence

    from dsdbd.meta.state import RetentionPolicy, Shard, ShardGroup
    from dsdbd.model.columns import Bools, Int64s, Points
    from dsdbd.model.field_type import FieldType

try:
    from dsdbd.model.compiled_samples import divide_samples, match_schema, positions_by_tag, samples_of_tables

    _IS_COMPILED = True
except ImportError:
    _IS_COMPILED = False

    def divide_samples(samples: Samples, part_of: Int64s) -> list[tuple[int, Samples]]:
        """Split a table of field values by the partition numbers in ``part_of``, and return (number, table) pairs."""
        return list(samples.divide(part_of))

    def samples_of_tables(tables: Sequence[Points]) -> Samples:
        """Convert tables of points to one table of field values."""
        return Samples.of_tables(tables)


_start = attrgetter("start_ns")
_MIN_TABLES_TO_JOIN, _MAX_ROWS_TO_JOIN = 3, 512


def is_covered(points: Sequence[Points], policy: RetentionPolicy, now_ns: int) -> bool:
    """Return True if every row falls in a live shard group and no row is beyond the retention policy."""
    times = times_of(points)
    first_ns, last_ns = _bounds(times)
    if (oldest_ns := oldest_writable_ns(policy, now_ns)) is not None and first_ns < oldest_ns:
        return False
    groups = policy.shard_groups
    return _only_group(first_ns, last_ns, groups) is not None or bool((group_positions(times, groups) >= 0).all())


def have_first_types(points: Sequence[Points], policy: RetentionPolicy) -> bool:
    """Return True if all fields match their registered types, and no measurement has had a field type change.

    A field with several types needs a further check, because the valid type depends on the shard group.
    """
    if _IS_COMPILED and type(points) is Samples:
        return match_schema(points.fields, policy.schema.buckets)
    # Cache schema lookups, because one measurement can have thousands of fields.
    schemas: dict[str, Mapping[str, FieldType]] = {}
    for measurement, key, kind in columns_of(points):
        known = schemas.get(measurement)
        if known is None:
            known = policy.schema.get(measurement)
            if known is None or has_changed_types(known):
                return False
            schemas[measurement] = known
        if known.get(key) is not kind:
            return False
    return True


def uncovered_times(points: Sequence[Points], policy: RetentionPolicy, at_most: int) -> list[int]:
    """Return up to ``at_most`` timestamps that need a new shard group, one per interval, in ascending order."""
    if not points:
        return []
    times = times_of(points)
    times = np.unique(times[group_positions(times, policy.shard_groups) < 0])
    found: list[int] = []
    at = 0
    while at < len(times) and len(found) < at_most:
        found.append(int(times[at]))
        at = int(np.searchsorted(times, shard_group_bounds(found[-1], policy.shard_group_duration_ns)[1]))
    return found


def covered_rows(part: Points, groups: Sequence[ShardGroup]) -> Bools:
    """Return a boolean mask of the rows whose timestamps fall in one of the shard groups."""
    return group_positions(part.time_ns, groups) >= 0


class ShardPoints(NamedTuple):
    """A shard and the points that belong to it."""

    shard: Shard
    points: Sequence[Points]


def split_by_shard(
    points: Sequence[Points], groups: Sequence[ShardGroup], *, may_join: bool = False
) -> list[ShardPoints]:
    """Group points by shard, preserving row order. Every timestamp must fall in one of the shard groups.

    If ``may_join`` is true and the split would produce many small tables of points, the points are converted to
    ``Samples``, which hold one field value per row.
    """
    if type(points) is Samples:
        return _split_samples(points, groups) if points else []
    routed: dict[int, tuple[Shard, list[Points]]] = {}
    parts = [part for part in points if len(part)]
    if not parts:
        return []
    # There may be thousands of small tables, so look up the shard groups of all rows in one vectorized call.
    times = times_of(parts)
    only = _only_group(*_bounds(times), groups)
    if only is not None:
        if may_join and _would_be_thin(parts, len(only.shards)):
            samples = samples_of_tables(parts)
            return _divided(samples, only, _shard_positions(samples.keys, only))
        for part in parts:
            _route_by_series(part, only, routed)
        return [ShardPoints(*found) for found in routed.values()]
    group_of_row = group_positions(times, groups)
    # The row offsets at which the shard group changes, followed by the total row count.
    cuts = [*(np.flatnonzero(np.diff(group_of_row)) + 1).tolist(), len(times)]
    shard_count = len(groups[group_of_row[0]].shards)
    if may_join and (_would_be_thin(parts, shard_count) or _would_fragment(parts, group_of_row, len(cuts))):
        return _split_samples(samples_of_tables(parts), groups)
    start = at = 0
    for part in parts:
        stop = start + len(part)
        bounds = [start]
        while cuts[at] < stop:
            if cuts[at] > start:
                bounds.append(cuts[at])
            at += 1
        positions = group_of_row[bounds].tolist()
        for position, piece in _split_by_time(part, [bound - start for bound in bounds], positions):
            _route_by_series(piece, groups[position], routed)
        start = stop
    return [ShardPoints(*found) for found in routed.values()]


def _would_be_thin(parts: Sequence[Points], shard_count: int) -> bool:
    """Return True if each shard of a group would receive several tables with few rows."""
    if shard_count == 1 or len(parts) < _MIN_TABLES_TO_JOIN or any(part.versions is not None for part in parts):
        return False
    columns = sum([min(len(part.series), shard_count) * len(part.fields) for part in parts])
    return sum([len(part) * len(part.fields) for part in parts]) <= _MAX_ROWS_TO_JOIN * columns


def _would_fragment(parts: Sequence[Points], group_of_row: Int64s, stretches: int) -> bool:
    """Return True if splitting a write by shard group would produce many small tables of points.

    ``stretches`` is the number of runs of consecutive rows that fall in the same shard group.
    """
    pieces = len(parts) * len(np.unique(group_of_row)) if stretches > len(parts) else stretches
    pieces = min(pieces, stretches + len(parts))
    columns = sum([len(part.fields) for part in parts])
    values = sum([len(part) * len(part.fields) for part in parts])
    return are_small(pieces * columns // len(parts), values) and all(part.versions is None for part in parts)


def _split_samples(samples: Samples, groups: Sequence[ShardGroup]) -> list[ShardPoints]:
    """Group a non-empty table of samples (single field values) by shard."""
    only = _only_group(*_bounds(samples.time_ns), groups)
    if only is not None:
        if len(only.shards) == 1:
            return [ShardPoints(only.shards[0], samples)]
        shard_of_key = _shard_positions(samples.keys, only)
        first, last = _bounds(shard_of_key)
        return [ShardPoints(only.shards[first], samples)] if first == last else _divided(samples, only, shard_of_key)
    positions = group_positions(samples.time_ns, groups)
    used = sorted(set(positions.tolist()))
    counts = np.zeros(len(groups), np.int64)
    counts[used] = [len(groups[position].shards) for position in used]
    first_shard = np.cumsum(counts) - counts
    shard_of = first_shard[positions]
    layouts: dict[object, list[int]] = {}
    for position in used:
        if counts[position] > 1:
            layouts.setdefault((groups[position].partition, counts[position]), []).append(position)
    for alike in layouts.values():
        rows = np.isin(positions, alike)
        shard_of[rows] += _shard_positions(samples.keys, groups[alike[0]])[samples.key_of[rows]]
    shards = [shard for position in used for shard in groups[position].shards]
    return [ShardPoints(shards[number], found) for number, found in divide_samples(samples, shard_of)]


def _divided(samples: Samples, group: ShardGroup, shard_of_key: Int64s) -> list[ShardPoints]:
    parts = divide_samples(samples, shard_of_key.take(samples.key_of))
    return [ShardPoints(group.shards[number], found) for number, found in parts]


def _shard_positions(keys: Sequence[bytes], group: ShardGroup) -> Int64s:
    """Return the position of each series' shard in a shard group."""
    hash_of_key = placement_hash(group.partition)
    if _IS_COMPILED and group.partition is not None:
        return positions_by_tag(keys, *placement_by_value(group.partition), hash_of_key, len(group.shards))
    hashes = np.fromiter(map(hash_of_key, keys), np.uint64, len(keys))
    return (hashes % np.uint64(len(group.shards))).view(np.int64)


def _split_by_time(part: Points, starts: list[int], positions: list[int]) -> Iterator[tuple[int, Points]]:
    """Split points by shard group, and yield each shard group's index with its points.

    The rows form runs that each fall in one shard group. ``starts`` holds the first row of each run, and ``positions``
    holds that run's shard group index.
    """
    if len(starts) == 1:
        yield positions[0], part
    elif sorted(set(positions)) == positions:
        for position, start, stop in zip(positions, starts, [*starts[1:], len(part)], strict=True):
            yield position, part.slice(start, stop)
    else:
        group_of_row = np.repeat(positions, np.diff([*starts, len(part)]))
        for position in sorted(set(positions)):
            yield position, part.select(np.flatnonzero(group_of_row == position))


def _route_by_series(part: Points, group: ShardGroup, routed: dict[int, tuple[Shard, list[Points]]]) -> None:
    """Add rows that fall in ``group`` to ``routed``, choosing the shard by series hash."""
    if len(group.shards) == 1:
        routed.setdefault(group.shards[0].id, (group.shards[0], []))[1].append(part)
        return
    shard_of_series = _shard_positions(part.series, group)
    numbers = sorted(set(shard_of_series.tolist()))
    for number in numbers:
        selected = part
        if len(numbers) > 1:
            # A shard must not receive series without points, because its index would list them.
            selected = part.select(np.flatnonzero((shard_of_series == number)[part.series_index]))
        shard = group.shards[number]
        routed.setdefault(shard.id, (shard, []))[1].append(selected)


def _bounds(values: Int64s) -> tuple[int, int]:
    """Return the minimum and maximum value."""
    # ``min`` and ``max`` have five times the per-call overhead of ``argmin`` and ``argmax``.
    return values.item(values.argmin()), values.item(values.argmax())


def _only_group(first_ns: int, last_ns: int, groups: Sequence[ShardGroup]) -> ShardGroup | None:
    """Return the single shard group that covers ``first_ns`` through ``last_ns``, or None."""
    position = bisect_right(groups, first_ns, key=_start) - 1
    if position < 0 or last_ns >= groups[position].end_ns:
        return None
    return groups[position]


def group_positions(times_ns: Int64s, groups: Sequence[ShardGroup]) -> Int64s:
    """Return the index in ``groups`` for each timestamp, or -1 if no shard group covers it."""
    first_ns, last_ns = _bounds(times_ns) if len(times_ns) else (0, 0)
    skipped = max(bisect_right(groups, first_ns, key=_start) - 1, 0)
    groups = groups[skipped : bisect_right(groups, last_ns, key=_start)]
    if not groups:
        return np.full(len(times_ns), -1, dtype=np.int64)
    starts = np.array([group.start_ns for group in groups], dtype=np.int64)
    ends = np.array([group.end_ns for group in groups], dtype=np.int64)
    found = np.searchsorted(starts, times_ns, side="right") - 1
    inside = (found >= 0) & (times_ns < ends[np.maximum(found, 0)])
    return np.where(inside, found + skipped, -1).astype(np.int64)
