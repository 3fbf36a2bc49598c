"""Native histograms in combination with lists, classic buckets, remote read and high-availability pairs."""

import random

import pyarrow as pa
import pytest

from dsdb_cli.output.promql_results import response_of
from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from dsdbd.model.histograms.classic import classic_samples
from dsdbd.model.metric_storage import is_stale
from tests.live.daemons import request, wait_until
from tests.reference.promql.api import STALE, labels_of
from tests.reference.promql.histograms import Histogram
from tests.reference.promql.servers import new_database
from tests.rules.promql.test_metrics import values_by, write_exponential, write_native
from tests.rules.services.sinks import HttpSink

RPC = labels_of({"__name__": "rpc", "pod": "a"})
WEEK_MS = 7 * 86_400_000
MONDAY_MS = 4 * 86_400_000


def of_count(count):
    return Histogram(count, count * 1.5, positive={1: count})


@pytest.mark.slow
@pytest.mark.parametrize("write", [write_native, write_exponential])
def test_quantiles_have_the_resolution_of_the_sender(node, api, write):
    choose = random.Random(0)
    observed = sorted(choose.lognormvariate(-2, 0.5) for _ in range(2000))
    for pod in (0, 1):
        write(node, api, str(pod), 1, observed[pod::2], 6 + pod)
    for total in ("sum(rpc)", "sum by (le) (rpc_bucket)"):
        for rank in (200, 1000, 1980):
            result = api.instant(f"histogram_quantile({(rank + 0.5) / 2000}, {total})", 1)
            assert values_by("pod", result) == {None: pytest.approx(observed[rank], rel=0.011)}


@pytest.mark.parametrize("write", [write_native, write_exponential])
def test_stale_marker_in_the_next_shard_group(node, api, write):
    write(node, api, "a", MONDAY_MS + WEEK_MS - 1, [1.5], 0)
    write(node, api, "a", MONDAY_MS + WEEK_MS, [], 0)
    result = api.range("histogram_count(rpc)", MONDAY_MS + WEEK_MS - 1, MONDAY_MS + WEEK_MS + 1, 1)
    assert result.series[0][1] == [(MONDAY_MS + WEEK_MS - 1, 1)] and not result.warnings


@pytest.mark.parametrize("write", [write_native, write_exponential])
def test_lists_have_the_histogram_and_its_classic_series(node, api, write):
    write(node, api, "a", 1, [1.5], 0)

    def listed(route, *selectors):
        return api.post(route, **{"match[]": selectors}).json["data"]

    assert listed("label/__name__/values")[:3] == ["rpc", "rpc_bucket", "rpc_count"]
    assert listed("series", "rpc") == [dict(RPC)]
    assert listed("labels", "rpc") == ["__name__", "pod"]
    assert listed("label/le/values", "rpc") == []
    assert listed("label/le/values") == listed("label/le/values", "rpc_bucket") == ["+Inf", "1", "2"]
    assert listed("series", 'rpc_bucket{le="2"}') == [{"__name__": "rpc_bucket", "le": "2", "pod": "a"}]


def test_selector_returns_each_histogram_once(api):
    api.write([(RPC, [(1, of_count(2))])])
    assert values_by("__name__", api.instant('{pod="a"}', 1)).keys() == {"rpc_bucket", "rpc_count", "rpc_sum"}
    assert values_by("__name__", api.instant('{__name__=~"r.c"}', 1)) == {"rpc": of_count(2).numbers()}


def test_classic_buckets_take_precedence_while_they_are_sent(api):
    api.write([(RPC, [(time, of_count(4)) for time in (1, 2, 3)])])
    api.write([(labels_of({"__name__": "rpc_bucket", "pod": "a", "le": "1.5"}), [(1, 3), (3, STALE)])])
    assert [values_by("le", api.instant("rpc_bucket", time)) for time in (1, 2, 3)] == [
        {"1.5": 3, "+Inf": 4},
        {"1.5": 3, "+Inf": 4},
        {"1": 0, "2": 4, "+Inf": 4},
    ]


@pytest.mark.parametrize(("schema", "classic"), [(0, {"2": 4, "4": 4}), (0, {"1": 0, "2": 4, "4": 4}), (3, {"1": 0})])
def test_classic_bounds_can_be_powers_of_two(api, schema, classic):
    api.write([(RPC, [(time, Histogram(4, 4.2, schema, positive={1: 4})) for time in (1, 2)])])
    api.write((labels_of({"__name__": "rpc_bucket", "pod": "a", "le": le}), [(1, classic[le])]) for le in classic)
    api.write([(labels_of({"__name__": "rpc", "pod": "b"}), [(1, Histogram(1, 9, schema, positive={25: 1}))])])
    for time in (1, 2):
        found = api.instant("rpc_bucket unless on (pod) rpc_count == 1", time)
        assert values_by("le", found) == classic | {"+Inf": 4}


