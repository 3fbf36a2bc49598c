"""EXPLAIN for a DOWNSAMPLE clause: lists the shard groups that would be downsampled, and estimates the space saved."""

from __future__ import annotations

import asyncio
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

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql import ast
    from dsdbd.meta.state import Shard
    from dsdbd.query import SeriesRows

_SIZES = ("bytes", "estimated_bytes_after", "estimated_bytes_saved")


async def explain_downsampling(statement: ast.ExplainDownsampling, context: StatementContext) -> list[SeriesRows]:
    """Return a table of the shard groups and a table of totals, without changing anything.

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
    sizes, ratio = await shard_sizes(context.node, [shard.id for shard in shards]), 1.0
    if shards and policy.downsampling is not None:
        largest = max(shards, key=lambda shard: sizes.get(shard.id, 0))
        ratio = await _size_ratio(largest, policy.downsampling.interval_ns, context)
    before = [sum(sizes.get(shard.id, 0) for shard in group.shards) for group in groups]
    after = [round(size_bytes * ratio) for size_bytes in before]
    rows = [
        (group.id, time_text(group.start_ns), time_text(group.end_ns), old, new, old - new)
        for group, old, new in zip(groups, before, after, strict=True)
    ]
    total = len(groups), sum(before), sum(after), sum(before) - sum(after)
    return [
        table_rows("shard groups", ("id", "start_time", "end_time", *_SIZES), rows),
        table_rows("total", ("shard_groups", *_SIZES), [total]),
    ]


async def _size_ratio(shard: Shard, interval_ns: int, context: StatementContext) -> float:
    owner = min(shard.owners, key=context.services.detector.is_down)
    estimate = run_step(context.node, owner, "estimate", shard.id, interval_ns=interval_ns)
    return (await context.cancelled.guard(asyncio.ensure_future(estimate))).size_ratio or 1.0
