"""GROUP BY time windows: look-back functions, subqueries, local calendar days and empty ranges."""

from __future__ import annotations

import json
from datetime import datetime
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from tests.query.query_engine import MemoryShard, Row, json_answer

S = 1_000_000_000
HOUR_S, DAY_S = 3_600, 86_400
METER = [[MemoryShard([Row("meter", (), hour * HOUR_S * S, (("litres", 10 * hour),)) for hour in range(24 * 6)])]]
"""A meter that advances by ten litres per hour for six days."""


def rows(statement: str, nodes: Any = METER, now_s: int = 10 * DAY_S) -> list[list[Any]]:
    result = json.loads(json_answer(statement, nodes, now_s * S))["results"][0]
    assert "error" not in result, result
    return [row for series in result.get("series", []) for row in series["values"]]


@pytest.mark.parametrize("function", ["difference", "non_negative_difference", "derivative", "elapsed"])
@pytest.mark.parametrize("order", ["", " ORDER BY time DESC"])
def test_steps_between_points_are_summed_within_the_range(function: str, order: str) -> None:
    unit = {"derivative": ", 1h", "elapsed": ", 6m"}.get(function, "")
    inner = f"SELECT {function}(litres{unit}) AS used FROM meter"
    statement = f"SELECT sum(used) FROM ({inner}) WHERE time >= 46h AND time < 94h GROUP BY time(1d){order}"
    found = {time[:10]: abs(used or 0) for time, used in rows(statement)}
    if order and function == "non_negative_difference":
        assert found == {}  # in descending order, every difference is negative
        return
    # The first point has no predecessor within the range.
    first = "1970-01-04" if order else "1970-01-02"
    whole = {"1970-01-02": 20, "1970-01-03": 240, "1970-01-04": 220}
    assert found == whole | {first: whole[first] - 10}


@pytest.mark.parametrize(
    ("function", "expected"),
    [
        ("moving_average(max(litres), 6)", [935, 945, 955, 965]),
        ("moving_average(difference(max(litres)), 5)", [10, 10, 10, 10]),
        ("derivative(max(litres), 1h)", [10, 10, 10, 10]),
        ("exponential_moving_average(max(litres), 3)", None),
        ("triple_exponential_moving_average(max(litres), 4, -1, 'simple')", None),
        ("relative_strength_index(max(litres), 5)", None),
        ("kaufmans_adaptive_moving_average(max(litres), 3)", None),
        ("chande_momentum_oscillator(max(litres), 6)", None),
    ],
)
@pytest.mark.parametrize("order", ["", " ORDER BY time DESC"])
def test_every_window_of_the_range_has_a_value(function: str, expected: list[float] | None, order: str) -> None:
    found = rows(f"SELECT {function} FROM meter WHERE time >= 96h AND time < 100h GROUP BY time(1h){order}")
    assert sorted(time for time, _ in found) == [f"1970-01-05T0{hour}:00:00Z" for hour in range(4)]
    assert None not in [value for _, value in found]
    if expected and not order:
        assert [value for _, value in found] == expected


@pytest.mark.parametrize("order", ["", " ORDER BY time DESC"])
def test_disjoint_time_ranges_are_separate_sequences(order: str) -> None:
    days = "(time >= 1d AND time < 2d OR time >= 4d AND time < 5d)"
    steps = f"SELECT sum(used) FROM (SELECT difference(litres) AS used FROM meter) WHERE {days}"
    assert [abs(value) for _, value in rows(f"{steps} GROUP BY time(1d){order}")] == [230, 230]
    windows = f"WHERE {days} GROUP BY time(12h){order}"
    assert [abs(value) for _, value in rows(f"SELECT difference(max(litres)) FROM meter {windows}")] == [120] * 4
    assert len(rows(f"SELECT moving_average(max(litres), 3) FROM meter {windows}")) == 4
    assert [value for _, value in rows(f"SELECT elapsed(litres, 1h) FROM meter WHERE {days}")] == [1] * 46
    (area,) = [value for _, value in rows(f"SELECT integral(litres, 1d) FROM meter WHERE {days}")]
    whole = [
        rows(f"SELECT integral(litres, 1d) FROM meter WHERE time >= {day}d AND time < {day + 1}d") for day in (1, 4)
    ]
    assert area == pytest.approx(sum(value for ((_, value),) in whole))


def test_moving_average_in_subquery_reads_before_range() -> None:
    inner = "SELECT moving_average(max(litres), 6) AS average FROM meter GROUP BY time(1h)"
    within = "time >= 96h AND time < 100h"
    assert [value for _, value in rows(f"SELECT average FROM ({inner}) WHERE {within}")] == [935, 945, 955, 965]
    assert [value for _, value in rows(f"SELECT count(average) FROM ({inner}) WHERE {within}")] == [4]


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT max(litres) FROM meter {} GROUP BY time(1ms) fill(none)",
        "SELECT count(m) FROM (SELECT max(litres) AS m FROM meter {} GROUP BY time(1ms))",
        "SELECT max(litres) FROM meter {} GROUP BY time(1ms) fill(none) LIMIT 3",
    ],
)
def test_empty_windows_do_not_count_towards_bucket_limit(statement: str) -> None:
    assert rows(statement.format("WHERE time > -1s")) == rows(statement.format(""))


