"""Startup checks after a node's directories were copied, restored from a copy, or could not be marked."""

from __future__ import annotations

import shutil
from typing import TYPE_CHECKING

import pytest

from dsdbd.cluster.disks.identity import RECORD_FILE, Kind, RememberedPeer
from dsdbd.cluster.disks.marks import DiskMarks
from dsdbd.config import Config, load_config
from dsdbd.meta.identity import Identity, Phase, save_identity

if TYPE_CHECKING:
    from pathlib import Path

IDENTITY = Identity("u" * 32, "c" * 32, "a:8088", Phase.MEMBER, ("a:8088",), 1, 2)
POINTS = frozenset(("data", "wal", "hh"))


@pytest.fixture
def config(tmp_path: Path) -> Config:
    (tmp_path / "meta").mkdir()
    save_identity(tmp_path / "meta", IDENTITY)
    names = {"DSDB_META_DIR": "meta", "DSDB_DATA_DIR": "data", "DSDB_DATA_WAL_DIR": "wal"}
    environ = {name: str(tmp_path / directory) for name, directory in names.items()}
    return load_config(None, {"HOME": "/h", "DSDB_HINTED_HANDOFF_DIR": str(tmp_path / "hh"), **environ})


def started(config: Config, remembered: int = 0, accepted: int = -1) -> DiskMarks:
    marks = DiskMarks(config, frozenset((accepted,)))
    marks.load(IDENTITY)
    marks.open(IDENTITY, remembered)
    return marks


def submit(root: Path, names: frozenset[str]) -> None:
    for name in names:
        shutil.rmtree(root / name)
        shutil.copytree(root / "copy" / name, root / name)


@pytest.mark.parametrize("name", sorted(POINTS))
def test_copy_of_running_node_is_detected_as_outdated(config: Config, tmp_path: Path, name: str) -> None:
    running = started(config)
    shutil.copytree(tmp_path / name, tmp_path / "copy" / name)
    running.renew()
    # The node crashes and loses its disk.
    submit(tmp_path, frozenset((name,)))
    marks = started(config)
    assert list(marks.problems) == [name] and "older copy" in marks.problems[name]
    assert marks.has_storage is (name == "hh")


def test_rollback_of_all_directories_is_detected_through_peers(config: Config, tmp_path: Path) -> None:
    running = started(config)
    running.is_confirmed = True
    running.others["o"] = RememberedPeer("b:8088", 3)
    running.renew()
    for name in POINTS | {"meta"}:
        shutil.copytree(tmp_path / name, tmp_path / "copy" / name)
    running.renew()
    submit(tmp_path, POINTS | {"meta"})
    marks = started(config, running.number)
    assert marks.addresses == ("b:8088",)
    assert set(marks.problems) == POINTS and not marks.has_storage and marks.has_old_metadata
    assert f"-accept-lost-data={running.number}" in marks.problems["data"]
    marks = started(config, running.number, accepted=running.number)
    assert not marks.problems and marks.refill and marks.older and marks.number > running.number
    assert not started(config, marks.number).problems


def test_restarts_without_peers_do_not_hide_rollback(config: Config, tmp_path: Path) -> None:
    before = started(config).number
    for name in POINTS | {"meta"}:
        shutil.copytree(tmp_path / name, tmp_path / "copy" / name)
    remembered = started(config, before).number
    submit(tmp_path, POINTS | {"meta"})
    for _ in range(3):
        alone = started(config)
        alone.renew()
        assert alone.number < remembered
    message = started(config, remembered).problems["data"]
    assert "older copies" in message
    accepted = int(message.partition("-accept-lost-data=")[2].split()[0])
    marks = started(config, remembered, accepted)
    assert not marks.problems and marks.older
    assert not started(config, marks.number).problems


def test_rollback_of_metadata_only_keeps_storage(config: Config, tmp_path: Path) -> None:
    running = started(config)
    running.is_confirmed = True
    shutil.copytree(tmp_path / "meta", tmp_path / "copy" / "meta")
    for _ in range(3):
        running.renew()
    submit(tmp_path, frozenset(("meta",)))
    assert "newer than the metadata directory" in started(config).problems[Kind.DATA]
    marks = started(config, running.number)
    assert marks.has_storage and not marks.problems and not marks.refill
    # The flag survives a crash and is cleared only after the node catches up.
    assert started(config, marks.number).has_old_metadata
    marks.caught_up()
    assert not started(config, marks.number).has_old_metadata


def test_nothing_is_written_to_mount_point_of_detached_disk(config: Config, tmp_path: Path) -> None:
    running = started(config)
    assert running.gone() == ""
    (tmp_path / "wal").rename(tmp_path / "detached")
    (tmp_path / "wal").mkdir()
    running.renew()
    assert not list((tmp_path / "wal").iterdir())
    assert str(tmp_path / "wal") in running.gone()


def test_failure_to_write_marks_does_not_invalidate_directories(config: Config, tmp_path: Path) -> None:
    started(config)
    blocked = tmp_path / "meta" / (RECORD_FILE + ".tmp")
    blocked.mkdir()
    for _ in range(3):
        started(config).renew()
    blocked.rmdir()
    assert not started(config).problems
