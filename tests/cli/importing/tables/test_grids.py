"""Tables whose times run across the columns, compared with the points from which they were generated."""

import csv
import random
import re
import shlex
from datetime import UTC, datetime, timedelta
from zoneinfo import ZoneInfo

import openpyxl
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read, read_text

UNPIVOT = ("-unpivot", "value")
MONTHS = [
    "Jan,Feb,Mar,Apr,May,Jun,Jul,Aug,Sep,Oct,Nov,Dec",
    "Jän.,Febr.,März,Apr.,Mai,Juni,Juli,Aug.,Sept.,Okt.,Nov.,Dez.",
    "janv.,févr.,mars,avr.,mai,juin,juil.,août,sept.,oct.,nov.,déc.",
    "ENERO,FEBRERO,MARZO,ABRIL,MAYO,JUNIO,JULIO,AGOSTO,SEPTIEMBRE,OCTUBRE,NOVIEMBRE,DICIEMBRE",
    "1,2,3,4,5,6,7,8,9,10,11,12",
]
YEARS = range(2019, 2023)


def at(year, month=1, day=1):
    return datetime(year, month, day, tzinfo=UTC)


def shape(name, choose):
    """Return the rows of a header, and for each data row its labels and the time of each cell."""
    months = dict(enumerate(choose(MONTHS).split(","), 1))
    days, spelling = [at(2024, 1, day) for day in range(28, 32)], choose(["%F", "%d.%m.%Y", "%m/%d/%Y", "%d %b %Y"])
    step = timedelta(minutes=choose([15, 30, 60]))
    slots = [index * step for index in range(timedelta(days=1) // step)]
    starts, ends = ([f"{days[0] + slot + step * end:%H:%M}" for slot in slots] for end in (0, 1))
    daily = [([f"{day:{spelling}}"], [day + slot for slot in slots]) for day in days]
    return {
        "months": ([["Year", *months.values()]], [([y], [at(y, m) for m in months]) for y in YEARS]),
        "quarters": ([["", "Q1", "Q2", "Q3", "Q4"]], [([y], [at(y, m) for m in (1, 4, 7, 10)]) for y in YEARS]),
        "month rows": ([["Month", *YEARS]], [([months[m]], [at(y, m) for y in YEARS]) for m in months]),
        "years": ([[f"{y} [YR{y}]" for y in YEARS]], [([], list(map(at, YEARS)))]),
        "dates": ([[f"{day:{spelling}}" for day in days]], [([], days)]),
        "two rows": (
            [[y if m == 1 else "" for y in YEARS for m in months], [*months.values()] * len(YEARS)],
            [([], [at(y, m) for y in YEARS for m in months])],
        ),
        "days": (
            [["Year", "Month", *range(1, 32)]],
            [([2024, months[m]], [at(2024, m, d + 1) for d in range(count)]) for m, count in ((1, 31), (2, 29))],
        ),
        "ranges": ([["Date", *map("-".join, zip(starts, ends, strict=True))]], daily),
        "ends": ([["Date", *ends]], [(labels, [time + step for time in times]) for labels, times in daily]),
        "numbered": ([["Date", *(f"H{index + 1}" for index in range(len(slots)))]], daily),
        "clock rows": (
            [["Time", *(f"{day:{spelling}}" for day in days)]],
            [([start], [day + slot for day in days]) for start, slot in zip(starts, slots, strict=True)],
        ),
    }[name]


def save(path, rows, delimiter=","):
    if path.suffix == ".csv":
        with path.open("w", newline="") as file:
            csv.writer(file, delimiter=delimiter).writerows(rows)
    else:
        book = openpyxl.Workbook()
        for row in rows:
            book.active.append(row)
        book.save(path)
    return path


def follow(path, *flags):
    """Return the sorted points after adding the first flag that each error or note suggests."""
    try:
        lines, mistakes, message = read(path, *flags)
        if "-unpivot" not in message:
            assert not mistakes
            return sorted(lines)
    except SourceError as error:
        message = str(error)
    flag = shlex.split((re.search("-unpivot value", message) or re.search(r" -[a-z-]+ \S*[\w']", message))[0])
    assert flag[0] not in flags, message
    return follow(path, *flags, *flag)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "suffix"), [(1, "csv"), (2, "xlsx")])
