"""Removes the rounding errors that accumulate in times such as "the cell above plus one hour".

Each addition can be off by 0.3 µs, so the error starts at zero and grows slowly. Measured fractions of a second do not.
This module performs no I/O.
"""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable
from datetime import date, datetime, time, timedelta
from typing import Any

ODS_DURATION = re.compile(r"(-?)PT(\d\d+)H(\d\d)M(\d\d(?:\.\d+)?)S")
"""calamine leaves the time cells of an ods file in this form if they are negative, or 24:00 or later."""
_SECOND, _DAY = timedelta(seconds=1), timedelta(days=1)
_MAX_STEP = timedelta(milliseconds=5)
"""The most by which the error of a cell differs from zero, or from the error of the cell before it."""


def rounded_times(values: Iterable[list[Any]]) -> dict[int, dict[int, Any]]:
    """Return the correct value of each date, time of day or duration that has drifted, by row and column."""
    columns: dict[int, list[tuple[int, Any]]] = defaultdict(list)
    for index, row in enumerate(values):
        for column, value in enumerate(row):
            if type(value) in (date, datetime, time, timedelta):
                columns[column].append((index, value))
            elif type(value) is str and (parts := ODS_DURATION.fullmatch(value)):
                hours, minutes, seconds = (float(parts[1] + part) for part in parts.groups()[1:])
                columns[column].append((index, timedelta(hours=hours, minutes=minutes, seconds=seconds)))
    found: dict[int, dict[int, Any]] = defaultdict(dict)
    for column, cells in columns.items():
        times = [_elapsed(value) for _, value in cells]
        clocks = {one % _DAY for one in times}
        if not any(one.microseconds for one in clocks) or min(clocks) == max(clocks) > _DAY - _SECOND:
            continue  # A constant 23:59:59.999 marks the end of each day.
        for at in _drifted(times) or [~at for at in _drifted(times[::-1])]:
            (index, value), whole = cells[at], _whole(times[at])
            found[index][column] = datetime.min + whole if isinstance(value, date) else whole
    return found


def _drifted(times: list[timedelta]) -> list[int]:
    """Return the positions of the times that have drifted, unless many others have a fraction of a second too."""
    found, drift = [], timedelta()
    inexact = [at for at, own in enumerate(times) if own.microseconds and own < datetime.max - datetime.min - _SECOND]
    for at in inexact:
        own, whole = times[at], _whole(times[at])
        is_alone = all(one == own or _whole(one) != whole for one in times[max(at - 1, 0) : at + 2])
        if is_alone and min(abs(own - whole), abs(own - whole - drift)) <= _MAX_STEP:
            found.append(at)
            drift = own - whole
    return found if 4 * len(found) > 3 * len(inexact) else []


def _elapsed(value: date | time | timedelta) -> timedelta:
    if isinstance(value, time):
        value = datetime.combine(date.min, value)
    return value if isinstance(value, timedelta) else value - type(value).min


def _whole(elapsed: timedelta) -> timedelta:
    return (elapsed + _SECOND / 2) // _SECOND * _SECOND
