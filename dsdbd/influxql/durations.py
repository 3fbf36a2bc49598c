"""Parsing and formatting of InfluxQL durations such as ``1h30m``, ``90m`` and ``1w``."""

from __future__ import annotations

import re
from typing import Final

from dsdbd.text.scanning import match_token

UNIT_NS: Final = {
    "ns": 1,
    "u": 1_000,
    "µ": 1_000,
    "ms": 1_000_000,
    "s": 1_000_000_000,
    "m": 60_000_000_000,
    "h": 3_600_000_000_000,
    "d": 86_400_000_000_000,
    "w": 604_800_000_000_000,
}
"""The length of each duration unit in nanoseconds."""
_FORMAT_UNITS = ("w", "d", "h", "m", "s", "ms", "u", "ns")
_PART = re.compile(r"([0-9]+)(ns|ms|[uµsmhdw])")
_MAX_NS = 2**63 - 1
NOMINAL_MONTH_NS: Final = 30 * UNIT_NS["d"]
"""The length of a month in size estimates and plausibility checks. Bucket boundaries never depend on it."""
_MONTHS = re.compile(r"(?:([0-9]{1,19})y)?(?:([0-9]{1,19})mo)?")
_CALENDAR_UNIT = re.compile(r"[0-9](?:mo|y)(?![A-Za-z])")
_MAX_MONTHS = 1_200
MISPLACED_MONTHS: Final = (
    "invalid duration: months and years vary in length, so mo and y are valid only in GROUP BY time(), without a sign, "
    "arithmetic or other units; elsewhere use days, such as 30d or 365d"
)


def parse_duration(text: str) -> int:
    """Parse an unsigned duration with one or more units and return it in nanoseconds.

    Raises:
        ValueError: The string is not a duration or exceeds int64. The message starts as in InfluxDB 1.x.
    """
    total_ns, offset = 0, 0
    while offset < len(text):
        part = match_token(_PART, text, offset)
        if part is None or len(part[1]) > 19 or int(part[1]) > _MAX_NS:
            raise ValueError(MISPLACED_MONTHS if _CALENDAR_UNIT.search(text) else "invalid duration")
        total_ns += int(part[1]) * UNIT_NS[part[2]]
        if total_ns > _MAX_NS:
            raise ValueError(f"overflowed duration {int(part[1])}{part[2]}: choose a smaller duration or INF")
        offset = part.end()
    if not text:
        raise ValueError("invalid duration")
    return total_ns


def format_duration(value_ns: int) -> str:
    """Format a duration in the largest unit that divides it evenly. Zero is formatted as ``0s``."""
    if value_ns == 0:
        return "0s"
    unit = next(unit for unit in _FORMAT_UNITS if value_ns % UNIT_NS[unit] == 0)
    return f"{value_ns // UNIT_NS[unit]}{unit}"


def parse_months(text: str) -> int | None:
    """Return the number of months in a string such as ``3mo``, ``1y`` or ``1y6mo``, or None for any other string.

    Raises ValueError if there are too many months.
    """
    match = _MONTHS.fullmatch(text)
    if match is None or not text:
        return None
    months = 12 * int(match[1] or 0) + int(match[2] or 0)
    if months > _MAX_MONTHS:
        raise ValueError(f"overflowed duration {text}: the maximum is {format_months(_MAX_MONTHS)}")
    return months


def format_months(months: int) -> str:
    """Format a number of months, as years if possible."""
    return f"{months // 12}y" if months and months % 12 == 0 else f"{months}mo"
