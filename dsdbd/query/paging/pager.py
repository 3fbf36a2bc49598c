"""Splits a SELECT into pages, so that a large result uses bounded memory.

A raw query without GROUP BY tags is paged by time range, in result order. With GROUP BY tags it is paged by group, and
by time range within any group that is too large. Paging stops once LIMIT is reached. Slice sizes are estimated from the
shard extents and corrected using earlier slices. A small result is fetched in a single request.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

import msgspec

from dsdbd.limits import SLICE_ROWS, SLICE_VALUES
from dsdbd.model.scan import Extent
from dsdbd.query.execution.partial_result import PartialCollector
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.paging.by_group import group_slices
from dsdbd.query.paging.by_time_bucket import bucket_slices, can_stop_early
from dsdbd.query.paging.by_time_range import MAX_OVERSHOOT, is_filtered, time_slices
from dsdbd.query.paging.steps import Emit, Fetch, RowEstimate, Steps
from dsdbd.query.schema import Schemas

_MAX_SLICES_TO_TRY = 16
"""The maximum estimated page count at which a query with selective filters is first tried in a single fetch."""

_MAX_ROWS_FOR_SINGLE_AGGREGATE_FETCH = 16_384
"""The number of rows that can be aggregated in the time that one additional fetch would take."""


def paginate(plan: SelectPlan, schemas: Schemas, goal_rows: int = 0) -> Steps:
    """Yield the steps that execute a SELECT page by page, for the caller to perform.

    A ``Fetch`` step reads from the shards, and an ``Emit`` step delivers a part of the result. ``schemas`` holds the
    schemas of the plan's measurements, which provide the row estimates. ``goal_rows`` is the target number of rows per
    page, or 0 for the default.
    """
    if plan.parts:
        yield from _merged_parts(plan)
        return
    if is_unpaged(plan):
        yield from _single_fetch(plan)
        return
    goal = goal_rows or max(min(SLICE_ROWS, SLICE_VALUES // (len(plan.refs) + 1)), 1)
    if plan.calls:
        # Above this size, the first buckets hold a small fraction of the rows and can be read in one or two fetches.
        goal = min(goal, _MAX_ROWS_FOR_SINGLE_AGGREGATE_FETCH)
    extents = _extents(plan, schemas)
    is_small = sum(one.rows for of_name in extents.values() for one in of_name) <= goal
    # A few raw points can still be too large for one slice, if they have long strings.
    if is_small and (reply := (yield Fetch(plan, 0 if plan.calls else MAX_OVERSHOOT * goal))) is not None:
        yield Emit(plan, reply, last=True)
        return
    estimates = {name: RowEstimate(of_name, plan.min_ns, plan.max_ns) for name, of_name in extents.items()}
    total = sum(estimate.rows for estimate in estimates.values())
    if plan.calls:
        yield from _bucket_pages(plan, estimates, goal)
        return
    if not is_small and (total <= goal or _may_be_small(plan, total, goal)):
        reply = yield Fetch(plan, MAX_OVERSHOOT * goal)
        if reply is not None:
            yield Emit(plan, reply, last=True)
            return
    yield from _raw_point_pages(plan, estimates, goal)


def may_be_paged(plan: SelectPlan) -> bool:
    """Return False if the statement of a plan needs no extents, whatever the fields of its measurements are."""
    return bool(plan.limit or not plan.calls)


def is_unpaged(plan: SelectPlan) -> bool:
    """Return True if a plan always takes a single fetch, without a row limit."""
    # In a raw query, fill(previous) carries values from row to row, including across slice boundaries.
    return not plan.parts and (not can_stop_early(plan) if plan.calls else plan.fill == "previous")


def _single_fetch(plan: SelectPlan) -> Steps:
    reply = yield Fetch(plan)
    assert reply is not None
    yield Emit(plan, reply, last=True)


def _merged_parts(plan: SelectPlan) -> Steps:
    """Fetch each time range of the plan separately and emit the merged result as a single part."""
    collected = PartialCollector(plan)
    for part in plan.by_time():
        reply = yield Fetch(part)
        assert reply is not None
        collected.add(reply.states, reply.tables)
    yield Emit(plan, collected.result(), last=True)


def _extents(plan: SelectPlan, schemas: Schemas) -> dict[str, list[Extent]]:
    """Return the row counts and time ranges of each measurement's shards, with the measurements in result order."""
    extents: dict[str, list[Extent]] = {}
    for source in plan.sources:
        for measurement in source.measurements:
            schema = schemas[source.database, source.policy][measurement.name]
            extents.setdefault(measurement.name, []).extend(schema.extents)
    return dict(sorted(extents.items(), reverse=not plan.ascending))


def _may_be_small(plan: SelectPlan, total: float, goal: int) -> bool:
    """Return True if the result may be small even though the measurements have many rows."""
    filtered = is_filtered(plan)
    selective = any(m.predicate != ["and"] for source in plan.sources for m in source.measurements)
    if plan.limit and not filtered:
        # Only the first rows of each series are read, and there may be few series.
        return bool(plan.dimensions) or selective
    if plan.limit and not plan.dimensions:
        return False
    return (filtered or selective) and total <= _MAX_SLICES_TO_TRY * goal


def _bucket_pages(plan: SelectPlan, estimates: Mapping[str, RowEstimate], goal: int) -> Steps:
    if sum(estimate.rows for estimate in estimates.values()) <= goal:
        yield from _single_fetch(plan)
        return
    for names, final in _mark_last([[name] for name, estimate in estimates.items() if estimate.shard_count]):
        yield from bucket_slices(_restrict_to_measurements(plan, names), estimates[names[0]], final=final)


def _raw_point_pages(plan: SelectPlan, estimates: Mapping[str, RowEstimate], goal: int) -> Steps:
    if plan.soffset and not plan.dimensions:
        return  # Without GROUP BY, each measurement is a single series, which SOFFSET skips.
    batches: list[list[str]] = []
    rows = 0.0
    for name, estimate in estimates.items():
        if not estimate.shard_count:
            continue
        if not batches or rows + estimate.rows > goal:
            batches.append([])
            rows = 0.0
        batches[-1].append(name)
        rows += estimate.rows
    for names, final in _mark_last(batches):
        part = _restrict_to_measurements(plan, names)
        if sum(estimates[name].rows for name in names) <= goal:
            reply = yield Fetch(part, MAX_OVERSHOOT * goal)
            if reply is not None:
                yield Emit(part, reply, last=final)
                continue
        for name in names:
            measurement_plan = _restrict_to_measurements(plan, [name])
            end = final and name == names[-1]
            if plan.dimensions:
                yield from group_slices(measurement_plan, estimates[name], goal, final=end)
            else:
                yield from time_slices(measurement_plan, estimates[name], goal, final=end)


def _mark_last(batches: list[list[str]]) -> Iterator[tuple[list[str], bool]]:
    """Yield each batch of measurements together with a flag that is True for the last batch."""
    for number, names in enumerate(batches, 1):
        yield names, number == len(batches)


def _restrict_to_measurements(plan: SelectPlan, names: list[str]) -> SelectPlan:
    """Restrict a plan to the measurements with the given names."""
    sources = []
    for source in plan.sources:
        measurements = [measurement for measurement in source.measurements if measurement.name in names]
        if measurements:
            sources.append(msgspec.structs.replace(source, measurements=measurements))
    return msgspec.structs.replace(plan, sources=sources)
