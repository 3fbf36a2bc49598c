"""The series of a shard are the same whether they are added in bulk or one by one."""

import numpy as np
import pytest

from dsdbd.storage.catalog.series_catalog import CatalogEntry
from dsdbd.storage.measurement import shard_series
from dsdbd.storage.measurement.shard_series import ShardSeries


@pytest.mark.parametrize("seed", range(8))
def test_batches_of_any_size_match_a_set(seed, monkeypatch):
    monkeypatch.setattr(shard_series, "_MAX_SERIES_IN_LIST", 8)
    rng, entry = np.random.default_rng(seed), CatalogEntry()
    numbers = entry.numbers([f"m,t{at // 10}=v{at}".encode() for at in range(200)])
    series, expected = ShardSeries(entry), set()
    for step in range(1, 11):
        added = rng.integers(0, 20 * step, rng.choice([1, 5, 9, 40]))
        for _ in range(2):
            series.add(numbers[added])
        expected.update(added.tolist())
        assert np.flatnonzero(series.mask()).tolist() == sorted(numbers[list(expected)])
        assert (series.count, series.tags) == (len(expected), {f"t{at // 10}" for at in expected})
