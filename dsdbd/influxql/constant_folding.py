"""Constant folding: ``now() - 1h``, ``2 + 3`` and ``'2020-01-01' + 1d`` become literals, as in InfluxDB 1.x.

``today()`` is the most recent midnight in the statement's time zone, and ``today() - 1d`` is the previous midnight,
even across a daylight saving time change.

Non-constant expressions are left unchanged. So are expressions whose result would overflow int64, where InfluxDB 1.x
silently wraps around.
"""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from datetime import tzinfo
from typing import Any, Final

from dsdbd.influxql.ast import (
    BinaryExpr,
    BooleanLiteral,
    Call,
    DurationLiteral,
    Expr,
    IntegerLiteral,
    NumberLiteral,
    ParenExpr,
    StringLiteral,
    TimeLiteral,
    UnsignedLiteral,
)
from dsdbd.model.timestamps import looks_like_time, midnight, parse_time

_MIN_INT64: Final = -(2**63)
_MAX_INT64: Final = 2**63 - 1
_DAY_NS: Final = 86_400 * 10**9
_MAX_UINT64: Final = 2**64 - 1
_LOGICAL: Final = frozenset({"AND", "OR"})
_CONSTANTS: Final = frozenset(
    {
        StringLiteral,
        TimeLiteral,
        DurationLiteral,
        IntegerLiteral,
        NumberLiteral,
        BooleanLiteral,
        UnsignedLiteral,
    }
)
_COMPOUND_NODES: Final = frozenset({BinaryExpr, ParenExpr, Call})
_OPERATORS: Final[dict[str, Callable[[Any, Any], Any]]] = {
    "+": operator.add,
    "-": operator.sub,
    "*": operator.mul,
    "&": operator.and_,
    "|": operator.or_,
    "^": operator.xor,
}
_COMPARE: Final[dict[str, Callable[[float, float], bool]]] = {
    "=": operator.eq,
    "!=": operator.ne,
    "<": operator.lt,
    "<=": operator.le,
    ">": operator.gt,
    ">=": operator.ge,
}


def fold_constants(expr: Expr, now_ns: int | None = None, zone: tzinfo | None = None) -> Expr:
    """Evaluate the constant subexpressions of an expression and remove its outer parentheses.

    Args:
        expr: The expression to fold.
        now_ns: The value of ``now()``. If ``None``, ``now()`` and ``today()`` are not evaluated.
        zone: The time zone for ``today()`` and for timestamp strings without an offset. ``None`` means UTC.
    """
    reduced = _fold(expr, now_ns, zone)
    return reduced.expr if isinstance(reduced, ParenExpr) else reduced


def _fold(expr: Expr, now_ns: int | None, zone: tzinfo | None) -> Expr:
    if type(expr) not in _COMPOUND_NODES:
        return expr
    match expr:
        case BinaryExpr("+" | "-" as op, Call("today", ()), DurationLiteral(span_ns)) if (
            now_ns is not None and span_ns % _DAY_NS == 0
        ):
            days = span_ns // _DAY_NS
            return TimeLiteral(midnight(now_ns, zone, days if op == "+" else -days))
        case BinaryExpr(op, lhs, rhs):
            left, right = _fold(lhs, now_ns, zone), _fold(rhs, now_ns, zone)
            same = expr if left is lhs and right is rhs else BinaryExpr(op, left, right)
            return _fold_logical(same) if op in _LOGICAL else _fold_operator(op, left, right, zone) or same
        case ParenExpr(inner):
            reduced = _fold(inner, now_ns, zone)
            return ParenExpr(reduced) if isinstance(reduced, BinaryExpr) else reduced
        case Call("now", ()) if now_ns is not None:
            return TimeLiteral(now_ns)
        case Call("today", ()) if now_ns is not None:
            return TimeLiteral(midnight(now_ns, zone))
        case Call(name, args):
            return Call(name, tuple(_fold(arg, now_ns, zone) for arg in args))
        case _:
            return expr


def join_conditions(op: str, lhs: Expr, rhs: Expr) -> Expr:
    """Join two constant-folded conditions with AND or OR, and simplify the result."""
    joined = _fold_logical(BinaryExpr(op, lhs, rhs))
    return joined.expr if isinstance(joined, ParenExpr) else joined


def _fold_logical(expr: BinaryExpr) -> Expr:
    decides = expr.op == "OR"
    for side, other in ((expr.lhs, expr.rhs), (expr.rhs, expr.lhs)):
        if type(side) is BooleanLiteral:
            return side if side.value == decides else other
    return expr


def _fold_operator(op: str, lhs: Expr, rhs: Expr, zone: tzinfo | None) -> Expr | None:
    if type(lhs) not in _CONSTANTS or type(rhs) not in _CONSTANTS:
        return None
    match lhs, rhs:
        case BooleanLiteral(left), BooleanLiteral(right):
            return _fold_booleans(op, left, right)
        case StringLiteral(left), StringLiteral(right) if op in {"=", "!=", "+"}:
            return _fold_strings(op, left, right, zone)
        case (
            (NumberLiteral() | IntegerLiteral() | UnsignedLiteral()),
            (NumberLiteral() | IntegerLiteral() | UnsignedLiteral()),
        ):
            return _fold_numbers(op, lhs, rhs)
        case DurationLiteral(left), (NumberLiteral(right) | IntegerLiteral(right)):
            return _fold_scaled_duration(op, left, right)
        case DurationLiteral(left), DurationLiteral(right):
            return _fold_durations(op, left, right)
        case _:
            return _fold_times(op, lhs, rhs, zone)