def test_limit_returns_first_windows_of_long_range() -> None:
    found = rows("SELECT max(litres) FROM meter WHERE time >= -1000d GROUP BY time(1m) LIMIT 2")
    assert found == [["1967-04-07T00:00:00Z", None], ["1967-04-07T00:01:00Z", None]]


def test_subquery_window_starting_before_range_replaces_first_window() -> None:
    inner = "SELECT max(litres) AS day FROM meter GROUP BY time(1d)"
    found = rows(f"SELECT count(day) FROM ({inner}) WHERE time >= 34h AND time < 37h GROUP BY time(1h)")
    assert found == [["1970-01-02T00:00:00Z", 1], ["1970-01-02T11:00:00Z", 0], ["1970-01-02T12:00:00Z", 0]]


def test_empty_time_range_returns_no_rows_despite_look_back() -> None:
    assert rows("SELECT difference(max(litres)) FROM meter WHERE time >= 50h AND time < 40h GROUP BY time(1h)") == []


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["America/New_York", "Europe/Berlin", "Australia/Lord_Howe", "America/St_Johns"])
@pytest.mark.parametrize("hours", [-9, 1, 2, 3, 12, 23])
def test_daily_windows_with_offset_follow_local_time_all_year(zone: str, hours: int) -> None:
    town = ZoneInfo(zone)
    days = [datetime(2017 + month // 12, month % 12 + 1, day, 12) for month in range(12) for day in range(1, 29)]
    begins = [int(day.replace(hour=hours % 24, tzinfo=town).timestamp()) for day in days]
    nodes = [[MemoryShard([Row("till", (), (begin + 5) * S, (("closed", 1),)) for begin in begins])]]
    statement = f"SELECT sum(closed) FROM till GROUP BY time(1d, {hours}h) fill(none) tz('{zone}')"
    found = rows(statement, nodes, begins[-1] + DAY_S)
    assert [count for _, count in found] == [1] * len(days)
    late = [time for time, _ in found if int(time[11:13]) != hours % 24]
    assert len(late) <= 1  # only for an hour skipped by daylight saving time


def test_weekly_windows_start_at_local_midnight_on_monday() -> None:
    noons = [int(datetime(2017, 3, day, 12, tzinfo=ZoneInfo("America/New_York")).timestamp()) for day in range(6, 20)]
    nodes = [[MemoryShard([Row("till", (), noon * S, (("closed", 1),)) for noon in noons])]]
    weeks = "WHERE time >= '2017-03-06' AND time < '2017-03-20' GROUP BY time(1w, 4d) tz('America/New_York')"
    assert rows(f"SELECT sum(closed) FROM till {weeks}", nodes) == [
        ["2017-03-06T00:00:00-05:00", 7],
        ["2017-03-13T00:00:00-04:00", 7],
    ]
    # The day is compared with the entire previous day, which had 23 hours.
    change = "SELECT difference(count(closed)) FROM till WHERE time >= '2017-03-13' AND time < '2017-03-14'"
    assert rows(f"{change} GROUP BY time(1d) tz('America/New_York')", nodes) == [["2017-03-13T00:00:00-04:00", 0]]


def test_subquery_inherits_time_zone() -> None:
    zone = "GROUP BY time(1d) tz('America/New_York')"
    within = "WHERE time >= '1970-01-02' AND time < '1970-01-05'"
    direct = rows(f"SELECT count(litres) FROM meter {within} {zone}")
    assert [count for _, count in direct] == [24, 24, 24]
    assert rows(f"SELECT sum(n) FROM (SELECT count(litres) AS n FROM meter) {within} {zone}") == direct
    nested = f"SELECT sum(n) FROM (SELECT count(litres) AS n FROM meter GROUP BY time(1d)) {within} {zone}"
    assert rows(nested) == direct


def test_difference_after_25_hour_day_is_independent_of_range_start() -> None:
    nodes = [[MemoryShard([Row("m", (), (1_603_490_400 + hour * HOUR_S) * S, (("v", 1),)) for hour in range(73)])]]
    statement = (
        "SELECT difference(count(v)) FROM m WHERE time >= '2020-10-{}' AND time < '2020-10-27' "
        "GROUP BY time(1d) tz('Europe/Berlin')"
    )
    later, earlier = (rows(statement.format(day), nodes, 1_700_000_000) for day in (26, 25))
    assert later == earlier[1:] == [["2020-10-26T00:00:00+01:00", 24 - 25]]


@pytest.mark.slow
@pytest.mark.parametrize("interval", ["7m", "25m", "50m", "90m"])
@pytest.mark.parametrize("order", ["", " ORDER BY time DESC"])
@pytest.mark.parametrize("fill", ["none", "null"])
def test_buckets_at_dst_end_are_independent_of_series_count(interval: str, order: str, fill: str) -> None:
    statement = (
        "SELECT count(v) FROM m WHERE time >= '2020-10-24T23:00:00Z' AND time < '2020-10-25T04:00:00Z' "
        f"GROUP BY time({interval}) fill({fill}){order} tz('Europe/Berlin')"
    )
    results = []
    for series in (1, 2):
        points = [Row("m", (("k", str(n % series)),), (1_603_580_400 + 60 * n) * S, (("v", 1),)) for n in range(300)]
        results.append(rows(statement, [[MemoryShard(points)]], 1_700_000_000))
    assert results[0] == results[1]
    assert sum(count for _, count in results[0]) == 300
