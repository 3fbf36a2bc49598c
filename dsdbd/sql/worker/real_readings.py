"""Makes aggregates such as ``first`` and ``last`` skip the estimated values that a statement's other aggregates need.

Each such call gets a FILTER on hidden columns, which tell whether the values of its fields are real readings.
"""

from __future__ import annotations

import copy
import itertools
from typing import TYPE_CHECKING, Any

import pyarrow as pa

from dsdbd.sql.statements.row_order import Input, Node, own_expressions, readers, scope_in
from dsdbd.sql.statements.statement import folded, nodes
from dsdbd.sql.tables.filter_pushdown import TableColumn
from dsdbd.sql.tables.table import Column
from dsdbd.sql.worker.summary_demands import is_reading

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from dsdbd.query.logical_plan import Demands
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

    def apply(self, query: str, demands: Demands) -> str:
        """Filter the calls that are shown or need no estimates. Raises Untraceable, SqlError and duckdb.Error."""
        tree = self._instance.parse_tree(query)
        for reader, item in readers(tree):
            shown = list(self._shown_calls(reader, item)) if reader is tree["statements"][0]["node"] else []
            for call in [one for one in own_expressions(reader) if one.get("class") == "FUNCTION" and is_reading(one)]:
                value, *keys = [one["expression"] for one in (*call["arguments"], *call["order_bys"]["orders"])]
                if reader["type"] == "PIVOT":
                    raise Untraceable
                if any(self._marks(key, item) for key in keys):
                    continue  # The value of a field selects the row.
                marks = self._marks(value, item)
                is_input = any(demands.computes_with(field, demands.readings.get(field, 0)) for field, _ in marks)
                if marks and (not is_input or any(one is call for one in shown)):
                    condition = self._condition(marks)
                    condition["children"][0] = call["filter"] or condition["children"][0]
                    call["filter"] = condition
        return self._instance.unparse(tree)

    def _shown_calls(self, select: Node, item: Input) -> Iterator[Node]:
        """Yield each aggregate that is the only one in a result column, unless another column uses that column."""
        items = select["select_list"]
        used = {folded(node["column_names"][0]) for node in nodes(items) if len(node.get("column_names", ())) == 1}
        for entry in items:
            calls = [node for node in nodes(entry) if node.get("class") == "WINDOW" or self._is_aggregate(node)]
            if len(calls) == 1 and (folded(entry["alias"]) not in used or self._trace(item, [entry["alias"]])):
                yield calls[0]

    def _is_aggregate(self, node: Node) -> bool:
        return node.get("class") == "FUNCTION" and folded(node["function_name"]) in self._instance.aggregates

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
        if (definition := item.definition()) is not None:
            return self._trace_definition(item, *definition, folded(path[-1]))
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

    def _trace_definition(
        self, item: Input, query: Node, scope: Mapping[str, Any], aliases: list[str], name: str
    ) -> _Marks:
        if not any(node.get("type") == "BASE_TABLE" for node in nodes(query)):
            return []
        if item.table["type"] == "SUBQUERY":
            return self._trace_query(query, scope, aliases, name)
        # A common table expression can have other readers, so a copy becomes a subquery.
        if marks := self._trace_query(query := copy.deepcopy(query), scope, aliases, name):
            table = self._table("(SELECT 1)")
            table["subquery"]["node"] = query
            if not item.inline(table):
                raise Untraceable
        return marks

    def _trace_query(self, query: Node, scope: Mapping[str, Any], aliases: list[str], name: str) -> _Marks:
        parts = list(_selects(query, scope))
        if aliases and _only_numbers_rows(query):
            query["from_table"] |= {"alias": "#rows", "column_name_alias": aliases}
            aliases = []
        if query.get("setop_type") == "UNION_BY_NAME" or _stars(parts[0][0]):
            positions = [_position(select, name, aliases) for select, _ in parts]
        else:
            positions = [_position(parts[0][0], name, aliases)] * len(parts)
        found = [self._trace_item(*part, name, at) for part, at in zip(parts, positions, strict=True)]
        if not any(found):
            return []
        column = f"real:{next(self._numbers)}"
        for (select, _), marks in zip(parts, found, strict=True):
            is_distinct = any(one.get("distinct_on_targets") == [] for one in select["modifiers"])
            if marks and (is_distinct or select["group_sets"] or select["aggregate_handling"] != "STANDARD_HANDLING"):
                raise Untraceable
            for star in _stars(select):
                star["exclude_list"] += dict.fromkeys(hidden for _, hidden in marks)
            select["select_list"].append(self._condition(marks) | {"alias": column})
        return [(field, column) for marks in found for field, _ in marks]

    def _trace_item(self, select: Node, inner: Input, name: str, position: int | None) -> _Marks:
        """Trace an entry of a select list, or a column of its star if the position is None."""
        if any(map(self._is_aggregate, own_expressions(select))):
            return []
        if position is None:
            return self._trace(inner, [name]) if _stars(select) else []
        if position >= len(select["select_list"]):
            raise Untraceable
        return self._marks(select["select_list"][position], inner)

    def _condition(self, marks: _Marks) -> Node:
        """Return an expression that is true if all values are real. Its first operand is the constant true."""
        tests = "".join(f' AND "{name}" IS NOT FALSE' for _, name in marks)
        condition: Node = self._instance.parse_query(f"SELECT true{tests}")["select_list"][0]
        return condition


def _selects(query: Node, scope: Mapping[str, Any]) -> Iterator[tuple[Node, Input]]:
    """Yield a SELECT, or the operands of a UNION ALL, each with its input."""
    scope = scope_in(query, scope)
    if query["type"] == "SELECT_NODE":
        yield query, Input(query["from_table"], scope)
    elif query["type"] == "SET_OPERATION_NODE" and query["setop_all"] and query["setop_type"].startswith("UNION"):
        yield from (found for child in query["children"] for found in _selects(child, scope))
    else:
        raise Untraceable


def _only_numbers_rows(query: Node) -> bool:
    """Return True for the query that ``keep_row_order`` puts around a subquery, unless it uses the column names."""
    items = query.get("select_list", [])
    is_wrapper = [one["class"] for one in items] == ["STAR", "WINDOW"] and items[1]["alias"] == "#"
    return is_wrapper and not any(node.get("class") == "COLUMN_REF" for node in nodes(items))


def _stars(select: Node) -> list[Node]:
    return [one for one in own_expressions(select) if one.get("class") == "STAR"]


def _position(select: Node, name: str, aliases: Sequence[str]) -> int | None:
    """Return the position of the entry of a select list that has a name, or None."""
    if any(aliases or one["columns"] or one["rename_list"] or one["replace_list"] for one in _stars(select)):
        raise Untraceable
    own = [one["alias"] or one.get("column_names", [""])[-1] for one in select["select_list"]]
    names = [folded(one) for one in (*aliases, *own[len(aliases) :])]
    return names.index(name) if name in names else None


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
