"""Finds the columns of a statement that reads one table and names every column. This module performs no I/O.

The table's other columns cannot change the result of such a statement, so it does not need every shard's schema.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import TYPE_CHECKING, Any

from dsdbd.sql.postgresql.parser import may_be_truncated, names
from dsdbd.sql.protocol import ColumnUse
from dsdbd.sql.pushdown.table_select import literal
from dsdbd.sql.statements.statement import nodes

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.sql.pushdown.table_select import Node
    from dsdbd.sql.statements.statement import Statement
    from dsdbd.sql.worker.instance import Parameters

_EXPRESSIONS = frozenset(
    (
        *("BETWEEN", "CASE", "CAST", "COLUMN_REF", "COMPARISON", "CONJUNCTION", "CONSTANT", "FUNCTION", "OPERATOR"),
        *("PARAMETER", "SUBQUERY", "TYPE", "WINDOW"),
    )
)
_FUNCTION_SCHEMAS = ("", "main", "pg_catalog")
"""Any other qualifier of a function may be a column, as in ``host.upper()``."""


def of_duckdb(statement: Statement, parameters: Parameters) -> ColumnUse | None:
    """Return the columns of a statement in the duckdb dialect, or None if it may depend on other columns."""
    select = statement.tree["statements"][0]["node"]
    table = select.get("from_table", {})
    if table.get("type") != "BASE_TABLE" or table["column_name_alias"] or select["cte_map"]["map"]:
        return None
    aliases = [[item["alias"]] for item in select["select_list"]]
    keys = [order["expression"] for modifier in select["modifiers"] for order in modifier.get("orders", ())]
    # Only in ORDER BY does an alias take precedence over a column.
    sorted_aliases = {id(key) for key in keys if key.get("column_names") in aliases}
    similar = {alias.lower() for (alias,) in aliases if alias}
    if any(key.get("column_names", [""])[0].lower() in similar for key in keys if id(key) not in sorted_aliases):
        return None  # Whether the key means the alias depends on the columns whose names differ only in case.
    paths = []
    for node in statement.typed_nodes:
        if "class" in node and (node["class"] not in _EXPRESSIONS or node.get("schema", "") not in _FUNCTION_SCHEMAS):
            return None
        if "from_table" in node and node is not select and node["from_table"]["type"] != "EMPTY":
            return None
        if "column_names" in node and id(node) not in sorted_aliases:
            paths.append(node["column_names"])
    values: dict[str, list[str]] = {}
    for node in nodes(select["where_clause"]):
        match node:
            case (
                {"type": "COMPARE_EQUAL", "left": {"column_names": path}, "right": operand}
                | {"type": "COMPARE_IN", "children": [{"column_names": path}, *operand]}
                | {"comparison_type": "COMPARE_EQUAL", "child": {"column_names": path}, "subquery": operand}
            ):
                values.setdefault(path[-1], []).extend(_strings(operand, parameters))
    return _use(paths, table["alias"] or table["table_name"], values)


def of_postgresql(statements: Sequence[Node], parameters: Parameters) -> ColumnUse | None:
    """Return the columns of a statement in the postgresql dialect, or None if it may depend on other columns."""
    match statements:
        case [{"SelectStmt": {"fromClause": [{"RangeVar": table}]} as select}]:
            alias = table.get("alias", {})
        case _:
            return None
    aliases = [[item["ResTarget"].get("name")] for item in select.get("targetList", ())]
    keys = [order["SortBy"]["node"] for order in select.get("sortClause", ())]
    sorted_aliases = {id(key) for key in keys if "ColumnRef" in key and names(key["ColumnRef"]["fields"]) in aliases}
    paths = []
    values: dict[str, list[str]] = {}
    for node in nodes(select):
        match node:
            case {"SelectStmt": _} | {"A_Star": _} | {"colnames": _}:
                return None
            case {"ColumnRef": column} if id(node) not in sorted_aliases:
                paths.append(names(column["fields"]))
            case {"name": [{"String": {"sval": "="}}], "lexpr": {"ColumnRef": column}, "rexpr": operand}:
                values.setdefault(names(column["fields"])[-1], []).extend(_strings(operand, parameters))
    if any(may_be_truncated(path[-1]) for path in paths):
        return None
    return _use(paths, alias.get("aliasname", table["relname"]), values)


def _use(paths: Sequence[list[str]], table: str, values: dict[str, list[str]]) -> ColumnUse | None:
    if any(path[:-1] not in ([], [table]) for path in paths):
        return None
    return ColumnUse(frozenset(path[-1] for path in paths) - {"time"}, values)


def _strings(tree: object, parameters: Parameters) -> Iterable[str]:
    """Return the string constants and string parameters in a syntax tree of either dialect."""
    found: list[Any] = []
    for node in nodes(tree):
        match node:
            case {"class": "CONSTANT"}:
                found.append(literal(node, "STRING"))
            case {"A_Const": {"sval": {"sval": text}}}:
                found.append(text)
            case {"class": "PARAMETER", "identifier": name} | {"ParamRef": {"number": name}}:
                value = _parameter(parameters, str(name))
                found += value if isinstance(value, list) else [value]
    return (value for value in found if isinstance(value, str))


def _parameter(parameters: Parameters, name: str) -> object:
    if isinstance(parameters, Mapping):
        return parameters.get(name)
    return parameters[int(name) - 1] if name.isdecimal() and 0 < int(name) <= len(parameters) else None