@pytest.mark.parametrize("seed", range(3))
def test_stored_copies_of_native_buckets_are_not_classic(node, api, seed):
    """A subscription, or an import over data of version 0.3.0, stores both the histogram and its buckets."""
    choose, sent = random.Random(seed), []
    for pod in "abc":
        for time in (1, 2, 3):
            sides = [{at: choose.randrange(3) for at in choose.sample(range(-4, 5), 3)} for _ in range(2)]
            zeros = choose.randrange(2)
            count = zeros + sum(sum(side.values()) for side in sides)
            sent.append((pod, time, Histogram(count, 1, seed, *sides, zeros, 2.0**-128)))
    api.write((labels_of({"__name__": "rpc", "pod": pod}), [(time, one)]) for pod, time, one in sent)
    expected = api.range("sum by (le) (rpc_bucket)", 1, 3, 1)
    api.write(
        (labels_of({"__name__": "rpc_bucket", "pod": pod, "le": bound}), [(time, value)])
        for pod, time, one in sent
        for _, bound, value in classic_samples(one.message())[2:-1]
    )
    assert api.range("sum by (le) (rpc_bucket)", 1, 3, 1) == expected and len(expected.series) > 9


def test_classic_buckets_replace_a_native_histogram(api):
    api.write([(RPC, [(1, of_count(4)), (2, STALE)])])
    api.write((labels_of({"__name__": "rpc_bucket", "pod": "a", "le": le}), [(2, 5)]) for le in ("2", "5", "+Inf"))
    assert values_by("le", api.instant("rpc_bucket or rpc", 2)) == {"2": 5, "5": 5, "+Inf": 5}


def test_remote_read(api):
    api.write([(RPC, [(1, of_count(2)), (2, of_count(2.5)), (3, STALE)])])
    query = {"end_timestamp_ms": 9, "matchers": [{"name": b"__name__", "value": b"rpc"}]}
    body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), "snappy", asbytes=True)
    response = decompress_snappy(request("POST", f"{api.url}/api/v1/read", body).body, 1 << 20)
    (series,) = map(messages.TimeSeries.FromString, messages.ReadResponse.FromString(response).results[0].timeseries)
    assert tuple((one.name.decode(), one.value.decode()) for one in series.labels) == RPC
    assert list(series.histograms)[:2] == [of_count(2).message(1), of_count(2.5).message(2)]
    assert not series.samples and [one.timestamp for one in series.histograms if is_stale(one.sum)] == [3]


def test_switch_to_a_lagging_replica_is_not_a_reset(node, api):
    node.rows(f"ALTER DATABASE {api.database} REPLICA LABEL replica")
    first = [(second * 1000, of_count(10_000 + second)) for second in range(0, 300, 15)]
    lagging = [(second * 1000, of_count(9_960 + second)) for second in range(5, 600, 15)]
    api.write([((*RPC, ("replica", "a")), first), ((*RPC, ("replica", "b")), lagging)])
    assert values_by("replica", api.instant("resets(rpc[10m])", 599_000)) == {None: 0}
    assert values_by("replica", api.instant('resets(rpc_bucket{le="2"}[10m])', 599_000)) == {None: 0}
    assert values_by("replica", api.instant("histogram_count(increase(rpc[10m]))", 599_000)) == {None: 600}


def test_shell_shows_histograms(api):
    api.write([(RPC, [(1, of_count(2)), (2, 7)])])
    response = response_of(api.post("query", query="rpc[1m]", time=1).json, "ms")
    assert [row[1:] for row in response.results[0].series[0].values] == [["1", "{count:2, sum:3, (1,2]:2}"], ["2", "7"]]


@pytest.mark.slow
def test_subscribers_receive_the_bucket_series(node, api):
    with HttpSink() as sink, new_database(node.url("")) as copy:
        node.rows(f"CREATE SUBSCRIPTION s ON {api.database}.autogen DESTINATIONS ALL '{sink.url}'")
        write_native(node, api, "a", 1, [1.5], 0)
        write_native(node, api, "b", 1, [3, 3], 0)
        wait_until(lambda: len(sink.lines) == 10, "the count, the sum and three buckets of each histogram")
        assert "rpc_bucket,__name__=rpc_bucket,le=4,pod=b value=2 1000000" in sink.lines
        assert node.write("\n".join(sink.lines), db=copy.database).status == 204
        for query in ("sum(rpc)", "sum by (le) (rpc_bucket)"):
            assert copy.instant(query, 1) == api.instant(query, 1)
