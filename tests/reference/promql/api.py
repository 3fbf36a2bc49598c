"""A client for remote write and the Prometheus query API, which works with both DSDB and Prometheus."""

from __future__ import annotations

import heapq
import math
import struct
import urllib.parse
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

import pyarrow as pa

from dsdbd.model.histograms import messages
from tests.inputs.prometheus.requests import request_1, series
from tests.live.daemons import Answer, request
from tests.reference.promql.histograms import Histogram, result_numbers

Labels = tuple[tuple[str, str], ...]
"""The sorted names and values of a series' labels."""
Samples = list[tuple[int, float]]
"""Pairs of a timestamp in milliseconds and a value, which may be a ``Histogram`` or its numbers."""
STALE: float = struct.unpack("<d", struct.pack("<Q", 0x7FF0000000000002))[0]
"""The stale marker. It is a NaN, so test for it with ``is``."""
_WRITE_HEADERS = {"Content-Encoding": "snappy", "Content-Type": "application/x-protobuf"}
_FORM_HEADERS = {"Content-Type": "application/x-www-form-urlencoded"}


def labels_of(labels: Mapping[str, str]) -> Labels:
    return tuple(sorted(labels.items()))


def format_labels(labels: Labels) -> str:
    return "{" + ", ".join(f"{name}={value!r}" for name, value in labels) + "}"


def seconds(time_ms: int) -> str:
    return f"{time_ms / 1000:.3f}"


@dataclass(frozen=True)
class Result:
    """A query response. A scalar is represented as one series without labels.

    ``kind`` is the result type of the API, or "error". ``text`` is the error message or the string result.
    """

    kind: str
    series: list[tuple[Labels, Samples]] = field(default_factory=list)
    text: str = ""
    status: int = 200
    warnings: Sequence[str] = ()
    infos: Sequence[str] = ()

    @property
    def is_rejected(self) -> bool:
        """Whether the query is invalid (400) or cannot be evaluated (422). Other errors are server failures."""
        return self.status in (400, 422)


def parse_result(answer: Answer) -> Result:
    """Decode a query response."""
    try:
        document = answer.json
    except ValueError:
        return Result("error", text=repr(answer.body[:300]), status=answer.status)
    if answer.status != 200 or document["status"] != "success":
        return Result("error", text=document["error"], status=answer.status)
    kind, result = document["data"]["resultType"], document["data"]["result"]
    annotations = {"warnings": document.get("warnings", ()), "infos": document.get("infos", ())}
    if kind == "string":
        return Result(kind, text=result[1], **annotations)
    if kind == "scalar":
        result = [{"metric": {}, "value": result}]
    found = []
    for one in result:
        samples = []
        for key, convert in (("value", float), ("histogram", result_numbers)):
            pairs = one.get(f"{key}s", ()) if kind == "matrix" else [one[key]] if key in one else ()
            own = [(round(time * 1000), convert(value)) for time, value in pairs]
            samples = list(heapq.merge(samples, own, key=lambda sample: sample[0]))
        found.append((labels_of(one["metric"]), samples))
    return Result(kind, found, **annotations)


def _agree(expected, actual, is_close) -> bool:
    expected = expected.numbers() if isinstance(expected, Histogram) else expected
    left, right = (one if isinstance(one, tuple) else (one,) for one in (expected, actual))
    return len(left) == len(right) and all(
        a == b or (math.isnan(a) and math.isnan(b)) or is_close(a, b) for a, b in zip(left, right, strict=True)
    )


def _encoded(labels: Labels, samples: Samples) -> bytes:
    floats = [sample for sample in samples if not isinstance(sample[1], Histogram)]
    histograms = [value.message(time_ms) for time_ms, value in samples if isinstance(value, Histogram)]
    return series(dict(labels), *floats) + messages.TimeSeries(histograms=histograms).SerializeToString()


def series_difference(
    expected: Sequence[tuple[Labels, Samples]],
    actual: Sequence[tuple[Labels, Samples]],
    is_close: Callable[[float, float], bool],
) -> str | None:
    """Describe the first difference between two lists of series, or return None. The series order is ignored."""
    wanted, found = dict(expected), dict(actual)
    if len(found) != len(actual):
        return "the result contains a label set twice"
    for what, extra, source in (
        ("missing", wanted.keys() - found.keys(), wanted),
        ("unexpected", found.keys() - wanted.keys(), found),
    ):
        if extra:
            first = min(extra)
            others = f"; returned {format_labels(actual[0][0])}" if actual and what == "missing" else ""
            return f"{len(extra)} {what} series, such as {format_labels(first)} {source[first][:3]}{others}"
    for labels, samples in expected:
        values, returned = dict(samples), dict(found[labels])
        if [time for time, _ in found[labels]] != sorted(returned):
            return f"{format_labels(labels)}: the timestamps are not strictly ascending"
        for time in sorted(values.keys() | returned.keys()):
            a, b = values.get(time), returned.get(time)
            if a is None or b is None or not _agree(a, b, is_close):
                return f"{format_labels(labels)} at {seconds(time)}: expected {a}, got {b}"
    return None


@dataclass(frozen=True)
class Api:
    """One database. ``url`` is the data source URL, which is followed by ``/api/v1``."""

    url: str
    write_url: str

    @property
    def database(self) -> str:
        return self.url.rpartition("/")[2]

    def write(self, data: Iterable[tuple[Labels, Samples]]) -> None:
        """Store samples with one remote write request, which must succeed."""
        self.write_encoded(*(_encoded(labels, samples) for labels, samples in data if samples))

    def write_encoded(self, *all_series: bytes) -> None:
        body = request_1(*all_series)
        answer = request("POST", self.write_url, pa.compress(body, codec="snappy", asbytes=True), _WRITE_HEADERS, 60)
        assert answer.status == 204, f"remote write failed: {answer.status} {answer.body[:500]!r}"

    def get(self, route: str, **params: Any) -> Answer:
        return request("GET", f"{self.url}/api/v1/{route}?{urllib.parse.urlencode(params, doseq=True)}", timeout_s=60)

    def post(self, route: str, **params: Any) -> Answer:
        body = urllib.parse.urlencode(params, doseq=True).encode()
        return request("POST", f"{self.url}/api/v1/{route}", body, _FORM_HEADERS, 60)

    def instant(self, query: str, time_ms: int) -> Result:
        return parse_result(self.post("query", query=query, time=seconds(time_ms)))

    def range(self, query: str, start_ms: int, end_ms: int, step_ms: int) -> Result:
        times = {"start": seconds(start_ms), "end": seconds(end_ms), "step": f"{step_ms}ms"}
        return parse_result(self.post("query_range", query=query, **times))
