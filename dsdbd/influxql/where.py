"""Splits a WHERE clause into its time range and the remaining condition on tags and fields."""

from __future__ import annotations

import re
from datetime import tzinfo
from typing import Final, NamedTuple

import msgspec

from dsdbd.errors import RequestError
from dsdbd.influxql.ast import (
    BinaryExpr,
    BooleanLiteral,
    Call,
    DurationLiteral,
    Expr,
    IntegerLiteral,
    NumberLiteral,
    ParenExpr,
    RegexLiteral,
    StringLiteral,
    TimeLiteral,
    VarRef,
)
from dsdbd.influxql.constant_folding import fold_constants, join_conditions
from dsdbd.influxql.format.expressions import to_text
from dsdbd.limits import MAX_TIME_RANGES
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, format_rfc3339nano, looks_like_time, parse_time

_MIRRORED: Final = {"<": ">", "<=": ">=", ">": "<", ">=": "<=", "=": "=", "!=": "!="}
_CONSTANTS: Final = frozenset({StringLiteral, NumberLiteral, IntegerLiteral, RegexLiteral})
_DURATION: Final = re.compile(r"([0-9]+(ns|u|µ|ms|s|m|h|d|w))+")
_TIME_FORMS: Final = "specify a time as '2020-01-31', '2020-01-31 12:00:00', '2020-01-31T12:00:00Z' or 1580472000s"
_MIN_INT64: Final = -(2**63)
_MAX_INT64: Final = 2**63 - 1


class TimeRange(msgspec.Struct, frozen=True):
    """An inclusive int64 time range from ``min_ns`` to ``max_ns``. A bound of ``None`` means unbounded.

    A contradictory condition yields a minimum above the maximum, or a range outside all valid timestamps.
    """

    min_ns: int | None = None
    max_ns: int | None = None

    def intersect(self, other: TimeRange) -> TimeRange:
        """Return the intersection of the two time ranges."""
        if self is ALL_TIMES or other is ALL_TIMES:
            return self if other is ALL_TIMES else other
        low, high = self.min_ns, self.max_ns
        if low is None or (other.min_ns is not None and other.min_ns > low):
            low = other.min_ns
        if high is None or (other.max_ns is not None and other.max_ns < high):
            high = other.max_ns
        return TimeRange(low, high)

    @property
    def is_unbounded(self) -> bool:
        """True if the range has neither a lower nor an upper bound."""
        return self.min_ns is None and self.max_ns is None


ALL_TIMES: Final = TimeRange()
_TRUE, _FALSE = BooleanLiteral(True), BooleanLiteral(False)


class TimePart(NamedTuple):
    """A time range and the tag and field condition that applies within it.

    A condition of ``None`` matches every row. Constants in the condition are already folded.
    """

    condition: Expr | None
    times: TimeRange


_EVERYTHING: Final = (TimePart(None, ALL_TIMES),)


def split_condition(
    condition: Expr | None, now_ns: int | None, zone: tzinfo | None = None
) -> tuple[Expr | None, TimeRange]:
    """Return a tag and field condition and a single time range that cover every row matching ``condition``.

    If time ranges are joined with OR, the result may match additional rows; use ``split_by_time`` for an exact result.
    The arguments and exceptions are the same as for ``split_by_time``.
    """
    parts = split_by_time(condition, now_ns, zone)
    remaining = parts[0].condition
    if len(parts) == 1:
        return remaining, parts[0].times
    for part in parts[1:]:
        if remaining is None or part.condition is None:
            remaining = None
            break
        if part.condition != remaining:
            remaining = BinaryExpr("OR", remaining, part.condition)
    return remaining, TimeRange(parts[0].times.min_ns, parts[-1].times.max_ns)


