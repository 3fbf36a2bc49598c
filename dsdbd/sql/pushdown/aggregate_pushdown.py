"""Finds the aggregates that shard owners can compute, and rewrites them to merge the partial results.

``SELECT host, avg(v) FROM cpu WHERE … GROUP BY host`` becomes ``SELECT host, sum(s) / sum(n) FROM parts WHERE …``,
where ``parts`` is a table of partial aggregates (see ``aggregate_table``). Each of its rows summarizes points that no
expression of the SELECT can distinguish. DuckDB still filters, groups, sorts and limits. The result is unchanged
because a SELECT is only rewritten if

- it reads one measurement, without a sample,
- every aggregate in it is rewritten, and
- everything else in it is a deterministic scalar expression.

A SELECT that uses any construct not listed here or in ``table_select`` is left unchanged.

This module performs no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.model.field_type import FieldType
from dsdbd.query.time_zones import SECOND_NS
from dsdbd.sql.pushdown.table_select import Node, TableSelect, literal, plain_call, scalar_operands
from dsdbd.sql.pushdown.time_steps import time_step
from dsdbd.sql.statements.statement import Edit, folded, quoted

if TYPE_CHECKING:
    from dsdbd.sql.tables.table import Column

_PREFIX = "partial:"
"""The name prefix of the extra columns in a table of partial aggregates, which holds pushed-down results."""
BUCKET = _PREFIX + "bucket"
"""The name of the column in a table of partial aggregates that holds a timestamp within each row's time bucket.

Aggregate pushdown substitutes this column for ``time`` in time bucket expressions.
"""
ROWS = _PREFIX + "rows"
"""The name of the column in a table of partial aggregates that holds the number of points each row summarizes."""
_COUNT = "(CAST(coalesce(sum({n}), 0) AS BIGINT))"
_AVERAGE = "(CAST(sum({sum}) AS DOUBLE) / CAST(nullif(sum({n}), 0) AS DOUBLE))"
_AGGREGATES = {
    "avg": ("mean", _AVERAGE),
    "count": ("count", _COUNT),
    "max": ("max", "(max({high}))"),
    "mean": ("mean", _AVERAGE),
    "min": ("min", "(min({low}))"),
    "sum": ("mean", "(sum({sum}))"),  # use the mean's state, because only that state reports integer overflow
}
"""Maps each SQL aggregate to the function that shard owners run and the expression that merges results."""
STATES = {"count": ("n",), "max": ("high",), "mean": ("sum", "n"), "min": ("low",)}
_NUMBER_TYPES = (FieldType.FLOAT.value, FieldType.INTEGER.value)


class PushedCall(msgspec.Struct, frozen=True):
    """An aggregate call on a field that the shard owners compute. ``function`` is its name in the query plan."""

    function: str
    column: Column


class PartialAggregates(msgspec.Struct, frozen=True):
    """Describes a table of partial aggregates.

    ``columns`` lists the measurement's columns that the SELECT references outside aggregates. ``interval_ns`` is the
    length of the time buckets, or 0. ``zones`` holds the time zones that the time bucket expressions depend on.
    """

    columns: tuple[Column, ...]
    calls: tuple[PushedCall, ...]
    interval_ns: int
    zones: frozenset[str]
    local_interval_ns: int = 0
    """A divisor of the statement's own buckets in local time, each of which may combine several partial aggregates."""


class AggregatePushdown(msgspec.Struct, frozen=True):
    """The rewrite that makes a SELECT read partial aggregates from the shard owners instead of a table's rows.

    ``table_start`` is the byte offset of the table's name in the statement. ``edits`` rewrite the SELECT's expressions
    to merge the partial aggregates.
    """

    table_start: int
    parts: PartialAggregates
    edits: tuple[Edit, ...]


class _Unsupported(Exception):
    """Raised internally if a SELECT does not qualify for aggregate pushdown. Never shown to a user."""


def state_column(position: int, state: str) -> str:
    """Return the name of the column that holds one partial result, such as the sum, of a pushed-down aggregate.

    ``position`` is the index of the aggregate call, and ``state`` names the partial result.
    """
    return f"{_PREFIX}{position}:{state}"


