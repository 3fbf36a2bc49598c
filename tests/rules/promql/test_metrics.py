"""How stored points appear as metrics: names, exact labels, and histograms that can be added."""

import json
import math
import random
import re
from collections import Counter
from itertools import pairwise

import pytest

from tests.helpers.examples import by_profile
from tests.inputs.labels import label_sets
from tests.inputs.prometheus.requests import series
from tests.live.daemons import request
from tests.reference.promql.api import STALE, labels_of


def values_by(label, result):
    assert result.kind == "vector", result.text
    return {dict(labels).get(label): samples[0][1] for labels, samples in result.series}


def write_otlp(node, api, *metrics):
    body = json.dumps({"resourceMetrics": [{"scopeMetrics": [{"metrics": metrics}]}]}).encode()
    response = request("POST", node.url("/v1/metrics", db=api.database), body, {"Content-Type": "application/json"})
    assert (response.status, response.json) == (200, {})


def test_line_protocol_fields_are_metrics(node, api):
    lines = 'disk_io,host=a read_bytes=3i,ok=true,note="x" 1\ndisk_io,host=b ok=false 1\n°C value=21.5 1'
    assert node.write(lines, db=api.database).status == 204
    expected = {"disk_io_ok": 1, "disk_io_read_bytes": 3, "°C_value": 21.5}
    assert values_by("__name__", api.instant('{__name__=~".+",host!="b"}', 1)) == expected
    assert api.post("label/__name__/values").json["data"] == list(expected)
    assert api.post("label/host/values", **{"match[]": "disk_io_read_bytes"}).json["data"] == ["a"]
    assert values_by("host", api.instant("disk_io_ok", 1)) == {"a": 1, "b": 0}
    assert values_by("__name__", api.instant('{"°C"}', 1)) == {"°C": 21.5}
    assert node.write("disk,host=a io_ok=7 1", db=api.database).status == 204
    assert "different values" in api.instant("disk_io_ok", 1).text


def test_otlp_names(node, api):
    time = {"timeUnixNano": "1"}
    totals = time | {"count": "3", "sum": 9}
    write_otlp(
        node,
        api,
        {"name": "a.b", "gauge": {"dataPoints": [time | {"asDouble": "Infinity"}]}},
        {"name": "c", "sum": {"isMonotonic": True, "dataPoints": [time | {"asInt": "2"}]}},
        {"name": "h", "histogram": {"dataPoints": [totals | {"explicitBounds": [0.5], "bucketCounts": ["1", "2"]}]}},
        {"name": "s", "summary": {"dataPoints": [totals | {"quantileValues": [{"quantile": 0.5, "value": 4}]}]}},
    )
    names = ["a.b_gauge", "c_counter", "h_bucket", "h_count", "h_sum", "s", "s_count", "s_sum"]
    assert api.post("label/__name__/values").json["data"] == names
    assert values_by("__name__", api.instant("{__name__=~`a\\.b|c`}", 1)) == {"a.b": math.inf, "c": 2}
    assert values_by("le", api.instant("h_bucket", 1)) == {"0.5": 1, "+Inf": 3}
    assert values_by("quantile", api.instant("s", 1)) == {"0.5": 4}


def test_renamed_metric_keeps_its_history_and_markers(node, api):
    old, new = labels_of({"__name__": "old"}), labels_of({"__name__": "new"})
    api.write([(old, [(1, 1), (2, math.inf), (3, STALE)])])
    node.rows("ALTER MEASUREMENT old RENAME TO new", db=api.database)
    api.write([(new, [(4, 4)])])
    assert api.range('{__name__=~".+"}', 1, 4, 1).series == [(new, [(1, 1), (2, math.inf), (4, 4)])]


@pytest.mark.slow
def test_matchers_see_exact_labels(api):
    choose, all_labels = random.Random(1), label_sets(seed=2, count=300, metrics=6)
    api.write((labels_of(labels), [(1, 1)]) for labels in all_labels)
    for _ in range(by_profile(quick=60, full=150)):
        name, value = choose.choice(sorted(choose.choice(all_labels).items()))
        operator, pattern = choose.choice(("=", "!=", "=~", "!~", "=~")), re.sub(r"([\\{])", r"\\\1", value)
        if "~" in operator:
            value = pattern = choose.choice((pattern, f"{pattern}|n", f"({pattern}|)", f".*{pattern}", "..", ".+\n"))
        selector = '{__name__!="",' + operator.join(json.dumps(one, ensure_ascii=False) for one in (name, value)) + "}"
        expected = sorted(
            labels_of(labels)
            for labels in all_labels
            if bool(re.fullmatch(pattern, labels.get(name, ""), re.DOTALL)) != operator.startswith("!")
        )
        assert [labels for labels, _ in api.instant(selector, 1).series] == expected, selector
        assert list(map(labels_of, api.post("series", **{"match[]": selector}).json["data"])) == expected, selector


