"""Determines from the minimum and the maximum whether a condition has one result for all points of a summary."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

import numpy as np

from dsdbd.query.logical_plan import Expr, FieldLeaf, Lit, MathCall, Op, fields_in, nodes_in
from dsdbd.query.summaries.field import FieldSummaries

COMPARISONS = frozenset({"<", "<=", ">", ">=", "=", "!=", "<>", "=~", "!~"})
_Range = tuple[Any, Any]
_UNKNOWN = np.nan, np.nan
_TINY = 1e-200
_MAX_EXACT_INTEGER = 2.0**53
_RISING_FUNCTIONS = {"floor": np.floor, "ceil": np.ceil, "sqrt": np.sqrt}


def undecided(
    condition: Expr, fields: Mapping[str, FieldSummaries], holds: Callable[[Expr], Any] | None = None
) -> tuple[Any, Any]:
    """Return a mask of the summaries in which the result may vary, and a mask of those in which it is also unknown.

    ``holds`` evaluates a condition for the last point of each summary.
    """
    if isinstance(condition, Op) and condition.op in ("AND", "OR"):
        sides = [(side, *undecided(side, fields, holds)) for side in (condition.lhs, condition.rhs)]
        varies = sides[0][1] | sides[1][1]
        for side, side_varies, _ in sides if holds is not None and varies.any() else ():
            if _can_evaluate(side):
                varies = varies & (side_varies | (holds(side) == (condition.op == "AND")))  # type: ignore[misc]
        return varies, varies & (sides[0][2] | sides[1][2])
    used = {name: fields[name] for name in fields_in(condition) & fields.keys()}
    ranges = {name: _bounds(one) for name, one in used.items() if one.is_number}
    varies = np.any([one.varies for one in used.values()], axis=0) & ~_is_decided(condition, ranges)
    varies &= np.all([one.valid for one in used.values()], axis=0)
    is_unknown = varies & np.any([one.is_lossy for one in used.values()], axis=0)
    for name, (low, high) in ranges.items() if is_unknown.any() else ():
        least = _TINY if used[name].last.values.dtype.kind == "f" else 1.0
        sign_ranges = (np.minimum(low, -least), -least), (0.0, 0.0), (least, np.maximum(high, least))
        is_known = used[name].runs("signs")[0]
        for one in sign_ranges:
            is_known = is_known & _is_decided(condition, ranges | {name: one})
        is_unknown &= ~is_known
    return varies, is_unknown


def _can_evaluate(expr: Expr) -> bool:
    """Return False if an expression has a placeholder for a value that a subquery computes."""
    return not any(isinstance(one, MathCall) and one.name in ("", "positive") for one in nodes_in(expr))


def _bounds(summaries: FieldSummaries) -> _Range:
    low, high = summaries.floats("min"), summaries.floats("max")
    margin = np.spacing(size := np.maximum(-low, high)) * (size >= _MAX_EXACT_INTEGER)
    return low - margin, high + margin


def _is_decided(condition: Expr, ranges: Mapping[str, _Range]) -> Any:
    if not isinstance(condition, Op) or condition.op not in COMPARISONS:
        return np.False_
    with np.errstate(all="ignore"):
        low, high = _range(Op("-", condition.lhs, condition.rhs), ranges)
    if condition.op in (">", "<="):
        return np.greater(low, 0) | (high <= 0)
    if condition.op in ("<", ">="):
        return np.greater_equal(low, 0) | (high < 0)
    return np.greater(low, 0) | (high < 0) | (low == high)


def _range(expr: Expr, ranges: Mapping[str, _Range]) -> _Range:
    """Return bounds of a numeric expression, which are NaN if they are unknown."""
    match expr:
        case Lit(int(value) | float(value)):
            return float(value), float(value)
        case FieldLeaf(name):
            return ranges.get(name, _UNKNOWN)
        case MathCall("positive", []):
            return 1e-50, 1e50
        case MathCall("abs", [inner]):
            low, high = _range(inner, ranges)
            return np.maximum(np.maximum(low, -high), 0), np.maximum(-low, high)
        case MathCall(name, [inner]) if name in _RISING_FUNCTIONS:
            low, high = map(_RISING_FUNCTIONS[name], _range(inner, ranges))
            return low, high
        case Op("+" | "-" | "*" | "/" as operator, lhs, rhs):
            left, right = _range(lhs, ranges), _range(rhs, ranges)
            apply = {"+": np.add, "-": np.subtract, "*": np.multiply, "/": np.divide}[operator]
            corners = np.array(np.broadcast_arrays(*(apply(one, other) for one in left for other in right)))
            if operator == "/":
                corners = np.where((right[0] > 0) | (right[1] < 0), corners, np.nan)
            return corners.min(axis=0), corners.max(axis=0)
    return _UNKNOWN
