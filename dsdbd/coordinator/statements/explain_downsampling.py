"""EXPLAIN for a DOWNSAMPLE clause: estimates the space saved, and lists the queries that would stop working."""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

from dsdbd.coordinator.downsampling.requests import run_step
from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.statements.ddl import command_of
from dsdbd.coordinator.statements.undrop import shard_sizes
from dsdbd.errors import MetaRejected
from dsdbd.meta.apply.command import HANDLERS
from dsdbd.meta.apply.handler import Context
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.show_tables import time_text
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import due_groups
from dsdbd.query.summaries.checks import FAILING_QUERIES

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql import ast
    from dsdbd.meta.state import DownsamplingRule, Shard
    from dsdbd.query import SeriesRows

_SAMPLED_SHARDS = 12
_FLUSH_LEVEL = 8
_SIZES = ("bytes", "estimated_bytes_after", "estimated_bytes_saved")


async def explain_downsampling(statement: ast.ExplainDownsampling, context: StatementContext) -> list[SeriesRows]:
    """Return tables of the shard groups, the totals and the affected queries, without changing any points.

    Sizes include all reachable replicas. Raises the errors of the explained statement.
    """
    state, change = context.node.metadata.state, statement.statement
    command = await command_of(change, context)
    try:
        changed, _ = HANDLERS[type(command)](state, command, Context(state.index, context.now_ns))
    except Refusal as refusal:
        raise MetaRejected(refusal.message) from None
    policy = lookups.policy(changed, change.database, change.name)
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
        table_rows(
            "queries that will fail", ("kind", "examples", "unless"), FAILING_QUERIES if policy.downsampling else ()
        ),
    ]


async def _sizes_afterwards(
    shards: Sequence[Shard], sizes: Mapping[int, int], rule: DownsamplingRule | None, context: StatementContext
) -> dict[int, int]:
    """Estimate the size of each shard from the sampled shard that is most similar in size and age."""
    if not shards:
        return {}
    by_size = sorted(shards, key=lambda one: (sizes[one.id].bit_length(), one.id))
    ratios = {}
    for shard in by_size[:: -math.ceil(len(shards) / _SAMPLED_SHARDS)]:
        owner = min(shard.owners, key=context.services.detector.is_down)
        estimate = asyncio.ensure_future(run_step(context.node, owner, "estimate", shard.id, rule=rule))
        ratios[shard.id] = (await context.cancelled.guard(estimate)).size_ratio or 1.0

    def nearest(shard_id: int) -> int:
        return min(
            ratios, key=lambda one: (round(4 * abs(math.log(sizes[one] / sizes[shard_id]))), abs(one - shard_id))
        )

    return {one.id: round(sizes[one.id] * ratios[nearest(one.id)]) for one in shards}