def split_by_time(condition: Expr | None, now_ns: int | None, zone: tzinfo | None = None) -> tuple[TimePart, ...]:
    """Split a WHERE condition into disjoint time ranges, each with a condition on tags and fields only.

    The result has at least one range and is in ascending order. It has several ranges if time conditions are joined
    with OR. Ranges in which no row can match are omitted.

    Args:
        condition: The WHERE expression, or ``None``.
        now_ns: The value of ``now()``.
        zone: The ``tz()`` time zone, used for timestamp strings without an offset. ``None`` means UTC.

    Raises:
        RequestError: ``time`` is compared with something other than a timestamp, or there are too many ranges.
    """
    if condition is None:
        return _EVERYTHING
    try:
        return (TimePart(*_strip_parentheses(_split_expr(condition, now_ns, zone))),)
    except _SeveralRanges:
        return _ranges_of(condition, now_ns, zone)


def _strip_parentheses(split: tuple[Expr | None, TimeRange]) -> tuple[Expr | None, TimeRange]:
    remaining, times = split
    if isinstance(remaining, ParenExpr):
        remaining = remaining.expr
    if isinstance(remaining, BooleanLiteral) and remaining.value:
        remaining = None
    return remaining, times


class _SeveralRanges(Exception):
    """Raised when time conditions are joined with OR, so that a single time range cannot represent them."""


def _split_expr(expr: Expr, now_ns: int | None, zone: tzinfo | None) -> tuple[Expr | None, TimeRange]:
    """Return the condition without its time comparisons, and the time range that those comparisons define.

    Raises ``_SeveralRanges`` if the comparisons define more than one range.
    """
    if type(expr) is BinaryExpr:
        op, lhs, rhs = expr.op, expr.lhs, expr.rhs
        if op == "AND" or op == "OR":
            left, left_times = _split_expr(lhs, now_ns, zone)
            right, right_times = _split_expr(rhs, now_ns, zone)
            if op == "OR" and not (
                (left_times is ALL_TIMES and (right_times is ALL_TIMES or _time_range_applies_to_all(rhs, right)))
                or (right_times is ALL_TIMES and _time_range_applies_to_all(lhs, left))
            ):
                raise _SeveralRanges
            times = left_times.intersect(right_times)
            if left is None or right is None:
                return (right if left is None else left), times
            return join_conditions(op, left, right), times
        if is_time(lhs):
            return None, _time_range(op, time_value(rhs, now_ns, zone))
        if type(lhs) is VarRef and type(rhs) in _CONSTANTS:
            return expr, ALL_TIMES  # nothing to fold
    elif type(expr) is ParenExpr:
        remaining, times = _split_expr(expr.expr, now_ns, zone)
        if remaining is None:
            return None, times
        return (ParenExpr(remaining) if type(remaining) is BinaryExpr else remaining), times
    match expr:
        case BinaryExpr(op, lhs, rhs) if is_time(rhs):
            return None, _time_range(mirrored(op), time_value(lhs, now_ns, zone))
        case BinaryExpr():
            reduced = fold_constants(expr, now_ns, zone)
            if not isinstance(reduced, BinaryExpr | BooleanLiteral):
                raise RequestError(f"invalid condition expression: {to_text(reduced)}")
            return reduced, ALL_TIMES
        case BooleanLiteral():
            return expr, ALL_TIMES
        case _:
            raise RequestError(f"invalid condition expression: {to_text(expr)}")


def _time_range_applies_to_all(operand: Expr, remaining: Expr | None) -> bool:
    """Return True if the time range in one OR operand also applies to the operands that have no time range.

    InfluxDB 1.x interprets ``host = 'a' OR host = 'b' AND time > 0`` this way, and dashboards rely on it. A time range
    applies only to its own operand if that operand is parenthesized or contains only time comparisons.
    """
    return isinstance(operand, BinaryExpr) and remaining is not None


_Steps = list[tuple[int, Expr]]
"""A WHERE condition split into consecutive time intervals, called steps.

Each step is a start timestamp and the tag and field condition that applies until the next step starts.
"""


def _ranges_of(condition: Expr, now_ns: int | None, zone: tzinfo | None) -> tuple[TimePart, ...]:
    steps = _steps_of(condition, now_ns, zone)
    ends = [start - 1 for start, _ in steps[1:]] + [_MAX_INT64]
    parts = []
    for (start, remaining), end in zip(steps, ends, strict=True):
        if remaining == _FALSE:
            continue
        # If one range covers all timestamps, keep its lower bound to show that the query has a time condition.
        low = None if start == _MIN_INT64 and end < _MAX_INT64 else start
        times = TimeRange(low, None if end == _MAX_INT64 else end)
        parts.append(TimePart(*_strip_parentheses((remaining, times))))
    if len(parts) > MAX_TIME_RANGES:
        raise RequestError(
            f"WHERE joins {len(parts)} time ranges with OR, but the limit is {MAX_TIME_RANGES}; send several statements"
        )
    return tuple(parts) or (TimePart(_FALSE, ALL_TIMES),)


