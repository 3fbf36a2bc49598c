"""Recognizes the JSON members that look like timestamps or time zones. This module performs no I/O.

These tests only locate the records. The time column is selected and parsed as for any other table.
"""

from __future__ import annotations

import re
from functools import lru_cache
from typing import Any

import pyarrow as pa

from dsdb_cli.importing.tables.arrays import matches
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.json.columns import DOTNET_DATE, Record, joined_time, leaves, text_of
from dsdb_cli.importing.tables.times.column_names import PART_NAMES, is_time_name, name_word, named_time_columns
from dsdb_cli.importing.tables.times.patterns import format_pattern
from dsdb_cli.importing.tables.times.stated_zone import UTC_CELL, is_zone_name

_NUMBER = re.compile(r"[+\-−]?\d*[.,]?\d*(?:[eE][+-]?\d+)?")
_EPOCH = re.compile(r"-?\d{9,19}(?:\.\d+)?|\d\.\d+[eE]\+?(?:0?9|1\d)|(?:1[89]|20)\d\d[01]\d[0-3]\d")
_YEAR_OR_MONTH = re.compile(r"(?:1[7-9]|2[01])\d\d(?:[01]\d)?")
_NO_DATE = re.compile(r"\d+:|\d+\.\d+\.\d(?!\d)|(?:\d+\.){3}\d+$|[-+\d.]*,[\d.,]*$|\d{8}(?!\d*[T _-]\d{2}[\d:.Z+-]*$)")
"""Matches times of day, versions, IP addresses, grouped numbers and identifiers, which start like dates."""
_WORD = r"(?:^|(?<=[\W_])|(?<=[a-z])(?=[A-Z]))(?i:(?:{})(?:time|date)?)(?![a-z])"
START = re.compile(_WORD.format("start(?:ed|s)?|beg(?:in)?|from"))
END = re.compile(_WORD.format("end(?:ed|s)?|stop|until|till|to|last$"))
LATER_TIME = re.compile(f"{END.pattern}|{_WORD.format('closed|finished|updated|modified')}")
"""Matches keys that are the time only if no other key is. The order of the keys in an object has no meaning."""


def is_date(value: Any) -> bool:
    """Return True for a string that starts with a date and is not a number."""
    text = value.strip() if isinstance(value, str) else ""
    if DOTNET_DATE.fullmatch(text):
        return True
    return 5 < len(text) < 80 and is_value(text) and not _NUMBER.fullmatch(text) and not _NO_DATE.match(text)


def is_moment(value: Any) -> bool:
    """Return True for a date, or for a number that can be a Unix time."""
    return is_date(value) or (isinstance(value, str | int | bytes) and bool(_EPOCH.fullmatch(text_of(value))))


@lru_cache(maxsize=4_096)
def is_period(key: str) -> bool:
    """Return True if the key of an object is a timestamp, a month or a year."""
    return is_moment(key) or bool(_YEAR_OR_MONTH.fullmatch(key))


@lru_cache(maxsize=4_096)
def name_rank(name: str) -> int:
    """Return 2 if a column has a common name of a time column, 1 if the name only suggests a time, and otherwise 0."""
    key = name.rpartition(".")[2]
    is_common = named_time_columns([key]) or name_word(key) in (*PART_NAMES["year"], "t", "dt", "period")
    return 2 if is_common else int(is_time_name(key))


def is_time(name: str, value: Any) -> bool:
    """Return True if a member looks like a timestamp. A number also needs a suitable name."""
    rank, value = name_rank(name), joined_time(value) if type(value) is dict else value
    if rank == 2 and isinstance(value, str | int) and _YEAR_OR_MONTH.fullmatch(str(value)):
        return True
    return is_moment(value) if rank else is_date(value)


def has_format(value: Any, time_format: str) -> bool:
    """Return True for a string that matches the ``strptime`` format of -time-format."""
    is_possible = "%" in time_format and isinstance(value, str) and len(value) < 80
    return is_possible and _matches_format(re.sub("[0-9]", "0", text_of(value)), re.sub("[0-9]", "0", time_format))


@lru_cache(maxsize=4_096)
def _matches_format(text: str, time_format: str) -> bool:
    """Match a text in which all digits are zeros, so that the cache covers every time of the same form."""
    return bool(matches(pa.array([text]), format_pattern(time_format))[0])


def time_keys(record: Record) -> list[str]:
    """Return the columns of a record that can contain its time, in the order in which the detection prefers them."""
    names = [
        name
        for name, value in leaves(record)
        if is_time(name, value) or (name_rank(name) == 2 and (value in (None, "") or ":" in text_of(value)))
    ]
    named = [names[position] for position in named_time_columns(names)] if len(names) > 1 else []
    return named + sorted((name for name in names if name not in named), key=lambda name: not name_rank(name))


def stated_zone(members: Record) -> str:
    """Return the time zone that the members of an object state, or an empty string."""
    zones = []
    for name, value in members.items():
        if is_zone_name(name) and (text := text_of(value)):
            if type(value) is int and 1_800 <= abs(value) < 86_400:
                # A fixed offset takes precedence: Open-Meteo applies it to all rows, also across a clock change.
                return f"{'-' if value < 0 else '+'}{abs(value) // 3_600:02}:{abs(value) // 60 % 60:02}"
            zones.append("UTC" if UTC_CELL.fullmatch(text) else text)
    return max(zones, key=lambda zone: ("/" in zone, zone != "UTC"), default="")
