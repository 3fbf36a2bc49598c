"""The response to a remote write describes what was stored, and stale markers reach native histograms."""

from __future__ import annotations

import contextlib
import http.client
import json
import time
from typing import TYPE_CHECKING

import pytest

from dsdbd.model.histograms.messages import Request2, TimeSeries
from tests.inputs.prometheus.requests import STALE_NAN, request_1, request_2, series
from tests.rules.inputs.test_prometheus import FIRST, SECOND, packed

if TYPE_CHECKING:
    from tests.live.daemons import Cluster, Daemon

DAY_MS = 86_400_000
SUFFIXES = ("_count", "_sum", "_bucket")


def histogram(name: str, *times_ms: int, count: int = 2, **labels: str) -> bytes:
    one = {"count_int": count, "sum": 3, "positive_spans": [{"length": 1}], "positive_deltas": [2]}
    return series({"__name__": name, **labels}, histograms=[one | {"timestamp": at} for at in times_ms])


def sample(name: str, time_ms: int, value: float = 1.0, **labels: str) -> bytes:
    return series({"__name__": name, **labels}, (time_ms, value))


def post(node: Daemon, body: bytes, headers: dict[str, str] = SECOND, query: str = "db=d") -> tuple[tuple, str]:
    """Return the status with the written samples and histograms, and the error message."""
    with contextlib.closing(http.client.HTTPConnection(node.address)) as connection:
        connection.request("POST", f"/api/v1/prom/write?consistency=all&{query}", packed(body), headers)
        answer = connection.getresponse()
        counts = [
            int(answer.headers[f"X-Prometheus-Remote-Write-{kind}-Written"]) for kind in ("Samples", "Histograms")
        ]
        return (answer.status, *counts), json.loads(answer.read() or "{}").get("error", "")


def times(node: Daemon, name: str, field: str = "value", pod: str = "") -> list[int]:
    select = f"SELECT {field} FROM {name} WHERE le =~ /^$|Inf/ AND pod =~ /{pod or '.*'}/"
    return [row[0] for row in node.rows(select, db="d", epoch="ms")]


@pytest.mark.slow
@pytest.mark.parametrize("headers", [FIRST, SECOND, SECOND | {"Connection": "close"}], ids=["1", "2", "2-aiohttp"])
def test_counts_describe_what_was_stored(cluster: Cluster, headers: dict[str, str]) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d WITH DURATION 7d")
    now, encode = int(time.time()) * 1000, request_1 if headers is FIRST else request_2
    old = now - 30 * DAY_MS
    node.write(f'text value="x" {now}000000\nclash_sum value="x" {now}000000', db="d")
    valid = [sample("up", now), histogram("rpc", old, now, now + 1)]
    others = [sample("up", old), sample("text", now), histogram("clash", now), histogram("bad", now, now + 1, count=9)]
    result, error = post(node, encode(*valid, *others), headers)
    assert result == (400, 1, 2)
    assert error.endswith("dropped=6")
    assert all(cause in error for cause in ("__name__=bad", "its count is 9", "retention policy", "type conflict"))
    assert [times(node, f"rpc{suffix}") for suffix in SUFFIXES] == [[now, now + 1]] * 3
    assert times(node, "clash_count") == times(node, "clash_bucket") == []
    assert post(node, encode(sample("up", now), sample("up", old)), headers)[0] == (400, 1, 0)
    assert post(node, encode(histogram("rpc", old)), headers)[0] == (400, 0, 0)
    assert post(node, encode(histogram("clash", now)), headers)[0] == (400, 0, 0)
    assert post(node, encode(histogram("rpc", now)), headers)[0] == (204, 0, 1)
    assert post(node, b"\x0a\xff", headers)[0] == (400, 0, 0)
    assert post(node, encode(*valid), headers, "db=missing")[0] == (404, 0, 0)
    assert post(node, encode(sample("up", now, STALE_NAN)), headers, "db=d&rp=missing")[0] == (404, 0, 0)
    assert post(node, encode(*valid), headers | {"Content-Encoding": "zstd"})[0] == (415, 0, 0)


@pytest.mark.slow
@pytest.mark.parametrize("headers", [FIRST, SECOND, SECOND | {"Connection": "close"}], ids=["1", "2", "2-aiohttp"])
def test_classic_storage_has_the_same_buckets_as_ordinary_series(cluster, headers):
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d; CREATE DATABASE native")
    body = (request_1 if headers is FIRST else request_2)(histogram("rpc", 1, 2))
    assert post(node, body, headers, "db=native")[0] == (204, 0, 2)
    assert post(node, body, headers, "db=d&histograms=classic")[0] == (204, 0, 2)
    assert "use native or classic" in post(node, body, headers, "db=d&histograms=old")[1]

    def buckets(db):
        return sorted(node.rows("SELECT le, value FROM rpc_bucket", db=db, epoch="ms"))

    before = buckets("native")
    assert [1, "1", 2] in before
    assert buckets("d") == before
    node.query("DROP SERIES FROM rpc_bucket WHERE le = '1'", db="d")
    assert buckets("d") == [row for row in before if row[1] != "1"]


