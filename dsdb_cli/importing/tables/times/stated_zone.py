"""Finds a time zone that a file specifies in its header or preamble. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence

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


def zone_in_names(names: Iterable[str]) -> str:
    """Return the UTC offset in the name of a time column, as in ``Date Time, GMT-05:00``, or an empty string."""
    offsets = {found[1] for name in names if (found := _OFFSET.search(name)) and fixed_offset_s(found[1])}
    return f"UTC{offsets.pop()}" if len(offsets) == 1 else ""


def zone_warning(names: Sequence[str], preamble: Sequence[str]) -> str:
    """Return a warning if the name of the time column or the lines above the data suggest a zone other than UTC."""
    if any(map(_UTC.search, names)):
        return ""
    for text in (*names, *preamble):
        found = _HINT.search(text)
        if found and not (found[1] and fixed_offset_s(found[1]) == 0):
            return f'the file mentions "{found[0]}", but its times are read as UTC. If they are local, use -timezone.'
    return ""
