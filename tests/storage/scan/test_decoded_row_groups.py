"""A scan with an empty read cache decodes only the columns and row groups that it needs."""

from __future__ import annotations

import random
from pathlib import Path

import numpy as np
import pytest

from dsdbd.storage.scan import block_reader
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.segment.columns import ColumnReader
from tests.storage.storage_model import Model, open_store, put, scan


@pytest.mark.slow
@pytest.mark.parametrize("hosts", ["a", "abc"])
def test_short_range_of_long_series(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hosts: str) -> None:
    monkeypatch.setattr(block_reader, "_LONG_RUN_ROWS", 10)
    rows = [(host, time_ns, {"s": str(time_ns), "f": 1.0}) for host in hosts for time_ns in range(1000)]
    model, choice = Model(), random.Random(56)
    model.write(1, rows)
    store = open_store(tmp_path, row_group_bytes=1000)
    put(store, 1, rows)
    store.close(flush_s=60)
    store = open_store(tmp_path)
    try:
        assert len(scan(store.shard(1), min_ns=500, max_ns=505, fields=["s"])) == 6 * len(hosts)
        (segment,), decoded = store.shard(1).state.segments(), store._cache.newest(1000)
        assert segment.row_groups >= 20 * len(hosts)
        assert {column.name for column in decoded} == {"time", "s"}
        assert sum(map(len, decoded)) <= 4 * len(hosts)
        everything = model.rows()
        for _ in range(100):
            low = choice.randrange(-20, 1020)
            high = low + choice.randrange(60)
            assert scan(store.shard(1), min_ns=low, max_ns=high) == [row for row in everything if low <= row[1] <= high]
    finally:
        store.close()


def test_versions_of_one_timestamp_may_span_row_groups(tmp_path: Path) -> None:
    times = np.array([1, 2, 3, 3, 4, 5, 5, 6, 7, 7, 8, 9])
    groups = np.array([(group[0], group[-1], 1) for group in times.reshape(-1, 3)])
    reader = ColumnReader(tmp_path, ColumnCache(0), 1, np.arange(0, 13, 3), groups, nanos=False)
    for time_ns in range(11):
        kept = times[slice(*reader.narrow(0, 12, time_ns, time_ns))]
        assert (kept == time_ns).sum() == (times == time_ns).sum(), time_ns
