"""Makes ``first`` and ``last`` follow the ORDER BY of a subquery. This module performs no I/O.

DuckDB loses that order if it uses several threads or partitions a window. The sorted rows are therefore numbered, and
the calls are ordered by the row number.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple, TypeAlias

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.statement import folded, nodes

Node: TypeAlias = dict[str, Any]
WINDOWS = ("WINDOW_FIRST_VALUE", "WINDOW_LAST_VALUE")
TRANSLATED_CALLS = {"first": "min_by", "last": "max_by"}
"""The functions into which the ``postgresql`` dialect translates one-argument calls that may read sorted rows."""
_ROW = "#"
_TEMPLATE = 'SELECT "#" FROM (SELECT *, row_number() OVER () AS "#" FROM t) ORDER BY "#"'


class Input(NamedTuple):
    """A FROM item, and the common table expressions in its scope, each with its own scope."""

    table: Node
    scope: Mapping[str, Any]

    def definition(self) -> tuple[Node, Mapping[str, Any], list[str]] | None:
        """Return the query, scope and column aliases of a subquery or common table expression, and otherwise None."""
        aliases = self.table.get("column_name_alias", [])
        if self.table["type"] == "SUBQUERY":
            return self.table["subquery"]["node"], self.scope, aliases
        match self.table:
            case {"type": "BASE_TABLE", "qualified_name": {"path": [name]}} if folded(name) in self.scope:
                cte, scope = self.scope[folded(name)]
                return cte["query_node"], scope, aliases + cte["aliases"][len(aliases) :]
        return None

    def inline(self, subquery: Node) -> bool:
        """Replace the item with a subquery that has a copy of its definition.

        Returns False instead if a name in the definition would then refer to another common table expression.
        """
        _, scope, aliases = self.definition() or ({}, {}, [])
        for name in {folded(node["table_name"]) for node in nodes(subquery) if node.get("type") == "BASE_TABLE"}:
            if name in scope and scope[name][0] is not self.scope[name][0]:
                return False
        alias, sample = self.table["alias"] or self.table.get("table_name", ""), self.table["sample"]
        self.table.clear()
        self.table.update(subquery, alias=alias, sample=sample, column_name_alias=aliases)
        return True

    def levels(self) -> Iterator[tuple[Node, list[str], Input | None]]:
        """Yield the nested queries of the item from the outside in, each with its column aliases and its own input."""
        item: Input | None = self
        while item and (found := item.definition()):
            query, scope, aliases = found
            item = Input(query["from_table"], scope_in(query, scope)) if "from_table" in query else None
            yield query, aliases, item

    def sort_keys(self) -> list[Node]:
        """Return the ORDER BY items that determine the order of the item's rows, or an empty list."""
        for query, _, _ in self.levels():
            if keys := _own_sort_keys(query):
                return keys
            is_grouped = query.get("group_sets") or query.get("aggregate_handling") != "STANDARD_HANDLING"
            if is_grouped or any(one["type"] == "DISTINCT_MODIFIER" for one in query["modifiers"]):
                break
        return []


def _own_sort_keys(query: Node) -> list[Node]:
    return next((one["orders"] for one in query["modifiers"] if one["type"] == "ORDER_MODIFIER"), [])


def scope_in(query: Node, scope: Mapping[str, Any]) -> Mapping[str, Any]:
    """Add the common table expressions of a query to a scope."""
    for cte in query["cte_map"]["map"]:
        scope = {**scope, folded(cte["key"]): (cte["value"], scope)}
    return scope


def readers(tree: object) -> Iterator[tuple[Node, Input]]:
    """Yield each SELECT and PIVOT with its input, the outer ones first."""
    left: list[tuple[object, Mapping[str, Any]]] = [(tree, {})]
    while left:
        node, scope = left.pop()
        if isinstance(node, list):
            left += ((one, scope) for one in node)
        elif isinstance(node, dict):
            if "cte_map" in node:
                scope = scope_in(node, scope)
                left += (scope[folded(cte["key"])] for cte in node["cte_map"]["map"])
            if node.get("type") in ("SELECT_NODE", "PIVOT"):
                yield node, Input(node.get("from_table") or node["source"], scope)
            left += ((value, scope) for key, value in node.items() if key != "cte_map")


def own_expressions(reader: Node) -> Iterator[Node]:
    """Yield the nodes of a SELECT or PIVOT that belong neither to its input nor to a nested query."""
    left = [value for key, value in reader.items() if key not in ("from_table", "source")]
    while left:
        node = left.pop()
        if isinstance(node, list):
            left += node
        elif isinstance(node, dict) and "cte_map" not in node:
            yield node
            left += node.values()


def is_unordered(node: Mapping[str, Any]) -> bool:
    """Return whether a node is a call of ``first`` or ``last`` that specifies no order."""
    if node.get("type") in WINDOWS:
        return len(node["arguments"]) < 2 and not node["orders"] and not node["arg_orders"]
    is_call = node.get("class") == "FUNCTION" and node["function_name"].lower() in ("first", "last")
    return is_call and len(node["arguments"]) < 2 and not node["order_bys"]["orders"]


