"""Exponential moving averages and the technical analysis indicators based on them.

Each value depends on all previous values and amplifies rounding errors, so values are computed sequentially with the
same operations as InfluxDB 1.7, which uses the gota library. The warm-up type defines an average before it has seen a
full period: ``exponential`` gives new values larger weights at first, and ``simple`` uses the arithmetic mean.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.functions.math_functions import ieee_divide
from dsdbd.query.logical_plan import Transform
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table

_CHUNK_VALUES = 4096
"""The number of values converted to Python floats per batch."""
_FAST, _SLOW = 2.0 / (2.0 + 1.0), 2.0 / (30.0 + 1.0)
"""The smoothing factors for periods of 2 and 30, which bound the factor of Kaufman's adaptive moving average."""
_DROP_INFINITE = frozenset(
    {"triple_exponential_derivative", "kaufmans_efficiency_ratio", "kaufmans_adaptive_moving_average"}
)


def indicator(transform: Transform, table: Table) -> Table:
    """Compute an average or indicator for each row from the values so far, per group and in row order."""
    values = table.columns["value"].values
    starts = run_starts(table.group)
    lengths = run_lengths(starts, len(table))
    indicators = np.empty(len(table), dtype=np.float64)
    for start, length in zip(starts.tolist(), lengths.tolist(), strict=True):
        add = _new_indicator(transform)
        for at in range(start, start + length, _CHUNK_VALUES):
            end = min(at + _CHUNK_VALUES, start + length)
            indicators[at:end] = [add(value) for value in values[at:end].astype(np.float64).tolist()]
    keep = np.arange(len(table)) - np.repeat(starts, lengths) >= hold_period(transform)
    if transform.name in _DROP_INFINITE:
        keep &= ~np.isinf(indicators)
    return table.with_columns({"value": Column(FieldType.FLOAT, indicators)}).where(keep)


def hold_period(transform: Transform) -> int:
    """Return the number of values that an average or indicator consumes before it produces its first result."""
    period = transform.arg
    if transform.second >= 0:
        return transform.second
    layers = 1
    if transform.warmup == "simple":
        layers += transform.name.count("triple") * 2 + transform.name.count("double")
    match transform.name:
        case "exponential_moving_average":
            return period - 1
        case "double_exponential_moving_average" | "triple_exponential_moving_average":
            return layers * (period - 1)
        case "triple_exponential_derivative":
            return layers * (period - 1) + 1
        case "chande_momentum_oscillator" if transform.warmup not in ("simple", "exponential"):
            return period - 1
    return period


def _new_indicator(transform: Transform) -> Callable[[float], float]:
    """Return a stateful function that takes the next value and returns the updated indicator."""
    period, simple = transform.arg, transform.warmup == "simple"
    match transform.name:
        case "exponential_moving_average":
            return Average(period, simple=simple).add
        case "double_exponential_moving_average" | "triple_exponential_moving_average":
            return _MultipleAverage(period, simple=simple, triple="triple" in transform.name).add
        case "triple_exponential_derivative":
            return _TripleExponentialDerivative(period, simple=simple).add
        case "relative_strength_index":
            return _SmoothedMomentum(period, simple=simple, strength=True).add
        case "kaufmans_efficiency_ratio":
            return _EfficiencyRatio(period).add
        case "kaufmans_adaptive_moving_average":
            return _AdaptiveAverage(period).add
    if transform.warmup in ("simple", "exponential"):
        return _SmoothedMomentum(period, simple=simple, strength=False).add
    return _ChandeOscillator(period).add


class Average:
    """An exponential moving average. ``weight`` is the smoothing factor after warm-up (default 2 / (period + 1))."""

    __slots__ = ("_count", "_period", "_simple", "_weight", "last")

    def __init__(self, period: int, *, simple: bool, weight: float | None = None) -> None:
        self._period, self._simple = period, simple
        self._weight = 2 / (period + 1) if weight is None else weight
        self._count = 0
        self.last = 0.0

    @property
    def ready(self) -> bool:
        """True once this average has warmed up enough to be used as the input of another average."""
        return not self._simple or self._count == self._period

    def add(self, value: float) -> float:
        """Add a value and return the average."""
        count, last = self._count, self.last
        if count == self._period:
            last = (value - last) * self._weight + last
        else:
            self._count = count + 1
            if count == 0:
                last = value
            elif self._simple:
                last = (last * count + value) / (count + 1)
            else:
                last = (value - last) * (2 / (count + 2)) + last
        self.last = last
        return last


