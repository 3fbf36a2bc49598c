"""Makes the ``first`` and ``last`` aggregates order their input by time.

In DuckDB, these aggregates otherwise return an arbitrary row. This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.row_order import (
    TRANSLATED_CALLS,
    WINDOWS,
    Input,
    Node,
    is_unordered,
    own_expressions,
    readers,
)
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import Edit, Statement, nodes, quoted
from dsdbd.sql.statements.tokens import Kind

ORDERED = {"first": "argmin", "last": "argmax"}
"""The DuckDB functions that replace ``first`` and ``last``, so that these aggregates order their input by time.

They are rarely used aliases of ``arg_min`` and ``arg_max``, so that ``restore_name`` can recognize the rewritten calls.
"""
_UNORDERED = {"first": "dsdb_only_first", "last": "dsdb_only_last"}
_NEEDS_ORDER = (
    "{0}() requires an ordering column in this context: use {0}(value, time), or any_value(value) if the order does "
    "not matter"
)
MACROS = tuple(
    f"MACRO {macro}(v) AS CASE WHEN min(v) < max(v) THEN error('{_NEEDS_ORDER.format(name)}') ELSE min(v) END"
    for name, macro in _UNORDERED.items()
)
"""The replacements for calls whose input has no order. They fail if the result would depend on the order."""
_ADDED_ORDER = re.compile(r', coalesce\((?:"(?>[^"]|"")*+"\.|[^".,]++\.)?"?time(?:_ns)?(?:_\d+)?"?\)', re.IGNORECASE)


def has_unordered_call(statement: Statement) -> bool:
    """Return whether the statement calls ``first`` or ``last`` without an order."""
    return may_need_order(statement) and any(map(is_unordered, statement.typed_nodes))


def may_need_order(statement: Statement) -> bool:
    """Return True if the statement may call ``first`` or ``last``.

    With an OVER clause, the parser reports these functions as ``first_value`` and ``last_value``.
    """
    return not statement.functions.isdisjoint((*ORDERED, *TRANSLATED_CALLS.values(), "first_value", "last_value"))


def order_by_time(statement: Statement, source: Source, time_columns: Mapping[int, str]) -> list[Edit]:
    """Return the text edits that make the aggregates ``first`` and ``last`` order their input by time.

    ``last(v)`` and ``last(v, time)`` become ``arg_max``, and ``first`` becomes ``arg_min``. ``time_columns`` maps the
    offset of each measurement name in the statement to its most precise time column. In a statement without
    measurements, and over a sorted subquery, ``last(v)`` is unchanged. Raises SqlError if the order is ambiguous.
    """
    edits = []
    for reader, item in readers(statement.tree):
        for call in own_expressions(reader):
            if call.get("type") in WINDOWS:
                name = next(source.tokens(call["query_location"]), None)
                if name is None or name.value.lower() not in ORDERED:
                    continue  # first_value or last_value
            elif call.get("class") != "FUNCTION" or call["function_name"].lower() not in ORDERED:
                continue
            if is_unordered(call) and time_columns:
                edits += _one_argument_edits(call, reader, item, source, time_columns)
            elif len(call["arguments"]) == 2:
                edits += _edits(call, source, "")
    return edits


def restore_name(name: str) -> str:
    """Restore ``first`` and ``last`` in a generated column name, undoing the rewrites of ``order_by_time``."""
    for written, ordered in (*ORDERED.items(), *_UNORDERED.items()):
        name = name.replace(f"{ordered}(", f'"{written}"(')
    return _ADDED_ORDER.sub("", name)


def _is_by_time(reader: Node, item: Input) -> bool:
    """Return whether the one-argument calls of a SELECT or PIVOT are ordered by the column ``time``."""
    if reader["type"] == "PIVOT":
        # Without GROUP BY, PIVOT groups by the columns that it does not mention, so each timestamp has its own row.
        groups = [name.lower() for name in reader["groups"]]
        combines_times = "time" not in groups if groups else any(map(_is_time, own_expressions(reader)))
        if not combines_times or not _has_time(item):
            return False
    if keys := item.sort_keys():
        # If the subquery only confirms the default order, the calls still skip NULL.
        *leading, last = keys
        groups = [one.get("column_names", [""])[-1] for one in reader.get("group_expressions", ())]
        is_per_group = all(one["expression"].get("column_names", [None])[-1] in groups for one in leading)
        return is_per_group and _is_time(last["expression"]) and "DESC" not in last["type"] and _has_time(item)
    return _has_time(item)


def _is_time(node: Node) -> bool:
    return bool(node.get("column_names", [""])[-1].lower() == "time")


def _has_time(item: Input) -> bool:
    """Return False if a FROM item certainly has no column ``time``."""
    for query, aliases, _ in item.levels():
        if query.get("setop_type") == "UNION_BY_NAME":
            return True
        select = query
        while "select_list" not in select:  # the first operand of a UNION names its columns
            select = select.get("left") or select["children"][0]
        items = select["select_list"]
        names = [one["alias"] or one.get("column_names", [""])[-1] for one in items]
        if "time" in map(str.lower, aliases + names[len(aliases) :]):
            return True
        stars = [one for one in items if one["class"] == "STAR" and not aliases]
        if any(one["rename_list"] for one in stars):
            return True
        if all("time" in map(str.lower, one["exclude_list"]) for one in stars):
            return False
    return bool(item.table["type"] != "TABLE_FUNCTION")


def _one_argument_edits(
    call: Node, reader: Node, item: Input, source: Source, columns: Mapping[int, str]
) -> list[Edit]:
    if _is_by_time(reader, item):
        if time := _time_of(reader if reader["type"] == "PIVOT" else item.table, columns):
            # Coalesce lets restore_name recognize the added argument
            return _edits(call, source, f", coalesce({time})")
    elif reader["type"] == "PIVOT" or item.sort_keys() or not _reads_table(item):
        return []
    if call["type"] in WINDOWS or call["filter"] or call["distinct"]:
        raise _needs_order(call, source)
    return _edits(call, source, "", _UNORDERED)


def _reads_table(item: Input) -> bool:
    *_, innermost = item.table, *(inner.table if inner else query for query, _, inner in item.levels())
    return any(node.get("type") == "BASE_TABLE" for node in nodes(innermost))


def _time_of(table: Mapping[str, Any], columns: Mapping[int, str]) -> str:
    if table["type"] == "PIVOT":
        return "time"  # PIVOT does not accept qualified columns
    if table["type"] == "BASE_TABLE" and not table["column_name_alias"]:
        return f"{quoted(table['alias'] or table['table_name'])}.{quoted(columns.get(table['query_location'], 'time'))}"
    if table["type"] == "SUBQUERY":
        return f"{quoted(table['alias'] or 'unnamed_subquery')}.time"
    return ""


def _edits(call: Mapping[str, Any], source: Source, order: str, names: Mapping[str, str] = ORDERED) -> list[Edit]:
    found = source.tokens(call["query_location"])
    name, depth = next(found, None), 0
    if name is None or name.value.lower() not in ORDERED:
        raise _needs_order(call, source)
    for token in found:
        if token.kind is Kind.SYMBOL and token.value in "()":
            depth += 1 if token.value == "(" else -1
        if depth == 0:
            renamed = Edit(name.start, name.end - name.start, names[name.value.lower()])
            return [renamed, Edit(token.start, 0, order)]
    raise _needs_order(call, source)


def _needs_order(call: Mapping[str, Any], source: Source) -> SqlError:
    name = call["function_name"].lower().removesuffix("_value")
    return SqlError(
        _NEEDS_ORDER.format(name),
        "Binder",
        source.position(call["query_location"]),
    )
