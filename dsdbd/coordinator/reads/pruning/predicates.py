"""Derives a tag predicate from each kind of read. Every series that affects the result satisfies the predicate."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.coordinator.reads.queried_shards import time_range
from dsdbd.errors import RequestError
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.where import split_by_time
from dsdbd.model.predicate import EVERY_SERIES, AllOf, AnyOf, TagEquals, TagMatches
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.promql.labels import BOUND_LABEL
from dsdbd.promql.reading.selection import tag_predicate
from dsdbd.query.logical_plan import predicate_from_wire

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.model.predicate import TagPredicate
    from dsdbd.promql.reading.selection import Selection
    from dsdbd.query import SelectPlan

_NOT_TAGS = ("time", "_name")
_FIELD_LABELS = (BOUND_LABEL, "quantile")
"""The labels whose values may be the names of fields instead of tag values."""


def of_plan(plan: SelectPlan, database: str, policy: str) -> TagPredicate:
    """Return the predicate for the series that a plan reads from one retention policy."""
    wires: list[list[object]] = []
    for part in plan.by_time():
        for source in part.sources:
            if source.database == database and source.policy == policy:
                for measurement in source.measurements:
                    if not wires or wires[-1] != measurement.predicate:
                        wires.append(measurement.predicate)
    return predicate_from_wire(wires[0] if len(wires) == 1 else ["or", *wires])


def of_selections(selections: Iterable[Selection]) -> TagPredicate:
    """Return the predicate for the series of PromQL selectors."""
    on_tags = [[one for one in selection.matchers if one.name not in _FIELD_LABELS] for selection in selections]
    return AnyOf(tuple([tag_predicate(matchers, with_infinite_bound=False) for matchers in on_tags]))


def of_show(statement: ast_show.SchemaStatement) -> TagPredicate:
    """Return the predicate for the series that a SHOW statement examines."""
    if isinstance(statement, ast_show.ShowFieldKeys) or _may_be_invalid(statement.condition):
        return EVERY_SERIES
    # In SHOW MEASUREMENTS, a different series may satisfy each side of AND.
    return of_condition(statement.condition, AnyOf if isinstance(statement, ast_show.ShowMeasurements) else AllOf)


def times_of_show(statement: ast_show.SchemaStatement, now_ns: int) -> tuple[int, int]:
    """Return the inclusive time range of the shards that a SHOW statement examines."""
    if isinstance(statement, ast_show.ShowSeries | ast_show.ShowTagKeys | ast_show.ShowTagValues):
        with contextlib.suppress(RequestError):  # The owners report an invalid condition.
            low, high = time_range(split_by_time(statement.condition, now_ns))
            if low <= high:
                return low, high
    return MIN_TIME_NS, MAX_TIME_NS


def _may_be_invalid(condition: ast.Expr | None) -> bool:
    """Return True if SHOW may reject a condition, which only the shards that have a selected measurement report."""
    match condition:
        case ast.ParenExpr(inner):
            return _may_be_invalid(inner)
        case ast.BinaryExpr("AND" | "OR", left, right):
            return _may_be_invalid(left) or _may_be_invalid(right)
        case ast.BinaryExpr(
            "=" | "!=" | "=~" | "!~", ast.VarRef(_, None | "tag"), ast.StringLiteral() | ast.RegexLiteral()
        ):
            return False
        case ast.BinaryExpr(_, ast.VarRef("time")):
            return False
    return True


def of_condition(condition: ast.Expr | None, conjunction: type[AllOf | AnyOf] = AllOf) -> TagPredicate:
    """Return a predicate that a WHERE clause implies, provided that the names in the predicate are not fields."""
    if type(condition) is ast.ParenExpr:
        return of_condition(condition.expr, conjunction)
    if type(condition) is not ast.BinaryExpr:
        return EVERY_SERIES
    op, name, value = condition.op, condition.lhs, condition.rhs
    if op in ("AND", "OR"):
        left, right = of_condition(name, conjunction), of_condition(value, conjunction)
        if op == "OR" or conjunction is AnyOf:
            return AnyOf((left, right))
        return left if right is EVERY_SERIES else right if left is EVERY_SERIES else AllOf((left, right))
    if type(name) is ast.VarRef and name.type in (None, "tag") and name.name.lower() not in _NOT_TAGS:
        if op == "=" and type(value) is ast.StringLiteral:
            return TagEquals(name.name, value.value)
        if op == "=~" and type(value) is ast.RegexLiteral:
            return TagMatches(name.name, value.pattern)
    return EVERY_SERIES
