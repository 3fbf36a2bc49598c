"""Rewrites a statement into a probe, from which DuckDB's binder can determine the types of the parameters.

The binder resolves a parameter that is compared with a typed expression or cast, but it stops at the first parameter
that several overloads of a function or operator would accept, and it reports no type for a parameter whose uses
disagree. The probe is only bound, never run. It differs from the statement in these ways:

- Each use of a parameter is replaced with its own uniquely named parameter, called a marker.
- ``v + $1`` becomes ``coalesce(v, $peer) + $1``, so that the binder reports the type of ``v``.
- ``f($1)`` becomes ``CASE WHEN $reached THEN f($1) END``, so that the binder reveals where it has stopped.
- ``a < f($1)`` becomes ``coalesce(a, f($1)) IS NULL``. The binder defers the error of a comparison, and discards it if
  it then stops at another parameter.
- Unused common table expressions are referenced, because the binder would skip them.
- A parameter in a row, in ``VALUES``, in a ``UNION`` or in ``ANY`` moves into a ``coalesce`` with the expression whose
  type it must match.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple, TypeAlias

import msgspec

from dsdbd.sql.statements.statement import nodes

Node: TypeAlias = dict[str, Any]
FRACTION = "dsdb_probe_fraction"
"""The name of a helper parameter that marks function results which are fractional only in PostgreSQL.

Functions such as ``date_part`` can return integers in DuckDB. During parameter type inference, each such call is
wrapped in ``coalesce`` together with this helper parameter.
"""
_MARKER = re.compile(r"\$(dsdb_probe_\w++)")
_ARITHMETIC = frozenset(("+", "-", "*", "/", "//", "%"))
_INEQUALITIES = frozenset(
    f"COMPARE_{name}" for name in ("BETWEEN", "GREATERTHAN", "GREATERTHANOREQUALTO", "LESSTHAN", "LESSTHANOREQUALTO")
)
FRACTIONAL_IN_POSTGRESQL = frozenset(("ceil", "ceiling", "date_part", "floor", "round", "sign", "trunc"))
_CURRENT_TIMES = frozenset(
    ("time", "now", "current_timestamp", "date_trunc", "time_bucket", "to_timestamp", "date_bin")
)
_NOT_IN_SHAPE = frozenset(("alias", "identifier", "query_location", "query_location_length"))
_NULL: Node = {"class": "CONSTANT", "type": "VALUE_CONSTANT", "literal": {"kind": "NULL_LITERAL", "text": ""}}
_BOOLEAN: Node = {"class": "TYPE", "type": "TYPE", "type_name": "BOOLEAN", "qualified_name": {"path": ["BOOLEAN"]}}


class Use(msgspec.Struct, kw_only=True):
    """One or more occurrences of a ``$n`` parameter in identical expressions, whose type is inferred together."""

    parameter: str
    offset: int
    """The offset in the SQL text of the parameter's first occurrence."""
    role: int
    """An ID that groups parameters used in the same way, such as ``$1`` in ``v + $1`` and ``$2`` in ``v + $2``.

    Type inference chooses one type for the whole group.
    """
    depth: int = 0
    reached: str = ""
    """The name of a helper parameter that DuckDB's binder resolves just before it reaches this parameter.

    It shows type inference how far the binder got. It is empty if the parameter is not an operand of an expression.
    """
    peer: str = ""
    """The name of a helper parameter from which type inference learns the type of ``v`` in ``v + $1``.

    It is set only if this parameter is an operand of the arithmetic ``operator``.
    """
    operator: str = ""
    is_beside_time: bool = False
    """Whether the parameter is used in arithmetic with the time column, the current time or a rounded timestamp."""
    is_list: bool = False
    """Whether the parameter is a list, as in ``= ANY($1)``, in which case the binder reports its element type."""
    table_function: int = 0
    """Identifies the table function that takes this parameter as an argument, or 0 if there is none."""


