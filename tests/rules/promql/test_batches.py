"""A query that is evaluated in batches of series has the same result as if it were evaluated at once."""

import math
import random
from dataclasses import replace

import pytest

from dsdbd.promql.evaluation import budget
from dsdbd.promql.reading import examples
from dsdbd.system.memory import query_memory
from tests.helpers.examples import by_profile
from tests.reference.promql import dataset
from tests.reference.promql.api import labels_of, series_difference
from tests.reference.promql.differential import Comparison, result_difference
from tests.reference.promql.histograms import random_series
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.promql.test_metrics import write_exponential, write_native


@pytest.fixture
def start(cluster, monkeypatch):
    """Start two nodes that share a database, and return their APIs. Only the second node has small limits."""

    def start(batch_samples, max_samples=budget.MAX_PROMQL_SAMPLES, max_cells=budget.MAX_PROMQL_CELLS, **options):
        first = cluster.add(**options).start()
        monkeypatch.setattr(query_memory, "MAX_SLICE_BYTES", batch_samples * 16 // 3)
        monkeypatch.setattr(budget, "MAX_PROMQL_SAMPLES", max_samples)
        monkeypatch.setattr(budget, "MAX_PROMQL_CELLS", max_cells)
        cluster.add(join=[first.meta_address], **options).start()
        cluster.wait_servers(2)
        history.create(first)
        return [database_api(node.url(""), "d") for node in cluster.daemons]

    return start


def assert_same(apis, query, *times_ms, status=200):
    expected, actual = ((api.range if times_ms[1:] else api.instant)(query, *times_ms) for api in apis)
    assert expected.status == status, (query, expected.text)
    assert result_difference(expected, actual) is None, query
    assert (expected.text, expected.warnings, expected.infos) == (actual.text, actual.warnings, actual.infos), query


def counter(count, name="x", **labels):
    return labels_of({"__name__": name, **labels}), [(at * 1000, at % 70) for at in range(1, count + 1)]


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=4)))
def test_random_expressions(cluster, start, monkeypatch, seed):
    monkeypatch.setattr(examples, "MAX_EXAMPLES", (100, 3)[seed % 2])
    plain, batched = start(300)
    dataset.load(plain, seed)
    assert list(Comparison(plain, batched).run(seed, by_profile(quick=30, full=400))) == []
    plain_reads, batched_reads = (cluster.network.count("read", source=node) for node in cluster.daemons)
    assert batched_reads > 3 * plain_reads


@pytest.mark.slow
def test_aggregations_across_batches(start):
    apis = start(30)
    values = {"cancel": (1e100, 1, 2, -1e100), "huge": (1e308,) * 4, "odd": (float("nan"), float("inf"), 1, 1)}
    for name, own in values.items():
        apis[0].write((labels_of({"__name__": name, "n": str(n)}), [(1, value)]) for n, value in enumerate(own))
        for call in ("sum(", "avg(", "min(", "stddev(", "topk(2,", "quantile(2,", 'count_values("n",', "absent("):
            assert_same(apis, f"{call}{name})", 1)
    assert_same(apis, "topk(scalar(count(odd)) - 1, cancel > scalar(min(odd)))", 1)
    assert_same(apis, 'count by (__name__) ({n=~".+"})', 1)
    assert_same(apis, 'sum(count_over_time({n=~".+"}[1m]))', 1, status=422)


@pytest.mark.slow
@pytest.mark.parametrize("write", [write_native, write_exponential])
@pytest.mark.parametrize("seed", range(by_profile(quick=2, full=4)))
def test_sparse_histograms_get_the_bounds_of_all_batches(cluster, start, write, seed):
    apis, choose = start(300), random.Random(seed)
    for pod in "abcd":
        observed, scale, center = [], choose.randint(-1, 2), choose.uniform(-3, 3)
        for time_ms in range(1, 6):
            observed += [choose.choice((1, 1, 1, 0, -1)) * choose.lognormvariate(center, 1) for _ in range(3)]
            observed = observed if choose.random() < 0.9 else []
            write(cluster.daemons[0], apis[0], pod, time_ms, observed, scale)
    for query in (
        "histogram_quantile(0.9, sum by (le) (rate(rpc_bucket[1m])))",
        "histogram_quantile(0.5, rate(rpc_bucket[1m]))",
        'sum by (le) (rpc_bucket{pod=~"a|b"}) - sum by (le) (rpc_bucket{pod!="a"} offset 2ms)',
        'sum(increase(rpc_bucket{le="4"}[1m])) / sum(increase(rpc_count[1m]))',
        'rpc_bucket{le="1.1"}',
        'rpc_bucket{le!~"-.*"} or rpc',
    ):
        assert_same(apis, query, 5)


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(by_profile(quick=1, full=3)))
def test_native_histograms(cluster, start, seed):
    apis, choose = start(900), random.Random(seed)
    for pod in range(8):
        values = range(12) if pod == 7 else [replace(one, threshold=0) for one in random_series(choose, 12)]
        apis[0].write([(labels_of({"__name__": "h", "pod": str(pod), "job": str(pod % 3)}), list(enumerate(values)))])
    for query in (
        "sum by (job) (rate(h[3ms]))",
        "avg by (job) (h)",
        "histogram_quantile(0.9, increase(h[4ms]))",
        "max(h) + count(h) + sum(histogram_count(h))",
        'h / scalar(histogram_count(sum(h{pod="1"})) + 1)',
        'count by (__name__) ({job="1",le=~"|.Inf"})',
    ):
        for times in ((11, 11, 1), (2, 11, 3)):
            expected, actual = (api.range(query, *times) for api in apis)
            assert (expected.status, actual.status) == (200, 200), (query, actual.text)
            assert series_difference(expected.series, actual.series, math.isclose) is None, query
        assert expected.series, query
    plain_reads, batched_reads = (cluster.network.count("read", source=node) for node in cluster.daemons)
    assert batched_reads > 3 * plain_reads


