"""Finds the aggregate functions, and the statements whose aggregates need only the last point of a summary."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.sql.pushdown.table_select import Node, scalar_operands
from dsdbd.sql.statements.statement import folded

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from dsdbd.sql.statements.statement import Statement

_CALL = re.compile(r'(\w+)"?\(')


def aggregate_names(functions: Iterable[tuple[str, str, str | None]]) -> frozenset[str]:
    """Return the aggregates, and the macros that call one, among (name, function type, macro definition) rows."""
    rows = list(functions)
    names = {name for name, kind, _ in rows if kind == "aggregate"}
    # An aggregate in a macro's own subquery does not read the statement's rows.
    macros = [(name, set(_CALL.findall(text))) for name, _, text in rows if text and "SELECT" not in text]
    while found := {name for name, calls in macros if name not in names and calls & names}:
        names |= found
    return frozenset(names)


def reads_last_points(statement: Statement, aggregates: Collection[str], tags: Collection[str]) -> bool:
    """Return True if a statement only lists tags, or finds the latest values and times for each combination of tags."""
    node = statement.tree["statements"][0]["node"]
    if node["type"] != "SELECT_NODE" or node["from_table"]["type"] != "BASE_TABLE" or node["cte_map"]["map"]:
        return False
    modifiers = node["modifiers"]
    is_grouped = bool(node["group_expressions"]) or any(one["type"] == "DISTINCT_MODIFIER" for one in modifiers)
    left = [*node["select_list"], *node["group_expressions"], *filter(None, [node["having"], node["qualify"]])]
    left += [order["expression"] for one in modifiers for order in one.get("orders", ())]
    left += [target for one in modifiers for target in one.get("distinct_on_targets", ())]
    while left:
        item = left.pop()
        if item["class"] == "FUNCTION" and folded(item["function_name"]) in aggregates:
            if not (is_grouped := _needs_last_point(item, tags)):
                return False
        elif _column(item) not in tags:
            if (operands := scalar_operands(item)) is None:
                return False
            left += operands
    return is_grouped and _selects_ranges(node["where_clause"], tags)


def _needs_last_point(call: Node, tags: Collection[str]) -> bool:
    name, columns = folded(call["function_name"]), [_column(one["expression"]) for one in call["arguments"]]
    orders = [(_column(one["expression"]), one["type"] == "DESCENDING") for one in call["order_bys"]["orders"]]
    if call["filter"] or not columns or not all(columns) or orders not in ([], [("time", False)]):
        return False
    if set(columns) <= set(tags) and (call["distinct"] or name in ("min", "max")):
        return True
    return (name == "last" and len(columns) == 1) or (
        name in ("last", "max", "arg_max", "max_by") and columns[-1] == "time"
    )


def _selects_ranges(condition: Node | None, tags: Collection[str]) -> bool:
    """Return True if a condition can exclude the last point of a summary only by a bound that the scan receives."""
    if condition is None or _is_fixed(condition, tags):
        return True
    if condition["type"] == "CONJUNCTION_AND":
        return all(_selects_ranges(one, tags) for one in condition["children"])
    if "THAN" not in condition["type"] and condition["type"] != "COMPARE_BETWEEN":
        return False
    value, *limits = scalar_operands(condition) or ()
    return _column(value) == "time" and all(_is_fixed(one, ()) for one in limits)


def _is_fixed(node: Node, tags: Collection[str]) -> bool:
    """Return True if an expression has one value for each series."""
    operands = scalar_operands(node)
    return _column(node) in tags if operands is None else all(_is_fixed(one, tags) for one in operands)


def _column(node: Node) -> str:
    """Return the folded name of a column reference, or an empty string for any other expression."""
    return folded(node.get("column_names", [""])[-1])
