"""A range function over stretches has the same result as over the samples."""

import math
import random

import pytest

from dsdbd.promql.evaluation import evaluator, steps
from dsdbd.promql.reading import scan
from dsdbd.promql.reading.stretches import INNER
from dsdbd.system.memory import query_memory
from tests.helpers.examples import by_profile
from tests.reference.promql.api import STALE, labels_of
from tests.reference.promql.differential import result_difference
from tests.reference.promql.servers import database_api
from tests.rules.promql.test_metrics import write_native

MINUTE, HOUR = 60_000, 3_600_000
END = 6 * HOUR


class World:
    """Two nodes that each hold half of the hourly shards, and reduce all but the smallest chunks."""

    def __init__(self, cluster, monkeypatch):
        self.nodes, self.monkeypatch, self.uses = cluster.grow(2), monkeypatch, 0
        self.nodes[0].rows("CREATE DATABASE d WITH REPLICATION 1 SHARD DURATION 1h")
        self.api = database_api(self.nodes[0].url(""), "d")
        over_stretches = evaluator.over_stretches

        def counting(*arguments):
            self.uses += 1
            return over_stretches(*arguments)

        monkeypatch.setattr(evaluator, "over_stretches", counting)
        monkeypatch.setattr(scan, "_PLAIN_ROWS", 40)

    def flush(self):
        for node in self.nodes:
            node.call(lambda services: services.storage.require().flush())

    def compare(self, query, *times_ms):
        """Assert that both paths agree, and return whether the query has used stretches."""
        run, before = self.api.range if times_ms[1:] else self.api.instant, self.uses
        actual = run(query, *times_ms)
        with self.monkeypatch.context() as patch:
            patch.setattr(steps, "_MIN_STRETCH_MS", math.inf)
            expected = run(query, *times_ms)
        assert expected.status == 200, (query, expected.text)
        assert result_difference(expected, actual) is None, (query, times_ms)
        assert expected.warnings == actual.warnings
        return self.uses > before


@pytest.fixture
def world(cluster, monkeypatch):
    return World(cluster, monkeypatch)


def regular(values, name="x", **labels):
    return labels_of({"__name__": name, **labels}), [(at * 15_000, value) for at, value in enumerate(values)]


def random_series(choose, number):
    samples, value, time_ms = [], 0.0, choose.choice((-HOUR, 0, 0, HOUR))
    specials = (STALE, math.nan, math.inf, -math.inf) if number % 3 == 0 else (STALE,)
    while time_ms < END:
        value = choose.uniform(-5, 5) if choose.random() < 0.02 else value + choose.choice((0, 0, 1, 0.1, 30))
        samples.append((time_ms, choose.choice(specials) if choose.random() < 0.003 else value))
        time_ms += 40 * MINUTE if choose.random() < 0.002 else choose.choice((30_000, 30_000, 30_000, 29_999, 1))
    return labels_of({"__name__": "x", "n": str(number), "le": ("1", "+Inf")[number % 2]}), samples


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=20)))
def test_random_history_with_late_points_overwrites_and_deletes(world, seed):
    choose = random.Random(seed)
    data = [random_series(choose, number) for number in range(5)]
    is_late = {(labels, at): choose.random() < 0.02 for labels, samples in data for at, _ in samples}
    for start in range(-HOUR, END, 100 * MINUTE):
        times = range(start, start + 100 * MINUTE)
        world.api.write(
            (labels, [one for one in samples if one[0] in times and not is_late[labels, one[0]]])
            for labels, samples in data
        )
        world.flush()
    world.api.write((labels, [one for one in samples if is_late[labels, one[0]]]) for labels, samples in data)
    world.api.write([(data[1][0], [(at, 7.0) for at, _ in data[1][1][100:130]])])
    world.nodes[0].rows("DELETE FROM x WHERE n = '2' AND time > 100m AND time < 107m", db="d")
    if seed % 2:
        world.flush()
        world.nodes[1].stop()
        world.nodes[1].start()
    for function in INNER:
        window, step = choose.choice(("1m", "10m", "47m", "3h")), choose.choice((10 * MINUTE, HOUR, 1_000_003))
        selector = choose.choice(("x", "x", 'x{le="1"}', 'x{n=~"[1-3]"}'))
        shift = choose.choice(("", "", " offset 13m", " @ 15000"))
        assert world.compare(f"{function}({selector}[5h])", choose.randrange(3 * HOUR, END))
        is_used = world.compare(f"{function}({selector}[{window}]{shift})", choose.choice((0, 77_777)), END, step)
        assert is_used or "@" in shift
    assert world.compare("max_over_time(sum(increase(x[1h]))[4h:20m]) / count(x offset 1h)", END)


@pytest.mark.parametrize("large", [1e18, 1e100])
def test_large_values_neither_hide_small_ones_nor_overflow(world, large):
    cancelling = [large, 1.0] + [0.0] * 1_000 + [-large, 2.0]
    world.api.write([regular(cancelling, n="1"), regular([1e308] * 1_000, "y"), regular([1.0] * 1_000, n="2")])
    assert world.compare("sum_over_time(x[7h])", END) or large > 2**64
    assert world.api.instant('sum_over_time(x{n="1"}[7h])', END).series[0][1] == [(END, 3.0)]
    world.compare("avg_over_time(y[7h])", END)


def test_samples_are_read_again_if_stretches_cannot_replace_them(world):
    world.api.write(
        [regular(range(1_000), n="1"), regular(range(1_000), "y"), regular(range(1_000), "z_bucket", le="1")]
    )
    assert world.compare("increase(x[7h])", END)
    world.nodes[0].write("x,__name__=x,n=1 value=5 7500000000001", db="d")
    world.compare("count_over_time(x[7h])", END)
    # Another measurement has the same labels, and its samples lie between those of the first.
    world.nodes[0].write(
        "\n".join(f"a b={at} {at * 30}\na_b value=0 {at * 30 + 9}" for at in range(700)), db="d", precision="s"
    )
    assert not world.compare("resets(a_b[7h])", END)
    world.api.write([(labels_of({"__name__": "y", "temporality": "delta"}), [(END, 1.0)])])
    assert not world.compare("increase(y[7h])", END)
    write_native(world.nodes[0], world.api, "a", END, [1.0, 2.0], 0)
    assert not world.compare("count_over_time(z_bucket[7h]) or count_over_time(rpc_bucket[7h])", END)


def test_a_long_window_needs_one_read(cluster, monkeypatch):
    monkeypatch.setattr(query_memory, "MAX_SLICE_BYTES", 20_000)
    first, second = cluster.grow(2)
    first.rows("CREATE DATABASE d WITH REPLICATION 1")
    api = database_api(first.url(""), "d")
    api.write(regular(range(1_000), n=str(number)) for number in range(40))
    cluster.network.requests.clear()
    assert api.instant("sum(sum_over_time(x[7h]))", END).series == [((), [(END, 40 * sum(range(1_000)))])]
    assert cluster.network.count("read", source=first, target=second) == 1


def test_no_stretches_before_all_nodes_are_upgraded(cluster, monkeypatch):
    for module in ("startup.member", "cluster.membership.detection.failure_detector"):
        monkeypatch.setattr(f"dsdbd.{module}.FEATURE_LEVEL", 10)
    world = World(cluster, monkeypatch)
    world.api.write([regular(range(1_000))])
    assert not world.compare("increase(x[7h])", END)
