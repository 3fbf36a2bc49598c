"""Validation of function arguments, with the error messages of InfluxDB 1.x."""

from __future__ import annotations

from collections.abc import Callable

import msgspec

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.durations import format_duration
from dsdbd.influxql.format.expressions import to_text
from dsdbd.query.functions.transforms import EXPONENTIAL_AVERAGES, KAUFMAN_INDICATORS

COLUMN_NODES = frozenset({ast.VarRef, ast.Wildcard, ast.RegexLiteral})


class SelectListSummary(msgspec.Struct):
    """The properties of a select list, collected while its columns are validated.

    Attributes:
        inherited: True if the GROUP BY time interval is inherited from the outer statement.
        functions: The number of calls, including nested calls.
        top_or_bottom: "top" or "bottom" if the list contains that call, otherwise "".
    """

    has_interval: bool
    limit: int = 0
    inherited: bool = False
    calls: int = 0
    functions: int = 0
    top_or_bottom: str = ""
    has_distinct: bool = False
    has_plain_fields: bool = False
    only_selectors: bool = True


def check_argument_count(name: str, got: int, minimum: int, maximum: int | None = None) -> None:
    """Raise RequestError if a function is called with the wrong number of arguments."""
    if maximum is None and got != minimum:
        raise RequestError(f"invalid number of arguments for {name}, expected {minimum}, got {got}")
    if maximum is not None and not minimum <= got <= maximum:
        raise RequestError(
            f"invalid number of arguments for {name}, expected at least {minimum} but no more than {maximum}, got {got}"
        )


def check_field_argument(name: str, arg: ast.Expr, summary: SelectListSummary) -> None:
    """Raise RequestError unless the argument is a field, or a wildcard or regex that expands to several calls."""
    if type(arg) not in COLUMN_NODES:
        raise RequestError(f"expected field argument in {name}()")
    if type(arg) is not ast.VarRef:
        summary.only_selectors = False


def check_top_bottom(call: ast.Call, summary: SelectListSummary) -> None:
    """Validate the arguments of a ``top`` or ``bottom`` call."""
    name, args = call.name, call.args
    if summary.top_or_bottom:
        raise RequestError(f"selector function {summary.top_or_bottom}() cannot be combined with other functions")
    if len(args) < 2:
        raise RequestError(f"invalid number of arguments for {name}, expected at least 2, got {len(args)}")
    last = args[-1]
    if not isinstance(last, ast.IntegerLiteral):
        raise RequestError(f"expected integer as last argument in {name}(), found {to_text(last)}")
    if last.value <= 0:
        raise RequestError(f"limit ({last.value}) in {name} function must be at least 1")
    if 0 < summary.limit < last.value:
        raise RequestError(
            f"limit ({last.value}) in {name} function can not be larger than the LIMIT ({summary.limit}) "
            "in the select statement"
        )
    if not isinstance(args[0], ast.VarRef):
        raise RequestError(f"expected first argument to be a field in {name}(), found {to_text(args[0])}")
    for arg in args[1:-1]:
        if not isinstance(arg, ast.VarRef):
            raise RequestError(f"only fields or tags are allowed in {name}(), found {to_text(arg)}")
        summary.has_plain_fields = True
    summary.top_or_bottom = name


def check_sample(args: tuple[ast.Expr, ...], summary: SelectListSummary) -> None:
    """Validate the arguments of a ``sample`` call."""
    check_argument_count("sample", len(args), 2)
    size = args[1]
    if not isinstance(size, ast.IntegerLiteral):
        raise RequestError("expected integer argument in sample()")
    if size.value <= 0:
        raise RequestError(f"sample window must be greater than 1, got {size.value}")
    check_field_argument("sample", args[0], summary)


def check_integral(args: tuple[ast.Expr, ...], summary: SelectListSummary) -> None:
    """Validate the arguments of an ``integral`` call."""
    check_argument_count("integral", len(args), 1, 2)
    if len(args) == 2:
        unit = args[1]
        if not isinstance(unit, ast.DurationLiteral):
            raise RequestError("second argument must be a duration")
        if unit.value_ns <= 0:
            raise RequestError(f"duration argument must be positive, got {format_duration(unit.value_ns)}")
    summary.only_selectors = False
    check_field_argument("integral", args[0], summary)


def check_forecast(call: ast.Call, summary: SelectListSummary, check_inner: Callable[[ast.Expr], None]) -> None:
    """Validate a ``holt_winters`` or ``holt_winters_with_fit`` call, using ``check_inner`` for its aggregate."""
    name, args = call.name, call.args
    check_argument_count(name, len(args), 3)
    count, season = args[1], args[2]
    if not isinstance(count, ast.IntegerLiteral):
        raise RequestError(f"expected integer argument as second arg in {name}")
    if count.value <= 0:
        raise RequestError(f"second arg to {name} must be greater than 0, got {count.value}")
    if not isinstance(season, ast.IntegerLiteral):
        raise RequestError(f"expected integer argument as third arg in {name}")
    if season.value < 0:
        raise RequestError(f"third arg to {name} cannot be negative, got {season.value}")
    summary.only_selectors = False
    if not isinstance(args[0], ast.Call):
        raise RequestError(f"must use aggregate function with {name}")
    if not summary.has_interval:
        raise RequestError(f"{name} aggregate requires a GROUP BY interval")
    check_inner(args[0])


def check_indicator(call: ast.Call, summary: SelectListSummary) -> None:
    """Validate the arguments of a moving average or technical analysis function."""
    name, args = call.name, call.args
    check_argument_count(name, len(args), 2, 3 if name in KAUFMAN_INDICATORS else 4)
    period = args[1]
    if not isinstance(period, ast.IntegerLiteral):
        raise RequestError(f"{name} period must be an integer")
    if period.value < 1:
        raise RequestError(f"{name} period must be greater than or equal to 1")
    if len(args) > 2:
        hold = args[2]
        if not isinstance(hold, ast.IntegerLiteral):
            raise RequestError(f"{name} hold period must be an integer")
        minimum = 1 if name == "triple_exponential_derivative" else 0
        if hold.value < minimum and hold.value != -1:
            raise RequestError(f"{name} hold period must be greater than or equal to {minimum}")
    if len(args) > 3:
        warmup_types = ("exponential", "simple") if name in EXPONENTIAL_AVERAGES else ("none", "exponential", "simple")
        if not isinstance(args[3], ast.StringLiteral):
            raise RequestError(f"{name} warmup type must be a string")
        if args[3].value not in warmup_types:
            raise RequestError(f"{name} warmup type must be one of: " + " ".join(f"'{word}'" for word in warmup_types))
    smoothed = len(args) > 3 and args[3] != ast.StringLiteral("none")
    if name == "chande_momentum_oscillator" and period.value == 1 and not smoothed:
        raise RequestError(f"{name} period must be greater than 1 without a warmup type")
    summary.only_selectors = False
