"""Moving large measurements out of shared segments, across crashes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.storage.shard.test_separation import Metrics
from tests.storage.storage_model import MAX_NS, make_shard, scan


def rows(root: Path) -> list[list[tuple]]:
    shard = make_shard(root / "shard", pytest.fail)
    return [scan(shard, name) for name in "abx"]


@pytest.mark.slow
@pytest.mark.parametrize("scrapes", [2, 3])
def test_a_separation_neither_loses_nor_resurrects_rows(disk, monkeypatch, scrapes):
    monkeypatch.setattr("dsdbd.storage.shard.placement._MAX_DEDICATED_FILES_PER_FLUSH", 1)
    monkeypatch.setattr("dsdbd.storage.shard.separation._DUE_FACTOR", 1)
    metrics = Metrics(disk.root).scrape("ab", scrapes).scrape("abx")
    metrics.delete("a", "h1")
    expected = [metrics.models[name].rows() for name in "abx"]
    disk.check(metrics.shard.merge, rows, expected)
    disk.check(lambda: metrics.shard.expire_tombstones(MAX_NS), rows, expected)
    assert metrics.rows_on_disk()["%"] == 8 and not metrics.shard.tombstone_count
