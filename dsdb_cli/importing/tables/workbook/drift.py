"""Rounds times to the precision that a workbook shows, because formulas such as "the cell above plus one hour" drift.

This module performs no I/O.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from datetime import date, datetime, time, timedelta
from itertools import accumulate, pairwise
from typing import Any

ODS_DURATION = re.compile(r"(-?)PT(\d\d+)H(\d\d)M(\d\d(?:\.\d+)?)S")
"""calamine leaves the time cells of an ods file in this form if they are negative, or 24:00 or later."""
_SECOND, _DAY = timedelta(seconds=1), timedelta(days=1)
_MAX_STEP = timedelta(milliseconds=5)
"""The most by which a drift grows from row to row. Whole minutes are also off if their number has few decimals."""


def rounded_times(values: Iterable[list[Any]], shown: timedelta) -> dict[int, dict[int, Any]]:
    """Return each date, time of day or duration that changes if it is rounded to ``shown``, by row and column."""
    columns: dict[int, list[tuple[int, Any]]] = defaultdict(list)
    for index, row in enumerate(values if shown else ()):
        for column, value in enumerate(row):
            if type(value) in (date, datetime, time, timedelta):
                columns[column].append((index, value))
            elif type(value) is str and (parts := ODS_DURATION.fullmatch(value)):
                hours, minutes, seconds = (float(parts[1] + part) for part in parts.groups()[1:])
                columns[column].append((index, timedelta(hours=hours, minutes=minutes, seconds=seconds)))
    found: dict[int, dict[int, Any]] = defaultdict(dict)
    for column, cells in columns.items():
        times = [_elapsed(value) for _, value in cells]
        for (index, value), own, whole in zip(cells, times, _rounded(times, shown), strict=True):
            if own != whole and whole <= datetime.max - datetime.min:
                found[index][column] = datetime.min + whole if isinstance(value, date) else whole
    return found


def _rounded(times: list[timedelta], shown: timedelta) -> list[timedelta]:
    """Round a column if its hidden part changes gradually, unlike that of measured times, and no rows would merge."""
    clocks = {one % _DAY for one in times}
    if not any(one.microseconds for one in clocks) or min(clocks) == max(clocks) > _DAY - _SECOND:
        return times  # A constant 23:59:59.999 marks the end of each day.
    # Times of day repeat with another error on each day.
    days = list(accumulate((after < one < _DAY for one, after in pairwise(times)), initial=0))
    for unit in (shown, _SECOND):
        wholes = [(one + unit / 2) // unit * unit for one in times]
        errors = (own - whole for own, whole in zip(times, wholes, strict=True))
        most = _MAX_STEP if any(whole.seconds % 60 for whole in wholes) else _SECOND
        is_gradual = 10 * sum(abs(one - after) >= most for one, after in pairwise(errors)) < len(times)
        if is_gradual and len(set(zip(days, wholes, strict=True))) == len(set(zip(days, times, strict=True))):
            return wholes
    return times


def _elapsed(value: date | time | timedelta) -> timedelta:
    if isinstance(value, time):
        value = datetime.combine(date.min, value)
    return value if isinstance(value, timedelta) else value - type(value).min
