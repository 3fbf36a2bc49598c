"""Derives what a statement demands of summaries (see ``query.summaries``), by following values through its queries.

Columns are matched by name alone, so fields of different tables that have the same name share their demands.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any

from msgspec.structs import replace

from dsdbd.query.logical_plan import Demands, Lit, predicate_to_wire
from dsdbd.query.summaries.demands import NEAR_POINT, DemandBuilder, Value
from dsdbd.query.time_zones import SECOND_NS
from dsdbd.sql.postgresql.aggregates import written_name
from dsdbd.sql.pushdown.table_select import Node, literal
from dsdbd.sql.pushdown.tag_patterns import tag_patterns
from dsdbd.sql.pushdown.time_steps import time_step
from dsdbd.sql.statements.row_order import WINDOWS
from dsdbd.sql.statements.statement import folded, nodes
from dsdbd.sql.worker.aggregate_calls import reads_last_points

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping, Sequence

    from dsdbd.sql.worker.bound_statement import BoundStatement

_Columns = list[tuple[str, Value]]
_AGGREGATES = {
    name: function
    for function, names in {
        "count": "count count_star count_if countif",
        "sum": "sum fsum kahan_sum sumkahan",
        "mean": "avg mean favg",
        "median": "median",
        "min": "min bool_and",
        "max": "max bool_or",
        "stddev": "stddev stddev_samp stddev_pop variance var_samp var_pop sem",
        "last": "first last any_value arbitrary argmin argmax arg_min arg_max min_by max_by arg_min_null arg_max_null",
    }.items()
    for name in names.split()
}
"""The InfluxQL function with the same demands. Any other aggregate needs the individual values."""
_OTHER_ROW = frozenset({"lag", "lead", "first_value", "last_value", "nth_value"})
_KEEP_BOUNDS = frozenset({"round", "trim_scale", "postgres_numeric_key", "postgres_float8_text", "fill"})
_BINARY_NUMERIC = frozenset({"+", "-", "*", "/", "%", "^", "div", "log"})
"""The operations of ``postgres_numeric`` that use both operands."""
_OPERATORS = {
    "COMPARE_LESSTHAN": "<",
    "COMPARE_LESSTHANOREQUALTO": "<=",
    "COMPARE_GREATERTHAN": ">",
    "COMPARE_GREATERTHANOREQUALTO": ">=",
}
_CHOICES = {"greatest": "<", "least": ">", "nullif": "="}
_TIME = Value(bucket_ns=1)
_ZERO, _ONE = Value(expr=Lit(0.0)), Value(expr=Lit(1.0))
_RANKS = frozenset({"row_number", "rank", "dense_rank"})


def summary_demands(
    bound: BoundStatement, aggregates: Collection[str], parameters: Sequence[Any] | Mapping[str, Any], zone: str
) -> tuple[Demands, Demands]:
    """Return the demands of all scans of a statement, as it is written and after the rewrite of ``real_readings``.

    ``aggregates`` holds the names of the aggregate functions.
    """
    analysis = _Analysis(bound, aggregates, parameters, zone)
    returns_points = False
    try:
        for _, value in analysis.query(bound.statement.tree["statements"][0]["node"], []):
            analysis.builder.use("shown", value)
            returns_points |= value == _TIME or (bool(value.fields) and value.origin in ("", NEAR_POINT))
    except RecursionError:
        every = Value.of_all(value for columns in analysis.tables.values() for _, value in columns)
        analysis.builder.aggregate("", every, 0, "such a deeply nested statement")
    if len(analysis.ends) == 1 and analysis.ends == analysis.reading_ends:
        analysis.builder.share_row()  # As in max(time), last(v), where the time belongs to the value.
    elif analysis.ends:
        analysis.builder.keep_rows()
    tags = {folded(one.name) for table in bound.tables for one in table.columns if one.role.role == "tag"}
    demands = replace(analysis.builder.demands(), returns_points=returns_points, aggregates_times=bool(analysis.ends))
    is_last = not demands.requirements and reads_last_points(bound.statement, aggregates, tags)
    used = tag_patterns(bound.statement.tree, {one.name.start: one.columns for one in bound.tables})
    demands = replace(demands, reads_last_points=is_last, used_series=predicate_to_wire(used) if used.parts else [])
    separate = analysis.builder.demands(separates_readings=not (is_last or analysis.selects_rows))
    return demands, replace(demands, shapes=separate.shapes, readings=separate.readings)


def is_reading(call: Node) -> bool:
    """Return True if a function is an aggregate that returns the value of one row."""
    return bool(call["arguments"]) and not call["distinct"] and _AGGREGATES.get(folded(call["function_name"])) == "last"


def _expressions(tree: Any) -> Iterator[Node]:
    """Yield the outermost expressions below a part of the syntax tree."""
    for child in tree.values() if isinstance(tree, dict) else tree if isinstance(tree, list) else ():
        yield from [child] if isinstance(child, dict) and "class" in child else _expressions(child)


def _renamed(columns: _Columns, names: Sequence[str]) -> _Columns:
    return [(folded(names[at]) if at < len(names) else name, value) for at, (name, value) in enumerate(columns)]


def _either(values: Sequence[Value]) -> Value:
    """Return a value that is one of several values."""
    used = [one for one in values if one.fields]
    return used[0] if used and all(one == used[0] for one in used) else Value.of_all(used)


class _Analysis:
    def __init__(self, bound: BoundStatement, aggregates: Collection[str], parameters: Any, zone: str) -> None:
        self.builder, self.aggregates, self.zone = DemandBuilder(), aggregates, zone
        self.parameters = parameters if hasattr(parameters, "get") else {str(n): v for n, v in enumerate(parameters, 1)}
        self.tables = {
            table.name.start: [
                (folded(one.name), Value.of_field(one.ref.name) if one.ref and not one.ref.is_tag else Value())
                for one in table.columns
            ]
            for table in bound.tables
        }
        for columns in self.tables.values():
            columns[:] = [(name, _TIME if name in ("time", "time_ns") else one) for name, one in columns]
        self.text = bound.written.encode() if bound.is_translated else b""
        self._named: dict[str, _Columns] = {}
        self.ends: set[str] = set()
        """``min`` and ``max`` if these aggregate the time, and ``any`` for other aggregates of times and tags."""
        self.reading_ends: set[str] = set()
        """``min`` if the statement has a function such as ``first``, and ``max`` for ``last``."""
        self.selects_rows = False
        """True if a first or last row is selected without an aggregate, which ``real_readings`` cannot rewrite."""

    def query(self, node: Node, outer: _Columns) -> _Columns:
        """Return the result columns of a query. ``outer`` holds the columns of the enclosing queries."""
        for cte in node["cte_map"]["map"]:
            if "query_node" in cte["value"]:
                columns = self.query(cte["value"]["query_node"], outer)
                self._named[folded(cte["key"])] = _renamed(columns, cte["value"]["aliases"])
        if node["type"] == "SELECT_NODE":
            return _Select(self, self._table(node["from_table"], outer), outer).columns(node)
        children = node.get("children") or [node[side] for side in ("left", "right") if side in node]
        parts = [self.query(child, outer) for child in children]
        if node.get("setop_type") == "UNION_BY_NAME":
            return [column for part in parts for column in part]
        return [(same[0][0], _either([value for _, value in same])) for same in zip(*parts, strict=False)]

    def _table(self, node: Node, outer: _Columns) -> _Columns:
        if node["type"] == "BASE_TABLE":
            found = self.tables.get(node["query_location"]) or self._named.get(folded(node["table_name"]), [])
        elif node["type"] == "SUBQUERY":
            found = self.query(node["subquery"]["node"], outer)
        elif node["type"] == "JOIN":
            found = self._table(node["left"], outer)
            found = found + self._table(node["right"], found + outer)
            _Select(self, found, outer).condition(node.get("condition"), None)
            keys = [value for name, value in found if name in map(folded, node["using_columns"])]
            self.builder.require("values", Value.of_all(keys), "a join on a field")
            if keys.count(_TIME) > 1 and node["ref_type"] != "ASOF":
                self.builder.match_times()
        else:
            tables = [one for one in nodes(node) if one.get("type") == "BASE_TABLE"]
            found = [column for one in tables for column in self._table(one, outer)]
            if node.get("show_type") == "SUMMARY":
                self.builder.aggregate("", Value.of_all(value for _, value in found), 0, "SUMMARIZE")
            for expression in _expressions(node):
                _Select(self, found, outer).value(expression)
        return _renamed(found, node.get("column_name_alias", ()))


class _Select:
    """Evaluates the expressions of one SELECT. A value without fields has a ``bucket_ns`` if it depends on time."""

    def __init__(self, analysis: _Analysis, inputs: _Columns, outer: _Columns) -> None:
        self._analysis, self._builder, self._inputs, self._outer = analysis, analysis.builder, inputs, outer
        self._outputs: _Columns = []
        self._bucket_ns = 0

    def columns(self, node: Node) -> _Columns:
        items = node["select_list"]
        groups = [self._resolved(one, items) for one in node["group_expressions"]]
        if node["aggregate_handling"] != "STANDARD_HANDLING":
            groups = [one for one in items if not any(map(self._is_aggregate, nodes(one)))]
        keys = list(map(self.value, groups))
        self._bucket_ns = min((one.bucket_ns for one in keys if one.bucket_ns and not one.fields), default=0)
        ends = list(filter(self._is_end_of_partition, items))
        if ends and any(self.value(one).fields for one in items if one not in ends):
            ends = []  # These values may be compared with the estimates of other rows.
        if ends and not any(one.get("distinct_on_targets") == [] for one in node["modifiers"]):
            self._builder.keep_rows()
        for item in items:
            name = folded(item["alias"] or item.get("column_names", [item.get("function_name", "")])[-1])
            if item in ends:
                self._outputs.append((name, self._reading(self.value(item["arguments"][0]["expression"]))))
            else:
                self._outputs += self._inputs if item["class"] == "STAR" else [(name, self.value(item))]
        for clause in ("where_clause", "having", "qualify"):
            self.condition(node[clause], None)
        for modifier in node["modifiers"]:
            values = [self.value(self._resolved(one, items)) for one in _expressions(modifier)]
            if modifier["type"] == "DISTINCT_MODIFIER":
                keys += values or [value for _, value in self._outputs]
        if not any(one.bucket_ns == 1 for one in keys):
            self._builder.select(Value.of_all(keys), None, "grouping by a field")
        if not groups and self._selects_newest_rows(node):
            return [(name, self._reading(value)) for name, value in self._outputs]
        return self._outputs

    def _reading(self, value: Value) -> Value:
        """Select a value from the first or the last row."""
        if value.origin or not value.fields:
            return value
        self._analysis.selects_rows = True
        self._builder.use("reading", value, 0)
        return Value(readings=value.fields)

    def _selects_newest_rows(self, node: Node) -> bool:
        """Return True for ``ORDER BY time DESC`` with ``LIMIT 1``, or with ``DISTINCT ON`` its other sort keys."""
        modifiers, items = {one["type"]: one for one in node["modifiers"]}, node["select_list"]
        if "ORDER_MODIFIER" not in modifiers or any(map(self._combines, nodes(items))):
            return False
        orders, limit = modifiers["ORDER_MODIFIER"]["orders"], modifiers.get("LIMIT_MODIFIER", {})
        keys = [self.value(self._resolved(one["expression"], items)) for one in orders]
        if _TIME not in keys or orders[position := keys.index(_TIME)]["type"] != "DESCENDING" or node["qualify"]:
            return False
        if targets := modifiers.get("DISTINCT_MODIFIER", {}).get("distinct_on_targets"):
            groups = [self.value(self._resolved(one, items)) for one in targets]
            return _TIME not in groups and not any(one.fields for one in (*groups, *keys[:position]))
        return not position and bool(limit.get("limit")) and not limit["offset"] and self.value(limit["limit"]) == _ONE

    def _combines(self, node: Node) -> bool:
        return node.get("class") == "WINDOW" or self._is_aggregate(node)

    def _is_end_of_partition(self, node: Node) -> bool:
        """Return True for a window function that has the same first or last value for all rows of a partition."""
        if node["class"] != "WINDOW" or not (node["type"] in WINDOWS or is_reading(node)) or node["filter_expr"]:
            return False
        keys = _expressions([node["arguments"][1:], node["orders"], node["partitions"], node["arg_orders"]])
        has_end = node["type"] == WINDOWS[0] or node["end"] == "UNBOUNDED_FOLLOWING" or not node["orders"]
        return node["start"] == "UNBOUNDED_PRECEDING" and has_end and not any(self.value(one).fields for one in keys)

    def _resolved(self, node: Node, items: Sequence[Node]) -> Node:
        """Return the entry of the select list that a position or an alias refers to."""
        if (position := literal(node, "INTEGER") or "").isdecimal() and 0 < int(position) <= len(items):
            return items[int(position) - 1]
        names = list(map(folded, node.get("column_names", ())))
        return next((one for one in items if [folded(one["alias"])] == names), node)

    def _is_aggregate(self, node: Node) -> bool:
        return folded(node.get("function_name", "")) in self._analysis.aggregates

    def condition(self, node: Node | None, selected: Value | None) -> None:
        """Report each comparison in a condition that chooses among the values ``selected``, or among rows."""
        if node is None:
            return
        if node["class"] == "CONJUNCTION" or node["type"] == "OPERATOR_NOT":
            for child in node["children"]:
                self.condition(child, selected)
            return
        if node["class"] == "BETWEEN":
            left, tests = node["input"], [(">=", node["lower"]), ("<=", node["upper"])]
        elif node["class"] == "COMPARISON":
            left, tests = node["left"], [(_OPERATORS.get(node["type"], "="), node["right"])]
        elif node["type"] in ("COMPARE_IN", "COMPARE_NOT_IN"):
            left, tests = node["children"][0], [("=", one) for one in node["children"][1:]]
        else:
            self._builder.select(self.value(node), selected)
            return
        value = self.value(left)
        for operator, right in tests:
            if value == (other := self.value(right)) == _TIME and operator == "=":
                self._builder.match_times()
            self._builder.select(self._operate(operator, value, other), selected)

    def value(self, node: Node) -> Value:
        kind = node["class"]
        if kind in ("COLUMN_REF", "STAR", "CONSTANT", "PARAMETER"):
            return self._leaf(node)
        if (step := time_step(node, self._analysis.zone)) is not None and not self.value(step.column).fields:
            return Value(bucket_ns=step.local_seconds * SECOND_NS)
        if kind in ("COMPARISON", "BETWEEN", "CONJUNCTION") or node["type"].startswith("COMPARE"):
            self.condition(node, None)
            return Value()
        if kind == "CASE":
            results = [self.value(one) for one in (node["else_expr"], *(c["then_expr"] for c in node["case_checks"]))]
            chosen = Value.of_all(results)
            for check in node["case_checks"]:
                if check["then_expr"].get("function_name") != "error":  # A guard of the PostgreSQL dialect.
                    # A choice between expressions of the tested fields, such as a clamp, is arithmetic.
                    leaves = [one for one in nodes(check["when_expr"]) if one.get("class") == "COLUMN_REF"]
                    is_clamp = Value.of_all(map(self._leaf, leaves)).fields <= chosen.fields
                    with self._builder.if_aggregated() if is_clamp else contextlib.nullcontext():
                        self.condition(check["when_expr"], chosen)
                    self._builder.use("tested", chosen)
            return _either(results) if any(one.fields for one in results) else results[0]
        return self._call(node) if kind in ("FUNCTION", "WINDOW") else self._operator(node)

    def _leaf(self, node: Node) -> Value:
        if node["class"] == "STAR":
            return Value.of_all(value for _, value in self._inputs)
        if node["class"] == "COLUMN_REF":
            for columns in (self._inputs, self._outputs, self._outer):
                if found := [value for name, value in columns if name == folded(node["column_names"][-1])]:
                    return _either(found) if any(one.fields for one in found) else found[0]
            return Value()
        text: Any = node["literal"]["text"] if "literal" in node else self._analysis.parameters.get(node["identifier"])
        with contextlib.suppress(TypeError, ValueError, OverflowError):
            return Value(expr=Lit(float(text)))
        return Value()

    def _operator(self, node: Node) -> Value:
        if node["class"] == "SUBQUERY":
            values = [value for _, value in self._analysis.query(node["subquery"]["node"], self._inputs + self._outer)]
            values += [self.value(node["child"])] if node.get("child") else []
            return Value() if node["subquery_type"] == "EXISTS" else Value.of_all(values)
        if node["class"] == "CAST":
            return self.value(node["child"])
        values = list(map(self.value, _expressions(node)))
        if node["type"] in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL", "OPERATOR_COALESCE"):
            self._builder.use("tested", Value.of_all(values))
        return Value() if node["type"] in ("OPERATOR_IS_NULL", "OPERATOR_IS_NOT_NULL") else _either(values)

    def _call(self, node: Node) -> Value:
        name, builder = folded(node["function_name"]), self._builder
        written = written_name(self._analysis.text, node["query_location"]) or name
        name = written if name == "list" else name
        values = [self.value(one["expression"]) for one in node["arguments"]] or [Value()]
        orders = [
            self.value(one) for one in _expressions([node.get(key) for key in ("order_bys", "orders", "partitions")])
        ]
        self.condition(node.get("filter") or node.get("filter_expr"), Value.of_all(values))
        if name in _RANKS:
            builder.pick_rows()
            return Value()
        builder.require("values", Value.of_all(orders), f"{written}() in the order of a field")
        if name in _OTHER_ROW:
            builder.derive(values[0] if values[0].origin == "last" else Value())
            builder.use("shown", values[0])
            return values[0]._replace(origin=NEAR_POINT) if values[0].fields else Value()
        if name == "postgres_numeric_aggregate":
            return values[-1]
        if name == "postgres_numeric" and len(values) == 3:
            name = node["arguments"][0]["expression"].get("literal", {}).get("text", "")
            is_conversion = name == "+" and values[2] == _ZERO
            name, values = "round" if is_conversion else name, values[1:] if name in _BINARY_NUMERIC else values[1:2]
        if name in _KEEP_BOUNDS:
            return values[0]
        if self._is_aggregate(node):
            return self._aggregate(node, name, f"{written}()", values)
        for other in values[1:] if name in _CHOICES else ():
            condition = self._operate(_CHOICES[name], values[0], other)
            builder.use("tested", Value.of_all(values))
            with builder.if_aggregated():
                builder.select(condition, Value.of_all(values), f"an aggregate of {name}()")
        if name == "-" and len(values) == 1:
            values = [Value(expr=Lit(0)), *values]
        if name in _CHOICES or name in ("isinf", "isnan", "isfinite"):
            return _either(values) if name in _CHOICES else Value()
        return self._operate("pow" if name in ("power", "^", "**") else name, *values)

    def _aggregate(self, node: Node, name: str, subject: str, values: Sequence[Value]) -> Value:
        function, builder = "" if node["distinct"] else _AGGREGATES.get(name, ""), self._builder
        value, is_window = values[0] if function else Value.of_all(values), node["class"] == "WINDOW"
        builder.require("pairs", Value.of_all(values) if len(values) > 1 else Value(), f"{subject} by another field")
        if function == "last" and len(values) > 1 and values[-1].fields:
            builder.use("shown", value)  # The extreme of a field selects the row.
            builder.aggregate("max", values[-1], self._bucket_ns, subject)
        elif function == "last":
            self._analysis.reading_ends.add("min" if "min" in name or name == "first" else "max")
            builder.use("shown" if is_window else "reading", value, 1 if is_window else self._bucket_ns)
        if function in ("sum", "count") and self._bucket_ns == _TIME.bucket_ns:
            builder.match_times()
        if not value.fields and (function in ("min", "max") or (node["distinct"] and not values[0].bucket_ns)):
            builder.pick_rows()
            self._analysis.ends.add(function if value == _TIME and function else "any")
            return Value()  # The number of rows does not affect the result.
        return builder.aggregate(function, value, 0 if is_window else self._bucket_ns, subject)

    def _operate(self, name: str, *values: Value) -> Value:
        if any(one.origin == NEAR_POINT for one in values):
            return self._builder.change(Value.of_all(values))
        found = self._builder.operate(name, *values)
        # An unknown function of time may or may not form buckets.
        bucket_ns = max(one.bucket_ns + (one == _TIME) for one in values)
        return found if found.fields else found._replace(bucket_ns=bucket_ns)
