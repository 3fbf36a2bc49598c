"""Extracts table and column references from DuckDB's syntax tree, and applies edits to statement text."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

import msgspec


class TableName(msgspec.Struct, frozen=True):
    """A reference to a table or a column: the parts of its name, and its byte offset in the statement."""

    path: tuple[str, ...]
    start: int
    may_be_setting: bool = False
    """Whether the name is the argument of SHOW, which can be a table or a setting."""


class Edit(msgspec.Struct, frozen=True):
    """Replacement text for a byte range of a statement."""

    start: int
    length: int
    text: str


class Statement(msgspec.Struct, frozen=True):
    """A parsed query.

    ``tables`` excludes references to common table expressions. ``columns`` has the last part of each column reference
    in lowercase, and ``functions`` the names of the called functions. ``tree`` is DuckDB's JSON of the statement.
    """

    tables: tuple[TableName, ...]
    columns: frozenset[str]
    functions: frozenset[str]
    qualified_columns: tuple[TableName, ...]
    """The statement's column references that have more than two parts, such as ``public.cpu.time``."""
    tree: Any
    typed_nodes: Sequence[dict[str, Any]]
    """A flat list of the syntax tree's expressions, table references and queries, kept to avoid further traversals."""
    cte_lookalikes: tuple[TableName, ...] = ()
    """The table references whose name matches a common table expression only if case is ignored."""


def read_statement(tree: object) -> Statement:
    """Return the tables, columns and functions that a statement references, given DuckDB's JSON syntax tree."""
    columns: set[str] = set()
    functions: set[str] = set()
    qualified: list[TableName] = []
    tables: list[TableName] = []
    typed_nodes = [node for node in nodes(tree) if "type" in node]
    has_ctes = False
    lookalikes: tuple[TableName, ...] = ()
    for node in typed_nodes:
        if node["type"] == "COLUMN_REF":
            path = node["column_names"]
            columns.add(path[-1].lower())
            if len(path) > 2:
                qualified.append(TableName(tuple(path), node["query_location"]))
        elif "function_name" in node:
            functions.add(node["function_name"].lower())
        elif "cte_map" in node:
            has_ctes = has_ctes or bool(node["cte_map"]["map"])
        elif node["type"] == "BASE_TABLE":
            tables.append(TableName(tuple(node["qualified_name"]["path"]), node["query_location"]))
        elif node.get("show_type") == "SHOW" and not node["query"]:
            tables.append(TableName((node["table_name"],), node["query_location"], may_be_setting=True))
    if has_ctes:
        references = list(_references(tree))
        tables = [table for table in tables if table.may_be_setting] + [name for name, cte in references if not cte]
        lookalikes = tuple(name for name, cte in references if cte and len(cte) == 1 and cte != name.path)
    tables.sort(key=lambda table: table.start)
    return Statement(
        tuple(tables), frozenset(columns), frozenset(functions), tuple(qualified), tree, typed_nodes, lookalikes
    )


def _references(tree: object) -> Iterator[tuple[TableName, tuple[str, ...] | None]]:
    """Yield each table reference with the name of the common table expression that it matches, if one is in scope."""
    left: list[tuple[object, dict[tuple[str, ...], tuple[str, ...]]]] = [(tree, {})]
    while left:
        node, scope = left.pop()
        if isinstance(node, list):
            left += ((one, scope) for one in node)
        if not isinstance(node, dict):
            continue
        if node.get("type") == "BASE_TABLE":
            path = tuple(node["qualified_name"]["path"])
            yield TableName(path, node["query_location"]), scope.get(tuple(map(folded, path)))
        for cte in node.get("cte_map", {}).get("map", ()):
            left.append((cte["value"], scope))
            scope = scope | {(folded(cte["key"]),): (cte["key"],)}
        for key, value in node.items():
            if key == "right" and node.get("type") == "RECURSIVE_CTE_NODE":
                paths = (node["cte_name"],), ("recurring", node["cte_name"])
                left.append((value, scope | {tuple(map(folded, one)): one for one in paths}))
            elif key != "cte_map" and isinstance(value, dict | list):
                left.append((value, scope))


def folded(name: str) -> str:
    """Normalize a name for comparison as DuckDB does, by folding the case of ASCII letters only."""
    return name.lower() if name.isascii() else name.encode().lower().decode()


def quoted(name: str) -> str:
    """Return a name as a quoted identifier."""
    return '"' + name.replace('"', '""') + '"'


def nodes(tree: object) -> Iterator[dict[str, Any]]:
    """Yield every object in a JSON document, without recursion, because nesting can be thousands deep."""
    left = [tree]
    while left:
        node = left.pop()
        if isinstance(node, dict):
            yield node
            left += node.values()
        elif isinstance(node, list):
            left += node


def edited(text: str, edits: Sequence[Edit]) -> str:
    """Return the statement with the edits applied. The edits must not overlap."""
    data, parts, position = text.encode(), [], 0
    for edit in sorted(edits, key=lambda one: one.start):
        parts += [data[position : edit.start], edit.text.encode()]
        position = edit.start + edit.length
    return b"".join([*parts, data[position:]]).decode()


def original_position(text: str, edits: Sequence[Edit], position: int) -> int:
    """Map a 1-based character position in the edited statement back to the original statement."""
    offset = len(edited(text, edits)[: position - 1].encode())
    for edit in sorted(edits, key=lambda one: one.start):
        if offset <= edit.start:
            break
        # A position inside replacement text maps to the start of the edit.
        offset = max(offset - len(edit.text.encode()) + edit.length, edit.start)
    return len(text.encode()[:offset].decode(errors="ignore")) + 1
