"""Parses PostgreSQL's array literals."""

from __future__ import annotations

import re
from collections.abc import Iterator

from dsdbd.text.scanning import match_token

_ELEMENT = re.compile(r'\s*+(?:"((?>[^"\\]++|\\.)*+)"|((?>\s*+(?:[^",{}\\\s]++|\\.))++))\s*+([,}])', re.S | re.A)
_ESCAPE = re.compile(r"\\(.)", re.S)


def array_items(text: str) -> Iterator[str | None]:
    """Yield the elements of a one-dimensional array literal, such as ``{1,NULL,"a b"}``. Raises ValueError."""
    if not text.startswith("{"):
        raise ValueError(text)
    if text[1:].strip() == "}":
        return
    start, delimiter = 1, ","
    while delimiter == ",":
        item = match_token(_ELEMENT, text, start)
        if item is None:
            raise ValueError(text)
        quoted, plain, delimiter = item.groups()
        yield None if plain and plain.upper() == "NULL" else _ESCAPE.sub(r"\1", plain or quoted)
        start = item.end()
    if start != len(text):
        raise ValueError(text)
