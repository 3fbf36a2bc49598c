"""EXPLAIN for a DOWNSAMPLE clause: estimates the space saved, and lists the queries that would stop working."""

from __future__ import annotations

import asyncio
import math
from functools import partial
from typing import TYPE_CHECKING

from dsdbd.coordinator.downsampling.requests import run_step
from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.statements.ddl import policy_after
from dsdbd.coordinator.statements.undrop import shard_sizes
from dsdbd.meta.state.downsampling import due_groups
from dsdbd.query.summaries.checks import FAILING_QUERIES
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql import ast
    from dsdbd.meta.state import DownsamplingRule, Shard
    from dsdbd.query import SeriesRows

_SAMPLED_SHARDS = 12
_MAX_DISTANCE = 0.15
_SMALL_BYTES = 16 << 20
_FLUSH_LEVEL = 8
_SIZES = ("bytes", "estimated_bytes_after", "estimated_bytes_saved")


async def explain_downsampling(statement: ast.ExplainDownsampling, context: StatementContext) -> list[SeriesRows]:
    """Return a table of the shard groups and a table of totals, without changing any points.

    Sizes include all reachable replicas. Raises the errors of the explained statement.
    """
    state, policy = context.node.metadata.state, await policy_after(statement.statement, context)
    if policy.downsampling is not None:
        context.cancelled.options.warn_of_downsampling(FAILING_QUERIES)
    groups = due_groups(policy, context.now_ns)
    shards = [shard for group in groups for shard in group.shards]
    for shard in shards if state.feature_level >= _FLUSH_LEVEL else ():
        for owner in (one for one in shard.owners if not context.services.detector.is_down(one)):
            await run_step(context.node, owner, "flush", shard.id)  # Only files have a meaningful size.
    sizes = await shard_sizes(context.node, [shard.id for shard in shards])
    expected = await _sizes_afterwards(
        [one for one in shards if sizes.get(one.id)], sizes, policy.downsampling, context
    )
    before, after = ([sum(of.get(one.id, 0) for one in group.shards) for group in groups] for of in (sizes, expected))
    rows = [
        (group.id, time_text(group.start_ns), time_text(group.end_ns), old, new, old - new)
        for group, old, new in zip(groups, before, after, strict=True)
    ]
    total = len(groups), sum(before), sum(after), sum(before) - sum(after)
    return [
        table_rows("shard groups", ("id", "start_time", "end_time", *_SIZES), rows),
        table_rows("total", ("shard_groups", *_SIZES), [total]),
    ]


async def _sizes_afterwards(
    shards: Sequence[Shard], sizes: Mapping[int, int], rule: DownsamplingRule | None, context: StatementContext
) -> dict[int, int]:
    """Estimate the size of each shard from a sampled shard of similar size and age, starting with the largest."""
    ages = {one.id: position / len(shards) for position, one in enumerate(shards)}
    ratios: dict[int, float] = {}
    found, limit = {}, _MAX_DISTANCE if sum(sizes.values()) > _SMALL_BYTES or len(shards) > _SAMPLED_SHARDS else 0

    def distance(first: int, second: int) -> float:
        return abs(math.log(sizes[first] / sizes[second])) + abs(ages[first] - ages[second]) / 2

    for shard in sorted(shards, key=lambda one: -sizes[one.id]):
        if len(ratios) < _SAMPLED_SHARDS and all(distance(shard.id, one) > limit for one in ratios):
            owner = min(shard.owners, key=context.services.detector.is_down)
            estimate = asyncio.ensure_future(run_step(context.node, owner, "estimate", shard.id, rule=rule))
            ratios[shard.id] = (await context.cancelled.guard(estimate)).size_ratio or 1.0
        found[shard.id] = round(sizes[shard.id] * ratios[min(ratios, key=partial(distance, shard.id))])
    return found
