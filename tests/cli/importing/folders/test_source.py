"""Folders and archives give the same points as their files."""

import bz2
import gc
import gzip
import lzma
import os
import random
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import zipfile
from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from dsdb_cli.importing.folders import archives
from dsdb_cli.importing.kinds import open_source
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.source import InputProblem, Note, Points, SourceError
from tests.cli.importing.tables.reading import read

FORMATS = ["zip", "tar", "gztar", "xztar", "bztar"]


def day(number, *cells, header="time,v"):
    return f"{header}\n" + "".join(f"2026-01-{number:02} {hour:02}:00,{cell}\n" for hour, cell in enumerate(cells))


def folder(root, files):
    for name, text in files.items():
        (root / "data" / name).parent.mkdir(parents=True, exist_ok=True)
        (root / "data" / name).write_text(text)
    return root / "data"


def packed(path, kind="zip"):
    return path.parent / shutil.make_archive(path, kind, path)


def error_of(path, *flags):
    with pytest.raises(SourceError) as raised:
        read(path, *flags)
    return str(raised.value)


MIXED = {
    "a.csv": day(1, 1, 2),
    "sub/b.csv": day(1, 1.5),
    "c.lp": "c v=1 1767225600000000000\n" * 9,
    "d.lp": "d v=2 5\n",
}


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["", *FORMATS])
def test_the_points_are_those_of_the_files(tmp_path, kind):
    path = folder(tmp_path, MIXED | {"README.txt": "Made in 2026", "__MACOSX/._a.csv": "x", "empty.csv": ""})
    lines, mistakes, notes = read(packed(path, kind) if kind else path)
    assert lines == [line for name in MIXED for line in read(path / name)[0]]
    assert not mistakes
    assert "skipped 2 files without data in a supported format: README.txt, empty.csv" in notes
    assert "dsdb-import-" not in notes


@pytest.mark.slow
@pytest.mark.parametrize(("suffix", "module"), [("xz", lzma), ("bz2", bz2), ("gz", gzip)])
@pytest.mark.parametrize("name", ["a.csv", "c.lp"])
def test_a_compressed_file_alone_and_in_an_archive(tmp_path, suffix, module, name):
    plain = folder(tmp_path, {name: MIXED[name]}) / name
    expected, path = read(plain)[0], plain.with_name(f"{name}.{suffix}")
    path.write_bytes(module.compress(plain.read_bytes()))
    plain.unlink()
    assert read(path)[0] == read(packed(path.parent))[0] == expected


@pytest.mark.slow
def test_an_import_resumes_at_every_position(tmp_path):
    path, options = str(packed(folder(tmp_path, MIXED))), SourceOptions(database="d")

    def batches(after):
        return [item for item in open_source(path, options).read(after) if isinstance(item, Points)]

    whole = batches("")
    assert len(whole) == 4
    for number, batch in enumerate(whole, 1):
        assert [one.body for one in batches(batch.position)] == [one.body for one in whole[number:]]


def test_errors_name_the_member_and_the_row(tmp_path):
    path = packed(folder(tmp_path, {"sub/a.csv": day(1, *range(20)) + "2026-01-01 23:00,1,2\n"}))
    items = open_source(str(path), SourceOptions(database="d")).read()
    assert [item.place for item in items if isinstance(item, InputProblem)] == [f"{path}/sub/a.csv:22"]


@pytest.mark.slow
def test_an_unreadable_file_stops_the_import_until_it_is_excluded(tmp_path):
    path = packed(folder(tmp_path, {"a.csv": day(1, 1), "sites, all.csv": "site,owner\neast,Ann\n", "b.7z": "7z\0\1"}))
    advice = shlex.split(error_of(path).splitlines()[0].rpartition(", use ")[2].removesuffix("."))
    assert read(path, *advice)[0] == ["a v=1i 1767225600000000000"]


@pytest.mark.slow
def test_files_do_not_overwrite_each_other(tmp_path):
    path = folder(tmp_path, {"east/t.csv": day(1, 1.5), "west/t.csv": day(1, 2.5)})
    assert "west/t.csv:2" in error_of(path)
    assert [line.split()[0] for line in read(path, "-file-tag", "file")[0]] == ["t,file=east/t", "t,file=west/t"]
    assert read(path / "east/t.csv", "-file-tag", "file")[0][0].startswith("t,file=t ")
    assert "already named v" in error_of(path, "-file-tag", "v")


