"""Purging rewrites only the files that have deleted series."""

from __future__ import annotations

from pathlib import Path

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
