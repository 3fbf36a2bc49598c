"""Filling of irregular GROUP BY time buckets, which occur with ``tz()`` or with several time ranges."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_QUERY_BUCKETS
from dsdbd.model.columns import Int64s
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table
from dsdbd.query.time_zones import list_bucket_starts
from dsdbd.system import query_memory


def lay_out_local_rows(
    plan: SelectPlan, ranges: Sequence[tuple[int, int]], table: Table
) -> tuple[Int64s, Int64s, Int64s]:
    """Return the row layout after filling, as three int64 arrays with one entry per output row.

    The arrays hold the original row index (-1 for an added row), the first row of the group, and the bucket start.
    Buckets are visited in order, as in InfluxDB 1.x: a row fills the next bucket's slot even if it precedes that
    bucket, which happens when the local clock is set back by less than the interval.
    """
    starts = run_starts(table.group)
    lengths = run_lengths(starts, len(table))
    due = _expected_buckets(plan, ranges, table)
    begins = np.zeros(len(starts), dtype=np.int64)
    if not plan.bounded_below:
        begins = np.searchsorted(due, table.bucket[starts])
    counts = len(due) - begins
    check_filled_rows(plan, int(counts.sum()))
    place = np.searchsorted(due, table.bucket)
    if bool((due[np.minimum(place, len(due) - 1)] == table.bucket).all()):
        offsets = np.cumsum(counts) - counts
        source = np.full(int(counts.sum()), -1, dtype=np.int64)
        source[np.repeat(offsets - begins, lengths) + place] = np.arange(len(table))
        step = np.arange(len(source)) - np.repeat(offsets - begins, counts)
        return source, np.repeat(starts, counts), due[step]
    parts = [
        _step_through(due[begin:], table.bucket[start : start + length], start, plan.ascending)
        for begin, start, length in zip(begins.tolist(), starts.tolist(), lengths.tolist(), strict=True)
    ]
    sources = np.concatenate([source for source, _ in parts])
    groups = np.repeat(starts, [len(source) for source, _ in parts])
    return sources, groups, np.concatenate([bucket for _, bucket in parts])


def _expected_buckets(plan: SelectPlan, ranges: Sequence[tuple[int, int]], table: Table) -> Int64s:
    """Return the starts of all buckets that overlap the time ranges, from the first row if there is no lower bound."""
    found: list[Int64s] = []
    for low_ns, high_ns in ranges:
        bounded = plan.bounded_below or bool(found)
        first, last = plan.bucket_start(low_ns) if bounded else int(table.bucket.min()), plan.bucket_start(high_ns)
        check_filled_rows(plan, (last - first) // plan.interval_ns)
        found.append(list_bucket_starts(first, last, plan.interval_ns, plan.timezone))
    return found[0] if len(found) == 1 else np.unique(np.concatenate(found))


def check_filled_rows(plan: SelectPlan, rows: int) -> None:
    """Reserve memory for the rows after filling. Raises RequestError if there are too many, or Overloaded."""
    if rows > MAX_QUERY_BUCKETS:
        raise RequestError(
            f"the query produces {rows} rows of groups and buckets, the limit is {MAX_QUERY_BUCKETS}; use a "
            "longer interval, a shorter range, fewer groups or fill(none)"
        )
    query_memory.reserve(rows * 8 * (2 + len(plan.calls)))


def _step_through(due: Int64s, buckets: Int64s, start: int, ascending: bool) -> tuple[Int64s, Int64s]:
    """Assign one group's rows to the expected buckets in result order, and return the layout in ascending order."""
    sign = 1 if ascending else -1
    due_list, own = (due[::sign] * sign).tolist(), (buckets[::sign] * sign).tolist()
    source: list[int] = []
    times: list[int] = []
    taken = 0
    for bucket in due_list:
        if taken < len(own) and own[taken] <= bucket:
            source.append(taken)
            times.append(own[taken])
            taken += 1
        else:
            source.append(-1)
            times.append(bucket)
    source += range(taken, len(own))
    times += own[taken:]
    rows = np.array(source, dtype=np.int64)
    if not ascending:
        rows = np.where(rows < 0, -1, len(own) - 1 - rows)
    positions = np.where(rows < 0, -1, rows + start)
    return positions[::sign], np.array(times, dtype=np.int64)[::sign] * sign