def parameter_names(tree: object) -> list[str]:
    """Return the names of a statement's parameters, ordered by number."""
    names = {str(node["identifier"]) for node in nodes(tree) if _is_parameter(node)}
    return sorted(names, key=lambda name: (not name.isdecimal(), int(name) if name.isdecimal() else 0, name))


def substitute(probe_text: str, expressions: Mapping[str, str]) -> str:
    """Return the SQL text of a type inference statement, with the named placeholders replaced by expressions."""
    return _MARKER.sub(lambda marker: expressions.get(marker[1], marker[0]), probe_text)


class Probe:
    """A statement rewritten so that DuckDB's binder reveals the types of its parameters.

    ``tree`` is the rewritten syntax tree, in which each use of a parameter has its own placeholder (marker). ``uses``
    maps each marker to the parameter use that it replaces.
    """

    def __init__(self, tree: object) -> None:
        self.tree = msgspec.json.decode(msgspec.json.encode(tree))
        self.uses: dict[str, Use] = {}
        self.has_fraction = False
        self._markers: dict[tuple[str, int], str] = {}
        self._roles: dict[object, int] = {}
        self._peers: dict[int, tuple[Node, dict[str, None]]] = {}
        self._witnesses: dict[int, tuple[Node, str]] = {}
        locations = list(_walk(self.tree))
        self._shapes = _shapes(locations)
        self._moved: dict[int, tuple[Node, bool]] = {}
        for location in locations:
            for counterpart, item, is_list in _counterparts(location.node) if isinstance(location.node, dict) else ():
                self._moved[id(item)] = counterpart, is_list
        results = {id(item) for item in self.tree["statements"][0]["node"].get("select_list", ())}
        for location in locations:
            if _is_parameter(location.node):
                self._add(location, is_result=id(location.node) in results)
        self._check_comparisons(locations)
        self._wrap([location.node for location in locations if _function(location.node) in FRACTIONAL_IN_POSTGRESQL])
        _reference_unused_tables(self.tree["statements"][0], locations)

    def _add(self, location: _NodeLocation, *, is_result: bool) -> None:
        """Replace one occurrence of a ``$n`` parameter with a placeholder whose type the binder reports separately."""
        node, parent = location.node, location.parent
        if is_result or parent.get("type") in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL"):
            _replace(node, _NULL)  # any type is accepted here
            return
        counterpart, is_list = self._moved.get(id(node), (None, False))
        surrounding = counterpart or parent or location.container
        key = location.query, self._shapes[id(surrounding)], location.position, is_list, counterpart is None
        role = self._roles.setdefault(key, len(self._roles))
        marker = self._markers.setdefault((node["identifier"], role), f"dsdb_probe_{len(self._markers)}")
        first = Use(parameter=node["identifier"], offset=node["query_location"], role=role, is_list=is_list)
        use = self.uses.setdefault(marker, first)
        use.offset, use.depth = min(use.offset, first.offset), location.depth
        if counterpart is not None:
            self._add_peer(counterpart, marker)
            _replace(node, _NULL)
            return
        node["identifier"] = marker
        if location.is_table_argument:
            use.table_function = id(parent)
        elif parent:
            _, use.reached = self._witnesses.setdefault(id(parent), (parent, f"dsdb_probe_reached_{role}"))
        if _function(parent) in _ARITHMETIC and len(operands := _arguments(parent)) == 2:
            other = operands[operands[0] is node]
            if not _is_parameter(other):
                name = _function(other) or other.get("column_names", [""])[-1]
                use.is_beside_time = name.lower() in _CURRENT_TIMES
                use.operator, use.peer = _function(parent), f"dsdb_probe_peer_{role}"
                self._add_peer(other, use.peer)

    def _add_peer(self, item: Node, marker: str) -> None:
        self._peers.setdefault(id(item), (item, {}))[1][marker] = None

    def _check_comparisons(self, locations: list[_NodeLocation]) -> None:
        """Rewrite comparisons such as ``a < f($1)`` as ``coalesce(a, f($1)) IS NULL``, for parameter type inference.

        DuckDB's binder defers the type error of a comparison, and discards the error if it then stops at another
        parameter.
        """
        dependent = set(self._witnesses)
        joins = (
            location.node
            for location in locations
            if isinstance(location.node, dict) and location.node.get("ref_type") == "ASOF"
        )
        required = {id(node) for join in joins for node in nodes(join["condition"])}
        for node, container, *_ in reversed(locations):
            if isinstance(node, dict) and node.get("type") in _INEQUALITIES and id(node) not in required:
                first, *others = (node[key] for key in ("left", "right", "input", "lower", "upper") if key in node)
                if any(id(operand) in dependent for operand in (first, *others)):
                    for other in others:
                        first = _operator("COALESCE", first, other)
                    _replace(node, _operator("IS_NULL", first))
            if id(node) in dependent:
                dependent.add(id(container))

    def _wrap(self, fractional: list[Node]) -> None:
        """Wrap expressions in CASE or COALESCE with the helper parameters that type inference needs.

        Call this after the other rewrites of these expressions, because it moves them within the syntax tree.
        """
        for node, marker in self._witnesses.values():
            condition = {"class": "CAST", "type": "OPERATOR_CAST", "child": _marker(marker), "type_expr": _BOOLEAN}
            checks = [{"when_expr": condition, "then_expr": dict(node)}]
            _replace(node, {"class": "CASE", "type": "CASE_EXPR", "case_checks": checks, "else_expr": _NULL})
        for node in fractional:
            self.has_fraction = True
            _coalesce(node, [FRACTION])
        for item, markers in self._peers.values():
            _coalesce(item, list(markers))