@pytest.mark.parametrize(
    "name",
    [
        "months", "quarters", "month rows", "years", "dates", "two rows", "days", "ranges", "ends", "numbered",
        "clock rows",
    ],
)  # fmt: skip
def test_the_whole_its_parts_and_stacked_parts_give_the_generated_points(tmp_path, name, seed, suffix):
    choose = random.Random(f"{name}{seed}").choice
    head, body = shape(name, choose)
    head = [["site" if row is head[-1] else "", *row] for row in head]
    rows, expected = [], []
    for site in ("north", "south", "Marketing"):
        for labels, times in body:
            values = [7.5, *(choose(["", 0, 1, 2020, -2.25, choose(range(3000))]) for _ in times[1:])]
            rows.append([site, *labels, *values])
            pairs = [(time, value) for time, value in zip(times, values, strict=True) if value != ""]
            expected += [f"t,site={site} value={value} {int(time.timestamp()) * 10**9}" for time, value in pairs]
    path, title, cut = tmp_path / f"t.{suffix}", choose([[], [["Report 2026"], []]]), choose(range(1, len(rows)))

    def points(rows, *flags):
        return follow(save(path, title + head + rows, choose(",;\t")), *flags)

    assert points(rows) == sorted(expected)
    assert sorted(points(rows[:cut], *UNPIVOT) + points(rows[cut:], *UNPIVOT)) == sorted(expected)
    assert points([*rows[:cut], [], *head, *rows[cut:]], *UNPIVOT) == sorted(expected)


@pytest.fixture
def unpivot(tmp_path):
    def unpivot(text, *flags):
        lines, mistakes, _ = read_text(tmp_path, text, "-unpivot", "v", *flags)
        return [line[2:].removesuffix("-01T00:00:00Z") for line in lines] + mistakes

    return unpivot


def test_without_the_flag_a_csv_file_keeps_its_fields(tmp_path):
    lines, _, notes = read_text(tmp_path, "Year,Q1,Q2,Q3,Q4\n2020,5,6,7,8\n")
    assert lines == ["t Q1=5i,Q2=6i,Q3=7i,Q4=8i 2020-01-01T00:00:00Z"]
    assert "t.csv:1: quarters run across the columns. Use -unpivot value" in notes


@pytest.mark.slow
@pytest.mark.parametrize(
    "text",
    [
        "time,a,b\n2024-01-01,2001,2002\n2024-01-02,2003,2004\n",
        "k,a,b,date\nx,2001,2002,2024-01-01\ny,5,6,2024-01-02\n",
        "time,T1,T2,T3,T4\n2024-01-01,1,2,3,4\n",
        "job,start,end,n\na,2024-01-01,2024-01-02,1\nb,2024-01-03,2024-01-04,2\n",
        "Period,2024-01-01,2024-01-02\ndate,a,b\n2024-01-01,1,2\n",
    ],
)
def test_ordinary_tables_are_not_grids(tmp_path, text):
    assert "-unpivot" not in read_text(tmp_path, text)[2]
    with pytest.raises(SourceError, match="cannot find a row of years"):
        read_text(tmp_path, text, *UNPIVOT)


def test_every_cell_is_stored_or_reported(tmp_path, unpivot):
    text = "Year,Jan,Fbe,Mar,Annual\n2020,1,2,3,6\n2O21,4,,,\n2022,1,2,3,4,5\nTotal,5,2,3,6\n"
    assert unpivot(text) == [
        "v=1,Annual=6 2020-01",
        "v=3 2020-03",
        "4: the row has more cells than the header",
        "2: the row has no valid timestamp: [2020, Fbe]",
        "3: the row has no valid timestamp: [2O21, Jan]",
    ]
    assert re.search(r"each row: Annual.\n.*skipping 4 cells.*Total", read_text(tmp_path, text, *UNPIVOT)[2])


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("k,20211),2022 est.\na,1,2\n", ["k=a v=1 2021-01", "k=a v=2 2022-01"]),
        ("k,2020,2021\na,1,\nk,2016,2017\nb,,2\n", ["k=a v=1 2020-01", "k=b v=2 2017-01"]),
        ("k,2020,2021\na,1,\nb,2016,2017\n", ["k=a v=1 2020-01", "k=b v=2016 2020-01", "k=b v=2017 2021-01"]),
        ("2020,Jan,Feb\na,1,\n2021,Jan,Feb\na,,2\n", ["column1=a v=1 2020-01", "column1=a v=2 2021-02"]),
        (",in,,out,\nk,2020,2021,2020,2021\na,1,,,2\n", ["group=in,k=a v=1 2020-01", "group=out,k=a v=2 2021-01"]),
        ("k,2020,,2021,\n,in,out,in,out\na,1,,,2\n", ["group=in,k=a v=1 2020-01", "group=out,k=a v=2 2021-01"]),
        (",2020,,,2021\nk,Q3,Q4,Total,Q1\na,,1,1,2\n", ["k=a v=1 2020-10", "k=a v=2 2021-01"]),
        ("Year,Jan,Feb\n2020-12-31,,2\n", ["v=2 2020-02"]),
        (",2020,2021\nJan 31,,\n1-Feb,,2\nMar 01,3,\n", ["v=2 2021-02", "v=3 2020-03"]),
        (",2020,2021\nk,Jun,Jun\na,1,2\n", ["k=a v=1 2020-06", "k=a v=2 2021-06"]),
        ("Yr,Jan,Feb\n99,,2\n", ["v=2 1999-02"]),
        (",2020,2021\nI,1,\nII,,2\nIII,,3\nIV,4,\n", ["v=1 2020-01", "v=2 2021-04", "v=3 2021-07", "v=4 2020-10"]),
        ("Year,Jan,Feb\n2020,,2\n\nk,2018,2019\na,1,\n", ["v=2 2020-02", "k=a v=1 2018-01"]),
        ("k,Lat,2020,2021\na,4.5,1,\n", ["k=a Lat=4.5,v=1 2020-01"]),
        ("k,2020,flag,2021,flag\na,1,,2,est\n", ["k=a v=1 2020-01", 'k=a v=2,flag="est" 2021-01']),
        ("u,geo\\time\t2021M02 \t2021M01 \nNR,AT\t1.5 p\t: \n", ['geo=AT,u=NR v=1.5,flag="p" 2021-02']),
    ],
)
def test_headers(unpivot, text, expected):
    assert unpivot(text) == expected


