"""Generates repeatable scrapes of counters and native histograms, and their remote write requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np
import pyarrow as pa

from dsdbd.model.histograms import messages

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

START_MS, INTERVAL_MS = 1_797_636_000_000, 15_000
_SCHEMA, _BUCKETS, _METRICS = 3, 48, 10
_COUNTER, _HISTOGRAM = 1, 3


def histogram_labels(count: int) -> list[dict[str, str]]:
    """Return the labels of series of ten metrics, each with ten handlers per instance."""
    return [
        {
            "__name__": f"request_{number // 10 % _METRICS}_duration_seconds",
            "handler": f"/api/v1/route{number % 10}",
            "instance": f"web{number // (10 * _METRICS)}.example.org:8080",
            "job": "api",
        }
        for number in range(count)
    ]


def histogram_scrapes(series: int, scrapes: int, start_ms: int = START_MS) -> Iterator[list[bytes]]:
    """Yield, for each scrape, the encoded ``Histogram`` of every series.

    A series has 48 buckets, and gains between 1 and 1,000 observations per scrape on average.
    """
    random = np.random.default_rng(1)
    firsts = random.integers(-80, -40, series)
    shape = np.exp(-0.5 * np.linspace(-3, 3, _BUCKETS) ** 2)
    rates = np.outer(10 ** random.uniform(0, 3, series), shape / shape.sum())
    middles = 2 ** ((firsts[:, None] + np.arange(_BUCKETS) - 0.5) / 2**_SCHEMA)
    counts = 1 + random.poisson(100 * rates)
    for scrape in range(scrapes):
        counts += random.poisson(rates)
        columns = firsts, counts.sum(axis=1), (counts * middles).sum(axis=1), np.diff(counts, prepend=0)
        yield [
            messages.Histogram(
                count_int=count,
                sum=total,
                schema=_SCHEMA,
                zero_threshold=2.0**-128,
                zero_count_int=0,
                positive_spans=[{"offset": first, "length": _BUCKETS}],
                positive_deltas=deltas,
                timestamp=start_ms + scrape * INTERVAL_MS,
            ).SerializeToString()
            for first, count, total, deltas in zip(*(column.tolist() for column in columns), strict=True)
        ]


def float_scrapes(series: int, scrapes: int) -> Iterator[list[bytes]]:
    """Yield, for each scrape, the encoded ``Sample`` of every series. Every other series is constant."""
    random, values = np.random.default_rng(1), np.arange(series, dtype="<f8")
    for scrape in range(scrapes):
        values[1::2] += random.integers(5_000, size=series // 2)
        time = messages.Sample(timestamp=START_MS + scrape * INTERVAL_MS).SerializeToString()
        yield [b"\x09" + value + time for value in values.view("V8").tolist()]


def request_bodies(
    labels: Sequence[Mapping[str, str]],
    scrapes: Iterable[Sequence[bytes]],
    version: int = 1,
    size: int = 500,
    *,
    are_floats: bool = False,
) -> Iterator[list[bytes]]:
    """Yield, for each scrape, the compressed bodies of requests with ``size`` series."""
    kind, number = (_COUNTER, 2) if are_floats else (_HISTOGRAM, 4 if version == 1 else 3)
    layouts = {start: _layout(labels[start : start + size], version, kind) for start in range(0, len(labels), size)}
    for samples in scrapes:
        bodies = []
        for start, (symbols, heads) in layouts.items():
            series = [
                head + _field(number, one) for head, one in zip(heads, samples[start : start + size], strict=True)
            ]
            if version == 1:
                request = messages.WriteRequest(timeseries=series)
            else:
                request = messages.EncodedRequest2(symbols=symbols, timeseries=series)
            bodies.append(pa.compress(request.SerializeToString(), "snappy", asbytes=True))
        yield bodies


def http_request(path: str, version: int, body: bytes) -> bytes:
    """Return the HTTP request for a compressed body."""
    kind = "application/x-protobuf" + (";proto=io.prometheus.write.v2.Request" if version == 2 else "")
    headers = f"Host: localhost\r\nContent-Encoding: snappy\r\nContent-Type: {kind}\r\nContent-Length: {len(body)}"
    return f"POST {path} HTTP/1.1\r\n{headers}\r\n\r\n".encode() + body


def _field(number: int, data: bytes) -> bytes:
    size = len(data)
    return bytes((number << 3 | 2, size) if size < 128 else (number << 3 | 2, size & 127 | 128, size >> 7)) + data


def _layout(all_labels: Sequence[Mapping[str, str]], version: int, kind: int) -> tuple[list[bytes], list[bytes]]:
    """Return the symbols of a request, and each encoded series without its samples."""
    symbols, heads = {b"": 0}, []
    for labels in all_labels:
        pairs = [(name.encode(), value.encode()) for name, value in sorted(labels.items())]
        if version == 1:
            series = messages.TimeSeries(labels=[{"name": name, "value": value} for name, value in pairs])
        else:
            places = [symbols.setdefault(text, len(symbols)) for pair in pairs for text in pair]
            text = f"The total of {labels['__name__']} since the process started.".encode()
            metadata = messages.Metadata2(type=kind, help_ref=symbols.setdefault(text, len(symbols)))
            series = messages.TimeSeries2(labels_refs=places, metadata=metadata.SerializeToString())
        heads.append(series.SerializeToString())
    return list(symbols), heads
