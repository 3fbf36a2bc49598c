"""Reads times that consist of a date and the number of a period, for -period. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from typing import Any
from zoneinfo import ZoneInfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import integers, to_ascii
from dsdb_cli.importing.tables.times.parts import Times
from dsdb_cli.importing.tables.times.zones import fixed_offset_s
from dsdbd.model.columns import Int64s
from dsdbd.model.timestamps import DAY_NS

_DATE_AND_NUMBER = r"^(?P<date>.+?)(?:[T ]00:00(?::00(?:\.0+)?)?(?:Z|[+-][\d:]+)?)? (?P<number>\d{1,5})(?:\.0+)?$"


class Periods:
    """Periods that are numbered from 1 at local midnight, so that a day has more or fewer when the clocks change."""

    def __init__(self, period_ns: int, zone: str) -> None:
        self._period_ns = period_ns
        offset_s = fixed_offset_s(zone)
        self._zone = ZoneInfo(zone) if offset_s is None else timezone(timedelta(seconds=offset_s))
        self._last: dict[str, int] = {}
        self._has_zero = False
        self._has_zone = bool(zone)

    def add(self, cells: Any) -> Any:
        """Note the numbers in a block of cells, and return the dates."""
        dates, numbers = _split(pc.unique(cells))
        for date, number in zip(dates.to_pylist(), numbers.tolist(), strict=True):
            if date:
                self._last[date] = max(number, self._last.get(date, 0))
                self._has_zero |= not number
        return dates

    def problem(self, read_dates: Callable[[Any], Times]) -> str:
        """Return a message if the numbers do not fit their days, and otherwise an empty string."""
        dates = read_dates(pa.array(self._last, pa.string()))
        if not self._last or self._has_zero or (dates.time_ns % DAY_NS).any():
            return "does not fit -period, which needs a date and then a number from 1, as in -time 'Date,Period'"
        counts = (self._midnights(dates.time_ns + DAY_NS) - self._midnights(dates.time_ns)) // self._period_ns
        for (date, last), count, is_valid in zip(self._last.items(), counts, dates.is_valid, strict=True):
            if is_valid and last > count:
                advice = "give the file's time zone, as in -timezone Europe/London"
                if isinstance(self._zone, ZoneInfo):
                    advice = "omit it if the numbers are hours on the clock. For days of equal length, use a UTC offset"
                return (
                    f"has period {last} on {date}, but that day has {count} periods in {self._zone}. Check -period, "
                    f"and {advice}"
                )
        for date, last in () if self._has_zone else list(self._last.items())[1:-1]:
            if 24 * last * self._period_ns == 23 * DAY_NS:
                return (
                    f"has only 23 hours on {date}. If the clocks changed, give the time zone, as in -timezone "
                    "Europe/London. Otherwise, use -timezone UTC"
                )
        return ""

    def convert(self, cells: Any, read_dates: Callable[[Any], Times]) -> Times:
        """Return the start of each period in UTC."""
        texts, numbers = _split(cells)
        dates = read_dates(texts)
        starts = self._midnights(dates.time_ns) + (numbers - 1) * self._period_ns
        return Times(starts, dates.is_valid, np.zeros(len(cells), np.bool_))

    def _midnights(self, dates_ns: Int64s) -> Int64s:
        days, day_of = np.unique(dates_ns // DAY_NS, return_inverse=True)
        first = datetime(1970, 1, 1, tzinfo=self._zone)
        seconds = np.array([(first + timedelta(day)).timestamp() for day in days.tolist()], np.int64)
        return seconds[day_of] * 10**9


def _split(cells: Any) -> tuple[Any, Int64s]:
    dates, numbers = pc.extract_regex(to_ascii(cells), _DATE_AND_NUMBER).flatten()
    return dates.fill_null(""), integers(numbers)
