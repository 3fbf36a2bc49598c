"""Computes timestamps from the year, month, day and other components that a date regular expression captured.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import integers, matches, to_numpy
from dsdb_cli.importing.tables.times.abbreviations import zone_offset_s
from dsdb_cli.importing.tables.times.patterns import MONTHS
from dsdbd.model.columns import Bools, Int64s

_FIRST_SHORT_YEAR = 1950
"""The first year of the 100-year window to which two-digit years are mapped."""


class Times(NamedTuple):
    """Parsed timestamps in nanoseconds, with masks of those that are valid and those that have no time zone."""

    time_ns: Int64s
    is_valid: Bools
    is_local: Bools


def times_of_parts(parts: Mapping[str, Any], zone: str = "") -> Times:
    """Compute timestamps from string arrays of date components, keyed by the group names in ``patterns``.

    ``zone`` is the value of -timezone, which determines the meaning of zone abbreviations.
    """
    count = len(parts["year"])

    def number(name: str, default: int = 0) -> Int64s:
        if name not in parts:
            return np.full(count, default, np.int64)
        return np.where(to_numpy(pc.equal(parts[name], "")), default, integers(parts[name]))

    year, month, day = number("year"), number("month", 1), number("day", 1)
    year = np.where(to_numpy(pc.binary_length(parts["year"])) <= 2, _full_year(year), year)
    if "month_name" in parts:
        month = _by_value(parts["month_name"], _month_number)
    if "quarter" in parts:
        month = 3 * number("quarter") - 2
    months = (year - 1970).astype("M8[Y]").astype("M8[M]") + (month - 1) * np.timedelta64(1, "M")
    day_number = number("day_of_year") if "day_of_year" in parts else day
    days = months.astype("M8[D]") + (day_number - 1) * np.timedelta64(1, "D")
    period = "M8[Y]" if "day_of_year" in parts else "M8[M]"
    is_valid = (month >= 1) & (month <= 12) & (days.astype(period) == months.astype(period))
    if "week" in parts:
        # An ISO week starts on a Monday, and belongs to the year of its Thursday. Day 0 is a Thursday.
        thursdays = days + (-days.astype(np.int64) % 7 + 7 * (number("week") - 1)) * np.timedelta64(1, "D")
        is_valid &= thursdays.astype("M8[Y]") == days.astype("M8[Y]")
        days = thursdays - np.timedelta64(3, "D")
    is_valid &= (year >= 1678) & (year < 2262)
    hour, minute, second = number("hour"), number("minute"), number("second")
    if "half" in parts:
        half = _by_value(parts["half"], lambda text: {"a": 0, "p": 12}.get(text[:1].lower(), -1))
        is_valid &= (half != 0) | (hour <= 12)
        hour = np.where(half < 0, hour, hour % 12 + half)
    # 24:00 is the end of a day.
    is_valid &= ((hour < 24) | ((hour == 24) & (minute + second == 0))) & (minute < 60) & (second < 61)
    seconds = days.astype(np.int64) * 86_400 + hour * 3_600 + minute * 60 + second
    is_local = np.ones(count, np.bool_)
    if "zone" in parts:
        is_local = _by_value(parts["zone"], lambda name: zone_offset_s(name, zone) is None).astype(np.bool_)
        is_valid &= ~(is_local & matches(parts["zone"], "[0-9]"))
        seconds -= _by_value(parts["zone"], lambda name: zone_offset_s(name, zone) or 0)
    time_ns = np.where(is_valid, seconds, 0) * 10**9
    if "fraction" in parts:
        time_ns += integers(pc.utf8_slice_codeunits(pc.utf8_rpad(parts["fraction"], 9, "0"), 0, 9))
    return Times(time_ns, is_valid, is_local)


def captured(cells: Any, pattern: str) -> tuple[dict[str, Any], Bools]:
    """Return the groups that a pattern captures in the matching cells, and a mask of the cells that match."""
    parts = pc.extract_regex(cells, pattern)
    is_match = to_numpy(parts.is_valid())
    parts = parts if is_match.all() else parts.filter(pa.array(is_match))
    return {group.name: parts.field(group.name) for group in parts.type}, is_match


def _full_year(year: Int64s) -> Int64s:
    return (year - _FIRST_SHORT_YEAR) % 100 + _FIRST_SHORT_YEAR


def _month_number(name: str) -> int:
    return next((number for number, names in enumerate(MONTHS, 1) if re.match(names, name.lower())), 0)


def _by_value(cells: Any, convert: Callable[[str], int]) -> Int64s:
    """Apply a function to each cell, calling it once for each distinct value."""
    encoded = cells.dictionary_encode()
    found: Int64s = np.array(list(map(convert, encoded.dictionary.to_pylist())), np.int64)[to_numpy(encoded.indices)]
    return found
