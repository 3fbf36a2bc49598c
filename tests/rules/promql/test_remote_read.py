"""Remote read returns the samples and histograms that remote write has sent."""

import random
import re
from collections import defaultdict

import pyarrow as pa
import pytest

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.model.histograms import messages
from tests.helpers.examples import by_profile
from tests.inputs.prometheus.requests import STALE_NAN
from tests.live.daemons import request
from tests.reference.promql.api import labels_of
from tests.reference.promql.histograms import Histogram

DAY_MS = 86_400_000
BOUNDS = (("1.0", "5.0", "+Inf"), ("1.0", "8.0", "+Inf"), ("2", "4", "+Inf"))
"""The native histograms can have the finite bounds of the last two layouts too."""


@pytest.fixture(scope="module")
def node(shared_cluster):
    return shared_cluster.grow(3)[0]


def read(api, matchers, start_ms=0, end_ms=2**41):
    """Return the encoded samples and histograms by series and timestamp. Each matcher is a label and a pattern."""
    wanted = [{"type": 2, "name": name.encode(), "value": value.encode()} for name, value in matchers.items()]
    query = {"start_timestamp_ms": start_ms, "end_timestamp_ms": end_ms, "matchers": wanted}
    body = pa.compress(messages.ReadRequest(queries=[query]).SerializeToString(), "snappy", asbytes=True)
    response = request("POST", f"{api.url}/api/v1/read", body)
    assert response.status == 200, response.body
    (result,) = messages.ReadResponse.FromString(bytes(decompress_snappy(response.body, 1 << 24))).results
    found = {}
    for series in map(messages.TimeSeries.FromString, result.timeseries):
        labels = tuple((one.name.decode(), one.value.decode()) for one in series.labels)
        found |= {(labels, one.timestamp): one.SerializeToString() for one in (*series.samples, *series.histograms)}
    return found


def encoded(time_ms, value):
    one = value.message(time_ms) if isinstance(value, Histogram) else messages.Sample(value=value, timestamp=time_ms)
    return one.SerializeToString()


def scrapes(choose, pod, has_native, has_classic, bounds):
    """Return a target's series. It has gaps, which Prometheus ends with stale markers."""
    found, is_up = defaultdict(list), False
    for step in range(1, 14):
        was_up, is_up = is_up, choose.random() < 0.7
        if not (was_up or is_up):
            continue
        buckets = {index: choose.randrange(1, 9) for index in choose.sample(range(5), 3)}
        count = sum(buckets.values())
        values = {("up", ""): 1.0}
        if has_native:
            values["rpc", ""] = Histogram(count, 1.5 * count, positive=buckets) if is_up else Histogram(0, STALE_NAN)
        if has_classic:
            values |= {("rpc_count", ""): count, ("rpc_sum", ""): 1.5 * count}
            values |= {("rpc_bucket", bound): count - 2 + at for at, bound in enumerate(bounds)}
        for (name, bound), value in values.items():
            labels = labels_of({"__name__": name, "pod": pod} | ({"le": bound} if bound else {}))
            found[labels].append((step * DAY_MS, value if is_up or name == "rpc" else STALE_NAN))
    return found


@pytest.mark.slow_except(seed=[2])
@pytest.mark.parametrize("seed", range(by_profile(quick=3, full=50)))
def test_result_equals_what_was_sent(api, seed):
    choose, sent = random.Random(seed), {}
    for pod, has_native, has_classic in (("native", True, False), ("both", True, True), ("classic", False, True)):
        sent |= scrapes(choose, pod, has_native, has_classic, BOUNDS[seed % len(BOUNDS)])
    api.write(sent.items())
    selectors = [
        {"__name__": "rpc", "pod": "native|both"},
        {"__name__": "rpc_bucket", "pod": "both|classic"},
        {"__name__": "rpc_bucket", "pod": "both", "le": r"1\.0|2"},
        {"__name__": "rpc_(sum|count)", "pod": "both|classic"},
        {"__name__": "rpc.*"},
        {"__name__": ".+"},
        {"pod": "native"},
    ]
    for matchers in selectors * 3:
        start_ms = choose.randrange(10) * DAY_MS
        end_ms = start_ms + choose.choice((0, 3, 20)) * DAY_MS
        expected = {
            (labels, time_ms): encoded(time_ms, value)
            for labels, samples in sent.items()
            if all(re.fullmatch(pattern, dict(labels).get(name, "")) for name, pattern in matchers.items())
            for time_ms, value in samples
            if start_ms <= time_ms <= end_ms
        }
        found = read(api, matchers, start_ms, end_ms)
        # Without a histogram in the range, the marker of both forms cannot be told from that of the classic form.
        lone = (labels_of({"__name__": "rpc", "pod": "both"}), start_ms)
        if [key for key in expected if key[0] == lone[0]] == [lone] and lone not in found:
            assert messages.Histogram.FromString(expected.pop(lone)).count_int == 0
        assert found == expected, (matchers, start_ms, end_ms)


