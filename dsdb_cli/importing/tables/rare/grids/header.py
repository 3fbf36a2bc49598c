"""Recognizes the header of a grid, and finds the parts of the time in it. This module performs no I/O."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import NamedTuple

import pyarrow as pa

from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.cells.layout import is_value
from dsdb_cli.importing.tables.names import find_columns
from dsdb_cli.importing.tables.rare.grids.periods import (
    YEAR_AS_DATE,
    Period,
    has_short_year,
    is_total,
    month_and_day,
    period,
)
from dsdb_cli.importing.tables.times.column_names import PART_NAMES, is_time_name, name_word
from dsdb_cli.importing.tables.times.patterns import are_dates

_SHORT_DAYS = {23: 3_600, 46: 1_800, 92: 900}
SLOT_S = _SHORT_DAYS | {24: 3_600, 25: 3_600, 48: 1_800, 50: 1_800, 96: 900, 100: 900, 144: 600, 288: 300}
"""The interval for each number of numbered columns. A day has 23 or 25 hours when the clocks change."""
ROMAN = ("I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII")


class GridRow(NamedTuple):
    """A non-empty row of trimmed cells. ``typed`` and ``share`` have the same meaning as in a block."""

    number: int
    cells: list[str]
    typed: Sequence[bool] = ()
    share: float = 0.0

    def cell(self, position: int) -> str:
        """Return a cell, or an empty string if the row is too short."""
        return self.cells[position] if position < len(self.cells) else ""

    def has_values(self, start: int) -> bool:
        """Return whether a cell from column ``start`` on begins like a number."""
        return any(re.match(r"\W{0,3}\d", cell) for cell in self.cells[start:])


@dataclass(slots=True)
class Header:
    """The header of one grid.

    Attributes:
        row: The row of headings.
        kind: What the headings are: a kind of period other than ``number``, or ``day``, or ``slot`` for the numbered
            intervals of a day.
        periods: The period of each column that has one.
        years: The year of each column, if the header states it separately.
        labels: For each part of the time that the rows provide, the columns that can contain it.
        above: The row above the headings, if it has years or groups of columns.
        below: The row below the headings, if it is a part of the header.
        sample: The first data rows.
    """

    row: GridRow
    kind: str
    periods: dict[int, Period]
    years: dict[int, int] = field(default_factory=dict)
    labels: dict[str, list[int]] = field(default_factory=dict)
    above: GridRow | None = None
    below: GridRow | None = None
    sample: Sequence[GridRow] = ()

    @property
    def start(self) -> int:
        """The first column that has a period."""
        return next(iter(self.periods))

    @property
    def has_timed_rows(self) -> bool:
        """Whether each row has a year or a date, so that the table can also be imported as it is."""
        return "year" in self.labels or "date" in self.labels

    def name(self, position: int) -> str:
        """Return the name of a column without a period, or an empty string."""
        rows = (self.below, self.row, self.above) if position < self.start else (self.row, self.below, self.above)
        names = (row.cell(position) for row in rows if row)
        return " ".join(next((name for name in names if name and period(name).kind != "year"), "").split())


def headings(row: GridRow) -> tuple[str, dict[int, Period]]:
    """Return the kind of the periods that a row consists of and their columns, or an empty string if it has others."""
    found = {position: period(cell) for position, cell in enumerate(row.cells) if cell}
    if set(ROMAN[:4]) <= set(row.cells):
        kind, step = ("month", 1) if "V" in row.cells else ("quarter", 3)
        found |= {at: Period(kind, step * ROMAN.index(row.cells[at]) + 1) for at in found if row.cells[at] in ROMAN}
    counts = Counter(one.kind for one in found.values() if one.kind)
    kind = max(counts, key=lambda one: (counts[one], one != "year"), default="")
    own = {position: one for position, one in found.items() if one.kind == kind}
    if kind == "date" and any(re.fullmatch(r"\d{4}-\d\d", one.text) for one in own.values()):
        own = {position: one for position, one in own.items() if "Q" not in one.text}
    start = min(own, default=0)
    others = {row.cells[position] for position in found if position > start and position not in own}
    if kind == "month" and len(set(own.values())) == 1 < len(own) and others:
        return "", {}  # "Out" is October in Portuguese.
    has_numbers = any(is_value(cell) and period(cell).kind in ("", "number") for cell in others)
    if not kind or has_numbers or sum(not is_total(cell) for cell in others) > len(own) + 2 * (len(own) > 11):
        return "", {}
    return kind, own


def header_of(
    above: GridRow | None, row: GridRow, following: Sequence[GridRow], options: TableOptions
) -> Header | None:
    """Return the header whose headings are in ``row``, or None if that row does not start a grid."""
    kind, periods = headings(row)
    if not kind or not following or len(periods) < (1 if options.header == row.number else 2):
        return None
    header = Header(row, kind, periods)
    start, first = header.start, following[0]
    if any(is_value(cell) and (period(cell).kind != "year" or kind == "date") for cell in row.cells[:start]):
        return None
    if kind == "year" and divides_years(row, first):
        return None
    header.sample = [one for one in following if one.has_values(start) and one.cells != row.cells]
    if above and above.number + 1 == row.number and any(above.cells[max(1, start) :]):
        header.above = above
    if not first.has_values(start) and 2 * sum(first.cell(at)[:1].isalpha() for at in periods) > len(periods):
        has_gaps = any(cell and not row.cell(at) for at, cell in enumerate(first.cells) if at > start)
        if (
            has_gaps
            or first.cells[:start] in (row.cells[:start], [""] * start)
            or len({*periods.values()}) < len(periods)
        ):
            header.below = first
    header.labels = _time_labels(header, options)
    if kind in ("month", "quarter", "number") and not header.has_timed_rows:
        header.years = _years(above, header)
    if kind == "number":
        _interpret_numbers(header)
    return header if header.sample and _is_plausible(header, following, options) else None


def spread(row: GridRow, start: int, width: int) -> dict[int, str]:
    """Return the cells from column ``start`` on. An empty cell continues the previous one, as if they were merged."""
    cells: dict[int, str] = {}
    for position in range(start, width):
        cells[position] = row.cell(position) or cells.get(position - 1, "")
    return cells


def divides_years(years: GridRow, row: GridRow) -> bool:
    """Return whether ``row`` has the months or quarters of the ``years`` above it."""
    kind, periods = headings(row)
    is_numbered = kind == "number" and 2 * len({years.cell(at) for at in periods}) < len(periods)
    return kind in ("month", "quarter") or (is_numbered and _are_counted([one.number for one in periods.values()]))


def _are_counted(numbers: Sequence[int]) -> bool:
    return all(later in (one + 1, 1) and later != one for one, later in pairwise(numbers))


def _years(above: GridRow | None, header: Header) -> dict[int, int]:
    """Return the year of each column from the row above the headings, or from a label to their left."""
    for row in filter(None, (header.row._replace(cells=header.row.cells[: header.start]), above)):
        years = {at: period(cell).number for at, cell in enumerate(row.cells) if period(cell).kind == "year"}
        if not years or (row is above and len(years) == 1 and row.cell(0).endswith(":")):
            continue
        if years.keys() >= header.periods.keys():
            return years
        runs = [[header.start]]
        for one, later in pairwise(header.periods):
            if header.periods[later].number <= header.periods[one].number:
                runs.append([])
            runs[-1].append(later)
        # A year can be above any of its months. If its months wrap around, it is not a calendar year.
        found: dict[int, int] = {}
        for run, end in zip(runs, [-1, *(run[-1] for run in runs)], strict=False):
            own = {year for at, year in years.items() if run[0] <= at <= run[-1]}
            own = own or {year for at, year in years.items() if end < at < run[0]}
            found |= dict.fromkeys(run, own.pop() if len(own) == 1 else 0)
        return found
    return {}


def _time_labels(header: Header, options: TableOptions) -> dict[str, list[int]]:
    names = [header.name(position) for position in range(header.start)]
    labels: dict[str, list[int]] = {}
    for position in find_columns(names, options.time.split(","))[0] if options.time else range(header.start):
        cells = [cell for row in header.sample if (cell := row.cell(position)) and not is_total(cell)]
        kinds = Counter(period(cell).kind for cell in cells)
        kind, word = (
            next((one for one in kinds if one and 2 * kinds[one] >= len(cells)), ""),
            name_word(names[position]),
        )
        if header.kind == "year" and 2 * sum(bool(month_and_day(cell)) for cell in cells) > len(cells):
            kind = "month and day"
        elif header.kind == "year" and set(cells) == set(ROMAN[:4]):
            kind = "quarter"
        elif word in PART_NAMES["year"] and header.kind not in ("year", "date") and cells and cells[0].isdecimal():
            kind = "year"
        elif kind == "number":
            kind = next((part for part in ("month", "quarter", "day", "hour") if word in PART_NAMES[part]), "")
            if (
                not kind
                and position - 1 in labels.get("year", ())
                and {period(cell).number for cell in cells} == set(range(1, 13))
            ):
                kind = "month" if header.kind == "number" and len(header.periods) == 31 else ""
            kind = kind or (
                "day" if not word and header.kind == "month" and "31" in cells and "32" not in cells else ""
            )
        elif kind == "date" and header.kind == "month" and all(map(YEAR_AS_DATE.fullmatch, cells)):
            kind = "year"
        elif not kind and options.time and options.time_format:
            kind = "date"
        if kind:
            labels.setdefault(kind, []).append(position)
    return {kind: [at for at in own if is_time_name(names[at])] or own for kind, own in labels.items()}


def _interpret_numbers(header: Header) -> None:
    """Replace the kind ``number`` with the part of the time that follows the finest part in the rows."""
    numbers, labels = [one.number for one in header.periods.values()], header.labels
    if not _are_counted(numbers) or not (header.years or (numbers[0] <= 1 and len(set(numbers)) == len(numbers))):
        return
    dates = [period(row.cell(at)).text for at in labels.get("date", [])[:1] for row in header.sample]
    has_months = any(re.fullmatch(r"\d{4}-\d\d(?:-01)?", date) for date in dates)
    if min(numbers) and 28 <= max(numbers) <= 31 and "day" not in labels and ("month" in labels or has_months):
        header.kind = "day"
    elif "date" in labels or ("day" in labels and "month" in labels):
        header.kind = "slot" if len(numbers) in SLOT_S else "number"
    elif min(numbers) and ("year" in labels or header.years) and max(numbers) == 12:
        header.kind = "month"
    elif min(numbers) and header.years and max(numbers) == 4 and len(numbers) > 4:
        header.kind = "quarter"
        header.periods = {at: Period("quarter", 3 * one.number - 2) for at, one in header.periods.items()}


def _is_plausible(header: Header, following: Sequence[GridRow], options: TableOptions) -> bool:
    """Return whether the headings and the labels form a time, and the row is not metadata or an ordinary data row."""
    kind, parts, count = header.kind, set(header.labels), len(header.periods)
    cells = [cell for row in header.sample[:10] for at in list(header.periods)[:50] if (cell := row.cell(at))]
    if kind == "number" or 3 * sum(period(cell).kind == "date" for cell in cells) > len(cells):
        return False
    if kind in ("clock", "slot"):
        is_usual = count > 2 and (kind == "clock" or count not in _SHORT_DAYS)
        has_date = "date" in parts or parts >= {"year", "month", "day"}
        return has_date and not parts & {"clock", "hour"} and (is_usual or bool(options.unpivot))
    if kind in ("month", "quarter"):
        return not parts & {"date", "month", "quarter"} and (count > 3 or bool(options.unpivot or header.years))
    if kind == "day":
        return True
    if options.unpivot and (count > 3 or options.header):
        header.labels = {part: own for part, own in header.labels.items() if part not in ("year", "date")}
    elif header.has_timed_rows or _may_be_values(header, options):
        return False
    return not any(is_time_name(row.cell(at)) for row in following[:10] for at in list(header.periods)[:3])


def _may_be_values(header: Header, options: TableOptions) -> bool:
    """Return whether a row of years or dates is more likely to be metadata or a row of an ordinary table."""
    date, start = header.periods[header.start].text, header.start
    if date and not (options.time_format or has_short_year(date) or are_dates(pa.array([date])).all()):
        return True
    if len(header.periods) > 3:
        return any(period(cell).kind == "date" for cell in header.row.cells) and header.kind == "year"
    above = {header.above.cell(at) for at in header.periods} - {""} if header.above else ()
    has_dates = any(period(cell).kind == "date" for cell in header.sample[0].cells[start:])
    return has_dates or (not options.unpivot and (not start or len(above) > 1))
