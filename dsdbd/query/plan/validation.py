"""Validation of a SELECT before any data is read, with the error messages of InfluxDB 1.x."""

from __future__ import annotations

from typing import NamedTuple

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.durations import NOMINAL_MONTH_NS, format_duration
from dsdbd.influxql.format.expressions import to_text
from dsdbd.model.timestamps import looks_like_time
from dsdbd.query.functions import math_functions
from dsdbd.query.functions.selectors import TOP_BOTTOM
from dsdbd.query.functions.transforms import DIFFERENCES, FORECASTS, INDICATORS, TRANSFORMS
from dsdbd.query.plan.call_validation import (
    COLUMN_NODES,
    SelectListSummary,
    check_argument_count,
    check_field_argument,
    check_forecast,
    check_indicator,
    check_integral,
    check_sample,
    check_top_bottom,
)
from dsdbd.query.plan.conditions import check_condition
from dsdbd.query.plan.select_list import check_no_wildcards, is_time_column, simplify_dimension

SELECTOR_CALLS = frozenset({"min", "max", "first", "last", "percentile", "sample"}) | TOP_BOTTOM
SINGLE_FIELD_CALLS = frozenset({"min", "max", "first", "last"}) | {
    "count",
    "sum",
    "mean",
    "median",
    "mode",
    "stddev",
    "spread",
}
_SINCE_YEAR_ONE_NS = 62_135_596_800 * 1_000_000_000
"""The number of nanoseconds from year 1 to the Unix epoch. Go's Time.Truncate counts intervals from year 1."""


class TimeGrouping(NamedTuple):
    """The arguments of GROUP BY time. The fields have the same names and meanings as in ``SelectPlan``."""

    interval_ns: int = 0
    offset_ns: int = 0
    months: int = 0
    offset_months: int = 0


def group_by_time(dimensions: tuple[ast.Expr, ...], now_ns: int) -> TimeGrouping:
    """Return the GROUP BY time interval and offset, which are 0 if absent. Raises RequestError if they are invalid."""
    grouping = TimeGrouping()
    for expr in map(simplify_dimension, dimensions):
        if isinstance(expr, ast.VarRef) and expr.name.lower() == "time":
            raise RequestError("time() is a function and expects at least one argument")
        if type(expr) in COLUMN_NODES:
            continue
        if not isinstance(expr, ast.Call):
            raise RequestError("only time and tag dimensions allowed")
        if expr.name != "time":
            raise RequestError("only time() calls allowed in dimensions")
        if not 1 <= len(expr.args) <= 2:
            raise RequestError("time dimension expected 1 or 2 arguments")
        first = expr.args[0]
        if not isinstance(first, ast.DurationLiteral | ast.MonthsLiteral):
            raise RequestError("time dimension must have duration argument")
        if grouping.interval_ns:
            raise RequestError("multiple time dimensions not allowed")
        offset = expr.args[1] if len(expr.args) == 2 else ast.DurationLiteral(0)
        if isinstance(first, ast.MonthsLiteral):
            grouping = _calendar_grouping(first.months, offset)
        elif first.value_ns > 0:
            grouping = TimeGrouping(first.value_ns, _bucket_offset(offset, first.value_ns, now_ns))
    return grouping


def _calendar_grouping(months: int, offset: ast.Expr) -> TimeGrouping:
    if not months:
        raise RequestError("a calendar interval must be at least 1mo")
    interval_ns = months * NOMINAL_MONTH_NS
    if isinstance(offset, ast.MonthsLiteral):
        return TimeGrouping(interval_ns, 0, months, offset.months % months)
    if isinstance(offset, ast.DurationLiteral) and abs(offset.value_ns) < interval_ns:
        return TimeGrouping(interval_ns, offset.value_ns, months)
    raise RequestError(
        f"the offset of a calendar interval must be a number of months or a duration of less than "
        f"{format_duration(interval_ns)}, got {to_text(offset)}; for example, use time(1y, 3mo) or time(1mo, 14d)"
    )


