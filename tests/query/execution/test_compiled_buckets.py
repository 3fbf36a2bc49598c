"""Queries return the same result with the compiled bucket kernel and with NumPy."""

from __future__ import annotations

import random
from collections import Counter
from types import SimpleNamespace

import pytest

from dsdbd.query.execution import aggregate_scan, aggregate_state, fill, finish
from dsdbd.query.functions import aggregates
from dsdbd.query.tables import groups, sorting
from tests.helpers.examples import by_profile
from tests.helpers.tools import NOT_COMPILED
from tests.query.influx_reference import same_json
from tests.query.query_engine import MemoryShard, Row, json_answer

KERNEL = aggregate_scan.compiled_buckets
pytestmark = pytest.mark.skipif(KERNEL is None, reason=NOT_COMPILED)

SECOND_NS = 10**9
QUERIES = by_profile(quick=500, full=1000)
KERNELS = ("aggregate", "lay_out", "take_or_missing", "means", "rates", "finish")
FUNCTIONS = ("count", "sum", "mean", "min", "max", "spread", "first", "last")


def random_shard(rng):
    rows = []
    for host in ("a", "b", "é", ""):
        for disk in ("1", "2"):
            tags = (("disk", disk), ("host", host)) if host else (("disk", disk),)
            for second in sorted(rng.sample(range(-60, 60), rng.choice([1, 30, 100]))):
                fields = {"dense": float(rng.randrange(4)), "huge": rng.choice([1, -1, 1]) * (2**62 + second)}
                optional = {"f": rng.uniform(-9, 9), "i": rng.randrange(-3, 3), "b": rng.random() < 0.5, "s": "x"}
                fields |= {key: value for key, value in optional.items() if rng.random() < 0.5}
                rows.append(Row("m", tags, second * SECOND_NS, tuple(fields.items())))
    return MemoryShard(rows)


def random_query(rng):
    def call():
        field = rng.choice(["dense", "dense", "f", "f", "i", "i", "huge", "i::float", "absent"])
        other = f"{rng.choice(['count', 'first', 'last'])}({rng.choice('bs')})"
        return other if rng.random() < 0.08 else f"{rng.choice(FUNCTIONS)}({field})"

    interval = rng.choice(["", "time(1s)", "time(7s)", "time(10s, -3s)", "time(1m, 13s)"])
    calls = [call() for _ in range(rng.choice([1, 1, 3]))]
    if interval and rng.random() < 0.2:
        calls[0] = f"difference(max({rng.choice('fi')}))"
    elif interval and rng.random() < 0.4:
        inner = f"{rng.choice(FUNCTIONS)}({rng.choice(['dense', 'f', 'i', 'huge'])})"
        calls[0] = f"{rng.choice(['', 'non_negative_'])}derivative({inner}{rng.choice(['', ', 3s'])})"
    low = rng.randrange(-70, 30)
    condition = f"time >= {low}s AND time < {low + rng.randrange(1, 130)}s" + rng.choice(["", "", " AND dense > 1"])
    dimensions = ", ".join(filter(None, [interval, rng.choice(["", "host", "*", "disk, nothing"])]))
    clause = rng.choice(["", "fill(none)", "fill(previous)", "fill(0)"]) if interval else ""
    order = rng.choice(["", "", "ORDER BY time DESC"])
    return (
        f"SELECT {', '.join(calls)} FROM m WHERE {condition} {dimensions and 'GROUP BY ' + dimensions} {clause} {order}"
    )


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=2)))
def test_kernel_equals_numpy(monkeypatch, seed):
    rng, used = random.Random(seed), Counter()

    def counted(name):
        def call(*arguments):
            result = getattr(KERNEL, name)(*arguments)
            used[name] += result is not None
            return result

        return call

    kernel = SimpleNamespace(**{name: counted(name) for name in KERNELS})
    nodes = [[random_shard(rng)]]
    for _ in range(QUERIES):
        text, results = random_query(rng), []
        for compiled, few_series in ((kernel, 64), (None, 0)):
            for module in (aggregate_scan, aggregate_state, fill, finish):
                monkeypatch.setattr(module, "compiled_buckets", compiled)
                monkeypatch.setattr(module, "IS_COMPILED", compiled is not None)
            monkeypatch.setattr(groups, "_MAX_SERIES_WITHOUT_ARROW", few_series)
            monkeypatch.setattr(aggregates, "_MAX_ROWS_WITHOUT_NUMPY", few_series)
            monkeypatch.setattr(sorting, "_MAX_STRINGS_WITHOUT_ARROW", few_series)
            results.append(json_answer(text, nodes, 100 * SECOND_NS))
        assert same_json(*results), text
    assert used["aggregate"] > 0.4 * QUERIES and all(used[name] > 0.02 * QUERIES for name in KERNELS), used
