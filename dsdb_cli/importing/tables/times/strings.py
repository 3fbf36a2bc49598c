"""Parses a column of timestamp strings, inferring the format from the whole column."""

from __future__ import annotations

from collections import Counter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.table_options import TableOptions
from dsdb_cli.importing.tables.arrays import first_of, integers, matches, to_ascii, to_numpy
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.epochs import EXCEL, NUMBER, UNIT_NAMES, Magnitudes, epoch_times, split_number
from dsdb_cli.importing.tables.times.parts import Times, captured, times_of_parts, zone_offset_s
from dsdbd.model.columns import Bools, Int64s

_ORDERS = {
    "day-first": {"day": "a", "month": "b", "year": "c"},
    "month-first": {"month": "a", "day": "b", "year": "c"},
    "year-first": {"year": "a", "month": "b", "day": "c"},
}
_ISO = r"^(?:19|20|21)\d\d-\d\d-\d\d(?:[T ]\d\d(?::|$)|$)"
_ZONE_NAME = r"\d(?: ?[AP]M)? ?(?P<zone>[A-Z]{2,3}[TZ])(?: \d{4})?$"
_MAX_STEP_NS = 3 * 3_600 * 10**9
_MIN_UNAMBIGUOUS_ROWS = 25
"""The minimum number of rows needed to distinguish YYYYMMDDHH dates from epoch seconds.

This many consecutive epoch seconds cannot all end in a valid hour.
"""


