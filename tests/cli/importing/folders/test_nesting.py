"""Sources that are nested too deeply."""

import gc
import io
import tarfile
import tempfile
import zipfile

import pytest

from dsdb_cli.importing.kinds import MAX_FOLDER_DEPTH
from dsdb_cli.importing.source import SourceError
from tests.cli.importing.tables.reading import read

TABLE = b"time,v\n2026-01-01,1.5\n"


def zipped(name, content):
    with zipfile.ZipFile(file := io.BytesIO(), "w") as archive:
        archive.writestr(name, content)
    return file.getvalue()


def tarred(name, content):
    member = tarfile.TarInfo(name)
    member.size, member.type = len(content), tarfile.REGTYPE if content else tarfile.DIRTYPE
    with tarfile.open(fileobj=(file := io.BytesIO()), mode="w:gz") as archive:
        archive.addfile(member, io.BytesIO(content))
    return file.getvalue()


@pytest.mark.slow
@pytest.mark.parametrize("pack", [zipped, tarred, lambda *member: zipped("inner.tgz", tarred(*member))])
@pytest.mark.parametrize("member", [("d/" * 600 + "t.csv", TABLE), ("d/" * 5_000, b"")], ids=["file", "folder"])
def test_a_deep_archive_is_refused_and_leaves_no_files(tmp_path, monkeypatch, pack, member):
    (scratch := tmp_path / "scratch").mkdir()
    monkeypatch.setenv("TMPDIR", str(scratch))
    monkeypatch.setattr(tempfile, "tempdir", str(scratch))
    (tmp_path / "a").write_bytes(pack(*member))
    with pytest.raises(SourceError, match=r"/a(/inner.tgz)? exceeds the limit of 64 nested folders"):
        read(tmp_path / "a")
    gc.collect()
    assert not list(scratch.iterdir())


def test_a_deep_folder_is_refused(tmp_path):
    tmp_path.joinpath(*"d" * 600).mkdir(parents=True)
    with pytest.raises(SourceError, match="exceeds the limit of 64 nested folders"):
        read(tmp_path)


@pytest.mark.slow
def test_each_archive_can_reach_the_limit(tmp_path):
    folders = "d/" * MAX_FOLDER_DEPTH
    (tmp_path / folders).mkdir(parents=True)
    content = zipped(f"{folders}b.tgz", tarred(f"{folders}c.zip", zipped(f"{folders}t.csv", TABLE)))
    (tmp_path / folders / "a.zip").write_bytes(content)
    assert len(read(tmp_path)[0]) == 1


@pytest.mark.slow
@pytest.mark.parametrize("depth", [300, 700, 900, 100_000])
@pytest.mark.parametrize(("start", "end"), [('{"a":', "}"), ("[", "]"), ('[{"a":', "}]")])
def test_deep_json_is_read_or_refused(tmp_path, depth, start, end):
    (tmp_path / "t.json").write_text(f'{{"time": "2026-01-01", "v": {start * depth}1{end * depth}}}')
    try:
        outcome = str(len(read(tmp_path / "t.json")[0]))
    except SourceError as error:
        outcome = str(error)
    assert outcome == "1" or "nested too deeply" in outcome or "no timestamps were found in the array" in outcome
