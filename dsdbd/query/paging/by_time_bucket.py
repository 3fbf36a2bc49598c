"""Paging of GROUP BY time queries with LIMIT, which reads only the first buckets of the result."""

from __future__ import annotations

from typing import Any

import msgspec

from dsdbd.query.execution.partial_result import PartialResult
from dsdbd.query.functions.aggregates import partial_form
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.paging.steps import Emit, Fetch, RowEstimate, Steps

_GROWTH = 4
"""The factor by which each fetched time range is wider than the previous one, until LIMIT is satisfied."""


def can_stop_early(plan: SelectPlan) -> bool:
    """Return True if the first buckets of the result can be computed without reading the remaining buckets.

    This is not possible if a bucket depends on later buckets (transformations, ``fill(linear)``), or if a non-empty
    bucket can produce no row (``percentile``) or several rows (``top``). It is also ruled out by GROUP BY tags, because
    each group reaches its limit at a different time, and by ``tz()``, because buckets then vary in length.
    """
    return (
        bool(plan.interval_ns and plan.limit and plan.calls)
        and not plan.dimensions
        and not plan.timezone
        and plan.fill != "linear"
        and all(not call.transforms and partial_form(plan, call) in ("states", "selected_point") for call in plan.calls)
    )


def bucket_slices(plan: SelectPlan, estimate: RowEstimate, *, final: bool = True) -> Steps:
    """Read one measurement in slices of whole time buckets until every call has enough rows for LIMIT and OFFSET."""
    needed = plan.limit + plan.offset
    width = needed
    at = estimate.min_ns if plan.ascending else estimate.max_ns
    partial: PartialResult | None = None
    while True:
        if plan.ascending:
            first, last = at, min(plan.bucket_start(at, width) - 1, estimate.max_ns)
            ended = last >= estimate.max_ns
        else:
            first, last = max(plan.bucket_start(at, 1 - width), estimate.min_ns), at
            ended = first <= estimate.min_ns
        partial = yield Fetch(msgspec.structs.replace(plan, min_ns=first, max_ns=last), onto=partial)
        assert partial is not None
        if ended:
            yield Emit(plan, partial, last=final)
            return
        shown = plan
        if plan.ascending:
            shown = msgspec.structs.replace(plan, max_ns=last)
        elif plan.bounded_below:
            shown = msgspec.structs.replace(plan, min_ns=first)
        if all(_rows(shown, partial, position) >= needed for position in range(len(plan.calls))):
            yield Emit(shown, partial, last=final)
            return
        at = last + 1 if plan.ascending else first - 1
        width *= _GROWTH


def _rows(plan: SelectPlan, partial: PartialResult, position: int) -> int:
    """Return the number of result rows of a function call in the plan's time range, including filled buckets."""
    buckets = _buckets(plan, partial, position)
    if buckets is None or len(buckets) == 0 or plan.fill == "none":
        return 0 if buckets is None else len(buckets)
    return plan.bucket_count(plan.min_ns if plan.bounded_below else int(buckets.min()), plan.max_ns)


def _buckets(plan: SelectPlan, partial: PartialResult, position: int) -> Any:
    """Return the start times of the GROUP BY time buckets in which a function call has a value."""
    if partial_form(plan, plan.calls[position]) == "states":
        states = partial.states
        return None if states is None else states.bucket[states.counts(position) > 0]
    table = partial.tables[position]
    return None if table is None else table.bucket
