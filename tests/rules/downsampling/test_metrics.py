"""Downsampling of Prometheus and OpenTelemetry data that has marker fields."""

import math
import random

import pytest

from tests.inputs.prometheus.requests import series
from tests.reference.promql.api import STALE
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, START
from tests.rules.promql.test_metrics import write_exponential, write_native


@pytest.mark.parametrize("write", [write_native, write_exponential])
@pytest.mark.slow
def test_histograms_and_stale_markers_are_unchanged(cluster, write):
    nodes, rng, observed = cluster.grow(3, settings=history.SETTINGS), random.Random(1), []
    history.create(nodes[0])
    api = database_api(f"http://{nodes[0].address}", "d")
    times_ms = range(START * 1000, (START + 2 * HOUR) * 1000, 240_000)
    for number, time_ms in enumerate(times_ms):
        observed = [*(observed if number % 11 else []), rng.lognormvariate(0, 2)]
        write(nodes[0], api, "a", time_ms, observed, 2 - number // 10)
    values = [*[1.0] * 20, math.inf, STALE]
    api.write_encoded(series({"__name__": "up"}, *zip(times_ms, values, strict=False)))
    queries = [(text, at) for text in ("histogram_quantile(0.9, rate(rpc_bucket[10m]))", "up") for at in times_ms]
    before = [api.instant(*query).series for query in queries]
    assert sum(map(bool, before)) == 50

    history.downsample(*nodes)
    assert repr([api.instant(*query).series for query in queries]) == repr(before)


def test_stale_marker_between_summaries_is_kept(cluster):
    (node,), rng = cluster.grow(1, settings=history.SETTINGS), random.Random(1)
    history.create(node)
    api, values = database_api(f"http://{node.address}", "d"), [rng.random() for _ in range(2000)]
    values[100:102] = math.inf, STALE
    times_ms = range(START * 1000, (START + 20_000) * 1000, 10_000)
    api.write_encoded(series({"__name__": "load"}, *zip(times_ms, values, strict=True)))
    before = [api.instant("load", at).series for at in times_ms[99:103]]

    history.downsample(node)
    assert history.warning(history.result(node, "SELECT value FROM load"))
    assert [api.instant("load", at).series for at in times_ms[99:103]] == before
