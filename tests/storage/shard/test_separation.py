"""A flush writes few files, and compaction moves large measurements out of the shared ones."""

from __future__ import annotations

import itertools
import math
import random
import time
from collections import Counter
from pathlib import Path

import numpy as np
import pyarrow.parquet as pq
import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.predicate import TagEquals
from dsdbd.model.samples import SampledField, Samples
from dsdbd.storage import Shard
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle
from dsdbd.storage.shard.directory import SEPARATION_DELAY_S
from tests.helpers.examples import by_profile
from tests.storage.storage_model import MAX_NS, MIN_NS, Model, Row, make_points, make_shard, scan, series_of


@pytest.fixture(autouse=True)
def few_files_per_flush(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.shard.placement._MAX_DEDICATED_FILES_PER_FLUSH", 2)
    monkeypatch.setattr("dsdbd.storage.shard.separation._DUE_FACTOR", 1)


class Metrics:
    """A shard in which measurements with more than 20 values are large, and its expected contents."""

    def __init__(self, root: Path, **settings: int) -> None:
        self.problems: list[str] = []
        self.shard = make_shard(root / "shard", self.problems.append, **{"shared_values": 20} | settings)
        self.shard.load()
        self.models: dict[str, Model] = {}
        self.version = 0

    def write(self, rows: dict[str, list[Row]]) -> None:
        self.version += 1
        batch = Batch(self.version, Samples.of_tables([make_points(some, name) for name, some in rows.items()]))
        self.shard.insert(batch, 1, 0.0, fields=self.shard.check_types(batch))
        for name, some in rows.items():
            self.models.setdefault(name, Model()).write(self.version, some, name)
        self.shard.flush()

    def scrape(self, names: str, times: int = 1) -> Metrics:
        for _ in range(times):
            self.write({name: [(f"h{n}", self.version, {"f": n + 0.5}) for n in range(8)] for name in names})
        return self

    def delete(self, name: str, host: str | None) -> None:
        self.version += 1
        self.shard.delete(Tombstone(name, TagEquals("host", host) if host else None, MIN_NS, MAX_NS, self.version))
        self.shard.forget_deleted_series([name])
        model = self.models[name]
        model.cells = {key: cell for key, cell in model.cells.items() if host and key[0] != series_of(host, name)}

    def check(self, shard: Shard | None = None) -> None:
        for name, model in self.models.items():
            assert scan(shard or self.shard, name) == model.rows()
        assert not self.problems

    def rows_on_disk(self) -> dict[str, int]:
        """Return the number of rows that an external reader finds in each directory that has any."""
        counts: Counter[str] = Counter()
        for path in self.shard.directory.glob("*/*.parquet"):
            counts[path.parent.name] += pq.read_metadata(path).num_rows
        return +counts


def test_a_few_large_measurements_are_flushed_to_their_own_files(tmp_path: Path) -> None:
    metrics = Metrics(tmp_path).scrape("abxy").scrape("ab", 3)
    assert metrics.rows_on_disk() == {"a": 32, "b": 32, "%": 16}
    assert metrics.shard.state.directory.separation_due_s() == math.inf


@pytest.mark.parametrize("reason", ["size", "idle", "age"])
def test_many_large_measurements_are_separated_in_batches(tmp_path: Path, reason: str) -> None:
    metrics = Metrics(tmp_path).scrape("abcx").scrape("abc", 2)
    directory = metrics.shard.state.directory
    assert metrics.rows_on_disk() == {"%": 80}
    metrics.shard.merge()
    metrics.scrape("abc").shard.merge()
    assert metrics.rows_on_disk() == {"a": 24, "b": 24, "c": 24, "%": 32}
    assert directory.separation_due_s() < math.inf
    metrics.check()
    if reason == "size":
        metrics.scrape("abc", 2)
    if reason == "age":
        directory.schedule_separation(time.time() - SEPARATION_DELAY_S - 1)
    restarted = Metrics(tmp_path).shard
    restarted.merge(full=reason == "idle")
    assert metrics.rows_on_disk() == dict.fromkeys("abc", 8 * metrics.version) | {"%": 8}
    assert directory.separation_due_s() == math.inf
    metrics.check(restarted)


@pytest.mark.slow
def test_the_number_of_shared_files_is_bounded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dsdbd.storage.shard.shared_flush._MAX_COMPACTION_VALUES", 1)
    metrics = Metrics(tmp_path, shared_values=100_000)
    assert sum(metrics.scrape("ab").shard.merge() for _ in range(50)) == 2
    assert len(metrics.shard.state.shared) < 24
    metrics.check()


@pytest.mark.slow
@pytest.mark.parametrize("steps", range(4))
def test_a_stopped_separation_leaves_no_duplicates(tmp_path: Path, steps: int) -> None:
    metrics, calls = Metrics(tmp_path).scrape("abcx").scrape("abc", 2), itertools.count()
    with pytest.raises(CompactionStopped):
        metrics.shard.merge(Throttle(lambda _: None, lambda: next(calls) >= steps))
    assert metrics.rows_on_disk() == {"%": 80} and not list(tmp_path.rglob("*.tmp"))
    metrics.check()


def test_a_corrupt_input_is_quarantined_and_the_others_are_separated(tmp_path: Path) -> None:
    metrics = Metrics(tmp_path).scrape("abc", 5)
    damaged = metrics.shard.state.shared[-1].path
    damaged.write_bytes(bytes(damaged.stat().st_size))
    metrics.shard.merge()
    assert len(metrics.problems) == 1 and metrics.rows_on_disk() == dict.fromkeys("abc", 32)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=4)))
