"""Tests of HTTP request metrics."""

from __future__ import annotations

from dsdbd.http.server.request_metrics import RequestMetrics


def test_requests_are_counted_by_route_duration_and_status() -> None:
    requests = RequestMetrics()
    for status, took_s in ((204, 0.001), (204, 0.3), (503, 99.0)):
        requests.observe("/write", status, took_s)
    durations, statuses = requests.collect()
    buckets = {one.labels["le"]: one.value for one in durations.samples if one.name.endswith("_bucket")}
    assert {le: buckets[le] for le in ("0.005", "0.25", "0.5", "10.0", "+Inf")} == {
        "0.005": 1,
        "0.25": 1,
        "0.5": 2,
        "10.0": 2,
        "+Inf": 3,
    }
    (sum_s,) = [one.value for one in durations.samples if one.name.endswith("_sum")]
    assert round(sum_s, 3) == 99.301
    assert {one.labels["code"]: one.value for one in statuses.samples} == {"204": 2, "503": 1}
