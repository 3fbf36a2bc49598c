"""Parses a column of timestamp strings, inferring the format from the whole column."""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterator
from functools import cached_property
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.readings import Reading
from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import first_of, matches, to_ascii, to_numpy
from dsdb_cli.importing.tables.flags import Setting
from dsdb_cli.importing.tables.rare_layouts import rare_layouts
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.abbreviations import zone_problem
from dsdb_cli.importing.tables.times.date_order import DateOrder, in_order
from dsdb_cli.importing.tables.times.epochs import CALENDAR_UNITS, NUMBER, UNIT_NAMES, epoch_times, split_number
from dsdb_cli.importing.tables.times.format_search import format_choices
from dsdb_cli.importing.tables.times.intervals import Intervals
from dsdb_cli.importing.tables.times.numbers import TimeNumbers
from dsdb_cli.importing.tables.times.parts import Times, captured, times_of_parts
from dsdbd.model.columns import Bools

_ISO = r"^(?:19|20|21)\d\d-\d\d-\d\d(?:[T ]\d\d(?::|$)|$)"
_ZONE_NAME = r"\d(?: ?[AP]M)? ?(?P<zone>[A-Z]{2,3}[TZ])(?: \d{4})?$"
_BELOW_NANOSECOND = r"\d[.,]\d{9}0*[1-9]"
_DIGITS = {"compact": patterns.COMPACT, "year-month": patterns.YEAR_OR_MONTH}
_INTERVALS = "intervals"
FORMAT_NAMES = (*CALENDAR_UNITS, *_DIGITS, _INTERVALS)
"""The values of -time-format that have no directives."""
_SAMPLE_CELLS = 2_000
_MAX_LENGTH_WITHOUT_CHECK = 23
"""A date and time with ten decimal places is longer than this."""


