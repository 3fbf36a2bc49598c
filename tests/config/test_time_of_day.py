import datetime as dt
from zoneinfo import ZoneInfo

import pytest

from dsdbd.config.time_of_day import next_run_s, parse_time_of_day

BERLIN = ZoneInfo("Europe/Berlin")


@pytest.mark.parametrize(
    ("at", "hours", "last", "expected"),
    [
        ("3:00", 24, "2026-01-05 02:59", ["01-05 03:00", "01-06 03:00"]),
        ("03:00", 24, "2026-01-05 15:00", ["01-06 03:00", "01-07 03:00"]),
        ("03:00", 24, "2026-03-28 03:00", ["03-29 03:00", "03-30 03:00"]),
        ("02:30", 24, "2026-03-28 02:30", ["03-29 03:30", "03-30 02:30"]),
        ("02:30", 24, "2026-10-24 02:30", ["10-25 02:30", "10-26 02:30"]),
        ("04:00", 24, "2026-10-24 04:00", ["10-25 04:00", "10-26 04:00"]),
        ("03:00", 10, "2026-01-05 04:00", ["01-05 13:00", "01-05 23:00", "01-06 03:00"]),
        ("03:00", 168, "2026-10-19 03:00", ["10-26 03:00", "11-02 03:00"]),
        ("03:00", 168, "2026-03-23 15:00", ["03-30 03:00", "04-06 03:00"]),
    ],
)
def test_runs_keep_their_time_of_day(at, hours, last, expected):
    time, last_s = (
        parse_time_of_day(f"{at} Europe/Berlin"),
        dt.datetime.fromisoformat(last).replace(tzinfo=BERLIN).timestamp(),
    )
    for wanted in expected:
        last_s = next_run_s(time, hours * 3600, last_s)
        assert dt.datetime.fromtimestamp(last_s, BERLIN).strftime("%m-%d %H:%M") == wanted


@pytest.mark.parametrize("text", ["3", "24:00", "3:60", "3:00 pm", "03:00 Mars/Base", "03:00 ../x", "0 3 * * *"])
def test_other_forms_are_rejected(text):
    with pytest.raises(ValueError, match="24-hour form"):
        parse_time_of_day(text)
