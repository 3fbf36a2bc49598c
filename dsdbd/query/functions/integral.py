"""``integral()``: the area under a series by the trapezium rule, split at bucket edges as in InfluxDB 1.x."""

from __future__ import annotations

from typing import Any

import numpy as np

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MIN_TIME_NS
from dsdbd.query.logical_plan import CallPlan, SelectPlan, range_starts
from dsdbd.query.tables.sorting import run_starts
from dsdbd.query.tables.table import Table


def integral(plan: SelectPlan, call: CallPlan, table: Table) -> Table:
    """Return one row per group and bucket, in ascending order, with the area in time units of ``call.arg`` ns.

    ``table`` holds the points sorted by group and time. If several points share a timestamp, the last is used. With
    GROUP BY time, the line between two points is split at the end of the earlier point's bucket, and the remainder
    belongs to the later point's bucket, even if there are buckets in between. A bucket whose only point is at its start
    produces no row. With ORDER BY time DESC, areas are negative and each row has the end of its bucket as its
    timestamp.

    Integers follow InfluxDB 1.6, which uses a different formula than for floats: the remainder after a bucket edge is
    computed from the previous point's value and the line's height at the edge.
    """
    ascending = plan.ascending
    last = np.append(run_starts(table.group, table.time)[1:], len(table)) - 1
    table = table.take(last if ascending else last[::-1])
    time, value = table.time, table.columns["value"]
    heights = value.values.astype(np.float64)
    begin, end = _bucket_edges(plan, time, value.type)
    starts = run_starts(table.group)
    same = np.ones(len(table), dtype=np.bool_)
    same[starts] = False
    # Determine whether a bucket edge lies between each point and its predecessor, and the time of that edge.
    before = np.maximum(np.arange(len(table)) - 1, 0)
    edge = end[before]
    crossing: Bools = same & ((time >= edge) if ascending else (time <= edge))
    if not plan.interval_ns and value.type is FieldType.FLOAT:
        crossing = np.zeros(len(table), dtype=np.bool_)
    left, right = _areas(time, heights, edge, crossing, before, int(call.arg), whole=value.type is FieldType.INTEGER)
    # The gap between two time ranges contributes no area.
    part = np.searchsorted(range_starts(plan.ranges), time, side="right")
    inside = same & (part == part[before])
    left, right = np.where(inside, left, 0.0), np.where(inside, right, 0.0)
    heads = np.flatnonzero(crossing | ~same)
    tails = np.append(heads[1:], len(table)) - 1
    # The area up to a bucket edge belongs to the earlier bucket.
    own = np.add.reduceat(right, heads)
    own += np.where(np.append(crossing[heads[1:]], False), np.append(left[heads[1:]], 0.0), 0.0)
    final = np.append(~same[heads[1:]], True)
    keep = ~final | (time[tails] != begin[tails])
    rows = table.take(tails[keep])
    times = begin[tails][keep]
    area = Column(FieldType.FLOAT, own[keep])
    result = Table(rows.groups, rows.series_keys, rows.group, times, times, rows.series, {"value": area})
    return result if ascending else result.take(np.arange(len(result) - 1, -1, -1))


def _bucket_edges(plan: SelectPlan, time: Int64s, kind: FieldType) -> tuple[Int64s, Int64s]:
    """Return two timestamps for each point's time bucket: that of its result row, and that of its opposite edge."""
    if plan.interval_ns:
        begin, end = plan.bucket_bounds(time)
        return (begin, end) if plan.ascending else (end, begin)
    if kind is FieldType.FLOAT:
        zeros = np.zeros(len(time), dtype=np.int64)
        return zeros, zeros
    low = plan.min_ns if plan.bounded_below else (0 if plan.ascending else MIN_TIME_NS)
    range_end = np.full(len(time), plan.max_ns + 1, dtype=np.int64)
    first = np.full(len(time), low, dtype=np.int64)
    return (first, range_end) if plan.ascending else (range_end, first)


def _areas(
    time: Int64s, heights: Any, edge: Int64s, crossing: Bools, before: Int64s, unit_ns: int, *, whole: bool
) -> tuple[Any, Any]:
    """Return the area between each point and its predecessor, split into the parts before and after the bucket edge.

    If no edge is crossed, the first part is 0 and the second part is the whole area.
    """
    since, old, new = time[before], heights[before], heights
    cut = crossing & (since != edge)
    with np.errstate(all="ignore"):
        slope = (new - old) / (time - since).astype(np.float64)
        level = slope * (edge - since).astype(np.float64) + old
        left = np.where(cut, 0.5 * (level + old) * ((edge - since).astype(np.float64) / unit_ns), 0.0)
        start = np.where(cut, edge, since)
        first = old if whole else np.where(cut, level, old)
        second = np.where(cut, level, new) if whole else new
        right = 0.5 * (second + first) * ((time - start).astype(np.float64) / unit_ns)
    return left, right