def buckets(observed, scale):
    """Return the index of the first exponential bucket of the positive observations, and the bucket counts."""
    counts = Counter(math.ceil(math.log2(value) * 2.0**scale) for value in observed if value > 0)
    first = min(counts, default=0)
    return first, [counts[index] for index in range(first, max(counts, default=-1) + 1)]


def write_native(node, api, pod, time_ms, observed, scale):
    point = {"timestamp": time_ms, "schema": scale, "count_int": len(observed), "zero_count_int": observed.count(0)}
    for side, sign in (("positive", 1), ("negative", -1)):
        first, counts = buckets([sign * value for value in observed], scale)
        point[f"{side}_spans"] = [{"offset": first, "length": len(counts)}]
        point[f"{side}_deltas"] = [count - previous for previous, count in pairwise([0, *counts])]
    point["sum"] = sum(observed) if observed else STALE
    api.write_encoded(series({"__name__": "rpc", "pod": pod}, histograms=[point]))


def write_exponential(node, api, pod, time_ms, observed, scale):
    point = {"timeUnixNano": time_ms * 10**6, "scale": scale, "count": len(observed), "zeroCount": observed.count(0)}
    for side, sign in (("positive", 1), ("negative", -1)):
        first, counts = buckets([sign * value for value in observed], scale)
        point[side] = {"offset": first - 1, "bucketCounts": counts}
    point |= {"attributes": [{"key": "pod", "value": {"stringValue": pod}}], "flags": int(not observed)}
    write_otlp(node, api, {"name": "rpc", "exponentialHistogram": {"dataPoints": [point]}})


@pytest.mark.slow
@pytest.mark.parametrize("write", [write_native, write_exponential])
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.slow) for seed in (1, 2, 3))])
def test_sums_of_sparse_buckets_count_the_observations(node, api, write, seed):
    """Series have different resolutions and ranges, gain buckets, end with a stale marker and start again."""
    choose, everything = random.Random(seed), {time_ms: [] for time_ms in range(1, 9)}
    for pod in "abcd":
        observed, scale, center = [], choose.randint(-1, 3), choose.uniform(-4, 4)
        for time_ms, total in everything.items():
            observed += [choose.choice((1, 1, 1, 0, -1)) * choose.lognormvariate(center, 1) for _ in range(3)]
            if pod != "a" and choose.random() < 0.2:
                observed, scale = [], choose.randint(-1, 3)
            write(node, api, pod, time_ms, observed, scale)
            total.extend(observed)
    for selector, min_bounds in [
        ("rpc_bucket", 8),
        ('rpc_bucket{pod="a"} or rpc_bucket{pod!="a"}', 8),
        ('rpc_bucket{le=~"4|4\\\\.0"}', 1),
        ('rpc_bucket{le!~"-.*"}', 4),
    ]:
        result = api.range(f"sum by (le) ({selector})", 1, 8, 1)
        found = result.series
        assert not result.warnings
        assert len({float(labels[0][1]) for labels, _ in found}) == len(found)
        assert len(found) >= min_bounds
        for ((_, bound),), samples in found:
            assert samples == [(time, sum(one <= float(bound) for one in total)) for time, total in everything.items()]
    for time, (count, _, *numbers) in api.range("sum(rpc)", 1, 8, 1).series[0][1]:
        assert count == len(everything[time]) == sum(numbers[3::4])
        for lower, upper, within in zip(numbers[1::4], numbers[2::4], numbers[3::4], strict=True):
            assert within == sum(lower <= one <= upper for one in everything[time])


def test_histograms_at_different_times_can_be_subtracted(node, api):
    write_native(node, api, "a", 0, [1.5] * 10, 0)
    write_native(node, api, "a", 600_000, [1.5] * 10 + [100] * 10, 0)
    result = api.instant("histogram_quantile(0.5, rpc_bucket - rpc_bucket offset 10m)", 600_000)
    assert values_by("pod", result) == {"a": 96}


def test_native_and_exponential_histograms_can_be_added(node, api):
    """The two protocols spell large bounds differently."""
    write_native(node, api, "a", 1, [3e6], 0)
    write_exponential(node, api, "b", 1, [3e6], 0)
    assert values_by("pod", api.instant("histogram_quantile(0.5, sum by (le) (rpc_bucket))", 1)) == {None: 3 * 2**20}


def test_buckets_that_cannot_be_completed_cause_a_warning(node, api):
    write_native(node, api, "a", 1, [3], 0)
    assert "histogram_fraction" in api.instant('rpc_bucket{le="3"}', 1).warnings[0]
    api.write((labels_of({"__name__": "rpc_bucket", "pod": "b", "le": bound}), [(1, 1)]) for bound in ("5", "+Inf"))
    assert "mix of classic and native" in api.instant("sum by (le) (rpc_bucket)", 1).warnings[0]
    assert not any(api.instant(f'rpc_bucket{{pod="{pod}"}}', 1).warnings for pod in "ab")


def test_buckets_from_different_samples_cause_a_warning(node, api):
    write_native(node, api, "a", 1000, [1.5] * 10, 0)
    write_native(node, api, "a", 2000, [100], 0)
    fields = "last(value) AS value, last(__histogram__) AS __histogram__"
    node.rows(f"SELECT {fields} INTO low_bucket FROM rpc_bucket WHERE time < 1m GROUP BY time(1m), *", db=api.database)
    assert "downsampled" in api.instant("low_bucket", 1).warnings[0]


