"""Converts a table's local times to UTC, using row order to resolve the repeated hour when clocks go back."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from datetime import datetime, timedelta
from itertools import pairwise
from typing import NamedTuple
from zoneinfo import ZoneInfo

import numpy as np

from dsdb_cli.importing.tables.rows import Rows
from dsdbd.model.columns import Int64s

_OFFSET = re.compile(r"(?:UTC|GMT)? ?([+-])(\d{1,2})(?::?([0-5]\d))?")
_MINUTE_NS = 60 * 10**9
_DAY_MINUTES = 1_440
_EPOCH = datetime(1970, 1, 1)


def fixed_offset_s(zone: str) -> int | None:
    """Return the UTC offset of ``UTC``, ``+01:00`` or ``GMT-5`` in seconds, or None for any other string."""
    if zone in ("", "UTC", "GMT"):
        return 0
    found = _OFFSET.fullmatch(zone)
    if found is None or int(found[2]) > 23:
        return None
    return (-1 if found[1] == "-" else 1) * (int(found[2]) * 3_600 + int(found[3] or 0) * 60)


class _Repeated(NamedTuple):
    """A row whose local time occurs twice because daylight saving time ends."""

    place: tuple[str, int]
    local_ns: int


class LocalTimes:
    """Converts the local times of one table to UTC.

    If the time zone has daylight saving time, the constructor reads the table once.
    """

    def __init__(self, zone: str, read: Callable[[], Iterable[object]]) -> None:
        self.warnings: list[str] = []
        self._name = zone
        self._fixed_s = fixed_offset_s(zone)
        self._second_occurrences: set[tuple[str, int]] = set()
        if self._fixed_s is None:
            self._resolve(item for item in read() if isinstance(item, Rows))

    def to_utc(self, rows: Rows) -> Rows:
        """Return the rows with all times in UTC."""
        if self._fixed_s == 0 or not rows.is_local.any():
            return rows
        if self._fixed_s is not None:
            return replace(rows, times=rows.times - rows.is_local * (self._fixed_s * 10**9))
        offsets, later = self._offsets(rows)
        for index in np.flatnonzero(later < offsets).tolist():
            if (rows.prefix, int(rows.numbers[index])) in self._second_occurrences:
                offsets[index] = later[index]
        return replace(rows, times=rows.times - offsets)

    def _offsets(self, rows: Rows) -> tuple[Int64s, Int64s]:
        """Return each row's UTC offset before and after a clock change. The two differ only for rows affected by it."""
        minutes = rows.times // _MINUTE_NS
        days, day_of = np.unique(minutes // _DAY_MINUTES, return_inverse=True)
        starts = (days * _DAY_MINUTES).tolist()
        at_start = np.array([self._offset_ns(minute, 0) for minute in starts], np.int64)
        at_end = np.array([self._offset_ns(minute + _DAY_MINUTES - 1, 1) for minute in starts], np.int64)
        before, after = at_start[day_of], at_start[day_of]
        on_change_day = (at_start != at_end)[day_of]
        own, minute_of = np.unique(minutes[on_change_day], return_inverse=True)
        for fold, offsets in enumerate((before, after)):
            offsets[on_change_day] = np.array([self._offset_ns(one, fold) for one in own.tolist()], np.int64)[minute_of]
        return before * rows.is_local, after * rows.is_local

    def _offset_ns(self, local_minute: int, fold: int) -> int:
        offset = ZoneInfo(self._name).utcoffset((_EPOCH + timedelta(minutes=local_minute)).replace(fold=fold))
        assert offset is not None
        return int(offset.total_seconds()) * 10**9

    def _resolve(self, table: Iterable[Rows]) -> None:
        """Assign each row in the hour that repeats after daylight saving time to one of its two occurrences."""
        repeated: dict[tuple[int, int], list[_Repeated]] = defaultdict(list)
        direction, nonexistent = 0, ""
        ends_ns: list[int] = []
        for rows in table:
            before, after = self._offsets(rows)
            series = rows.series()
            order = np.argsort(series, kind="stable")
            steps = np.sign(np.diff(rows.times[order]))
            direction += int(steps[series[order][1:] == series[order][:-1]].sum())
            if len(rows.times):
                ends_ns = [ends_ns[0] if ends_ns else int(rows.times[0]), int(rows.times[-1])]
            for index in np.flatnonzero(after < before).tolist():
                local_ns = int(rows.times[index])
                night = (local_ns // _MINUTE_NS + _DAY_MINUTES // 2) // _DAY_MINUTES
                row = _Repeated((rows.prefix, int(rows.numbers[index])), local_ns)
                repeated[int(series[index]), night].append(row)
            if not nonexistent and (after > before).any():
                nonexistent = f"{rows.prefix}{rows.numbers[(after > before).argmax()]}"
        if not direction and ends_ns:
            # With many series, it is possible that no batch of rows contains a series twice. The first and last row
            # then show whether time ascends or descends.
            direction = ends_ns[1] - ends_ns[0]
        uncertain = ""
        for hour in repeated.values():
            second, is_certain = _second_occurrences(hour if direction >= 0 else hour[::-1])
            self._second_occurrences.update(row.place for row in second)
            uncertain = uncertain or ("" if is_certain else f"{hour[0].place[0]}{hour[0].place[1]}")
        if uncertain:
            self.warnings.append(
                f"the time at {uncertain} occurs twice in {self._name}, and the order of rows does not show which "
                "occurrence is meant. The first row with such a time is assigned to the first occurrence."
            )
        if nonexistent:
            self.warnings.append(
                f"the time at {nonexistent} does not exist in {self._name}, and is read as standard time. If the file "
                "does not observe daylight saving time, specify a fixed offset, as in -timezone +01:00."
            )


def _second_occurrences(hour: Sequence[_Repeated]) -> tuple[Sequence[_Repeated], bool]:
    """Return the rows in the second occurrence of the hour that repeats when daylight saving time ends.

    The second result is True if that assignment is certain. The rows in ``hour`` must be in chronological order.
    """
    steps_back = [index for index, (a, b) in enumerate(pairwise(hour), 1) if b.local_ns < a.local_ns]
    if len(steps_back) == 1:
        return hour[steps_back[0] :], True
    # The local time did not step back exactly once, as happens with hourly rows or rows sorted by local time.
    first = {row.local_ns: row for row in reversed(hour)}
    second = [row for row in hour if row is not first[row.local_ns]]
    return second, not steps_back and len(second) == len(first)
