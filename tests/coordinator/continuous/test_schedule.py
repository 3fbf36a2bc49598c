"""When a continuous query is due and which windows it selects, for any check times and leader changes."""

from __future__ import annotations

from datetime import datetime
from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dsdbd.coordinator.continuous.schedule import (
    Run,
    Schedule,
    due_run,
    is_far_from_last_run,
    parse_query,
    schedule_of,
    select_for_range,
)
from dsdbd.errors import RequestError
from dsdbd.influxql import parse, to_text
from dsdbd.influxql.where import split_condition
from dsdbd.limits import MAX_CONTINUOUS_QUERY_WINDOWS

SECOND_NS = 10**9
MINUTE_NS = 60 * SECOND_NS
HOUR_NS = 60 * MINUTE_NS


def at(text: str) -> int:
    """Convert an ISO 8601 time with a UTC offset to nanoseconds."""
    return int(datetime.fromisoformat(text).timestamp()) * SECOND_NS


def looks(schedule: Schedule, times_ns: list[int], last_run_ns: int | None = None) -> list[tuple[int, Run]]:
    """Check the schedule at each of ``times_ns``, and return the due runs with their check times."""
    found = []
    for now_ns in times_ns:
        run = due_run(schedule, last_run_ns, now_ns)
        if run is not None:
            last_run_ns = run.last_run_ns
            found.append((now_ns, run))
    return found


def selected(runs: list[tuple[int, Run]]) -> list[tuple[int, int]]:
    return [(run.start_ns, run.end_ns) for _, run in runs if run.start_ns < run.end_ns]


