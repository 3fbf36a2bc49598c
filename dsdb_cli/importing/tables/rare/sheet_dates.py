"""Handles time columns in which a spreadsheet has converted only some cells. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from datetime import date, datetime
from itertools import islice, pairwise

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.times.patterns import UNORDERED_DATE
from dsdb_cli.importing.tables.workbook.sheets import DATE, NUMBER, Sheet, SheetRow, pack

_SAMPLE_ROWS = 20


def with_true_dates(sheet: Sheet, skipped: int, order: str, prefix: str) -> Sheet:
    """Restore the dates below row ``skipped`` whose day and month a spreadsheet with another date order has exchanged.

    Raises SourceError, with ``prefix`` before a row number, unless ``order`` (-dates) confirms the order of the text.
    """

    def data() -> Iterator[SheetRow]:
        return (row for row in sheet.rows() if row.number > skipped)

    def restored(row: SheetRow) -> SheetRow:
        for at in swapped:
            if row.number > skipped and row.kinds[at] == DATE:
                row.cells[at] = re.sub(r"-(\d\d)-(\d\d)", r"-\2-\1", row.cells[at], count=1)
        return row

    dated = {
        at
        for row in islice(data(), _SAMPLE_ROWS)
        for at, cell in enumerate(row.cells)
        if row.kinds[at] == DATE or re.match(UNORDERED_DATE, cell)
    }
    swapped = {at: found for at in sorted(dated) if (found := _swapped_date(data(), at))}
    for line, cell, own_order in swapped.values():
        if own_order != order:
            raise SourceError(
                f"{prefix}{line}: the day and the month of {cell} seem to be exchanged, because only the days up to 12 "
                f"are date cells. Use -dates {own_order} to restore them. If the date is correct, convert the dates "
                "that are text into date cells."
            )
    return Sheet(sheet.name, pack(map(restored, sheet.rows()))) if swapped else sheet


def _swapped_date(rows: Iterable[SheetRow], column: int) -> tuple[int, str, str] | None:
    """Return the row number and the text of an exchanged date, and the order of the column's text, or None.

    The spreadsheet converts the days up to 12 into dates in other months, and leaves all later days as text.
    """
    orders: dict[int, str] = {}
    days: list[tuple[int, date]] = []
    for row in rows:
        if row.kinds[column] == DATE:
            day = date.fromisoformat(row.cells[column][:10])
            if day.day > 12:
                return None
            if not days or day != days[-1][1]:
                days.append((row.number, day))
        elif text := re.match(UNORDERED_DATE, row.cells[column]):
            first, second = int(text["a"]), int(text["b"])
            if max(first, second) <= 12:
                return None
            orders[min(first, second)] = "day-first" if first > 12 else "month-first"
    if sum((one.month != two.month) - (one.day != two.day) for (_, one), (_, two) in pairwise(days)) <= 0:
        return None
    wrong = ((line, str(day), orders[day.day]) for line, day in days if day.day in orders and day.day != day.month)
    return next(wrong, None)


def in_format(cell: str, kind: str, time_format: str) -> str:
    """Write a date or a number as -time-format describes the column, unless that would change the time."""
    if kind == NUMBER and time_format == "%Y.%m":
        return cell.ljust(7, "0")  # As a number, October 2026 is 2026.1.
    if kind == DATE:
        moment = datetime.fromisoformat(cell)
        with suppress(ValueError):
            if datetime.strptime(text := moment.strftime(time_format), time_format) == moment:
                return text
    return cell
