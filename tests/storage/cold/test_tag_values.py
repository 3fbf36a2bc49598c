"""Tag values that are read from the files of cold shards equal those from the series index."""

from __future__ import annotations

import random
from contextlib import closing

import numpy as np
import pytest

from dsdbd.model.predicate import TagEquals
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.cold import cold_shard
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from tests.helpers.examples import by_profile
from tests.promql.reading.test_listing import WIDTH_MS, cold_readers, plain_readers, samples, shown
from tests.query.downsampling.signals import HOUR, SECOND, stored, summarized, table
from tests.storage.inventory.test_show import key_of
from tests.storage.storage_model import open_store

STATEMENTS = [
    f"SHOW TAG VALUES {text.format(where)}"
    for where in (
        *("", "WHERE b = '1'", "WHERE b != '1'", "WHERE a = '' OR c =~ /2/", "WHERE _name = 'n' AND z = ''"),
        "WHERE b = c AND time > 150ms AND time < 320ms",
    )
    for text in (
        "FROM m WITH KEY = a {}",
        "WITH KEY = c {}",
        "WITH KEY = z {}",
        "WITH KEY =~ /./ {} LIMIT 3 OFFSET 1",
        "CARDINALITY WITH KEY IN (a, c) {}",
        "CARDINALITY WITH KEY = c {}",
    )
]


@pytest.fixture(autouse=True)
def _no_measurement_is_small(monkeypatch):
    monkeypatch.setattr(cold_shard, "_MAX_DIRECT_SERIES", 0)


def write(store, rng, shard_id, count=8):
    rows = []
    for name, keys in [("m", "abc"), ("n", "ab")] * count:
        tags = {key: rng.choice(["1", "x, y", str(rng.randrange(99))]) for key in keys if rng.random() < 0.7}
        rows.append((name, tags, "value", shard_id * WIDTH_MS + rng.randrange(WIDTH_MS)))
    store.submit(key_of(shard_id), samples(1, rows)).result(20)


def check(store):
    found = {text: shown(cold_readers(store), text) for text in STATEMENTS}
    assert found == {text: shown(plain_readers(store), text) for text in STATEMENTS}
    assert found[STATEMENTS[0]]


@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=6)))
def test_tag_values_need_no_inventory(tmp_path, seed):
    rng = random.Random(seed)
    with closing(open_store(tmp_path, shared_values=0)) as store:
        for shard_id, count in ((1, 8), (1, 8), (2, 8), (3, 2_000)):
            write(store, rng, shard_id, count)
            store.flush()
        check(store)
        assert not any(shard.manifest.note("inventory.1", b"") for shard in store.shards())
        write(store, rng, 2)
        store.delete_all([(key_of(1), [Tombstone("m", TagEquals("b", "1"), MIN_NS, MAX_NS, 2)])])
        check(store)


def test_measurements_in_both_kinds_of_segments(tmp_path):
    with closing(open_store(tmp_path, shared_values=50)) as store:
        rows = [("m", {"a": str(number % 3)}, "value", WIDTH_MS + number) for number in range(99)]
        rows += [(name, {"a": name}, "value", WIDTH_MS) for name in "no"]
        store.submit(key_of(1), samples(1, rows)).result(20)
        store.flush()
        store.shards()[0].merge(full=True)
        assert {file.is_shared for file in store.shards()[0].manifest.current().files} == {True, False}
        for text in ("SHOW TAG VALUES FROM m, n WITH KEY = a", "SHOW SERIES FROM m"):
            assert shown(cold_readers(store), text) == shown(plain_readers(store), text) != []


def test_series_is_listed_if_a_later_summary_covers_the_time_range(tmp_path):
    times = np.arange(0, HOUR, 10 * SECOND)
    with closing(open_store(tmp_path, shared_values=0)) as store:
        raw = stored(store, [table(times, {"v": np.random.default_rng(0).normal(size=len(times))})])
        shard = store.shard(stored(store, summarized(raw)).spans[0].shard_id)
        reader = ColdShard(shard, 0, HOUR, store.manifest_cache, SharedParts())
        assert reader.summary("m").extents[0].min_ns > 20 * 60 * SECOND
        found = shown([reader], "SHOW TAG VALUES WITH KEY = s WHERE time > 10m AND time < 20m")
        assert found == [("m", None, [["s"], ["a"]])]


def test_corrupt_file_is_quarantined(tmp_path):
    with closing(open_store(tmp_path, shared_values=0)) as store:
        write(store, random.Random(0), 1)
        store.flush()
        (shard,) = store.shards()
        shown(cold_readers(store), STATEMENTS[0])
        (path,) = shard.directory.glob("m/*.parquet")
        path.write_bytes(bytes(path.stat().st_size))
        assert not shown(cold_readers(store), STATEMENTS[0])
        assert shard.damages
