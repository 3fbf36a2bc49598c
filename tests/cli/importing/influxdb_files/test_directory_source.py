"""Imports from an InfluxDB data or backup directory."""

from __future__ import annotations

import gzip
import io
import json
import os
import shutil
import tarfile
from contextlib import suppress
from pathlib import Path

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from dsdb_cli.importing import kinds
from dsdb_cli.importing.influxdb_files import lines
from dsdb_cli.importing.influxdb_files.directory_source import open_source, recognise
from dsdb_cli.importing.influxdb_files.shard import ShardReader
from dsdb_cli.importing.kinds import Input
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import Definition, InputProblem, Item, Note, Points, SourceError, Total
from dsdbd.model.field_type import FieldType
from tests.cli.importing.influxdb_files import encoders
from tests.cli.importing.influxdb_files.encoders import FLOAT, INTEGER, STRING, varint, write_file
from tests.helpers.examples import examples

_DAY_NS = 86_400_000_000_000


def _message(*fields: tuple[int, int | bytes]) -> bytes:
    """Encode a protobuf message."""
    return b"".join(
        varint(number << 3 | 2) + varint(len(value)) + value
        if isinstance(value, bytes)
        else varint(number << 3) + varint(value)
        for number, value in fields
    )


def _metadata() -> bytes:
    week = _message((1, b"week"), (2, 7 * _DAY_NS), (3, _DAY_NS), (4, 1))
    autogen = _message((1, b"autogen"), (2, 0), (3, 7 * _DAY_NS), (4, 1))
    query = _message((1, b"q"), (2, b"CREATE CONTINUOUS QUERY q ON home BEGIN SELECT 1 END"))
    home = _message((1, b"home"), (2, b"autogen"), (3, autogen), (3, week), (4, query))
    user = _message((1, b"bob"), (2, b"$2a$10$..."), (3, 0), (4, _message((1, b"home"), (2, 3))))
    return _message((1, 0), (2, 9), (3, 7), (5, home), (6, user), (7, 0), (8, 0), (9, 0))


def _tsm(first_ns: int = 0, points: int = 2000) -> bytes:
    blocks = [
        {first_ns + time: time / 2 for time in range(start, min(start + 100, points))}
        for start in range(0, points, 100)
    ]
    return encoders.tsm_file({b"m,t=a#!~#v": (FLOAT, blocks), b"n#!~#v": (INTEGER, [{first_ns + 5: 7}])})


@pytest.fixture
def data_directory(tmp_path: Path) -> Path:
    write_file(tmp_path / "meta/meta.db", _metadata())
    write_file(tmp_path / "data/home/autogen/1/000000001-000000001.tsm", _tsm())
    write_file(tmp_path / "data/home/autogen/1/fields.idx", b"x")
    write_file(tmp_path / "data/home/_series/00/0000", b"x")
    write_file(tmp_path / "data/_internal/monitor/2/000000001-000000001.tsm", _tsm())
    write_file(tmp_path / "wal/home/autogen/1/_00003.wal", encoders.log_write({b"n#!~#v": (INTEGER, [(6, 8)])}))
    return tmp_path


def _read(path: Path, after: str = "", **options: object) -> list[Item]:
    found = Input(str(path), path)
    assert recognise(found)
    return list(open_source(found, SourceOptions(**options)).read(after))  # type: ignore[arg-type]


def _lines(items: list[Item]) -> list[bytes]:
    return [line for item in items if isinstance(item, Points) for line in item.body.splitlines()]


def _mistakes(items: list[Item]) -> list[str]:
    return [f"{item.place}: {item.cause}" for item in items if isinstance(item, InputProblem)]


def _notes(items: list[Item]) -> str:
    return "\n".join(item.text for item in items if isinstance(item, Note))


def test_definitions_precede_and_follow_points(data_directory: Path) -> None:
    items = _read(data_directory)
    kinds = [type(item) for item in items]
    assert kinds == [Definition, Definition, Points, Definition, Definition, Note, Note]
    points = items[2]
    assert isinstance(points, Points)
    assert (points.database, points.retention_policy, points.count, points.read) == ("home", "autogen", 2002, 1.0)
    assert _lines(items)[-3:] == [b"m,t=a v=999.5 1999", b"n v=7i 5", b"n v=8i 6"]
    assert _lines(_read(data_directory / "data")) == _lines(items)


