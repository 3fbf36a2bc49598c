"""Quotes database and retention policy names in line protocol headings such as ``# CONTEXT-DATABASE: name``.

Whitespace around a name is ignored, so a name that starts or ends with a space is enclosed in double quotes. A name
that already looks like such a quoted name is quoted again. This module performs no I/O.
"""

from __future__ import annotations


def heading_value(name: str) -> str:
    """Return a database or retention policy name for a ``# CONTEXT-…`` line of an export, quoted if necessary."""
    return f'"{name}"' if _has_outer_space(name) else name


def name_in_heading(value: str) -> str:
    """Return the database or retention policy name in a ``# CONTEXT-…`` line, undoing ``heading_value``."""
    return value[1:-1] if value[:1] == value[-1:] == '"' and _has_outer_space(value) else value


def _has_outer_space(name: str) -> bool:
    while len(name) > 1 and name[0] == name[-1] == '"':
        name = name[1:-1]
    return name != name.strip(" ")
