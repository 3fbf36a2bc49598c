"""Time ranges of files with many separately decoded arrays match a model, and ``whole_runs`` changes only the order."""

import random
import threading
from contextlib import closing
from functools import partial
from itertools import islice, pairwise

import pytest

from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.scan import ScanRequest
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.scan.block_reader import BlockReader, Limits
from dsdbd.storage.scan.read_ahead import MIN_ROWS, read_ahead
from tests.helpers.examples import by_profile
from tests.storage.storage_model import KEY, Model, as_points, open_store, put, rows_of, scan, whole


def test_read_ahead_keeps_the_order_and_leaves_no_thread_behind():
    def read(number):
        if number == 7:
            raise OSError("unreadable")
        return number

    results = read_ahead(read, range(9), MIN_ROWS)
    assert list(islice(results, 7)) == list(range(7))
    with pytest.raises(OSError, match="unreadable"):
        next(results)
    with closing(read_ahead(read, range(9), MIN_ROWS)) as abandoned:
        next(abandoned)
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("dsdb-decode")]


@pytest.mark.parametrize("late", [0, 4])
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=20)))
def test_time_ranges_with_late_points_overwrites_and_deletes(tmp_path, monkeypatch, seed, late):
    monkeypatch.setattr("dsdbd.storage.segment.format.ROW_GROUP_ROWS", 12)
    monkeypatch.setattr("dsdbd.storage.segment.columns.SPAN_GROUPS", 2)
    monkeypatch.setattr("dsdbd.storage.scan.read_ahead.MIN_ROWS", 100)
    monkeypatch.setattr("dsdbd.storage.reading.shard_scan.IS_COMPILED", False)
    monkeypatch.setattr(
        "dsdbd.storage.reading.shard_scan.BlockReader", partial(BlockReader, limits=Limits(40, 40, 20, 2))
    )
    chance, model, hosts = random.Random(seed), Model(), [f"h{number}" for number in range(14)]
    with closing(open_store(tmp_path, shared_values=0, merge_files=99)) as store:
        for version in range(1, 5):
            points = [(host, at) for host in hosts for at in range(20 * version, 20 * version + 20)]
            points = chance.sample(points, 200) + [(chance.choice(hosts), chance.randrange(100)) for _ in range(late)]
            put(store, version, rows := [(*point, {"f": chance.random()}) for point in points])
            model.write(version, rows)
            store.flush()
        if seed % 2:
            store.delete(KEY, [Tombstone("m", None, 50, 52, 5)])
        kept = [row for row in model.rows() if not (seed % 2 and 50 <= row[1] <= 52)]
        for _ in range(6):
            low, high = sorted(chance.sample(range(105), 2))
            expected = [row for row in kept if low <= row[1] <= high]
            assert scan(store.shard(1), min_ns=low, max_ns=high) == expected
            times = {"min_ns": low, "max_ns": high}
            request = ScanRequest(measurement="m", predicate=EVERY_SERIES, fields=["f"], whole_runs=True, **times)
            chunks = list(whole(store.shard(1)).scan(request))
            found = [row for chunk in chunks for row in rows_of(as_points(chunk))]
            assert sorted(found, key=lambda row: (row[0].key(), row[1])) == expected
            runs = sorted(
                (series, chunk.time_ns[start], chunk.time_ns[start + length - 1])
                for chunk in chunks
                for series, start, length in zip(chunk.run_series, chunk.run_starts, chunk.run_lengths(), strict=True)
            )
            assert all(one[0] != other[0] or one[2] < other[1] for one, other in pairwise(runs))