@pytest.mark.slow
def test_downsampled_series(cluster, start):
    apis = start(3000, max_samples=12_000, settings=history.SETTINGS)
    history.write_regular(cluster.daemons[0])
    history.downsample(*cluster.daemons)
    for query in ("sum(increase(m_total[6d]))", "avg(avg_over_time(m_v[5d]))", "avg_over_time(m_v[6d:1h])"):
        assert_same(apis, query, history.END * 1000)
    assert_same(apis, "max_over_time(deriv(m_v[5m])[6d:10m])", history.END * 1000)
    for query in ("changes(m_v[6d])", "quantile_over_time(0.9, deriv(m_v[5m])[6d:10m])"):
        assert_same(apis, query, history.END * 1000, status=422)


def test_misleading_queries_also_fail_in_batches(cluster, start):
    apis = start(300)
    for pod in "abcdefgh":
        write_native(cluster.daemons[0], apis[0], pod, 1, [1.5], 0)
    assert_same(apis, 'sum({pod=~".+"})', 1, status=422)
    apis[0].write(counter(100, pod=pod, temporality="delta") for pod in "abcdefgh")
    assert_same(apis, "rate(sum(x)[2m:10s])", 100_000, status=422)


@pytest.mark.slow
def test_only_one_series_must_fit(start, monkeypatch):
    monkeypatch.setattr(examples, "MAX_EXAMPLES", 8)
    apis = start(600, max_samples=1500)
    apis[0].write(counter(1000 if n % 17 < 2 else 3, pod=f"p{n}") for n in range(80))
    apis[0].write(counter(500, "escaped", path=f"{n}:\\") for n in range(8))
    apis[0].write(counter(500, "h_bucket", le=le, pod=pod) for le in dataset.BOUNDS for pod in "ab")
    for query in (
        "sum(increase(x[1h])) / sum(increase(x[1h] offset 1m))",
        "max_over_time(rate(x[5m])[20m:1m] @ 900)",
        "resets(escaped[1h])",
        "sum by (le) (rate(h_bucket[1h]))",
    ):
        assert_same(apis, query, 1_000_000)
        assert_same(apis, query, 500_000, 1_000_000, 100_000)


@pytest.mark.slow
def test_range_query_reads_long_windows_once(cluster, start):
    apis = start(3000, max_samples=3000)
    apis[0].write(counter(268, pod=f"p{n}") for n in range(100))
    assert_same(apis, "sum(increase(x[4m]))", 0, 400_000, 10_000)
    assert 10 <= cluster.network.count("read", source=cluster.daemons[1]) <= 22


@pytest.mark.slow
def test_short_lived_series(start):
    apis, day_ms = start(1500, max_samples=3000, max_cells=3000), history.DAY * 1000
    apis[0].write(
        (labels_of({"__name__": "x", "pod": f"{n * 7919 % 1000}"}), [(n // 60 * day_ms, n)]) for n in range(600)
    )
    assert_same(apis, "count(x)", 0, 12 * day_ms, day_ms // 4)
    assert_same(apis, "count(count_over_time(x[30d]))", 12 * day_ms)


@pytest.mark.slow
def test_excessive_queries_fail_early(cluster, start):
    _, api = start(600, max_samples=1500, max_cells=1500, settings={"cluster": ["max-select-series = 700"]})
    api.write([counter(2000, "long"), *(counter(1, pod=f"p{n}") for n in range(1000))])
    api.write(counter(1, "wide", pod=f"p{n}") for n in range(2000))
    for query, limit in [
        ("sum(deriv(long[1h]))", "MAX_PROMQL_SAMPLES"),
        ("count_over_time(x[1h])", "MAX_PROMQL_CELLS"),
        ("count(count_over_time(wide[1h]))", "max-select-series"),
    ]:
        cluster.network.requests.clear()
        for result in (api.instant(query, 2_000_000), api.range(query, 2_000_000, 2_003_000, 1000)):
            assert result.is_rejected
            assert limit in result.text
        assert cluster.network.count("read") < 40