def test_flushes_and_deletes_during_a_separation(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, seed: int) -> None:
    monkeypatch.setattr("dsdbd.storage.segment.shared_segment.GROUP_ROWS", 32)
    metrics, chance = Metrics(tmp_path, portion_values=40).scrape("abcdx"), random.Random(seed)
    interruptions = 0

    def write() -> None:
        cells: list[dict] = [{"f": chance.random()}, {"i": metrics.version, "s": f"s{metrics.version}"}, {"b": True}]
        rows = [(f"h{n}", chance.randrange(9), chance.choice(cells)) for n in range(8)]
        metrics.write(dict.fromkeys(chance.choice(["abcd", "abcd", "a"]), rows))

    def interrupt(_size_bytes: int) -> None:
        nonlocal interruptions
        interruptions += 1
        if chance.random() < 0.2:
            write()
        if chance.random() < 0.4:
            metrics.delete(chance.choice("abcdx"), chance.choice([None, "h0", "h1", "h2", "h3"]))
        metrics.shard.expire_tombstones(MAX_NS)
        metrics.check()

    for turn in range(3):
        for _ in range(4):
            write()
        metrics.shard.merge(Throttle(interrupt, lambda: False), full=turn == 2)
        if chance.random() < 0.5:
            metrics.shard.purge(MAX_NS)
        metrics.shard.expire_tombstones(MAX_NS)
        metrics.check()
        metrics.check(Metrics(tmp_path).shard)
    assert interruptions


def test_a_sparse_measurement_stays_in_shared_files(tmp_path: Path) -> None:
    metrics = Metrics(tmp_path)
    index, fields = np.arange(600, dtype=np.int32), [SampledField("m", f"f{n}") for n in range(600)]
    times = index.astype(np.int64)
    metrics.shard.insert(Batch(1, Samples([b"m"], fields, index * 0, index, times, times)), 1, 0.0)
    metrics.shard.flush()
    assert metrics.shard.merge(full=True) == 0 and metrics.rows_on_disk() == {"%": 600}
    assert metrics.shard.state.directory.separation_due_s() == math.inf


def test_a_shared_row_group_has_a_bounded_number_of_series(tmp_path: Path) -> None:
    metrics = Metrics(tmp_path, shared_values=100_000)
    metrics.write({name: [(f"h{n}", 1, {"f": 1.0}) for n in range(2_500)] for name in "ab"})
    assert metrics.shard.state.shared[0].group_starts().tolist() == [0, 4_096, 5_000]


@pytest.mark.parametrize(("count", "directories"), [(4, {"cpu", "m0", "m1", "m2", "m3"}), (5, {"cpu", "%"})])
def test_prometheus_metrics_have_a_separate_limit(tmp_path: Path, count: int, directories: set[str]) -> None:
    metrics = Metrics(tmp_path, shared_values=1)
    keys = [b"cpu,host=a", *(b"m%d,__name__=m%d" % (n, n) for n in range(count))]
    fields, index = (
        [SampledField(key.decode().split(",")[0], "f") for key in keys],
        np.arange(len(keys), dtype=np.int32),
    )
    for turn in range(2):
        times = np.full(len(keys), turn)
        metrics.shard.insert(Batch(1, Samples(keys, fields, index, index, times, times)), 1, 0.0)
        metrics.shard.flush()
    assert metrics.rows_on_disk().keys() == directories
