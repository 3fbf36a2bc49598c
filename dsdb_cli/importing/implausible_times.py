"""Detects timestamps that suggest a wrong unit or date format. This module performs no I/O."""

from __future__ import annotations

from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import DAY_NS, format_rfc3339nano

_UNITS_PER_SECOND = {"s": 1, "ms": 10**3, "u": 10**6, "ns": 10**9}
_YEAR_NS = 366 * DAY_NS
_WRONG_UNIT_BEFORE_NS = 31 * DAY_NS
"""Timestamps below this threshold were probably parsed with the wrong unit.

A present-day timestamp falls in January 1970 if it is parsed with a unit that is at least 1,000 times too small.
"""
_EARLIEST_PLAUSIBLE_NS = -220 * _YEAR_NS
MODERN_EPOCHS = {unit: (10**9 * scale, 4 * 10**9 * scale) for unit, scale in _UNITS_PER_SECOND.items()}
"""The numeric range of timestamps between 2001 and 2096, for each time unit."""


def modern_unit(number: int) -> str:
    """Return the time unit that places a numeric timestamp in this century, or an empty string if none does."""
    return next((unit for unit, (low, high) in MODERN_EPOCHS.items() if low <= number < high), "")


def implausible_time(time_ns: Int64s, now_ns: int) -> tuple[int, str] | None:
    """Return the first timestamp that suggests a wrong unit or date format, with a message, or None."""
    if not len(time_ns) or _WRONG_UNIT_BEFORE_NS <= time_ns.min() <= time_ns.max() <= now_ns + _YEAR_NS:
        return None
    early = (time_ns >= 0) & (time_ns < _WRONG_UNIT_BEFORE_NS)
    # A historical series that passes through 1970 also has points in the surrounding years.
    is_historical = ((time_ns > -5 * _YEAR_NS) & (time_ns < 5 * _YEAR_NS) & ~early).any()
    for chosen, reason in (
        (early & ~is_historical, "is in January 1970"),
        (time_ns > now_ns + _YEAR_NS, "is more than a year in the future"),
        (time_ns < _EARLIEST_PLAUSIBLE_NS, "is before 1750"),
    ):
        if chosen.any():
            found = int(time_ns[chosen][0])
            return found, f"the time {format_rfc3339nano(found)} {reason}"
    return None