def _steps_of(expr: Expr, now_ns: int | None, zone: tzinfo | None) -> _Steps:
    if isinstance(expr, ParenExpr):
        inner = _steps_of(expr.expr, now_ns, zone)
        return [(start, ParenExpr(one) if isinstance(one, BinaryExpr) else one) for start, one in inner]
    if isinstance(expr, BinaryExpr) and expr.op == "AND":
        return _join_all("AND", [_steps_of(factor, now_ns, zone) for factor in _factors(expr)])
    if isinstance(expr, BinaryExpr) and expr.op == "OR":
        return _steps_of_any(_operands(expr), now_ns, zone)
    remaining, times = _split_expr(expr, now_ns, zone)
    if times is ALL_TIMES:
        return [(_MIN_INT64, _TRUE if remaining is None else remaining)]
    low = _MIN_INT64 if times.min_ns is None else times.min_ns
    high = _MAX_INT64 if times.max_ns is None else times.max_ns
    steps: _Steps = [(_MIN_INT64, _FALSE)] if low > _MIN_INT64 else []
    return [*steps, (low, _TRUE), *([(high + 1, _FALSE)] if high < _MAX_INT64 else [])]


def _steps_of_any(operands: list[Expr], now_ns: int | None, zone: tzinfo | None) -> _Steps:
    """Split an OR expression into consecutive time intervals, each with a condition on tags and fields.

    ``_time_range_applies_to_all`` decides whether the time range of one operand also restricts the other operands.
    """
    factors = [[_steps_of(factor, now_ns, zone) for factor in _factors(operand)] for operand in operands]
    one_has_no_time = any(all(len(steps) == 1 for steps in own) for own in factors)
    bounds: list[_Steps] = []
    for index, own in enumerate(factors):
        others = [steps for steps in own if len(steps) == 1 or any(one not in (_TRUE, _FALSE) for _, one in steps)]
        if one_has_no_time and others and isinstance(operands[index], BinaryExpr):
            bounds += [steps for steps in own if steps not in others]
            factors[index] = others
    return _join_all("AND", [_join_all("OR", [_join_all("AND", own) for own in factors]), *bounds])


def _factors(expr: Expr) -> list[Expr]:
    """Flatten a chain of ANDs into its operands, including nested chains in parentheses."""
    if not isinstance(expr, BinaryExpr) or expr.op != "AND":
        return [expr]
    found = []
    for operand in _operands(expr):
        inner = operand.expr if isinstance(operand, ParenExpr) else operand
        found += _factors(inner) if isinstance(inner, BinaryExpr) and inner.op == "AND" else [operand]
    return found


def _join_all(op: str, operands: list[_Steps]) -> _Steps:
    while len(operands) > 1:  # merge pairwise to avoid quadratic time
        joined = [_join_steps(op, left, right) for left, right in zip(operands[::2], operands[1::2], strict=False)]
        operands = joined + operands[len(joined) * 2 :]
    return operands[0]


def _operands(expr: BinaryExpr) -> list[Expr]:
    """Return the operands of a left-associative chain of one operator, in order."""
    operands: list[Expr] = []
    rest: Expr = expr
    while isinstance(rest, BinaryExpr) and rest.op == expr.op:
        operands.append(rest.rhs)
        rest = rest.lhs
    return [rest, *reversed(operands)]


def _join_steps(op: str, left: _Steps, right: _Steps) -> _Steps:
    joined: _Steps = []
    at = [0, 0]
    start = _MIN_INT64
    while True:
        remaining = join_conditions(op, left[at[0]][1], right[at[1]][1])
        if not joined or joined[-1][1] != remaining:
            joined.append((start, remaining))
        following = [side[index + 1][0] for side, index in zip((left, right), at, strict=True) if index + 1 < len(side)]
        if not following:
            return joined
        start = min(following)
        for side, steps in enumerate((left, right)):
            if at[side] + 1 < len(steps) and steps[at[side] + 1][0] == start:
                at[side] += 1


