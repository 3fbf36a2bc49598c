"""Makes the ``first`` and ``last`` aggregates order their input by time.

In DuckDB, these aggregates otherwise return an arbitrary row. This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import Edit, Statement, quoted
from dsdbd.sql.statements.tokens import Kind

ORDERED = {"first": "argmin", "last": "argmax"}
"""The DuckDB functions that replace ``first`` and ``last``, so that these aggregates order their input by time.

They are rarely used aliases of ``arg_min`` and ``arg_max``, so that ``restore_name`` can recognize the rewritten calls.
"""
_WINDOWS = ("WINDOW_FIRST_VALUE", "WINDOW_LAST_VALUE")
_ADDED_ORDER = re.compile(r', coalesce\((?:"(?:[^"]|"")*+"\.|[^".,]++\.)?"?time(?:_ns)?(?:_\d+)?"?\)', re.IGNORECASE)


def has_unordered_call(statement: Statement) -> bool:
    """Return whether the statement calls ``first`` or ``last`` without an order."""
    return may_need_order(statement) and any(map(_is_unordered, statement.typed_nodes))


def may_need_order(statement: Statement) -> bool:
    """Return True if the statement may call ``first`` or ``last``.

    With an OVER clause, the parser reports these functions as ``first_value`` and ``last_value``.
    """
    return not statement.functions.isdisjoint((*ORDERED, "first_value", "last_value"))


def order_by_time(statement: Statement, source: Source, time_columns: Mapping[int, str]) -> list[Edit]:
    """Return the text edits that make the aggregates ``first`` and ``last`` order their input by time.

    ``last(v)`` and ``last(v, time)`` become ``arg_max``, and ``first`` becomes ``arg_min``. ``time_columns`` maps the
    offset of each measurement name in the statement to its most precise time column. In a statement without
    measurements, ``last(v)`` is unchanged. Raises SqlError if the order is ambiguous.
    """
    edits = []
    for select in statement.typed_nodes:
        if select.get("type") != "SELECT_NODE":
            continue
        for call in _own_expressions(select):
            if call.get("type") in _WINDOWS:
                name = next(source.tokens(call["query_location"]), None)
                if name is None or name.value.lower() not in ORDERED:
                    continue  # first_value or last_value
            elif call.get("class") != "FUNCTION" or call["function_name"].lower() not in ORDERED:
                continue
            if _is_unordered(call) and time_columns:
                time = _time_of(select["from_table"], call, source, time_columns)
                # Coalesce lets restore_name recognize the added argument
                edits += _edits(call, source, f", coalesce({time})")
            elif len(call["arguments"]) == 2:
                edits += _edits(call, source, "")
    return edits


def restore_name(name: str) -> str:
    """Restore ``first`` and ``last`` in a generated column name, undoing the rewrites of ``order_by_time``."""
    for written, ordered in ORDERED.items():
        name = name.replace(f"{ordered}(", f'"{written}"(')
    return _ADDED_ORDER.sub("", name)


def _is_unordered(node: Mapping[str, Any]) -> bool:
    if node.get("type") in _WINDOWS:
        return len(node["arguments"]) < 2 and not node["orders"] and not node["arg_orders"]
    is_call = node.get("class") == "FUNCTION" and node["function_name"].lower() in ORDERED
    return is_call and len(node["arguments"]) < 2 and not node["order_bys"]["orders"]


def _own_expressions(select: Mapping[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield the nodes of a SELECT that do not belong to a nested query."""
    left = list(select.values())
    while left:
        node = left.pop()
        if isinstance(node, list):
            left += node
        elif isinstance(node, dict) and "cte_map" not in node:
            yield node
            left += node.values()


def _time_of(table: Mapping[str, Any], call: Mapping[str, Any], source: Source, columns: Mapping[int, str]) -> str:
    if table["type"] == "PIVOT":
        return "time"  # PIVOT does not accept qualified columns
    if table["type"] == "BASE_TABLE" and not table["column_name_alias"]:
        return f"{quoted(table['alias'] or table['table_name'])}.{quoted(columns.get(table['query_location'], 'time'))}"
    if table["type"] == "SUBQUERY":
        return f"{quoted(table['alias'] or 'unnamed_subquery')}.time"
    raise _needs_order(call, source)


def _edits(call: Mapping[str, Any], source: Source, order: str) -> list[Edit]:
    found = source.tokens(call["query_location"])
    name, depth = next(found, None), 0
    if name is None or name.value.lower() not in ORDERED:
        raise _needs_order(call, source)
    for token in found:
        if token.kind is Kind.SYMBOL and token.value in "()":
            depth += 1 if token.value == "(" else -1
        if depth == 0:
            renamed = Edit(name.start, name.end - name.start, ORDERED[name.value.lower()])
            return [renamed, Edit(token.start, 0, order)]
    raise _needs_order(call, source)


def _needs_order(call: Mapping[str, Any], source: Source) -> SqlError:
    name = call["function_name"].lower().removesuffix("_value")
    return SqlError(
        f"{name}() requires an ordering column in this context: use {name}(value, time), or any_value(value) if "
        "the order does not matter",
        "Binder",
        source.position(call["query_location"]),
    )
