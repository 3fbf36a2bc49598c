"""Sums that are added up from files and from the manifest equal the digests of the rows, and avoid reading files."""

from __future__ import annotations

import os
import random
import shutil
from pathlib import Path

import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.storage import Replica, Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.digest.row_filter import RowFilter
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from tests.helpers.examples import by_profile
from tests.storage.storage_model import KEY, Row, make_batch, make_shard, open_store, put, put_samples

END_NS = 100_000
NAMES = ["m", "n,1", "ü", "o"]


def one_by_one(replica: Replica, rows: RowFilter) -> dict[str, int]:
    return {name: grid.total for one in NAMES for name, grid in replica.grids([one], rows).items()}


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=6)))
def test_sums_equal_the_digests_of_single_measurements(tmp_path: Path, seed: int) -> None:
    rng = random.Random(seed)
    settings = {"portion_values": rng.choice([4, 1 << 20]), "shared_values": rng.choice([8, 30, 1000])}
    store = open_store(tmp_path, **settings)
    for step in range(1, 30):
        action, version = rng.random(), 100 * (step + rng.randrange(3)) + step
        for name in rng.sample(NAMES, 3) if action < 0.5 else ():
            start = 4 * (step if rng.random() < 0.7 else rng.randrange(step))
            fields = rng.choice([{"f": rng.random()}, {"f": 0.5, "s": str(step)}, {"i": step}])
            written = [(rng.choice("ab"), start + rng.randrange(6), fields) for _ in range(rng.randrange(1, 6))]
            if name == "m" and fields.keys() == {"f"}:
                put_samples(store, version, written)
            else:
                put(store, version, written, measurement=name)
        if 0.4 < action < 0.9:
            store.flush()
        if 0.7 < action < 0.8 or action > 0.96:
            store.close()
            store = open_store(tmp_path, **settings)
        replica = store.make_replica(KEY, 0, END_NS)
        if 0.85 < action < 0.9:
            replica.shard.merge(full=True)
        elif rng.random() < 0.12:
            store.delete(
                KEY, [Tombstone(rng.choice(NAMES), rng.choice([None, TagEquals("host", "a")]), 0, 90, version)]
            )
        bound = rng.randrange(1, version + 300)
        filters = [RowFilter(), RowFilter(below=bound), RowFilter(since=bound), RowFilter(step, 3 * step)]
        filters = rng.sample(filters, 2)
        found = [replica.sums(None, rows).totals() for rows in filters]
        assert found == [one_by_one(replica, rows) for rows in filters]
        for rows, totals in zip(filters, found, strict=True):
            grids = replica.grids([*NAMES, *map(str, range(40))], rows)
            assert {name: grid.total for name, grid in grids.items()} == totals
    store.close()


def write(shard: Shard, version: int, rows: list[Row], name: str) -> None:
    shard.load()
    batch = make_batch(version, rows, name)
    shard.check_types(batch)
    shard.insert(batch, 1, 0.0)


def opened(directory: Path) -> Replica:
    return Replica(make_shard(directory, pytest.fail, shared_values=5_000), 0, END_NS)


@pytest.fixture
def pair(tmp_path: Path) -> tuple[Replica, Replica]:
    """A reopened shard whose rows cannot be read, and an intact copy of it without a manifest."""
    replica, rng = opened(tmp_path / "shard"), random.Random(1)
    for name, count in zip(NAMES, (20_000, 2_000, 2_000, 10), strict=True):
        write(replica.shard, 5, [("a", at, {"f": rng.random()}) for at in range(count)], name)
    replica.shard.flush()
    replica.shard.delete(*(Tombstone(name, None, 0, 3, 6) for name in NAMES))
    replica.store_digests()
    shutil.copytree(tmp_path / "shard", tmp_path / "copy", ignore=shutil.ignore_patterns(MANIFEST_FILE))
    paths = list(tmp_path.glob("shard/*/*.parquet"))
    assert len(paths) == 2
    for path in paths:
        stat = path.stat()
        with path.open("r+b") as file:
            file.write(bytes(stat.st_size // 2))
        os.utime(path, ns=(stat.st_atime_ns, stat.st_mtime_ns))
    return opened(tmp_path / "shard"), opened(tmp_path / "copy")


def test_an_unchanged_shard_is_compared_and_listed_without_loading_it(pair: tuple[Replica, Replica]) -> None:
    replica, copy = pair
    for rows in (RowFilter(), RowFilter(below=6), RowFilter(since=6), RowFilter(0, END_NS)):
        for names in (None, ["m", "unknown"]):
            assert replica.sums(names, rows).sums == copy.sums(names, rows).sums
    with replica.files() as listed, copy.files() as loaded:
        files = [sorted((one.measurement, one.size_bytes, one.rows) for one in held.files) for held in (listed, loaded)]
        assert files[0] == files[1] and listed.tombstones == loaded.tombstones != ()
    assert copy.shard.state.loaded and not replica.shard.state.loaded


def test_a_changed_shard_hashes_only_its_new_rows(pair: tuple[Replica, Replica]) -> None:
    for replica in pair:
        for name in NAMES:
            write(replica.shard, 7, [("a", 30_000, {"f": 1.0}), ("b", 9, {"f": 1.0})], name)
            replica.shard.delete(Tombstone(name, TagEquals("host", "c"), 0, END_NS, 8))
    assert pair[0].sums().totals() == one_by_one(pair[1], RowFilter())


def test_stored_sums_do_not_outlive_a_file(pair: tuple[Replica, Replica]) -> None:
    directory = pair[1].shard.directory
    assert "m" in pair[1].sums().sums
    shutil.rmtree(directory / "m")
    assert Replica(make_shard(directory, list[str]().append), 0, END_NS).sums().sums.keys() == set(NAMES[1:])
