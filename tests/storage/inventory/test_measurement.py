"""The time bounds of a measurement's runs tell which series have points in a range, or leave that to a scan."""

from __future__ import annotations

import itertools

import pytest

from dsdbd.model.predicate import EVERY_SERIES, TagEquals
from dsdbd.storage.blocks.tombstone import Tombstone
from tests.storage.inventory.test_show import WIDTH, Caches, Cell, batch_of, insert
from tests.storage.storage_model import make_shard

TIMES = {"a": (1, 4), "b": (2,), "c": (5, 6)}


def hosts_between(shard, low, high):
    (reader,) = Caches().readers([shard])
    found = reader.series_between("m", EVERY_SERIES, WIDTH + low, WIDTH + high)
    return None if found is None else sorted(found.texts("host"))


@pytest.mark.parametrize("place", ["values", "dense", "shared segment", "dedicated segment", "reopened"])
def test_only_a_run_that_encloses_the_range_needs_a_scan(tmp_path, place):
    shard = make_shard(tmp_path, pytest.fail, shared_values=100 if place == "shared segment" else 0)
    cells = [Cell("m", host, WIDTH + time, "f") for host, times in TIMES.items() for time in times]
    insert(shard, batch_of(1, cells, as_samples=place == "values"))
    if place not in ("values", "dense"):
        shard.flush()
    if place == "reopened":
        shard = make_shard(tmp_path, pytest.fail)
    for low, high in itertools.combinations_with_replacement(range(8), 2):
        expected = [host for host, times in TIMES.items() if any(low <= time <= high for time in times)]
        assert hosts_between(shard, low, high) == (None if low > 1 and high < 4 else expected), (low, high)
    shard.delete(Tombstone("m", TagEquals("host", "c"), WIDTH + 6, WIDTH + 6, 2))
    assert hosts_between(shard, 6, 7) is None
