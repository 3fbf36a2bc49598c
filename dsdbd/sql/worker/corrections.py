"""Rewrites the queries for which DuckDB would ignore the order of a subquery or confuse two intervals."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import duckdb

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements import equal_intervals
from dsdbd.sql.statements.row_order import keep_row_order, order_error

if TYPE_CHECKING:
    from dsdbd.sql.worker.bound_statement import BoundStatement
    from dsdbd.sql.worker.instance import Instance, Parameters


class Corrections:
    """The corrections that one statement needs with the given parameter values."""

    def __init__(self, bound: BoundStatement, instance: Instance, parameters: Parameters) -> None:
        self._bound = bound
        self._instance = instance
        self._parameters = parameters
        named = parameters.items() if isinstance(parameters, Mapping) else enumerate(parameters, 1)
        self._values = {str(name).lower(): value for name, value in named}
        self._intervals = {name for name, value in self._values.items() if _may_be_interval(value)}
        self._has_equal_intervals = equal_intervals.may_have_several(
            bound.statement.typed_nodes, self._intervals
        ) and bool(equal_intervals.Constants(bound.statement.tree, self._intervals).confusable(self._evaluate))
        self.are_needed = self._has_equal_intervals or bound.reads_sorted_rows

    def apply(self, text: str) -> str:
        """Correct the statement's text for DuckDB, which can change its column names. Raises SqlError, duckdb.Error."""
        if not self.are_needed:
            return text
        bound, instance = self._bound, self._instance
        query = text.removeprefix(bound.explain)
        types = instance.column_types(query, self._parameters)
        tree = instance.parse_tree(query)
        if self._has_equal_intervals:
            constants = equal_intervals.Constants(tree, self._intervals)
            constants.distinguish(constants.confusable(self._evaluate), instance.parse_query)
        if bound.reads_sorted_rows:
            is_translated = bound.translation is not None
            keep_row_order(
                tree, instance.parse_query, lambda name: name in instance.aggregates, is_translated=is_translated
            )
        query = instance.unparse(tree)
        try:
            if instance.column_types(query, self._parameters) == types:
                return bound.explain + query
        except (duckdb.BinderException, duckdb.ParserException) as error:
            raise self._rejection() from error
        raise self._rejection()

    def _rejection(self) -> SqlError:
        if self._has_equal_intervals:
            return equal_intervals.confusion_error("compute the expressions that contain them in a subquery")
        return order_error()

    def _evaluate(self, constant: equal_intervals.Constant, aliased: Mapping[int, Any]) -> equal_intervals.Value | None:
        given = self._values.get(constant.node.get("identifier", "").lower())
        if not constant.use and (constant.node["class"] == "CONSTANT" or isinstance(given, str)):
            return None  # an ordinary string, such as a tag value
        used: dict[str, object] = {}

        def standalone(node: Any) -> Any:
            if isinstance(node, list):
                return list(map(standalone, node))
            if not isinstance(node, dict):
                return node
            if node.get("class") == "COLUMN_REF":
                return standalone(aliased[id(node)])
            if node.get("class") == "PARAMETER":
                name = node["identifier"].lower()
                node, used[f"p{name}"] = {**node, "identifier": f"p{name}"}, self._values.get(name)
            return {key: standalone(one) for key, one in node.items() if not key.startswith(("query_loc", "alias"))}

        kind, value = self._instance.interval_value(standalone(constant.node), used)
        return value if kind == "INTERVAL" or (kind == "VARCHAR" and constant.use) else None


def _may_be_interval(value: object) -> bool:
    if isinstance(value, str):
        return bool(equal_intervals.INTERVAL_TEXT.match(value))
    return isinstance(value, timedelta | duckdb.Value)
