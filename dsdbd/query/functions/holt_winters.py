"""Forecasting with the damped Holt-Winters method, using parameters fitted to the input values.

See Hyndman and Athanasopoulos, "Forecasting: Principles and Practice", chapter on exponential smoothing. The arithmetic
follows InfluxDB 1.x operation for operation, because the parameter search amplifies rounding differences. In
particular, each step continues from the previous forecast rather than the observed value, and powers are rounded as in
Go.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable, Iterator
from functools import lru_cache
from itertools import accumulate, cycle

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_FORECAST_VALUES
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.query.cancel import QueryCancelled, never_cancelled
from dsdbd.query.functions.math_functions import ieee_divide
from dsdbd.query.functions.nelder_mead import MAX_STEPS, minimise
from dsdbd.query.logical_plan import SelectPlan, Transform
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table

_INITIAL_GUESSES = (0.3, 0.7)
"""The initial guesses that are tried for each Holt-Winters parameter (alpha, beta, gamma and phi)."""
_EPSILON = 1.0e-4
_HALF = 0.5
_MIN_VECTOR_POWERS = 64
"""The minimum number of powers of the damping factor at which NumPy is faster than scalar arithmetic."""
_PARAMETERS_WITHOUT_SEASON = 6
"""The number of parameters in a non-seasonal Holt-Winters model."""
_PRECISION_BITS = 56
"""The number of significant bits in a float, plus a safety margin."""


_Steps = Iterable[tuple[float, float]]
"""The trend damping factor and the observed value for each time step of a Holt-Winters fit."""


def forecasts(
    plan: SelectPlan, transform: Transform, table: Table, cancelled: Callable[[], bool] = never_cancelled
) -> Table:
    """Forecast ``transform.arg`` values per group, preceded by the fitted values for ``holt_winters_with_fit``.

    Gaps in the input are treated as unknown values. A group has no forecast if it has fewer than two values, or fewer
    than one season of ``transform.second`` values. Raises RequestError if there are too many values, and QueryCancelled
    soon after ``cancelled`` returns True.
    """
    starts = run_starts(table.group)
    lengths = run_lengths(starts, len(table))
    ahead, season = transform.arg, transform.second
    # The model needs evenly spaced values, so calendar buckets are represented by their numbers.
    axis, step = (plan.calendar.locate(table.time)[0], 1) if plan.months else (table.time, plan.interval_ns)
    with_fit = transform.name.endswith("with_fit")
    spans = (axis[starts + lengths - 1] - axis[starts]) // step + 1
    size = int(np.maximum(spans, 0).sum()) + ahead * len(starts)
    if size > MAX_FORECAST_VALUES:
        raise RequestError(
            f"{transform.name}() would have to fit {size} values, but the limit is {MAX_FORECAST_VALUES}; use a "
            "longer interval, a shorter range, or fewer groups"
        )
    sources: list[int] = []
    times: list[int] = []
    forecast_values: list[float] = []
    for start, length in zip(starts.tolist(), lengths.tolist(), strict=True):
        time = axis[start : start + length].tolist()
        values = table.columns["value"].values[start : start + length].astype(np.float64).tolist()
        if length < 2 or (season >= 2 and length < season):
            continue
        series = _resample(time, values, step)
        if len(series) < max(2, season):
            continue
        fit = _best_fit(series, season, ahead, cancelled)
        shown = fit if with_fit else fit[len(series) :]
        first = time[0] if with_fit else time[-1] + step
        for place, value in enumerate(shown):
            at_ns = plan.calendar.start(first + place) if plan.months else first + place * step
            if not math.isnan(value) and at_ns <= MAX_TIME_NS:
                sources.append(start)
                times.append(at_ns)
                forecast_values.append(value)
    rows = table.take(np.array(sources, dtype=np.int64))
    time_ns = np.array(times, dtype=np.int64)
    values_column = Column(FieldType.FLOAT, np.array(forecast_values, dtype=np.float64))
    return Table(rows.groups, rows.series_keys, rows.group, time_ns, time_ns, rows.series, {"value": values_column})


def _round_to_interval(time_ns: int, interval_ns: int) -> int:
    """Round a timestamp to a whole number of intervals. Halves and negative timestamps round toward zero."""
    whole = int(abs(time_ns) // interval_ns) * (-1 if time_ns < 0 else 1)
    return whole + 1 if time_ns - whole * interval_ns > interval_ns // 2 else whole


def _resample(times_ns: list[int], values: list[float], interval_ns: int) -> list[float]:
    """Return one value per interval, using the first value in each interval and NaN for empty intervals."""
    at = _round_to_interval(times_ns[0], interval_ns)
    series = [values[0]]
    if _round_to_interval(times_ns[-1], interval_ns) <= at:
        return series
    for time_ns, value in zip(times_ns[1:], values[1:], strict=True):
        step = _round_to_interval(time_ns, interval_ns)
        if step <= at:
            continue
        series += [math.nan] * (step - at - 1)
        series.append(value)
        at = step
    return series


def _best_fit(series: list[float], season: int, ahead: int, cancelled: Callable[[], bool]) -> list[float]:
    """Return the fitted values followed by the forecasts. Raises QueryCancelled if ``cancelled`` returns True."""
    seasonal = season >= 2
    start = [0.0] * 4 + (_seasonal_start(series, season) if seasonal else _plain_start(series))

    def check() -> None:
        if cancelled():
            raise QueryCancelled("query interrupted")

    least_error, best = math.inf, None
    for alpha in _INITIAL_GUESSES:
        for beta in _INITIAL_GUESSES:
            for gamma in _INITIAL_GUESSES:
                for phi in _INITIAL_GUESSES:
                    start[:4] = [alpha, beta, gamma, phi]
                    error, parameters = minimise_error(series, start, _EPSILON, MAX_STEPS, check)
                    if error < least_error or best is None:
                        least_error, best = error, parameters
    assert best is not None
    return _forecast(best, series[0], len(series) + ahead)


def search(
    series: list[float], start: list[float], epsilon: float, most_steps: int, check: Callable[[], None]
) -> tuple[float, list[float]]:
    """Find the Holt-Winters parameters that fit a series with the smallest squared error.

    This is the Python fallback for the compiled ``minimise_error``.
    """
    rest = series[1:]

    def distance(parameters: list[float], bound: float) -> float:
        """Return the sum of squared errors, stopping early once it reaches ``bound``."""
        check()
        return _fit(parameters, series[0], rest, bound, None)

    return minimise(distance, start, epsilon, most_steps)


try:
    from dsdbd.query.functions.compiled_search import minimise_error
except ImportError:
    minimise_error = search


def _plain_start(series: list[float]) -> list[float]:
    """Return the initial level and trend for a non-seasonal model."""
    trend = 0.0 if math.isnan(series[1]) else _HALF * (series[1] - series[0])
    return [_HALF * series[0], trend]


def _seasonal_start(series: list[float], season: int) -> list[float]:
    """Return the initial level, trend and seasonal factors for a seasonal model."""
    level = trend = 0.0
    for value in series[:season]:
        if not math.isnan(value):
            level += (1 / season) * value
    for early, late in zip(series[:season], series[season:], strict=False):
        if not (math.isnan(early) or math.isnan(late)):
            trend += 1 / (season * season) * (late - early)
    factors = [0.0 if math.isnan(value) else ieee_divide(value, level) for value in series[:season]]
    return [level, trend, *factors]


def _forecast(parameters: list[float], first: float, size: int) -> list[float]:
    """Return ``size`` values predicted by the Holt-Winters model, starting with ``first``.

    ``parameters`` is modified in place, as in ``_fit``.
    """
    fitted = [first]
    _fit(parameters, first, [math.nan] * (size - 1), math.nan, fitted)
    return fitted


def _fit(parameters: list[float], first: float, rest: list[float], bound: float, fitted: list[float] | None) -> float:
    """Run the model and return the sum of squared errors, or infinity if the sum is NaN.

    Args:
        parameters: Alpha, beta, gamma, phi, the level, the trend and any seasonal factors. The first four are clamped
            to [0, 1] in place, and the seasonal factors are updated in place unless the bound is reached.
        first: The first observed value.
        rest: The remaining observed values, with NaN for unknown values.
        bound: The sum at which to stop early, or NaN for no bound.
        fitted: A list to which the fitted values are appended, or None.
    """
    for place in range(4):
        if parameters[place] > 1:
            parameters[place] = 1.0
        elif parameters[place] < 0:
            parameters[place] = 0.0
    damping = _damping(parameters[3], len(rest) + 1)
    fit = _fit_with_season if len(parameters) > _PARAMETERS_WITHOUT_SEASON else _fit_without_season
    total = fit(parameters, first, zip(damping, rest, strict=True), bound, fitted)
    return math.inf if math.isnan(total) else total


def _fit_without_season(
    parameters: list[float], first: float, steps: _Steps, bound: float, fitted: list[float] | None
) -> float:
    alpha, beta, _, phi, level, trend = parameters
    keep, fade = 1 - alpha, (1 - beta) * phi
    fit, error = first, first - first
    total = 0.0 if math.isnan(first) else error * error
    for damped, value in steps:
        new = alpha * fit + keep * (level + phi * trend)
        trend = beta * (new - level) + fade * trend
        level = new
        fit = level + damped * trend
        if fitted is not None:
            fitted.append(fit)
        if value == value:  # not NaN
            error = fit - value
            total += error * error
            if total >= bound:
                break
    return total


def _fit_with_season(
    parameters: list[float], first: float, steps: _Steps, bound: float, fitted: list[float] | None
) -> float:
    alpha, beta, gamma, phi, level, trend = parameters[:6]
    keep, fade, keep_factor = 1 - alpha, (1 - beta) * phi, 1 - gamma
    ring = parameters[6:]
    places = _season_factors(len(ring))
    fit, error = first, first - first
    total = 0.0 if math.isnan(first) else error * error
    for (damped, value), (place, shown) in zip(steps, places, strict=False):
        old = ring[place]
        base = level + phi * trend
        new = alpha * (fit / old if old else ieee_divide(fit, old)) + keep * base
        trend = beta * (new - level) + fade * trend
        factor = gamma * (fit / base if base else ieee_divide(fit, base)) + keep_factor * old
        fit = (new + damped * trend) * ring[shown]
        level = new
        ring[place] = factor
        if fitted is not None:
            fitted.append(fit)
        if value == value:  # not NaN
            error = fit - value
            total += error * error
            if total >= bound:
                return total
    parameters[6:] = ring
    return total


def _season_factors(season: int) -> Iterator[tuple[int, int]]:
    """Return two indices for each Holt-Winters step: the seasonal factor to update and the one to forecast with."""
    return cycle(_season_cycle(season))


@lru_cache(maxsize=16)
def _season_cycle(season: int) -> list[tuple[int, int]]:
    return [((2 * step) % season, (3 * step + 1) % season) for step in range(season)]


def _damping(phi: float, size: int) -> list[float]:
    """Return the ``size`` - 1 cumulative Holt-Winters damping factors: phi, phi + phi, phi + phi + phi², etc."""
    count = size - 2
    distinct = count
    if 0 < phi < 1:
        # Skip powers that are too small to change a floating-point sum of about phi.
        distinct = min(count, 2 + int(_PRECISION_BITS / -math.log2(phi)))
    if distinct > _MIN_VECTOR_POWERS:
        sums: list[float] = np.add.accumulate(np.array([phi, *_powers(phi, distinct)])).tolist()
    else:
        sums = list(accumulate([phi, *_powers(phi, distinct)]))
    return sums + [sums[-1]] * (count - distinct)


def _powers(base: float, count: int) -> list[float]:
    """Return base¹ … baseⁿ, rounded like Go's math.Pow, which uses repeated squaring.

    ``base`` must be in [0, 1] or NaN. Go multiplies mantissas, which rounds identically except for subnormal results.
    """
    if not 0 < base < 1:
        return [base] * count
    if count > _MIN_VECTOR_POWERS:
        return _vector_powers(base, count)
    numbers = [1.0]
    while len(numbers) <= count:
        # Extend to exponents that are one bit longer. The power for the highest bit is multiplied in last.
        numbers += [number * base for number in numbers[: count + 1 - len(numbers)]]
        base *= base
    del numbers[0]
    return numbers


def _vector_powers(base: float, count: int) -> list[float]:
    """Compute ``_powers`` with NumPy, which is faster for many powers."""
    numbers = np.ones(count + 1)
    size = 1
    while size <= count:
        count_added = min(size, count + 1 - size)
        np.multiply(numbers[:count_added], base, out=numbers[size : size + count_added])
        size *= 2
        base *= base
    powers: list[float] = numbers[1:].tolist()
    return powers