class TimeStrings:
    """Infers the format of a time column and converts its cells.

    Call ``add`` with every block of the column, then check ``problem``, and then call ``convert``.
    """

    def __init__(self, options: TableOptions, precision: str = "", *, is_influx: bool = False) -> None:
        self._options = options
        has_format = options.time_format not in ("", *FORMAT_NAMES)
        self._unit = options.time_format if options.time_format in CALENDAR_UNITS else precision
        self._unit = "" if has_format or options.time_format in _DIGITS else self._unit
        self._detects = options.detects and options.time_format not in _DIGITS
        self._periods = rare_layouts().periods(options.period_ns, options.zone) if options.period_ns else None
        self._sample: Any = None
        self._given_format = patterns.format_pattern(options.time_format) if has_format else ""
        self._numbers = TimeNumbers(self._unit, time.time_ns(), is_influx=is_influx)
        self._dates = DateOrder(time.time_ns())
        self._intervals = Intervals()
        self._zone_problem = ""
        self._counts: Counter[str] = Counter()
        self._examples: dict[str, str] = {}

    def add(self, cells: Any) -> None:
        """Collect evidence about the time format from a block of the column."""
        cells = self._periods.add(cells) if self._periods else cells
        cells = cells.filter(pc.not_equal(cells, ""))
        if not len(cells):
            return
        if self._sample is None:
            self._sample = pc.unique(cells.slice(0, _SAMPLE_CELLS))
            self._examples["first"] = str(cells[0])
        if self._given_format:
            self._counts["dates"] += int(matches(to_ascii(cells), self._given_format).sum())
            self._add_fractions(cells)
            if "<zone>" in self._given_format:
                self._add_zones(to_ascii(cells), self._given_format)
            return
        if self._detects:
            self._intervals.add(cells)
        if (iso := _iso_times(cells)) is not None:
            self._counts["dates"] += len(cells)
            self._counts["local"] += int(iso.is_local.sum())
        else:
            is_number = matches(to_ascii(cells), NUMBER)
            if self._detects or self._unit:
                self._numbers.add(to_ascii(cells.filter(pa.array(is_number))))
            elif self._number_format():
                self._counts["dates"] += int(is_number.sum())
            self._add_dates(pc.unique(cells.filter(pa.array(~is_number))))

    def _add_fractions(self, cells: Any) -> None:
        if pc.max(pc.binary_length(cells)).as_py() > _MAX_LENGTH_WITHOUT_CHECK:
            self._note("truncated", cells, matches(cells, _BELOW_NANOSECOND))

    def _add_dates(self, cells: Any) -> None:
        if not len(cells):
            return
        self._add_fractions(cells)
        self._note("interval", cells, matches(cells, patterns.INTERVAL))
        is_date = patterns.are_dates(cells)
        cells = patterns.simplified(cells.filter(pa.array(is_date)))
        self._counts["dates"] += len(cells)
        self._counts["local"] += len(cells) - int(matches(cells, rf"\d:\d\d.*(?:{patterns.ZONE})$").sum())
        self._add_zones(cells.filter(pa.array(matches(cells, _ZONE_NAME))), _ZONE_NAME)
        self._note("unordered", cells, is_unordered := matches(cells, patterns.UNORDERED))
        if self._options.detects:
            self._dates.add(cells.filter(pa.array(is_unordered)))

    def _add_zones(self, cells: Any, pattern: str) -> None:
        for name in pc.unique(captured(cells, pattern)[0]["zone"]).to_pylist():
            if name.isalpha() and (problem := zone_problem(name, self._options.zone)):
                self._zone_problem = self._zone_problem or problem

    @cached_property
    def _decision(self) -> tuple[str, str]:
        if self._options.dates or self._options.detects:
            return (self._options.dates, "") if self._options.dates else self._dates.decide()
        cell = self._examples.get("unordered", "")
        return "day-first", cell and f'has dates such as "{cell}", so -no-detection needs their order in -dates'

    @property
    def order(self) -> str:
        """The order of dates such as 01/02/26, as a value of -dates."""
        return self._decision[0]

    @property
    def is_month_first(self) -> bool:
        """True if the dates have the month before the day, as in the United States."""
        return bool(self._dates) and self.order == "month-first"

    @property
    def warning(self) -> str:
        """A message about another likely order of the dates, or an empty string."""
        return self._dates.warning

    def _note(self, evidence: str, cells: Any, chosen: Bools) -> None:
        if evidence not in self._examples and chosen.any():
            self._examples[evidence] = first_of(cells, chosen)

    def problem(self) -> str:
        """Return a message that explains why the column cannot be parsed and which flag to use, or an empty string."""
        if self._periods is None:
            return self._date_problem()
        return (self._date_problem() if self._examples else "") or self._periods.problem(self._convert_dates)

    def _date_problem(self) -> str:
        examples, numbers = self._examples, len(self._numbers)
        if "first" not in examples:
            return "has no timestamp in any row"
        if not (self._detects or numbers or self._counts["dates"]):
            return f'starts with "{examples["first"]}", which does not match -time-format or -precision'
        is_unknown = not self._counts["dates"] and (not numbers or self._numbers.are_unexplained)
        if is_unknown and (choices := format_choices(self._sample)):
            fault = "does not match -time-format" if self._given_format else "is not a recognized date"
            return f'starts with "{examples["first"]}", which {fault}. Use {choices}'
        if not numbers and not self._counts["dates"]:
            if self._given_format:
                return f'starts with "{examples["first"]}", which does not match -time-format'
            return (
                f'starts with "{examples["first"]}", which is not a recognized date. Select the column or columns '
                "with -time, or specify the format, as in -time-format '%d.%m.%Y %H:%M'. If the rows lack "
                "the year or the date, add a column with it"
            )
        if self._zone_problem:
            return self._zone_problem
        if numbers > self._counts["dates"]:
            return self._numbers.problem() or self._decision[1]
        return self._decision[1] or self._intervals.problem(self.order)

    def compare(self, reading: Reading) -> str:
        """Record the order of dates with dots. Return a problem if it contradicts an earlier table, or else ""."""
        is_guessed = self.order == "day-first" and self._dates.fit_several_orders
        if not self._dates.have_dots or reading.add_notation(
            self.order[0], is_given=bool(self._options.dates), is_guessed=is_guessed
        ):
            return ""
        start = f'starts with "{self._examples["first"]}"'
        if is_guessed:
            earlier = "month-first" if "m" in reading.shown else "year-first"
            return f"{start}, and an earlier table was {earlier}. Use -dates {earlier} or -dates day-first"
        return (
            f"{start}, but an earlier table was assumed to be day-first. Check the times of any points that it has "
            f"stored, and use -dates {self.order}"
        )

    def _units(self) -> list[str]:
        return self._numbers.units() if self._detects or self._unit else []

    def _number_format(self) -> str:
        if not self._detects:
            return _DIGITS.get(self._options.time_format, "")
        pattern = self._numbers.date_pattern()
        return "" if pattern == patterns.YEAR_OR_MONTH and len(self._numbers) <= self._counts["dates"] else pattern

    @property
    def _has_intervals(self) -> bool:
        return self._options.time_format == _INTERVALS or (self._detects and self._intervals.are_certain)

    def settings(self, zone: str) -> Iterator[Setting]:
        """Yield the flags that select this format."""
        names = [name for name, pattern in _DIGITS.items() if pattern == self._number_format()]
        yield from (Setting("time-format", name) for name in names + [_INTERVALS] * self._has_intervals)
        units = self._units() if len(self._numbers) else ()
        yield from (Setting("precision", unit) for unit in units if unit not in CALENDAR_UNITS)
        if "unordered" in self._examples:
            yield Setting("dates", self.order)
        if zone or self.has_local_times:
            yield Setting("timezone", zone or "UTC")

    @property
    def has_local_times(self) -> bool:
        """True if some timestamps in the column have no time zone."""
        is_formatted = self._given_format or self._number_format() or self._unit in CALENDAR_UNITS
        return bool(self._counts["local"] or is_formatted or self._has_intervals)

    def description(self) -> str:
        """Describe the detected time format for the user."""
        units = self._units()
        if units and len(self._numbers) > self._counts["dates"]:
            names = " or ".join(UNIT_NAMES.get(unit, f"units of {unit}") for unit in units)
            parts = [CALENDAR_UNITS.get(units[0], f"{names} since 1970")]
        else:
            example = first_of(self._sample, self._convert_dates(self._sample).is_valid)
            parts = [f'such as "{example or self._examples["first"]}"']
        if "unordered" in self._examples:
            parts.append(self.order.replace("-", " "))
        if "interval" in self._examples or self._has_intervals or self._periods:
            parts.append("at the start of each interval")
        if cell := self._examples.get("truncated") or self._numbers.truncated:
            parts.append(f'rounded down to whole nanoseconds ("{cell}")')
        return ", ".join(parts)

    def convert(self, cells: Any) -> Times:
        """Convert a block of the column to timestamps."""
        return self._periods.convert(cells, self._convert_dates) if self._periods else self._convert_dates(cells)

    def _convert_dates(self, cells: Any) -> Times:
        if self._has_intervals:
            cells = pc.replace_substring_regex(cells, patterns.INTERVAL_OR_OFFSET, r" \1:\2")
        iso = None if self._given_format else _iso_times(cells)
        return self.convert_with_patterns(cells) if iso is None else iso

    def convert_with_patterns(self, cells: Any) -> Times:
        """Convert a block to timestamps with regular expressions, without the fast path for ISO 8601."""
        encoded = cells.dictionary_encode()
        cells = to_ascii(encoded.dictionary)
        found = Times(np.zeros(len(cells), np.int64), np.zeros(len(cells), np.bool_), np.zeros(len(cells), np.bool_))
        is_number = np.zeros(len(cells), np.bool_) if self._given_format else matches(cells, NUMBER)
        if is_number.any() and (units := self._units()):
            whole, billionths, fits = split_number(cells.filter(pa.array(is_number)))
            found.time_ns[is_number], is_valid = epoch_times(whole, billionths, units)
            found.is_valid[is_number], found.is_local[is_number] = is_valid & fits, units[0] in CALENDAR_UNITS
        elif self._number_format():
            self._match(cells, np.flatnonzero(is_number), [self._number_format()], found)
        formats = [self._given_format] if self._given_format else list(patterns.FORMATS)
        unmatched = self._match(cells, np.flatnonzero(~is_number), formats, found)
        if len(unmatched):
            self._match(patterns.simplified(cells), unmatched, formats, found)
        rows = to_numpy(encoded.indices)
        return Times(*(column[rows] for column in found))

    def _match(self, cells: Any, rows: Any, formats: list[str], found: Times) -> Any:
        """Parse the timestamps of ``rows`` into ``found``, each with the first format that matches it.

        Return the rows that match no format.
        """
        for pattern in formats:
            if not len(rows):
                break
            is_match = matches(cells.take(rows), pattern)
            if is_match.any():
                parts, _ = captured(cells.take(rows[is_match]), pattern)
                parts = in_order(parts, self.order) if pattern == patterns.UNORDERED else parts
                for column, values in zip(found, times_of_parts(parts, self._options.zone), strict=True):
                    column[rows[is_match]] = values
                rows = rows[~is_match]
        return rows


def examined(cells: Any) -> TimeStrings:
    """Return the format that some cells have by themselves, without flags."""
    strings = TimeStrings(TableOptions())
    strings.add(cells)
    return strings


def _iso_times(cells: Any) -> Times | None:
    """Convert a block of ISO 8601 timestamps quickly, or return None if it does not qualify.

    Every cell must be in ISO 8601 format, and either all cells or none must have a UTC offset.
    """
    if not len(cells) or not matches(cells.slice(0, 1), _ISO).all():
        return None
    for zone in (None, "UTC"):
        try:
            cells.slice(0, 1).cast(pa.timestamp("ns", zone))
            time_ns = to_numpy(cells.cast(pa.timestamp("ns", zone)).cast(pa.int64()))
        except pa.ArrowInvalid:
            continue
        return Times(time_ns, np.ones(len(cells), np.bool_), np.full(len(cells), zone is None))
    return None
