"""A manifest describes the files of its shard, whatever has happened to the manifest file."""

from __future__ import annotations

import random
import shutil
from pathlib import Path

import pytest

from dsdbd.model.field_type import FieldType
from dsdbd.storage import Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from tests.storage.storage_model import make_batch, make_shard


def opened(home: Path) -> Shard:
    return make_shard(home, lambda _: None, shared_values=30)


def write(shard: Shard, version: int, **hosts: int) -> None:
    shard.load()
    for name, count in hosts.items():
        rows = [(f"h {host}" if host % 2 else f"h{host}", version + host, {"f": 1.0}) for host in range(count)]
        batch = make_batch(version, rows, name)
        shard.insert(batch, 1, 0.0, fields=shard.check_types(batch))
    shard.flush()


def bytes_read() -> int:
    return int(Path("/proc/thread-self/io").read_text().split()[1])


@pytest.fixture
def shard(tmp_path: Path) -> Shard:
    made = opened(tmp_path)
    write(made, 10, large=100, a=1, b=3)
    made.manifest.current()
    return made


def test_manifest_lists_names_counts_and_times(shard: Shard) -> None:
    manifest = opened(shard.directory).manifest.current()
    assert manifest.names == ["a", "b", "large"]
    assert manifest.series_count() == 104
    (small,), (large,) = manifest.parts_of("b"), manifest.parts_of("large")
    assert small.schema == large.schema == ((("f", FieldType.FLOAT),), ("host", "zone"))
    assert (small[2:], large[2:]) == ((1, 3, 3, 10, 12, 10), (0, 100, 100, 10, 109, 10))
    assert small.file.is_shared and not large.file.is_shared
    assert manifest.parts_of("ab") == manifest.parts_of("z") == []


def test_unchanged_files_are_not_read(shard: Shard) -> None:
    restarted, before = opened(shard.directory), bytes_read()
    restarted.manifest.current()
    assert bytes_read() - before < min(path.stat().st_size for path in shard.directory.rglob("*.parquet"))


def test_damage_at_any_position_is_detected(shard: Shard) -> None:
    expected, path, chance = shard.manifest.current(), shard.directory / MANIFEST_FILE, random.Random(1)
    shard.manifest.store_notes({"digest": (expected.fingerprint, b"0123456789")})
    intact = path.read_bytes()
    for at in [*range(0, 24, 2), *chance.sample(range(len(intact)), 15), len(intact) - 1]:
        for damaged in (intact[:at], intact[:at] + bytes([intact[at] ^ 4]) + intact[at + 1 :]):
            path.write_bytes(damaged)
            manifest = opened(shard.directory).manifest
            assert manifest.current().encode() == expected.encode()
            assert manifest.note("digest", expected.fingerprint) in (None, b"0123456789")


@pytest.mark.parametrize("hosts", [{"large": 50}, {"new": 50}, {"c": 2, "d": 1}])
def test_outdated_manifest_hides_no_file(shard: Shard, hosts: dict[str, int]) -> None:
    path, name = shard.directory / MANIFEST_FILE, next(iter(hosts))
    outdated = path.read_bytes()
    write(shard, 1_000, **hosts)
    updated = shard.manifest.current()
    assert max(part.newest for part in updated.parts_of(name)) == 1_000
    path.write_bytes(outdated)
    assert opened(shard.directory).manifest.parts_of(name) == updated.parts_of(name)
    path.unlink()
    assert opened(shard.directory).manifest.current().encode() == updated.encode()


def test_notes_last_as_long_as_their_basis(shard: Shard) -> None:
    manifest = shard.manifest.current()
    bases = {"shard": manifest.fingerprint, "file": manifest.parts_of("large")[0].file.fingerprint, "always": b""}
    shard.manifest.store_notes({key: (basis, key.encode()) for key, basis in bases.items()})

    def kept() -> list[str]:
        (restarted := opened(shard.directory).manifest).current()
        return [key for key, basis in bases.items() if restarted.note(key, basis) == key.encode()]

    assert kept() == ["shard", "file", "always"]
    shard.delete(Tombstone("a", None, 0, 1, 20))
    assert kept() == ["file", "always"]
    shutil.rmtree(shard.directory / "large")
    assert kept() == ["always"]


@pytest.mark.parametrize("directory", ["large", "%"])
def test_corrupt_file_is_quarantined_and_reported_after_a_restart(shard: Shard, directory: str) -> None:
    (path,) = (shard.directory / directory).iterdir()
    path.write_bytes(b"corrupt")
    for _ in range(2):
        problems: list[str] = []
        restarted = make_shard(shard.directory, problems.append)
        assert len(restarted.manifest.current().files) == 1
        assert len(problems) == 1 and not restarted.state.loaded
    assert (path.parent / "corrupt" / path.name).exists()
