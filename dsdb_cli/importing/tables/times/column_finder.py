"""Selects the columns that contain each row's timestamp, based on their names and a sample of their cells."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.source import SourceError
from dsdb_cli.importing.tables.arrays import first_of, integers, matches, to_ascii
from dsdb_cli.importing.tables.names import flag_value
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.column_names import (
    CLOCK_WORD,
    MEASURED_TIME_WORD,
    NUMERIC_CLOCK_WORD,
    PART_NAMES,
    ZONE_NAMES,
    is_time_name,
    name_word,
    named_time_columns,
)
from dsdb_cli.importing.tables.times.columns import MIDNIGHT, ZONED_MIDNIGHT, TimeColumns
from dsdb_cli.importing.tables.times.epochs import NUMBER
from dsdb_cli.importing.tables.times.format_search import format_choices
from dsdb_cli.importing.tables.times.strings import examined
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import DAY_NS

_PART_RANGES = {
    "year": (0, 2261), "month": (1, 12), "day": (1, 31), "day_of_year": (1, 366), "hour": (0, 24), "minute": (0, 59),
    "second": (0, 60), "quarter": (1, 4),
}  # fmt: skip
_DATE_ROLES = ("year", "month", "day", "day_of_year", "quarter")
_CLOCK_STEPS = (5, 10, 15, 30, 60)
_SEARCHED_COLUMNS = 30
_MINUTE_NS = 60 * 10**9
_HAS_CLOCK = r"\d:\d|^\d{10}|\d[T _]\d{4}|[-/.]\d+[T ]\d"
_CLOCK_WITH_WORDS = r"^\D{0,8}\d\d?[:h]\d\d[\d:.]*\D{0,8}$"
_DECIMAL_CLOCK = r"^\d\d?\.(?:[1-9]|\d{2,}[1-9])$"
_SMALL_INTEGER = r"^\d{1,4}(?:\.0+)?$"
_CLOCK_NUMBER = r"^(?:(?:[01]?\d|2[0-4])[0-5]\d[0-5]\d(?:\.\d+)?|\d{0,2}[0-5]?\d)$"
_HAS_ZONE = rf"^\d+(?:\.\d+)?$|\d:\d\d.*(?:{patterns.ZONE})$"
_ZONE_CELL = r"^(?:[A-Z]{2,3}[TZ]|UTC|(?:UTC|GMT)[+-][\d:]+|[+-]\d\d:?\d\d)$"
_POSSIBLE_TIMES = {
    r"^(?:9|[12]\d)\d{8}(?:\d{3}){0,3}(?:\.\d+)?$|^(?:19|20)\d\d(?:[01]\d(?:[0-3]\d)?)?$": "",
    r"^4\d{4}\.\d{5,}$": " -time-format excel",
    r"^(?:1[7-9]|20)\d\d\.\d{2,}$|^(?:1[7-9]|20)\d\d(?:\.[05])?$": " -time-format year",
}


class TimeColumnFinder:
    """Finds the time columns of a table from its column names and its first rows.

    If other rows of the same table could lead to another choice, it raises a SourceError that starts with ``place``.
    """

    def __init__(self, names: Sequence[str], sample: Sequence[Any], unnamed: Sequence[bool], place: str) -> None:
        self._place = place
        self._names = names
        self._words = [name_word(name) for name in names]
        self._unnamed = unnamed
        self._sample = [to_ascii(cells.filter(pc.not_equal(cells, ""))) for cells in sample]
        self._columns = sample
        self._rows = len(sample[0])

    def given(self, positions: Sequence[int], *, has_format: bool) -> TimeColumns:
        """Assign a role, such as date or time of day, to each column that -time lists."""
        for position in positions[1:] if len(positions) == 2 else ():
            cells = self._sample[position]
            if cell := first_of(cells, matches(cells, _DECIMAL_CLOCK)):
                raise SourceError(
                    f'{self._place}: "{cell}" in column {self._names[position]} may be a fraction of a day, a fraction '
                    "of an hour, or hours and minutes. Format the column as a time of day, such as 08:30."
                )
        if has_format or len(positions) == 1:
            return TimeColumns.as_text(positions)
        first, *others = positions
        if self._share(first, _SMALL_INTEGER) > 0.5 and all(self._date_share(other) < 0.5 for other in others):
            if self._share(first, r"^\d$") and not any(self._share(other, r"^\d{4}$") for other in others[:2]):
                raise SourceError(
                    f"{self._place}: the column {self._names[first]} does not contain years. List the year, the month "
                    "and the day in -time, in this order. If the table has no year, add a column with it."
                )
            roles = [role for role in ("day_of_year", "quarter") if self._words[others[0]] in PART_NAMES[role]]
            roles = roles if self._share(others[0], _SMALL_INTEGER) > 0.5 else []
            parts = list(zip(positions, ("year", *(roles or ("month", "day"))), strict=False))
        else:
            # The time of day may be listed before the date.
            date = next((position for position in positions if self._date_share(position) > 0.5), first)
            parts = [(date, "zoned_date" if self._share(date, ZONED_MIDNIGHT) > 0.5 else "date")]
        following = iter(("minute", "second"))
        for position in [position for position in positions if position not in dict(parts)]:
            if self._share(position, f"^(?:{patterns.ZONE})$") > 0.5:
                parts.append((position, "zone"))
            elif role := self._detail_role(position):
                parts.append((position, role))
            elif parts[-1][1] in ("hour", "minute"):
                parts.append((position, next(following)))
            else:
                parts.append((position, self._numeric_clock(position, dict(parts), is_given=True) or "clock"))
        return TimeColumns(tuple(parts))

    def find(self, *, has_format: bool = False) -> TimeColumns | None:
        """Return the columns that make up the timestamp, or None. ``has_format`` means that flags describe it."""
        named = named_time_columns(self._names)
        rest = sorted(
            set(range(len(self._names))) - set(named), key=lambda one: (not is_time_name(self._names[one]), one)
        )
        date = next((position for position in [*named, *rest] if self._has_times(position)), None)
        parts = self._date_parts()
        is_better = date is None or (len(parts) > 2 and not is_time_name(self._names[date]) and date > parts[0][0])
        if not parts or not is_better:
            if date is None:
                date = next((position for position in [*named, *rest] if self._has_years(position)), None)
            if date is None:
                if named and not has_format:
                    self._reject_unknown_pair(named)
                return TimeColumns(((named[0], "date"),)) if named else None
            for sparse in rest[: rest.index(date)] if date in rest else ():
                if self._date_share(sparse) > 0.9 and self._is_sparse(sparse):
                    raise self._doubt(sparse, {"it is the time": [sparse], "it is a field": [date]})
            self._reject_other_date(date, named)
            self._reject_reading(date)
            self._reject_download_time(date)
            parts = [(date, "date")]
        if parts[-1][1] in ("day", "day_of_year") or (parts[-1][1] == "date" and self._is_date_only(parts[0][0])):
            clock = self._clock_parts(dict(parts))
            parts = parts + clock if clock else self._finer_column(parts) or parts
        parts += self._clock_details(parts)
        return TimeColumns((*parts, *self._zone_part(parts)))

    def with_format(self, time_format: str) -> TimeColumns | None:
        """Return the first column that matches the directives of -time-format, or None."""
        for position in range(len(self._names)) if "%" in time_format else ():
            if self._share(position, patterns.format_pattern(time_format)) > 0.9 and not self._is_sparse(position):
                return TimeColumns.as_text([position]) if self._share(position, NUMBER) < 0.5 else None
        return None

    def suggestions(self) -> list[str]:
        """Return flags for the columns whose cells could be times, although they were not recognized."""
        found = []
        for position, cells in enumerate(self._sample[:_SEARCHED_COLUMNS]):
            if self._is_sparse(position):
                if self._date_share(position) > 0.9 or self._share(position, patterns.YEAR_OR_MONTH) > 0.9:
                    found.append(f"-fill-down {flag_value([self._names[position]])}")
            elif self._share(position, NUMBER) < 0.5 or is_time_name(self._names[position]):
                found.append(format_choices(cells, f"{self._time_flag([position])} "))
        for position in range(len(self._names)):
            flags = [more for pattern, more in _POSSIBLE_TIMES.items() if self._share(position, pattern) > 0.9]
            found += [f"{self._time_flag(self._prefixed_date(position) or [position])}{more}" for more in flags[:1]]
        return list(filter(None, found))

    def _reject_unknown_pair(self, named: Sequence[int]) -> None:
        """Raise SourceError if the first of the ``named`` columns forms a time only together with another column."""
        first = named[0]
        is_clock = self._share(first, f"{patterns.CLOCK_ONLY}|{_CLOCK_NUMBER}") > 0.9
        for other in [*named[1:2], *range(first)[-1:]] if is_clock else named[1:2]:
            pair = sorted((first, other))
            flags = self._time_flag(pair)
            if not (is_clock and self._share(other, r"^(?:19|20)\d\d[01]\d[0-3]\d$") > 0.9):
                flags = format_choices(TimeColumns.as_text(pair).cells(self._columns), f"{flags} ")
            if flags:
                raise SourceError(f"{self._place}: the date and time are not recognized. Use {flags}.")

    def _time_flag(self, positions: Iterable[int]) -> str:
        return f"-time {flag_value(self._names[position] for position in positions)}"

    def _doubt(self, position: int, choices: Mapping[str, list[int] | str]) -> SourceError:
        """Return the error for an ambiguous column. Each choice has its time columns or its complete flags."""
        flags = (f"{own if isinstance(own, str) else self._time_flag(own)} if {case}" for case, own in choices.items())
        return SourceError(
            f'{self._place}: the column {self._names[position]}, with cells such as "{self._sample[position][-1]}", '
            f"is ambiguous. Use {', or '.join(flags)}."
        )

    def _reject_other_date(self, date: int, named: Sequence[int]) -> None:
        """Raise SourceError if a column such as "published" has dates, while the column "date" has years or months."""
        for other in named[: named.index(date)] if date in named else named:
            if not CLOCK_WORD.search(self._words[other]) and self._has_years(other):
                raise self._doubt(other, {"it is the time": [other], "it is a field": [date]})

    def _reject_reading(self, date: int) -> None:
        """Raise SourceError if an unnamed column of large numbers rises and falls, while another advances evenly."""
        if not self._unnamed[date] or not {-1, 1} <= set(np.sign(self._steps(date))):
            return
        for other in range(date + 1, len(self._names)):
            steps = set(self._steps(other)) if self._has_times(other) else set()
            if len(steps) == 1 and steps.pop() > 1:
                raise self._doubt(date, {"it is a field": [other], "it is the time": [date]})

    def _reject_download_time(self, date: int) -> None:
        """Raise SourceError if a column's times are within a minute, while another advances by hours or more."""
        others = [one for one, name in enumerate(self._names) if one != date and is_time_name(name)]
        for other in others if self._rows > 2 else ():
            if self._date_share(other) > 0.9 and not self._is_date_only(date):
                own, steps = _times(self._sample[date]), np.diff(_times(self._sample[other]))
                advances = len(steps) > 1 and abs(np.sign(steps[np.abs(steps) >= 60 * _MINUTE_NS]).sum()) > 0.8 * len(
                    steps
                )
                if advances and own.all() and np.ptp(own) < _MINUTE_NS:
                    raise self._doubt(
                        date, {"that is only when the file was exported": [other], "it is the time": [date]}
                    )

    def _steps(self, position: int) -> Any:
        """Return the differences between the consecutive numbers in a column."""
        cells = self._sample[position]
        return np.diff(np.asarray(cells.filter(matches(cells, r"^\d{1,19}(?:\.\d+)?$")).cast(pa.float64())))

    def _finer_column(self, parts: list[tuple[int, str]]) -> list[tuple[int, str]]:
        """Find a column that has the same dates as the time columns ``parts``, but also a time of day.

        Return a list of at most one column.
        """
        dates = TimeColumns(tuple(parts)).cells(self._columns)
        repeats, named = len(pc.unique(dates)) < len(dates), named_time_columns(self._names)
        for position, name in enumerate(self._names):
            is_named = is_time_name(name) and not MEASURED_TIME_WORD.search(self._words[position])
            is_candidate = position not in dict(parts) and is_named
            if is_candidate and self._has_times(position) and not self._is_date_only(position):
                days, moments = _times(dates), _times(self._columns[position])
                if (np.abs(moments - days - DAY_NS // 2) < DAY_NS).mean() > 0.9:
                    if not repeats and position not in named:
                        raise self._doubt(position, {"it is the time": [position], "it is a field": [*dict(parts)]})
                    return [(position, "date")]
        return []

    def _clock_details(self, parts: list[tuple[int, str]]) -> list[tuple[int, str]]:
        """Return the columns that directly follow a time of day and contain its milliseconds or AM/PM."""
        found: list[tuple[int, str]] = []
        start = parts[-1][0] + 1
        for position in range(start, len(self._names)) if parts[-1][1] not in _DATE_ROLES else ():
            if not (role := self._detail_role(position)):
                break
            found.append((position, role))
        return found

    def _detail_role(self, position: int) -> str:
        if self._share(position, r"^[AaPp]\.?[Mm]\.?$") > 0.9:
            return "half"
        is_named = self._words[position] in ("millis", "millisecond", "milliseconds", "msec")
        return "millisecond" if is_named and self._share(position, r"^\d{1,3}$") > 0.9 else ""

    def _share(self, position: int, pattern: str) -> float:
        cells = self._sample[position]
        return float(matches(cells, pattern).mean()) if len(cells) else 0.0

    def _date_share(self, position: int) -> float:
        cells = self._sample[position]
        return float(patterns.are_dates(cells).mean()) if len(cells) else 0.0

    def _is_sparse(self, position: int) -> bool:
        return 2 * len(self._sample[position]) < self._rows

    def _has_times(self, position: int) -> bool:
        """Return True if a column contains dates, or contains epoch numbers and is named like a timestamp."""
        if self._is_sparse(position) and position not in named_time_columns(self._names):
            return False
        if self._share(position, NUMBER) <= 0.5:
            return self._date_share(position) >= 0.5
        is_named = is_time_name(self._names[position]) or self._unnamed[position]
        return is_named and self._share(position, r"^-?\d{9}|^(?:1[7-9]|2[01])\d\d[01]\d[0-3]\d$") > 0.5

    def _has_years(self, position: int) -> bool:
        is_named = is_time_name(self._names[position]) or self._words[position] in PART_NAMES["month"]
        if self._words[position].startswith(("annual", "year")) or (not position and self._words[0].endswith("year")):
            is_named |= set(self._steps(position)) in ({1}, {-1})
        years = self._share(position, patterns.YEAR_OR_MONTH)
        # Headings and footnotes share the first column with the years.
        return is_named and years > 0.5 and years + self._share(position, "[A-Za-z]{3}") > 0.9

    def _is_date_only(self, position: int) -> bool:
        cells = pc.replace_substring_regex(self._sample[position], MIDNIGHT, "")
        return float(matches(cells, _HAS_CLOCK).mean()) < 0.1

    def _part(self, role: str, taken: dict[int, str]) -> list[tuple[int, str]]:
        """Find the first column whose name and values fit a date or time component. Return a list of at most one."""
        low, high = _PART_RANGES[role]
        for position, word in enumerate(self._words):
            if position in taken or word.removesuffix("utc") not in PART_NAMES[role]:
                continue
            if role == "month" and self._share(position, f"^(?i:{'|'.join(patterns.MONTHS)})") > 0.9:
                return [(position, role)]
            if self._share(position, _SMALL_INTEGER) > 0.9:
                numbers = self._small_integers(position)
                if ((numbers >= low) & (numbers <= high)).mean() > 0.9:
                    return [(position, role)]
        return []

    def _small_integers(self, position: int) -> Any:
        cells = self._sample[position]
        return integers(pc.replace_substring_regex(cells.filter(pa.array(matches(cells, _SMALL_INTEGER))), r"\..*", ""))

    def _date_parts(self) -> list[tuple[int, str]]:
        """Return the columns that contain the year and the month, day or quarter as separate values."""
        year = self._part("year", {})
        month = self._part("month", dict(year)) if year else []
        day = self._part("day", dict(year + month)) if month else []
        if not year or day:
            return year + month + day
        finest = self._part("day_of_year", dict(year)) or month or self._part("quarter", dict(year))
        return year + finest if finest else []

    def _clock_parts(self, taken: dict[int, str]) -> list[tuple[int, str]]:
        """Return the time-of-day columns that accompany a date column."""
        last = max(taken)
        others = [position for position in range(len(self._names)) if position not in taken]
        repeats = self._count_dates(taken) < self._rows
        named = named_time_columns(self._names)
        for position in sorted(others, key=lambda one: (one not in named, abs(one - last), one < last)):
            word, is_unnamed = self._words[position], self._unnamed[position]
            if MEASURED_TIME_WORD.search(word):
                continue
            is_near = abs(position - last) == 1 or position + 1 == min(taken)
            is_named = position in named or bool(CLOCK_WORD.search(word)) or (is_near and is_unnamed)
            own = self._prefixed_date(position)
            choices = {
                f"it is the {'year' if own else 'time of day'}": own or [*taken, position],
                "it is a field": [*taken],
            }
            if self._share(position, patterns.CLOCK_ONLY) > 0.8 and (is_named or is_near):
                if repeats or position in named or (is_named and is_near):
                    return [(position, "clock")]
                raise self._doubt(position, choices)
            if is_named and is_near and repeats and self._share(position, _CLOCK_WITH_WORDS) > 0.8:
                return [(position, "clock")]  # An error about an unknown word is better than midnight.
            if word in PART_NAMES["hour"] or (is_unnamed and self._share(position, r"^(?:\d{4}|\d{6})$") < 1):
                continue
            if position in named or NUMERIC_CLOCK_WORD.search(word):
                if role := self._numeric_clock(position, taken):
                    return [(position, role)]
            elif is_named and repeats and (role := self._clock_digits(position)):
                hours, minutes = divmod(self._small_integers(position), 100)
                if is_unnamed and minutes.max() < 60 and np.median(np.diff(60 * hours + minutes)) in _CLOCK_STEPS:
                    return [(position, role)]
                raise self._doubt(position, choices)
        parts = self._part("hour", taken)
        if not parts:
            hours = [position for position in others if self._words[position] in PART_NAMES["hour"]]
            return [(position, role) for position in hours[:1] if (role := self._numeric_clock(position, taken))]
        for role in ("minute", "second"):
            found = self._part(role, taken | dict(parts))
            if not found or found[0][0] != parts[-1][0] + 1:
                break
            parts += found
        return parts

    def _prefixed_date(self, year: int) -> list[int]:
        """Return a column such as "Start Year" with its month and day, as far as every row has them, or else []."""
        if not self._words[year].endswith("year"):
            return []
        found = [year]
        for word in (self._words[year].removesuffix("year") + part for part in ("month", "day")):
            if word not in self._words or len(self._sample[self._words.index(word)]) < len(self._sample[year]):
                break
            found.append(self._words.index(word))
        return found

    def _count_dates(self, date: dict[int, str]) -> int:
        return len(pc.unique(TimeColumns(tuple(date.items())).cells(self._columns)))

    def _clock_digits(self, position: int) -> str:
        """Return ``hhmm`` or ``hhmmss`` if the lengths of a column's numbers show that format, or an empty string."""
        if self._share(position, _CLOCK_NUMBER) <= 0.99:
            return ""
        if "hhmmss" in self._names[position].lower():
            return "hhmmss"
        if self._share(position, r"^\d{5,6}") > 0:
            is_mixed = self._share(position, r"^\d{4}$") > 0 and self._share(position, r"^\d{5}(?:\.|$)") == 0
            return "hhmm" if is_mixed else "hhmmss"
        return (
            "hhmm" if self._share(position, r"^\d{3,4}$") > 0 and self._small_integers(position).max() <= 2400 else ""
        )

    def _numeric_clock(self, position: int, date: dict[int, str], *, is_given: bool = False) -> str:
        """Return the format of a numeric time-of-day column (``hhmm``, ``hhmmss`` or ``hour``), or an empty string."""
        if (role := self._clock_digits(position)) or self._share(position, _CLOCK_NUMBER) <= 0.99:
            return role
        numbers, dates = self._small_integers(position), self._count_dates(date)
        if not is_given and dates == self._rows > 2:
            return ""
        # Without its leading zeros, 00:15 looks like an hour.
        is_hour = self._words[position] in PART_NAMES["hour"] or not numbers.any() or dates > 1
        spans_day = numbers.max() >= 23 and numbers.min() <= 6
        if numbers.max() <= 24 and (is_hour or spans_day or (is_given and (numbers % 5).any())):
            return "hour"
        cells = TimeColumns.as_text(date).cells(self._columns)
        form = patterns.date_format(str(cells[0]), examined(cells).order)
        clocks = (("hours", "%H", 24), ("hours and minutes", "%H%M", 2400), ("seconds as well", "%H%M%S", 240000))
        choices = {
            f"it has {name}": f"{self._time_flag([*date, position])} -time-format '{form} {clock}'"
            for name, clock, largest in clocks
            if numbers.max() <= largest
        }
        raise self._doubt(position, {**choices, "it is a field": [*date]})

    def _zone_part(self, parts: list[tuple[int, str]]) -> list[tuple[int, str]]:
        if parts[-1][1] == "date" and (
            self._share(parts[0][0], _HAS_CLOCK) < 0.1 or self._share(parts[0][0], _HAS_ZONE) > 0
        ):
            return []
        if parts[-1][1] in _DATE_ROLES:
            return []
        found = [
            (position, "zone")
            for position, word in enumerate(self._words)
            if word in ZONE_NAMES and self._share(position, _ZONE_CELL) > 0.9 and position not in dict(parts)
        ]
        return found[:1]


def _times(cells: Any) -> Int64s:
    return examined(cells).convert(cells).time_ns
