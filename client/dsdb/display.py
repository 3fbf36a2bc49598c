"""Renders a preview of a result, as text for terminals and as HTML for notebooks."""

from __future__ import annotations

import datetime
from html import escape
from typing import Any

from dsdb.curve import curve_of
from dsdb.tables import rows_of

SHOWN_ROWS = 10
_LONGEST_CELL = 40


def text_of(table: Any) -> str:
    """Return the first rows as aligned text, followed by the row count."""
    names, cells = _first_cells(table)
    widths = [max(map(len, column)) for column in zip(names, *cells, strict=True)]
    lines = ["  ".join(text.ljust(width) for text, width in zip(row, widths, strict=True)) for row in (names, *cells)]
    return "\n".join(line.rstrip() for line in (*lines, _size(table)) if line)


def html_of(table: Any) -> str:
    """Return the first rows as an HTML table, below a chart if the rows can be plotted."""
    names, cells = _first_cells(table)
    head = "".join(f"<th>{escape(name)}</th>" for name in names)
    body = "".join("<tr>" + "".join(f"<td>{escape(text)}</td>" for text in row) + "</tr>" for row in cells)
    return f"<div>{curve_of(table)}<table><tr>{head}</tr>{body}</table><small>{_size(table)}</small></div>"


def _first_cells(table: Any) -> tuple[list[str], list[list[str]]]:
    return table.column_names, [
        [_shown(value) for value in row.values()] for row in rows_of(table.slice(0, SHOWN_ROWS))
    ]


def _size(table: Any) -> str:
    return "1 row" if len(table) == 1 else f"{len(table):,} rows"


def _shown(value: object) -> str:
    if value is None:
        return ""
    if isinstance(value, float):
        return f"{value:.6g}"
    if isinstance(value, datetime.datetime) and value.utcoffset() == datetime.timedelta():
        value = value.replace(tzinfo=None)
    text = " ".join(str(value).split())
    return text if len(text) <= _LONGEST_CELL else text[: _LONGEST_CELL - 1] + "…"
