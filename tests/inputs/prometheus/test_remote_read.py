from __future__ import annotations

import numpy as np
import pytest

from dsdbd.errors import RequestError
from dsdbd.influxql.format.expressions import to_text
from dsdbd.inputs.prometheus.read_request import FIELDS, measurements, read_queries, select_statement
from dsdbd.inputs.prometheus.read_response import add_rows, encode_response, encode_result
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.histograms.messages import ReadRequest, ReadResponse, TimeSeries
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.promql.reading.samples import SeriesRuns
from dsdbd.promql.reading.selection import Selection
from dsdbd.query import SeriesRows
from tests.inputs.prometheus.requests import TIME_MS, captured


def query_of(*matchers: tuple[int, str, str], **times: int) -> Selection:
    conditions = [{"type": kind, "name": name.encode(), "value": value.encode()} for kind, name, value in matchers]
    request = ReadRequest(queries=[{"matchers": conditions, **times}])
    ((query, _),) = read_queries(request.SerializeToString())
    return query


def test_prometheus_query_becomes_select() -> None:
    ((query, hints),) = read_queries(captured("prometheus-read.b64"))
    assert hints == ("", 0)
    assert measurements(query, ["other", "node_network_receive_bytes_total"]) == ["node_network_receive_bytes_total"]
    text = to_text(select_statement(query, "d", "p", ["m"]))
    fields = "value::float, __nonfinite__value::float, __stale__::float, __histogram__::float"
    assert text.startswith(f"SELECT {fields} FROM d.p.m WHERE time >= '")
    assert text.endswith("GROUP BY *")


@pytest.mark.parametrize(
    ("matchers", "found"),
    [
        ([(0, "__name__", "b")], ["b"]),
        ([(0, "__name__", "unknown")], ["unknown"]),
        ([(0, "__name__", "b"), (3, "__name__", "b.*")], []),
        ([(1, "__name__", "b")], ["a", "bc"]),
        ([(2, "__name__", "b")], ["b"]),
        ([(2, "__name__", "b.*|x")], ["b", "bc"]),
        ([(3, "__name__", "b")], ["a", "bc"]),
        ([(0, "job", "x")], ["a", "b", "bc"]),
    ],
)
def test_the_name_of_a_metric_is_the_measurement(matchers: list, found: list[str]) -> None:
    assert measurements(query_of(*matchers), ["bc", "a", "b"]) == found


@pytest.mark.parametrize(
    ("matcher", "condition"),
    [
        ((0, "job", "x"), "job::tag = 'x'"),
        ((1, "job", "x"), "job::tag != 'x'"),
        ((2, "job", "x|y"), "(job::tag = 'x' OR job::tag = 'y')"),
        ((3, "job", "x|y"), "job::tag != 'x' AND job::tag != 'y'"),
        ((2, "job", "x.*"), "job::tag =~ /^(?s:x.*)$|\ufdd0/"),
        ((3, "job", "x.*"), "(job::tag !~ /^(?s:x.*)$/ OR job::tag =~ /\ufdd0/)"),
    ],
)
def test_conditions_on_labels(matcher: tuple[int, str, str], condition: str) -> None:
    assert f"AND {condition} GROUP BY" in to_text(select_statement(query_of(matcher), "d", "p", ["m"]))


def test_time_range_covers_whole_milliseconds_and_is_clamped() -> None:
    query = query_of((0, "a", "b"), start_timestamp_ms=5, end_timestamp_ms=6)
    assert query.times_ns() == (5_000_000, 6_999_999)
    query = query_of((0, "a", "b"), start_timestamp_ms=-(2**63), end_timestamp_ms=2**63 - 1)
    assert query.times_ns() == (-(2**63) + 2, 2**63 - 2)


@pytest.mark.parametrize(
    ("matchers", "reason"),
    [
        ([], "expected matcher"),
        ([(4, "a", "b")], "unknown match type 4"),
        ([(2, "a", "(")], r"error parsing regexp: missing closing \): `\(`"),
    ],
)
def test_invalid_queries_are_rejected(matchers: list, reason: str) -> None:
    with pytest.raises(RequestError, match=reason):
        query_of(*matchers)


def response_of(*selected):
    """Return the series in the response for selected rows, which are given as (tags, timestamps, values)."""
    found = FoundSamples()
    for tags, time_ns, values in selected:
        data = [Column(FieldType.INTEGER, np.array(time_ns)), Column(FieldType.FLOAT, np.array(values))]
        data += [Column.missing(FieldType.FLOAT, len(values))] * 3
        add_rows(found, query_of((0, "__name__", "up")), SeriesRows("up", tags, ["time", *FIELDS], data))
    (result,) = ReadResponse.FromString(encode_response([encode_result(SeriesRuns(found.runs).joined())])).results
    return [TimeSeries.FromString(one) for one in result.timeseries]


@pytest.mark.parametrize("first_ms", [TIME_MS, 0, -1, 2**42 - 1])
def test_response_series_are_sorted_by_labels(first_ms: int) -> None:
    times = [first_ms * 1_000_000, (first_ms + 1) * 1_000_000]
    found = response_of(
        ({"job": "b", "gone": ""}, times, [1.0, 0.0]),
        ({"job": "a"}, times[:1], [3.5]),
        ({"job": "a"}, times[1:], [4.5]),
    )
    assert [[(label.name, label.value) for label in one.labels] for one in found] == [
        [(b"__name__", b"up"), (b"job", b"a")],
        [(b"__name__", b"up"), (b"job", b"b")],
    ]
    assert [[(one.timestamp, one.value) for one in series.samples] for series in found] == [
        [(first_ms, 3.5), (first_ms + 1, 4.5)],
        [(first_ms, 1.0), (first_ms + 1, 0.0)],
    ]


def test_last_sample_per_millisecond_is_returned() -> None:
    (series,) = response_of(({}, [1, 2, 1_000_000], [1.0, 2.0, 3.0]))
    assert [one.value for one in series.samples] == [2.0, 3.0]
