"""Past runs are the runs of a punctual schedule, including across daylight saving time changes."""

from __future__ import annotations

import pytest

from dsdbd.coordinator.continuous.schedule import due_run, parse_query, past_run, schedule_of

MINUTE = 60 * 10**9


@pytest.mark.slow_except(
    zone=["tz('Europe/Berlin')"], resample=["EVERY 90m", ""], tick_minutes=[10, 60], change_s=[1729990800]
)
@pytest.mark.parametrize("zone", ["", "tz('Europe/Berlin')"])
@pytest.mark.parametrize("change_s", [1_711_846_800, 1_729_990_800])
@pytest.mark.parametrize(
    ("interval", "resample", "tick_minutes"),
    [
        *(("1h", one, 10) for one in ("", "EVERY 10m", "EVERY 40m", "EVERY 90m", "EVERY 30m FOR 150m", "FOR 3h")),
        *((interval, "", 30) for interval in ("2h", "3h", "6h, 1h")),
        *((interval, one, 60) for interval in ("1d", "1mo") for one in ("", "EVERY 1h", "EVERY 2d", "FOR 62d")),
    ],
)
def test_past_runs_match_the_schedule(
    interval: str, resample: str, tick_minutes: int, change_s: int, zone: str
) -> None:
    select = f"SELECT sum(v) INTO o FROM m GROUP BY time({interval}) {zone}"
    text = f"CREATE CONTINUOUS QUERY q ON d {resample and 'RESAMPLE'} {resample} BEGIN {select} END"
    schedule, last_ns, runs = schedule_of(parse_query(text), 0), None, {}
    reach_ns = (2 if schedule.calendar else 9) * schedule.interval_ns
    ticks = range(change_s * 10**9 - reach_ns, change_s * 10**9 + reach_ns, tick_minutes * MINUTE)
    for now_ns in ticks:
        if run := due_run(schedule, last_ns, now_ns):
            if last_ns is not None:
                runs[run.start_ns, run.end_ns] = run.start_ns, min(run.end_ns, now_ns)
            last_ns = run.last_run_ns
    found, after_ns = [], ticks[0]
    while run := past_run(schedule, after_ns, ticks[-1]):
        assert run.end_ns <= schedule.window_start(run.start_ns, schedule.max_run_windows)
        found.append((run.start_ns, run.end_ns))
        after_ns = run.last_run_ns
    assert [one for one in dict.fromkeys(found) if one[0] < one[1]] == [one for one in runs.values() if one[0] < one[1]]
