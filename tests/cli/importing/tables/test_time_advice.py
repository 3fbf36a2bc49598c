"""The first flags that an error suggests give the times from which a table was generated."""

import random
import re
import shlex
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read, read_text
from tests.cli.importing.tables.test_repeated_imports import Store

START = datetime(2020, 1, 27, tzinfo=UTC)
FLAG = r"-[a-z-]+ (?:'[^']*'|\S*[^\s.,])"
MONTHS = [datetime(year, month, 1, tzinfo=UTC) for year in (2019, 2020) for month in range(1, 13)]


def every(count, start=START, **step):
    return [start + timedelta(**step) * index for index in range(count)]


def table(header, form, moments):
    generator = random.Random(1)
    parts = ({"q": (one.month + 2) // 3, "p": 2 * one.hour + one.minute // 30 + 1} for one in moments)
    cells = (one.strftime(form).format(**own) for one, own in zip(moments, parts, strict=True))
    return f"{header},v\n" + "".join(f"{cell},{generator.random():.4f}\n" for cell in cells)


def times(lines):
    return [datetime.fromisoformat(line.split()[-1]) for line in lines]


def error_of(directory, text, *flags):
    with pytest.raises(SourceError) as caught:
        read_text(directory, text, *flags)
    return caught.value.message


@pytest.mark.slow_except(form=["%Y%m%d,%-H", "%F,{p}", "%G,%-V", "%Y,%-m,,2024-01-01"])
@pytest.mark.parametrize(
    ("header", "form", "moments"),
    [
        ("date,jam", "%F,%-H", every(48, hours=1)),
        ("date,jam", "%F,%-H", every(48, hours=1)[::-1]),
        ("date,a,b", "%d.%m.%Y,%-H,%-M", every(200, minutes=15)),
        ("date,a", "%F,%-H%M", every(48, minutes=30)),
        ("date,a", "%F,%-H時", every(48, hours=1)),
        ("date,hour,a", "%F,%-H,%-M", every(50, minutes=10)),
        ("date,SP", "%d/%m/%Y,{p}", every(100, minutes=30)),
        ("year,month,day,SP", "%Y,%-m,%-d,{p}", every(100, minutes=30)),
        ("year,luna", "%Y,%-m", MONTHS),
        ("year,a", "%Y,M%m", MONTHS),
        ("year,a", "%Y,%B", MONTHS),
        ("year,a", "%Y,{q}", MONTHS[::3]),
        ("year,quarter", "%Y,Q{q}", MONTHS[::3]),
        ("year,week", "%G,%-V", every(400, weeks=1)),
        ("year,a", "%Y,%-j", every(400, days=1)),
        ("year,c,b,a", "%Y,%-H,%-d,%-m", every(1000, hours=1)),
        ("date,a", "%Y-%m,%-d", every(70, days=1)),
        ("date,published", "%Y,%Y-12-30", MONTHS[::12]),
        ("Data,Time", "%Y%m%d,%-H", every(48, hours=1)),
        ("a,Time", "%d%m%Y,%R", every(48, hours=1)),
        ("date,a", "%F,%Hh-23h", every(48, hours=1)),
        ("date,time_code", "%F,{p}", every(100, minutes=30)),
        ("date,Settlement Period", "%F,{p}", every(9, minutes=30)[8:]),
        ("year,week", "%G,%-V", [START]),
        ("year,a,b", "%Y,%-m,%-d", sorted(random.Random(1).sample(every(700, days=1), 90), reverse=True)),
        ("date,a,b", "%F,%-H,%-M", sorted(random.Random(1).sample(every(4_000, minutes=1), 90))),
        ("Start Year,Start Month,Start Day,Entry Date", "%Y,%-m,,2024-01-01", MONTHS[::5]),
        ("Start Year,Start Month,Start Day", "%Y,%-m,%-d", every(4, days=99)),
        ("time,valid", "2020-01-01 06:00,%F %R", every(9, hours=1)),
        ("time", "%H:%M %d/%m/%Y", every(9, hours=7)),
        ("time", "%I:%M%p on %m/%d/%Y", every(9, hours=7)),
        ("time", "%Y%m%d-%T:000", every(9, hours=7)),
        ("time", "%d/%m/%Y (%a)", every(9, days=1)),
        ("time", "from %d/%m/%Y to 31/12/2020", every(9, days=1)),
        ("time", "%d%m%Y", every(9, days=1)),
        ("Date,Time", "%y%m%d,%H%M%S", every(30, hours=7)),
        ("a", "%-d de %B de %Y", every(9, days=1)),
        ("a", "%b-%y", MONTHS),
        ("a", "%Y%b", MONTHS),
        ("a", "%m.%Y г", MONTHS),
        ("a", "Q{q} %Y", MONTHS[::3]),
        ("a", "{q}. Quartal %Y", MONTHS[::3]),
        ("a", "%G-W%V", every(400, weeks=1)),
        ("time", "%m/%d/%Y", every(4, datetime(2020, 3, 5, tzinfo=UTC), days=1)),
    ],
)
def test_the_first_advice_gives_the_right_times(tmp_path, header, form, moments):
    text = table(header, form, moments)
    message = error_of(tmp_path, text)
    lines, problems, _ = read_text(tmp_path, text, *shlex.split(re.search(f"[Uu]se((?: {FLAG})+)", message)[1]))
    assert (times(lines), problems) == (moments, []), message


def test_an_identifier_is_not_suggested_as_the_hour(tmp_path):
    assert "written. Use -tags sensor to" in error_of(tmp_path, table("date,sensor", "%F,%-H", every(48, hours=1)))


def test_a_run_of_readings_is_not_presented_as_events(tmp_path):
    assert "incomplete. About 24 rows share each time" in error_of(tmp_path, table("date", "%F", every(48, hours=1)))


def test_a_rare_remark_is_not_suggested_as_a_tag(tmp_path):
    text = table("time,coupler", "%F %R,", every(48, hours=1)) + "2020-01-27 00:00,attached,7.5\n"
    assert "Use -keep-all" in error_of(tmp_path, text)


def test_an_unnamed_number_beside_a_date_is_the_time_of_day_if_it_advances_like_a_clock(tmp_path):
    rows = "".join(f"53131 20260101 {clock} 3.5\n" for clock in (1650, 1655, 1700, 1705))
    assert times(read_text(tmp_path, rows)[0]) == every(4, datetime(2026, 1, 1, 16, 50, tzinfo=UTC), minutes=5)
    pressures = "".join(f"53131 20260101 {pressure} 3.5\n" for pressure in (1013, 1014, 1012, 1015))
    assert "if it is the time of day" in error_of(tmp_path, pressures)


def test_a_listed_quarter_is_not_a_month(tmp_path):
    text = table("year,quarter", "%Y,{q}", MONTHS[::3])
    assert times(read_text(tmp_path, text, "-time", "year,quarter")[0]) == MONTHS[::3]


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "Year,Quarter,v\n2026,Q1,1\n",
        "Year,Quarter,v\n2025,Q4,1\n2026,Q1,2\n",
        "Year,Week,v\n2025,23,1\n2026,31,2\n",
        "Date,Settlement Period,v\n2026-03-01,36,1\n2026-03-02,35,2\n",
    ],
)
def test_a_period_that_does_not_distinguish_rows_is_a_field(tmp_path, text):
    lines, problems, _ = read_text(tmp_path, text)
    assert (len(lines), problems) == (text.count("\n") - 1, [])


