"""Advice for the syntax errors that an unquoted date causes."""

from __future__ import annotations

import re
from typing import Final

DATE_ADVICE: Final = "put a date in single quotes, as in '2020-01-31' or '2020-01-31T12:00:00Z'"
_WRITTEN: Final = r"(?:\d{1,4}[-/.]\w{1,9}[-/.]\d|\d{8}[T ]\d|\d\d?:\d\d)"
_IN_TEXT: Final = re.compile(
    rf"""(?:\btime"?\s*+[<>=]++|\b(?:from|to)\s)[\s(]*+{_WRITTEN}"""
    rf"""|[\s(]{_WRITTEN}[\w:.+ )-]{{0,40}}+[<>=]++\s*+"?time\b""",
    re.IGNORECASE,
)


def syntax_advice(text: str) -> str:
    """Return a suffix for the syntax error of a query that has an unquoted date, or "" for any other query."""
    return f"; {DATE_ADVICE}" if _IN_TEXT.search(text) else ""