def find_aggregates(tree: Any, tables: Mapping[int, Sequence[Column]], time_zone: str) -> list[AggregatePushdown]:
    """Return the SELECTs of a statement that can be pushed down.

    The edits change the generated names of the statement's result columns, which the caller has to restore.

    Args:
        tree: DuckDB's JSON form of the statement.
        tables: The columns of each measurement, by the position of its name in the statement.
        time_zone: The session's time zone.

    """
    found = []
    for node, names_matter in _selects(tree["statements"][0]["node"]):
        select = TableSelect.of(node, tables)
        if select is not None:
            try:
                found.append(_Rewriter(select, time_zone).rewrite(names_matter=names_matter))
            except _Unsupported:
                continue
    return found


def _selects(root: Node) -> Iterator[tuple[Node, bool]]:
    """Yield each SELECT that aggregate pushdown may rewrite, and whether the names of its result columns matter.

    The names matter if the rest of the statement can refer to them. A rewrite can change them, because DuckDB names a
    column without an alias after the text of its expression, including any subquery in it.
    """
    left = [(root, False)]
    while left:
        node, names_matter = left.pop()
        left += [(one["value"]["query_node"], True) for one in node["cte_map"]["map"] if "query_node" in one["value"]]
        if node["type"] == "SET_OPERATION_NODE":
            by_name = node["setop_type"] == "UNION_BY_NAME" or bool(node["modifiers"])
            left += [(child, names_matter or by_name) for child in node["children"]]
        elif node["type"] == "SELECT_NODE":
            yield node, names_matter
            left += [(subquery, True) for subquery in _derived_tables(node["from_table"])]
            items = [item for item in node["select_list"] if item["alias"] or not names_matter]
            left += [(subquery, False) for subquery in _subqueries([*items, node["where_clause"], node["having"]])]


def _derived_tables(table: Node) -> Iterator[Node]:
    left = [table]
    while left:
        table = left.pop()
        if table["type"] == "SUBQUERY":
            yield table["subquery"]["node"]
        elif table["type"] == "JOIN":
            left += (table["left"], table["right"])


def _subqueries(expressions: Iterable[Node | None]) -> Iterator[Node]:
    left = [one for one in expressions if one]
    while left:
        node = left.pop()
        if node["class"] == "SUBQUERY":
            yield node["subquery"]["node"]
        else:
            left += scalar_operands(node) or ()