def test_each_file_keeps_the_time_zone_of_its_header(tmp_path):
    files = {f"{hours}.csv": day(1, 1, header=f'"Date Time, GMT-0{hours}:00",v') for hours in (4, 5)}
    lines = read(folder(tmp_path, files), "-measurement", "m")[0]
    assert [int(line.split()[-1]) // 10**9 % 86_400 for line in lines] == [4 * 3_600, 5 * 3_600]


def test_a_partitioned_parquet_table_keeps_its_tags_in_an_archive(tmp_path):
    path = folder(tmp_path, {"city=Ulm/a.parquet": ""})
    pq.write_table(pa.table({"time": [1_767_225_600], "v": [1.5]}), path / "city=Ulm/a.parquet")
    assert read(packed(path))[0] == ["data,city=Ulm v=1.5 1767225600000000000"]


@pytest.mark.slow
@pytest.mark.parametrize("kind", FORMATS)
def test_a_truncated_archive_never_loses_points_silently(tmp_path, kind):
    path = packed(folder(tmp_path, {f"{name}.csv": day(1, *range(24)) for name in "abc"}), kind)
    content = path.read_bytes()
    for size in random.Random(1).sample(range(10, len(content.rstrip(b"\0"))), 12):
        path.write_bytes(content[:size])
        assert str(path) in error_of(path)


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["zip", "xztar", "xz", "nested"])
def test_an_archive_that_expands_too_much_is_refused(tmp_path, monkeypatch, kind):
    monkeypatch.setattr(archives, "ALWAYS_ALLOWED_BYTES", 1_000_000)
    path = folder(tmp_path, {"a.csv": "\n" * 3_000_000})
    if kind == "xz":
        (path := tmp_path / "a.csv.xz").write_bytes(lzma.compress(b"\n" * 3_000_000))
    elif kind == "nested":
        for name in "abc":
            (path / f"{name}.csv").write_bytes(lzma.compress(b"\n" * 900_000))
        path = packed(path)
    else:
        path = packed(path, kind)
    cause = error_of(path).splitlines()[-1].removeprefix("Otherwise, resolve this error: ")
    assert cause.startswith(f"{path} expands beyond the limit, which is 1 MB or")


@pytest.mark.slow
def test_members_stay_in_a_temporary_folder_that_is_removed(tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    with zipfile.ZipFile(path := tmp_path / "a.zip", "w") as archive:
        archive.writestr("../../../a.csv", day(1, 1))
        archive.writestr(zipfile.ZipInfo(f"{tmp_path}/b.csv"), day(1, 2))
    assert len(read(path)[0]) == 2
    gc.collect()
    assert list(tmp_path.iterdir()) == [path]


@pytest.mark.slow
def test_a_tag_needs_to_be_a_column_of_only_one_file(tmp_path):
    path = folder(tmp_path, {"a.csv": day(1, "east,1", header="time,site,v"), "b.csv": day(1, 2), "c.csv": day(2)})
    lines, _, notes = read(path, "-tags", "site")
    assert [line.split()[0] for line in lines] == ["a,site=east", "b"]
    assert "skipped 1 file" in notes
    assert 'has no column "stie" for -tags' in error_of(path, "-tags", "stie")


@pytest.mark.slow
def test_many_files_need_few_descriptors_and_one_description(tmp_path):
    path = folder(tmp_path, {f"{at}.json": f'[{{"time": {1_767_225_600 + at}, "v": 1}}]' for at in range(40)})
    before = len(list(Path("/proc/self/fd").iterdir()))
    source = open_source(str(path), SourceOptions(database="d", measurement="m"))
    notes = [item.text for item in source.read() if isinstance(item, Note)]
    assert len(list(Path("/proc/self/fd").iterdir())) < before + 20
    assert notes[1:] == ["The description of 39 similar tables is omitted."]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("cells", "flag", "expected"),
    [
        (['"1,5"', '"1,234"'], "-decimal comma", ["v=1.5", "v=1.234"]),
        (['"1,234"', '"1,5"'], "-decimal comma", ["v=1.234", "v=1.5"]),
        (["21 °C", "212 °F"], "-units 'v=°C'", ["v=21", "v=100"]),
        (["NA", "US"], "", ['v="NA"', 'v="US"']),
    ],
)
def test_files_are_read_like_one_table(tmp_path, cells, flag, expected):
    path = folder(tmp_path, {f"{number}.csv": day(number, cell) for number, cell in enumerate(cells, 1)})
    if flag:
        assert error_of(path, "-measurement", "m").rstrip(".").endswith(flag)
    assert [line.split()[1] for line in read(path, "-measurement", "m", *shlex.split(flag))[0]] == expected


SIDE_FILES = {
    "_SUCCESS": "",
    "_delta_log/0.json": '{"timestamp": 1767225600000, "version": 0}',
    "README": "Written on 2026-01-01",
    "metadata/v1.metadata.json": '{"log": [{"timestamp": 1767225600, "id": 1}, {"timestamp": 1767225601, "id": 2}]}',
    "run.json": '{"created_at": "2026-01-01T00:00:00Z", "rows": 1}',
    "columns.json": '{"type": "struct", "fields": [{"name": "time"}, {"name": "v"}]}',
    "empty.json": "{}",
    "job.yaml": "rows: 1\nfiles: 1\n",
    "notes.txt": "Copied from the old server.",
}