class _NodeLocation(NamedTuple):
    """A JSON object or list in DuckDB's syntax tree of a statement, together with its location in the tree."""

    node: Any
    container: Any
    parent: Node
    """The nearest SQL expression that encloses this syntax tree node, or an empty dict if there is none."""
    position: tuple[object, ...]
    """The path of JSON keys and list indexes from the enclosing SQL expression to this syntax tree node.

    Outside an expression, the path holds only the node's key or index in the object or list that contains it.
    """
    query: int
    """The ``id()`` of the innermost query around this syntax tree node.

    Within one query, equal expressions have equal types.
    """
    depth: int
    is_table_argument: bool = False


def _walk(tree: object) -> Iterator[_NodeLocation]:
    """Yield the location of every object and list in a JSON syntax tree, parents before their children."""
    left = [_NodeLocation(tree, None, {}, (), 0, 0)]
    while left:
        location = left.pop()
        yield location
        node, container, parent, position, query, depth, is_table_argument = location
        if isinstance(node, dict) and "class" in node:
            parent, position = node, ()
            is_table_argument = isinstance(container, dict) and container.get("type") == "TABLE_FUNCTION"
        elif isinstance(node, dict) and "cte_map" in node:
            parent, query, is_table_argument = {}, id(node), False
        for key, child in node.items() if isinstance(node, dict) else enumerate(node):
            if child and isinstance(child, dict | list):
                path = (*position, key) if parent else (key,)
                left.append(_NodeLocation(child, node, parent, path, query, depth + 1, is_table_argument))


def _shapes(locations: list[_NodeLocation]) -> dict[int, int]:
    """Return a structural hash of each syntax tree node, keyed by ``id()``, for finding equivalent expressions.

    The hash ignores source positions, aliases and parameter names.
    """
    shapes: dict[int, int] = {}
    for location in reversed(locations):
        items = location.node.items() if isinstance(location.node, dict) else enumerate(location.node)
        parts = ((key, shapes.get(id(value), value)) for key, value in items if value and key not in _NOT_IN_SHAPE)
        shapes[id(location.node)] = hash(tuple(parts))
    return shapes


