"""CSV variants from people, spreadsheets and InfluxDB yield the same points, or are rejected with a reason."""

from __future__ import annotations

import gzip
from typing import TYPE_CHECKING

import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read

if TYPE_CHECKING:
    from pathlib import Path

PLAIN = "time,room,temp,count\n2026-01-31T12:00:00Z,bad,21.5,1\n2026-02-13T13:00:00Z,küche,-1022.25,2\n"
POINTS = ["house,room=bad temp=21.5,count=1i 1769860800", "house,room=küche temp=-1022.25,count=2i 1770987600"]
GERMAN = "Datum;Raum;Temp;Anzahl\n31.01.2026 12:00;bad;21,5;1\n13.02.2026 13:00:00;küche;-1.022,25;2\n"
GERMAN_POINTS = [
    "house,Raum=bad Temp=21.5,Anzahl=1i 1769860800",
    "house,Raum=küche Temp=-1022.25,Anzahl=2i 1770987600",
]
ENGLISH = "Date/Time (UTC)|room|temp|count\n1/31/2026 12:00 PM|bad|21.5|1\n2/13/2026 1:00:00 PM|küche|-1,022.25|2\n"


def seconds(lines: list[str]) -> list[str]:
    return [line.removesuffix("000000000") for line in lines]


@pytest.mark.parametrize(
    ("content", "tag", "expected"),
    [
        (PLAIN.encode(), "room", POINTS),
        (gzip.compress(PLAIN.encode(), mtime=0), "room", POINTS),
        (PLAIN.encode("utf-8-sig"), "room", POINTS),
        (PLAIN.encode("utf-16"), "room", POINTS),
        (PLAIN.encode("cp1252"), "room", POINTS),
        (PLAIN.replace("\n", "\r\n").encode(), "room", POINTS),
        (PLAIN.replace("\n", "\r").encode(), "room", POINTS),
        (PLAIN.replace(",", "\t").encode(), "room", POINTS),
        (PLAIN.replace(",", " , ").encode(), "room", POINTS),
        (PLAIN.replace("\n", ",,\n").encode(), "room", POINTS),
        (PLAIN.replace("\n", "\n\n").encode(), "ROOM", POINTS),
        (f'Rooms of the house,,,\n"a\nb",,,\n\n{PLAIN}'.encode(), "room", POINTS),
        (PLAIN.replace("count\n", "count\n,,°C,\n", 1).encode(), "room", POINTS),
        (GERMAN.encode(), "Raum", GERMAN_POINTS),
        (f"sep=;\n{GERMAN}".encode("cp1252"), "Raum", GERMAN_POINTS),
        (GERMAN.replace("1.022", "1\u202f022").encode(), "Raum", GERMAN_POINTS),
        (GERMAN.replace("31.01.2026 12:00", "31. Jan 2026, 12:00").encode(), "Raum", GERMAN_POINTS),
        (GERMAN.replace("Datum", "Datum;Uhrzeit").replace("2026 ", "2026;").encode(), "Raum", GERMAN_POINTS),
        (GERMAN.replace("12:00;", "12:00 Uhr;").encode(), "Raum", GERMAN_POINTS),
        (GERMAN.replace("Datum", "Datum;Zeit").replace("31.01.2026 12:00", "20260131;1200")
         .replace("13.02.2026 13:00:00", "20260213;130000").encode(), "Raum", GERMAN_POINTS),
        (ENGLISH.encode(), "room", POINTS),
        (PLAIN.replace("2026-01-31T12:00:00Z", "1769860800").replace("2026-02-13T13:00:00Z", "1770987600.0").encode(),
         "room", POINTS),
        (PLAIN.replace("2026-01-31T12:00:00Z", "1769860800000").replace("2026-02-13T13:00:00Z", "1770987600000")
         .encode(), "room", POINTS),
    ],
)  # fmt: skip
@pytest.mark.slow
def test_every_variant_yields_same_points(tmp_path: Path, content: bytes, tag: str, expected: list[str]) -> None:
    path = tmp_path / "house.csv"
    path.write_bytes(content)
    lines, mistakes, _ = read(path, "-tags", tag)
    assert seconds(lines) == expected
    assert mistakes == []


@pytest.mark.slow_except(answer=["v=5i 1767225600"])
@pytest.mark.parametrize(
    ("text", "flags", "cause", "answer"),
    [
        ("date,v\n01/02/2026,5\n", ["-dates", "day-first"], "-dates day-first or -dates month-first", "1769904000"),
        ("date,v\n01/02/2026,5\n", ["-dates", "month-first"], "such as .01/02/2026.", "1767312000"),
        ("time;v\n2026-01-01;1.234\n", ["-decimal", "comma"], "-decimal point or -decimal comma", "v=1234 1767225600"),
        ("time;v\n2026-01-01;1.234\n", ["-decimal", "point"], "may be an integer", "v=1.234 1767225600"),
        ("time,v\n7200,5\n", ["-precision", "s"], "-precision s, ms, u or ns", "v=5i 7200"),
        ("when,v\n1767225600,5\n", ["-time", "when"], "-time.*are: when, v", "v=5i 1767225600"),
        ("time,room,v\n2026-01-01,a,5\n2026-01-01,b,6\n", ["-tags", "room"], "Use -tags room", "room=a v=5i"),
    ],
)
def test_ambiguous_input_is_rejected_with_resolving_flag(
    tmp_path: Path, text: str, flags: list[str], cause: str, answer: str
) -> None:
    path = tmp_path / "t.csv"
    path.write_text(text)
    with pytest.raises(SourceError, match=cause):
        read(path)
    assert answer in read(path, *flags)[0][0]


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ("time,v\n2026-01-01,21,5\n", "decimal comma needs quotes"),
        ("time,v\n46053.5,1\n", "day numbers"),
        ("time,v\n", "no row has a timestamp"),
        ("time,v\n2026-01-01,x\n", 'such as "x", so it cannot be float'),
        ("time,v\n31/01/2026,1\n01/31/2026,2\n", "the order of day and month is inconsistent"),
    ],
)
def test_unreadable_input_is_rejected_with_cause(tmp_path: Path, text: str, cause: str) -> None:
    path = tmp_path / "t.csv"
    path.write_text(text)
    with pytest.raises(SourceError, match=cause):
        read(path, "-types", "v=float")