@pytest.mark.slow
@pytest.mark.parametrize("pack", [Path, packed])
def test_the_tables_next_to_a_parquet_dataset_are_imported(tmp_path, pack):
    path = folder(tmp_path, SIDE_FILES | {"city=Ulm/a.parquet": ""})
    pq.write_table(pa.table({"time": [1_767_225_600], "v": [1.5]}), path / "city=Ulm/a.parquet")
    expected = ["data,city=Ulm v=1.5 1767225600000000000"]
    assert read(pack(path), "-tags", "city")[:2] == (expected, [])
    others = {"a.csv": day(1, 1), "b.json": '[{"time": "2026-01-01", "v": 2}]', "c.txt": day(1, 3), "d.lp": "d v=2 5"}
    folder(tmp_path, others | {"sites.csv": "site,owner\neast,Ann\n"})
    assert "use -exclude sites.csv." in error_of(packed(path))
    assert read(pack(path), "-exclude", "sites.csv")[0] == expected + [read(path / name)[0][0] for name in others]


@pytest.mark.slow_except(text=["\x00"])
@pytest.mark.parametrize("flags", [(), ("-time", "time")])
@pytest.mark.parametrize(
    ("name", "text"), [("sites.csv", "site,owner\neast,Ann\n"), ("raw.csv", "time,v\n01/02/26,1\n"), ("old.7z", "\0")]
)
def test_other_files_do_not_stop_the_import_of_a_parquet_folder(tmp_path, name, text, flags):
    path = folder(tmp_path, {name: text})
    pq.write_table(pa.table({"time": [1_767_225_600], "v": [1.5]}), path / "a.parquet")
    lines, mistakes, notes = read(path, *flags)
    assert (lines, mistakes) == (["data v=1.5 1767225600000000000"], [])
    assert f"warning: {name} is not imported" in notes
    pq.write_table(pa.table({"v": [1.5]}), path / "a.parquet")
    assert "a.parquet has no" in error_of(path, *flags)


@pytest.mark.slow
def test_a_killed_import_leaves_no_temporary_files(tmp_path):
    path = packed(folder(tmp_path, {"a.json": '[{"time": "2026-01-01", "v": 1}]'}))
    (scratch := tmp_path / "scratch").mkdir()
    code = (
        "import os, sys; from dsdb_cli.importing.kinds import SourceOptions, open_source\n"
        "for item in open_source(sys.argv[1], SourceOptions(database='d')).read():\n"
        "    assert os.listdir(os.environ['TMPDIR']); os.kill(os.getpid(), 9)"
    )
    # The cleaner inherits the captured output, so this also waits for it.
    environ = {**os.environ, "TMPDIR": str(scratch)}
    done = subprocess.run([sys.executable, "-c", code, path], env=environ, capture_output=True, check=False)
    assert (done.returncode, list(scratch.iterdir())) == (-signal.SIGKILL, [])


def test_excluding_a_time_series_is_not_suggested(tmp_path):
    unclear = "time,v\n2026-01-01,250m\n2026-01-02,2\n"
    path = folder(tmp_path, {"a.csv": day(1, 1), "b.csv": "site,owner\neast,Ann\n", "c.csv": unclear})
    assert "-exclude" not in error_of(path)
    assert "-exclude b.csv." in error_of(path, "-units", "v=1")


@pytest.mark.slow
@pytest.mark.parametrize("cut", range(2, 6))
def test_a_file_completes_the_repeated_hour_of_the_previous_file(tmp_path, cut):
    clocks = ["01:30", "02:00", "02:30", "02:00", "02:30", "03:00"]
    rows = [f"2025-10-26 {clock},{number}\n" for number, clock in enumerate(clocks)]
    path = folder(tmp_path, {"1.csv": "".join(["time,v\n", *rows[:cut]]), "2.csv": "".join(["time,v\n", *rows[cut:]])})
    lines = read(path, "-measurement", "m", "-timezone", "Europe/Berlin")[0]
    assert lines == [f"m v={number}i {(1_761_435_000 + 1_800 * number) * 10**9}" for number in range(6)]


@pytest.mark.slow
@pytest.mark.parametrize("name", ["city=Bonn", "b.parquet", "more.csv"])
@pytest.mark.parametrize("has_parquet", [False, True])
def test_a_dangling_link_stops_the_import(tmp_path, name, has_parquet):
    path = folder(tmp_path, {"a.csv": day(1, 1)})
    if has_parquet:
        pq.write_table(pa.table({"time": [1_767_225_600], "v": [1.5]}), path / "a.parquet")
        (path / "a.csv").unlink()
    (path / name).symlink_to(tmp_path / "other disk")
    assert f"Cannot read {path / name}" in error_of(path)
    assert len(read(path, "-exclude", name)[0]) == 1


def test_linked_partitions_of_a_parquet_folder_are_read_once(tmp_path):
    path = folder(tmp_path, {"city=Ulm/a.parquet": "", "../disk/a.parquet": ""})
    for name in ("city=Ulm", "../disk"):
        pq.write_table(pa.table({"time": [1_767_225_600], "v": [1.5]}), path / name / "a.parquet")
    (path / "city=Bonn").symlink_to(tmp_path / "disk")
    (path / "latest").symlink_to("city=Ulm")
    (path / "city=Ulm/up").symlink_to(path)
    assert sorted(line.split()[0] for line in read(path)[0]) == ["data,city=Bonn", "data,city=Ulm"]
