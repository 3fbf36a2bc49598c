"""Verification accepts summaries only if every aggregate of every field, series and interval is unchanged."""

import itertools

import pytest

from dsdbd.model.columns import Batch
from dsdbd.model.line_protocol.parser import parse_bodies
from dsdbd.query.downsampling.summarize import Summarizer
from dsdbd.query.downsampling.verify import find_difference
from dsdbd.storage import ShardKey
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.reading.value_cache import ShardSpan
from tests.storage.storage_model import open_store

INTERVAL = 10**9
V_OF_M = 'field "v" of measurement "m"'


@pytest.fixture(scope="module")
def compare(tmp_path_factory):
    """Verify the summaries of some lines against other lines. A semicolon separates writes."""
    store, ids = open_store(tmp_path_factory.mktemp("verify")), itertools.count(1)

    def shard(tables):
        key = ShardKey("d", "p", next(ids))
        for version, table in enumerate(tables, 1):
            store.submit(key, Batch(version, [table])).result()
        return ShardSet([ShardSpan(store.make_replica(key, 0, 2**62).shard, 0, 2**62)])

    def written(text):
        bodies = [parse_bodies([(body.encode(), 0)], unit_ns=1, rows=[]) for body in text.split(";") if body]
        assert not any(body.error_count for body in bodies)
        return shard(table for body in bodies for table in body.points)

    def run(raw, summarized):
        source = written(summarized)
        summarizers = [Summarizer(source, name, {}, INTERVAL, bool) for name in source.measurements()]
        return find_difference(written(raw), shard(row for one in summarizers for row in one.rows()), INTERVAL, bool)

    yield run
    store.close()


def lines(*values):
    return "\n".join(f"m v={value} {time}" for time, value in enumerate(values))


@pytest.mark.parametrize(
    ("raw", "summarized", "difference"),
    [
        ("m v=1 1", "", V_OF_M),
        ("a v=1 1;m v=1 1", "a v=1 1", V_OF_M),
        ("m v=1 1", "m v=1 1;n v=1 1", 'measurement "n"'),
        ("m a=1,v=1 1", "m a=1 1", V_OF_M),
        ("m,k=a v=1 1", "m,k=b v=1 1", V_OF_M),
        ("m v=1 1", "m v=1 2", V_OF_M),
        ('m v=1 1\nm v="a" 1\nm v=2i 1', "m v=1 1", V_OF_M),
        ("m v=1 1\nm v=2i 2", "m v=1 1\nm v=2 2", V_OF_M),
        (f"m v=1 1\nm v=1 {10**18}", "m v=1 1", V_OF_M),
        ('m v="a" 1\nm v="a" 2\nm v="a" 3', 'm v="a" 1\nm v="a" 3', V_OF_M),
        (lines('"a"', '"b"'), lines('"c"', '"b"'), V_OF_M),
        (lines("t", "f", "t"), lines("t", "t", "t"), V_OF_M),
        (lines("0i", "1i", f"{2**60}i"), lines("0i", "2i", f"{2**60}i"), V_OF_M),
        (lines(0, 4, 4, 9), lines(0, 3, 5, 9), V_OF_M),
        (lines(-9, -1, 9), lines(-9, 1, 9), V_OF_M),
        (lines(0, 0), lines(0, 1e-300), V_OF_M),
        ("m __stale__=t 1\nm __stale__=t 2", "m __stale__=t 1", 'field "__stale__" of measurement "m"'),
    ],
)
def test_a_difference_is_found(compare, raw, summarized, difference):
    assert compare(raw, raw) is None
    assert compare(raw, summarized) == difference


@pytest.mark.parametrize("scale", [1e-6, 1e6, -1e6])
def test_sums_may_differ_only_by_rounding_relative_to_their_own_interval(compare, scale):
    def points(error):
        return lines(0, scale * (0.1 + error), scale) + f"\nm v=1e30 {INTERVAL}"

    assert compare(points(0), points(2e-10)) is None
    assert compare(points(0), points(4e-10)) == V_OF_M
