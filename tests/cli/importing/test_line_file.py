"""Imports of InfluxDB export files and plain line protocol."""

from __future__ import annotations

from pathlib import Path

import pytest

from dsdb_cli.importing import text_input
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import NOT_SELECTED, Definition, InputProblem, Points, SourceError

EXPORT = """\
# INFLUXDB EXPORT: 1677-09-21T00:12:43Z - 2262-04-11T23:47:16Z
# DDL
CREATE DATABASE home WITH NAME autogen
CREATE DATABASE home WITH NAME yearly
# DML
# CONTEXT-DATABASE:home
# CONTEXT-RETENTION-POLICY:autogen
# writing tsm data
room t=20.5 10
log message="Traceback:

# CONTEXT-DATABASE: inside a text
ValueError" 11
# writing wal data
room t=21 12
# CONTEXT-DATABASE:work
# CONTEXT-RETENTION-POLICY:autogen
desk h=1.1 13
"""


def read(path: Path, text: str, after: str = "", **options: object) -> list[Definition | Points]:
    path.write_bytes(text.encode())
    items = open_source(str(path), SourceOptions(**options)).read(after)  # type: ignore[arg-type]
    return [item for item in items if isinstance(item, Definition | Points)]


def points(items: list[Definition | Points]) -> list[tuple[str, str, int, int]]:
    """Return the database, retention policy, point count and first line number of each batch."""
    return [(i.database, i.retention_policy, i.count, i.line) for i in items if isinstance(i, Points)]


def test_an_export_of_several_databases_and_policies(tmp_path: Path) -> None:
    items = read(tmp_path / "export", EXPORT)
    assert items[:2] == [
        Definition("CREATE DATABASE home WITH NAME autogen"),
        Definition("CREATE DATABASE home WITH NAME yearly"),
    ]
    assert points(items) == [("home", "autogen", 3, 8), ("work", "autogen", 1, 18)]
    assert isinstance(items[2], Points)
    assert b'message="Traceback:\n\n# CONTEXT-DATABASE: inside a text\nValueError" 11\n' in items[2].body


@pytest.mark.parametrize("piece_bytes", [7, 40, 1 << 20])
@pytest.mark.parametrize(
    "headings",
    [
        "# DDL\nCREATE DATABASE d\n# DML\n# CONTEXT-DATABASE: d\n",
        "#ddl\r\ncreate database d\r\n#dml\r\n#context-database:d\r\n",
        "  # Ddl \n\ncreate database d;\n##  DML\n# Context-Database :  d  \n",
        "",
    ],
)
def test_section_headings_are_optional_and_loosely_parsed(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, headings: str, piece_bytes: int
) -> None:
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", piece_bytes)
    items = read(tmp_path / "export", headings + "m v=1 1\nm v=2 2", database="d")
    assert [item.statement.lower().rstrip(";") for item in items if isinstance(item, Definition)] == (
        ["create database d"] if headings else []
    )
    bodies = [item for item in items if isinstance(item, Points)]
    assert b"".join(batch.body for batch in bodies).split(b"\n") == [b"m v=1 1", b"m v=2 2", b""]
    assert {batch.database for batch in bodies} == {"d"}


def test_resuming_after_each_batch(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(text_input, "_CHUNK_BYTES", 50)
    whole = [item for item in read(tmp_path / "export", EXPORT) if isinstance(item, Points)]
    assert len(whole) > 3
    for number, batch in enumerate(whole, 1):
        rest = read(tmp_path / "export", EXPORT, after=batch.position)
        assert [(b.database, b.retention_policy, b.line) for b in rest if isinstance(b, Points)][-1:] == [
            (b.database, b.retention_policy, b.line) for b in whole[number:]
        ][-1:]
        assert sum(b.count for b in rest if isinstance(b, Points)) == sum(b.count for b in whole[number:])


def test_database_and_time_range_filters(tmp_path: Path) -> None:
    assert points(read(tmp_path / "export", EXPORT, database="work")) == [("work", "autogen", 1, 18)]
    assert points(read(tmp_path / "export", EXPORT, since_ns=12)) == [
        ("home", "autogen", 1, 8),
        ("work", "autogen", 1, 18),
    ]
    everything = read(tmp_path / "export", EXPORT, database="work", selects=False)
    assert [database for database, *_ in points(everything)] == ["home", "work"]


def test_only_selected_database_is_created(tmp_path: Path) -> None:
    path = tmp_path / "export"
    path.write_text(EXPORT.replace("# DML", 'CREATE DATABASE "work"\n# DML'))
    items = list(open_source(str(path), SourceOptions(database="work")).read())
    assert [item for item in items if isinstance(item, Definition)] == [Definition('CREATE DATABASE "work"')]
    *skipped, mistake = open_source(str(path), SourceOptions(database="garden")).read()
    assert {item.reason for item in skipped} == {NOT_SELECTED}
    assert mistake == InputProblem(str(path), "it contains no points for garden, only for home.autogen, work.autogen")


def test_points_without_a_database(tmp_path: Path) -> None:
    with pytest.raises(
        SourceError, match=r"export:2 contains a point, but no target database is specified: use -database"
    ):
        read(tmp_path / "export", "# a comment\nm v=1 1\n")


@pytest.mark.parametrize("text", ["", "Dear reader,\n", "\x00\x01\x02"])
def test_other_files_are_rejected(tmp_path: Path, text: str) -> None:
    with pytest.raises(SourceError, match="export cannot be imported"):
        read(tmp_path / "export", text)


def test_meta_directory_error_suggests_data_directory(tmp_path: Path) -> None:
    (tmp_path / "meta").mkdir()
    (tmp_path / "data/d/autogen/1").mkdir(parents=True)
    (tmp_path / "data/d/autogen/1/shard.json").touch()
    with pytest.raises(SourceError, match=f"run: sudo dsdb import {tmp_path}/data"):
        open_source(str(tmp_path / "meta"), SourceOptions())


def test_invalid_point_does_not_prevent_format_detection(tmp_path: Path) -> None:
    items = read(tmp_path / "export", "m v=1 1\nm v=broken 2\n", database="d")
    assert points(items) == [("d", "", 2, 1)]