class TimeStrings:
    """Infers the format of a time column and converts its cells.

    Call ``add`` with every block of the column, then check ``problem``, and then call ``convert``.
    """

    def __init__(self, options: TableOptions, precision: str = "", *, is_influx: bool = False) -> None:
        self._options = options
        self._unit = EXCEL if options.time_format == EXCEL else "" if options.time_format else precision
        has_format = options.time_format not in ("", EXCEL)
        self._given_format = patterns.format_pattern(options.time_format) if has_format else ""
        self._is_influx = is_influx
        self._magnitudes = Magnitudes()
        self._counts: Counter[str] = Counter()
        self._examples: dict[str, str] = {}
        self._ends: set[int] = set()
        self._prefixes: set[float] = set()
        self._dates: set[tuple[int, int, int]] = set()

    def add(self, cells: Any) -> None:
        """Collect evidence about the time format from a block of the column."""
        cells = cells.filter(pc.not_equal(cells, ""))
        if not len(cells):
            return
        self._examples.setdefault("first", str(cells[0]))
        self._add_intervals(cells)
        if self._given_format:
            self._counts["dates"] += int(matches(to_ascii(cells), self._given_format).sum())
        elif (iso := _iso_times(cells)) is not None:
            self._counts["dates"] += len(cells)
            self._counts["local"] += int(iso.is_local.sum())
        else:
            is_number = matches(to_ascii(cells), NUMBER)
            self._add_numbers(to_ascii(cells.filter(pa.array(is_number))))
            self._add_dates(pc.unique(cells.filter(pa.array(~is_number))))

    def _add_intervals(self, cells: Any) -> None:
        """Collect evidence on whether values such as "09:00-10:00" are intervals or times with a UTC offset."""
        if self._given_format or not matches(cells.slice(0, 1), patterns.INTERVAL_OR_OFFSET).all():
            return
        parts, _ = captured(cells, patterns.INTERVAL_OR_OFFSET)
        start, end = (60 * integers(parts[f"{side}hour"]) + integers(parts[f"{side}minute"]) for side in ("", "end_"))
        self._ends.update(np.unique(end).tolist())
        self._counts["short intervals"] += int(((end - start - 1) % 1_440 < 120).sum())
        self._counts["possible intervals"] += len(end)

    def _has_intervals(self) -> bool:
        return len(self._ends) > 1 and 2 * self._counts["short intervals"] > self._counts["possible intervals"]

    def _add_numbers(self, cells: Any) -> None:
        if not len(cells):
            return
        numbers = to_numpy(pc.replace_substring(cells, ",", ".").cast(pa.float64()))
        self._magnitudes.add(numbers)
        if self._unit:
            return
        self._prefixes.update(np.unique(numbers[(numbers >= 10**5) & (numbers < 10**6)] // 100).tolist())
        self._counts["years"] += int(matches(cells, patterns.YEAR_OR_MONTH).sum())
        for name, pattern in (("compact", patterns.COMPACT), ("short year", patterns.COMPACT_WITH_SHORT_YEAR)):
            own = cells.filter(pa.array(matches(cells, pattern) & _has_date_length(cells)))
            if len(own):
                is_valid = times_of_parts(captured(own, pattern)[0]).is_valid
                self._counts[name] += int(is_valid.sum())
                self._note(f"modern {name}", own, is_valid & matches(own, "^(?:19|20)"))

    def _add_dates(self, cells: Any) -> None:
        if not len(cells):
            return
        self._note("interval", cells, matches(cells, patterns.INTERVAL))
        is_date = patterns.are_dates(cells)
        cells = patterns.simplified(cells.filter(pa.array(is_date)))
        self._counts["dates"] += len(cells)
        self._counts["local"] += len(cells) - int(matches(cells, rf"\d:\d\d.*(?:{patterns.ZONE})$").sum())
        named = cells.filter(pa.array(matches(cells, _ZONE_NAME)))
        for zone in pc.unique(captured(named, _ZONE_NAME)[0]["zone"]).to_pylist():
            if zone_offset_s(zone) is None:
                self._examples.setdefault("unknown zone", zone)
        self._add_order(cells.filter(pa.array(matches(cells, patterns.UNORDERED))))

    def _add_order(self, cells: Any) -> None:
        """Collect evidence about the order of day, month and year."""
        if not len(cells):
            return
        # The first characters contain the date, and have far fewer distinct values than the cells.
        starts = pc.utf8_slice_codeunits(cells, 0, 12).dictionary_encode()
        parts, _ = captured(starts.dictionary, patterns.UNORDERED_DATE)
        rows = to_numpy(starts.indices)
        a, b, c = (integers(parts[name])[rows] for name in "abc")
        is_short = to_numpy(pc.binary_length(parts["c"]))[rows] == 2
        has_dots = to_numpy(pc.equal(parts["separator"], "."))[rows]
        self._note("unordered", cells, np.ones(len(cells), np.bool_))
        self._note("day-first", cells, a > 12)
        self._note("month-first", cells, b > 12)
        self._note("ambiguous", cells, (a != b) & ~has_dots)
        self._note("not year-first", cells, ~is_short | (b > 12) | (c > 31) | (c == 0))
        self._note("year-first", cells, is_short & ((a > 31) | (a == 0)))
        self._counts["first changes"] += int(np.count_nonzero(np.diff(a)))
        self._counts["last changes"] += int(np.count_nonzero(np.diff(c)))
        if "day-first" not in self._examples and "month-first" not in self._examples:
            self._dates.update(zip(a.tolist(), b.tolist(), c.tolist(), strict=True) if len(self._dates) < 10**4 else ())
            self._add_midnights(cells, np.flatnonzero((np.diff(a) != 0) | (np.diff(b) != 0)))

    def _add_midnights(self, cells: Any, changes: Int64s) -> None:
        """Count the date changes between adjacent rows that are at most a few hours apart.

        The changes are counted for both day-first and month-first dates, as evidence for which order the column uses.
        """
        self._counts["date changes"] += len(changes)
        parts, _ = captured(cells.take(np.concatenate([changes, changes + 1])), patterns.UNORDERED)
        for order in ("day-first", "month-first") if len(changes) else ():
            before, after = np.split(times_of_parts(_in_order(parts, order)).time_ns, 2)
            self._counts[f"midnights {order}"] += int((np.abs(after - before) <= _MAX_STEP_NS).sum())

    def _continuous_order(self) -> str:
        """Return "day-first" or "month-first", whichever leaves no long gaps between the rows, or "" if unclear.

        For example, 1/5 23:45 followed by 1/6 00:00 indicates month-first dates.
        """
        first, second, years = ({date[index] for date in self._dates} for index in range(3))
        if len(years) > 1 and sorted((len(first), len(second))) == [1, 12]:
            # Data sampled on the same day of each month is far more likely than data on twelve days of a single month
            # each year.
            return "month-first" if len(first) == 12 else "day-first"
        orders = [order for order in ("day-first", "month-first") if self._counts[f"midnights {order}"]]
        is_usual = len(orders) == 1 and 2 * self._counts[f"midnights {orders[0]}"] > self._counts["date changes"]
        return orders[0] if is_usual else ""

    @property
    def is_month_first(self) -> bool:
        """True if the dates have the month before the day, as in the United States."""
        return "unordered" in self._examples and self._order() == "month-first"

    def _note(self, evidence: str, cells: Any, chosen: Bools) -> None:
        if evidence not in self._examples and chosen.any():
            self._examples[evidence] = first_of(cells, chosen)

    def problem(self) -> str:
        """Return a message that explains why the column cannot be parsed and which flag to use, or an empty string."""
        examples, numbers = self._examples, self._magnitudes.count
        if "first" not in examples:
            return "has no timestamp in any row"
        if not numbers and not self._counts["dates"]:
            if self._given_format:
                return f'starts with "{examples["first"]}", which does not match -time-format'
            return (
                f'starts with "{examples["first"]}", which is not a recognized date. Select the column or columns '
                "with -time, or specify the format, as in -time-format '%d.%m.%Y %H:%M'"
            )
        if (
            self._number_format() == patterns.YEAR_OR_MONTH
            and len(self._prefixes) == 1
            and 2001 <= min(self._prefixes) <= 2012
        ):
            return f'has numbers such as "{examples["first"]}". Use -time-format %Y%m or -time-format %y%m%d'
        if "unknown zone" in examples and not self._options.zone:
            return f"has the ambiguous time zone {examples['unknown zone']}. Specify it, as in -timezone Europe/London"
        if numbers > self._counts["dates"] and not self._unit and not self._is_influx and not self._number_format():
            if self._counts["short year"] == numbers and (numbers > 1 or self._magnitudes.modern < numbers):
                digits = "%y%m%d%H%M%S"[: len(examples["first"])]
                return (
                    f'has numbers such as "{examples["first"]}", which may be dates. If they are, use '
                    f"-time-format {digits}; if they are Unix timestamps, use -precision s or ms"
                )
            return self._magnitudes.problem()
        return "" if self._options.dates else self._order_problem()

    def _order_problem(self) -> str:
        examples = self._examples
        if "unordered" not in examples or self._order() == "year-first":
            return ""
        if "not year-first" not in examples and self._counts["last changes"] > self._counts["first changes"]:
            return (
                f'has dates such as "{examples["unordered"]}", which may start with the year. Use -dates year-first, '
                "-dates day-first or -dates month-first"
            )
        if "day-first" in examples and "month-first" in examples:
            return (
                f'has both "{examples["day-first"]}" and "{examples["month-first"]}", so the order of day and '
                "month is inconsistent. Correct the file, or use -dates day-first or -dates month-first"
            )
        if "ambiguous" in examples and not ({"day-first", "month-first"} & set(examples) or self._continuous_order()):
            return f'has dates such as "{examples["ambiguous"]}". Use -dates day-first or -dates month-first'
        return ""

    def _order(self) -> str:
        if self._options.dates:
            return self._options.dates
        if "year-first" in self._examples and "not year-first" not in self._examples:
            return "year-first"
        shown = [order for order in ("month-first", "day-first") if order in self._examples]
        return shown[0] if shown else ("ambiguous" in self._examples and self._continuous_order()) or "day-first"

    def _number_format(self) -> str:
        """Return the date pattern if the column's numbers are dates such as 2025011909, or an empty string."""
        numbers, compact = self._magnitudes.count, self._counts["compact"]
        if self._unit or self._is_influx or not numbers:
            return ""
        # Epoch seconds from 2023 to 2030 can be mistaken for compact dates in the years 1700 to 1899.
        if 2 * compact > numbers and ("modern compact" in self._examples or compact >= _MIN_UNAMBIGUOUS_ROWS):
            return patterns.COMPACT
        return patterns.YEAR_OR_MONTH if self._counts["years"] == numbers > self._counts["dates"] else ""

    def _units(self) -> list[str]:
        if self._unit or self._number_format():
            return [self._unit] if self._unit else []
        # InfluxDB writes nanoseconds unless it is asked for another precision.
        is_nanoseconds = self._is_influx and self._magnitudes.modern < self._magnitudes.count
        return ["ns"] if is_nanoseconds else self._magnitudes.units()

    @property
    def has_local_times(self) -> bool:
        """True if some timestamps in the column have no time zone."""
        is_formatted = self._given_format or self._number_format() or self._unit == EXCEL
        return bool(self._counts["local"] or is_formatted or self._has_intervals())

    def description(self) -> str:
        """Describe the detected time format for the user."""
        units = self._units()
        if units and self._magnitudes.count > self._counts["dates"]:
            names = " or ".join(UNIT_NAMES.get(unit, f"units of {unit}") for unit in units)
            return "spreadsheet day numbers" if units == [EXCEL] else f"{names} since 1970"
        parts = [f'such as "{self._examples["first"]}"']
        if "unordered" in self._examples:
            parts.append(self._order().replace("-", " "))
        if "interval" in self._examples or self._has_intervals():
            parts.append("at the start of each interval")
        return ", ".join(parts)

    def convert(self, cells: Any) -> Times:
        """Convert a block of the column to timestamps."""
        if self._has_intervals():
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
            found.is_valid[is_number], found.is_local[is_number] = is_valid & fits, units == [EXCEL]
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
                parts = _in_order(parts, self._order()) if pattern == patterns.UNORDERED else parts
                for column, values in zip(found, times_of_parts(parts), strict=True):
                    column[rows[is_match]] = values
                rows = rows[~is_match]
        return rows


def _in_order(parts: dict[str, Any], order: str) -> dict[str, Any]:
    """Assign the three numbers of a date such as 01/02/26 to day, month and year according to ``order``."""
    return parts | {name: parts[group] for name, group in _ORDERS[order].items()}


def _has_date_length(cells: Any) -> Bools:
    """Return a mask of the numbers that have as many digits as a compact date, with or without a time of day."""
    return matches(cells, r"^(?:\d{8}|\d{10}|\d{12}|\d{14}(?:[.,]\d+)?|\d{17})$")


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
