"""Decides whether a statement that DuckDB has just run is a panel, and describes its shape.

The statement must have one row per partial aggregate, and only the constructs that are listed here. This module
performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from dsdbd.query import encode_plan
from dsdbd.query.time_zones import SECOND_NS
from dsdbd.sql.panels.panel import Output, Panel, TagTest, TimeBound
from dsdbd.sql.panels.rows import TYPES
from dsdbd.sql.panels.shape import microseconds
from dsdbd.sql.pushdown.table_select import Node, TableSelect, literal, plain_call
from dsdbd.sql.pushdown.time_steps import cast_type, fixed_length_s, is_whole_decimal, utc_bucket
from dsdbd.sql.statements.statement import folded, nodes

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.query import SelectPlan

_OPERATORS: dict[str, Any] = {
    "COMPARE_EQUAL": "=",
    "COMPARE_LESSTHAN": "<",
    "COMPARE_LESSTHANOREQUALTO": "<=",
    "COMPARE_GREATERTHAN": ">",
    "COMPARE_GREATERTHANOREQUALTO": ">=",
}
_AGGREGATES: dict[str, tuple[str, Any]] = {
    "avg": ("mean", "avg"),
    "count": ("count", "count"),
    "max": ("max", "high"),
    "mean": ("mean", "avg"),
    "min": ("min", "low"),
    "sum": ("mean", "sum"),
}
"""The function in the plan, and the kind of column, for each SQL aggregate."""
_BUCKET = Output("time")


class _NoPanel(Exception):
    """Raised internally for a construct that a panel cannot have."""


def find_panel(
    select: TableSelect, literals: Sequence[str], read: SelectPlan, schema: Any, encoded: bytes
) -> Panel | None:
    """Return the ``Panel`` of a statement in a UTC session, or None.

    Args:
        select: The whole statement, after any translation.
        literals: The literals of the shape of the client's text.
        read: The plan of the partial aggregates that the statement has read.
        schema: The schema of the statement's result.
        encoded: The same schema as an Arrow IPC stream.

    """
    node = select.node
    if node["cte_map"]["map"] or node["having"] or len(set(literals)) < len(literals):
        return None  # Equal literals could hide that a translation has reordered them.
    try:
        conditions, columns = _Conditions(select, literals), _Columns(select, read)
        order, limit = columns.modifiers()
    except _NoPanel:
        return None
    if any(kind not in TYPES[output.kind] for output, kind in zip(columns.outputs, schema.types, strict=True)):
        return None
    if read.demands is not None and columns.tags != read.dimensions:
        return None
    # The plan's own predicate selects exactly the series that are used.
    demands = None if read.demands is None else replace(read.demands, used_series=[])
    plan = encode_plan(replace(read, dimensions=columns.tags, demands=demands))
    panel = Panel(plan, encoded, (*conditions.bounds,), (*conditions.tests,), (*columns.outputs,), order, limit)
    return panel if panel.reads_clock or panel.time_range(literals, 0) == (read.min_ns, read.max_ns) else None


class _Conditions:
    """The tests of a WHERE clause, whose constants must be exactly the shape's literals. Raises _NoPanel."""

    def __init__(self, select: TableSelect, literals: Sequence[str]) -> None:
        self._select = select
        self._literals = enumerate(literals)
        self.bounds: list[TimeBound] = []
        self.tests: list[TagTest] = []
        self._add(select.node["where_clause"])
        if next(self._literals, None) is not None:
            raise _NoPanel

    def _add(self, node: Node | None) -> None:
        match node:
            case {"type": "CONJUNCTION_AND", "children": children}:
                for child in children:
                    self._add(child)
            case {"type": "COMPARE_BETWEEN", "input": name, "lower": lower, "upper": upper} if self._is_time(name):
                self.bounds += [self._bound(">=", lower), self._bound("<=", upper)]
            case {"type": kind, "left": name, "right": value} if kind in _OPERATORS and self._is_time(name):
                self.bounds.append(self._bound(_OPERATORS[kind], value))
            case {"type": "COMPARE_EQUAL" | "COMPARE_NOTEQUAL" as kind, "left": name, "right": value}:
                self._add_test(name, [value], is_negated=kind == "COMPARE_NOTEQUAL")
            case {"type": "COMPARE_IN" | "COMPARE_NOT_IN" as kind, "children": [name, *values]}:
                self._add_test(name, values, is_negated=kind == "COMPARE_NOT_IN")
            case {"type": "OPERATOR_NOT", "children": [{"type": "COMPARE_IN", "children": [name, *values]}]}:
                self._add_test(name, values, is_negated=True)
            case _:
                raise _NoPanel

    def _is_time(self, node: Node) -> bool:
        return (column := self._select.column(node)) is not None and column.role.role == "time"

    def _bound(self, operator: Any, value: Node) -> TimeBound:
        match plain_call(value):
            case "now", []:
                return TimeBound(operator, None)
            case "-", [now, shift] if plain_call(now) == ("now", []) and shift["class"] != "CONSTANT":
                if seconds := fixed_length_s(shift):
                    return TimeBound(operator, None, seconds * 1_000_000)
        text = literal(value["child"] if cast_type(value) == "timestamptz" else value, "STRING")
        index, written = next(self._literals, (0, ""))
        if (time_us := microseconds(written)) is None or time_us != microseconds(text or ""):
            raise _NoPanel
        return TimeBound(operator, index)

    def _add_test(self, name: Node, values: Sequence[Node], *, is_negated: bool) -> None:
        column, written = self._select.column(name), [next(self._literals, (0, "")) for _ in values]
        if column is None or column.role.role != "tag":
            raise _NoPanel
        if any(not text or text != literal(value, "STRING") for (_, text), value in zip(written, values, strict=True)):
            raise _NoPanel
        self.tests.append(TagTest(column.role.key, tuple(index for index, _ in written), is_negated))


