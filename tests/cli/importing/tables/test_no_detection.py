"""The flags that -dry-run prints read later files in the same way, without any detection."""

import sys
from contextlib import chdir
from pathlib import Path

import duckdb
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import printed_flags, read, read_text
from tests.cli.importing.tables.test_repeated_imports import Store
from tests.cli.importing.tables.test_workbooks import DAY, workbook
from tests.docs.readme import REPOSITORY, blocks

DETECTORS = {
    "Body._find_header",
    "first_header",
    "TimeColumnFinder.__init__",
    "DateOrder.decide",
    "Intervals.add",
    "Magnitudes.units",
    "ColumnValues._reason_for_strings",
    "default_scale",
}
HOUSE = (
    "Report\n\n\nDate;Time;room;temperature;door\n31.01.2026;12:00;hall;21,5;true\n31.01.2026;13:00;hall;n/a;false\n"
)


def flags_for(directory, text, *flags):
    (found,) = printed_flags(read_text(directory, text, "-dry-run", *flags)[2]).values()
    return found


def detectors_in(path, *flags):
    """Return the points of a file, and the detectors that ran."""
    called, before = set(), sys.getprofile()
    sys.setprofile(lambda frame, *_: called.add(frame.f_code.co_qualname))
    try:
        return read(path, *flags)[0], called & DETECTORS
    finally:
        sys.setprofile(before)


@pytest.mark.slow
def test_no_detector_runs(tmp_path):
    (tmp_path / "a.csv").write_text(HOUSE)
    (tmp_path / "b.json").write_text('{"data": [{"time": 1767225600, "power": "900 W"}]}')
    pq.write_table(pa.table({"day": ["01/31/2026"], "v": [1]}), tmp_path / "c.parquet")
    workbook(May=[["time", "v"], [DAY, 1]]).save(tmp_path / "d.xlsx")
    seen = set()
    for path in sorted(tmp_path.iterdir()):
        points, detectors = detectors_in(path)
        seen |= detectors
        assert detectors_in(path, *printed_flags(read(path, "-dry-run")[2])[str(path)]) == (points, set())
    assert seen == DETECTORS


@pytest.mark.slow_except(tomorrow=["time,v\n86400000,1"])
@pytest.mark.parametrize(
    ("today", "tomorrow", "point"),
    [
        ("time,v\n01/31/2026,1", "time,v\n02/01/2026,1", "v=1i 2026-02-01T00:00:00Z"),
        ("time,v\n2026-01-31,1.5", "time,v\n2026-02-01,2", "v=2 2026-02-01T00:00:00Z"),
        ("time,v\n2026-01-31,1.5", "time,v\n2026-02-01,off", 'v_text="off" 2026-02-01T00:00:00Z'),
        ("time,v\n2026-01-31,A7", "time,v\n2026-02-01,12", 'v="12" 2026-02-01T00:00:00Z'),
        ("time\tv\n2026-01-31\t1,5", "time\tv\n2026-02-01\t1,234", "v=1.234 2026-02-01T00:00:00Z"),
        ("time,v\n2026-01-31,900.5 W", "time,v\n2026-02-01,1.2 kW", "v=1200 2026-02-01T00:00:00Z"),
        ("time,v\n1767225600000,1", "time,v\n86400000,1", "v=1i 1970-01-02T00:00:00Z"),
        ("date,time,v\n2026-01-31,1230,1", "date,time,v\n2026-02-01,15,1", "v=1i 2026-02-01T00:15:00Z"),
        ("time,v\n2026-01-31 13:00-14:00,1", "time,v\n2026-02-01 04:00-05:00,1", "v=1i 2026-02-01T04:00:00Z"),
        ("time,v,w\n2026-01-31,1,a", "w,time,v\nb,2026-02-01,2", 'v=2i,w="b" 2026-02-01T00:00:00Z'),
        ("time,v,w\n2026-01-31,1,", "time,v,w\n2026-02-01,2,n/a", "v=2i 2026-02-01T00:00:00Z"),
    ],
)
def test_a_later_file_is_read_in_the_same_way(tmp_path, today, tomorrow, point):
    (line,) = read_text(tmp_path, tomorrow, *flags_for(tmp_path, today))[0]
    fields, time = line.removeprefix("t ").split(" ")
    assert f"{','.join(sorted(fields.split(',')))} {time}" == point