def test_the_next_quarter_does_not_overwrite_the_previous_one(tmp_path):
    store, path = Store(tmp_path), tmp_path / "t.csv"
    store.points, store.readings = {("Quarter", 0): "Q1"}, store.saved
    path.write_text("Year,Quarter,v\n2026,Q1,1\n")
    assert read(path, target=store)[0]
    path.write_text("Year,Quarter,v\n2026,Q2,1\n")
    with pytest.raises(SourceError, match="use -time Year,Quarter"):
        read(path, target=store)


def test_decimal_years(tmp_path):
    text = "time,v\n2020.5,1\n2021.5,2\n"
    assert "use -time-format year" in error_of(tmp_path, text)
    lines = read_text(tmp_path, text, "-time-format", "year")[0]
    assert lines == ["t v=1i 2020-07-02T00:00:00Z", "t v=2i 2021-07-02T12:00:00Z"]


def test_an_interval_with_a_duration_is_stored_at_its_start(tmp_path):
    moments = every(3, hours=1)
    assert times(read_text(tmp_path, table("time", "%FT%T+00:00/PT1H", moments))[0]) == moments


@pytest.mark.slow
@pytest.mark.parametrize("day", ["2025-03-29", "2025-10-25"])
def test_periods_count_from_local_midnight(tmp_path, day):
    zone = ZoneInfo("Europe/London")
    moments = every(140, datetime.fromisoformat(day).replace(tzinfo=zone).astimezone(UTC), minutes=30)
    dates = [one.astimezone(zone).date() for one in moments]
    rows = [f"{date},{index - dates.index(date) + 1},1\n" for index, date in enumerate(dates)]
    flags = "-time", "date,p", "-period", "30m", "-timezone", zone.key
    for cut in (1, 51, 97):
        parts = (read_text(tmp_path, "date,p,v\n" + "".join(part), *flags)[0] for part in (rows[:cut], rows[cut:]))
        assert [one for part in parts for one in times(part)] == moments


