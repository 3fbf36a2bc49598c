"""The functions that transform each value of an instant vector separately."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import numpy as np

from dsdbd.promql.reading.runs import Floats

_MAX_DATE_S = 2.0**62


def _round(values: Floats, nearest: Floats | None = None) -> Floats:
    inverse = 1.0 if nearest is None else 1 / nearest
    return np.floor(values * inverse + 0.5) / inverse


def _sign(values: Floats) -> Floats:
    return np.where(values == 0, values, np.sign(values))


def _clamp_min(values: Floats, low: Floats) -> Floats:
    return np.where((values == np.inf) | (low == np.inf), np.inf, np.maximum(values, low))


def _clamp_max(values: Floats, high: Floats) -> Floats:
    return np.where((values == -np.inf) | (high == -np.inf), -np.inf, np.minimum(values, high))


def _of_date(part: Callable[[Any], Any]) -> Callable[[Floats], Floats]:
    """Return a function of Unix timestamps, given a function of NumPy dates in UTC."""

    def compute(seconds: Floats) -> Floats:
        is_date = np.abs(seconds) < _MAX_DATE_S
        dates = np.where(is_date, seconds, 0).astype(np.int64).astype("datetime64[s]")
        return np.where(is_date, part(dates).astype(np.int64), np.nan)

    return compute


def _number(dates: Any, unit: str) -> Any:
    """Return the number of whole units since 1970."""
    return dates.astype(f"datetime64[{unit}]").astype(np.int64)


def _day_within(dates: Any, unit: str) -> Any:
    return _number(dates, "D") - _number(dates.astype(f"datetime64[{unit}]"), "D") + 1


def _days_in_month(dates: Any) -> Any:
    months = dates.astype("datetime64[M]")
    return _number(months + np.timedelta64(1, "M"), "D") - _number(months, "D")


VALUE_FUNCTIONS: dict[str, Callable[..., Floats]] = {
    **{name: getattr(np, name) for name in ("abs", "ceil", "exp", "floor", "log2", "log10", "sqrt")},
    **{name: getattr(np, name) for name in ("cos", "cosh", "sin", "sinh", "tan", "tanh")},
    **{f"a{name}": getattr(np, f"arc{name}") for name in ("cos", "cosh", "sin", "sinh", "tan", "tanh")},
    "clamp": lambda values, low, high: _clamp_min(_clamp_max(values, high), low),
    "clamp_max": _clamp_max,
    "clamp_min": _clamp_min,
    "day_of_month": _of_date(lambda dates: _day_within(dates, "M")),
    "day_of_week": _of_date(lambda dates: (_number(dates, "D") + 4) % 7),
    "day_of_year": _of_date(lambda dates: _day_within(dates, "Y")),
    "days_in_month": _of_date(_days_in_month),
    "deg": lambda values: values * 180 / np.pi,
    "hour": _of_date(lambda dates: _number(dates, "h") % 24),
    "ln": np.log,
    "minute": _of_date(lambda dates: _number(dates, "m") % 60),
    "month": _of_date(lambda dates: _number(dates, "M") % 12 + 1),
    "rad": lambda values: values * np.pi / 180,
    "round": _round,
    "sgn": _sign,
    "year": _of_date(lambda dates: _number(dates, "Y") + 1970),
}
"""Each function takes the matrix of values, followed by its scalar arguments, which have one value per step."""