def _fold_booleans(op: str, left: bool, right: bool) -> Expr | None:
    if op in {"=", "!=", "^"}:
        return BooleanLiteral((left == right) == (op == "="))
    if op in {"&", "|"}:
        return BooleanLiteral((left and right) if op == "&" else (left or right))
    return None


def _fold_strings(op: str, left: str, right: str, zone: tzinfo | None) -> Expr:
    if op == "+":
        return StringLiteral(left + right)
    left_ns, right_ns = _as_time(StringLiteral(left), zone), _as_time(StringLiteral(right), zone)
    # Two strings that denote the same timestamp compare equal.
    same = left == right if left_ns is None or right_ns is None else left_ns == right_ns
    return BooleanLiteral(same == (op == "="))


def _fold_numbers(
    op: str,
    lhs: NumberLiteral | IntegerLiteral | UnsignedLiteral,
    rhs: NumberLiteral | IntegerLiteral | UnsignedLiteral,
) -> Expr | None:
    left, right = lhs.value, rhs.value
    if op in _COMPARE:
        return BooleanLiteral(_COMPARE[op](left, right))
    if isinstance(left, float) or isinstance(right, float):
        return _fold_floats(op, float(left), float(right))
    unsigned = isinstance(lhs, UnsignedLiteral) or isinstance(rhs, UnsignedLiteral)
    if op == "/" and not unsigned:
        return NumberLiteral(left / right if right else 0.0)
    value = _fold_integers(op, left, right)
    if value is None:
        return None
    if unsigned:
        return UnsignedLiteral(value) if 0 <= value <= _MAX_UINT64 else None
    return IntegerLiteral(value) if _MIN_INT64 <= value <= _MAX_INT64 else None


def _fold_floats(op: str, left: float, right: float) -> Expr | None:
    match op:
        case "+" | "-" | "*":
            value = _OPERATORS[op](left, right)
        case "/":
            value = left / right if right else 0.0
        case "%" if right:
            value = math.fmod(left, right)
        case _:
            return None
    return NumberLiteral(value) if math.isfinite(value) else None


def _fold_integers(op: str, left: int, right: int) -> int | None:
    if op == "/":
        return _divide_toward_zero(left, right)
    if op == "%":
        return left - right * _divide_toward_zero(left, right) if right else 0
    return _OPERATORS[op](left, right) if op in _OPERATORS else None


def _divide_toward_zero(left: int, right: int) -> int:
    """Divide two integers, rounding toward zero. Division by zero returns 0."""
    if right == 0:
        return 0
    quotient = abs(left) // abs(right)
    return quotient if (left < 0) == (right < 0) else -quotient


def _fold_scaled_duration(op: str, left_ns: int, right: float) -> Expr | None:
    """Multiply or divide a duration by a number, truncating the number to an integer as InfluxDB 1.x does."""
    factor = math.trunc(right)
    if op == "*":
        return _duration_literal(left_ns * factor)
    return _duration_literal(_divide_toward_zero(left_ns, factor)) if op == "/" else None


def _fold_durations(op: str, left_ns: int, right_ns: int) -> Expr | None:
    if op in _COMPARE:
        return BooleanLiteral(_COMPARE[op](left_ns, right_ns))
    if op in {"+", "-"}:
        return _duration_literal(left_ns + right_ns if op == "+" else left_ns - right_ns)
    return None


def _duration_literal(value_ns: int) -> DurationLiteral | None:
    return DurationLiteral(value_ns) if _MIN_INT64 <= value_ns <= _MAX_INT64 else None


def _as_time(expr: Expr, zone: tzinfo | None) -> int | None:
    """Return a time literal or timestamp string in nanoseconds, or None for any other expression."""
    if isinstance(expr, TimeLiteral):
        return expr.value_ns
    if isinstance(expr, StringLiteral) and looks_like_time(expr.value):
        try:
            return parse_time(expr.value, zone)
        except ValueError:
            return None
    return None


def _as_duration(expr: Expr) -> int | None:
    """Return a duration or integer literal in nanoseconds, or None for any other expression."""
    match expr:
        case DurationLiteral(value_ns) | IntegerLiteral(value_ns):
            return value_ns
        case _:
            return None


def _fold_times(op: str, lhs: Expr, rhs: Expr, zone: tzinfo | None) -> Expr | None:
    """Evaluate a constant arithmetic operation or comparison in which at least one operand is a timestamp."""
    match lhs, rhs:
        case IntegerLiteral(left_ns), DurationLiteral(right_ns) if op in {"+", "-"}:
            # An integer to the left of a duration is a timestamp in nanoseconds since the epoch.
            return TimeLiteral(left_ns + right_ns if op == "+" else left_ns - right_ns)
    left_time, right_time = _as_time(lhs, zone), _as_time(rhs, zone)
    if left_time is not None and right_time is not None:
        if op == "-":
            return _duration_literal(left_time - right_time)
        return BooleanLiteral(_COMPARE[op](left_time, right_time)) if op in _COMPARE else None
    left_span, right_span = _as_duration(lhs), _as_duration(rhs)
    if left_time is not None and right_span is not None and op in {"+", "-"}:
        return TimeLiteral(left_time + right_span if op == "+" else left_time - right_span)
    if left_span is not None and right_time is not None and op == "+":
        return TimeLiteral(left_span + right_time)
    return None
