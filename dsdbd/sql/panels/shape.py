"""Separates the literals that change between the refreshes of a panel from the rest of its text.

The daemon does not parse SQL, so these patterns accept only text whose quotes are unambiguous, and whose WHERE clause
compares names with literals that no function or cast can alter. This module performs no I/O.
"""

from __future__ import annotations

import re
from datetime import UTC, datetime, timedelta
from typing import NamedTuple

MAX_CHARS = 4_096
_FLAGS = re.ASCII | re.IGNORECASE | re.DOTALL
_STRING, _QUOTED = r"'(?>[^']++|'')*+'", r'"[^"]*+"'
_NAME = rf"(?>\w++|{_QUOTED}|\.)++"
_LITERAL = rf"(?:timestamptz\s*+)?{_STRING}(?:::timestamptz\b)?"
_VALUE = rf"(?:{_LITERAL}|now\(\)(?:\s*+-\s*+interval\s*+(?:'[\w ]++'|\d++ \w++))?)"
_TEST = (
    rf"[(\s]*+{_NAME}\s*+(?:(?:[<>!]=|<>|[<>=])\s*+{_VALUE}|between\s++{_VALUE}\s*+and\s++{_VALUE}"
    rf"|(?:not\s++)?in\s*+\(\s*+{_STRING}(?>\s*+,\s*+{_STRING})*+\s*+\))[)\s]*+"
)
_STATEMENT = re.compile(
    rf"""(\s*+select\b(?>(?!where\b)\w++|[^\w'"]++|{_STRING}|{_QUOTED})*+where\b)"""
    rf"({_TEST}(?>and\b{_TEST})*+)((?:group|order|limit)\b.*+|;?\s*+)",
    _FLAGS,
)
_TOKEN = re.compile(rf"({_QUOTED}|\binterval\s*+{_STRING})|({_STRING})", _FLAGS)
_CHANGES_QUOTING = re.compile(r"--|/\*|[$`]")
_TIME = re.compile(
    r"(?:19|2[01])\d\d-\d\d-\d\d"
    r"(?:[T ](?:[01]\d|2[0-3]):\d\d:\d\d(?:\.\d{1,6})?(?:Z|[+-](?:0\d|1[0-4])(?::[0-5]\d)?)?)?",
    re.ASCII,
)
_EPOCH, _MICROSECOND = datetime(1970, 1, 1, tzinfo=UTC), timedelta(microseconds=1)


class Shape(NamedTuple):
    """A statement's text without the strings of its WHERE clause, and those strings in order."""

    text: str
    literals: list[str]


def shape_of(text: str) -> Shape | None:
    """Return the shape of a statement, or None if the statement cannot be a panel."""
    if len(text) > MAX_CHARS or "\\" in text or not (found := _STATEMENT.fullmatch(text)):
        return None
    parts = _TOKEN.split(found[2])
    literals = [one[1:-1].replace("''", "'") for one in parts[2::3] if one]
    parts[2::3] = ["''" if one else "" for one in parts[2::3]]
    fixed = "".join((found[1], *filter(None, parts), found[3]))
    if _CHANGES_QUOTING.search(fixed) or not all(literals) or not "".join(literals).isprintable():
        return None
    return Shape(fixed, literals)


def microseconds(literal: str) -> int | None:
    """Return the time of an ISO 8601 literal that all dialects read alike in a UTC session, or None."""
    try:
        time = datetime.fromisoformat(literal) if _TIME.fullmatch(literal) else None
    except ValueError:
        return None
    return None if time is None else ((time if time.tzinfo else time.replace(tzinfo=UTC)) - _EPOCH) // _MICROSECOND
