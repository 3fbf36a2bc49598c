"""Every part of a file gives the true timestamps, or an error with flags that give them."""

import random
import re
import shlex
from contextlib import nullcontext
from datetime import UTC, datetime, timedelta
from itertools import combinations, pairwise, product
from zoneinfo import ZoneInfo

import openpyxl
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read, read_text
from tests.helpers.examples import by_profile

_FLAGS = re.compile(r"(?:Use|or) (-[a-z].*?)(?= if | or -|\.$)")


def read_times(tmp_path, header, cells, *flags):
    text = f"{header};v\n" + "".join(f"{cell};1.5\n" for cell in cells)
    return [datetime.fromisoformat(line.rpartition(" ")[2]) for line in read_text(tmp_path, text, *flags)[0]]


def needs_flag(tmp_path, header, cells, expected, *flags):
    """Check that the times are the expected ones, at once or with one of the suggestions of an error."""
    try:
        found = read_times(tmp_path, header, cells, *flags)
    except SourceError as error:
        message = error.message
    else:
        assert found == expected, cells
        return False
    choices = map(shlex.split, _FLAGS.findall(message))
    assert any(read_times(tmp_path, header, cells, *flags, *one) == expected for one in choices), message
    return True


def parts(generator, count):
    """Return slices for a whole file and for a partition of it that includes a single row."""
    single = generator.randrange(count)
    cuts = sorted({0, count, single, single + 1, generator.randrange(count)})
    return [slice(None), *(slice(*pair) for pair in pairwise(cuts))]


@pytest.mark.slow
def test_parts_give_the_true_times_or_an_error(tmp_path):
    forms = [
        *(("time", f"{date} %R") for date in ("%d/%m/%y", "%m/%d/%y", "%y/%m/%d", "%y-%m-%d", "%d.%m.%y", "%d.%m.%Y")),
        *(("time", form) for form in ("%-m/%-d/%Y %R", "%Y%m%d%H", "%Y%m%d%H%M", "%y%m%d%H%M%S", "{s}", "{s}000")),
        ("time", "%F %R-{end:%R}"), ("Date;Time", "%F;%-H"), ("Date;Time", "%F;%H%M"), ("Date;Klo", "%F;%R"),
        ("Date;Kind;Start", "%F;a;%R"), ("Date;Kind;Event time", "%F;a;%F %R"),
    ]  # fmt: skip
    generator, stops = random.Random(1), []
    for header, form in forms:
        for hours in (1, 7, 24 * 31) if header == "time" and "end" not in form else (1,):
            start = datetime(2021, 1, 1, tzinfo=UTC) + timedelta(hours=generator.randrange(20_000))
            moments = [start + timedelta(hours=hours * step) for step in range(30)]
            cells = [f"{one:{form.format(s=int(one.timestamp()), end=one + timedelta(hours=1))}}" for one in moments]
            stops += [needs_flag(tmp_path, header, cells[part], moments[part]) for part in parts(generator, 30)]
    assert 0.1 < sum(stops) / len(stops) < 0.5


@pytest.mark.slow
@pytest.mark.parametrize("direction", [1, -1])
@pytest.mark.parametrize("minutes", [30, 60])
def test_parts_around_a_repeated_hour(tmp_path, minutes, direction):
    start = datetime(2025, 10, 25, 23, tzinfo=UTC)
    moments = [start + timedelta(minutes=step) for step in range(60 - minutes, 181, minutes)][::direction]
    cells = [f"{one.astimezone(ZoneInfo('Europe/Berlin')):%F %R}" for one in moments]
    zone, stops = ["-timezone", "Europe/Berlin"], 0
    assert read_times(tmp_path, "time", cells, *zone) == moments
    for a, b in combinations(range(len(cells) + 1), 2):
        if direction < 0 and sorted(cell[-5:] for cell in cells[a:b]) == ["02:00", "02:30"]:
            # These two rows look like ascending ones, so only a longer file resolves them.
            with pytest.raises(SourceError, match="longer export"):
                read_times(tmp_path, "time", cells[a:b], *zone)
        else:
            stops += needs_flag(tmp_path, "time", cells[a:b], moments[a:b], *zone)
    assert stops


@pytest.mark.slow
@pytest.mark.parametrize("form", ["%d.%m.%y", "%d.%m.%Y", "%Y%m%d"])
def test_a_daily_import_needs_no_flag(tmp_path, form):
    today = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
    for day in (today - timedelta(days=age) for age in range(-1, 31, 2)):
        assert read_times(tmp_path, "date", [f"{day:{form}}"]) == [day]


