"""The functions of counters add the samples of OpenTelemetry series with delta temporality."""

import random

import pytest

from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.promql.test_metrics import values_by, write_otlp


def metric(name, kind, temporality, points):
    timed = [point | {"timeUnixNano": (at + 1) * 30 * 10**9} for at, point in enumerate(points)]
    return {"name": name, kind: {"aggregationTemporality": temporality, "isMonotonic": True, "dataPoints": timed}}


def test_counter(node, api):
    deltas, totals = ([{"asInt": count} for count in own] for own in ((90, 30, 60, 30), (130, 160, 190, 220)))
    write_otlp(node, api, metric("orders", "sum", 1, deltas), metric("orders", "sum", 2, totals))
    for query, expected in {
        "increase(orders[90s])": {"delta": 120, None: 90},
        "rate(orders[1m])": {"delta": 1.5, None: 1},
        "irate(orders[5m])": {"delta": 1, None: 1},
        "resets(orders[5m])": {"delta": 0, None: 0},
        "increase(orders[30s])": {"delta": 30},
    }.items():
        assert values_by("temporality", api.instant(query, 120_000)) == expected, query
    assert "subquery" in api.instant("rate(sum(orders)[5m:1m])", 120_000).text


def test_increments_within_one_millisecond(node, api):
    lines = [f"orders,temporality=delta counter=1 {10**9 + 100_000 * at}" for at in range(20)]
    assert node.write("\n".join(lines), db=api.database).status == 204
    assert values_by("temporality", api.instant("increase(orders[1m])", 1001)) == {"delta": 20}


def test_histogram(node, api):
    points = [{"count": 30, "positive": {"offset": offset, "bucketCounts": [30]}} for offset in (0, 3, 3, 3)]
    write_otlp(node, api, metric("wait", "exponentialHistogram", 1, points))
    for query, expected in {
        "histogram_count(increase(wait[2m]))": 120,
        "histogram_count(rate(wait[2m]) + irate(wait[2m]))": 2,
        "histogram_fraction(0, 4, rate(wait[2m]))": 0.25,
        "histogram_quantile(0.625, rate(wait_bucket[2m]))": 12,
        "increase(wait_count[2m]) + resets(wait[2m])": 120,
    }.items():
        result = api.instant(query, 120_000)
        assert (values_by("temporality", result), result.warnings) == ({"delta": expected}, ()), query


@pytest.mark.slow
def test_downsampled_counter(cluster):
    node = cluster.add(settings=history.SETTINGS).start()
    history.create(node)
    times = range(history.END - 5 * history.DAY, history.END - 3 * history.DAY, 10)
    counts = random.Random(0).choices(range(1000, 9000), k=len(times))
    lines = [f"orders,temporality=delta counter={count} {time}" for count, time in zip(counts, times, strict=True)]
    assert node.write("\n".join(lines), db="d", precision="s").status == 204
    history.downsample(node)
    result = database_api(node.url(""), "d").instant("increase(orders[6d])", history.END * 1000)
    assert "downsampled" in str(result.warnings), result.text
    assert values_by("temporality", result) == {"delta": pytest.approx(sum(counts))}