def test_interrupted_import_resumes(data_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(lines, "BODY_BYTES", 1000)
    write_file(data_directory / "data/home/autogen/3/000000001-000000001.tsm", _tsm(_DAY_NS, 20))
    items = _read(data_directory)
    bodies = [item for item in items if isinstance(item, Points)]
    assert len(bodies) > 20
    for number in (0, 5, len(bodies) - 2, len(bodies) - 1):
        rest = _read(data_directory, bodies[number].position)
        assert [item for item in rest if isinstance(item, Points)] == bodies[number + 1 :]
        earlier = open_source(Input("", data_directory), SourceOptions()).totals_before(bodies[number].position)
        assert sum(total.count for total in earlier) == sum(body.count for body in bodies[: number + 1])


@pytest.mark.slow
def test_totals_cover_entire_source(data_directory: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    floats = encoders.tsm_file({b"n,a=b#!~#v": (FLOAT, [{_DAY_NS: 0.5}]), b"n,a=b#!~#s": (STRING, [{_DAY_NS: b"x"}])})
    write_file(data_directory / "data/home/autogen/3/000000001-000000001.tsm", floats)
    source = open_source(Input("", data_directory), SourceOptions())
    items = list(source.read())
    spans = ((0, _DAY_NS + 1),)
    types = frozenset({("v", FieldType.INTEGER), ("v", FieldType.FLOAT), ("s", FieldType.STRING)})
    expected = [
        Total("home", "autogen", "m", {"v": 2000}, 999_500.0, spans, frozenset({("v", FieldType.FLOAT)})),
        Total("home", "autogen", "n", {"v": 3, "s": 1}, 15.5, spans, types),
    ]
    assert list(source.totals()) == expected
    later = open_source(Input("", data_directory), SourceOptions())
    assert len(_lines(list(later.read(next(item.position for item in items if isinstance(item, Points)))))) == 1
    assert list(later.totals()) == expected
    with monkeypatch.context() as patch:
        whole = ShardReader._fields
        patch.setattr(ShardReader, "_fields", lambda *args: (one for one in whole(*args) if b"#s" not in one[0]))
        assert b's="x"' not in b"".join(_lines(list(source.read())))
    assert list(source.totals()) == expected, "a field that the copy skipped is counted"
    list(source.read())
    write_file(data_directory / "data/home/autogen/4/000000001-000000001.tsm", _tsm(2 * _DAY_NS, 20))
    assert [total.count for total in source.totals()] == [2020, 5], "a shard that the copy did not list is counted"


def test_non_utf8_strings_are_imported(data_directory: Path) -> None:
    old = encoders.tsm_file({b"\xc3\xb6,a=\xfc#!~#s": (STRING, [{1: b"\xfc", 2: "ü".encode()}])})
    write_file(data_directory / "data/home/autogen/3/000000001-000000001.tsm", old)
    items = _read(data_directory)
    assert _lines(items)[-2:] == ['ö,a=ü s="ü" 1'.encode(), 'ö,a=ü s="ü" 2'.encode()]
    assert 'were read as Windows-1252, such as "ö,a=ü"' in _notes(items)


def test_names_that_line_protocol_cannot_express_are_reported(data_directory: Path) -> None:
    keys = [b"#c#!~#v", b"m,t=a\\#!~#v", b"m#!~#a\\,b", b"m#!~#end\\", b"m#!~#new\nline", b"m#!~#ok\\x"]
    odd = encoders.tsm_file({key: (INTEGER, [{_DAY_NS: 1}]) for key in sorted(keys)})
    write_file(data_directory / "data/home/autogen/3/000000001-000000001.tsm", odd)
    items = _read(data_directory, since_ns=_DAY_NS)
    assert _lines(items) == [b"m ok\\x=1i %d" % _DAY_NS]
    assert [mistake.partition(" cannot be written")[0] for mistake in _mistakes(items)] == [
        'home.autogen: the field key "a\\,b"',
        'home.autogen: the field key "end\\"',
        'home.autogen: the field key "new\nline"',
        'home.autogen: the measurement name "#c"',
        'home.autogen: the series with the tag "t" = "a\\"',
    ]


def test_skipped_files_of_a_data_directory_are_reported(data_directory: Path) -> None:
    shard = data_directory / "data/home/autogen/1"
    write_file(shard / "000000002-000000001.tsm.tmp", b"a compaction in progress")
    write_file(shard / "000000002-000000001.tsm.old", _tsm())
    (shard / "000000003-000000001.tsm").symlink_to("nowhere")
    write_file(shard.with_name("5"), b"a shard of InfluxDB 0.9")
    shutil.rmtree(data_directory / "wal")
    places = [Path(item.place).name for item in _read(data_directory) if isinstance(item, InputProblem)]
    assert places == ["5", "wal", "000000002-000000001.tsm.old", "000000003-000000001.tsm"]


def test_only_selected_data_is_read(data_directory: Path) -> None:
    assert _lines(_read(data_directory, since_ns=1998)) == [b"m,t=a v=999 1998", b"m,t=a v=999.5 1999"]
    assert _lines(_read(data_directory, to_ns=0)) == [b"m,t=a v=0 0"]
    with pytest.raises(SourceError, match='no database or retention policy "other"; it has home'):
        _read(data_directory, database="other")
    items = _read(data_directory, database="home", retention_policy="week")
    assert [type(item) for item in items] == [Definition, Definition, Note, Note]
    assert "Not copied: users" in _notes(items)


def test_points_outside_retention_are_skipped(data_directory: Path) -> None:
    write_file(data_directory / "data/home/week/4/000000001-000000001.tsm", _tsm())
    items = _read(data_directory, retention_policy="week")
    assert "points of home.week that are older than its duration of 7d" in str(items)
    assert _lines(items) == []


def test_corruption_is_reported_and_remaining_points_are_imported(data_directory: Path) -> None:
    shard = data_directory / "data/home/autogen/1"
    whole = bytearray(_tsm())
    whole[50] ^= 1
    write_file(shard / "000000001-000000001.tsm", bytes(whole))
    write_file(shard / "000000002-000000001.tsm", whole[:-100])
    log = encoders.log_write({b"n#!~#v": (INTEGER, [(9, 9)])})
    write_file(data_directory / "wal/home/autogen/1/_00004.wal", log + log[:-1])
    items = _read(data_directory)
    lost = "it is truncated, and its series index is missing"
    block = "v of m,t=a from 1970-01-01T00:00:00Z to 1970-01-01T00:00:00Z"
    assert _mistakes(items) == [
        f"{shard}/000000002-000000001.tsm, byte {len(whole) - 100}: the file is corrupt: {lost}",
        (
            f"{data_directory}/wal/home/autogen/1/_00004.wal, byte {len(log)}: the write-ahead log ends in the "
            "middle of an entry"
        ),
        f"{shard}/000000001-000000001.tsm, byte 5: a block is corrupt: checksum mismatch. It contained {block}",
    ]
    assert _lines(items)[0] == b"m,t=a v=50 100"
    assert _lines(items)[-1] == b"n v=9i 9"


def test_points_are_imported_without_metadata(data_directory: Path) -> None:
    (data_directory / "meta/meta.db").unlink()
    items = _read(data_directory)
    unknown = "continuous queries, users and retention policy durations are unknown"
    assert _mistakes(items) == [f"{data_directory}: the metadata is missing, so {unknown}"]
    assert items[1] == Definition('CREATE DATABASE "home" WITH DURATION INF NAME "autogen"')
    assert len(_lines(items)) == 2002
    write_file(data_directory / "meta/meta.db", _metadata()[:-30])
    assert "it is truncated" in _mistakes(_read(data_directory))[0]


def _archive(files: dict[str, bytes], modified_s: int = 0) -> bytes:
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for name, data in files.items():
            member = tarfile.TarInfo(f"home/autogen/1/{name}")
            member.size, member.mtime = len(data), modified_s
            archive.addfile(member, io.BytesIO(data))
    return packed.getvalue()


def _portable(path: Path, stamp: str, data: bytes) -> None:
    write_file(path / f"{stamp}.meta", _message((1, _metadata()), (2, 0)))
    write_file(path / f"{stamp}.s1.tar.gz", data)
    files = [{"fileName": f"{stamp}.s1.tar.gz", "database": "home", "policy": "autogen", "shardID": 1}]
    manifest = {"meta": {"fileName": f"{stamp}.meta"}, "files": files}
    write_file(path / f"{stamp}.manifest", json.dumps(manifest).encode())


def _backups(path: Path, *backups: dict[str, bytes], are_filtered: bool = False) -> list[Item]:
    """Read daily backups of a shard. Files that `influxd backup -start` filters are newer than their backup."""
    for day, files in enumerate(backups, 1):
        named = {"{:09}-{:09}.{}".format(*map(int, name[:-4].split("-")), "tsm"): data for name, data in files.items()}
        modified_s = 1_767_225_600 + (day - 1) * 86_400 + (1 if are_filtered else -100)
        _portable(path, f"202601{day:02}T000000Z", gzip.compress(_archive(named, modified_s)))
    return _read(path)


def _values(*times: range) -> bytes:
    return encoders.tsm_file({b"m#!~#v": (INTEGER, [dict.fromkeys(block, 1) for block in times])})


def _times(items: list[Item]) -> list[int]:
    return [int(line.split()[-1]) for line in _lines(items)]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("older", "newer", "times", "is_replaced"),
    [
        ("1-1.tsm", "1-2.tsm", range(8, 20), True),
        ("1-1.tsm", "2-2.tsm", range(8, 20), True),
        ("1-1.tsm", "8-2.tsm", range(3, 20), True),
        ("8-4.tsm", "9-5.tsm", range(3, 20), True),
        ("1-1.tsm", "2-1.tsm", range(3, 20), False),
        ("8-2.tsm", "16-2.tsm", range(3, 20), False),
        ("1-1.tsm", "16-2.tsm", range(8, 20), False),
        ("8-4.tsm", "9-5.tsm", range(8, 20), False),
    ],
)
def test_a_file_is_used_until_a_compaction_replaces_it(
    tmp_path: Path, older: str, newer: str, times: range, is_replaced: bool
) -> None:
    items = _backups(tmp_path, {older: _values(range(10))}, {newer: _values(times)})
    assert _times(items) == list(times if is_replaced else range(20))
    assert ("deleted between an older and a newer backup" if is_replaced else "can reappear") in _notes(items)
    assert _mistakes(items) == []


@pytest.mark.parametrize("newer", ["1-1.tsm", "2-2.tsm"])
def test_a_backup_of_a_time_range_does_not_replace_earlier_points(tmp_path: Path, newer: str) -> None:
    full = {"1-1.tsm": _values(range(10), range(10, 20))}
    items = _backups(tmp_path, full, {newer: _values(range(10, 30))}, are_filtered=True)
    assert _times(items) == list(range(30))
    assert ("may have been made with -start" in _notes(items)) is (newer == "2-2.tsm")


def test_compaction_at_backup_start_is_not_mistaken_for_filter(tmp_path: Path) -> None:
    items = _backups(tmp_path, {"1-1.tsm": _values(range(10))}, {"1-2.tsm": _values(range(4, 10))}, are_filtered=True)
    assert _times(items) == list(range(4, 10))


def test_a_compaction_does_not_replace_a_file_of_its_own_level(tmp_path: Path) -> None:
    older = {"6-1.tsm": _values(range(3)), "7-3.tsm": _values(range(3, 6)), "8-1.tsm": _values(range(6, 9))}
    assert _times(_backups(tmp_path, older, {"9-2.tsm": _values(range(7, 12))})) == [*range(6), *range(7, 12)]


def test_a_file_that_may_be_in_no_newer_backup_is_kept(tmp_path: Path) -> None:
    older = {"1-1.tsm": _values(range(3)), "15-1.tsm": _values(range(6, 9))}
    assert _times(_backups(tmp_path, older, {"16-2.tsm": _values(range(6, 12))})) == [0, 1, 2, *range(6, 12)]


def test_a_missing_incremental_backup_is_reported(tmp_path: Path) -> None:
    items = _backups(tmp_path, {"1-1.tsm": _values(range(3))}, {"3-1.tsm": _values(range(6, 9))})
    assert _times(items) == [0, 1, 2, 6, 7, 8]
    [mistake] = _mistakes(items)
    assert "000000003-000000001.tsm: no backup has the files that precede this file" in mistake


def test_missing_and_foreign_files_of_a_backup_are_reported(tmp_path: Path) -> None:
    write_file(tmp_path / "20260103T000000Z.s1.tar.gz.pending", b"")
    items = _backups(tmp_path, {"1-1.tsm": _tsm(0, 10)}, {"1-1.tsm": _tsm(0, 20)})
    assert len(_lines(items)) == 21
    assert f"{tmp_path} because they are not part of a backup: 20260103T000000Z.s1.tar.gz.pending" in _notes(items)
    manifest = (tmp_path / "20260101T000000Z.manifest").rename(tmp_path / "moved")
    assert "20260101T000000Z.manifest: the manifest is missing" in _mistakes(_read(tmp_path))[0]
    manifest.rename(tmp_path / "20260101T000000Z.manifest")
    (tmp_path / "20260102T000000Z.s1.tar.gz").unlink()
    assert _mistakes(_read(tmp_path)) == [f"{tmp_path}/20260102T000000Z.s1.tar.gz: this backup file is missing"]


def test_intact_files_of_corrupt_archive_are_imported(tmp_path: Path) -> None:
    files = {"000000001-000000001.tsm": _tsm(0, 10), "000000002-000000001.tsm": os.urandom(100_000)}
    _portable(tmp_path, "20260101T000000Z", gzip.compress(_archive(files))[:-50_000])
    items = _read(tmp_path)
    assert len(_lines(items)) == 11
    [mistake] = _mistakes(items)
    assert "20260101T000000Z.s1.tar.gz: the archive is corrupt, and the rest of its contents cannot be read" in mistake


def test_legacy_incremental_backups_are_combined(tmp_path: Path) -> None:
    head = (0x59590101).to_bytes(8)
    write_file(tmp_path / "meta.00", head + len(_metadata()).to_bytes(8) + _metadata() + b"{}")
    items = _read(tmp_path)
    assert items[0] == Note(f"{tmp_path} has no points: influxd backup copies points only with -portable or -database.")
    write_file(tmp_path / "home.autogen.00001.00", _archive({"000000001-000000001.tsm": _tsm(0, 10)}))
    write_file(tmp_path / "home.autogen.00001.01", _archive({"000000002-000000001.tsm": _tsm(100, 10)}))
    assert len(_lines(_read(tmp_path))) == 22
    whole = _archive({"000000002-000000001.tsm": _tsm(100, 10), "000000003-000000001.tsm": _tsm(200, 10)})
    write_file(tmp_path / "home.autogen.00001.01", whole[: whole.index(b"home/autogen/1/000000003")])
    assert "00001.01: the archive is corrupt" in _mistakes(_read(tmp_path))[0], "it is cut between two files"


def test_partial_influxdb_directory_is_rejected(data_directory: Path, tmp_path_factory: pytest.TempPathFactory) -> None:
    backup = tmp_path_factory.mktemp("backup")
    _portable(backup, "20260101T000000Z", gzip.compress(_archive({})))
    for part, whole in (
        (data_directory / "data/home", data_directory),
        (data_directory / "data/home/autogen/1/000000001-000000001.tsm", data_directory),
        (data_directory / "wal", data_directory),
        (backup / "20260101T000000Z.s1.tar.gz", backup),
    ):
        with pytest.raises(SourceError, match=f"import the whole directory, {whole}"):
            recognise(Input(str(part), part))


def test_unsupported_directories_are_rejected(tmp_path: Path) -> None:
    assert not recognise(Input(str(tmp_path), tmp_path))
    write_file(tmp_path / "meta.00", b"{}")
    with pytest.raises(SourceError, match="dsdb restore"):
        recognise(Input(str(tmp_path), tmp_path))
    write_file(tmp_path / "influxd.bolt", b"")
    with pytest.raises(SourceError, match="InfluxDB 2 data directory without engine/data"):
        list(open_source(Input(str(tmp_path), tmp_path), SourceOptions()).read())


@pytest.mark.slow
@settings(max_examples=examples(100), suppress_health_check=[HealthCheck.function_scoped_fixture])
@given(data=st.data())
def test_corrupt_files_are_reported_without_crashing(data_directory: Path, data: st.DataObject) -> None:
    """Change bytes, including bytes that no checksum covers, or truncate the file."""
    files = sorted(path for path in data_directory.rglob("*") if path.is_file() and "_series" not in path.parts)
    path = data.draw(st.sampled_from(files))
    whole = path.read_bytes()
    damaged = bytearray(whole)
    for _ in range(data.draw(st.integers(0, 5))):
        from_end = data.draw(st.integers(0, min(len(damaged), 200) - 1))
        damaged[-1 - from_end] = data.draw(st.sampled_from([0, 1, 127, 255]))
    try:
        path.write_bytes(damaged[: data.draw(st.integers(0, len(damaged)))] if data.draw(st.booleans()) else damaged)
        with suppress(SourceError):
            _read(data_directory)
    finally:
        path.write_bytes(whole)


def _with_groups(root: Path, written: str, duration_ns: int = 0) -> Path:
    """Create a directory in which weather has one daily group for each character, with files for each ``x``."""
    first_ns = 20_000 * _DAY_NS
    groups = []
    for number, mark in enumerate(written, 1):
        start_ns = first_ns + number * _DAY_NS
        groups.append((5, _message((1, number), (2, start_ns), (3, start_ns + _DAY_NS), (5, _message((1, number))))))
        if mark == "x":
            write_file(root / f"data/weather/p/{number}/000000001-000000001.tsm", _tsm(start_ns, 10))
            (root / f"wal/weather/p/{number}").mkdir(parents=True)
    for part in ("data", "wal"):
        (root / part / "weather/p").mkdir(parents=True, exist_ok=True)
    policy = _message((1, b"p"), (2, duration_ns), (3, _DAY_NS), (4, 1), *groups)
    write_file(root / "meta/meta.db", _message((3, 7), (5, _message((1, b"weather"), (2, b"p"), (3, policy)))))
    return root


@pytest.mark.slow_except(kind=["link"], level=["weather"])
@pytest.mark.parametrize("level", ["", "weather", "weather/p", "weather/p/2"])
@pytest.mark.parametrize("parts", [["data"], ["wal"], ["data", "wal"]])
@pytest.mark.parametrize("kind", ["link", "mount point"])
def test_unreachable_directories_are_errors(tmp_path: Path, level: str, parts: list[str], kind: str) -> None:
    _with_groups(tmp_path, "xx-")
    assert _mistakes(_read(tmp_path)) == []
    for place in (tmp_path / part / level for part in parts):
        shutil.rmtree(place)
        if kind == "link":
            place.symlink_to(tmp_path / "other disk")
        else:
            (place / "lost+found").mkdir(parents=True)
    mistakes = "\n".join(_mistakes(_read(tmp_path))).replace(str(tmp_path), "")
    if (kind, level) == ("mount point", "weather/p/2"):  # A shard is also empty after its points were deleted.
        assert not mistakes
    else:
        assert "weather" in mistakes


@pytest.mark.parametrize(
    ("written", "duration_ns", "has_paused", "is_error"),
    [
        ("x--", 0, False, False),
        ("x--x-", 0, True, False),
        ("x--x-", 0, False, True),
        ("-x", 0, False, True),
        ("--", 0, False, True),
        ("--", _DAY_NS, False, False),
    ],
)
def test_groups_that_were_never_written_are_not_errors(
    tmp_path: Path, written: str, duration_ns: int, has_paused: bool, is_error: bool
) -> None:
    _with_groups(tmp_path, written, duration_ns)
    for file in tmp_path.glob("data/weather/p/1/*") if has_paused else ():
        os.utime(file, ns=(0, 20_001 * _DAY_NS))
    assert bool(_mistakes(_read(tmp_path))) == is_error


def test_unreachable_database_matters_only_if_it_is_selected(data_directory: Path) -> None:
    (data_directory / "data/weather").symlink_to("nowhere")
    assert _mistakes(_read(data_directory, database="home")) == []
    assert "data/weather: it is a link to nowhere" in _mistakes(_read(data_directory))[0]


@pytest.mark.parametrize("form", ["zip", "tar"])
def test_archive_keeps_the_empty_wal_directories(tmp_path: Path, form: str) -> None:
    archive = shutil.make_archive(str(tmp_path / "all"), form, _with_groups(tmp_path / "influxdb", "xx"))
    items = list(kinds.open_source(archive, SourceOptions()).read())
    assert (_mistakes(items), len(_lines(items))) == ([], 22)