@pytest.mark.parametrize(
    ("cells", "readings"),
    [
        (["26/01/13 10:00"], "2013-01-26 (day-first) or 2026-01-13 (year-first)"),
        (["25.01.13", "25.01.14"], "2025-01-13 (year-first) or 2013-01-25 (day-first)"),
        (["99/01/15", "13/01/15", "14/01/15"], "Use -dates year-first"),
        (["01.02.2025", "01.13.2025"], "Use -dates month-first"),
        (["1.5.2025 23:45", "1.6.2025 0:00"], "2025-01-05 (month-first) or 2025-05-01 (day-first)"),
        (["190105"], "-time-format %y%m%d if it is 2019-01-05"),
        (["2501190900"], "-precision s if it is 2049"),
        (["0", "1737277200", *["1737277200000"] * 3], "-precision s if it is 2025-01-19"),
        ([f"185001{day:02}00" for day in range(1, 31)], "-time-format %Y%m%d%H if it is 1850-01-01"),
        (["2025-01-19 00:00-06:00", "2025-01-19 06:00-12:00"], "'%Y-%m-%d %H:%M-%H:%M' if they are intervals"),
    ],
)
def test_an_error_shows_the_readings(tmp_path, cells, readings):
    with pytest.raises(SourceError, match=re.escape(readings)):
        read_times(tmp_path, "time", cells)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "cells", "expected"),
    [
        ("time", ["1701010100"] * 30, ["2023-11-26T14:48:20Z"] * 30),
        ("time;tz", ["2025-07-19 00:00;EDT"], ["2025-07-19T04:00Z"]),
        ("Date;Time", ["19.01.2025;15", "19.01.2025;30"], ["2025-01-19T00:15Z", "2025-01-19T00:30Z"]),
        ("Date;Time", ["19.01.2025;22", "19.01.2025;23"], ["2025-01-19T00:22Z", "2025-01-19T00:23Z"]),
        ("date;sunrise", ["2025-01-19;07:58"] * 2, ["2025-01-19T00:00Z"] * 2),
    ],
)
def test_the_number_of_rows_does_not_change_a_time(tmp_path, header, cells, expected):
    needs_flag(tmp_path, header, cells, list(map(datetime.fromisoformat, expected)))


@pytest.mark.slow
@pytest.mark.parametrize(
    "cell", ["2025-01-19T09:00:00.123456789{}Z", "1737277200.123456789{}", "1737277200123.456789{}"]
)
def test_rounding_is_reported(tmp_path, cell):
    assert "rounded" in read_text(tmp_path, f"time,v\n{cell.format(1)},1\n")[2]
    assert "rounded" not in read_text(tmp_path, f"time,v\n{cell.format(0)},1\n")[2]


def compare_parts(tmp_path, generator, header, cells, *flags):
    """Check that parts of a file give the times of the whole, unless either stops. Return the number of comparisons."""
    found = []
    for part in [
        *parts(generator, len(cells)),
        *(slice(at, at + generator.randint(2, 5)) for at in generator.sample(range(len(cells)), 3)),
    ]:
        try:
            found.append(read_times(tmp_path, header, cells[part], *flags))
        except SourceError:
            if not found:
                return 0
        else:
            assert found[-1] == found[0][part], (header, cells[part], flags, cells)
    return len(found) - 1


def random_dates(generator):
    letters = generator.choice(["dmy", "mdy", "ymd", "dmY", "mdY"])
    form = generator.choice("./-").join(f"%{letter}" for letter in letters) + generator.choice(["", " %R"])
    step = timedelta(hours=generator.choice([1, 7, 24, 168, 730, 744, 8_766])) * generator.choice([1, -1])
    start = datetime(1995, 1, 1) + timedelta(hours=generator.randrange(270_000))
    return "time", [f"{start + step * row:{form}}" for row in sorted(generator.sample(range(22), 16))]


def random_clocks(generator):
    form, minutes = generator.choice([("%H", 60), *product(["%H%M", "%H%M%S"], [5, 15, 60, 360])])
    # By itself, 1500 is 15:00 and not 00:15:00, so times with seconds keep their leading zeros.
    width, first = generator.choice([6 if "%S" in form else 0, len(form)]), generator.randrange(-12, 3)
    moments = [datetime(2025, 1, 19) + timedelta(minutes=minutes * (first + row)) for row in range(30)]
    return "Date;Time", [f"{one:%F};{str(int(f'{one:{form}}')).zfill(width)}" for one in moments]


def random_local_times(generator):
    zone, change = generator.choice(
        [
            ("Europe/Berlin", "2025-10-26T01Z"),
            ("America/Chicago", "2025-11-02T07Z"),
            ("America/Havana", "2025-11-02T05Z"),
        ]
    )
    step, copies = timedelta(minutes=generator.choice([10, 20, 30, 60, 90])), generator.choice([1, 2])
    moments = [datetime.fromisoformat(change) + step * row for row in range(-8, 8) for _ in range(copies)]
    form, flags = generator.choice(["%F %R", "%F %R", "%F %R %Z"]), generator.choice([[], ["-keep-all"]])
    cells = [f"{one.astimezone(ZoneInfo(zone)):{form}}" for one in moments[:: generator.choice([1, -1])]]
    return "time", cells, "-timezone", zone, *flags


