"""A list of 20,000 values, as from Grafana's choice All, selects the same series as a short regular expression."""

import json
import random
import re
import urllib.parse

import pyarrow as pa
import pytest

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms.messages import ReadRequest, ReadResponse
from tests.live.daemons import request
from tests.reference.promql.api import labels_of
from tests.reference.promql.servers import database_api

pytestmark = pytest.mark.slow
WEEK_MS = 7 * 86_400_000
RNG = random.Random(1)
NAMES = [f"checkout.eu/(é+{RNG.getrandbits(160):040x})-{'out' if n % 5 == 0 else 'in'}" for n in range(25_000)]
ODD = ["a|b-in", "a\\=-in", "a\n-in", "a\n-out", ""]
STORED = NAMES[:3500]
LISTED = [name for name in NAMES if name.endswith("-in")]


def escaped(names):
    return "|".join(re.sub(r"[\\^$*+?.()|\[\]{}/]", r"\\\g<0>", name) for name in names)


LIST = escaped(LISTED)


@pytest.fixture(scope="module", params=["hot", "cold"])
def node(request, shared_cluster):
    if not shared_cluster.daemons:
        first, _ = shared_cluster.grow(2)
        first.rows("CREATE DATABASE d WITH REPLICATION 1")
        api = database_api(first.url(""), "d")
        for metric, names in (("m", [*STORED, ""]), ("odd", ODD)):
            api.write((labels_of({"__name__": metric, "pod": name}), [(1000, n)]) for n, name in enumerate(names))
        api.write((labels_of({"__name__": name}), [(WEEK_MS, 1)]) for name in NAMES[:20])
        assert first.write("\n".join(f'logs text="{one}" {n}' for n, one in enumerate(NAMES[:9])), db="d").status == 204
    if request.param == "cold":
        for one in shared_cluster.daemons:
            one.stop()
            one.start()
    return shared_cluster.daemons[0]


def influxql(node, text):
    return request("POST", node.url("/query"), urllib.parse.urlencode({"db": "d", "q": text}).encode(), timeout_s=60)


def remote_read(node, kind, pattern, policy=""):
    query = {"matchers": [{"type": kind, "name": b"pod", "value": pattern.encode()}], "end_timestamp_ms": 1000}
    body = pa.compress(ReadRequest(queries=[query]).SerializeToString(), "snappy", asbytes=True)
    answer = request("POST", node.url(f"/prometheus/d/{policy}/api/v1/read"), body, timeout_s=60)
    assert answer.status == 200, answer.body[:300]
    return ReadResponse.FromString(decompress_snappy(answer.body, 1 << 30))


@pytest.mark.parametrize(("operator", "form", "count"), [("=~", "(@)", 2803), ("!~", "@|", 701), ("!~", "(@).*", 703)])
def test_promql(node, operator, form, count):
    def results(values):
        api, pattern = database_api(node.url(""), "d"), form.replace("@", values)
        selector = f'{{__name__=~"m|odd", pod{operator}{json.dumps(pattern)}}}'
        found = api.instant(selector, 1000)
        assert len(found.series) == count, found.text
        lists = [api.post(route, **{"match[]": selector}).json["data"] for route in ("series", "label/pod/values")]
        return found, lists, remote_read(node, 2 if operator == "=~" else 3, pattern)

    assert results(f"{LIST}|{escaped(ODD[:3])}") == results(".*-in")


def test_metric_names_in_a_url(node):
    query = f"count({{__name__=~`^({escaped(LISTED[:10_000])})$`}})"
    found = database_api(node.url(""), "d").get("query", query=query, time=WEEK_MS // 1000)
    assert found.json["data"]["result"][0]["value"][1] == "16"


@pytest.mark.parametrize(
    "statement",
    [
        "SELECT sum(value) FROM m WHERE pod =~ /^(@)$/",
        "SELECT sum(value) FROM m WHERE pod =~ /(@)$/",
        "SELECT last(value) FROM m WHERE pod !~ /^(@)$/ GROUP BY pod",
        "SELECT text FROM logs WHERE text =~ /^(@)$/",
        "SELECT value FROM /^(@)$/",
        "SHOW TAG VALUES FROM m WITH KEY = pod WHERE pod =~ /^(@)$/",
        "SHOW SERIES WHERE pod !~ /^(?:@)$/",
        "SHOW MEASUREMENTS WITH MEASUREMENT =~ /^(@)$/",
    ],
)
def test_influxql(node, statement):
    found, expected = (influxql(node, statement.replace("@", values)).json for values in (LIST, "check.*-in"))
    assert expected["results"][0]["series"]
    assert found == expected


def test_list_for_many_measurements(node, monkeypatch):
    monkeypatch.setattr("dsdbd.query.plan.planner.MAX_INTERNAL_BODY_BYTES", 20 << 20)
    node.rows("CREATE RETENTION POLICY wide ON d DURATION INF REPLICATION 1")
    assert node.write("\n".join(f"wide{n},pod=x value=1 1" for n in range(20)), db="d", rp="wide").status == 204
    assert b"select at most" in influxql(node, f"SELECT value FROM wide./wide/ WHERE pod =~ /^({LIST})$/").body
    assert remote_read(node, 2, f"{LIST}|x", "wide") == remote_read(node, 2, "check.*-in|x", "wide")
