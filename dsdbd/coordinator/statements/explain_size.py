"""EXPLAIN for the DURATION and MAX SIZE clauses: lists the shard groups that they would delete."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.statements.ddl import policy_after
from dsdbd.coordinator.usage.policy_size import replica_sizes, size_warning
from dsdbd.errors import Unavailable
from dsdbd.meta.state.lookups import expired_groups
from dsdbd.meta.state.size_limits import excess_of
from dsdbd.replication.transfer.messages import Measure
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql import ast
    from dsdbd.query import SeriesRows


async def explain_size(statement: ast.ExplainSize, context: StatementContext) -> list[SeriesRows]:
    """Return a table of the shard groups and a table of totals. Raises the errors of the explained statement."""
    policy = await policy_after(statement.statement, context)
    sizes, silent = await replica_sizes(context.node, [policy], Measure.FLUSHED)
    if silent and any(shard.id not in sizes for group in policy.shard_groups for shard in group.shards):
        raise Unavailable(f"the size of some shards is unknown, because {', '.join(silent)} did not respond; retry")
    excess, limit = excess_of(policy, sizes, context.now_ns), policy.size_limit
    # Both limits delete the oldest groups, so the longer list includes the other.
    if len(expired := expired_groups(policy, context.now_ns)) > len(excess.groups):
        excess = excess._replace(groups=[(one, sum(sizes.get(shard.id, 0) for shard in one.shards)) for one in expired])
    rows = [(group.id, time_text(group.start_ns), time_text(group.end_ns), size) for group, size in excess.groups]
    oldest = next((time_text(group.start_ns) for group in policy.shard_groups[len(rows) :]), "")
    total = (
        len(rows),
        excess.total_bytes,
        excess.remaining_bytes,
        0 if limit is None else limit.max_bytes,
        oldest,
        size_warning(statement.statement.database, policy, excess),
    )
    columns = ("shard_groups_deleted", "bytes", "bytes_after", "max_bytes", "oldest_time_after", "warning")
    return [
        table_rows("shard groups", ("id", "start_time", "end_time", "bytes"), rows),
        table_rows("total", columns, [total]),
    ]
