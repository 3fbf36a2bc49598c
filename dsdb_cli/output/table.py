"""Formats tables, sizes and durations for `dsdb status`, `dsdb node` and `dsdb demo`."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from itertools import islice
from typing import Any


def padded_rows(rows: Sequence[Sequence[str]]) -> list[list[str]]:
    """Return the rows with each cell padded to the width of its column."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    return [[cell.ljust(width) for cell, width in zip(row, widths, strict=True)] for row in rows]


def table_lines(rows: Sequence[Sequence[str]]) -> list[str]:
    """Return one line per row, with aligned columns separated by two spaces."""
    return [join_cells(row) for row in padded_rows(rows)]


def join_cells(row: Sequence[str]) -> str:
    """Join padded cells into one line."""
    return "  ".join(row).rstrip()


def value_text(value: Any) -> str:
    """Format a JSON value, using ``-`` for a missing or empty value."""
    return "-" if value is None or value == "" else str(value)


def size_text(size_bytes: int) -> str:
    """Format a byte count with a unit, such as ``12.3 MB``."""
    size = float(size_bytes)
    for unit in ("B", "kB", "MB", "GB"):
        if size < 1000:
            return f"{size:.0f} {unit}" if unit == "B" else f"{size:.1f} {unit}"
        size /= 1000
    return f"{size:.1f} TB"


def duration_text(seconds: float) -> str:
    """Format a duration with a unit, such as ``3 min``."""
    if seconds < 90:
        return f"{max(1, round(seconds))} s"
    return f"{round(seconds / 60)} min" if seconds < 5400 else f"{seconds / 3600:.1f} h"


def listed(names: Collection[object], most: int = 10) -> str:
    """Format the first names of a list, such as ``a, b and 3 more``."""
    more = f" and {len(names) - most:,} more" if len(names) > most else ""
    return ", ".join(map(str, islice(names, most))) + more


def counted(number: int, noun: str) -> str:
    """Format a count with its noun, such as ``1 row`` or ``1,200 rows``."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"
