"""Determines whether the numbers in a time column are dates or Unix timestamps. This module performs no I/O.

A column is ambiguous if one of its cells would be read in another way in a file of its own.
"""

from __future__ import annotations

from collections import Counter
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import first_of, matches, to_numpy
from dsdb_cli.importing.tables.times import patterns
from dsdb_cli.importing.tables.times.epochs import (
    CALENDAR_UNITS,
    UNIT_NAMES,
    Magnitudes,
    epoch_times,
    split_number,
    unit_of,
)
from dsdb_cli.importing.tables.times.parts import captured, times_of_parts
from dsdbd.model.columns import Bools
from dsdbd.model.timestamps import format_rfc3339nano

_DATE_LENGTH = r"^(?:\d{8}|\d{10}|\d{12}|\d{14}(?:[.,]\d+)?|\d{17})$"
_MIN_UNAMBIGUOUS_ROWS = 26
"""This many consecutive epoch seconds cannot all end in a valid hour, as YYYYMMDDHH dates do."""
_FRACTION_DIGITS = {"ms": 6, "u": 3, "ns": 0}


class TimeNumbers:
    """Collects the numeric cells of a time column. ``unit`` is the unit that the user specified, if any."""

    def __init__(self, unit: str, now_ns: int, *, is_influx: bool) -> None:
        self._unit = unit
        self._next_year_s = now_ns // 10**9 + 366 * 86_400
        self._is_influx = is_influx
        self._magnitudes = Magnitudes(only_modern=is_influx)
        self._counts: Counter[str] = Counter()
        self._examples: dict[str, str] = {}
        self._distinct: set[float] = set()

    def __len__(self) -> int:
        return self._magnitudes.count

    @property
    def truncated(self) -> str:
        """A cell with more decimal places than are stored, or an empty string."""
        return self._examples.get("truncated", "")

    def add(self, cells: Any) -> None:
        """Collect evidence from cells that match ``epochs.NUMBER``."""
        if not len(cells):
            return
        numbers = to_numpy(pc.replace_substring(cells, ",", ".").cast(pa.float64()))
        self._magnitudes.add(numbers)
        may_be_finer = self._unit not in CALENDAR_UNITS and (self._unit or pc.max(pc.binary_length(cells)).as_py() > 19)
        if may_be_finer and not pc.all(pc.ascii_is_decimal(cells)).as_py():
            digits = _FRACTION_DIGITS.get(self._unit or unit_of(np.abs(numbers).max()), 9)
            self._note("truncated", cells, matches(cells, rf"[.,]\d{{{digits}}}0*[1-9]"))
        if self._unit or self._is_influx:
            return
        if len(self._distinct) < _MIN_UNAMBIGUOUS_ROWS:
            self._distinct.update(np.unique(numbers)[:_MIN_UNAMBIGUOUS_ROWS].tolist())
        self._note("years", cells, matches(cells, patterns.YEAR_OR_MONTH))
        if self._counts["years"]:
            self._note("month or day", cells, matches(cells, r"^\d\d(?:0[1-9]|1[0-2])\d\d$"))
        has_length = matches(cells, _DATE_LENGTH)
        cells, numbers = cells.filter(has_length), numbers[has_length]
        compact, short = _are_valid(cells, patterns.COMPACT), _are_valid(cells, patterns.COMPACT_WITH_SHORT_YEAR)
        self._note("compact", cells, compact)
        self._note("short year", cells, short)
        if compact.any():
            is_modern, is_seconds = matches(cells, "^(?:19|20)"), (numbers >= 10**9) & (numbers < 10**10)
            is_date = np.where(is_seconds, is_modern & (numbers > self._next_year_s), is_modern | ~short)
            self._note("date by itself", cells, compact & is_date)
            # Epoch seconds from 2023 to 2030 can be mistaken for compact dates in the years 1700 to 1899.
            self._note("epoch by itself", cells, compact & is_seconds & ~is_modern)

    def _note(self, evidence: str, cells: Any, chosen: Bools) -> None:
        if chosen.any():
            self._counts[evidence] += int(chosen.sum())
            self._examples.setdefault(evidence, first_of(cells, chosen))

    def date_pattern(self) -> str:
        """Return the pattern of the numbers if they are dates such as 2025011909, or an empty string."""
        counts, is_long = self._counts, len(self._distinct) >= _MIN_UNAMBIGUOUS_ROWS
        if 2 * counts["compact"] > len(self) and (counts["date by itself"] or is_long):
            return patterns.COMPACT
        return patterns.YEAR_OR_MONTH if counts["years"] == len(self) > 0 else ""

    def units(self) -> list[str]:
        """Return the units of the numbers, or an empty list if they are dates or their unit is unknown."""
        if self._unit or self.date_pattern():
            return [self._unit] if self._unit else []
        # InfluxDB writes nanoseconds unless it is asked for another precision.
        return ["ns"] if self._is_influx and self._magnitudes.modern < len(self) else self._magnitudes.units()

    @property
    def are_unexplained(self) -> bool:
        """Whether the numbers fit no known form or unit."""
        sizes = self._magnitudes
        return not (
            self.units() or self.date_pattern() or self._doubtful_date() or len(self) in (sizes.excel_days, sizes.years)
        )

    def problem(self) -> str:
        """Return a message with the possible readings and their flags, or an empty string if there is only one."""
        if self._unit:
            return ""
        if cell := self._doubtful_date():
            long, short = "%Y%m%d%H%M%S%f"[: len(cell) - 2], "%y%m%d%H%M%S"[: len(cell)]
            return _choice(cell, [long, short] if len(cell) <= 12 else [long], [unit_of(float(cell.split(",")[0]))])
        if self.date_pattern():
            return ""
        units = self.units()
        for unit, number in self._magnitudes.examples.items():
            if units and unit not in units:
                return f"{_choice(f'{number:.0f}', [], [units[0], unit])}. If the unit changes, split the file there"
        return "" if units else self._magnitudes.problem()

    def _doubtful_date(self) -> str:
        """Return a cell that may be a date but also has another reading, or an empty string."""
        counts, examples, pattern = self._counts, self._examples, self.date_pattern()
        if pattern == patterns.YEAR_OR_MONTH:
            return examples["years"] if counts["month or day"] == len(self) and len(self._distinct) <= 12 else ""
        if counts["short year"] == len(self) and not (pattern and counts["compact"] == len(self)):
            is_one_epoch = len(self._distinct) == 1 and 10**9 <= min(self._distinct) <= self._next_year_s
            if not is_one_epoch:
                return examples["short year"]
        if pattern:
            return examples.get("epoch by itself", "")
        if 2 * (counts["compact"] - counts["epoch by itself"]) > len(self):
            return examples["compact"]
        return examples.get("date by itself", "")


def _are_valid(cells: Any, pattern: str) -> Bools:
    found = matches(cells, pattern).copy()
    if found.any():
        found[np.flatnonzero(found)] = times_of_parts(captured(cells.filter(found), pattern)[0]).is_valid
    return found


def _choice(cell: str, formats: list[str], units: list[str]) -> str:
    """Describe the valid readings of a cell among the given formats and units."""
    cells, readings = pa.array([cell]), {}
    for form in formats:
        times = times_of_parts(captured(cells, patterns.format_pattern(form))[0])
        readings[f"-time-format {form}"] = times.time_ns[times.is_valid]
    for unit in filter(UNIT_NAMES.get, units):
        time_ns, is_valid = epoch_times(*split_number(cells)[:2], [unit])
        readings[f"-precision {unit}"] = time_ns[is_valid]
    flags = (f"{flag} if it is {format_rfc3339nano(int(own[0]))}" for flag, own in readings.items() if len(own))
    return f'has the ambiguous number "{cell}". Use {", or ".join(flags) or "-time-format"}'
