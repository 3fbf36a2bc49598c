"""A shard can be opened after a kill at any file operation of a flush or compaction, tested on directory copies."""

from __future__ import annotations

import os
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from dsdbd.storage import Shard
from dsdbd.system.disk import durable_files
from tests.storage.storage_model import Model, Row, make_batch, make_shard, scan

CALLS: dict[str, Any] = {
    "fsync": os,
    "rename": Path,
    "unlink": Path,
    "mkdir": Path,
    "fsync_dir": durable_files,
    "open": os,
}


def rows_of(turn: int) -> list[Row]:
    """Return new rows, plus rows that overwrite a field of earlier rows."""
    new = [(f"h{n % 3}", turn * 100 + n, {"i": n, "s": f"t{turn}"}) for n in range(6)]
    return [*new, *((f"h{n % 3}", (turn - 1) * 100 + n, {"i": -turn}) for n in range(3) if turn)]


def put(shard: Shard, model: Model, turn: int) -> None:
    batch = make_batch(turn + 1, rows_of(turn))
    shard.check_types(batch)
    shard.insert(batch, 1, 0.0)
    model.write(turn + 1, rows_of(turn))


class Copies:
    """Copies of a directory, one before and one after each file operation."""

    def __init__(self, source: Path, place: Path, patch: pytest.MonkeyPatch) -> None:
        self.source = source
        self.place = place
        self.taken: list[tuple[str, Path]] = []
        self.copying = False
        for name, owner in CALLS.items():
            patch.setattr(owner, name, self.watched(name, getattr(owner, name)))

    def watched(self, name: str, original: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            self.take(f"before {name}")
            result = original(*arguments, **options)
            self.take(f"after {name}")
            return result

        return call

    def take(self, label: str) -> None:
        if self.copying:
            return
        self.copying = True
        target = self.place / str(len(self.taken))
        if self.source.exists():
            shutil.copytree(self.source, target)
        else:
            target.mkdir(parents=True)
        self.taken.append((label, target))
        self.copying = False


def found_in(directory: Path) -> list[tuple]:
    notes: list[str] = []
    shard = make_shard(directory, notes.append, merge_files=2)
    rows = scan(shard)
    assert notes == []
    names = [path.name for path in directory.rglob("*") if path.is_file()]
    assert not any(name.endswith(".parquet" + durable_files.TEMPORARY_SUFFIX) for name in names), (
        "left-overs are removed"
    )
    return rows


@pytest.mark.slow
def test_a_kill_at_any_file_operation_leaves_a_shard_that_opens(tmp_path: Path) -> None:
    home = tmp_path / "shard"
    shard = make_shard(home, pytest.fail, merge_files=2)
    model = Model()
    before: list[tuple] = []
    merges = 0
    for turn in range(6):
        put(shard, model, turn)
        with pytest.MonkeyPatch.context() as patch:
            flushing = Copies(home, tmp_path / f"flush{turn}", patch)
            shard.flush()
        assert {label.split()[1] for label, _ in flushing.taken} >= {"fsync", "rename", "fsync_dir"}
        states = [found_in(copy) for _, copy in flushing.taken]
        # Unflushed rows are still in the WAL, and a segment appears atomically.
        assert all(state in (before, model.rows()) for state in states)
        assert states[-1] == model.rows()
        with pytest.MonkeyPatch.context() as patch:
            merging = Copies(home, tmp_path / f"merge{turn}", patch)
            merges += shard.merge()
        for label, copy in merging.taken:
            assert found_in(copy) == model.rows(), label
        before = model.rows()
    assert merges >= 3 and scan(shard) == before
    assert {label.split()[1] for label, _ in merging.taken} >= {"fsync", "rename", "fsync_dir", "unlink"}
    assert len(list(home.rglob("*.parquet"))) < 6


@pytest.mark.slow
def test_compaction_that_fails_on_disk_error_changes_nothing(tmp_path: Path) -> None:
    """Fail each file operation of a compaction once. The shard must return the same rows and compact on retry."""
    shard = make_shard(tmp_path / "shard", pytest.fail, merge_files=2)
    model = Model()
    for turn in range(2):
        put(shard, model, turn)
        shard.flush()
    for name, owner in (("fsync", os), ("rename", Path), ("open", os)):
        with pytest.MonkeyPatch.context() as patch:

            def refuse(*arguments: Any, **options: Any) -> Any:
                raise OSError(28, "No space left on device")

            patch.setattr(owner, name, refuse)
            with pytest.raises(OSError, match="No space"):
                shard.merge()
        assert scan(shard) == model.rows()
        assert len(list((tmp_path / "shard").rglob("*.parquet*"))) == 2, name
    assert shard.merge() == 1 and scan(shard) == model.rows()
    assert len(list((tmp_path / "shard").rglob("*.parquet"))) == 1
