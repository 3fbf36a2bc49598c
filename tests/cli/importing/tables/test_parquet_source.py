"""Imports of Parquet files written by other tools."""

from __future__ import annotations

from datetime import date, datetime, time
from decimal import Decimal
from typing import TYPE_CHECKING, Any

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read

if TYPE_CHECKING:
    from pathlib import Path

SECOND = 1767225600


@pytest.mark.slow
@pytest.mark.parametrize(
    "times",
    [
        *(
            pa.array([SECOND * 10**power], pa.timestamp(unit))
            for unit, power in (("s", 0), ("ms", 3), ("us", 6), ("ns", 9))
        ),
        pa.array([SECOND], pa.timestamp("s", "Europe/Berlin")),
        pa.array([date(2026, 1, 1)]),
    ],
    ids=lambda times: str(times.type),
)
def test_timestamps_of_every_unit(tmp_path: Path, times: Any) -> None:
    path = tmp_path / "m.parquet"
    host = pa.array(["a"]).dictionary_encode()
    pq.write_table(pa.table({"host": host, "when": times, "v": pa.array([3], pa.int16()), "s": ["x"]}), path)
    lines, _, told = read(path)
    assert lines == [f'm,host=a v=3i,s="x" {SECOND}000000000']
    assert told.splitlines()[2:] == ["  host: tag", "  v: integer", "  s: string"]


def test_partition_directories_become_tags(tmp_path: Path) -> None:
    for city in ("Ulm", "Bad%20Urach"):
        (tmp_path / "air" / f"city={city}").mkdir(parents=True)
        table = pa.table({"time": pa.array([SECOND], pa.timestamp("s")), "v": [1.5]})
        pq.write_table(table, tmp_path / "air" / f"city={city}" / "0.parquet")
    assert read(tmp_path / "air")[0] == [
        rf"air,city=Bad\ Urach v=1.5 {SECOND}000000000",
        rf"air,city=Ulm v=1.5 {SECOND}000000000",
    ]


def test_small_numbers_need_a_unit(tmp_path: Path) -> None:
    path = tmp_path / "m.parquet"
    pq.write_table(pa.table({"time": [7200], "v": [True]}), path)
    with pytest.raises(SourceError, match="use -precision"):
        read(path)
    assert read(path, "-precision", "s")[0] == ["m v=true 7200000000000"]


def read_table(tmp_path, columns, *flags):
    path = tmp_path / "m.parquet"
    pq.write_table(pa.table(columns), path)
    return read(path, *flags)


def test_every_column_is_stored_or_listed(tmp_path):
    lines, mistakes, notes = read_table(
        tmp_path,
        {
            "time": pa.array([SECOND, None], pa.timestamp("s")),
            "view": pa.array(["a", "b"], pa.string_view()),
            "text": [b"truck", b"bus"],
            "raw": [b"\xff\x01", b"a"],
            "gps": [{"lat": 48.5, "fix": {"ok": True}, "seen": [1]}, None],
            "list": [[1, 2], []],
            "nan": [float("nan"), 1.5],
            "price": [Decimal("0.3"), None],
            "big": pa.array([2**63 - 1, 1], pa.uint64()),
            "nothing": [None, None],
            "__index_level_0__": [4, 9],
        },
    )
    fields = 'view="a",text="truck",raw="ff01",gps.lat=48.5,gps.fix.ok=true,price=0.3,big=9223372036854775807i'
    assert lines == [f"m {fields} {SECOND}000000000"]
    assert [text.rpartition("row 2: ")[2] for text in mistakes] == ["the row has no valid timestamp"]
    omitted = [line.split(":")[0].strip() for line in notes.splitlines() if line.endswith("not imported")]
    assert omitted == ["gps.seen", "list", "nothing", "__index_level_0__"]
    assert "nan: float, 1 cell read as missing" in notes


@pytest.mark.slow
@pytest.mark.parametrize(
    "columns",
    [
        {"time": [SECOND * 1000]},
        {"time": [float(SECOND)]},
        {"time": ["01.01.2026 00:00"]},
        {"time": [2026010100]},
        {"date": [date(2026, 1, 1)], "time": [time(0, 0)]},
        {"year": [2026], "month": [1], "day": [1]},
        {"event": [{"at": datetime(2026, 1, 1)}]},
    ],
    ids=str,
)
def test_timestamps_are_read_from_other_column_types(tmp_path, columns):
    assert read_table(tmp_path, {**columns, "v": [1]})[0] == [f"m v=1i {SECOND}000000000"]


