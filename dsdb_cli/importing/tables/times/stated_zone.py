"""Finds a time zone that a file specifies in its header, its preamble or its cells. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from functools import lru_cache
from zoneinfo import available_timezones

from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.times.column_names import name_word
from dsdb_cli.importing.tables.times.patterns import ZONE_HOURS
from dsdb_cli.importing.tables.times.zones import fixed_offset_s

_OFFSET = re.compile(r"(?:UTC|GMT) ?([+-]\d{1,2}(?::?\d\d)?)(?!\d)")
_REGION = r"(?:Africa|America|Asia|Atlantic|Australia|Europe|Indian|Pacific|US)/[A-Z][\w/-]+"
_ABBREVIATIONS = "|".join([*(name for name, hours in ZONE_HOURS.items() if hours), "CST", "BST", "IST", "LST"])
_HINT = re.compile(
    rf"{_OFFSET.pattern}|{_REGION}|(?<![A-Za-z])(?:{_ABBREVIATIONS})(?![A-Za-z])"
    r"|(?i:local(?: standard)? ?time|\w{1,20} (?:standard|daylight) time|ortszeit)"
)
_UTC = re.compile(r"(?i)(?<![a-z])(?:utc|gmt)(?![a-z])")
_ZONE_KEY = re.compile(r"(?:timezone(?:name|id)?|^tz(?:id|name)?|zeitzone|(?:utc|gmt|tz|timezone)offset(?:seconds)?)$")
UTC_CELL = re.compile(r"(?i)(?:etc/)?(?:utc|gmt|z)?[+-]?[0:.]*")
_US_ZONES = {"Eastern": "New_York", "Central": "Chicago", "Mountain": "Denver", "Pacific": "Los_Angeles"}


@lru_cache(maxsize=4_096)
def is_zone_name(name: str) -> bool:
    """Return True if a column or a JSON member is named like a time zone or a UTC offset."""
    return bool(_ZONE_KEY.search(name_word(name.rpartition(".")[2])))


def zone_question(zones: Sequence[str]) -> str:
    """Return the message for timestamps without an offset beside the given time zones.

    A zone is not applied automatically, because many services state a station's zone beside times in UTC.
    """
    if len(zones) > 1:
        advice = "import the records of each zone from a separate file"
    elif fixed_offset_s(zones[0]) is not None or zones[0] in available_timezones():
        advice = f"use -timezone {flag_value(zones)}"
    elif city := _US_ZONES.get(zones[0].partition(" Time")[0]):
        advice = f"use -timezone America/{city}"
    else:
        advice = "pass the zone's IANA name or UTC offset to -timezone"
    return (
        f"the timestamp has no UTC offset, and the file states the time zone {' and '.join(zones[:3])}. If the times "
        f"are local, {advice}. Otherwise, use -timezone UTC."
    )


def zone_in_names(names: Iterable[str]) -> str:
    """Return the UTC offset in the name of a time column, as in ``Date Time, GMT-05:00``, or an empty string."""
    offsets = {found[1] for name in names if (found := _OFFSET.search(name)) and fixed_offset_s(found[1])}
    return f"UTC{offsets.pop()}" if len(offsets) == 1 else ""


def zone_warning(names: Sequence[str], preamble: Sequence[str]) -> str:
    """Return a warning if the name of the time column or the lines above the data suggest a zone other than UTC."""
    if names_utc(names):
        return ""
    for text in (*names, *preamble):
        found = _HINT.search(text)
        if found and not (found[1] and fixed_offset_s(found[1]) == 0):
            return f'the file mentions "{found[0]}", but its times are read as UTC. If they are local, use -timezone.'
    return ""


def names_utc(names: Iterable[str]) -> bool:
    """Return whether the name of a time column says that it is in UTC."""
    return any(map(_UTC.search, names))