@pytest.mark.parametrize("interval_ns", [10 * SECOND_NS, MINUTE_NS, HOUR_NS, 24 * HOUR_NS, 7 * 24 * HOUR_NS])
def test_window_is_selected_once_after_it_closes(interval_ns: int) -> None:
    start_ns = at("2000-01-06T00:00:00+00:00")  # weeks start on Thursdays
    schedule = Schedule(interval_ns)
    end_ns = start_ns + interval_ns
    times = [start_ns + 1, start_ns + interval_ns // 2, end_ns - 1, end_ns, end_ns + 1]
    runs = looks(schedule, times)
    assert selected(runs) == [(start_ns, end_ns)]
    assert runs[-1][0] == end_ns


def test_every_and_for_select_open_and_old_windows() -> None:
    schedule = Schedule(MINUTE_NS, every_ns=10 * SECOND_NS, for_ns=2 * MINUTE_NS)
    now_ns = at("2000-01-01T10:10:00+00:00")
    runs = looks(schedule, [now_ns, now_ns + 10 * SECOND_NS, now_ns + 10 * MINUTE_NS])
    assert selected(runs) == [
        (now_ns - 2 * MINUTE_NS, now_ns),
        (now_ns - MINUTE_NS, now_ns + MINUTE_NS),
        (now_ns - MINUTE_NS, now_ns + 10 * MINUTE_NS),
    ]


def test_every_longer_than_interval_extends_lookback() -> None:
    schedule = Schedule(30 * SECOND_NS, every_ns=MINUTE_NS)
    now_ns = at("2000-01-01T10:10:00+00:00")
    times = [now_ns, now_ns + 30 * SECOND_NS, now_ns + MINUTE_NS]
    assert selected(looks(schedule, times)) == [(now_ns - MINUTE_NS, now_ns), (now_ns, now_ns + MINUTE_NS)]


def test_the_offset_moves_windows() -> None:
    schedule = Schedule(MINUTE_NS, offset_ns=30 * SECOND_NS)
    now_ns = at("2000-01-01T10:10:00+00:00")
    runs = looks(schedule, [now_ns, now_ns + 29 * SECOND_NS, now_ns + 30 * SECOND_NS])
    assert selected(runs)[-1] == (now_ns - 30 * SECOND_NS, now_ns + 30 * SECOND_NS)


def test_daily_windows_with_noon_offset_follow_dst_change() -> None:
    # New York sets its clock forward on 12 March 2017.
    schedule = Schedule(24 * HOUR_NS, offset_ns=12 * HOUR_NS, zone="America/New_York")
    times = [at("2017-03-11T12:00:00-05:00"), at("2017-03-12T12:00:00-04:00"), at("2017-03-13T12:00:00-04:00")]
    assert selected(looks(schedule, times))[1:] == list(pairwise(times))


@pytest.mark.parametrize(
    ("hours", "first", "ends"),
    [
        (24, "2000-04-02T00:00:00-05:00", ["2000-04-03T00:00:00-04:00"]),
        (2, "2000-04-02T00:00:00-05:00", ["2000-04-02T03:00:00-04:00", "2000-04-02T04:00:00-04:00"]),
        (24, "2000-10-29T00:00:00-04:00", ["2000-10-30T00:00:00-05:00"]),
        (2, "2000-10-29T00:00:00-04:00", ["2000-10-29T02:00:00-05:00", "2000-10-29T04:00:00-05:00"]),
    ],
)
def test_windows_follow_the_local_clock(hours: int, first: str, ends: list[str]) -> None:
    schedule = Schedule(hours * HOUR_NS, zone="America/New_York")
    bounds = [at(first), *map(at, ends)]
    runs = looks(schedule, [bounds[0] + 1, *bounds[1:]])
    assert selected(runs) == list(pairwise(bounds))


def test_last_run_from_wrong_clock_is_ignored() -> None:
    now_ns = at("2000-01-01T10:10:30+00:00")
    schedule = Schedule(MINUTE_NS, for_ns=3 * MINUTE_NS)
    for days in (365, -400):
        assert due_run(schedule, now_ns + days * 24 * HOUR_NS, now_ns) == due_run(schedule, None, now_ns)
    assert due_run(schedule, now_ns + SECOND_NS, now_ns) is None, "clocks of two nodes differ a little"


SECONDS = st.integers(1, 3600)
BEGIN_NS = at("2020-02-03T04:05:06+00:00")


@st.composite
def schedules(draw: st.DrawFn) -> Schedule:
    interval_ns = draw(SECONDS) * SECOND_NS
    every_ns = draw(st.one_of(st.just(0), SECONDS.map(lambda n: n * SECOND_NS)))
    for_ns = draw(st.one_of(st.just(0), st.integers(1, 5).map(lambda n: n * max(interval_ns, every_ns))))
    return Schedule(interval_ns, draw(st.integers(0, interval_ns - 1)), every_ns, for_ns)


@st.composite
def look_times(draw: st.DrawFn) -> list[int]:
    """Generate check times with timer-like steps, long gaps as after a crash, and whole-second steps."""
    time_ns = BEGIN_NS + draw(st.integers(0, HOUR_NS))
    steps = st.one_of(st.integers(1, 5 * SECOND_NS), st.integers(1, 3 * HOUR_NS), SECONDS.map(lambda n: n * SECOND_NS))
    found = []
    for step in draw(st.lists(steps, min_size=2, max_size=25)):
        found.append(time_ns)
        time_ns += step
    return found


@given(schedules(), look_times())
def test_no_window_is_left_unfinished(schedule: Schedule, times: list[int]) -> None:
    """Every window that was open at or after the first check is selected by a check after it closes."""
    runs = looks(schedule, times)
    interval_ns, offset_ns = schedule.interval_ns, schedule.offset_ns
    first_ns = (times[0] - offset_ns) // interval_ns * interval_ns + offset_ns
    # Use the windows closed by the last run, which may be several checks ago if EVERY exceeds the interval.
    last_ns = runs[-1][1].last_run_ns
    finished = [(run.start_ns, min(run.end_ns, now_ns)) for now_ns, run in runs]
    covered_ns = first_ns
    for start_ns, end_ns in finished:
        if start_ns <= covered_ns < end_ns:
            covered_ns = (end_ns - offset_ns) // interval_ns * interval_ns + offset_ns
    assert covered_ns >= (last_ns - offset_ns) // interval_ns * interval_ns + offset_ns


@given(schedules(), look_times())
def test_runs_respect_interval_and_align_with_windows(schedule: Schedule, times: list[int]) -> None:
    runs = looks(schedule, times)
    for now_ns, run in runs:
        for bound_ns in (run.start_ns, run.end_ns):
            assert (bound_ns - schedule.offset_ns) % schedule.interval_ns == 0
        assert run.last_run_ns <= now_ns
        assert run.end_ns <= now_ns + schedule.interval_ns
        longest_ns = max(schedule.run_interval_ns, MAX_CONTINUOUS_QUERY_WINDOWS * schedule.interval_ns)
        assert run.end_ns - run.start_ns <= schedule.lookback_ns + longest_ns + 3 * schedule.interval_ns
    for (_, before), (_, after) in pairwise(runs):
        assert after.last_run_ns >= before.last_run_ns + schedule.run_interval_ns, "two runs in one interval"


@given(schedules(), look_times(), st.integers(0, 10))
def test_new_leader_continues_schedule(schedule: Schedule, times: list[int], change: int) -> None:
    before = looks(schedule, times[:change])
    last_run_ns = before[-1][1].last_run_ns if before else None
    assert before + looks(schedule, times[change:], last_run_ns) == looks(schedule, times)


@given(st.integers(1, 100 * MAX_CONTINUOUS_QUERY_WINDOWS), st.integers(0, MINUTE_NS - 1))
def test_long_gap_is_backfilled_in_steps(windows: int, into_ns: int) -> None:
    schedule = Schedule(MINUTE_NS)
    last_ns = BEGIN_NS // MINUTE_NS * MINUTE_NS
    now_ns = last_ns + windows * MINUTE_NS + into_ns
    runs = looks(schedule, [now_ns] * (windows // MAX_CONTINUOUS_QUERY_WINDOWS + 2), last_ns)
    bounds = [bound for pair in selected(runs) for bound in pair]
    assert bounds[0] == last_ns
    assert bounds[-1] == last_ns + windows * MINUTE_NS
    assert bounds[1:-1:2] == bounds[2::2], "each step begins where the one before ended"


CREATE = "CREATE CONTINUOUS QUERY q ON d {resample}BEGIN SELECT mean(v) INTO m2 FROM m {rest} END"


@pytest.mark.parametrize(
    ("resample", "rest", "expected"),
    [
        ("", "GROUP BY time(1m)", Schedule(MINUTE_NS)),
        ("RESAMPLE EVERY 10s FOR 5m ", "GROUP BY time(1m, 5s), host",
         Schedule(MINUTE_NS, 5 * SECOND_NS, 10 * SECOND_NS, 5 * MINUTE_NS)),
        ("RESAMPLE FOR 2h ", "GROUP BY time(1h) tz('Europe/Berlin')",
         Schedule(HOUR_NS, for_ns=2 * HOUR_NS, zone="Europe/Berlin")),
    ],
)  # fmt: skip
def test_the_schedule_is_read_from_the_statement(resample: str, rest: str, expected: Schedule) -> None:
    query = parse_query(CREATE.format(resample=resample, rest=rest))
    assert schedule_of(query, 0) == expected
    assert schedule_of(parse_query(to_text(query)), 0) == expected


def test_a_query_without_group_by_time_has_no_schedule() -> None:
    assert schedule_of(parse_query("CREATE CONTINUOUS QUERY q ON d BEGIN SELECT v INTO m2 FROM m END"), 0) is None


def test_non_continuous_query_is_rejected() -> None:
    with pytest.raises(RequestError, match="invalid continuous query"):
        parse_query("SELECT v FROM m")


@pytest.mark.parametrize(
    ("where", "left"),
    [
        ("", None),
        ("WHERE time > now() - 1h", None),
        ("WHERE host = 'a'", "host = 'a'"),
        ("WHERE (host = 'a' OR host = 'b') AND time > 0 ", "host = 'a' OR host = 'b'"),
    ],
)
def test_run_time_range_replaces_where_time_range(where: str, left: str | None) -> None:
    (select,) = parse(f"SELECT mean(v) INTO m2 FROM m {where} GROUP BY time(1m)")
    limited = select_for_range(select, BEGIN_NS, BEGIN_NS + MINUTE_NS, 0)
    condition, times = split_condition(limited.condition, 0)
    assert (None if condition is None else to_text(condition).strip("()")) == left
    assert (times.min_ns, times.max_ns) == (BEGIN_NS, BEGIN_NS + MINUTE_NS - 1)


@pytest.mark.slow_except(resample=[""])
@pytest.mark.parametrize("resample", ["", "EVERY 1d", "EVERY 1w", "EVERY 45d", "FOR 63d"])
def test_every_calendar_month_is_computed_after_it_ends(resample: str) -> None:
    select = "SELECT sum(v) INTO n FROM m GROUP BY time(1mo) tz('Europe/Berlin')"
    text = f"CREATE CONTINUOUS QUERY q ON d {resample and 'RESAMPLE ' + resample} BEGIN {select} END"
    schedule = schedule_of(parse_query(text), 0)
    edges = [at(f"2024-{month:02}-01T00:00:00+0{2 if 4 <= month <= 10 else 1}:00") for month in range(1, 13)]
    runs = looks(schedule, list(range(edges[0] + HOUR_NS, edges[-1] + 1200 * HOUR_NS, HOUR_NS)))
    for start_ns, end_ns in pairwise(edges):
        assert any(run.start_ns <= start_ns and end_ns <= min(run.end_ns, now_ns) for now_ns, run in runs)
    assert {edge for run in selected(runs) for edge in run if edges[0] <= edge <= edges[-1]} <= set(edges)
    assert not any(is_far_from_last_run(schedule, last.last_run_ns, now) for (_, last), (now, _) in pairwise(runs))
    if not resample:
        assert selected(runs)[:11] == list(pairwise(edges))
    if resample == "FOR 63d":
        assert (edges[6], edges[8]) in selected(runs)
    if resample == "EVERY 1d":
        assert selected(runs).count((edges[1], edges[2])) == 29


@pytest.mark.slow
@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Asuncion", "America/Havana", "Australia/Lord_Howe"])
def test_window_start_visits_every_local_day(zone: str) -> None:
    schedule = Schedule(24 * HOUR_NS, zone=zone)
    noon_ns = at("2023-01-01T09:00:00+00:00")
    days = [schedule.window_start(noon_ns + day * 24 * HOUR_NS) for day in range(365)]
    assert [schedule.window_start(days[0], shift) for shift in range(365)] == days
    assert [schedule.window_start(day, 1) for day in days[:-1]] == days[1:]
    assert [schedule.window_start(day, -1) for day in days[1:]] == days[:-1]
