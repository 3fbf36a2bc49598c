"""Compaction limits the time range of a file, and purging rewrites only the files that have deleted series."""

from __future__ import annotations

from pathlib import Path

import pyarrow.parquet as pq
import pytest

from tests.storage.shard.test_separation import Metrics
from tests.storage.storage_model import MAX_NS


@pytest.mark.slow
@pytest.mark.parametrize("shared_values", [0, 1_000])
@pytest.mark.parametrize(("host", "rewritten"), [("absent", 0), ("late", 1)])
def test_purge_keeps_unaffected_files(tmp_path: Path, shared_values: int, host: str, rewritten: int) -> None:
    metrics = Metrics(tmp_path, shared_values=shared_values).scrape("ab", 2)
    metrics.write({"a": [("late", 1, {"f": 1.0}), ("h0", 9, {"f": 2.0})]})
    metrics.delete("a", host)
    assert metrics.shard.purge(MAX_NS) == rewritten
    assert metrics.shard.expire_tombstones(MAX_NS) == 0
    metrics.check(Metrics(tmp_path).shard)


def short_periods(root: Path) -> Metrics:
    return Metrics(root, shared_values=0, period_rows=40, period_series_rows=10, merge_files=4)


def rows_per_file(metrics: Metrics) -> list[int]:
    return [pq.read_metadata(path).num_rows for path in sorted(metrics.shard.directory.glob("a/*.parquet"))]


def test_segments_of_consecutive_times_have_a_limited_number_of_rows_per_series(tmp_path: Path) -> None:
    metrics = short_periods(tmp_path)
    for _ in range(30):
        metrics.scrape("a").shard.merge()
    assert all(40 < rows <= 80 for rows in rows_per_file(metrics)[:3])
    metrics.write({"a": [("h0", 0, {"f": -1.0}), ("h1", 7, {"f": -1.0})]})
    metrics.delete("a", "h2")
    restarted = short_periods(tmp_path).shard
    restarted.merge(full=True)
    assert 3 <= len(rows_per_file(metrics)) <= 5 and max(rows_per_file(metrics)) <= 80
    metrics.check(restarted)


@pytest.mark.parametrize("is_repeated", [True, False])
def test_only_segments_that_repeat_each_other_are_compacted_beyond_the_limit(tmp_path: Path, is_repeated: bool) -> None:
    metrics = short_periods(tmp_path)
    for number in range(3):
        metrics.write({"a": [("h" if is_repeated else f"h{number}", at, {"f": number + 0.5}) for at in range(50)]})
    metrics.shard.merge(full=True)
    assert rows_per_file(metrics) == ([50] if is_repeated else [50] * 3)
    metrics.check()
