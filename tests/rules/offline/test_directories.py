"""`dsdb import` locates a node's data, WAL and metadata, and reports everything that it cannot read."""

from __future__ import annotations

import re
import shutil
from typing import TYPE_CHECKING

import pyarrow.parquet as pq
import pytest

from dsdb_tools.diagnosis import program as diagnosis
from dsdb_tools.offline import shard_reader
from dsdbd.storage import StoreSettings
from tests.inprocess.cluster import InProcessCluster
from tests.live.backup.programs import run
from tests.live.offline.imports import file_contents, run_import, wait_for_newest_format, write

if TYPE_CHECKING:
    from pathlib import Path

FLUSHED, IN_WAL = 20_000 + 2 - 10, 3
SHARD = "data/d/autogen/1"


@pytest.fixture(scope="module")
def original(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A killed node. Shard 1 has three measurements, a tombstone and two WAL rows. Shard 2 is only in the WAL."""
    cluster = InProcessCluster(tmp_path_factory.mktemp("original"))
    try:
        node = cluster.add().start()
        node.rows("CREATE DATABASE d")
        write(node, "\n".join(f"large v={row / 7} {row}" for row in range(20_000)))
        write(node, "small v=1 1\nother v=1 1")
        wait_for_newest_format(node)
        node.stop()
        node.start()
        node.rows("DELETE FROM large WHERE time < 10", db="d")
        for line in ("small v=2 2", "small v=3 3", f"small v=4 {10**18}"):
            write(node, line)
    finally:
        cluster.close()
    return node.root


@pytest.fixture
def root(original: Path, tmp_path: Path) -> Path:
    return shutil.copytree(original, tmp_path / "node")


def _rows(output: str) -> int:
    found = re.search(r"Total: ([\d,]+) rows?", output)
    assert found, output
    return int(found[1].replace(",", ""))


def _corrupt(path: Path, offset: int) -> None:
    content = bytearray(path.read_bytes())
    content[offset] ^= 0xFF
    path.write_bytes(content)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("part", "rows"),
    [(part, FLUSHED + IN_WAL) for part in ("..", ".", "data", "wal", "data/d", "data/d/autogen")]
    + [(SHARD, FLUSHED + 2)],
)
def test_finds_the_wal_from_every_level(root: Path, part: str, rows: int) -> None:
    assert _rows(run_import(None, root / part)) == rows


def test_finds_the_wal_of_a_renamed_or_linked_directory(root: Path, tmp_path: Path) -> None:
    (root / "data").rename(tmp_path / "disk")
    (root / "data").symlink_to(tmp_path / "disk")
    assert _rows(run_import(None, root / "data")) == FLUSHED + IN_WAL
    (root / "wal").rename(tmp_path / "journal")
    assert _rows(run_import(None, tmp_path / "disk")) == FLUSHED + IN_WAL


def test_missing_wal_is_an_error_unless_confirmed(root: Path, tmp_path: Path) -> None:
    shard = shutil.copytree(root / SHARD, tmp_path / "a/b/c/copied shard")
    output = run_import(None, shard, code=1)
    assert "was not found" in output and _rows(output) == FLUSHED
    assert _rows(run_import(None, shard, "-wal-dir", "none")) == FLUSHED
    assert _rows(run_import(None, shard, "-wal-dir", root / "wal")) == FLUSHED + 2
    assert "not a readable DSDB WAL directory" in run_import(None, shard, "-wal-dir", root / "meta", code=1)


def test_wal_of_another_node_is_not_used(root: Path) -> None:
    mark = root / "wal/node-disk.json"
    mark.write_text(re.sub(r'"uuid":"[^"]+"', '"uuid":"other"', mark.read_text()))
    assert _rows(run_import(None, root, code=1)) == FLUSHED
    assert "belongs to node other" in run_import(None, root, "-wal-dir", root / "wal", code=1)


def test_wal_without_its_data_directory(root: Path) -> None:
    shutil.rmtree(root / "data")
    output = run_import(None, root / "wal", code=1)
    assert "only the points in the WAL" in output and _rows(output) == IN_WAL


@pytest.mark.parametrize(
    ("pattern", "offset", "rows"),
    [
        (f"{SHARD}/large/*.parquet", -20, 2 + IN_WAL),
        (f"{SHARD}/large/*.parquet", 100, 2 + IN_WAL),
        (f"{SHARD}/%/*.parquet", None, FLUSHED - 2 + IN_WAL),
        (f"{SHARD}/tombstones.json", 0, 1),
        ("wal/*.wal", 400, FLUSHED + IN_WAL - 1),
    ],
)
def test_corrupt_file_is_reported_and_the_rest_is_read(root: Path, pattern: str, offset: int | None, rows: int) -> None:
    path = max(root.glob(pattern))
    if offset is None:
        offset = pq.read_metadata(path).row_group(0).column(3).data_page_offset  # the timestamps
    _corrupt(path, offset)
    files = file_contents(root)
    output = run_import(None, root, code=1)
    assert f"error: {path}" in output and _rows(output) == rows
    assert file_contents(root) == files


def test_quarantined_segment_is_reported(root: Path) -> None:
    (segment,) = root.glob(f"{SHARD}/large/*.parquet")
    (segment.parent / "corrupt").mkdir()
    moved = segment.rename(segment.parent / "corrupt" / segment.name)
    assert f"error: {moved}" in run_import(None, root, code=1)


def test_shard_without_description_is_identified_by_path(root: Path) -> None:
    (root / SHARD / "shard.json").unlink()
    assert _rows(run_import(None, root)) == FLUSHED + IN_WAL


def test_rows_beyond_the_memory_limit_are_flushed_elsewhere(root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(shard_reader, "_SETTINGS", StoreSettings(head_max_bytes=0))
    files = file_contents(root)
    assert _rows(run_import(None, root)) == FLUSHED + IN_WAL
    assert file_contents(root) == files


def test_flags_of_other_sources_are_rejected(root: Path) -> None:
    assert "-tags does not apply" in run_import(None, root, "-tags", "a", code=2)
    assert "-newdb requires -database" in run_import(None, root, "-newdb", "a", code=2)
    assert "-force applies only" in run_import(None, root / "log", "-force", code=2)


def test_restore_and_doctor_suggest_import(root: Path, original: Path, capsys: pytest.CaptureFixture[str]) -> None:
    command = f"sudo dsdb import {root}/data"
    assert command in run("restore", "-list", root / "data").output
    config = root / "dsdb.conf"
    config.write_text(config.read_text().replace(str(original), str(root)))
    shutil.rmtree(root / "meta")
    assert diagnosis.run(["doctor", "-format", "json", "-config", str(config)], {}) == 1
    assert command in capsys.readouterr().out


@pytest.mark.parametrize("part", ["data", "data/d", "data/d/autogen", SHARD, f"{SHARD}/large", f"{SHARD}/%"])
@pytest.mark.parametrize("kind", ["link", "mount point", "removed"])
def test_unreachable_directory_is_reported(root: Path, part: str, kind: str) -> None:
    shutil.rmtree(root / part)
    if kind == "link":
        (root / part).symlink_to("nowhere")
    elif kind == "mount point":
        (root / part).mkdir()
    output = run_import(None, root, code=1)
    assert any(line.startswith("error: ") and "data" in line.replace(str(root), "") for line in output.splitlines())
    assert _rows(output) >= IN_WAL


def test_empty_database_directory_of_an_earlier_release_is_reported(root: Path) -> None:
    shutil.rmtree(root / "data/.shards")
    run_import(None, root)
    shutil.rmtree(root / "data/d/autogen")
    assert "error: shard 1 of d.autogen" in run_import(None, root, code=1)


@pytest.mark.parametrize("part", ["meta", "wal/99.wal", "data/.processes"])
def test_other_dangling_links_are_reported(root: Path, part: str) -> None:
    shutil.rmtree(root / part, ignore_errors=True)
    (root / part).symlink_to("nowhere")
    assert f"error: {root / part} was not read" in run_import(None, root, code=1)