class _Rewriter:
    """Checks whether one SELECT qualifies for aggregate pushdown, and collects the text edits that rewrite it.

    The methods raise _Unsupported if the SELECT does not qualify.
    """

    def __init__(self, select: TableSelect, time_zone: str) -> None:
        self._select = select
        self._time_zone = time_zone
        self._columns: dict[Column, None] = {}
        self._calls: dict[PushedCall, int] = {}
        self._has_aggregate = False
        self._interval_s = self._local_interval_s = 0
        self._zones: set[str] = set()
        self._edits: dict[int, Edit] = {}

    def rewrite(self, *, names_matter: bool) -> AggregatePushdown:
        node, table = self._select.node, self._select.node["from_table"]
        if any(alias.startswith(_PREFIX) for alias in self._select.aliases):
            raise _Unsupported
        for item in node["select_list"]:
            edits = len(self._edits)
            self._visit([item], "select")
            if names_matter and len(self._edits) > edits and not item["alias"]:
                raise _Unsupported
        self._visit([node["where_clause"]], "where")
        self._visit(node["group_expressions"], "group")
        self._visit([node["having"]], "result")
        for modifier in node["modifiers"]:
            self._visit(self._modifier_expressions(modifier), "result")
        if not self._has_aggregate:
            raise _Unsupported
        parts = PartialAggregates(
            tuple(self._columns),
            tuple(self._calls),
            self._interval_s * SECOND_NS,
            frozenset(self._zones),
            self._local_interval_s * SECOND_NS,
        )
        return AggregatePushdown(table["query_location"], parts, tuple(self._edits.values()))

    def _modifier_expressions(self, modifier: Node) -> list[Node | None]:
        match modifier:
            case {"type": "ORDER_MODIFIER", "orders": orders}:
                # A sort key that is a bare alias always refers to that alias, and ORDER BY ALL refers to the select
                # list.
                keys = [order["expression"] for order in orders]
                return [key for key in keys if not self._select.is_alias(key) and not _is_all(key)]
            case {"type": "DISTINCT_MODIFIER", "distinct_on_targets": [*targets]}:
                return targets
            case {"type": "LIMIT_MODIFIER"}:
                return [modifier["limit"], modifier["offset"]]
        raise _Unsupported

    def _visit(self, expressions: Iterable[Node | None], clause: str) -> None:
        """Check that the expressions of a clause allow aggregate pushdown, and record the edits that they need.

        ``clause`` is ``select``, ``where`` or ``group``, or ``result`` for any clause after GROUP BY.
        """
        left = [one for one in expressions if one]
        while left:
            node = left.pop()
            if node["class"] == "COLUMN_REF":
                self._reference(node, clause)
            elif clause == "where" or not (self._aggregate(node) or self._time_step(node, clause)):
                operands = scalar_operands(node)
                if operands is None:
                    raise _Unsupported
                left += operands

    def _reference(self, node: Node, clause: str) -> None:
        """Check that a column reference allows aggregate pushdown, and add the column to the partial aggregate table.

        Because that table has the same column, DuckDB resolves the name as it did before the rewrite.
        """
        select, column = self._select, self._select.column(node)
        if column is None:
            if select.is_whole_row(node) or not (select.is_alias(node) or select.is_clock(node)):
                raise _Unsupported
            return
        can_be_used = clause == "where" or select.is_alias(node)
        roles = ("tag", "field", "time", "time_ns") if can_be_used else ("tag",)
        if column.role.role not in roles or folded(column.name).startswith(_PREFIX):
            raise _Unsupported
        self._columns[column] = None

    def _aggregate(self, node: Node) -> bool:
        """If an expression is an aggregate that can be pushed down, rewrite it and return True.

        The rewritten expression merges the partial results from the shard owners.
        """
        name, arguments = plain_call(node) or ("", [])
        if name == "count_star" and not arguments:
            text = _COUNT.format(n=quoted(ROWS))
        elif name in _AGGREGATES and len(arguments) == 1:
            # In method syntax such as (v).sum(), the call's reported location does not include its argument.
            if not node["query_location"] < arguments[0]["query_location"]:
                raise _Unsupported
            text = self._merged(name, arguments[0])
        else:
            return False
        self._has_aggregate = True
        self._replace(node, text)
        return True

    def _merged(self, name: str, argument: Node) -> str:
        column = self._select.column(argument)
        if name == "count" and (literal(argument, "INTEGER") or (column is not None and column.role.role == "time")):
            return _COUNT.format(n=quoted(ROWS))
        if column is None or column.role.role != "field" or column.ref is None:
            raise _Unsupported
        if name != "count" and column.ref.type not in _NUMBER_TYPES:
            raise _Unsupported
        function, template = _AGGREGATES[name]
        position = self._calls.setdefault(PushedCall(function, column), len(self._calls))
        return template.format_map({state: quoted(state_column(position, state)) for state in STATES[function]})

    def _time_step(self, node: Node, clause: str) -> bool:
        """If an expression groups ``time`` into buckets, rewrite it for the partial aggregate table and return True."""
        step = time_step(node, self._time_zone)
        column = None if step is None else self._select.column(step.column)
        if step is None or column is None or column.role.role != "time":
            return False
        if clause == "result" and self._select.is_alias(step.column):
            raise _Unsupported  # DuckDB may prefer the alias in HAVING and ORDER BY
        if len(self._select.node["group_sets"]) > 1:
            # The syntax tree keeps only the first of several equal GROUP BY expressions, so the duplicates cannot be
            # edited.
            raise _Unsupported
        self._columns[column] = None  # a duplicate GROUP BY expression that was not edited still needs the column
        self._interval_s = math.gcd(self._interval_s, step.seconds)
        self._local_interval_s = math.gcd(self._local_interval_s, step.local_seconds)
        self._zones |= step.zones
        self._replace(step.column, quoted(BUCKET))
        return True

    def _replace(self, node: Node, text: str) -> None:
        if not node["query_location_length"]:
            raise _Unsupported  # the parser generated the node
        # Key by position, because the parser copies the operand of CASE x WHEN … into every comparison.
        self._edits[node["query_location"]] = Edit(node["query_location"], node["query_location_length"], text)


def _is_all(key: Node) -> bool:
    return key["class"] == "STAR" and key["columns"] and not key["query_location_length"] and not key["expr"]
