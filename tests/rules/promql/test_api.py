"""The formats, errors, privileges and limits of the Prometheus query API."""

import gzip
import json
import subprocess
from dataclasses import replace

import pytest

from tests.live.daemons import request
from tests.reference.promql.api import labels_of
from tests.reference.promql.servers import database_api, needs_prometheus

A, B = {"__name__": "up", "job": "a"}, {"__name__": "up", "job": "b", "service.name": "shop"}
DATA = [(labels_of(A), [(1500, 1.0), (3000, 0.5)]), (labels_of(B), [(900_000, 2.0)])]


def send_every_way(api, route, params):
    """Send a request with GET and POST, on the fast path and through aiohttp, and return the common response."""
    escaped = replace(api, url=api.url.replace("/promql_", "/promql%5F"))  # The fast path does not accept escapes.
    responses = [send(route, **params) for send in (api.post, escaped.post, api.get, escaped.get)]
    assert len({(one.status, one.headers["Content-Type"], one.body) for one in responses}) == 1
    return responses[0]


def result(kind, value):
    return {"resultType": kind, "result": value}


@pytest.mark.slow
def test_responses(api):
    api.write(DATA)
    for route, params, data in [
        ("query", {"query": "1+1", "time": 4}, result("scalar", [4, "2"])),
        ("query", {"query": '"a"', "time": "1970-01-01T01:00:01.5+01:00"}, result("string", [1.5, "a"])),
        ("query", {"query": "up", "time": 2}, result("vector", [{"metric": A, "value": [2, "1"]}])),
        ("query", {"query": "up", "time": 9, "lookback_delta": "5s"}, result("vector", [])),
        ("query", {"query": "up[1m]", "time": 2}, result("matrix", [{"metric": A, "values": [[1.5, "1"]]}])),
        (
            "query_range",
            {"query": "up", "start": 0, "end": 5, "step": "2s"},
            result("matrix", [{"metric": A, "values": [[2, "1"], [4, "0.5"]]}]),
        ),
        ("series", {"match[]": ["up", '{job="a"}']}, [A, B]),
        ("series", {"match[]": "up", "start": 600}, [B]),
        ("labels", {}, ["__name__", "job", "service.name"]),
        ("labels", {"end": 10}, ["__name__", "job"]),
        ("label/__name__/values", {}, ["up"]),
        ("label/job/values", {"match[]": '{"service.name"=~"s.*"}'}, ["b"]),
        ("label/U__service_2e_name/values", {}, ["shop"]),
        ("metadata", {}, {}),
        ("rules", {}, {"groups": []}),
        ("query_exemplars", {"query": "up"}, []),
    ]:
        assert send_every_way(api, route, params).json == {"status": "success", "data": data}, (route, params)
    assert api.post("status/buildinfo").json["data"]["version"].startswith("3.")
    limited = api.post("label/job/values", limit=1).json
    assert (limited["data"], limited["warnings"]) == (["a"], ["results truncated due to limit"])


def test_errors(api):
    for route, params, status, kind, message in [
        ("query", {"query": "sum(up"}, 400, "bad_data", "1:7: parse error"),
        ("query", {"query": "(" * 1000}, 400, "bad_data", "MAX_PROMQL_DEPTH"),
        ("query", {"query": "up", "time": "NaN"}, 400, "bad_data", '"time"'),
        ("query", {"query": "vector(1)[1y:1ms]"}, 422, "execution", "MAX_PROMQL_CELLS"),
        ("query_range", {"query": "up", "start": 0, "end": 1e6, "step": 1}, 400, "bad_data", "MAX_PROMQL_STEPS"),
        ("query_range", {"query": "up", "start": 0, "end": 1, "step": 0}, 400, "bad_data", '"step"'),
        ("query_range", {"query": "up[1m]", "start": 0, "end": 1, "step": 1}, 400, "bad_data", "range vector"),
        ("series", {}, 400, "bad_data", "match[]"),
        ("labels", {"match[]": "sum(up)"}, 400, "bad_data", "series selector"),
    ]:
        response = send_every_way(api, route, params)
        assert (response.status, response.json["status"], response.json["errorType"]) == (status, "error", kind)
        assert message in response.json["error"]


def test_path_selects_database_and_retention_policy(node, api):
    node.rows(f"CREATE RETENTION POLICY long ON {api.database} DURATION INF REPLICATION 1")
    assert node.write("m v=1 1", db=api.database, rp="long").status == 204
    for path, count in ((api.database, 0), (f"{api.database}/long", 1)):
        assert len(database_api(node.url(""), path).instant("m_v", 1).series) == count
    for path in ("missing", f"{api.database}/missing"):
        assert database_api(node.url(""), path).instant("1", 1).status == 404


@pytest.mark.slow
def test_large_response_is_compressed(api):
    api.write((labels_of(A | {"n": str(number)}), [(0, number)]) for number in range(30))
    url = f"{api.url}/api/v1/query_range?query=up&start=0&end=100&step=0.01"
    plain, compressed = request("GET", url), request("GET", url, headers={"Accept-Encoding": "gzip"})
    assert gzip.decompress(compressed.body) == plain.body
    assert [len(one["values"]) for one in plain.json["data"]["result"]] == [10_001] * 30


@pytest.mark.slow
def test_every_route_requires_the_read_privilege(cluster):
    node = cluster.add(settings={"http": ["auth-enabled = true"]}).start()
    node.rows("CREATE USER root WITH PASSWORD 'secret' WITH ALL PRIVILEGES")
    node.rows("CREATE DATABASE d; CREATE USER u WITH PASSWORD 'secret'", u="root", p="secret")

    def statuses(**login):
        params = {"query": "up", "match[]": "up", "start": 0, "end": 1, "step": 1, **login}
        routes = ("query", "query_range", "series", "labels", "label/job/values", "metadata", "query")
        return {node.get(f"/prometheus/d/api/v1/{route}", **params).status for route in routes}

    for change, status in (("GRANT WRITE ON d TO", 403), ("GRANT READ ON d TO", 200), ("REVOKE ALL ON d FROM", 403)):
        node.rows(f"{change} u", u="root", p="secret")
        assert statuses(u="u", p="secret") == {status}
        assert statuses() == {401}


def test_configured_limits_apply(cluster):
    limits = ["max-select-series = 5", "max-select-point = 100"]
    node = cluster.add(settings={"cluster": limits}).start()
    node.rows("CREATE DATABASE d")
    lines = [f"wide,n={number} v=1 1" for number in range(6)] + [f"long v=1 {time}" for time in range(200)]
    assert node.write("\n".join(lines), db="d", precision="ms").status == 204
    api = database_api(node.url(""), "d")
    assert len(api.instant('wide_v{n!="0"}', 1000).series) == 5
    for query, message in [
        ("wide_v", "max-select-series"),
        ("long_v[1m]", "max-select-point"),
    ]:
        assert message in api.instant(query, 1000).text


@pytest.mark.slow
@pytest.mark.debian
@needs_prometheus
def test_promtool(api):
    def query(*arguments):
        return json.loads(subprocess.check_output(["promtool", "query", "-o", "json", *arguments], timeout=60))

    api.write(DATA)
    times = "--start=2", "--end=2.5"
    assert query("instant", "--time=2", api.url, "up") == [{"metric": A, "value": [2, "1"]}]
    assert query("range", *times, api.url, "up") == [{"metric": A, "values": [[2, "1"]]}]
    assert query("series", "--match=up", "--start=0", "--end=9", api.url) == [A]
    assert query("labels", "--start=0", api.url, "job") == ["a", "b"]