def test_line_protocol_ignores_the_histograms_parameter(cluster):
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d")
    with contextlib.closing(http.client.HTTPConnection(node.address)) as connection:
        connection.request("POST", "/write?db=d&histograms=old", "m value=1 1000000")
        assert connection.getresponse().status == 204
    assert times(node, "m") == [1]


def test_a_series_limit_never_splits_a_histogram(cluster: Cluster) -> None:
    (node,) = cluster.grow(1, settings={"data": ["series-limit = 8"]})
    node.query("CREATE DATABASE d")
    assert post(node, request_2(sample("rpc", 1, pod="float")))[0] == (204, 1, 0)
    result, error = post(node, request_2(*(histogram("rpc", 1, pod=pod) for pod in "abcdefghij")))
    assert (result, error.rpartition(" ")[2]) == ((400, 0, 2), "dropped=8")
    assert [times(node, f"rpc{suffix}") for suffix in SUFFIXES] == [[1, 1]] * 3
    ends = [sample("rpc", 2, STALE_NAN, pod=pod) for pod in ("a", "float")]
    assert post(node, request_2(*ends))[0] == (204, 2, 0)
    assert times(node, "rpc", "__stale__", "float") == times(node, "rpc_sum", "__stale__", "a") == [2]


def test_malformed_labels_are_named_and_the_rest_is_stored(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d")
    good, bad = series({"z": "unsorted", "__name__": "up", "empty": ""}, (1, 1.0)), sample("bad", 1, job="a")
    defects = {
        '"job" is repeated': series({"job": "b"}) + bad,
        "empty name": series({"": "b"}) + bad,
        "not valid UTF-8": TimeSeries(labels=[{"name": b"a", "value": b"\xff"}]).SerializeToString() + bad,
        'the label "le"': histogram("bad", 1, le="1"),
    }
    cases = [(cause, request_1(one, good), FIRST) for cause, one in defects.items()]
    cases += [(cause, request_2(one, good), SECOND) for cause, one in defects.items()]
    for cause, references in {"is odd": [5], "out of range": [5, 99]}.items():
        request = Request2.FromString(request_2(bad, good))
        request.timeseries[0].labels_refs.extend(references)
        cases.append((cause, request.SerializeToString(), SECOND))
    for cause, body, headers in cases:
        result, error = post(node, body, headers)
        assert result == (400, 1, 0)
        assert all(part in error for part in (cause, "__name__=bad", "dropped=1")), error
    assert node.rows("SHOW MEASUREMENTS", db="d") == [["up"]]


@pytest.mark.slow
def test_a_float_stale_marker_ends_a_histogram(cluster: Cluster) -> None:
    first, second, _ = cluster.grow(3)
    first.query("CREATE DATABASE d WITH REPLICATION 3 SHARD DURATION 1d")

    def end(node: Daemon, pod: str, time_ms: int, *more: bytes) -> None:
        assert post(node, request_2(sample("rpc", time_ms, STALE_NAN, pod=pod), *more))[0] == (204, 1, len(more))
        assert [times(node, f"rpc{suffix}", "__stale__", pod) for suffix in SUFFIXES] == [[time_ms]] * 3

    end(first, "a", 2, *(histogram("rpc", 1, pod=pod) for pod in ("a", "b é", "c", "d", "e")))
    end(second, "b é", 3)
    end(second, "c", 2 * DAY_MS)
    assert times(first, "rpc_count", "__stale__", "e") == []
    assert ["rpc"] not in first.rows("SHOW MEASUREMENTS", db="d")
    assert post(first, request_2(sample("rpc", 4, pod="d")))[0] == (204, 1, 0)
    end(second, "d", 5)
    assert times(second, "rpc", "__stale__") == [5]


@pytest.mark.slow
def test_after_a_restart_a_marker_ends_only_native_histograms(cluster: Cluster) -> None:
    (node,) = cluster.grow(1)
    node.query("CREATE DATABASE d")
    classic = sample("classic_count", 1), sample("classic_bucket", 1, le="+Inf")
    assert post(node, request_2(histogram("rpc", 1), *classic))[0] == (204, 2, 1)
    node.stop()
    node.start()
    assert post(node, request_1(sample("rpc", 2, STALE_NAN), sample("classic", 2, STALE_NAN)), FIRST)[0] == (204, 2, 0)
    assert [times(node, name, "__stale__") for name in ("rpc_count", "classic_count", "classic")] == [[2], [], [2]]
