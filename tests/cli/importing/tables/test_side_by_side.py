"""Tables that stand side by side, compared with the same tables in separate files."""

import random
from itertools import zip_longest

import pytest

from tests.cli.importing.tables.reading import read, read_text
from tests.cli.importing.tables.test_time_advice import error_of
from tests.cli.importing.tables.test_workbooks import workbook
from tests.helpers.examples import by_profile


@pytest.fixture(params=["csv", "xlsx"])
def points(request, tmp_path):
    def points(lines, *flags):
        path = tmp_path / f"t.{request.param}"
        if request.param == "csv":
            path.write_text("\n".join(lines))
        else:
            workbook(Data=[line.split(",") for line in lines]).save(path)
        found, mistakes, _ = read(path, *flags)
        assert not mistakes
        return sorted(found)

    return points


@pytest.mark.slow
@pytest.mark.parametrize(
    ("names", "gap"),
    [
        (("Date", "Date", "Date"), ","),
        (("Tarih", "Tarih.1"), ","),
        (("Date", "Timestamp"), ",,"),
        (("", ""), ",,"),
        (("Date,Time", "Date,Time"), ",,,"),
    ],
)
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_each_table_has_its_own_times(points, names, gap, seed):
    lengths, tables = random.Random(seed).sample([2, 9, 20], 3), []
    for number, name in enumerate(names):
        clock = f"{',' if ',' in name else ' '}0{number}:30"
        rows = [f"2026-03-{day + 1:02}{clock},{day}.5" for day in range(lengths[number])]
        tables.append([f"{name},{('mm', 'wind', 'sun')[number]}", *rows])
    joined = map(gap.join, zip_longest(*tables, fillvalue="," * tables[0][0].count(",")))
    assert points(joined) == sorted(point for table in tables for point in points(table))


@pytest.mark.slow
@pytest.mark.parametrize("flags", [(), ("-time", "Date")])
def test_titles_distinguish_equal_names(points, flags):
    lines = ["Gold,,,Oil,", "Date,Price,,Date,Price", "2026-03-01,1.5,,2026-03-02,2.5"]
    assert points(lines, *flags) == points(["Date,Gold Price,Oil Price", "2026-03-01,1.5,", "2026-03-02,,2.5"])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "row", "flags"),
    [
        ("Date,a,,Date,b", "1.5,,2026-03-01,2.5", ()),
        ("Date,a,,Due date,b", "1.5,,2026-03-09,2.5", ("-time", "Date")),
        ("Date,Max,Date,Min,Date", "2.5,2026-03-09,1.5,2026-03-11", ()),
        ("Date,a,,Timestamp,b", "1.5,,2026-03-09,2.5", ("-time", "Date")),
    ],
)
def test_further_times_that_are_fields(points, header, row, flags):
    [point] = points([header, f"2026-03-01,{row}"], *flags)
    assert '="2026-03-' in point


@pytest.mark.slow
def test_dates_in_the_margin_are_not_a_table(points):
    rows = ["2026-03-01,1.5,,2026-01-07,", "2026-03-02,2.5,,,16", "2026-03-03,3.5,,,17"]
    assert len(points(["Date,a,,,", *rows])) == 3


def test_dates_that_are_named_after_their_values(tmp_path):
    lines = read_text(tmp_path, "Gold Date,Gold,Oil Date,Oil\n2024-01-15,1.5,2023-01-16,2.5\n")[0]
    assert lines == ["t Gold=1.5 2024-01-15T00:00:00Z", "t Oil=2.5 2023-01-16T00:00:00Z"]


def test_numbered_dates_of_one_record_stay_together(tmp_path):
    assert len(read_text(tmp_path, "date1,qty,date2,price\n2024-01-15,1.5,2024-01-16,2.5\n")[0]) == 1


def test_a_date_after_an_empty_column_is_not_guessed(tmp_path):
    text = "Date,Gold,,Settled,Oil\n2024-01-15,1.5,,2024-01-16,2.5\n"
    assert "If it is a field, use -time Date." in error_of(tmp_path, text)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("header", "row", "tags"),
    [
        ("time,a,,time,b", "1772323200,1.5,,1772409600,2.5", ","),
        ("a,Date,,b,Date", "1.5,2026-03-01,,2.5,2026-03-02", ","),
        ("Date,room,a,,Date,room,b", "2026-03-01,x,1.5,,2026-03-02,y,2.5", "x,y"),
        ("room,Date,a,,Date,b", "x,2026-03-01,1.5,,2026-03-02,2.5", "x,x"),
    ],
)
def test_other_arrangements(points, header, row, tags):
    left, right = tags.split(",")
    expected = points(["Date,room,a,b", f"2026-03-01,{left},1.5,", f"2026-03-02,{right},,2.5"], "-tags", "room")
    assert points([header, row], *(("-tags", "room") if left else ())) == expected