@pytest.mark.parametrize(
    ("text", "flag", "expected"),
    [
        ("Year,Dec,Jan\n2020,1,2\n", "-unpivot-start same-year", ["v=1 2020-12", "v=2 2021-01"]),
        (",2020,2021\nDec,1,\nJan,2,\n", "-unpivot-start previous-year", ["v=1 2019-12", "v=2 2020-01"]),
        ("k,Dec,Jan\na,1,2\n", "-unpivot-start 2025", ["k=a v=1 2025-12", "k=a v=2 2026-01"]),
        ("Week,2020,2021\n7,1,\n", "-tags Week", ["Week=7 v=1 2020-01"]),
        (
            "k,2020,2021\na,1,\n\nb,1950,1990\n",
            "-header 1",
            ["k=a v=1 2020-01", "k=b v=1950 2020-01", "k=b v=1990 2021-01"],
        ),
        ("k,Jan,Feb\na,1,\n2026\na,,2\n", "-unpivot-start 2025", ["k=a v=1 2025-01", "k=a v=2 2026-02"]),
        ("k,Jan-24,Feb-24\na,,2\n", "-time-format '%b-%y'", ["k=a v=2 2024-02"]),
        ("day,00:00,12:00\n01/02/2024,1,\n", "-dates day-first", ["v=1 2024-02"]),
        ("a,b,00:00,12:00\n2024-01-01,2024-02-01,1,\n", "-time b", ["a=2024-01-01 v=1 2024-02"]),
        (
            "Gas\n,2020,2021\nJan,1,\nOil\n,2018,2019\nJan,2,\n",
            "-tags section",
            ["section=Gas v=1 2020-01", "section=Oil v=2 2018-01"],
        ),
        (
            "k,2020,2021\nGas\na,1,\nOil\na,2,\n",
            "-tags section",
            ["k=a,section=Gas v=1 2020-01", "k=a,section=Oil v=2 2020-01"],
        ),
    ],
)
def test_ambiguous_grids_need_a_flag(unpivot, text, flag, expected):
    with pytest.raises(SourceError, match=flag):
        unpivot(text)
    assert unpivot(text, *shlex.split(flag)) == expected


@pytest.mark.slow
@pytest.mark.parametrize(("day", "count"), [("2024-03-31", 46), ("2024-10-27", 50), ("2024-10-28", 48)])
@pytest.mark.parametrize("first", [0, 1])
def test_numbered_intervals_count_elapsed_time_when_the_clocks_change(tmp_path, day, count, first):
    path = save(tmp_path / "t.csv", [["date", *range(1, 51)], [day, *range(count)]])
    flags = (*UNPIVOT, "-unpivot-start", f"00:{30 * first:02}")
    midnight = int(datetime.fromisoformat(day).replace(tzinfo=ZoneInfo("Europe/London")).timestamp())
    expected = [f"t value={index} {(midnight + 1800 * (index + first)) * 10**9}" for index in range(count)]
    assert read(path, *flags, "-timezone", "Europe/London")[0] == expected
    with pytest.raises(SourceError, match=r"csv:1: .*-unpivot-start 00:00 .* -unpivot-start 00:30"):
        read(path, *UNPIVOT)
    if count > 48:
        with pytest.raises(SourceError, match=r"csv:2: .* -timezone"):
            read(path, *flags)


