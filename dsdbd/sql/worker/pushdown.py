"""Rewrites a statement so that the owners of the shards compute its aggregates."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.sql.statements.near_aggregates import near_aggregates
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import edited
from dsdbd.sql.tables.aggregate_table import AggregateTable

if TYPE_CHECKING:
    from dsdbd.sql.worker.binding import BoundStatement
    from dsdbd.sql.worker.daemon_link import DaemonLink
    from dsdbd.sql.worker.instance import Instance


def pushed_down(bound: BoundStatement, instance: Instance, daemon: DaemonLink) -> str | None:
    """Return an equivalent statement over tables of partial aggregates, or None if no SELECT qualifies."""
    tables = {one.name.start: one for one in bound.tables if all(c.name == c.role.key for c in one.columns if c.ref)}
    found = near_aggregates(
        bound.statement.tree,
        {at: one.schema.fields for at, one in tables.items()},
        {at: one.tags for at, one in tables.items()},
        is_utc=instance.time_zone == "UTC",
    )
    if not found:
        return None
    edits = dict(bound.edits)
    for wanted in found:
        table = tables[wanted.table_start]
        # DuckDB examines every column once more for each condition.
        columns = [column for column in table.columns if column.name.lower() in bound.statement.columns]
        parts = AggregateTable(daemon.read_aggregates, daemon.note_failure, table.measurement, columns, wanted)
        key = table.measurement, *columns, wanted.shape
        view = instance.view(table.name.path[-1], key, parts.names, lambda parts=parts: parts)  # type: ignore[misc]
        for edit in wanted.edits:
            edits = {at: one for at, one in edits.items() if not edit.start <= at < edit.start + edit.length}
        edits |= {edit.start: edit for edit in (*Source(bound.written).replace(table.name, view), *wanted.edits)}
    return bound.explain + edited(bound.written, [*edits.values(), *bound.order_edits])