def _bucket_offset(expr: ast.Expr, interval_ns: int, now_ns: int) -> int:
    match expr:
        case ast.DurationLiteral(value_ns):
            offset = value_ns
        case ast.MonthsLiteral():
            raise RequestError("an offset in months or years requires a calendar interval, as in time(1y, 3mo)")
        case ast.TimeLiteral(value_ns):
            return (value_ns + _SINCE_YEAR_ONE_NS) % interval_ns
        case ast.Call("now", ()):
            return (now_ns + _SINCE_YEAR_ONE_NS) % interval_ns
        case ast.Call("now"):
            raise RequestError("time dimension offset now() function requires no arguments")
        case ast.Call():
            raise RequestError("time dimension offset function must be now()")
        case ast.StringLiteral(text) if looks_like_time(text):
            raise RequestError(f"invalid time dimension offset: {to_text(expr)}")
        case _:
            raise RequestError("time dimension offset must be duration or now()")
    # The remainder keeps the sign of the offset, which does not affect the bucket boundaries.
    return offset - interval_ns * int(offset / interval_ns)


def check_select(statement: ast.Select, *, has_interval: bool, inherited: bool = False) -> None:
    """Raise RequestError for a select list that InfluxDB 1.x rejects.

    ``inherited`` is True for a subquery that inherits its GROUP BY time interval from the outer statement.
    """
    check_condition(statement.condition)
    summary = SelectListSummary(has_interval, statement.limit, inherited=inherited)
    fields = [field for field in statement.fields if not is_time_column(field.expr)]
    for field in fields:
        if not _names_column(field.expr):
            raise RequestError("field must contain at least one variable")
        _check_expr(field.expr, summary)
    if not fields:
        raise RequestError("at least 1 non-time field must be queried")
    if summary.functions > 1 and summary.top_or_bottom:
        raise RequestError(f"selector function {summary.top_or_bottom}() cannot be combined with other functions")
    if not summary.calls:
        if statement.fill in (ast.FillKind.NONE, ast.FillKind.LINEAR):
            raise RequestError(f"fill({statement.fill}) must be used with a function")
        if has_interval and not inherited:
            raise RequestError("GROUP BY requires at least one aggregate function")
    if summary.has_distinct and (summary.functions != 1 or summary.has_plain_fields):
        raise RequestError("aggregate function distinct() cannot be combined with other functions or fields")
    if summary.has_plain_fields and not summary.only_selectors:
        raise RequestError("mixing aggregate and non-aggregate queries is not supported")
    if summary.has_plain_fields and summary.calls > 1:
        raise RequestError("mixing multiple selector functions with tags or fields is not supported")


def _names_column(expr: ast.Expr) -> bool:
    if type(expr) in COLUMN_NODES:
        return True
    match expr:
        case ast.Call(name, args):
            if name not in math_functions.ARGUMENT_COUNTS or not args:
                return True
            return any(_names_column(arg) for arg in args if not isinstance(arg, ast.RegexLiteral))
        case ast.ParenExpr(inner):
            return _names_column(inner)
        case ast.BinaryExpr(_, lhs, rhs):
            return _names_column(lhs) or _names_column(rhs)
        case ast.Distinct():
            return True
    return False


def _check_expr(expr: ast.Expr, summary: SelectListSummary) -> None:
    if type(expr) in COLUMN_NODES:
        summary.has_plain_fields = True
        return
    match expr:
        case ast.Call(name, args) if name not in math_functions.ARGUMENT_COUNTS:
            _count_call(summary, selector=name in SELECTOR_CALLS)
            _check_call(expr, summary)
        case ast.Call(name, args):
            check_argument_count(name, len(args), math_functions.ARGUMENT_COUNTS[name])
            for arg in args:
                _check_expr(arg, summary)
        case ast.ParenExpr(inner):
            _check_expr(inner, summary)
        case ast.BinaryExpr(_, lhs, rhs):
            check_no_wildcards(expr)
            _check_expr(lhs, summary)
            _check_expr(rhs, summary)
        case ast.Distinct():
            _count_call(summary, selector=False)
            summary.has_distinct = True


