"""Rewrites a statement so that the owners of the shards compute its aggregates."""

from __future__ import annotations

import functools
from typing import TYPE_CHECKING

from dsdbd.sql.pushdown.aggregate_pushdown import find_aggregates
from dsdbd.sql.pushdown.aggregate_table import AggregateTable, view_columns
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import edited

if TYPE_CHECKING:
    from dsdbd.sql.worker.bound_statement import BoundStatement
    from dsdbd.sql.worker.daemon_link import DaemonLink
    from dsdbd.sql.worker.instance import Instance


def pushed_down(bound: BoundStatement, instance: Instance, daemon: DaemonLink) -> str | None:
    """Return an equivalent statement over tables of partial aggregates, or None if no SELECT qualifies."""
    tables = {one.name.start: one for one in bound.tables}
    if not bound.statement.functions.isdisjoint(function.name.lower() for function in instance.functions.found):
        return None  # a user-defined function can have the name of a built-in function
    found = find_aggregates(bound.statement.tree, {at: one.columns for at, one in tables.items()}, instance.time_zone)
    if not found:
        return None
    edits, source = dict(bound.edits), Source(bound.written)
    for pushdown in found:
        table = tables[pushdown.table_start]
        key = table.measurement, pushdown.parts
        create = functools.partial(AggregateTable, daemon.read_aggregates, daemon.read_rows, daemon.note_failure, *key)
        view = instance.view(table.name.path[-1], key, view_columns(pushdown.parts), create)
        for edit in pushdown.edits:
            for start in edits.keys() & range(edit.start, edit.start + edit.length):
                del edits[start]  # the edit of a qualified column name within the replaced text
        edits |= {edit.start: edit for edit in (*source.replace(table.name, view), *pushdown.edits)}
    return bound.explain + edited(bound.written, [*edits.values(), *bound.order_edits])


def keeps_column_names(bound: BoundStatement) -> bool:
    """Return True if no result column is named after an expression that ``pushed_down`` may have rewritten."""
    node = bound.statement.tree["statements"][0]["node"]
    if node["type"] != "SELECT_NODE":
        return False
    return all(item["alias"] or item["class"] == "COLUMN_REF" for item in node["select_list"])