class _MultipleAverage:
    """A double or triple exponential moving average, which lags less than a single exponential average."""

    __slots__ = ("_first", "_second", "_third")

    def __init__(self, period: int, *, simple: bool, triple: bool) -> None:
        self._first, self._second = Average(period, simple=simple), Average(period, simple=simple)
        self._third = Average(period, simple=simple) if triple else None

    def add(self, value: float) -> float:
        one = self._first.add(value)
        two = self._second.add(one) if self._first.ready else one
        if self._third is None:
            return 2 * one - two
        three = self._third.add(two) if self._second.ready else two
        return 3 * one - 3 * two + three


class _TripleExponentialDerivative:
    """The rate of change, in percent, of a triple-smoothed average."""

    __slots__ = ("_last", "_layers")

    def __init__(self, period: int, *, simple: bool) -> None:
        self._layers = [Average(period, simple=simple) for _ in range(3)]
        self._last = 0.0

    def add(self, value: float) -> float:
        for layer in self._layers:
            value = layer.add(value)
            if not layer.ready:
                break
        rate = (ieee_divide(value, self._last) - 1) * 100
        self._last = value
        return rate


class _SmoothedMomentum:
    """Averages of gains and losses: the relative strength index, or a smoothed Chande momentum oscillator."""

    __slots__ = ("_down", "_last", "_strength", "_up")

    def __init__(self, period: int, *, simple: bool, strength: bool) -> None:
        self._up = Average(period + 1, simple=simple, weight=1 / period)
        self._down = Average(period + 1, simple=simple, weight=1 / period)
        self._last = 0.0
        self._strength = strength

    def add(self, value: float) -> float:
        step = value - self._last
        up = self._up.add(step if value > self._last else 0.0)
        down = self._down.add(self._last - value if value < self._last else 0.0)
        self._last = value
        if self._strength:
            return 100 - ieee_divide(100, 1 + ieee_divide(up, down))
        return 100.0 * ieee_divide(up - down, up + down)


class _EfficiencyRatio:
    """Kaufman's efficiency ratio: net change divided by the sum of all changes; the series starts at 0."""

    __slots__ = ("_at", "_noise", "_steps", "_values", "seen")

    def __init__(self, period: int) -> None:
        self._values, self._steps = [0.0] * period, [0.0] * period
        self._noise = 0.0
        self._at = 0
        self.seen = 0
        """The number of values added so far, capped at the period plus one."""

    @property
    def newest(self) -> float:
        """The last added value."""
        return self._values[self._at]

    def add(self, value: float) -> float:
        oldest = self._at + 1 if self._at + 1 < len(self._values) else 0
        signal = abs(value - self._values[oldest])
        step = abs(value - self._values[self._at])
        self._noise -= self._steps[oldest]
        self._noise += step
        self._at = oldest
        self._values[oldest], self._steps[oldest] = value, step
        self.seen = min(self.seen + 1, len(self._values) + 1)
        return 0.0 if signal == 0 or self._noise == 0 else signal / self._noise


class _AdaptiveAverage:
    """Kaufman's adaptive moving average, which tracks the input more closely when the efficiency ratio is high."""

    __slots__ = ("_last", "_period", "_ratio")

    def __init__(self, period: int) -> None:
        self._ratio, self._period = _EfficiencyRatio(period), period
        self._last = 0.0

    def add(self, value: float) -> float:
        if self._ratio.seen <= self._period:
            self._last = self._ratio.newest
        root = self._ratio.add(value) * (_FAST - _SLOW) + _SLOW
        self._last = self._last + root * root * (value - self._last)
        return self._last


class _ChandeOscillator:
    """The Chande momentum oscillator: gains minus losses over the period, as a percentage of their sum."""

    __slots__ = ("_at", "_down", "_steps", "_up", "_values")

    def __init__(self, period: int) -> None:
        self._values: list[Any] = [None] * (period - 1)
        self._steps = [0.0] * (period - 1)
        self._up = self._down = 0.0
        self._at = 0

    def add(self, value: float) -> float:
        last = self._values[self._at]
        step = 0.0 if last is None else value - last
        if step > 0:
            self._up += step
        elif step < 0:
            self._down -= step
        found = 0.0
        if self._up != 0 or self._down != 0:
            found = 100.0 * ieee_divide(self._up - self._down, self._up + self._down)
        self._at = self._at + 1 if self._at + 1 < len(self._values) else 0
        oldest = self._steps[self._at]
        if oldest > 0:
            self._up -= oldest
        elif oldest < 0:
            self._down += oldest
        self._values[self._at], self._steps[self._at] = value, step
        return found