@pytest.mark.slow
def test_rows_without_timestamp_are_reported_with_line_number(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text('time,v,s\n2026-01-01,1,"a\nb"\n\nTotal,1,\n,,\n2026-01-02,2,c,d\n2026-01-03,3\n')
    lines, mistakes, _ = read(path)
    assert lines == ['t v=1i,s="a', 'b" 1767225600000000000', "t v=3i 1767398400000000000"]
    assert mistakes == ["7: the row has more cells than the header", "5: the row has no valid timestamp: Total"]


@pytest.mark.slow
def test_types_are_inferred_from_whole_column_and_reported(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text(
        "time,a,b,zip,on,big,none\n2026-01-01,1,1,01067,TRUE,9007199254740993,\n2026-01-02,n/a,1.5,89073,false,0,\n"
    )
    lines, _, told = read(path)
    assert lines[0] == f't a=1i,b=1,zip="01067",on=true,big={2**53 + 1}i 1767225600000000000'
    assert lines[1] == 't b=1.5,zip="89073",on=false,big=0i 1767312000000000000'
    assert told.splitlines()[2:] == [
        '  a: integer, 1 cell read as missing ("n/a")', "  b: float",
        '  zip: string, because of leading zeros, as in "01067"', "  on: boolean", "  big: integer",
        "  none: no values, not imported",
    ]  # fmt: skip
    assert "a=1," in read(path, "-types", "a=float,zip=string")[0][0]


@pytest.mark.slow
def test_local_timestamps_use_timezone_flag(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    clocks = ("01:30", "02:00", "02:30", "02:00", "02:30", "03:00", "03:00+01:00")
    path.write_text("time,v\n" + "".join(f"2025-10-26 {clock},1\n" for clock in clocks))
    lines, _, _ = read(path, "-timezone", "Europe/Berlin")
    hours = [(int(line.split()[-1]) // 10**9 - 1761435000) / 3600 for line in lines]
    assert hours == [0, 0.5, 1, 1.5, 2, 2.5, 2.5]


def test_newlines_in_tags_and_column_names_are_replaced(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text('time,"disk\nname","used\n[%]"\n2026-01-01,"C:\\",1\n2026-01-02,"a\nb",2\n')
    lines, _, _ = read(path, "-tags", "disk name")
    assert lines == [
        r"t,disk\ name=C: used\ [%]=1i 1767225600000000000",
        r"t,disk\ name=a\ b used\ [%]=2i 1767312000000000000",
    ]


def test_24_00_is_accepted_as_end_of_day(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text("time,v\n2025-12-31 24:00,1\n2025-12-31 24:15,1\n2026-02-29,1\n")
    lines, mistakes, _ = read(path)
    assert lines == ["t v=1i 1767225600000000000"]
    assert len(mistakes) == 2


def test_influxdb_csv_provides_measurements_and_tags(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    path.write_text('name,tags,time,v\ncpu,"host=a,r=x\\ y",1,2\ndisk,host=b,2,3\n\nname,tags,time,w\nmem,,3,4\n')
    assert read(path)[0] == [r"cpu,host=a,r=x\ y v=2i 1", "disk,host=b v=3i 2", "mem w=4i 3"]


def test_annotated_csv_has_types_and_tags(tmp_path: Path) -> None:
    path = tmp_path / "t.csv"
    head = "#group,false,false,true,true,false,false,true,true,true\n"
    names = ",result,table,_start,_stop,_time,_value,_field,_measurement,host\n"
    types = "#datatype,string,long,dateTime:RFC3339,dateTime:RFC3339,dateTime:RFC3339,{},string,string,string\n"
    row = ",,0,2026-01-01T00:00:00Z,2026-01-02T00:00:00Z,2026-01-01T00:00:00Z,{},{},cpu,a b\n"
    first = head + types.format("double") + "#default,_result,,,,,,,,\n" + names + row.format("1.5", "v")
    path.write_text(first + "\n" + head + types.format("long") + names + row.format("7", "n") + row.format("x", "n"))
    lines, mistakes, _ = read(path)
    assert lines == [r"cpu,host=a\ b v=1.5 1767225600000000000", r"cpu,host=a\ b n=7i 1767225600000000000"]
    assert [text.partition(":")[0] for text in mistakes] == ["11"]
