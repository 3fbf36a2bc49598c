"""Keeps DuckDB from confusing different intervals of the same nominal length. This module performs no I/O.

``1 month`` and ``30 days`` compare as equal, so DuckDB's binder and optimizer merge expressions that differ only in
these constants. Disabling the optimizer does not help. Each such constant is therefore wrapped in a different condition
that is always true, but that DuckDB cannot evaluate in advance.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple, TypeAlias

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.row_order import own_expressions
from dsdbd.sql.statements.statement import nodes

Node: TypeAlias = dict[str, Any]
Value: TypeAlias = tuple[int, int, int]
"""The months, days and microseconds of an interval."""

INTERVAL_TEXT = re.compile(r"[ @+-]{0,9}[\d.]{1,20}(?: {0,9}[A-Za-z]|:)")
"""Matches the start of a string that may be an interval."""
_DAY_US = 86_400_000_000
_UNITS = "microseconds milliseconds seconds minutes hours days weeks months quarters years decades centuries millennia"
_CONSTRUCTORS = frozenset(("age", "make_interval", *(f"to_{unit}" for unit in _UNITS.split())))
_ARITHMETIC = frozenset(
    ("", "+", "-", "*", "/", "add", "subtract", "multiply", "normalized_interval", "date_trunc", "postgres_interval")
)
_VARIABLE = frozenset(("COLUMN_REF", "SUBQUERY", "WINDOW", "STAR", "LAMBDA", "POSITIONAL_REFERENCE"))
_USES = {"+": "shift", "-": "shift", "date_add": "shift", "time_bucket": "bucket", "date_bin": "bucket"}
_USES |= {"generate_series": "series", "range": "series"}
"""The functions that convert a string to an interval. DuckDB never merges two expressions with different uses."""


class Constant(NamedTuple):
    """A constant expression that may be an interval, the node that contains it, and its use if that is known."""

    node: Node
    parent: Node
    use: str


def _may_be_interval(node: Node, parameters: Collection[str]) -> bool:
    """Return whether a node may create an interval. ``parameters`` names the parameters whose values may be one."""
    match node.get("class"):
        case "CAST":
            return any(str(one.get("type_name")).lower() == "interval" for one in nodes(node["type_expr"]))
        case "FUNCTION" if node["function_name"] == "-":  # the difference of two timestamps
            return [one["expression"]["class"] in ("CAST", "PARAMETER") for one in node["arguments"]] == [True, True]
        case "FUNCTION":
            return node["function_name"].lower() in _CONSTRUCTORS
        case "CONSTANT":
            return node["literal"]["kind"] == "STRING" and bool(INTERVAL_TEXT.match(node["literal"]["text"]))
        case "PARAMETER":
            return node["identifier"].lower() in parameters
    return False


def may_have_several(typed_nodes: Sequence[Node], parameters: Collection[str]) -> bool:
    """Return False if a statement has at most one interval besides its time range, like most dashboard queries."""
    found = {id(node): node for node in typed_nodes if _may_be_interval(node, parameters)}
    if len(found) < 2:
        return False
    ignored = {id(node.get("child")) for node in found.values()}
    for comparison in _bounds(typed_nodes):
        for key in ("right", "lower", "upper"):
            match comparison.get(key):
                case {"arguments": [{"expression": {"function_name": "now"}}, {"expression": shift}]}:
                    ignored.add(id(shift))
    return len(found.keys() - ignored) > 1


def _bounds(typed_nodes: Sequence[Node]) -> Iterator[Node]:
    """Yield the comparisons in ``WHERE time > now() - INTERVAL '1 day' AND …``.

    DuckDB computes their constant operands before it compares expressions, and only constants are pushed down.
    """
    left = [node["where_clause"] for node in typed_nodes if node.get("where_clause")]
    while left:
        node = left.pop()
        if node["type"] == "CONJUNCTION_AND":
            left += node["children"]
        elif node["class"] in ("COMPARISON", "BETWEEN"):
            yield node


def _children(node: Node) -> Iterator[Node]:
    """Yield the nearest expressions below a node."""
    left = list(node.values())
    while left:
        one = left.pop()
        if isinstance(one, list):
            left += one
        elif isinstance(one, dict) and ("class" in one or "cte_map" in one):
            yield one
        elif isinstance(one, dict):
            left += one.values()


class Constants:
    """The constant intervals of a syntax tree."""

    def __init__(self, tree: Node, parameters: Collection[str]) -> None:
        self._tree = tree
        self._parameters = parameters
        self._nodes = [tree]
        self._below: dict[int, list[Node]] = {}
        for node in self._nodes:
            self._nodes.extend(self._below.setdefault(id(node), list(_children(node))))
        self._variable: set[int] = set()
        self._candidates: set[int] = set()
        self._aliased: dict[int, Node] = {}
        """The constant select items, by the IDs of the references to their aliases. DuckDB substitutes the items."""
        self._classify()
        for select in self._nodes:
            items = select.get("select_list", ())
            aliases = {one["alias"].lower(): one for one in items if one["alias"] and self._is_constant(one)}
            for node in own_expressions(select) if aliases else ():
                if item := aliases.get(".".join(node.get("column_names", ())).lower()):
                    self._aliased[id(node)] = item
        if self._aliased:
            self._classify()

    def _is_constant(self, node: Node) -> bool:
        return id(node) not in self._variable

    def _classify(self) -> None:
        self._variable.clear()
        for node in reversed(self._nodes):
            below = list(map(id, self._below[id(node)]))
            if aliased := self._aliased.get(id(node)):
                if id(aliased) in self._candidates:
                    self._candidates.add(id(node))
            elif node.get("class", "SUBQUERY") in _VARIABLE or not self._variable.isdisjoint(below):
                self._variable.add(id(node))
            elif _may_be_interval(node, self._parameters) or (
                node.get("function_name", "").lower() in _ARITHMETIC and not self._candidates.isdisjoint(below)
            ):
                self._candidates.add(id(node))

    def _outermost(self, root: Node) -> Iterator[Constant]:
        left = [root]
        while left:
            parent = left.pop()
            for node in self._below[id(parent)]:
                if id(node) not in self._candidates:
                    left.append(node)
                elif node is parent.get("start_expr") or node is parent.get("end_expr"):
                    yield Constant(node, parent, "frame")
                else:
                    yield Constant(node, parent, _USES.get(parent.get("function_name", "").lower(), ""))

    def confusable(
        self, evaluate: Callable[[Constant, Mapping[int, Node]], Value | None]
    ) -> list[tuple[Constant, int]]:
        """Return the constants that DuckDB could confuse, each with a number that identifies its value."""
        bounds = set(map(id, _bounds(self._nodes)))
        left = [one for one in self._outermost(self._tree) if id(one.parent) not in bounds]
        by_length: dict[int, list[tuple[Constant, Value]]] = {}
        while left:
            constant = left.pop()
            if value := evaluate(constant, self._aliased):
                by_length.setdefault((value[0] * 30 + value[1]) * _DAY_US + value[2], []).append((constant, value))
            else:
                left += self._outermost(constant.node)
        found = []
        for equal in by_length.values():
            uses = {(constant.use, value) for constant, value in equal}
            values = sorted({value for _, value in equal})
            for constant, value in equal:
                if any(other != value and (use == constant.use or not use or not constant.use) for use, other in uses):
                    found.append((constant, values.index(value)))
        return found

    def distinguish(self, confusable: Sequence[tuple[Constant, int]], parse: Callable[[str], Node]) -> None:
        """Wrap the constants in the syntax tree. ``parse`` returns a new query node. Raises SqlError."""
        self._reject_correlation(confusable)
        substituted = set(map(id, self._aliased.values()))
        for (node, parent, use), number in confusable:
            if id(node) in substituted or (id(node) in self._aliased and "cte_map" in parent):
                continue  # the expressions that refer to this select item are distinguished instead
            # DuckDB rejects a reference to the alias of an expression that calls random(), so prefer an operand.
            operands = [one for one in self._below[id(parent)] if use in ("shift", "bucket") and self._is_column(one)]
            unknown = "CAST(hash(0) AS DOUBLE)" if operands else "random()"
            (wrapper,) = parse(f"SELECT CASE WHEN {unknown} > -{number + 1} THEN 0::INTERVAL END")["select_list"]
            (check,) = wrapper["case_checks"]
            if operands:
                check["when_expr"]["left"]["child"]["arguments"][0]["expression"] = operands[0]
            check["then_expr"]["child"], wrapper["alias"] = {**node, "alias": ""}, node["alias"]
            node.clear()
            node.update(wrapper)

    def _is_column(self, node: Node) -> bool:
        is_name = any(not name.startswith(("current_", "localtime")) for name in _column_name(node))
        return is_name and not self._is_constant(node)

    def _reject_correlation(self, confusable: Sequence[tuple[Constant, int]]) -> None:
        """Reject a subquery that depends on an outer column with equal intervals, because it would run only once."""
        numbers = {id(constant.node): number for constant, number in confusable if not constant.use}
        columns: dict[str, set[int]] = {}
        tables: set[str] = set()
        for node in nodes(self._tree) if numbers else ():
            names = [node["alias"]] if "class" in node else node.get("column_name_alias") or node.get("aliases") or []
            if "setop_type" in node:
                names = [one["alias"] for one in nodes(node) if id(one) in numbers]
            if any(names) or "key" in node:
                held = {numbers[id(one)] for one in nodes(node) if id(one) in numbers}
                tables.update([node["key"].lower()] if held and "key" in node else ())
                for name in names:
                    columns.setdefault(name.lower(), set()).update(held)
        for node in nodes(self._tree) if columns else ():
            parts = list(nodes(node.get("subquery") or node.get("function")))
            is_local = any(id(one) in numbers or one.get("table_name", "").lower() in tables for one in parts)
            if not is_local and any(len(columns.get(name, ())) > 1 for one in parts for name in _column_name(one)):
                raise confusion_error("use a join instead of the correlated subquery or table function")


def _column_name(node: Node) -> list[str]:
    return [name.lower() for name in node.get("column_names", ())[-1:]]


def confusion_error(advice: str) -> SqlError:
    """Return the error for a statement in which the intervals cannot be kept apart."""
    return SqlError(
        "DuckDB would confuse two intervals of the same nominal length in this statement, such as 1 month and 30 days, "
        f"or 1 day and 24 hours; {advice}",
        "Not implemented",
    )
