"""Converts the values that calamine returns into the strings that a CSV file would contain."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import date, datetime, time, timedelta
from typing import Any

from python_calamine import CellError

from dsdb_cli.importing.tables.workbook.drift import ODS_DURATION
from dsdb_cli.importing.tables.workbook.sheets import DATE, NUMBER, TEXT, UNCALCULATED, SheetRow

Merge = tuple[tuple[int, int], tuple[int, int]]
_KINDS = {float: NUMBER, int: NUMBER, date: DATE, datetime: DATE}
_DAY_ONE = ("1899-12-31", "1900-01-01", "1904-01-02")
"""The dates that the serial number 1 can stand for. Among times of day, it is 24:00."""


def text_rows(
    values: Iterable[list[Any]],
    numbers: Sequence[int],
    merges: Iterable[Merge],
    uncalculated: Mapping[int, Sequence[int]],
) -> Iterator[SheetRow]:
    """Yield the non-empty rows of a sheet whose ``values`` start at A1. A merged label applies to all of its rows."""
    starts = defaultdict(list)
    for (top, left), (bottom, right) in merges:
        if bottom > top and left == right:
            starts[top].append((left, bottom))
    labels: dict[int, tuple[int, Any]] = {}
    for index, row in enumerate(values):
        if row.count("") == len(row) and index not in uncalculated:
            continue
        for column, (bottom, value) in labels.items():
            if index <= bottom:
                row[column] = value
        for column, bottom in sorted(starts.get(index, ())):
            if column < len(row) and (_KINDS.get(type(row[column])) != NUMBER or _is_label(row, column, labels)):
                labels[column] = bottom, row[column]
        cells, kinds = list(map(_text, row)), [_KINDS.get(type(value), TEXT) for value in row]
        for column in uncalculated.get(index, ()):
            cells[column], kinds[column] = "", UNCALCULATED
        yield SheetRow(numbers[index], cells, "".join(kinds))


def corrected(
    values: Iterable[list[Any]], times: Mapping[int, Any], clocks: Sequence[int], rounded: set[tuple[int, int]]
) -> Iterator[list[Any]]:
    """Insert the ``rounded_times``, and restore 24:00 in the columns ``clocks``. The cells ``rounded`` are almost 1."""
    for index, row in enumerate(values):
        for column, value in times.get(index, {}).items():
            row[column] = value.date() if type(value) is datetime and value.time() == time.min else value
        for column in clocks:
            has_wrapped = row[column] == time.min and (index, column) in rounded
            if has_wrapped or str(row[column]).removesuffix(" 00:00:00") in _DAY_ONE:
                row[column] = timedelta(days=1)
        yield row


def _is_label(row: Sequence[Any], column: int, labels: Mapping[int, object]) -> bool:
    """Return whether a merged number labels its rows, as a year does. A merged daily total must be stored only once."""
    return all(left in labels or row[left] == "" for left in range(column))


def _text(value: object) -> str:
    if isinstance(value, float):
        return str(int(value)) if value.is_integer() and abs(value) < 2**63 else repr(value)
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, timedelta):
        hours, rest = divmod(abs(value), timedelta(hours=1))
        return f"{'-' if value.days < 0 else ''}{hours:02}{str(rest)[1:]}"
    if isinstance(value, str) and (duration := ODS_DURATION.fullmatch(value)):
        return duration.expand(r"\1\2:\3:\4")
    return "#N/A" if isinstance(value, CellError) else str(value).strip()