def test_classic_series_of_a_native_histogram_can_be_named(api):
    api.write([(labels_of({"__name__": "rpc"}), [(1, Histogram(5, 9, positive={1: 2, 2: 3}))])])
    found = read(api, {"__name__": "rpc_.*"})
    values = {
        " ".join(dict(labels).values()): messages.Sample.FromString(one).value for (labels, _), one in found.items()
    }
    buckets = {"rpc_bucket 1": 0, "rpc_bucket 2": 2, "rpc_bucket 4": 5, "rpc_bucket +Inf": 5}
    assert values == {"rpc_count": 5, "rpc_sum": 9} | buckets


def test_stale_marker_has_the_kind_of_the_sample_that_it_ends(api):
    labels, one = labels_of({"__name__": "rpc"}), Histogram(1, 2, positive={1: 1})
    samples = [(1, 7.0), (2, STALE_NAN), (3, one), (4, Histogram(0, STALE_NAN)), (5, 8.0)]
    api.write([(labels, samples)])
    assert read(api, {"__name__": "rpc"}) == {(labels, time_ms): encoded(time_ms, value) for time_ms, value in samples}


@pytest.mark.parametrize("forms", ["c c n n", "c c - n", "n n c c", "n - c -", "b b n n", "b b c c", "c b b -"])
def test_sender_changes_the_form(api, forms):
    """A scrape has the classic form, the native form, both or neither, and it ends the forms that it lacks."""
    sent, before, one = defaultdict(list), "", Histogram(3, 2, positive={1: 3})
    classic = [{"__name__": "rpc_count"}, *({"__name__": "rpc_bucket", "le": bound} for bound in BOUNDS[0])]
    for step, form in enumerate(forms.replace("b", "cn").split(), 1):
        if "n" in form + before:
            sent[labels_of({"__name__": "rpc"})].append((step, one if "n" in form else Histogram(0, STALE_NAN)))
        for labels in [*classic, {"__name__": "rpc_sum"}] if "c" in form + before else ():
            value = 2 if labels["__name__"] == "rpc_sum" else 3
            sent[labels_of(labels)].append((step, value if "c" in form else STALE_NAN))
        before = form
    api.write(sent.items())
    expected = {(labels, time_ms): encoded(time_ms, value) for labels in sent for time_ms, value in sent[labels]}
    assert read(api, {"__name__": "rpc.*"}) == expected
    assert read(api, {"__name__": "rpc"}) == {key: one for key, one in expected.items() if key[0][0][1] == "rpc"}


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("native_marker", [Histogram(0, STALE_NAN), STALE_NAN], ids=["histogram", "float"])
def test_classic_marker_ends_only_the_classic_form(api, order, native_marker):
    """After a reload that turns the classic form off, Prometheus ends it a little later than the next scrape."""
    one, rpc = Histogram(3, 2, positive={1: 3}), [labels_of({"__name__": "rpc", "pod": pod}) for pod in "ab"]
    top = [labels_of({"__name__": "rpc_bucket", "le": "+Inf", "pod": pod}) for pod in "ab"]
    api.write((labels, [(10, one), (20, one)]) for labels in rpc)
    for marker in [(top[0], STALE_NAN), (top[1], STALE_NAN), (rpc[1], native_marker)][::order]:
        api.write([(marker[0], [(21, marker[1])])])
    found = api.instant("histogram_count(rpc)", 22)
    assert (found.series, found.warnings) == ([((("pod", "a"),), [(22, 3)])], ())
    assert api.instant('rpc_bucket{le="+Inf"}', 22).series == []
    assert read(api, {"__name__": "rpc"}, 20).keys() == {(rpc[0], 20), (rpc[1], 20), (rpc[1], 21)}
    assert read(api, {"__name__": "rpc.*", "pod": "a"}, 20).keys() == {(rpc[0], 20), (top[0], 21)}


def test_classic_marker_in_the_next_shard_group(api):
    monday_ms, one = 11 * DAY_MS, Histogram(3, 2, positive={1: 3})
    rpc, top = labels_of({"__name__": "rpc"}), labels_of({"__name__": "rpc_bucket", "le": "+Inf"})
    api.write([(rpc, [(monday_ms - 1, one)]), (top, [(monday_ms - 1, 3)])])
    api.write([(top, [(monday_ms, STALE_NAN)])])
    assert api.instant("histogram_count(rpc)", monday_ms).series == [((), [(monday_ms, 3)])]
    assert [api.instant('count(rpc_bucket{le="+Inf"})', monday_ms + at).series for at in (-1, 0)] == [
        [((), [(monday_ms - 1, 1)])],
        [],
    ]
    assert read(api, {"__name__": "rpc.*"}, monday_ms) == {(top, monday_ms): encoded(monday_ms, STALE_NAN)}