def test_a_date_is_joined_with_its_time_of_day(tmp_path):
    columns = {"date": [date(2026, 1, 1)], "time": [time(0, 1)], "v": [1]}
    assert read_table(tmp_path, columns)[0] == [f"m v=1i {SECOND + 60}000000000"]


def test_a_time_out_of_range_rejects_only_its_row(tmp_path):
    lines, mistakes, _ = read_table(tmp_path, {"time": [datetime(2026, 1, 1), datetime(9999, 1, 1)], "v": [1, 2]})
    assert (len(lines), len(mistakes)) == (1, 1)


def test_the_repeated_hour_in_timestamps_without_a_zone(tmp_path):
    columns = {"time": [datetime(2025, 10, 26, hour) for hour in (1, 2, 2, 3)], "v": [0, 1, 2, 3]}
    lines, _, _ = read_table(tmp_path, columns, "-timezone", "Europe/Berlin")
    assert lines == [f"m v={hour}i {1761433200 + 3600 * hour}000000000" for hour in range(4)]


def test_flags_for_types_tags_and_missing_values(tmp_path):
    columns = {"time": [SECOND], "a": [1], "b": [-999.0], "c": [7]}
    flags = "-types", "a=float", "-missing", "-999", "-tags", "c"
    assert read_table(tmp_path, columns, *flags)[0] == [f"m,c=7 a=1 {SECOND}000000000"]
    with pytest.raises(SourceError, match='no column "d" for -tags'):
        read_table(tmp_path, columns, "-tags", "d")


def test_rows_of_different_files_must_not_overwrite_each_other(tmp_path):
    (tmp_path / "air").mkdir()
    for room in "ab":
        table = pa.table({"time": [SECOND, SECOND + 1], "room": [room] * 2, "v": [1.5, 2.5]})
        pq.write_table(table, tmp_path / "air" / f"{room}.parquet")
    (tmp_path / "air" / "c.csv").write_text("time,v\n")
    (tmp_path / "air" / "_SUCCESS").touch()
    with pytest.raises(SourceError, match=r"b\.parquet, row 1: .* as \S+a\.parquet, row 1, .* -tags room"):
        read(tmp_path / "air")
    lines, _, notes = read(tmp_path / "air", "-tags", "room")
    assert len(lines) == 4
    assert "skipped 1 file without data in a supported format: c.csv" in notes


def test_files_with_different_types_get_a_common_type(tmp_path):
    (tmp_path / "air").mkdir()
    for name, value in (("a", 1), ("b", 1.0)):
        pq.write_table(pa.table({"time": [SECOND], "v": [value]}), tmp_path / "air" / f"{name}.parquet")
    assert read(tmp_path / "air")[0] == [f"air v=1 {SECOND}000000000"] * 2


@pytest.mark.slow
@pytest.mark.parametrize("by_file", [(), ("-file-tag", "file")])
@pytest.mark.parametrize(
    "flag",
    ["-fill-down v", "-unpivot v", "-unpivot-start 2026", "-header 1-2", "-records a", "-sheet a", "-sheet-tag a"],
)
def test_flags_of_other_formats_are_rejected(tmp_path: Path, flag: str, by_file: tuple[str, ...]) -> None:
    pq.write_table(pa.table({"time": [SECOND], "v": [1.5]}), tmp_path / "m.parquet")
    for source in (tmp_path, tmp_path / "m.parquet"):
        with pytest.raises(SourceError, match=f"{flag.split()[0]} does not apply to Parquet"):
            read(source, *flag.split(), *by_file)


def test_fill_down_can_name_only_the_columns_of_other_tables(tmp_path: Path) -> None:
    pq.write_table(pa.table({"time": [SECOND], "v": [1.5]}), tmp_path / "m.parquet")
    (tmp_path / "c.csv").write_text(f"time,v,w\n{SECOND},1.5,2.5\n{SECOND + 1},3.5,\n")
    assert f"c v=3.5,w=2.5 {SECOND + 1}000000000" in read(tmp_path, "-fill-down", "w")[0]
    with pytest.raises(SourceError, match="-fill-down does not apply to Parquet"):
        read(tmp_path, "-fill-down", "v")
