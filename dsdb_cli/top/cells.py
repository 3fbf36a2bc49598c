"""Pure functions that fit tables to a terminal by truncating or omitting columns and abbreviating numbers."""

from __future__ import annotations

import unicodedata
from collections.abc import Sequence
from typing import NamedTuple

from dsdb_cli.terminal import shown

Fragment = tuple[str, str]
"""A prompt_toolkit style and the text that it applies to."""
Line = list[Fragment]
TITLE = "bold"
_GAP = "  "


class Column(NamedTuple):
    """A table column.

    ``least`` is the minimum width that the column may be truncated to, or 0 if it is never truncated. The column is
    omitted on screens narrower than ``from_width``.
    """

    title: str
    least: int = 0
    to_right: bool = False
    from_width: int = 0


class Cell(NamedTuple):
    """The text and style of a table cell."""

    text: str
    style: str = ""


def table(columns: Sequence[Column], rows: Sequence[Sequence[Cell]], width: int | None) -> list[Line]:
    """Return the header line and the rows, fitted to ``width``. If ``width`` is None, the width is unlimited."""
    places = [index for index, column in enumerate(columns) if width is None or width >= column.from_width]
    kept = [columns[index] for index in places]
    cells = [[Cell(shown(row[index].text), row[index].style) for index in places] for row in rows]
    widths = [
        max([text_width(column.title), *(text_width(row[index].text) for row in cells)])
        for index, column in enumerate(kept)
    ]
    if width is not None:
        _narrow(widths, kept, width - len(_GAP) * (len(kept) - 1))
    titles = [Cell(column.title, TITLE) for column in kept]
    return [_line(row, kept, widths) for row in (titles, *cells)]


def _narrow(widths: list[int], columns: Sequence[Column], width: int) -> None:
    """Shrink the widest truncatable column repeatedly until all columns fit."""
    while sum(widths) > width:
        able = [index for index, column in enumerate(columns) if column.least and widths[index] > column.least]
        if not able:
            return
        widths[max(able, key=lambda index: widths[index])] -= 1


def _line(row: Sequence[Cell], columns: Sequence[Column], widths: Sequence[int]) -> Line:
    line: Line = []
    for cell, column, width in zip(row, columns, widths, strict=True):
        text = fitted(cell.text, width)
        blanks = " " * (width - text_width(text))
        gap = _GAP if line else ""
        line += (
            [("", gap + blanks), (cell.style, text)] if column.to_right else [("", gap), (cell.style, text + blanks)]
        )
    return line


def side_by_side(left: Sequence[Line], right: Sequence[Line], width: int) -> list[Line]:
    """Place two tables side by side, with the right table starting at screen column ``width``."""
    lines = []
    for index in range(max(len(left), len(right))):
        line = list(left[index]) if index < len(left) else []
        used = sum(text_width(text) for _, text in line)
        lines.append([*line, ("", " " * (width - used)), *(right[index] if index < len(right) else [])])
    return lines


def text_width(text: str) -> int:
    """Return the number of terminal columns that a printable string occupies."""
    if text.isascii():
        return len(text)
    return sum(
        0 if unicodedata.combining(character) else 2 if unicodedata.east_asian_width(character) in "WF" else 1
        for character in text
    )


def fitted(text: str, width: int) -> str:
    """Return the text, truncated with an ellipsis if it is wider than ``width``."""
    if text_width(text) <= width:
        return text
    while text and text_width(text) >= width:
        text = text[: min(len(text) - 1, width)]
    return text + "…" if width > 0 else ""


def number_text(number: float) -> str:
    """Format a number in at most five characters: ``0.4``, ``12``, ``3.4k``, ``120M``."""
    if 0 < number < 0.05:
        return "<0.1"
    if 0 < number < 9.95:
        return f"{number:.1f}"
    for unit in ("", "k", "M", "G"):
        if number < 999.5:
            return f"{number:.1f}{unit}" if unit and number < 9.95 else f"{number:.0f}{unit}"
        number /= 1000
    return f"{number:.0f}T"


def time_text(seconds: float) -> str:
    """Format a duration in at most six characters: ``0.4s``, ``12s``, ``3m05s``, ``2h13m``, ``9d04h``."""
    if seconds < 9.95:
        return f"{seconds:.1f}s"
    whole = round(seconds)
    for unit, name, part, part_name in ((86400, "d", 3600, "h"), (3600, "h", 60, "m"), (60, "m", 1, "s")):
        if whole >= unit:
            return f"{whole // unit}{name}{whole % unit // part:02}{part_name}"
    return f"{whole}s"