@pytest.mark.slow
@pytest.mark.parametrize("make", [random_dates, random_clocks, random_local_times])
def test_parts_agree_with_the_whole(tmp_path, make):
    generator, count = random.Random(1), by_profile(quick=6, full=15)
    assert sum(compare_parts(tmp_path, generator, *make(generator)) for _ in range(count)) > count


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cell", "expected"),
    [("24.01.25", "2025-01-24"), ("25.01.13", "2013-01-25"), ("01.13.2025", "2025-01-13"), ("98.01.13", "1998-01-13")],
)
def test_dates_with_dots_need_no_flag(tmp_path, cell, expected):
    lines, _, notes = read_text(tmp_path, f"date;v\n{cell};1\n")
    assert lines == [f"t v=1i {expected}T00:00:00Z"]
    assert ("-dates year-first" in notes) == (cell == "25.01.13")


@pytest.mark.slow
def test_a_time_of_day_without_leading_zeros(tmp_path):
    cells = ["2025-01-19;93000;CET"] * 2_001 + ["2025-01-20;1500;CET"]
    expected = [datetime(2025, 1, 19, 8, 30, tzinfo=UTC)] * 2_001 + [datetime(2025, 1, 19, 23, 15, tzinfo=UTC)]
    assert read_times(tmp_path, "Date;Time;tz", cells) == expected
    assert read_times(tmp_path, "Date;HHMMSS;tz", cells[-1:]) == expected[-1:]


@pytest.mark.slow
def test_a_spreadsheet_time_that_rounds_to_midnight(tmp_path):
    book = openpyxl.Workbook()
    book.active.append(["Date", "Time", "v"])
    for row, serial in enumerate([0, 0.5, 0.999999999999], 2):
        book.active.append(["2025-01-19", serial, 0.999999999999])
        book.active.cell(row, 2).number_format = "hh:mm"
    book.save(tmp_path / "t.xlsx")
    expected = [f"t v=0.999999999999 {(1_737_244_800 + 43_200 * half) * 10**9}" for half in range(3)]
    assert read(tmp_path / "t.xlsx")[0] == expected


@pytest.mark.slow_except(utc=[""])
@pytest.mark.parametrize("flags", [[], ["-time-format", "%F %H:%M %Z"]])
@pytest.mark.parametrize(
    ("cell", "zone", "utc", "stops"),
    [
        ("2025-01-19 09:00 CST", "Asia/Shanghai", "01", False),
        ("2025-01-19 09:00 CST", "Asia/Hong_Kong", "01", False),
        ("1988-07-19 09:00 CDT", "Asia/Shanghai", "00", False),
        ("2025-01-19 09:00 PST", "Asia/Manila", "01", False),
        ("2025-01-19 09:00 PST", "Europe/Berlin", "17", False),
        ("2025-07-19 09:00 CST", "America/Chicago", "15", False),
        ("2025-11-02 01:00 CST", "America/Chicago", "07", False),
        ("2025-01-19 09:00 CST", "Europe/Berlin", "", True),
    ],
)
def test_an_abbreviation_follows_the_zone_that_uses_it(tmp_path, cell, zone, utc, stops, flags):
    with pytest.raises(SourceError, match="does not use") if stops else nullcontext():
        found = read_times(tmp_path, "time", [cell], "-timezone", zone, *flags)
        assert found == [datetime.fromisoformat(f"{cell[:10]}T{utc}Z")]


@pytest.mark.slow
def test_the_repeated_hour_in_files_with_different_zones(tmp_path):
    for name in "Berlin", "Paris":
        text = f"#timezone Europe/{name}\n#datatype dateTime:2006-01-02 15:04,double\ntime,v\n2025-10-26 02:00,1\n"
        (tmp_path / f"{name}.csv").write_text(text)
    with pytest.raises(SourceError, match="-repeated-hour second"):
        read(tmp_path)
    assert [line.split()[-1] for line in read(tmp_path, "-repeated-hour", "second")[0]] == ["1761440400000000000"] * 2


@pytest.mark.parametrize(("rows", "merged"), [(["1,", ",2", "1,2", ","], "1"), (["1,2", "1,2", "1,"], "")])
def test_merged_rows_are_distinguished_from_repeated_ones(tmp_path, rows, merged):
    notes = read_text(tmp_path, "time,a,b\n" + "".join(f"2025-01-19,{row}\n" for row in rows))[2]
    assert "".join(re.findall(r"additional fields of (\S+) row", notes)) == merged


def test_rows_that_usually_share_a_time_need_a_flag_in_a_repeated_hour(tmp_path):
    cells = [f"2025-10-26 {clock}" for clock in ("00:15", "02:15", "03:15") for _ in range(2)]
    expected = [
        datetime.fromisoformat(cell).replace(tzinfo=ZoneInfo("Europe/Berlin")).astimezone(UTC) for cell in cells
    ]
    assert needs_flag(tmp_path, "time", cells, expected, "-timezone", "Europe/Berlin")
