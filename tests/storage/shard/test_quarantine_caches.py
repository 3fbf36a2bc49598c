"""Once a file is quarantined, no manifest, digest or change counter of its shard still accounts for it."""

from __future__ import annotations

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage import Shard
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.problems import CORRUPT_DIR
from dsdbd.storage.shard.replica import Replica
from tests.storage.storage_model import MAX_NS, MIN_NS, make_batch, make_shard, scan

LAYOUTS = pytest.mark.parametrize("names", ["m", "mn"], ids=["dedicated", "shared"])


def write(shard: Shard, names: str, version: int) -> None:
    for name in names:
        batch = make_batch(version, [("a", version, {"i": version})], name)
        shard.open_for_writes(batch)
        shard.check_types(batch)
        shard.insert(batch, 1, 0.0)
    shard.flush()


def sums(shard: Shard) -> dict[str, int]:
    return Replica(shard, 0, 100).sums().sums


def cold_times(shard: Shard) -> list[int]:
    return [row[1] for row in scan(ColdShard(shard, MIN_NS, MAX_NS, SizedCache(), SharedParts()))]


def restarted(home: Path, names: str, on_problem: Callable[[str], None] = lambda _: None) -> Shard:
    """Return an unloaded shard with one file, whose digests are in the manifest."""
    write(earlier := make_shard(home, on_problem), names, 1)
    shard = make_shard(home, on_problem)
    assert sums(earlier) == sums(shard) != {} and not shard.state.loaded
    return shard


def decay(shard: Shard) -> Path:
    """Destroy the only file of a shard without changing its size or modification time."""
    (file,) = shard.manifest.current().files
    path = shard.directory / file.path
    path.write_bytes(bytes(file.size_bytes))
    os.utime(path, ns=(0, file.modified_ns))
    return path


@LAYOUTS
def test_file_that_the_first_load_quarantines_leaves_the_digests(tmp_path: Path, names: str) -> None:
    shard = restarted(tmp_path, names)
    changes = shard.changes
    decay(shard)
    shard.load()
    assert sums(shard) == {} and shard.changes > changes
    assert cold_times(shard) == []


@LAYOUTS
def test_digests_change_before_the_gap_is_reported(tmp_path: Path, names: str) -> None:
    seen = []
    shard = restarted(tmp_path, names, lambda _: seen.append((shard.changes > 0, sums(shard))))
    decay(shard)
    shard.files.verify()
    assert seen == [(True, {})]


@LAYOUTS
def test_file_that_a_query_cannot_move_leaves_the_digests(tmp_path: Path, names: str) -> None:
    shard = restarted(tmp_path, names)
    shard.load()
    path = decay(shard)
    (path.parent / CORRUPT_DIR).symlink_to("missing")
    assert scan(shard) == [] and path.exists()
    assert sums(shard) == {}


@LAYOUTS
@pytest.mark.parametrize("can_move", [True, False])
def test_rows_written_after_a_quarantine_are_read(tmp_path: Path, names: str, can_move: bool) -> None:
    shard = restarted(tmp_path, names)
    path = decay(shard)
    if not can_move:
        (path.parent / CORRUPT_DIR).symlink_to("missing")
    shard.files.verify()
    write(shard, names, 2)
    assert cold_times(shard) == [2]


def test_new_file_does_not_take_the_name_of_a_file_that_awaits_deletion(tmp_path: Path) -> None:
    shard = restarted(tmp_path, "mn")
    with Replica(shard, 0, 100).files():
        write(shard, "mn", 2)  # This replaces the pinned file.
        decay(shard)
        shard.files.verify()
        write(shard, "mn", 3)
    assert cold_times(shard) == [3]
