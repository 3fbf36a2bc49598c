"""A segment that disappears is treated like a corrupt one, and one that the shard has removed is not."""

from __future__ import annotations

import contextlib
import os
import random
import shutil
import threading
from pathlib import Path

import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.quarantine import Quarantine
from dsdbd.storage.shard.replica import Replica
from tests.helpers.examples import by_profile
from tests.storage.manifest import test_shard_manifest
from tests.storage.shard.test_quarantine_caches import LAYOUTS, cold_times, restarted, sums, write
from tests.storage.storage_model import MAX_NS, make_shard


def list_for_copy(shard: Shard) -> None:
    with Replica(shard, 0, 100).files() as pinned:
        assert not pinned.files


def export(shard: Shard) -> None:
    with contextlib.suppress(FileNotFoundError):
        list(Replica(shard, 0, 100).export("m"))


def verify(shard: Shard) -> None:
    shard.files.verify()


@pytest.mark.slow_except(notice=[cold_times, export], state=["loaded"])
@LAYOUTS
@pytest.mark.parametrize("state", ["stopped", "cold", "loaded", "unloaded"])
@pytest.mark.parametrize("notice", [cold_times, list_for_copy, export, verify])
def test_loss_is_reported_until_the_operator_accepts_it(tmp_path: Path, names: str, state: str, notice) -> None:
    problems: list[str] = []
    shard = restarted(tmp_path, names, problems.append)
    if state == "stopped":
        shard = make_shard(tmp_path, problems.append)
    elif state != "cold":
        shard.load()
    if state == "unloaded":
        shard.move_to(None, threading.Lock(), lambda: None)
    (path,) = tmp_path.rglob("*.parquet")
    shutil.rmtree(path.parent)
    notice(shard)
    assert len(problems) == 1 and f"{path} has disappeared" in problems[0]
    assert sums(shard) == {}
    write(shard, names, 2)
    assert cold_times(shard) == [2]
    make_shard(tmp_path, problems.append).manifest.current()
    assert len(problems) == 2
    (path.parent / "corrupt" / f"{path.name}.missing").unlink()
    make_shard(tmp_path, problems.append).manifest.current()
    assert len(problems) == 2


@LAYOUTS
@pytest.mark.parametrize("is_purged", [False, True])
def test_delete_does_not_hide_a_loss(tmp_path: Path, names: str, is_purged: bool) -> None:
    shard, problems = restarted(tmp_path, names), list[str]()
    for name in "mn":
        shard.delete(Tombstone(name, TagEquals("host", "absent"), 0, MAX_NS, 100))
    if is_purged:
        shard.purge(MAX_NS)
        os.utime(tmp_path / "shard.json", (1, 1))  # Otherwise, it can have the manifest's modification time.
        shard.manifest.current()
    next(tmp_path.rglob("*.parquet")).unlink()
    make_shard(tmp_path, problems.append).manifest.current()
    assert len(problems) == 1 and "has disappeared" in problems[0]


def test_late_write_does_not_hide_a_loss(tmp_path: Path) -> None:
    shard, problems = restarted(tmp_path, "m"), list[str]()
    write(shard, "m", 3)
    shard.merge(full=True)
    (file,) = shard.manifest.current().files
    write(shard, "m", 2)
    (tmp_path / file.path).unlink()
    make_shard(tmp_path, problems.append).manifest.current()
    assert len(problems) == 1 and "has disappeared" in problems[0]


def test_missing_tombstones_are_restored_from_memory_or_reported(tmp_path: Path) -> None:
    shard, problems = restarted(tmp_path, "m"), list[str]()
    shard.delete(Tombstone("m", TagEquals("host", "a"), 0, MAX_NS, 100))
    shard.manifest.current()
    (tmp_path / "tombstones.json").unlink()
    verify(shard)
    shard = make_shard(tmp_path, pytest.fail)
    assert shard.manifest.current().files and cold_times(shard) == []
    (tmp_path / "tombstones.json").unlink()
    make_shard(tmp_path, problems.append).manifest.current()
    assert len(problems) == 1 and "tombstones.json has disappeared" in problems[0]
    (quarantine := Quarantine()).add(problems[0].path, 1)
    assert quarantine.may_lack(1, ["m"])


def test_crash_after_purging_a_whole_file_is_no_loss(tmp_path: Path) -> None:
    shard, problems = restarted(tmp_path, "m"), list[str]()
    shard.delete(Tombstone("m", TagEquals("host", "a"), 0, MAX_NS, 100))
    assert shard.manifest.current().files
    shard.purge(MAX_NS)
    assert not make_shard(tmp_path, problems.append).manifest.current().files and not problems


@LAYOUTS
def test_returned_file_survives_a_compaction_that_covered_its_number(tmp_path: Path, names: str) -> None:
    shard = restarted(tmp_path, names)
    (path,) = tmp_path.rglob("*.parquet")
    content = path.read_bytes()
    path.unlink()
    verify(shard)
    write(shard, names, 2)
    next(tmp_path.rglob("*.parquet")).rename(path.with_name("00000001-00000002.parquet"))
    path.write_bytes(content)
    make_shard(tmp_path, list[str]().append).files.adopt_returned(path)
    assert cold_times(make_shard(tmp_path, list[str]().append)) == [1, 2]


def test_flush_succeeds_after_losing_the_file_that_it_would_merge(tmp_path: Path) -> None:
    shard = restarted(tmp_path, "mn")
    shard.load()
    next(tmp_path.rglob("*.parquet")).unlink()
    with contextlib.suppress(FileNotFoundError):
        write(shard, "mn", 2)
    shard.flush()
    assert shard.damages and cold_times(shard) == [2]


def test_nothing_is_recorded_while_the_whole_disk_is_missing(tmp_path: Path) -> None:
    shard = restarted(tmp_path / "disk" / "1", "m")
    (tmp_path / "disk").rename(tmp_path / "away")
    with pytest.raises(FileNotFoundError):
        verify(shard)
    (tmp_path / "away").rename(tmp_path / "disk")
    assert cold_times(shard) == [1] and not shard.damages


@pytest.mark.slow
@pytest.mark.parametrize("seed", by_profile(quick=[0, 1, 2, 3, 4, 16], full=range(17)))
def test_no_earlier_manifest_causes_a_false_alarm(tmp_path: Path, seed: int) -> None:
    chance, home, problems = random.Random(seed), tmp_path / "shard", list[str]()
    for step in range(1, 11):
        shard = make_shard(home, problems.append, shared_values=chance.choice([0, 30, 30, 500]))
        shard.load()
        action = chance.randrange(5) if step > 2 else 0
        if action < 2:
            hosts = {name: chance.choice([2, 20, 60]) for name in chance.sample("abc", 2)}
            test_shard_manifest.write(shard, 100 * step, **hosts)
        elif action == 2:
            shard.merge(full=True)
        else:
            shard.delete(Tombstone(chance.choice("abc"), None, 0, chance.choice([101, MAX_NS]), 100 * step))
        if chance.random() < 0.3 or action == 4:
            shard.purge(MAX_NS)
        if action == 4:
            shard.expire_tombstones(MAX_NS)
        shard.manifest.current()
        shutil.copy2(home / MANIFEST_FILE, tmp_path / str(step))
        for earlier in range(1, step):
            shutil.copy2(tmp_path / str(earlier), home / MANIFEST_FILE)
            make_shard(home, problems.append).manifest.current()
        assert not problems
