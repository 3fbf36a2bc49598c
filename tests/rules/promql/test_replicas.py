"""A database with a replica label shows a high-availability pair as one server."""

import random
from itertools import accumulate, product

import pytest

from dsdbd.model.histograms import messages
from tests.reference.promql.api import labels_of, parse_result
from tests.reference.promql.servers import database_api
from tests.rules.downsampling import history
from tests.rules.inputs.test_prometheus import FIRST, packed, post
from tests.rules.promql.test_batches import assert_same, start  # noqa: F401 - a fixture
from tests.rules.promql.test_metrics import write_exponential, write_native

END_MS = 3_600_000


def write_pair(api, **labels):
    """Write a counter that rises by one per second. Each replica is down once."""
    for replica, offset, down in (("a", 1000, range(600_000, 1_500_000)), ("b", 6000, range(2_100_000, 2_400_000))):
        samples = [(ms, 5000 + ms / 1000) for ms in range(offset, END_MS, 15_000) if ms not in down]
        api.write([(labels_of({"__name__": "x", "replica": replica, **labels}), samples)])


def values(result):
    assert result.status == 200, result.text
    return [value for _, samples in result.series for _, value in samples]


@pytest.fixture
def pair(node, api):
    write_pair(api)
    node.rows(f"ALTER DATABASE {api.database} REPLICA LABEL replica")
    return api


def test_queries(pair):
    assert pair.instant("count_over_time(x[1h])", END_MS).series == [((), [(END_MS, 240)])]
    assert values(pair.range("sum(rate(x[5m]))", 301_000, END_MS, 1000)) == pytest.approx([1] * 3300)
    assert values(pair.instant("resets(x[1h:5s])", END_MS)) == [0]
    assert values(pair.instant("x[30s]", 615_000)) == [5586, 5606]
    assert pair.instant('count_over_time(x{replica="b"}[1h])', END_MS).series == [((), [(END_MS, 220)])]
    for send in (pair.get, pair.post):
        assert values(parse_result(send("query", query="count_over_time(x[1h])", time=3600, dedup="false"))) == [
            180,
            220,
        ]
        assert "invalid dedup" in send("query", query="x", dedup="maybe").json["error"]


def test_lists(pair):
    assert pair.get("series", **{"match[]": "x"}).json["data"] == [{"__name__": "x"}]
    for dedup, names, replicas in (("true", [], []), ("false", ["replica"], ["a", "b"])):
        assert pair.get("labels", dedup=dedup).json["data"] == ["__name__", *names]
        assert pair.get("label/replica/values", dedup=dedup).json["data"] == replicas
    pair.write((labels_of({"__name__": f"y{n // 9}", "replica": str(n)}), [(1, 1)]) for n in range(36))
    for limit in (3, 4):
        found = pair.get("series", limit=limit, **{"match[]": '{__name__=~"y."}'}).json
        assert (len(found["data"]), "warnings" in found) == (limit, limit == 3)


def test_remote_read_equals_that_of_a_single_server(node, pair):
    node.rows("CREATE DATABASE single")
    database_api(node.url(""), "single").write([(labels_of({"__name__": "x"}), [(586_000, 5586), (606_000, 5606)])])
    query = {
        "start_timestamp_ms": 575_000,
        "end_timestamp_ms": 615_000,
        "matchers": [{"name": b"__name__", "value": b"x"}],
    }
    body = packed(messages.ReadRequest(queries=[query]).SerializeToString())
    merged = post(node, "read", body, FIRST, db=pair.database)
    assert (merged.status, merged.body) == (200, post(node, "read", body, FIRST, db="single").body)
    assert b"replica" in post(node, "read", body, FIRST, db=pair.database, dedup="false").body


@pytest.mark.slow
@pytest.mark.parametrize("write", [write_native, write_exponential])
def test_sparse_histograms(node, api, write):
    node.rows(f"ALTER DATABASE {api.database} REPLICA LABEL pod")
    observed = [1.5 * 2**n for n in range(12)]
    for n in range(2, 12):
        write(node, api, "b", n * 15_000 + 5000, observed[: n - 1], 0)
        if n not in (5, 6, 7):
            write(node, api, "a", n * 15_000, observed[: n + 1], 0)
    counts = [3, 4, 5, 5, 6, 9, 10, 11, 12]
    for selector in ("rpc_count", 'rpc_bucket{le="+Inf"}', 'rpc_bucket{le="8192"}'):
        assert values(api.instant(f"{selector}[5m]", 200_000)) == counts
    assert set(values(api.instant("resets(rpc_bucket[5m])", 200_000))) == {0}


@pytest.mark.slow
def test_slices_and_batches(cluster, start):  # noqa: F811
    apis = start(1500)
    for node in cluster.daemons:
        node.rows("ALTER DATABASE d REPLICA LABEL replica")
    for zone in "pqrstu":  # This label sorts after the replica label.
        write_pair(apis[0], zone=zone)
    assert values(apis[1].instant("sum(count_over_time(x[1h]))", END_MS)) == [6 * 240]
    for query in ("sum(x)", "irate(x[1m])", "max_over_time(timestamp(x)[2m:7s])"):
        assert_same(apis, query, 0, END_MS, 37_000)
    plain_reads, batched_reads = (cluster.network.count("read", source=node) for node in cluster.daemons)
    assert batched_reads > 3 * plain_reads


@pytest.mark.slow
def test_downsampled_pair(cluster):
    node = cluster.add(settings=history.SETTINGS).start()
    history.create(node)
    node.rows("ALTER DATABASE d REPLICA LABEL replica")
    api, first_ms = database_api(node.url(""), "d"), history.START * 1000
    choose = random.Random(1)
    totals = list(accumulate(choose.uniform(0, 2) for _ in range(36_000)))
    for jitter_ms, down_s in product((0, 30), (60, 900, 2700, 8000)):
        for replica, offset, down in (("a", 1, range(4200, 4200 + down_s)), ("b", 6, range(20_000, 21_000))):
            seconds = [at for at in range(offset, len(totals), 15) if at not in down]
            samples = [(first_ms + at * 1000 + choose.randint(0, jitter_ms), totals[at]) for at in seconds]
            api.write([(labels_of({"__name__": "x", "case": f"{jitter_ms} {down_s}", "replica": replica}), samples)])
    history.downsample(node)
    for function, expected in (("increase", totals[-1]), ("resets", 0), ("count_over_time", 2400)):
        result = api.instant(f"{function}(x[10h])", first_ms + 10 * END_MS)
        assert values(result) == pytest.approx([expected] * 8, rel=0.002), function
        assert "downsampled" in result.warnings[0]