def write_custom(api, pod, time_ms, bounds, counts):
    point = {"timestamp": time_ms, "schema": -53, "count_float": sum(counts), "custom_values": bounds}
    point |= {"positive_spans": [{"offset": 0, "length": len(counts)}], "positive_counts": counts}
    api.write_encoded(series({"__name__": "rpc", "pod": pod}, histograms=[point]))


def test_custom_bounds_are_reduced_to_common_bounds(api):
    write_custom(api, "a", 1, [1, 2, 5], [1, 2, 3, 4])
    write_custom(api, "b", 1, [2, 3, 5], [10, 20, 30, 40])
    result = api.instant("sum by (le) (rpc_bucket)", 1)
    assert values_by("le", result) == {"2": 13, "5": 66, "+Inf": 110}
    assert "common bounds" in result.infos[0]


def test_custom_bounds_can_be_added_to_equal_classic_bounds(api):
    write_custom(api, "a", 1, [5], [1, 2])
    api.write((labels_of({"__name__": "rpc_bucket", "pod": "b", "le": bound}), [(1, 1)]) for bound in ("5", "+Inf"))
    result = api.instant("sum by (le) (rpc_bucket)", 1)
    assert (values_by("le", result), result.warnings) == ({"5": 2, "+Inf": 4}, ())


@pytest.mark.parametrize("missing", ["2", "+Inf"])
def test_partly_stored_sample_is_ignored(node, api, missing):
    """The bucket series that version 0.3.0 writes can reach their shards at different times."""
    write_custom(api, "a", 1, [1, 2], [1, 1, 1])
    points = {"1": "value=5", "2": "value=10", "+Inf": "value=15,__histogram__=3"}
    lines = [f"rpc_bucket,__name__=rpc_bucket,le={le},pod=a {points[le]} 2000000" for le in points.keys() - {missing}]
    assert node.write("\n".join(lines), db=api.database).status == 204
    assert bool(api.instant("rpc", 2).warnings) == (missing != "+Inf")
    assert values_by("le", api.instant("rpc_bucket", 2)) == {"1": 1, "2": 2, "+Inf": 3}


def test_unrelated_series_does_not_lower_the_resolution(node, api):
    write_native(node, api, "a", 1, [0.3], 3)
    write_native(node, api, "b", 1, [0.3], -2)
    fine, coarse = 'rpc_bucket{pod="a"}', 'rpc_bucket{pod="b"}'
    for query in (
        "histogram_quantile(0.5, rpc_bucket)",
        "histogram_quantile(0.5, sum by (le, pod) (last_over_time(rpc_bucket[1m])))",
        f"histogram_quantile(0.5, {fine}) or histogram_quantile(0.5, {coarse})",
        f"histogram_quantile(0.5, {fine} and on () {coarse})",
        f"histogram_quantile(0.5, max({coarse}) * on () group_right {fine})",
    ):
        assert values_by("pod", api.instant(query, 1))["a"] == pytest.approx((2 ** (-14 / 8) + 2 ** (-13 / 8)) / 2)


@pytest.mark.slow
def test_every_way_of_adding_histograms_aligns_them(node, api):
    write_native(node, api, "a", 1, [1.5] * 10, 0)
    write_native(node, api, "b", 1, [100] * 10, 0)
    separate = "0 * sum(histogram_quantile(0.5, rpc_bucket))"
    for total in (
        "sum by (le) (rpc_bucket)",
        "sum without (pod) (rpc_bucket)",
        "sum by (le, pod) (sum by (le) (rpc_bucket))",
        'sum by (le, pod) (label_replace(label_join(rpc_bucket, "old", "", "pod"), "pod", "", "pod", ".*"))',
        'rpc_bucket{pod="a"} + on (le) rpc_bucket{pod="b"}',
        "sum by (le) (vector(1) * on () group_right rpc_bucket)",
        "last_over_time(sum by (le) (rpc_bucket)[5ms:1ms])",
    ):
        quantile = f"histogram_quantile(0.75, {total})"
        for query in (quantile, f"{quantile} + {separate}", f"{separate} + {quantile}"):
            assert values_by("pod", api.instant(query, 1)) == {None: 96}, query


def test_patterns_select_bounds_that_are_not_stored(node, api):
    write_native(node, api, "a", 1, [0.07, 3], 3)
    assert values_by("le", api.instant('rpc_bucket{le=~"0.5|8|.Inf"}', 1)) == {"0.5": 1, "8": 2, "+Inf": 2}
    assert values_by("le", api.instant(r"rpc_bucket{le=~`1(\.0)?`}", 1)) == {"1": 1}


def test_name_tag_alone_does_not_create_a_metric(node, api):
    assert node.write("copy,__name__=up last_value=1 1", db=api.database).status == 204
    assert api.get("label/__name__/values").json["data"] == ["copy_last_value"]
