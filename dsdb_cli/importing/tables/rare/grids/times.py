"""Combines the headings of a grid and the labels of a row into times. This module performs no I/O."""

from __future__ import annotations

import re
from calendar import monthrange
from collections.abc import Sequence
from datetime import UTC, datetime, timedelta
from itertools import pairwise
from typing import NamedTuple
from zoneinfo import ZoneInfo

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.rare.grids.header import ROMAN, SLOT_S, GridRow, Header
from dsdb_cli.importing.tables.rare.grids.periods import DAY_S, YEAR_AS_DATE, has_short_year, month_and_day, period
from dsdb_cli.importing.tables.times.zones import fixed_offset_s

_USED_PARTS = {
    "year": ("month and day", "month", "quarter", "day", "clock", "hour"),
    "date": ("day", "clock", "hour"),
    "month": ("year", "day", "clock", "hour"),
    "quarter": ("year",),
}
"""The parts that rows can add to each kind of heading. Other kinds need a date or its parts."""
_RANGES = {"month": range(1, 13), "quarter": range(1, 5), "day": range(1, 32), "hour": range(25)}
_MONTH = re.compile(r"(\d{4})-(\d\d)(?:-01)?")


class Parts(NamedTuple):
    """The parts of a time that are known. ``clock`` is in seconds."""

    date: str = ""
    year: int = 0
    month: int = 0
    day: int = 0
    clock: int = 0


