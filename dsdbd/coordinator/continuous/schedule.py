"""Decides when a continuous query is due and which time range it selects. Performs no I/O.

The calculation follows InfluxDB 1.x, with two additions. First, the time of the last run is stored in the metadata, so
a new leader continues from there. Second, a run never starts later than the previous run ended, regardless of EVERY and
FOR. In InfluxDB 1.x, some windows keep an incomplete result if EVERY is neither a divisor nor a multiple of the
interval.
"""

from __future__ import annotations

from bisect import bisect_left
from typing import NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.errors import RequestError
from dsdbd.influxql import ast, parse
from dsdbd.influxql.constant_folding import join_conditions
from dsdbd.influxql.where import split_condition
from dsdbd.limits import MAX_CONTINUOUS_QUERY_WINDOWS
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.calendar_buckets import CalendarBuckets
from dsdbd.query.plan.validation import group_by_time
from dsdbd.query.time_zones import bucket_bounds, day_start, has_local_days, zone_offsets


class Schedule(msgspec.Struct, frozen=True):
    """The GROUP BY time and RESAMPLE settings of a continuous query, in nanoseconds.

    ``every_ns`` and ``for_ns`` are 0 if omitted. ``zone`` is the argument of ``tz()``, or empty for UTC. If
    ``calendar`` is set, it defines the windows, and ``interval_ns`` is only an estimate.
    """

    interval_ns: int
    offset_ns: int = 0
    every_ns: int = 0
    for_ns: int = 0
    zone: str = ""
    calendar: CalendarBuckets | None = None

    @property
    def run_interval_ns(self) -> int:
        """The interval between consecutive runs of the continuous query."""
        return self.every_ns or self.interval_ns

    @property
    def lookback_ns(self) -> int:
        """The length of the time range that each run of the continuous query selects."""
        return self.for_ns or max(self.interval_ns, self.run_interval_ns)

    @property
    def max_run_windows(self) -> int:
        """An upper bound for the number of windows that a punctual run selects."""
        if not (self.every_ns or self.for_ns):
            return 1
        shortest_ns = self.interval_ns * 28 // 30 if self.calendar else self.interval_ns
        shorter_ns, longer_ns = sorted((self.interval_ns, self.run_interval_ns))
        is_irregular = bool(self.calendar or self.zone or longer_ns % shorter_ns)
        return -(-max(self.lookback_ns, longer_ns) // shortest_ns) + is_irregular

    def window_start(self, time_ns: int, shift: int = 0) -> int:
        """Return the start of the window that is ``shift`` windows after the window that contains a timestamp."""
        if self.calendar is not None:
            return self.calendar.start(self.calendar.number(time_ns) + shift)
        found_ns = start_ns = self._floor(time_ns)
        # Aim at the middle of the window, because daylight saving time changes the length of windows.
        target_ns = start_ns + shift * self.interval_ns + self.interval_ns // 2
        while shift and (found_ns - start_ns) * shift <= 0:
            found_ns = self._floor(target_ns)
            target_ns += self.interval_ns if shift > 0 else -self.interval_ns
        return min(max(found_ns, MIN_TIME_NS), MAX_TIME_NS)

    def _floor(self, time_ns: int) -> int:
        if not self.zone or abs(time_ns) + 3 * self.interval_ns > _MAX_LOCAL_TIME_NS:
            return time_ns - (time_ns - self.offset_ns) % self.interval_ns
        return int(bucket_bounds(np.array([time_ns]), self.interval_ns, self.offset_ns, self.zone)[0][0])


_MAX_LOCAL_TIME_NS = MAX_TIME_NS - 86_400 * 10**9
"""Beyond this timestamp, the conversion to local time could overflow."""
_CLOCK_JUMP_THRESHOLD_NS = 600 * 10**9
_MAX_CATCH_UP_NS = 366 * 24 * 3600 * 10**9


class Run(NamedTuple):
    """One execution of a continuous query, which selects ``start_ns`` <= time < ``end_ns``.

    Afterwards, ``last_run_ns`` is recorded as the query's progress. If the time range is empty, the run only records
    ``last_run_ns``.
    """

    start_ns: int
    end_ns: int
    last_run_ns: int


def due_run(schedule: Schedule, last_run_ns: int | None, now_ns: int) -> Run | None:
    """Return the next run of a continuous query if one is due, or None.

    ``last_run_ns`` is None if the query has never run. After a long outage, the query catches up in steps of at most
    MAX_CONTINUOUS_QUERY_WINDOWS windows. A last run that is more than one run interval in the future, or more than a
    year in the past, is attributed to a wrong clock and ignored.
    """
    zone = schedule.zone
    run_interval_ns, interval_ns, offset_ns = schedule.run_interval_ns, schedule.interval_ns, schedule.offset_ns
    if last_run_ns is not None and not -run_interval_ns <= now_ns - last_run_ns <= run_interval_ns + _MAX_CATCH_UP_NS:
        last_run_ns = None
    if last_run_ns is None:
        next_ns = now_ns
    else:
        next_ns = _following(schedule, last_run_ns)
        if next_ns > now_ns:
            return None
        now_ns = min(now_ns, last_run_ns + max(run_interval_ns, interval_ns * MAX_CONTINUOUS_QUERY_WINDOWS))
        now_ns = max(now_ns, next_ns)
    if schedule.calendar is not None:
        return _calendar_run(schedule, schedule.calendar, last_run_ns, next_ns, now_ns)
    start_ns = _window(next_ns + interval_ns - schedule.lookback_ns - 1, interval_ns, offset_ns, zone)
    if last_run_ns is not None:
        start_ns = min(start_ns, _window(last_run_ns, interval_ns, offset_ns, zone))
    # If the query runs more often than its GROUP BY interval, also select the current, incomplete window.
    end_ns = _window(now_ns + interval_ns - min(run_interval_ns, interval_ns), interval_ns, offset_ns, zone)
    return Run(start_ns, end_ns, _window(now_ns, run_interval_ns, offset_ns, zone))


def past_run(schedule: Schedule, after_ns: int, now_ns: int) -> Run | None:
    """Return the first punctual run after a timestamp, or None if it is not due yet.

    Of consecutive runs that select the same windows, the last run that is due is returned. The time range ends no later
    than the time of the run, because later points did not exist yet.
    """
    first = run_after(schedule, after_ns)
    if first.last_run_ns > now_ns:
        return None

    def is_different(time_ns: int) -> bool:
        run = run_after(schedule, time_ns)
        return run.last_run_ns > now_ns or (run.start_ns, run.end_ns) != (first.start_ns, first.end_ns)

    times = range(first.last_run_ns, first.end_ns, schedule.run_interval_ns // 2 or 1)
    repeats = bisect_left(times, True, key=is_different)
    run_ns = run_after(schedule, times[repeats - 1]).last_run_ns if repeats else first.last_run_ns
    return Run(first.start_ns, min(first.end_ns, run_ns), run_ns)


def run_after(schedule: Schedule, time_ns: int) -> Run:
    """Return the first punctual run after a timestamp."""

    def progress_at(now_ns: int) -> int:
        if schedule.calendar is not None and not schedule.every_ns:
            return schedule.window_start(now_ns)
        return _window(now_ns, schedule.run_interval_ns, schedule.offset_ns, schedule.zone)

    last_ns = progress_at(time_ns)
    due_ns = _following(schedule, last_ns)
    if due_ns <= time_ns:  # After a change of the UTC offset, a query can remain due until its progress advances.
        later = range(time_ns, time_ns + schedule.run_interval_ns)
        due_ns = time_ns + bisect_left(later, True, key=lambda now_ns: progress_at(now_ns) != last_ns)
    run = due_run(schedule, last_ns, due_ns)
    assert run is not None
    return run._replace(last_run_ns=due_ns)


def _calendar_run(
    schedule: Schedule, calendar: CalendarBuckets, last_run_ns: int | None, due_ns: int, now_ns: int
) -> Run:
    """Return the run that became due at ``due_ns``, for a query that groups by months."""
    first, end = calendar.number(due_ns - 1 if last_run_ns is None else last_run_ns), calendar.number(now_ns)
    if lookback_ns := schedule.for_ns or schedule.every_ns:
        first = min(first, calendar.number(due_ns - lookback_ns - 1) + 1)
    if not schedule.every_ns:
        return Run(calendar.start(first), calendar.start(end), calendar.start(end))
    end = max(end, calendar.number(now_ns - schedule.every_ns) + 1)
    run_ns = _window(now_ns, schedule.every_ns, schedule.offset_ns, schedule.zone)
    return Run(calendar.start(first), calendar.start(end), run_ns)


def is_far_from_last_run(schedule: Schedule, last_run_ns: int | None, now_ns: int) -> bool:
    """Return True if now is far from a continuous query's last run, which indicates an outage or a wrong clock."""
    if last_run_ns is None:
        return False
    return abs(now_ns - last_run_ns) > _following(schedule, last_run_ns) - last_run_ns + _CLOCK_JUMP_THRESHOLD_NS


def schedule_of(statement: ast.CreateContinuousQuery, now_ns: int) -> Schedule | None:
    """Return the schedule of a continuous query, or None if it has no GROUP BY time and therefore never runs.

    ``now_ns`` is the value of ``now()`` in the GROUP BY time offset. Raises RequestError.
    """
    select = statement.source
    interval_ns, offset_ns, months, offset_months = group_by_time(select.dimensions, now_ns)
    if not interval_ns:
        return None
    zone = select.timezone or ""
    calendar = CalendarBuckets(months, offset_months, offset_ns, zone) if months else None
    return Schedule(interval_ns, offset_ns, statement.resample_every_ns, statement.resample_for_ns, zone, calendar)


def parse_query(text: str) -> ast.CreateContinuousQuery:
    """Parse a stored continuous query. Raises RequestError if the text is not a continuous query."""
    statements = parse(text)
    if len(statements) != 1 or not isinstance(statements[0], ast.CreateContinuousQuery):
        raise RequestError(f"invalid continuous query: {text}")
    return statements[0]


def select_for_range(select: ast.Select, start_ns: int, end_ns: int, now_ns: int) -> ast.Select:
    """Return a continuous query's SELECT with its time conditions replaced by the time range of one run.

    Raises RequestError.
    """
    condition, _ = split_condition(select.condition, now_ns)
    time = ast.VarRef("time")
    times: ast.Expr = ast.BinaryExpr(
        "AND",
        ast.BinaryExpr(">=", time, ast.TimeLiteral(start_ns)),
        ast.BinaryExpr("<", time, ast.TimeLiteral(end_ns)),
    )
    if condition is not None:
        times = join_conditions("AND", ast.ParenExpr(condition), times)
    return replace(select, condition=times)


def _following(schedule: Schedule, last_ns: int) -> int:
    """Return the time of a continuous query's next run, adjusted for any change in the time zone's UTC offset."""
    if schedule.calendar is not None and not schedule.every_ns:
        return schedule.calendar.start(schedule.calendar.number(last_ns) + 1)
    run_interval_ns, zone = schedule.run_interval_ns, schedule.zone
    if has_local_days(run_interval_ns, zone):
        return day_start(last_ns, 1, run_interval_ns, schedule.offset_ns, zone)
    next_ns = last_ns + run_interval_ns
    moved = _utc_offset(zone, last_ns - 1) - _utc_offset(zone, next_ns - 1)
    return next_ns + moved if abs(moved) < run_interval_ns else next_ns


def _window(time_ns: int, length_ns: int, offset_ns: int, zone: str) -> int:
    """Return the start of the window that contains a timestamp, with windows aligned to local time."""
    if has_local_days(length_ns, zone):
        return day_start(time_ns, 0, length_ns, offset_ns, zone)
    here = _utc_offset(zone, time_ns)
    start_ns = time_ns - (time_ns + here - offset_ns) % length_ns
    moved = here - _utc_offset(zone, start_ns)
    return start_ns + moved if abs(moved) < length_ns else start_ns


def _utc_offset(zone: str, time_ns: int) -> int:
    return int(zone_offsets(zone, np.array([time_ns], dtype=np.int64))[0]) if zone else 0