def calls_on_sorted_rows(tree: object, *, is_translated: bool) -> Iterator[tuple[Node, Input, list[Node]]]:
    """Yield each SELECT and PIVOT whose calls depend on the order of its sorted input, with the input and the calls."""
    names = TRANSLATED_CALLS.values() if is_translated else ()
    for reader, item in readers(tree):
        calls = [one for one in own_expressions(reader) if is_unordered(one) or one.get("function_name") in names]
        if calls and item.sort_keys():
            yield reader, item, calls


def keep_row_order(
    tree: object, parse: Callable[[str], Node], is_aggregate: Callable[[str], bool], *, is_translated: bool
) -> None:
    """Modify a syntax tree so that the calls follow the order of their input. ``parse`` returns a new query node."""
    for reader, item, calls in calls_on_sorted_rows(tree, is_translated=is_translated):
        template = parse(_TEMPLATE)
        if not _number_rows(item, template, is_aggregate, parse if _may_be_correlated(reader, tree) else None):
            continue
        _hide_number(reader)
        keys = _own_sort_keys(template)
        for call in calls:
            if call["type"] in WINDOWS:
                call["orders" if "ROWS" in call["start"] + call["end"] else "arg_orders"] = keys
            elif is_unordered(call):
                call["order_bys"]["orders"], call["distinct"] = keys, False
            else:
                call["arguments"][1]["expression"] = template["select_list"][0]


def order_error() -> SqlError:
    """Return the error for a statement in which the rows cannot be numbered."""
    return SqlError(
        "first() and last() cannot follow the order of the subquery in this statement; specify the order in the "
        "call, as in first(value ORDER BY time DESC)",
        "Not implemented",
    )


def _may_be_correlated(reader: Node, tree: object) -> bool:
    """Return whether a query is inside an expression or the right side of a join, where it can use outer columns."""
    scopes = (
        node.get("subquery") or node["right"]
        for node in nodes(tree)
        if node.get("class") == "SUBQUERY" or node.get("type") == "JOIN"
    )
    return any(one is reader for scope in scopes for one in nodes(scope))


def _repeat_sort_keys(query: Node, numbering: Node, parse: Callable[[str], Node]) -> None:
    """Order the row numbers explicitly, because DuckDB does not keep the order of a correlated query."""
    star, window = numbering["select_list"]
    items = query.get("select_list", [])
    names = [one["alias"] or one.get("column_names", [""])[-1] for one in items]
    names += [entry["key"] for one in items for entry in one.get("replace_list", ())]
    names += [entry["value"] for one in items for entry in one.get("rename_list", ())]
    can_add_column = items and not any(one.get("distinct_on_targets") == [] for one in query["modifiers"])
    for number, key in enumerate(_own_sort_keys(query)):
        match expression := key["expression"]:
            case {"literal": {"kind": "INTEGER", "text": position}} | {
                "class": "POSITIONAL_REFERENCE",
                "index": position,
            }:
                columns = parse(f"SELECT #{position}")["select_list"]
            case {"class": "STAR", "expr": None} if items and all(one["class"] != "STAR" for one in items):
                columns = parse("SELECT " + ", ".join(f"#{at + 1}" for at in range(len(items))))["select_list"]
            case {"column_names": [name]} if folded(name) in map(folded, names) or not items:
                columns = [expression]
            case _ if can_add_column and expression["class"] != "STAR":
                items.append({**expression, "alias": f"{_ROW}{number}"})
                star["exclude_list"].append(f"{_ROW}{number}")
                columns = parse(f'SELECT "{_ROW}{number}"')["select_list"]
            case _:
                raise order_error()
        window["orders"] += [{**key, "expression": one} for one in columns]


def _number_rows(
    item: Input, template: Node, is_aggregate: Callable[[str], bool], parse_keys: Callable[[str], Node] | None
) -> bool:
    """Turn a sorted FROM item into a subquery whose last column is the row number. Return False if it has one row.

    With ``parse_keys``, the numbering repeats the sort keys.
    """
    if item.table.get("is_numbered"):
        return True
    query, _, inner = next(item.levels())
    query, table = copy.deepcopy((query, template["from_table"]))  # a common table expression can have other readers
    if inner is None or _own_sort_keys(query):
        table["subquery"]["node"]["from_table"] = {**table, "subquery": {**table["subquery"], "node": query}}
        if parse_keys:
            _repeat_sort_keys(query, table["subquery"]["node"], parse_keys)
    else:
        functions = (one["function_name"].lower() for one in own_expressions(query) if one.get("class") == "FUNCTION")
        inner = Input(query["from_table"], inner.scope)
        if any(map(is_aggregate, functions)) or not _number_rows(inner, template, is_aggregate, parse_keys):
            return False
        _hide_number(query)
        query["select_list"] += template["select_list"]
        table["subquery"]["node"] = query
    if not item.inline(table | {"is_numbered": True}):
        raise order_error()
    return True


def _hide_number(reader: Node) -> None:
    for node in own_expressions(reader):
        if node.get("class") == "STAR" and not node["expr"] and _ROW not in node["exclude_list"]:
            node["exclude_list"].append(_ROW)
