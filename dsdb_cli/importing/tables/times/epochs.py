"""Infers the unit of a numeric time column, and converts its values to nanoseconds."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass, field
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.implausible_times import MODERN_EPOCHS
from dsdb_cli.importing.tables.arrays import integers, to_numpy
from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.timestamps import MAX_TIME_NS, PRECISION_NS

NUMBER = r"^[+-]?\d{1,19}(?:[.,]\d+)?$"
EXCEL = "excel"
_YEAR = "year"
CALENDAR_UNITS = {EXCEL: "spreadsheet day numbers, rounded to milliseconds", _YEAR: "decimal years, rounded to seconds"}
"""The values of -time-format that are units of local time, and their descriptions."""
UNIT_NAMES = {"s": "seconds", "ms": "milliseconds", "u": "microseconds", "ns": "nanoseconds"}
_UNIT_BOUNDS = (10**8, 10**11, 10**14, 10**17)
"""The smallest epoch timestamp that is assumed to be in each unit. Each bound corresponds to March 1973."""
_EXCEL_DAYS = (20_000, 80_000)
_YEARS = (1678, 2262)
_EXCEL_EPOCH_DAYS = 25_569
_DAY_MS = 86_400_000


@dataclass(slots=True)
class Magnitudes:
    """Counts the numbers in a time column by magnitude, to infer their unit."""

    only_modern: bool
    by_unit: Counter[str] = field(default_factory=Counter)
    count: int = 0
    modern: int = 0
    excel_days: int = 0
    years: int = 0
    examples: dict[str, float] = field(default_factory=dict)
    """For each unit, a number that by itself would be a valid timestamp in that unit, subject to ``only_modern``."""

    def add(self, numbers: npt.NDArray[np.float64]) -> None:
        """Count a block of numbers from the time column by magnitude."""
        counts = np.bincount(np.searchsorted(_UNIT_BOUNDS, np.abs(numbers), "right"), minlength=5)
        self.by_unit.update({unit: count for unit, count in zip(UNIT_NAMES, counts[1:].tolist(), strict=True) if count})
        self.count += len(numbers)
        for (unit, (low, high)), bound, count in zip(MODERN_EPOCHS.items(), _UNIT_BOUNDS, counts[1:], strict=True):
            if count:
                is_modern = (numbers >= low) & (numbers < high)
                is_valid = (np.abs(numbers) >= bound) & (np.abs(numbers) < MAX_TIME_NS / PRECISION_NS[unit])
                self.modern += int(is_modern.sum())
                if (chosen := is_modern if self.only_modern else is_valid).any():
                    self.examples.setdefault(unit, numbers[chosen.argmax()])
        self.excel_days += int(((numbers >= _EXCEL_DAYS[0]) & (numbers <= _EXCEL_DAYS[1])).sum())
        self.years += int(((numbers >= _YEARS[0]) & (numbers < _YEARS[1])).sum())

    def units(self) -> list[str]:
        """Return the time units that the magnitudes of a column's epoch timestamps suggest, or [] if inconclusive.

        Several units are returned only if every number is a timestamp of this century in one of them.
        """
        if self.modern == self.count:
            return [unit for unit in UNIT_NAMES if unit in self.by_unit]
        return [unit for unit, count in self.by_unit.most_common(1) if 2 * count > self.count]

    def problem(self) -> str:
        """Return a message that explains why the time unit is unknown and which flag sets it."""
        if self.excel_days == self.count:
            return "contains numbers that may be spreadsheet day numbers. If they are, use -time-format excel"
        if self.years == self.count:
            return "contains numbers that may be decimal years. If they are, use -time-format year"
        return (
            "contains numbers that are too small for Unix timestamps. If they are dates, give their format, as in "
            "-time-format %d%m%Y. If they count from the start of a recording, add a column with the full time; "
            "only if they count from 1970, use -precision s, ms, u or ns"
        )


def unit_of(number: float) -> str:
    """Return the unit that the magnitude of a positive number suggests, or an empty string if it is too small."""
    return ["", *UNIT_NAMES][int(np.searchsorted(_UNIT_BOUNDS, number, "right"))]


def split_number(cells: Any) -> tuple[Int64s, Int64s, Bools]:
    """Split numeric strings into integer parts and billionths, with a mask of those that fit in 64 bits."""
    try:
        return to_numpy(cells.cast(pa.int64())), np.zeros(len(cells), np.int64), np.ones(len(cells), np.bool_)
    except pa.ArrowInvalid:
        parts = pc.extract_regex(cells, r"^[+-]?(?P<whole>\d+)[.,]?(?P<fraction>\d{0,9})")
    whole = to_numpy(parts.field("whole").cast(pa.uint64()))
    fraction = integers(pc.utf8_rpad(parts.field("fraction"), 9, "0"))
    sign = np.where(to_numpy(pc.starts_with(cells, "-")), -1, 1)
    return sign * whole.astype(np.int64), sign * fraction, whole <= MAX_TIME_NS


def epoch_times(whole: Int64s, billionths: Int64s, units: list[str]) -> tuple[Int64s, Bools]:
    """Convert numbers to nanoseconds since 1970, with a mask of those that are in the supported range."""
    if units == [EXCEL]:
        # Spreadsheets store times with millisecond precision.
        milliseconds = (whole - _EXCEL_EPOCH_DAYS) * _DAY_MS + (billionths * _DAY_MS + 10**9 // 2) // 10**9
        return milliseconds * 10**6, (whole > 60) & (whole < _EXCEL_EPOCH_DAYS + MAX_TIME_NS // 10**6 // _DAY_MS)
    if units == [_YEAR]:
        start, end = (
            (whole.clip(*_YEARS) - first).astype("M8[Y]").astype("M8[s]").view(np.int64) for first in (1970, 1969)
        )
        since_1970 = start + (billionths * (end - start) + 10**9 // 2) // 10**9
        return since_1970 * 10**9, (whole >= _YEARS[0]) & (whole < _YEARS[1])
    unit_ns = np.full(len(whole), PRECISION_NS[units[0]], np.int64)
    for unit in units[1:]:
        unit_ns[whole >= MODERN_EPOCHS[unit][0]] = PRECISION_NS[unit]
    seconds, rest_ns = np.divmod(unit_ns, 10**9)
    limit = MAX_TIME_NS // unit_ns
    return whole * unit_ns + billionths * seconds + billionths * rest_ns // 10**9, (whole < limit) & (whole > -limit)
