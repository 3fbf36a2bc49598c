"""Paging of a raw query on one measurement by group. A group that is too large is paged by time range."""

from __future__ import annotations

from collections.abc import Generator, Sequence
from itertools import groupby
from typing import Any

import msgspec
import numpy as np

from dsdbd.limits import MAX_SLICE_GROUPS
from dsdbd.model.columns import Int64s
from dsdbd.query.execution.partial_result import PartialResult
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.paging.by_time_range import MAX_OVERSHOOT, correct_share, is_filtered, row_count, time_slices
from dsdbd.query.paging.steps import Emit, Fetch, RowEstimate, Steps
from dsdbd.query.tables.groups import GroupKey, GroupSet
from dsdbd.query.tables.sorting import run_starts


def group_slices(plan: SelectPlan, estimate: RowEstimate, goal_rows: int, *, final: bool = True) -> Steps:
    """Yield the steps that page through the groups of one measurement in result order.

    SLIMIT and SOFFSET count the non-empty groups in ascending order, regardless of the sort direction of the result.
    """
    reply = yield Fetch(msgspec.structs.replace(plan, limit=0, offset=0, slimit=0, soffset=0), groups=True)
    if reply is None or reply.states is None:
        return
    groups, series = reply.states.groups, reply.states.counts(0).astype(np.float64)
    rows_per_series = estimate.rows / max(float(series.sum()), 1.0)
    if plan.limit and not is_filtered(plan):
        rows_per_series = min(rows_per_series, float((plan.limit + plan.offset) * estimate.shard_count))
    order = yield from _result_groups(plan, groups, goal_rows)
    groups_left = plan.slimit if plan.ascending else 0
    at, share, max_groups = 0, 1.0, MAX_SLICE_GROUPS
    while at < len(order):
        weights = series[order[at : at + min(max_groups, groups_left or max_groups)]] * rows_per_series
        size = max(int(np.searchsorted(np.cumsum(weights) * share, goal_rows, side="right")), 1)
        part = restrict_to_groups(plan, groups, order[at : at + size])
        estimated = float(weights[:size].sum())
        reply = None
        if size > 1 or estimated * share <= MAX_OVERSHOOT * goal_rows:
            reply = yield Fetch(part, MAX_OVERSHOOT * goal_rows)
            if reply is None and size > 1:
                max_groups = max(size // 4, 1)
                continue
        at += size
        end = final and at == len(order)
        if reply is None:
            whole_share = float(series[order[at - 1]]) / float(series.sum())
            present = int((yield from time_slices(part, estimate, goal_rows, share=whole_share, final=end)))
        else:
            present = len(_group_keys(reply))
            share = correct_share(share, row_count(reply), estimated)
            if present:
                shown = msgspec.structs.replace(part, slimit=groups_left)
                yield Emit(shown, reply, last=end or (final and 0 < groups_left <= present))
        if groups_left:
            groups_left -= present
            if groups_left <= 0:
                return
        max_groups = min(max_groups * 4, MAX_SLICE_GROUPS)


def _result_groups(
    plan: SelectPlan, groups: GroupSet, goal_rows: int
) -> Generator[Fetch | Emit, PartialResult | None, Int64s]:
    """Return the groups that may appear in the result, in result order, after applying SOFFSET.

    For a descending result, SLIMIT is also applied here, because the groups that it keeps are returned last.
    """
    order = np.arange(len(groups))
    if plan.soffset or (plan.slimit and not plan.ascending):
        needed = plan.soffset if plan.ascending else plan.soffset + plan.slimit
        present, at = yield from _groups_with_rows(plan, groups, needed, goal_rows)
        order = order[at:]
        if plan.slimit and not plan.ascending:
            order = np.array(present[plan.soffset :], dtype=np.int64)
    return order if plan.ascending else order[::-1]


def _groups_with_rows(
    plan: SelectPlan, groups: GroupSet, needed: int, goal_rows: int
) -> Generator[Fetch | Emit, PartialResult | None, tuple[list[int], int]]:
    """Find the first ``needed`` non-empty groups in ascending order, and return them and the next group index."""
    present: list[int] = []
    at, max_groups = 0, MAX_SLICE_GROUPS
    while at < len(groups) and len(present) < needed:
        places = np.arange(at, min(at + min(max_groups, needed - len(present)), len(groups)))
        part = msgspec.structs.replace(restrict_to_groups(plan, groups, places), limit=1, offset=0)
        reply = yield Fetch(part, MAX_OVERSHOOT * goal_rows if len(places) > 1 else 0)
        if reply is None:
            max_groups = max(len(places) // 4, 1)
            continue
        keys = _group_keys(reply)
        present += [place for place in places.tolist() if groups.key(place) in keys]
        at += len(places)
        max_groups = min(max_groups * 4, MAX_SLICE_GROUPS)
    return present, at


def _group_keys(partial: PartialResult) -> set[GroupKey]:
    """Return the keys of the groups that have at least one row in a partial result."""
    table = partial.tables[0]
    if table is None:
        return set()
    return {table.groups.key(group) for group in table.group[run_starts(table.group)].tolist()}


def restrict_to_groups(plan: SelectPlan, groups: GroupSet, places: Int64s) -> SelectPlan:
    """Restrict a single-measurement plan to the given groups. The caller must apply SLIMIT and SOFFSET."""
    predicate = _tag_combinations_predicate(plan.dimensions, [groups.key(place).tags for place in places.tolist()])
    sources = [
        msgspec.structs.replace(
            source,
            measurements=[
                msgspec.structs.replace(m, predicate=["and", m.predicate, predicate]) for m in source.measurements
            ],
        )
        for source in plan.sources
    ]
    return msgspec.structs.replace(plan, sources=sources, slimit=0, soffset=0)


def _tag_combinations_predicate(dimensions: Sequence[str], values: Sequence[tuple[str, ...]]) -> list[Any]:
    """Return a predicate that matches series with any of the given combinations of tag values, which must be sorted."""
    first, other_dimensions = dimensions[0], dimensions[1:]
    if not other_dimensions:
        return ["or", *[["=", first, value, False] for (value,) in values]]
    terms = []
    for value, same in groupby(values, key=lambda combination: combination[0]):
        inner = _tag_combinations_predicate(other_dimensions, [combination[1:] for combination in same])
        terms.append(["and", ["=", first, value, False], inner])
    return terms[0] if len(terms) == 1 else ["or", *terms]