def test_hours_that_end_at_the_clock_change(tmp_path):
    path = save(tmp_path / "t.csv", [["date", *range(1, 26)], ["2024-03-30", *range(24)], ["2024-03-31", *range(23)]])
    lines = read(path, *UNPIVOT, "-unpivot-start", "01:00", "-timezone", "Europe/London")[0]
    assert [int(line.split()[-1]) / 10**9 - at(2024, 3, 30).timestamp() for line in lines] == [
        *range(3600, 48 * 3600, 3600)
    ]


def test_a_repeated_heading_is_the_repeated_hour(tmp_path):
    hours = [f"{hour}:00" for hour in sorted([*range(24), 2])]
    path = save(tmp_path / "t.csv", [["date", *hours], ["2024-10-27", *range(25)]])
    start = int(at(2024, 10, 27).timestamp()) - 7200
    expected = [f"t value={hour} {(start + 3600 * hour) * 10**9}" for hour in range(25)]
    assert read(path, *UNPIVOT, "-timezone", "Europe/Berlin")[0] == expected


def test_nem12(tmp_path):
    rows, expected = [[100, "NEM12", 202401030000, "A", "B"]], []
    for suffix, minutes in (("E1", 30), ("B1", 15)):
        values = [f"{index}.125" for index in range(1440 // minutes)]
        rows += [[200, "N1", "E1B1", 1, suffix, "", 7, "kWh", minutes, ""], [300, 20240102, *values, "V", "", ""]]
        rows += [[400, 1, 2, "S14"], [400, 3, len(values), "A"]]
        for index, value in enumerate(values):
            time = int(at(2024, 1, 2).timestamp()) - 36_000 + 60 * minutes * index
            quality = "S14" if index < 2 else "A"
            expected.append(f't,nmi=N1,suffix={suffix},unit=KWH value={value},quality="{quality}" {time * 10**9}')
    assert follow(save(tmp_path / "t.csv", [*rows, [900]])) == sorted(expected)
    with pytest.raises(SourceError, match="csv:10: invalid NEM12 record: expected 96 values"):
        read(save(tmp_path / "t.csv", [*rows, rows[2]]), *UNPIVOT)


def test_a_folder_can_have_grids_and_ordinary_tables(tmp_path):
    save(tmp_path / "a.csv", [["k", 1970, 1971], ["x", 1, ""]])
    save(tmp_path / "b.csv", [["time", "n"], ["1970-01-01", 2.5]])
    assert follow(tmp_path) == ["a,k=x value=1 0", "b n=2.5 0"]


@pytest.mark.slow
def test_a_long_grid_keeps_its_line_numbers_and_stops_at_a_stray_quote(tmp_path):
    text = f"k,{','.join(map(str, range(1900, 2000)))}\n" + "".join(f"k{row}{',1' * 100}\n" for row in range(600))
    with pytest.raises(SourceError, match=r"csv:602: this row has the same time.*csv:9"):
        read_text(tmp_path, f"{text}k7,2\n", *UNPIVOT)
    with pytest.raises(SourceError, match="csv:592: a quote"):
        read_text(tmp_path, text.replace("k590", '"k590'), *UNPIVOT)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("k,2020,2021\na,1,2\n\nname,low,high\nb,3,4\n", "csv:4: a different kind of table"),
        ("Date,11:00,12:00,1:00\n2024-01-01,1,2,3\n", "csv:1: .* AM and PM"),
        ("k,2020,2021,2020\na,1,2,3\n", "csv:1: the heading 2020 occurs twice"),
        ("k,2020,2021,2022,2023\na,1,2,3,4\nb,1990,2000,2005,2019\nc,1,2,3,4\n", "csv:3: this row may have values"),
        ("k,2020,2021,2022,2023\na,1,2,3,4\nb,1801,1802,1803,1804\nc,1,2,3,4\n", "csv:3: this row may have values"),
        ("k,2020,2021,k,2022,2023\na,1,2,b,3,4\n", "csv:1: tables are side by side"),
    ],
)
def test_values_do_not_get_the_wrong_heading(unpivot, text, message):
    with pytest.raises(SourceError, match=message):
        unpivot(text)
