"""Reads the durations of ranges, subqueries and offsets, and computes the arithmetic in them."""

from __future__ import annotations

import math
import operator
from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from dsdbd.promql.syntax import literals
from dsdbd.promql.syntax.tokens import NUMBER, Tokens

_SUM, _PRODUCT, _POWER = 1, 2, 3
_OPERATORS: dict[str, tuple[int, Callable[[float, float], float]]] = {
    "+": (_SUM, operator.add),
    "-": (_SUM, operator.sub),
    "*": (_PRODUCT, operator.mul),
    "/": (_PRODUCT, operator.truediv),
    "%": (_PRODUCT, np.fmod),
    "^": (_POWER, np.power),
}
_EXPECTED = "a duration such as 5m, step(), range(), min_of() or max_of()"


class QueryTimes(NamedTuple):
    """The values of ``step()`` and ``range()``."""

    step_ms: int
    range_ms: int


INSTANT = QueryTimes(0, 0)


class Duration:
    """Reads one duration. Its methods raise QueryParseError.

    ``count`` is called with the nesting depth of each operand, and enforces the limits of the query.
    """

    def __init__(self, tokens: Tokens, times: QueryTimes, count: Callable[[int], None]) -> None:
        self._tokens, self._times, self._count = tokens, times, count
        self._position = tokens.position
        self._is_computed = False

    def length_ms(self) -> int:
        """Read a range or the resolution of a subquery."""
        length = self._milliseconds(self._expression(_SUM, 0))
        if length <= 0:
            raise self._tokens.error("duration must be greater than 0", self._position)
        return length

    def offset_ms(self) -> int:
        """Read an offset. As in Prometheus, it includes further operators only if it starts with a parenthesis."""
        if self._tokens.text == "(":
            return self._milliseconds(self._expression(_SUM, 0))
        sign = -1 if self._tokens.accept("+", "-") == "-" else 1
        return self._milliseconds(sign * self._operand(0))

    def _milliseconds(self, seconds: float) -> int:
        if not math.isfinite(seconds):
            raise self._tokens.error("duration is NaN or infinite", self._position)
        if abs(seconds) * 1000 > literals.MAX_DURATION_MS:
            raise self._tokens.error("duration is out of range", self._position)
        return int(seconds * 1000) if self._is_computed else round(seconds * 1000)

    def _expression(self, lowest: int, depth: int) -> float:
        """Read operands that are joined by operators with at least the given precedence, and return seconds."""
        tokens = self._tokens
        if depth:
            self._count(depth)
        if sign := tokens.accept("+", "-"):
            left = self._expression(_POWER, depth + 1) * (-1 if sign == "-" else 1)
        else:
            left = self._operand(depth)
        while tokens.text in _OPERATORS and _OPERATORS[tokens.text][0] >= lowest:
            position, symbol = tokens.position, tokens.advance()
            precedence, compute = _OPERATORS[symbol]
            right = self._expression(min(precedence + 1, _POWER), depth + 1)
            if not right and symbol in "/%":
                raise tokens.error(f"{'division' if symbol == '/' else 'modulo'} by zero", position)
            with np.errstate(all="ignore"):
                left, self._is_computed = float(compute(left, right)), True
        return left

    def _operand(self, depth: int) -> float:
        tokens = self._tokens
        if tokens.kind == NUMBER:
            return tokens.value(NUMBER, literals.number, _EXPECTED)
        name = tokens.accept("step", "range", "min_of", "max_of")
        tokens.expect("(", "" if name else _EXPECTED)
        self._is_computed = True
        if name in ("step", "range"):
            seconds = (self._times.step_ms if name == "step" else self._times.range_ms) / 1000
        else:
            seconds = self._expression(_SUM, depth + 1)
            if name:
                tokens.expect(",")
                choose = np.minimum if name == "min_of" else np.maximum
                seconds = float(choose(seconds, self._expression(_SUM, depth + 1)))
        tokens.expect(")")
        return seconds
