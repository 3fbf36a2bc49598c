"""Replay of a WAL with repeated series key lists, and the resulting index."""

from __future__ import annotations

from pathlib import Path

import numpy as np

from dsdbd.model.columns import Batch, Column, Points
from dsdbd.model.field_type import FieldType
from dsdbd.model.predicate import EVERY_SERIES
from tests.storage.storage_model import KEY, eventually, open_store, scan, whole


def test_wal_with_repeated_series_is_replayed_and_indexed(tmp_path: Path) -> None:
    hosts = [f"h{number:04d}" for number in range(500)]
    store = open_store(tmp_path)
    for tick in range(6):
        rows = hosts[tick % 2 :]
        index = np.arange(len(rows), dtype=np.int32)
        series = tuple(b"m,host=%s,zone=z%s" % (host.encode(), host[-1:].encode()) for host in rows)
        values = {"f": Column(FieldType.FLOAT, index.astype(np.float64) + tick)}
        times = np.full(len(rows), tick, dtype=np.int64)
        store.submit(KEY, Batch(tick + 1, (Points("m", series, index, times, values),))).result(20)
    before = scan(store.shard(1))
    store.close()
    assert len(before) == 500 * 6 - 3
    store = open_store(tmp_path)
    assert scan(store.shard(1)) == before
    store.close(flush_s=20.0)
    store = open_store(tmp_path)
    # The index is built in the background, without any query.
    eventually(lambda: store.shard(1).sizes().series == 500)
    assert len(whole(store.shard(1)).series("m", EVERY_SERIES)) == 500
    assert scan(store.shard(1)) == before
    store.close()