@pytest.mark.parametrize(
    ("tomorrow", "flag"),
    [
        ("time,v,w\n2026-02-01,1.5,2", "-types"),
        ("time,v\n2026-02-01,1.2 kW", "-units v=kW"),
        ("time,v\n01/02/2026,1.5", "-dates"),
        ("time,v\n1767225600,1.5", "-precision"),
        ('time,v\n2026-02-01,"1,5"\n2026-02-02,"1,234"', "-decimal"),
        ("day,v\n2026-02-01,1.5", "-time"),
    ],
)
def test_what_the_flags_do_not_describe_is_an_error(tmp_path, tomorrow, flag):
    flags = flags_for(tmp_path, "time,v\n2026-01-31,1.5")
    with pytest.raises(SourceError, match=flag):
        read_text(tmp_path, tomorrow, *flags)


def test_another_encoding_is_an_error(tmp_path):
    flags = flags_for(tmp_path, "time,v\n2026-01-31,Ulm")
    (tmp_path / "t.csv").write_bytes("time,v\n2026-02-01,Köln".encode("cp1252"))
    with pytest.raises(SourceError, match="-encoding"):
        read(tmp_path / "t.csv", *flags)


def test_the_flags_include_what_the_target_decided(tmp_path):
    store = Store(tmp_path, [0.5])
    store.load(["1.5"])
    pq.write_table(pa.table({"time": [1_767_225_600], "v": ["2"]}), tmp_path / "t.parquet")
    (tmp_path / "t.csv").write_text("time,v\n1767225600,2")
    for path in (tmp_path / "t.csv", tmp_path / "t.parquet"):
        points, _, notes = read(path, "-dry-run", target=store)
        assert read(path, *printed_flags(notes)[str(path)])[0] == points == ["t v=2 1767225600000000000"]


def test_members_get_their_own_flags_only_if_they_differ(tmp_path):
    (tmp_path / "a.csv").write_text("time,v\n2026-01-31,1")
    (tmp_path / "b.csv").write_text("time,w\n2026-01-31,1")
    assert list(printed_flags(read(tmp_path, "-dry-run")[2])) == [str(tmp_path)]
    (tmp_path / "b.csv").write_text("time;w\n2026-01-31;1")
    assert [Path(name).name for name in printed_flags(read(tmp_path, "-dry-run")[2])] == ["a.csv", "b.csv"]


def test_the_guide_shows_the_printed_flags(tmp_path):
    notes = read_text(tmp_path, HOUSE, "-dry-run", "-tags", "room")[2]
    assert notes.splitlines()[-1].strip() in (REPOSITORY / "docs/guides/import-tables.md").read_text().splitlines()


def test_the_recipe_for_other_layouts_gives_an_ordinary_table(tmp_path):
    (recipe,) = blocks((REPOSITORY / "docs/reference/import-grids.md").read_text(), "sql")
    (tmp_path / "wide.csv").write_text("meter,kWh 2026-01-30,kWh 2026-01-31\nhall,0.4,0.5\n")
    with chdir(tmp_path), duckdb.connect() as connection:
        connection.execute(recipe)
    assert read(tmp_path / "long.csv", "-tags", "meter")[0] == [
        "long,meter=hall kwh=0.4 1769731200000000000",
        "long,meter=hall kwh=0.5 1769817600000000000",
    ]


def test_dry_run_names_an_empty_column_that_the_flags_omit(tmp_path: Path) -> None:
    (path := tmp_path / "t.csv").write_text("time,a,note\n2026-03-01 00:00,0.5,\n")
    assert "note: no values, not imported, and not in the flags" in read(path, "-dry-run")[2]
    assert "not in the flags" not in read(path)[2]
    notes = read(path, "-dry-run", "-types", "note=string")[2]
    assert "not in the flags" not in notes
    path.write_text("time,a,note\n2026-03-01 00:00,0.5,x\n")
    assert read(path, *printed_flags(notes)[str(path)])[0] == ['t a=0.5,note="x" 1772323200000000000']


def test_missing_column_with_a_comma_is_named_in_full(tmp_path: Path) -> None:
    (path := tmp_path / "t.csv").write_text('"Date Time, GMT-04:00",v\n2026-03-01 00:00,0.5\n')
    with pytest.raises(SourceError, match=r'no column "Date Time, GMT-05:00" .* are: "Date Time, GMT-04:00", "v"\.$'):
        read(path, "-time", "Date Time, GMT-05:00")