def is_time(expr: Expr) -> bool:
    """Return whether an expression is the ``time`` column."""
    if type(expr) is ParenExpr:
        return is_time(expr.expr)
    return type(expr) is VarRef and expr.name.lower() == "time"


def mirrored(op: str) -> str:
    """Return the equivalent comparison operator for swapped operands, such as ``>`` for ``<``."""
    return _MIRRORED.get(op, op)


def _time_range(op: str, time_ns: int) -> TimeRange:
    match op:
        case "=":
            return TimeRange(time_ns, time_ns)
        case ">=":
            return TimeRange(min_ns=time_ns)
        case ">":
            return TimeRange(min_ns=min(time_ns + 1, _MAX_INT64))
        case "<=":
            return TimeRange(max_ns=time_ns)
        case "<":
            return TimeRange(max_ns=max(time_ns - 1, _MIN_INT64))
        case _:
            raise RequestError(f"invalid time comparison operator: {op}")


def _parse_time_string(text: str, zone: tzinfo | None) -> int:
    try:
        time_ns = parse_time(text, zone)
    except ValueError as error:
        raise RequestError(f"{error} '{text}': {_TIME_FORMS}") from None
    _check_bounds(time_ns)
    return time_ns


def time_value(value: Expr, now_ns: int | None, zone: tzinfo | None) -> int:
    """Evaluate a time expression, such as a date or ``now() - 1h``. Raises RequestError."""
    if type(value) is DurationLiteral:
        return value.value_ns
    if type(value) is IntegerLiteral:
        return value.value
    if isinstance(value, StringLiteral) and looks_like_time(value.value):
        return _parse_time_string(value.value, zone)
    reduced = fold_constants(value, now_ns, zone)
    match reduced:
        case TimeLiteral(time_ns):
            _check_bounds(time_ns)
        case DurationLiteral(time_ns) | IntegerLiteral(time_ns):
            pass
        case NumberLiteral(number):
            time_ns = int(number)
            if not _MIN_INT64 <= time_ns <= _MAX_INT64:
                raise RequestError(
                    f"time {to_text(reduced)} is out of range: timestamps must be between the years 1677 and 2262"
                )
        case _:
            raise RequestError(f"time cannot be compared with {to_text(value)}: {_advice(value)}")
    return time_ns


def _advice(value: Expr) -> str:
    """Return a hint for the error message when ``time`` is compared with an expression that is not a timestamp."""
    match value:
        case BinaryExpr(_, lhs, rhs):
            return _advice(rhs if isinstance(lhs, Call | DurationLiteral | TimeLiteral) else lhs)
        case VarRef(name) if looks_like_time(name):
            return f"double quotes denote an identifier; use '{name}'"
        case VarRef(name):
            return _TIME_FORMS if name[:1].isdigit() else "it is a column name, not a timestamp"
        case StringLiteral(text) if text.isdecimal():
            return f"use an unquoted number with a unit: {text}{unit_of(text)}"
        case StringLiteral(text) if _DURATION.fullmatch(text):
            return f"use {text} without quotes"
        case Call():
            return "use now() or today(); today() - 1d is yesterday"
    return _TIME_FORMS


def unit_of(digits: str) -> str:
    """Guess the unit of an epoch timestamp from its number of digits, assuming a date in this century."""
    return {10: "s", 13: "ms", 16: "u"}.get(len(digits), "ns")


def _check_bounds(time_ns: int) -> None:
    if time_ns > MAX_TIME_NS:
        raise RequestError(f"time {_whole_second(time_ns)} overflows time literal")
    if time_ns < MIN_TIME_NS + 1:
        raise RequestError(f"time {_whole_second(time_ns)} underflows time literal")


def _whole_second(time_ns: int) -> str:
    try:
        return format_rfc3339nano(time_ns // 1_000_000_000 * 1_000_000_000)
    except OverflowError:
        return f"{time_ns} ns"
