"""GROUP BY time buckets that span whole calendar months, such as ``time(1mo)`` and ``time(1y)``."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import msgspec
import numpy as np
from numpy.typing import NDArray

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.time_zones import SECOND_NS

_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_SECOND = timedelta(seconds=1)
_MEAN_MONTH_NS = 2_629_746 * SECOND_NS
_MAX_MONTHS_FROM_EPOCH = 12_000
"""A distance that is beyond every timestamp at any offset, but within the range of ``datetime``."""


class CalendarBuckets(msgspec.Struct, frozen=True):
    """Consecutively numbered buckets of ``months`` months. Bucket 0 starts ``offset_months`` after January 1970.

    A bucket starts when the clock in ``zone`` ("" for UTC) first shows midnight on the first day of the month plus
    ``offset_ns``. If daylight saving time skips midnight, the bucket starts at the transition.
    """

    months: int
    offset_months: int = 0
    offset_ns: int = 0
    zone: str = ""

    def start(self, number: int) -> int:
        """Return the start of a bucket, limited to the range from MIN_TIME_NS to MAX_TIME_NS + 1."""
        return min(max(self._exact_start(number), MIN_TIME_NS), MAX_TIME_NS + 1)

    def _exact_start(self, number: int) -> int:
        months = min(max(number * self.months + self.offset_months, -_MAX_MONTHS_FROM_EPOCH), _MAX_MONTHS_FROM_EPOCH)
        first_day = datetime(1970 + months // 12, months % 12 + 1, 1, tzinfo=ZoneInfo(self.zone) if self.zone else UTC)
        offset_s, fraction_ns = divmod(self.offset_ns, SECOND_NS)
        # The addition uses local time, and the subtraction converts to UTC.
        return (first_day + offset_s * _SECOND - _EPOCH) // _SECOND * SECOND_NS + fraction_ns

    def number(self, time_ns: int) -> int:
        """Return the number of the bucket that contains a timestamp, or the nearest valid timestamp."""
        time_ns = min(max(int(time_ns), MIN_TIME_NS), MAX_TIME_NS)
        number = ((time_ns - self.offset_ns) // _MEAN_MONTH_NS - self.offset_months) // self.months + 1
        while self._exact_start(number) > time_ns:
            number -= 1
        return number

    def edges(self, first_ns: int, last_ns: int) -> Int64s:
        """Return the start of each bucket that overlaps an inclusive time range, and the end of the last bucket."""
        numbers = range(self.number(first_ns), self.number(last_ns) + 2)
        return np.array([self.start(number) for number in numbers], dtype=np.int64)

    def locate(self, times_ns: Int64s) -> tuple[Int64s, Int64s, Int64s]:
        """Return the number, the start and the exclusive end of each timestamp's bucket."""
        if len(times_ns) == 0:
            return times_ns, times_ns, times_ns
        first_ns = int(times_ns.min())
        edges = self.edges(first_ns, int(times_ns.max()))
        index = np.searchsorted(edges[1:-1], times_ns, side="right")
        return index + self.number(first_ns), edges[index], edges[index + 1]

    def distances(self, times_ns: Int64s) -> NDArray[np.float64]:
        """Return the distance from each timestamp to the next timestamp, measured in buckets."""
        numbers, starts, ends = self.locate(times_ns)
        whole, lengths = np.diff(numbers), ends - starts
        # Within a bucket, subtract before dividing, so that short distances remain precise.
        return np.where(whole == 0, np.diff(times_ns) / lengths[1:], whole + np.diff((times_ns - starts) / lengths))


class ValueTime(msgspec.Struct, frozen=True):
    """The moment that an aggregate stands for, as a fraction of its bucket's part from ``min_ns`` to ``max_ns``.

    The fraction depends on whether the values are ``rising`` or ``falling``: a rising maximum is at the bucket's end.
    """

    calendar: CalendarBuckets
    rising: float
    falling: float
    min_ns: int
    max_ns: int

    def elapsed_ns(self, times_ns: Int64s, is_rising: Bools) -> NDArray[np.float64]:
        """Return the time from the value in each timestamp's bucket to the value in the next timestamp's bucket."""
        _, starts, ends = self.calendar.locate(times_ns)
        starts, ends = np.maximum(starts, self.min_ns), np.minimum(ends - 1, self.max_ns) + 1
        fractions: NDArray[np.float64] = np.where(is_rising, self.rising, self.falling)
        return fractions * np.diff(ends - starts) + np.diff(starts)