class _Columns:
    """The result columns of a SELECT that groups by exactly the buckets of a plan, and by tags. Raises _NoPanel."""

    def __init__(self, select: TableSelect, read: SelectPlan) -> None:
        self._select, self._read = select, read
        self._items: Sequence[Node] = select.node["select_list"]
        self.tags: list[str] = []
        self.outputs = list(map(self._output, self._items))
        node = select.node
        if node["aggregate_handling"] == "FORCE_AGGREGATES":
            groups = [one for one in self.outputs if _key(one) is not None]
        elif node["group_sets"] in ([], [list(range(len(node["group_expressions"])))]):
            groups = [self._reference(one, prefers_column=True) for one in node["group_expressions"]]
        else:
            raise _NoPanel
        self._keys = set(map(_key, groups))
        dimensions = {Output("tag", position) for position in range(len(self.tags))}
        if self._keys != dimensions | ({_BUCKET} if read.interval_ns else set()):
            raise _NoPanel

    def modifiers(self) -> tuple[tuple[tuple[Output, bool], ...], int | None]:
        """Return the sort keys and the limit."""
        order: dict[Output, bool] = {}
        limit = None
        for modifier in self._select.node["modifiers"]:
            match modifier:
                case {"type": "ORDER_MODIFIER", "orders": orders} if limit is None:
                    for output, one in self._sort_keys(orders):
                        if order.keys() != self._keys:  # Otherwise, the order is already complete.
                            order.setdefault(*self._sort_key(output, one))
                case {"type": "LIMIT_MODIFIER", "limit_type": "ROW_COUNT", "limit": dict(count), "offset": None}:
                    limit = _positive(count)
                case _:
                    raise _NoPanel
        return tuple(order.items()), limit

    def _sort_keys(self, orders: Sequence[Node]) -> Iterator[tuple[Output, Node]]:
        for order in orders:
            match order["expression"]:
                case {"class": "STAR", "columns": True, "query_location_length": 0, "expr": None}:
                    yield from ((output, order) for output in self.outputs)
                case expression:
                    yield self._reference(expression, prefers_column=False), order

    def _sort_key(self, output: Output, order: Node) -> tuple[Output, bool]:
        key, is_descending = _key(output), order["type"] == "DESCENDING"
        if key is None or key not in self._keys:
            raise _NoPanel
        if key != _BUCKET and (is_descending or order["null_order"] != "ORDER_DEFAULT"):
            raise _NoPanel  # The dialects differ in where they put NULL.
        return key, is_descending

    def _reference(self, node: Node, *, prefers_column: bool) -> Output:
        """Resolve an expression of GROUP BY or ORDER BY, which may be a position or the name of a result column."""
        if node["class"] == "CONSTANT":
            return self.outputs[_positive(node) - 1]
        if self._select.is_alias(node) and not (prefers_column and self._select.column(node)):
            names = [folded(item["alias"] or item.get("column_names", [""])[-1]) for item in self._items]
            if names.count(name := folded(node["column_names"][0])) != 1:
                raise _NoPanel
            return self.outputs[names.index(name)]
        if not prefers_column and any(map(self._select.is_alias, nodes(node))):
            raise _NoPanel  # Within an expression of ORDER BY, the name may mean the alias or a column.
        return self._output(node)

    def _output(self, node: Node) -> Output:
        column = self._select.column(node)
        if column is not None and column.role.role == "tag":
            if column.role.key not in self.tags:
                self.tags.append(column.role.key)
            return Output("tag", self.tags.index(column.role.key))
        if (bucket := utc_bucket(node)) is not None:
            column = self._select.column(bucket.column)
            if column is None or column.role.role != "time" or bucket.seconds * SECOND_NS != self._read.interval_ns:
                raise _NoPanel
            return Output("epoch" if bucket.is_epoch else "time")
        return self._aggregate(node)

    def _aggregate(self, node: Node) -> Output:
        is_cast = is_whole_decimal(node)
        name, arguments = plain_call(node["child"] if is_cast else node) or ("", [])
        if name == "count_star" and not is_cast:
            return Output("rows")
        column = self._select.column(arguments[0]) if len(arguments) == 1 else None
        if name not in _AGGREGATES or column is None or column.role.role != "field" or column.ref is None:
            raise _NoPanel
        function, kind = _AGGREGATES[name]
        calls = [(call.function, call.ref) for call in self._read.calls]
        if (function, column.ref) not in calls or (is_cast and (name, column.ref.type) != ("sum", "integer")):
            raise _NoPanel
        return Output(kind, calls.index((function, column.ref)))


def _key(output: Output) -> Output | None:
    """Return the grouping key that a column shows, or None for an aggregate."""
    return _BUCKET if output.kind in ("time", "epoch") else output if output.kind == "tag" else None


def _positive(node: Node) -> int:
    digits = literal(node, "INTEGER") or ""
    if not digits.isdecimal() or not 0 < int(digits) < 2**31:
        raise _NoPanel
    return int(digits)
