"""EXPLAIN DELETE and EXPLAIN DROP SERIES: report the points, series and time range that a delete would remove."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.writes.delete_targets import DeleteTargets
from dsdbd.coordinator.writes.deletes import add_tombstones
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import format_rfc3339nano

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.coordinator.writes.matching_points import PointCount
    from dsdbd.influxql import ast
    from dsdbd.query import SeriesRows

_COLUMNS = ("points", "series", "first_time", "last_time")
_BARRIER_TIMEOUT_S = 5.0


async def explain_delete(statement: ast.Delete | ast.DropSeries, context: StatementContext) -> list[SeriesRows]:
    """Return the totals and a row for each affected measurement. Raises RequestError if the delete is invalid.

    Data that UNDROP can restore has its own table and is not part of the totals, because queries do not return it.
    """
    await context.node.metadata.barrier(_BARRIER_TIMEOUT_S)
    state = context.node.metadata.state
    database = lookups.database(state, context.database_or(None))
    policies = lookups.policies_with_dropped(state, database)
    if context.deletes_from is not None:
        only = lookups.policy(state, database.name, context.deletes_from).name
        policies = [one for one in policies if one.name == only]
    targets = DeleteTargets(context.services.reader, database, context.cancelled)
    for policy, deletions in await targets.find(policies, statement, context.now_ns):
        add_tombstones({}, policy, deletions, context.now_ns)  # checks the limits of the real delete
    tables: dict[str, list[tuple[object, ...]]] = {"measurements": [], "dropped data": []}
    live = []
    for policy, count in await targets.count_points(policies, statement, context.now_ns):
        is_live = policy is database.policies.get(policy.name)
        tables["measurements" if is_live else "dropped data"].append((policy.name, count.measurement, *_sum([count])))
        if is_live:
            live.append(count)
        if count.is_lower_bound:
            context.cancelled.options.warn_of_downsampling(
                "the number of points is a lower bound, because a field was dropped from downsampled data"
            )
    columns = ("retention_policy", "measurement", *_COLUMNS)
    details = [table_rows(name, columns, rows) for name, rows in tables.items() if rows]
    return [table_rows("total", _COLUMNS, [_sum(live)]), *details]


def _sum(counts: Sequence[PointCount]) -> tuple[object, ...]:
    if not counts:
        return 0, 0, None, None
    return (
        sum(one.points for one in counts),
        len(set[int]().union(*(one.series for one in counts))),
        format_rfc3339nano(min(one.first_ns for one in counts)),
        format_rfc3339nano(max(one.last_ns for one in counts)),
    )
