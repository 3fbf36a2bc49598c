"""Asks shard owners how summaries affect a plan, so that a warning or an error precedes the first row of its result."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.owner_response import lacks_result, merged
from dsdbd.coordinator.reads.read_options import SummaryUse
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import ESTIMATED_POINTS, NeedsRawPoints, ShardUnavailable
from dsdbd.limits import SLICE_ROWS
from dsdbd.meta.state import lookups
from dsdbd.model.summary_fields import LEVELS_WITHOUT_ESTIMATES, may_have_summaries
from dsdbd.query.execution.shard_runner import ESTIMATE
from dsdbd.query.logical_plan import Demands, Shape
from dsdbd.query.summaries.influxql import is_copy

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import NestedPlan, SelectPlan
    from dsdbd.query.schema import Schemas

DEMANDS_LEVEL, STORED_LEVEL = 8, 11
"""The feature levels from which every owner estimates points, and from which it supports ``Demands.reads_stored``."""
STORED_NEEDS_UPGRADE = (
    "part of the time range is downsampled, and downsampled=stored is not available until every node runs a version "
    "that supports it; finish the upgrade, and check the nodes with `dsdb status`"
)
EXACT_ADVICE = "the read option downsampled=exact needs raw points; to accept such a result, use downsampled=estimates"


def demands_for(state: MetaState, options: ReadOptions, demands: Demands) -> Demands:
    """Apply the read option ``downsampled``, and the rules of the oldest owner, so that one result has one rule."""
    if options.summaries is SummaryUse.STORED or state.feature_level in LEVELS_WITHOUT_ESTIMATES:
        return replace(demands, reads_stored=True)
    return known_demands(state, demands)


def known_demands(state: MetaState, demands: Demands) -> Demands:
    """Remove the demands that version 0.4.0 ignores, if an owner may still run it."""
    if not DEMANDS_LEVEL <= state.feature_level < STORED_LEVEL:
        return demands
    shapes = {
        name: Shape(one.peaks, one.variance, one.area, one.increase, one.bucket_ns)
        for name, one in demands.shapes.items()
    }
    return replace(demands, shapes=shapes, reads_points=False, reads_real=False, readings={})


def is_downsampling(state: MetaState, database: str, policy_name: str) -> bool:
    """Return True if a retention policy has a downsampling rule, or has had downsampled shard groups."""
    policy = lookups.find_policy(state, database, policy_name or None)
    return policy is not None and (policy.downsampling is not None or policy.raw_from_ns is not None)


def downsampled_ends(state: MetaState, plan: SelectPlan) -> dict[int, int]:
    """Return the end of each downsampled shard group that a plan reads, by ID."""
    policies = [lookups.find_policy(state, one.database, one.policy or None) for one in plan.sources]
    return {
        group.id: group.end_ns
        for policy in filter(None, policies)
        for group in lookups.groups_overlapping(policy, *query.read_range(plan))
        if group.downsampled_ns
    }


def have_summaries(schemas: Schemas) -> bool:
    """Return True if any of the measurements has summaries."""
    return any(may_have_summaries(one.fields) for found in schemas.values() for one in found.values())


class StatementReview:
    """Reviews the plans of an InfluxQL statement. ``is_stored`` is true for SELECT INTO."""

    def __init__(
        self, cluster: ClusterReader, plans: Sequence[NestedPlan], schemas: Schemas, *, is_stored: bool
    ) -> None:
        self._cluster, nested = cluster, list(plans)
        for one in nested:
            nested += [inner for number, inner in enumerate(one.inner) if one.reads(number)]
        self._plans = [one.stored() for one in nested if one.plan.demands is not None]
        self._stores_points = is_stored and not any(one.plan.calls for one in nested)
        self._reviewed: list[dict[int, int] | None] = [None if have_summaries(schemas) else {}] * len(self._plans)

    async def update(self, state: MetaState, cancelled: Cancellation) -> None:
        """Review the plans, unless their downsampled shard groups are unchanged. Raises NeedsRawPoints."""
        for number, plan in enumerate(self._plans):
            if self._reviewed[number] == (ends := downsampled_ends(state, plan)):
                continue
            self._reviewed[number] = ends
            if warning := await review(self._cluster, state, plan, "select", cancelled):
                is_filtered = any(one.filter_fields for source in plan.sources for one in source.measurements)
                if self._stores_points and (is_filtered or not is_copy(plan)):
                    raise NeedsRawPoints(
                        "the source is downsampled in part of the time range, so this statement would store estimated "
                        "points; use SELECT * INTO with GROUP BY * and without a condition on fields, or use aggregates"
                    )
                cancelled.options.warn_of_downsampling(warning)


async def review(
    cluster: ClusterReader,
    state: MetaState,
    plan: SelectPlan,
    kind: str,
    cancelled: Cancellation,
    places: tuple[ShardPlace, ...] | None = None,
) -> str:
    """Return the warning for a read of the given ``ReadRequest.kind``, or an empty string if its result is exact.

    Raises NeedsRawPoints if the result would be misleading.
    """
    assert plan.demands is not None, "the plan may read summaries"
    warning, ends, points = "", downsampled_ends(state, plan), cancelled.points.used
    parts = plan.by_time()
    if ends and not plan.parts and places is None:
        parts = [replace(plan, min_ns=await _oldest_needed(cluster, plan, max(ends.values()), cancelled))]
    for part, source in [(one, source) for one in parts for source in one.sources]:
        request = ReadRequest(f"review {kind}", source.database, source.policy, [])
        for response in await cluster.gather(request, part, query.read_range(part), cancelled, places):
            if isinstance(response, bytes):
                warning = warning or response.decode()
                may_be_ignored = DEMANDS_LEVEL <= state.feature_level < STORED_LEVEL or ESTIMATE.encode() in response
                if response and plan.demands.reads_stored and may_be_ignored and not is_copy(plan):
                    raise ShardUnavailable(STORED_NEEDS_UPGRADE)
            elif ends:
                warning = warning or _without_estimates(part, kind)
    cancelled.points.used = points
    if warning and cancelled.options.summaries is SummaryUse.EXACT and not is_copy(plan):
        raise NeedsRawPoints(f"{warning}; {EXACT_ADVICE}")
    return f"{warning}; {ESTIMATED_POINTS}" if warning and _returns_estimates(plan, kind) else warning


def _returns_estimates(plan: SelectPlan, kind: str) -> bool:
    """Return True if the rows of a query would be estimated points, as opposed to aggregates or real readings."""
    demands = plan.demands
    assert demands is not None, "the plan may read summaries"
    is_combined = (demands.combines_rows or demands.aggregates_times) and not demands.returns_points
    if kind == "aggregates" or is_combined or any(one.function != "raw" for one in plan.calls):
        return False
    if demands.reads_points or demands.reads_last_points or demands.reads_stored or is_copy(plan):
        return False
    types = {ref.type for ref in (*plan.refs, *(call.ref for call in plan.calls))} - {"tag", "unknown"}
    return not (demands.reads_real and types and types <= {"string", "boolean"})


def _without_estimates(plan: SelectPlan, kind: str) -> str:
    """Return the warning for an owner that runs version 0.3.0. Raises ShardUnavailable if that is not enough."""
    assert plan.demands is not None, "the plan may read summaries"
    reason = "part of the time range is downsampled, and a node that runs DSDB 0.3.0 cannot divide summaries"
    is_aggregate = kind == "aggregates" or bool(plan.calls)
    if plan.demands.combines_rows and not is_aggregate and not plan.demands.reads_last_points:
        raise ShardUnavailable(f"{reason}; upgrade the remaining nodes, or aggregate the measurement's fields directly")
    return f"{reason}, so the result is exact only for aggregates of whole intervals"


async def _oldest_needed(cluster: ClusterReader, plan: SelectPlan, raw_from_ns: int, cancelled: Cancellation) -> int:
    """Return the time from which points can affect the result, which is late if a plan selects the newest points."""
    assert plan.demands is not None, "the plan may read summaries"
    if plan.calls:
        count = int(not plan.interval_ns and all(one.function == "last" and not one.transforms for one in plan.calls))
    else:
        count = 0 if plan.ascending or not plan.limit else plan.limit + plan.offset
    if (
        not count
        or (count == 1 and not plan.demands.requirements)
        or len(plan.sources) > 1
        or plan.max_ns < raw_from_ns
    ):
        return plan.min_ns
    (source,) = plan.sources
    has_one_group = not plan.dimensions and len(source.measurements) == 1
    read = replace(plan, min_ns=raw_from_ns) if has_one_group else plan
    request = ReadRequest("select", source.database, source.policy, [], most_rows=SLICE_ROWS)
    responses = await cluster.gather(request, read, query.read_range(read), cancelled)
    if lacks_result(responses):
        return plan.min_ns
    found = await asyncio.to_thread(merged, read, responses)
    if (table := found.tables[0]) is not None and len(table) >= count:
        return int(table.time.min())
    states, positions = found.states, range(len(plan.calls))
    if states is not None and all(states.counts(at).all() for at in positions):
        return min(int(states.columns[f"{at}:time"].values.min()) for at in positions)
    return plan.min_ns
