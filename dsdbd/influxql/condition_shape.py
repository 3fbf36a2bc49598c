"""Splits a WHERE clause by time once, and applies that split to later clauses that differ only in their constants."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING, Any, Final

from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.influxql.unquoted_dates import EARLY_NS
from dsdbd.influxql.where import TimePart, TimeRange, is_time, time_value
from dsdbd.model.timestamps import MAX_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Callable
    from datetime import tzinfo

_CONSTANTS: Final = frozenset({ast.StringLiteral, ast.NumberLiteral, ast.IntegerLiteral, ast.RegexLiteral})
_COMPARISONS: Final = frozenset({"=", "!=", "<", "<=", ">", ">=", "=~", "!~"})
_BOUNDS: Final = {">=": (0, 0), ">": (0, 1), "<=": (1, 0), "<": (1, -1)}
"""For each operator, the end of the time range that it limits, and the step that makes the limit inclusive."""
_MAX_PATH_CHARS: Final = 100


class UnsupportedShape(Exception):
    """Raised for a condition that ``split_by_time`` has to analyze each time."""


class ConditionShape:
    """A conjunction of at most two time bounds and of conditions that compare names with constants.

    The parts of a condition are addressed by their attribute paths from the statement, such as ``condition.lhs.op``.
    The constructor raises UnsupportedShape.
    """

    def __init__(self, select: ast.Select, zone: tzinfo | None) -> None:
        self._zone = zone
        self._paths = ["condition.__class__"]
        self._bounds: dict[int, tuple[int, int, Callable[[ast.Select], Any]]] = {}
        self._others: list[Callable[[ast.Select], ast.Expr]] = []
        if select.condition is not None:
            self._add(select.condition, "condition", is_conjunct=True)
        self._outline_of = attrgetter(*self._paths)
        self._outline = self._outline_of(select)

    def _add(self, expr: ast.Expr, path: str, *, is_conjunct: bool) -> None:
        if type(expr) is ast.ParenExpr:
            self._add(expr.expr, f"{path}.expr", is_conjunct=is_conjunct)
            return
        if type(expr) is not ast.BinaryExpr or len(path) > _MAX_PATH_CHARS:
            raise UnsupportedShape
        self._paths.append(f"{path}.op")
        if is_conjunct and expr.op != "AND" and not is_time(expr.lhs):
            self._others.append(attrgetter(path))
        if expr.op in ("AND", "OR"):
            self._add(expr.lhs, f"{path}.lhs", is_conjunct=is_conjunct and expr.op == "AND")
            self._add(expr.rhs, f"{path}.rhs", is_conjunct=is_conjunct and expr.op == "AND")
        elif is_time(expr.lhs):
            if not is_conjunct or expr.op not in _BOUNDS or _BOUNDS[expr.op][0] in self._bounds:
                raise UnsupportedShape
            end, step = _BOUNDS[expr.op]
            self._bounds[end] = end, step, attrgetter(f"{path}.rhs")
            self._paths.append(f"{path}.lhs")
        elif type(expr.lhs) is ast.VarRef and expr.op in _COMPARISONS and type(expr.rhs) in _CONSTANTS:
            self._paths += f"{path}.lhs", f"{path}.rhs.__class__"
        else:
            raise UnsupportedShape

    def bind(self, select: ast.Select, now_ns: int) -> TimePart | None:
        """Return the time range and the remaining condition of a statement.

        Returns None if its condition has another shape, or if a time bound is invalid or may be a mistyped date.
        """
        ends: list[int | None] = [None, None]
        try:
            if self._outline_of(select) != self._outline:
                return None
            for end, step, bound_of in self._bounds.values():
                if not EARLY_NS <= (time_ns := time_value(bound_of(select), now_ns, self._zone)) < MAX_TIME_NS:
                    return None
                ends[end] = time_ns + step
        except (AttributeError, RequestError):
            return None
        condition = None
        for part_of in self._others:
            condition = part_of(select) if condition is None else ast.BinaryExpr("AND", condition, part_of(select))
        return TimePart(condition, TimeRange(*ends))