@pytest.mark.parametrize(
    ("cells", "message"),
    [
        ("2025-03-29,48,1\n2025-03-30,46,1\n2025-03-31,1", "only 23 hours"),
        ("2025-10-26,49", "-timezone"),
        ("2025-10-26,0", "number from 1"),
        ("2025-10-26 10:00,1", "needs a date"),
    ],
)
def test_periods_must_fit_their_day(tmp_path, cells, message):
    assert message in error_of(tmp_path, f"date,p,v\n{cells},1\n", "-time", "date,p", "-period", "30m")


def test_hours_up_to_24_get_a_note(tmp_path):
    text = "date,hour,v\n2020-01-27,1,5\n2020-01-27,24,6\n"
    assert "use -period 1h" in read_text(tmp_path, text)[2]
    assert times(read_text(tmp_path, text, "-period", "1h")[0]) == every(2, hours=23)


def test_a_marked_hour_is_the_repeated_hour(tmp_path):
    text = "date,hour,v\n" + "".join(f"2025-10-26,{hour},1\n" for hour in (1, 2, "2A", *range(3, 24)))
    lines = read_text(tmp_path, text, "-timezone", "Europe/Warsaw")[0]
    assert times(lines) == every(24, datetime(2025, 10, 25, 23, tzinfo=UTC), hours=1)


def test_the_months_of_a_grid_of_days_can_have_any_name(tmp_path):
    text = f"a,b,{','.join(map(str, range(1, 32)))}\n" + "".join(f"{one:%Y,%m},0.5{',' * 30}\n" for one in MONTHS)
    assert times(read_text(tmp_path, text, "-unpivot", "v")[0]) == MONTHS


def test_a_grid_for_a_day_of_23_hours(tmp_path):
    text = f"date,{','.join(map(str, range(1, 47)))}\n2024-03-31{',0.5' * 46}\n"
    lines = read_text(tmp_path, text, "-unpivot", "v", "-unpivot-start", "00:00", "-timezone", "Europe/London")[0]
    assert times(lines) == every(46, datetime(2024, 3, 31, tzinfo=UTC), minutes=30)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("day", "cells"),
    [
        ("03-31", "11 " + "1" * 21),
        ("03-31", "1" * 23 + " "),
        ("10-27", "1" * 24),
        ("10-27", "1" * 25),
        ("10-27", "1" * 24 + " "),
    ],
)
def test_an_unfinished_row_has_the_same_times_when_the_clocks_change(tmp_path, day, cells):
    header = f"date,{','.join(f'H{hour + 1}' for hour in range(len(cells)))}"
    flags = "-unpivot", "v", "-unpivot-start", "00:00", "-timezone", "Europe/Berlin"
    whole, part = (
        read_text(tmp_path, f"{header}\n2024-{day},{','.join(own)}\n", *flags)[0]
        for own in (cells, cells[:12].ljust(len(cells)))
    )
    assert len(part) > 10
    assert part == whole[: len(part)]


def test_a_format_finds_its_column(tmp_path):
    assert times(read_text(tmp_path, table("a", "%Y%b", MONTHS), "-time-format", "%Y%b")[0]) == MONTHS


@pytest.mark.slow
def test_any_number_of_rows_with_one_word_are_skipped(tmp_path):
    moments = every(300, days=1)
    lines, problems, _ = read_text(tmp_path, table("date,a", "%A,,\n%F,1", moments), "-header", "1")
    assert (times(lines), problems) == (moments, [])


def test_years_below_a_group_heading_are_the_time(tmp_path):
    assert times(read_text(tmp_path, table("Industry Year", "%Y", MONTHS[::12]))[0]) == MONTHS[::12]
