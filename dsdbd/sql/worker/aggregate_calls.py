"""Finds the aggregate calls that would be wrong if they saw only the last point of each downsampled interval."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable

    from dsdbd.sql.statements.statement import Statement

_CALL = re.compile(r'(\w+)"?\(')
_SELECT_ONE_ROW = frozenset(
    {"any_value", "last", "lag", "lead", "first_value", "last_value", "row_number", "rank", "dense_rank", "fill"}
)
_BY_LAST_ARGUMENT = frozenset({"min", "max", "arg_max", "max_by"})


def aggregate_names(functions: Iterable[tuple[str, str, str | None]]) -> frozenset[str]:
    """Return the aggregates, and the macros that call one, among (name, function type, macro definition) rows."""
    rows = list(functions)
    names = {name for name, kind, _ in rows if kind == "aggregate"}
    # An aggregate in a macro's own subquery does not read the statement's rows.
    macros = [(name, set(_CALL.findall(text))) for name, _, text in rows if text and "SELECT" not in text]
    while found := {name for name, calls in macros if name not in names and calls & names}:
        names |= found
    return frozenset(names)


def needs_every_point(statement: Statement, aggregates: Collection[str], tags: Collection[str]) -> bool:
    """Return True if a statement has an aggregate that needs all points. ``tags`` holds lowercase tag keys."""
    for node in statement.typed_nodes:
        name = node.get("function_name", "").lower()
        if name in aggregates and name not in _SELECT_ONE_ROW:
            column = _last_column(node)
            is_by_time = name in _BY_LAST_ARGUMENT and column in ("time", "time_ns")
            if not is_by_time and not (column in tags and (node.get("distinct") or name in ("min", "max"))):
                return True
    return False


def _last_column(call: dict[str, Any]) -> str:
    """Return the lowercase name of a call's last argument if it is a column, and otherwise an empty string."""
    last = (call.get("arguments") or [{}])[-1]
    name: str = last.get("expression", {}).get("column_names", [""])[-1]
    return name.lower()