def _count_call(summary: SelectListSummary, *, selector: bool) -> None:
    summary.calls += 1
    summary.functions += 1
    summary.only_selectors = summary.only_selectors and selector


def _check_call(call: ast.Call, summary: SelectListSummary) -> None:
    name, args = call.name, call.args
    if name in TRANSFORMS:
        _check_transform(call, summary)
        return
    if name in TOP_BOTTOM:
        check_top_bottom(call, summary)
        return
    if name == "sample":
        check_sample(args, summary)
        return
    if name == "integral":
        check_integral(args, summary)
        return
    if name == "distinct":
        _check_distinct(args)
        summary.has_distinct = True
        return
    if name == "percentile":
        check_argument_count(name, len(args), 2)
        check_field_argument(name, args[0], summary)
        if not isinstance(args[1], ast.IntegerLiteral | ast.NumberLiteral):
            raise RequestError("expected float argument in percentile()")
        return
    if name not in SINGLE_FIELD_CALLS:
        raise RequestError(f"undefined function {name}()")
    check_argument_count(name, len(args), 1)
    if name == "count" and isinstance(args[0], ast.Distinct):
        return
    if name == "count" and isinstance(args[0], ast.Call) and args[0].name == "distinct":
        _check_distinct(args[0].args)
        return
    check_field_argument(name, args[0], summary)


def _check_distinct(args: tuple[ast.Expr, ...]) -> None:
    if not args:
        raise RequestError("distinct function requires at least one argument")
    if len(args) != 1:
        raise RequestError("distinct function can only have one argument")
    if not isinstance(args[0], ast.VarRef):
        raise RequestError("expected field argument in distinct()")


def _check_transform(call: ast.Call, summary: SelectListSummary) -> None:
    name, args = call.name, call.args
    if name in FORECASTS:
        check_forecast(call, summary, lambda inner: _check_inner_call(inner, summary))
        return
    if name in INDICATORS:
        check_indicator(call, summary)
    elif name == "moving_average":
        check_argument_count(name, len(args), 2)
        _check_moving_average_window(args[1])
    elif name in DIFFERENCES:
        check_argument_count(name, len(args), 1)
    else:
        check_argument_count(name, len(args), 1, 2)
        if len(args) == 2:
            _check_unit(name, args[1])
    inner = args[0]
    if isinstance(inner, ast.Call | ast.Distinct):
        if not summary.has_interval:
            raise RequestError(f"{name} aggregate requires a GROUP BY interval")
        if isinstance(inner, ast.Distinct):
            raise RequestError(f"expected field argument in {name}()")
        if name in INDICATORS and inner.name == "distinct":
            summary.has_distinct = True
            summary.functions += 1
        _check_inner_call(inner, summary)
        return
    if summary.has_interval and not summary.inherited:
        raise RequestError(f"aggregate function required inside the call to {name}")
    check_field_argument(name, inner, summary)


def _check_inner_call(call: ast.Expr, summary: SelectListSummary) -> None:
    """Validate a nested call. A nested ``distinct`` is not treated as a top-level ``distinct``."""
    assert isinstance(call, ast.Call)
    if call.name == "distinct":
        _check_distinct(call.args)
        return
    summary.functions += 1
    _check_call(call, summary)


def _check_moving_average_window(expr: ast.Expr) -> None:
    if not isinstance(expr, ast.IntegerLiteral):
        raise RequestError(f"second argument for moving_average must be an integer, got {to_text(expr)}")
    if expr.value <= 1:
        raise RequestError(f"moving_average window must be greater than 1, got {expr.value}")


def _check_unit(name: str, expr: ast.Expr) -> None:
    if not isinstance(expr, ast.DurationLiteral):
        raise RequestError(
            f"second argument to {name} must be a duration, got {to_text(expr)}; use a number with a unit, such as 60s"
        )
    if expr.value_ns <= 0:
        raise RequestError(f"duration argument must be positive, got {format_duration(expr.value_ns)}")
