"""Parses a statement with DuckDB's parser, and rejects everything except queries with allowed table functions."""

from __future__ import annotations

from typing import Any, NoReturn

import duckdb
import msgspec

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.statement import Statement, read_statement
from dsdbd.sql.worker.duckdb_errors import (
    refined_kind,
    sql_error,
)

_QUERY_NODES = frozenset(("SELECT_NODE", "SET_OPERATION_NODE", "RECURSIVE_CTE_NODE", "CTE_NODE"))
_TABLE_FUNCTIONS = frozenset(
    (
        *("generate_series", "json_each", "json_tree", "range", "repeat", "repeat_row", "summary", "unnest"),
        *("duckdb_functions", "duckdb_keywords", "duckdb_types", "icu_calendar_names", "pg_timezone_names"),
        *("duckdb_optimizers", "pragma_collations", "pragma_platform", "pragma_user_agent", "pragma_version"),
    )
)
"""The allowed table functions, which compute rows from their arguments or list DuckDB features.

Other table functions can open files, run SQL from a string, change the instance or expose its internals.
"""


def parse(parser: duckdb.DuckDBPyConnection, text: str) -> Statement:
    """Parse a single read-only query. Raises SqlError for any other input."""
    found = parser.execute("SELECT json_serialize_sql(?)", [text]).fetchone()
    tree: dict[str, Any] = msgspec.json.decode(found[0]) if found else {}
    if tree.get("error"):
        _reject(parser, text, tree)
    if len(tree["statements"]) != 1:
        is_empty = not tree["statements"]
        raise SqlError("the statement is empty" if is_empty else "only one statement can be run at a time", "Parser")
    statement = read_statement(tree)
    for node in statement.typed_nodes:
        if "class" not in node:  # expressions need no check
            _check(node)
    return statement


def _reject(parser: duckdb.DuckDBPyConnection, text: str, tree: dict[str, Any]) -> NoReturn:
    """Raise the error for a statement that has no syntax tree. DuckDB serializes only queries."""
    with sql_error(text):
        statements = parser.extract_statements(text)
    for statement in statements:
        if statement.type is duckdb.StatementType.MULTI:
            raise SqlError("PIVOT must list the values of its column, as in ON host IN ('a', 'b')", "Permission")
        if statement.type not in (duckdb.StatementType.SELECT, duckdb.StatementType.EXPLAIN):
            raise _read_only_error(statement.type.name)
    if len(statements) > 1:
        raise SqlError("only one statement can be run at a time", "Parser")
    raise SqlError(tree["error_message"], refined_kind(tree["error_type"].capitalize(), tree["error_message"]))


def _check(node: dict[str, Any]) -> None:
    match node:
        case {"type": str(kind), "cte_map": _} if kind not in _QUERY_NODES:
            raise _read_only_error(kind.partition("_")[0])
        case {"type": "TABLE_FUNCTION", "function": function}:
            name = str(function.get("function_name", "")).lower()
            if name not in _TABLE_FUNCTIONS:
                raise SqlError(
                    f"the table function {name} is not available, because SQL only has access to measurements; "
                    "generate_series, range, unnest, json_each and json_tree are available",
                    "Permission",
                )
        case {"type": "SHOW_REF", "show_type": "SHOW_SPECIAL" | "SHOW_FROM"}:
            raise SqlError(
                "this form of SHOW is not supported; use SHOW TABLES, SHOW SCHEMAS, SHOW "
                "DATABASES or information_schema",
                "Not implemented",
            )


def _read_only_error(name: str) -> SqlError:
    return SqlError(f"{name} is not allowed: SQL is read-only; write points through the API", "Read Only")
