"""Remote read of downsampled data, compared with DSDB's PromQL and with the raw samples."""

import json
import random

import numpy as np
import pyarrow as pa
import pytest

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.range_functions import RANGE_FUNCTIONS
from tests.inprocess.cluster import InProcessCluster
from tests.live.daemons import request
from tests.rules.downsampling import history
from tests.rules.downsampling.history import HOUR, RAW_FROM

FIRST, LAST = RAW_FROM - 4 * HOUR, RAW_FROM + HOUR
WINDOW = FIRST + HOUR + 700, FIRST + HOUR + 1000
"""Five minutes inside a summary."""


@pytest.fixture(scope="module")
def raw():
    rng, seconds = random.Random(1), range(FIRST, LAST, 10)
    totals = np.cumsum([rng.randrange(100) * (1 + second // 900 % 3) for second in seconds]).tolist()
    return {
        "gauge": {second: round(rng.uniform(5, 95), 2) for second in seconds},
        "counter": dict(zip(seconds, map(float, totals), strict=True)),
    }


@pytest.fixture(scope="module")
def nodes(tmp_path_factory, raw):
    """Two nodes, of which only one has each shard."""
    with InProcessCluster(tmp_path_factory.mktemp("remote_read")) as cluster:
        nodes = cluster.grow(2, settings=history.SETTINGS)
        history.create(nodes[0])
        history.write(
            nodes[0],
            (f"{name},__name__={name} value={value} {second}" for name in raw for second, value in raw[name].items()),
        )
        history.downsample(*nodes)
        yield nodes


def read(node, name, window=(FIRST, LAST), function=None, range_s=0, **options):
    """Return the samples by their second, or the error. The query has no hints if ``function`` is None."""
    query = {"matchers": [{"name": b"__name__", "value": name.encode()}]}
    query |= {"start_timestamp_ms": window[0] * 1000 + 1, "end_timestamp_ms": window[1] * 1000}
    if function is not None:
        query["hints"] = {"func": function.encode(), "range_ms": range_s * 1000}
    body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), codec="snappy", asbytes=True)
    response = request("POST", node.url("/api/v1/prom/read", db="d", **options), body)
    if response.status != 200:
        assert response.status == 400, response.body
        return response.body.decode()
    (result,) = messages.ReadResponse.FromString(bytes(decompress_snappy(response.body, 1 << 24))).results
    found = [sample for one in result.timeseries for sample in messages.TimeSeries.FromString(one).samples]
    return {sample.timestamp / 1000: sample.value for sample in found}


def instant(node, text):
    return node.get("/prometheus/d/api/v1/query", query=text, time=str(WINDOW[1])).json


def expressions():
    """Yield expressions on a metric, with the function and the range in their hints."""
    for name in RANGE_FUNCTIONS:
        yield f"{name}(%s[5m])", name, 300
        yield f"{name}(%s[5m:10s])", name, 0
    yield "quantile_over_time(0.99, %s[5m])", "quantile_over_time", 300
    yield "quantile_over_time(0.99, %s[5m:10s])", "quantile_over_time", 0
    yield "predict_linear(%s[5m], 60)", "predict_linear", 300
    for name in AGGREGATIONS:
        parameter = {"count_values": '"v", ', "quantile": "0.5, ", "topk": "1, ", "bottomk": "1, "}.get(name, "")
        yield f"{name}({parameter}%s)", name, 0
    yield from ((f"{name}(%s)", name, 0) for name in ("abs", "sqrt", "timestamp"))
    yield "%s", "", 0


@pytest.mark.slow_except(name=["counter"])
@pytest.mark.parametrize("name", ["gauge", "counter"])
def test_functions_that_promql_refuses_are_refused(nodes, name):
    refused = set()
    for number, (text, function, range_s) in enumerate(expressions()):
        node = nodes[number % 2]
        found, error = read(node, name, WINDOW, function, range_s), instant(node, text % name).get("error", "")
        assert isinstance(found, str) == ("needs raw samples" in error), (text, found, error)
        if error:
            assert json.loads(found)["error"].partition(", for example")[0] == error.partition(", for example")[0]
            refused.add(function)
        else:
            assert len(found) == 30
    assert {"quantile_over_time", "changes"} <= refused
    assert not {"rate", "avg_over_time", "max_over_time", "sum", ""} & refused


@pytest.mark.parametrize(
    ("name", "function", "compute"),
    [
        ("gauge", "avg_over_time", np.mean),
        ("gauge", "max_over_time", np.max),
        ("gauge", "min_over_time", np.min),
        ("gauge", "stddev_over_time", np.std),
        ("counter", "irate", lambda values: (values[-1] - values[-2]) / 10),
    ],
)
def test_samples_give_the_result_of_promql(nodes, name, function, compute):
    expected = float(instant(nodes[0], f"{function}({name}[5m])")["data"]["result"][0]["value"][1])
    for node in nodes:
        assert compute(list(read(node, name, WINDOW, function, 300).values())) == pytest.approx(expected)


@pytest.mark.parametrize("function", ["quantile_over_time", "mad_over_time", "unknown"])
def test_function_is_refused_only_for_downsampled_samples(nodes, raw, function):
    assert "needs raw samples" in read(nodes[0], "gauge", WINDOW, function, 300)
    recent = {second: value for second, value in raw["gauge"].items() if second > RAW_FROM}
    assert read(nodes[0], "gauge", (RAW_FROM, LAST), function, 300) == recent


def test_client_without_hints_gets_estimates_only_on_request(nodes, raw):
    for node in nodes:
        stored = read(node, "gauge")
        assert stored.items() <= raw["gauge"].items()
        assert {second // HOUR for second in stored} == {second // HOUR for second in raw["gauge"]}
        assert read(node, "gauge", function="", downsampled="stored") == stored
        estimated = read(node, "gauge", downsampled="estimates")
        assert estimated == read(node, "gauge", function="")
        assert len(estimated) == len(raw["gauge"]) - 1 > 2 * len(stored)
        assert "downsampled=exact" in read(node, "gauge", function="rate", range_s=300, downsampled="exact")