class GridTimes:
    """The times of one grid. The constructor raises SourceError, starting with ``prefix``, if they are ambiguous.

    Attributes:
        labels: The column of each part that the rows provide.
        has_clocks: Whether the times have a time of day, which is added after the dates are parsed.
        columns: The parts that each heading provides.
    """

    def __init__(self, header: Header, options: TableOptions, prefix: str) -> None:
        self._header, self._options, self._prefix = header, options, prefix
        self.labels = self._used_labels()
        self.has_clocks = bool({header.kind, *self.labels} & {"clock", "slot", "hour"})
        self._year = self._given_year()
        self._first_month = self._fiscal_start()
        self.columns = dict(zip(header.periods, self._column_parts(), strict=True))
        first = header.periods[header.start].text
        if has_short_year(first) and not options.time_format:
            raise self.error(f"if {first} is a month and a year, use -time-format '%b{first[-3]}%y'")

    def error(self, message: str) -> SourceError:
        """Return an error about the header."""
        return SourceError(f"{self._prefix}{self._header.row.number}: {message}.")

    def _used_labels(self) -> dict[str, int]:
        header = self._header
        usable = _USED_PARTS.get(header.kind) or (
            *(("date",) if "date" in header.labels else ("year", "month", "day")),
            "clock",
            "hour",
        )
        labels = {part: header.labels[part] for part in usable if part in header.labels}
        if "month" in labels:
            labels.pop("quarter", None)
        elif header.kind == "year":
            labels.pop("day", None)
        if header.kind in ("year", "month") and not {"day", "month and day"} & set(labels):
            labels = {part: own for part, own in labels.items() if part not in ("clock", "hour")}
        for part, own in labels.items():
            if len(own) > 1:
                others = [header.name(columns[0]) for other, columns in labels.items() if other != part]
                flags = " or ".join(f"-time {flag_value([header.name(at), *others])}" for at in own)
                raise self.error(f"several columns can be the {part} of a row. Use {flags}")
        return {part: own[0] for part, own in labels.items()}

    def _given_year(self) -> int:
        header, start = self._header, self._options.unpivot_start
        if not all(header.years.values()):
            raise self.error("the years do not match the headings below them. Put the calendar year above each one")
        if header.kind in ("year", "date") or header.years or header.has_timed_rows:
            return 0
        if not start.isdecimal():
            raise self.error("the table has no year. Give the year of its first month, as in -unpivot-start 2025")
        return int(start)

    def _fiscal_start(self) -> int:
        """Return the first month of a year that continues after December, or else 0."""
        header = self._header
        if header.kind in ("month", "quarter") and not header.years:
            months = [one.number for one in header.periods.values()]
        elif header.kind == "year" or self._year:
            others = [at for at in range(header.start) if at not in self.labels.values()]
            series = [
                row for row in header.sample if all(row.cell(at) in ("", header.sample[0].cell(at)) for at in others)
            ]
            months = [parts.month for row in series if (parts := self.row_parts(row, 0))]
        else:
            return 0
        last = 10 if "quarter" in (header.kind, *self.labels) else 12
        if (last, 1) not in pairwise(dict.fromkeys(months)):
            return 0
        if not self._year and not self._options.unpivot_start.endswith("-year"):
            raise self.error(
                "the months continue after December. Use -unpivot-start same-year if the first month is in the year "
                "that the table states, or -unpivot-start previous-year if January is"
            )
        return months[0]

    def _column_parts(self) -> list[Parts]:
        header = self._header
        numbers = [one.number for one in header.periods.values()]
        match header.kind:
            case "date":
                return [Parts(one.text) for one in header.periods.values()]
            case "year":
                return [Parts(year=number) for number in numbers]
            case "slot":
                start = self._first_slot_s()
                return [Parts(clock=start + index * SLOT_S[len(numbers)]) for index in range(len(numbers))]
            case "clock":
                if (12, 1) in pairwise(number // 3_600 for number in numbers):
                    raise self.error("the times start again after 12:00. Add AM and PM to the headings")
                # Times that start again after midnight are on the next day, unless they are another group of columns.
                wraps = any(later + DAY_S // 2 <= one for one, later in pairwise(numbers))
                clocks = [number + DAY_S * (wraps and number < numbers[0]) for number in numbers]
                clocks[-1] += DAY_S * (wraps and clocks[-1] == clocks[0])
                return [Parts(clock=clock) for clock in clocks]
        years = [header.years.get(position, 0) for position in header.periods]
        return [
            Parts(year=year, day=number) if header.kind == "day" else Parts(year=year, month=number)
            for year, number in zip(years, numbers, strict=True)
        ]

    def _first_slot_s(self) -> int:
        header, given = self._header, period(self._options.unpivot_start)
        if given.kind == "clock":
            return given.number
        if not header.periods[header.start].number:
            return 0
        minutes = SLOT_S[len(header.periods)] // 60
        raise self.error(
            f"the columns are numbered intervals of {minutes} minutes. Give the time of column "
            f"{header.row.cells[header.start]}: -unpivot-start 00:00 for the start of each interval, or "
            f"-unpivot-start {minutes // 60:02}:{minutes % 60:02} for its end"
        )

    def row_parts(self, row: GridRow, last_year: int) -> Parts | None:
        """Return the parts in a row's labels, or None if one is invalid. A year can be stated once for its months."""
        date, numbers = "", {"year": self._year and (last_year or self._year)}
        for part, position in self.labels.items():
            cell = row.cell(position)
            kind, number, text = period(cell)
            if part == "date" and (text or (self._options.time_format and re.search(r"\d", cell))):
                date = cell if self._options.time_format else text
            elif part == "year" and not cell and last_year and len(self.labels) > 1:
                numbers[part] = last_year
            elif kind == "number" and number in _RANGES.get(part, ()):
                numbers[part] = {"quarter": 3 * number - 2, "hour": 3_600 * number}.get(part, number)
            elif part == "year" and YEAR_AS_DATE.fullmatch(text):
                numbers[part] = int(text[:4])
            elif part == "month and day" and (both := month_and_day(cell)):
                numbers["month"], numbers["day"] = both
            elif part == "year" and re.fullmatch(r"\d\d", cell):
                numbers[part] = number + (2000 if number < 50 else 1900)
            elif part == "quarter" and cell in ROMAN[:4]:
                numbers[part] = 3 * ROMAN.index(cell) + 1
            elif kind == part:
                numbers[part] = number
            else:
                return None
        month, clock = numbers.get("month", numbers.get("quarter", 0)), numbers.get("clock", numbers.get("hour", 0))
        return Parts(date, numbers["year"], month, numbers.get("day", 0), clock)

    def date(self, row: Parts, column: Parts) -> str:
        """Return the date of a cell as text, or an empty string if there is no such day."""
        date, day = row.date or column.date, row.day or column.day
        if date and not day:
            return date
        year, month = row.year or column.year, row.month or column.month or 1
        if date:
            if not (found := _MONTH.fullmatch(date)) or int(found[2]) not in _RANGES["month"]:
                return ""
            year, month = int(found[1]), int(found[2])
        if self._first_month:
            year += (month < self._first_month) - (self._options.unpivot_start == "previous-year")
        return "" if day > 28 and day > monthrange(year, month)[1] else f"{year}-{month:02}-{day or 1:02}"

    def on_clock_change(self, row: GridRow, day: datetime, filled: Sequence[int]) -> dict[int, str]:
        """Return the times with a UTC offset that the ``filled`` columns have because the clocks change on ``day``.

        Raises SourceError if the numbered intervals do not fit into the day.
        """
        name, columns = self._options.zone, self.columns
        midnight = day.replace(tzinfo=ZoneInfo(name) if fixed_offset_s(name) is None else UTC)
        if self._header.kind != "slot":
            if midnight.utcoffset() == (midnight + timedelta(days=1)).utcoffset() or self._header.above:
                return {}
            first = {columns[at]: at for at in reversed(filled)}
            twice = {columns[at] for at in filled if first[columns[at]] != at}
            return {
                at: (midnight + timedelta(seconds=parts.clock)).replace(fold=int(first[parts] != at)).isoformat()
                for at in filled
                if (parts := columns[at]) in twice
            }
        first_s = columns[self._header.start].clock
        start_s = 0 if first_s == SLOT_S[len(columns)] else first_s
        start = midnight + timedelta(seconds=start_s)
        day_s = (start + timedelta(days=1)).timestamp() - start.timestamp()
        used_s = columns[filled[-1]].clock - first_s + SLOT_S[len(columns)]
        width_s = len(columns) * SLOT_S[len(columns)]
        if used_s > max(day_s, DAY_S):
            raise SourceError(
                f"{self._prefix}{row.number}: this row has more than 24 hours. Give the time zone in which the clocks "
                "go back on its day, as in -timezone Europe/Berlin. If they do not go back, empty the surplus cells."
            )
        if day_s < DAY_S:
            clocks = (midnight + timedelta(seconds=columns[at].clock - first_s + start_s) for at in filled)
            skips_hour = all(one.utcoffset() == one.replace(fold=1).utcoffset() for one in clocks)
            is_wall_clock = width_s > day_s and (skips_hour or used_s == DAY_S)
        else:
            is_wall_clock = DAY_S in (day_s, width_s)
        if is_wall_clock:
            return {}
        return {
            at: (start.astimezone(UTC) + timedelta(seconds=columns[at].clock - start_s)).isoformat() for at in filled
        }
