"""Computes the times of a JSON series that states only its start and its step. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from functools import lru_cache
from typing import Any

from dsdb_cli.importing.tables.json.columns import Record, text_of
from dsdb_cli.importing.tables.json.time_keys import END, START, is_moment
from dsdb_cli.importing.tables.times.column_names import name_word

_STEP_KEY = re.compile(
    r"(?:time|sampl(?:e|ing))?(?:step|interval|resolution|granularity|period)(?:time|length|size)?(?:in)?"
    r"(ms|millis|sec|seconds|min|minutes|hours)?"
)
_SERIES_KEY = re.compile(r"(?i)value|data|items|readings|samples|series|points")
_DURATION = re.compile(r"(PT?)?(\d{1,9}(?:\.\d+)?) ?([A-Za-z]*)")
_UNITS: dict[str, timedelta | int] = {
    **dict.fromkeys(("ms", "milli"), timedelta(milliseconds=1)),
    **dict.fromkeys(("s", "sec", "second"), timedelta(seconds=1)),
    **dict.fromkeys(("min", "minute"), timedelta(minutes=1)),
    **dict.fromkeys(("h", "hour"), timedelta(hours=1)),
    **dict.fromkeys(("d", "day"), timedelta(days=1)),
    **dict.fromkeys(("w", "week"), timedelta(weeks=1)),
    **dict.fromkeys(("mo", "month"), 1),
    **dict.fromkeys(("y", "year"), 12),
}
"""The length of each unit. An integer is a number of months."""


@lru_cache(maxsize=4_096)
def _is_step_name(name: str) -> bool:
    """Return True if a member is named like the time between two readings."""
    return bool(_STEP_KEY.fullmatch(name_word(name)))


def has_start_and_step(keys: Collection[str]) -> bool:
    """Return True if an object with these keys can be such a series."""
    return any(map(_is_step_name, keys)) and any(map(START.search, keys))


def is_step_label(name: str, value: Any) -> bool:
    """Return True for a member such as ``"timestep": "1h"``."""
    return _is_step_name(name) and isinstance(value, str) and value[-1:].isalpha() and bool(_DURATION.fullmatch(value))


def stepped_times(series: Record, arrays: Collection[str], count: int) -> tuple[list[str], list[str]] | None:
    """Return the times of arrays of ``count`` readings and the keys that define them, or None if they are uncertain.

    A stated end must be the last time or the one after it. It also decides between the possible units of the step.
    """
    moments = {key: moment for key, member in series.items() if (moment := _moment(member))}
    ends = [key for key in moments if END.search(key)][:1]
    starts = [key for key in moments if START.search(key)]
    key = next(filter(_is_step_name, series), None)
    if key is None or len(starts) != 1:
        return None
    if not any(map(_SERIES_KEY.search, arrays)) and not (ends and count > 2):
        return None  # The array may be a position or a histogram that belongs to one interval.
    found = set()
    steps = _steps(key, text_of(series[key]))
    if not ends and len(steps) > 1 and count > 1:
        is_unix = (
            key.startswith("step") and type(series[key]) is int and re.fullmatch(r"\d{10}", str(series[starts[0]]))
        )
        steps = _steps(key, f"{series[key]}s") if is_unix else []
    for step in steps:
        with suppress(ValueError, OverflowError):
            edges = [_after(moments[starts[0]], step * index) for index in (count - 1, count)]
            if all(moments[end] in edges for end in ends):
                found.add(tuple(_after(moments[starts[0]], step * index) for index in range(count)))
    return ([time.isoformat() for time in found.pop()], starts + ends) if len(found) == 1 else None


def _moment(value: Any) -> datetime | None:
    """Parse ISO 8601, or a Unix time in seconds or milliseconds."""
    text = text_of(value) if is_moment(value) else ""
    if text.isdecimal() and len(text) in (10, 13):
        return datetime.fromtimestamp(0, UTC) + timedelta(milliseconds=int(text.ljust(13, "0")))
    with suppress(ValueError):
        return datetime.fromisoformat(text) if "-" in text else None
    return None


def _steps(key: str, text: str) -> list[timedelta | int]:
    """Return the lengths that a step can have."""
    duration, name = _DURATION.fullmatch(text), _STEP_KEY.fullmatch(name_word(key))
    if not (duration and name and (amount := float(duration[2]))):
        return []
    unit = duration[3] or name[1] or ""
    meanings = {"": list(_UNITS), "m": ["min"], "M": {"P": ["mo"], "PT": ["min"]}.get(duration[1], ["min", "mo"])}
    steps: list[timedelta | int] = []
    for length in {_UNITS.get(one) or _UNITS.get(one.removesuffix("s")) for one in meanings.get(unit, [unit.lower()])}:
        with suppress(OverflowError):
            if isinstance(length, timedelta):
                steps.append(length * amount)
            elif length and amount.is_integer():
                steps.append(length * int(amount))
    return steps


def _after(start: datetime, length: timedelta | int) -> datetime:
    if isinstance(length, timedelta):
        return start + length
    years, month = divmod(start.month - 1 + length, 12)
    return start.replace(year=start.year + years, month=month + 1)
