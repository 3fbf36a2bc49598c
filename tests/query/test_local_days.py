"""A day on which the clocks change at midnight is one bucket, whose points are those that zoneinfo gives that date."""

from __future__ import annotations

import itertools
from datetime import date, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from dsdbd.coordinator.continuous.schedule import Schedule, due_run
from tests.query.test_calendar_buckets import DAY, SECOND, rows

CHANGES = [
    (zone, date.fromisoformat(day))
    for zone, days in {
        "America/Santiago": "2024-04-07 2024-09-08",
        "America/Havana": "2024-03-10 2024-11-03",
        "Africa/Cairo": "2024-04-26 2024-11-01",
        "Atlantic/Azores": "2024-03-31 2024-10-27",
        "America/Nuuk": "2024-03-31 2024-10-27",
        "Asia/Amman": "2021-03-26 2021-10-29",
    }.items()
    for day in days.split()
]
each_change = pytest.mark.parametrize(("zone", "day"), CHANGES, ids=str)


def half_hours(zone: str, day: date) -> list[list[int]]:
    """Return the timestamps of the nine days around a day."""
    middle = (day - date(1970, 1, 1)).days * DAY
    times = range(middle - 6 * DAY, middle + 6 * DAY, DAY // 48)
    days = itertools.groupby(times, lambda time: datetime.fromtimestamp(time // SECOND, ZoneInfo(zone)).date())
    return [list(own) for one, own in days if abs((one - day).days) <= 4]


@pytest.mark.slow
@each_change
@pytest.mark.parametrize("order", ["ASC", "DESC"])
def test_days_equal_fixed_buckets_on_a_uniform_axis(zone: str, day: date, order: str) -> None:
    days = half_hours(zone, day)
    assert {len(one) for one in days} != {48}
    forms = [("sum(v)", fill) for fill in ("null", "none", "7", "previous", "linear")] + [("difference(sum(v))", "0")]
    for missing, (low, high), (call, fill) in itertools.product(((), (3, 4)), ((1, 8), (4, 7), (1, 4), (5, 8)), forms):
        kept = [(number, one) for number, one in enumerate(days) if number not in missing]
        uniform = [("a", number * DAY, float(number * len(one))) for number, one in kept]
        points = [("a", time, float(number)) for number, one in kept for time in one]
        text = (
            f"SELECT {call} FROM m WHERE time >= {{}} AND time < {{}} GROUP BY time(1d) fill({fill}) ORDER BY {order}"
        )
        expected = [(days[time // DAY][0], value) for time, value in rows(text.format(low * DAY, high * DAY), uniform)]
        local = text.format(*(f"'{day + timedelta(number - 4)}'" for number in (low, high))) + f" tz('{zone}')"
        assert rows(local, points) == expected, local


@pytest.mark.slow
@each_change
def test_fill_adds_no_bucket_to_complete_data(zone: str, day: date) -> None:
    points = [("a", time, 1.0) for one in half_hours(zone, day) for time in one]
    for interval, order in itertools.product(("1h", "2h", "6h", "12h", "2d", "1w, 3d"), ("ASC", "DESC")):
        text = f"SELECT sum(v) FROM m WHERE time <= {points[-1][1]} GROUP BY time({interval}) fill({{}})"
        text += f" ORDER BY time {order} tz('{zone}')"
        assert rows(text.format("0"), points) == rows(text.format("none"), points), text


@pytest.mark.slow_except(zone=["Asia/Amman"])
@each_change
def test_continuous_query_runs_once_for_each_day(zone: str, day: date) -> None:
    days, runs = half_hours(zone, day), []
    last_ns = days[0][0]
    for now_ns in itertools.chain(*days):
        if run := due_run(Schedule(DAY, zone=zone), last_ns, now_ns):
            runs.append((run.start_ns, run.end_ns))
            last_ns = run.last_run_ns
    assert runs == list(itertools.pairwise(one[0] for one in days))
