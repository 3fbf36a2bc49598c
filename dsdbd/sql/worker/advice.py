"""Hints for rejected statements that use InfluxQL syntax or omit quotes. This module performs no I/O."""

from __future__ import annotations

import difflib
import re
from collections.abc import Iterable

_COMPARED = re.compile(r"(?:[=<>~]|\blike|\bin\s*\([^()]*+)\s*+$", re.IGNORECASE)
_COLUMN = re.compile(r'Referenced column "([^"]*)" not found')
_INFLUXQL_HINTS = (
    (re.compile(r"\btime\s*\(\s*\d\w++\s*\)", re.IGNORECASE), "To group by time, use time_bucket('5 minutes', time)."),
    (re.compile(r"[=!]~\s*/"), "To match a regular expression, use host ~ 'web.*'; use !~ to negate it."),
    (re.compile(r"[-+]\s*\d+(?:ns|ms|u|µ|s|m|h|d|w)\b"), "Specify durations as INTERVAL '1 hour'."),
    (re.compile(r"^\s*SHOW\s+(?:TAG|FIELD|SERIES|RETENTION)\b", re.IGNORECASE), "DESCRIBE cpu lists tags and fields."),
)  # fmt: skip
"""Patterns for InfluxQL syntax, each with a hint that shows the SQL equivalent."""


def advice(kind: str, message: str, text: str, position: int) -> str:
    """Return a hint for a DuckDB error, or an empty string. ``position`` is the error's position in ``text``."""
    if kind == "Parser":
        return next((advised for word, advised in _INFLUXQL_HINTS if word.search(text)), "")
    column = _COLUMN.match(message)
    if column is not None and position and _COMPARED.search(text[: position - 1]):
        return f"If you meant a string, enclose it in single quotes: '{column[1]}'."
    if message.startswith("Cannot compare values of type TIMESTAMP"):
        return "Specify timestamps in single quotes, such as '2026-12-01', or as now() - INTERVAL '1 hour'."
    return ""


def table_advice(name: str, known: Iterable[str]) -> str:
    """Return a hint that suggests similarly named tables for a table that does not exist."""
    names = {one.lower(): one for one in known}
    close = [f'"{names[one]}"' for one in difflib.get_close_matches(name.lower(), names)]
    return f"Did you mean {' or '.join(close)}?" if close else "SHOW TABLES lists the measurements."