def _reference_unused_tables(statement: Node, locations: list[_NodeLocation]) -> None:
    """Turn ``WITH unused AS (…) query`` into ``WITH unused AS (…) SELECT NULL FROM (query), unused``."""
    query = statement["node"]
    tables = (
        location.node
        for location in locations
        if isinstance(location.node, dict) and location.node.get("type") == "BASE_TABLE"
    )
    used = {table["qualified_name"]["path"][-1].lower() for table in tables}
    if unused := [cte["key"] for cte in query["cte_map"]["map"] if cte["key"].lower() not in used]:
        source: Node = {"type": "SUBQUERY", "subquery": {"node": query | {"cte_map": {"map": []}}}}
        for name in unused:
            table = {"type": "BASE_TABLE", "table_name": name, "qualified_name": {"path": [name]}}
            source = {"type": "JOIN", "join_type": "INNER", "ref_type": "CROSS", "left": source, "right": table}
        statement["node"] = {
            "type": "SELECT_NODE",
            "cte_map": query["cte_map"],
            "select_list": [_NULL],
            "from_table": source,
            "aggregate_handling": "STANDARD_HANDLING",
        }


def _counterparts(node: Node) -> Iterator[tuple[Node, Node, bool]]:
    """Yield each parameter that must have the type of another expression, as in a row comparison, VALUES or UNION.

    The items are (expression, parameter, is_list). ``is_list`` is true if the parameter is a list of values of the
    expression's type.
    """
    rows: list[list[Node]] = []
    match node:
        case {"subquery_type": "ANY", "subquery": {"node": {"select_list": [call], "from_table": {"type": "EMPTY"}}}}:
            if _function(call) == "unnest" and not _is_parameter(node["child"]) and _function(node["child"]) != "row":
                yield from ((node["child"], one, True) for one in _arguments(call)[:1] if _is_parameter(one))
        case {"class": "COMPARISON", "left": left, "right": right}:
            rows = [_arguments(one) for one in (left, right) if _function(one) == "row"]
        case {"type": "COMPARE_IN" | "COMPARE_NOT_IN", "children": children}:
            rows = [_arguments(one) for one in children if _function(one) == "row"]
        case {"type": "EXPRESSION_LIST", "values": values}:
            rows = values
        case {"type": "SET_OPERATION_NODE", "children": children} if not node["setop_type"].endswith("BY_NAME"):
            rows = [one["select_list"] for one in children if "select_list" in one]
            rows = [row for row in rows if all(item["class"] != "STAR" for item in row)]
    for column in zip(*rows, strict=False):
        typed = [item for item in column if not _is_parameter(item) and not _is_null(item)]
        if typed:
            yield from ((typed[0], item, False) for item in column if _is_parameter(item))


def _is_parameter(node: object) -> bool:
    return isinstance(node, dict) and node.get("class") == "PARAMETER"


def _is_null(node: Node) -> bool:
    return bool(node.get("literal", {}).get("kind") == _NULL["literal"]["kind"])


def _function(node: object) -> str:
    """Return the lowercase function name if a syntax tree node is a function call, otherwise an empty string."""
    return str(node["function_name"]).lower() if isinstance(node, dict) and node.get("class") == "FUNCTION" else ""


def _arguments(call: Node) -> list[Node]:
    return [argument["expression"] for argument in call["arguments"]]


def _marker(name: str) -> Node:
    return {"class": "PARAMETER", "type": "VALUE_PARAMETER", "identifier": name}


def _coalesce(node: Node, markers: list[str]) -> None:
    _replace(node, _operator("COALESCE", dict(node), *map(_marker, markers)))


def _operator(name: str, *operands: Node) -> Node:
    return {"class": "OPERATOR", "type": f"OPERATOR_{name}", "children": list(operands)}


def _replace(node: Node, replacement: Node) -> None:
    """Replace an expression in place. Its name as a result column is preserved."""
    alias = node.get("alias") or node.get("column_names", [""])[-1]
    node.clear()
    node.update(replacement, alias=alias)
