"""Makes aggregates such as ``first`` and ``last`` skip the estimated values that a statement's other aggregates need.

Each such call gets a FILTER on hidden columns, which tell whether the values of its fields are real readings.
"""

from __future__ import annotations

import copy
import itertools
from typing import TYPE_CHECKING

import pyarrow as pa

from dsdbd.sql.statements.row_order import Input, Node, own_expressions, readers
from dsdbd.sql.statements.statement import folded
from dsdbd.sql.tables.filter_pushdown import TableColumn
from dsdbd.sql.tables.table import Column
from dsdbd.sql.worker.summary_demands import is_reading

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterator, Sequence

    from dsdbd.sql.worker.bound_statement import BoundTable
    from dsdbd.sql.worker.instance import Instance

_Marks = list[tuple[str, str]]
"""The fields that a value is computed from, each with the name of its hidden column."""


class Untraceable(Exception):
    """The hidden columns cannot be passed to a call. Never shown to a user."""


class ReadingFilter:
    """Rewrites a statement whose tables have been replaced with views.

    ``view`` returns the name of a table's view with additional columns.
    """

    def __init__(
        self, tables: Sequence[BoundTable], view: Callable[[BoundTable, Sequence[Column]], str], instance: Instance
    ) -> None:
        self._view, self._instance = view, instance
        self._tables: dict[tuple[str, ...], tuple[BoundTable, tuple[Column, ...]]] = {
            tuple(self._table(view(one, ()))["qualified_name"]["path"]): (one, ()) for one in tables
        }
        self._numbers = itertools.count()

    def apply(self, query: str, fields: Collection[str]) -> str:
        """Filter the calls that read only the given fields. Raises Untraceable, SqlError and duckdb.Error."""
        tree = self._instance.parse_tree(query)
        for reader, item in readers(tree):
            for call in [one for one in own_expressions(reader) if one.get("class") == "FUNCTION" and is_reading(one)]:
                value, *keys = [one["expression"] for one in (*call["arguments"], *call["order_bys"]["orders"])]
                if reader["type"] == "PIVOT":
                    raise Untraceable
                if any(self._marks(key, item) for key in keys):
                    continue  # The value of a field selects the row.
                if (marks := self._marks(value, item)) and all(field in fields for field, _ in marks):
                    tests = " AND ".join(f'"{name}" IS NOT FALSE' for _, name in marks)
                    condition = self._instance.parse_query(f"SELECT true AND {tests}")["select_list"][0]
                    condition["children"][0] = call["filter"] or condition["children"][0]
                    call["filter"] = condition
        return self._instance.unparse(tree)

    def _table(self, name: str) -> Node:
        table: Node = self._instance.parse_query(f"FROM {name}")["from_table"]
        return table

    def _marks(self, expression: Node, item: Input) -> _Marks:
        return [mark for path in _columns(expression) for mark in self._trace(item, path)]

    def _trace(self, item: Input, path: Sequence[str]) -> _Marks:
        """Add the hidden columns for a column reference to a FROM item."""
        table = item.table
        if table["type"] == "JOIN":
            return [mark for side in ("left", "right") for mark in self._trace(Input(table[side], item.scope), path)]
        alias = table["alias"] or table.get("table_name", "")
        if len(path) > 1 and alias and folded(path[-2]) != folded(alias):
            return []
        if item.definition() is not None:
            return self._trace_query(item, folded(path[-1]))
        if table["type"] == "PIVOT" or table.get("column_name_alias"):
            raise Untraceable
        found = self._tables.get(tuple(table["qualified_name"]["path"])) if table["type"] == "BASE_TABLE" else None
        for column in found[0].columns if found else ():
            if found and folded(column.name) == folded(path[-1]) and column.ref and not column.ref.is_tag:
                name = f"real:{next(self._numbers)}"
                hidden = (*found[1], Column(name, TableColumn("real", column.ref.name), pa.bool_(), column.ref))
                table |= self._table(self._view(found[0], hidden)) | {key: table[key] for key in ("alias", "sample")}
                self._tables[tuple(table["qualified_name"]["path"])] = found[0], hidden
                return [(column.ref.name, name)]
        return []

    def _trace_query(self, item: Input, name: str) -> _Marks:
        query, aliases, inner = next(item.levels())
        if inner is None:
            raise Untraceable
        functions = (folded(one["function_name"]) for one in own_expressions(query) if one.get("class") == "FUNCTION")
        if any(one in self._instance.aggregates for one in functions):
            return []
        if item.table["type"] != "SUBQUERY":  # A common table expression can have other readers.
            table, query = self._table("(SELECT 1)"), copy.deepcopy(query)
            table["subquery"]["node"], inner = query, Input(query["from_table"], inner.scope)
            table |= {"alias": item.table["alias"] or item.table["table_name"], "sample": item.table["sample"]}
            item.table.clear()
            item.table.update(table, column_name_alias=aliases)
        items = query["select_list"]
        stars = [one for one in own_expressions(query) if one.get("class") == "STAR"]
        if any(aliases or one["columns"] or one["rename_list"] or one["replace_list"] for one in stars):
            raise Untraceable
        names = aliases + [one["alias"] or one.get("column_names", [""])[-1] for one in items[len(aliases) :]]
        named = next((one for one, own in zip(items, names, strict=False) if folded(own) == name), None)
        marks = self._marks(named, inner) if named else self._trace(inner, [name]) if stars else []
        is_distinct = any(one.get("distinct_on_targets") == [] for one in query["modifiers"])
        if marks and (is_distinct or query["group_sets"] or query["aggregate_handling"] != "STANDARD_HANDLING"):
            raise Untraceable
        for _, hidden in marks:
            items += self._instance.parse_query(f'SELECT "{hidden}"')["select_list"]
            for star in stars:
                star["exclude_list"].append(hidden)
        return marks


def _columns(expression: object) -> Iterator[list[str]]:
    """Yield the column references of an expression that read its own row."""
    left = [expression]
    while left:
        match left.pop():
            case {"class": "COLUMN_REF", "column_names": path}:
                yield path
            case {"class": "STAR" | "POSITIONAL_REFERENCE"}:
                raise Untraceable
            case {"class": "WINDOW" | "SUBQUERY"}:
                pass
            case dict(node):
                left += node.values()
            case list(children):
                left += children
