"""Helpers that build and parse Prometheus request bodies."""

from __future__ import annotations

import struct
from collections.abc import Mapping, Sequence
from operator import itemgetter
from pathlib import Path
from typing import Any

from dsdbd.http.server.request_body import decompress_snappy
from dsdbd.inputs.prometheus.samples import RemoteWrite
from dsdbd.inputs.prometheus.write_request import RemoteWriteReader
from dsdbd.model.histograms.messages import Request2, TimeSeries, WriteRequest
from dsdbd.model.series import parse_key
from tests.helpers.captures import read_capture

DATA = Path(__file__).parent / "data"
TIME_MS = 1_797_636_127_058
STALE_NAN: float = struct.unpack(">d", bytes.fromhex("7ff0000000000002"))[0]
Labels = Mapping[str, str]


def captured(name: str) -> bytes:
    """Return a recorded request body, decompressed."""
    return decompress_snappy(read_capture(DATA / name), 1 << 20)


def series(labels: Labels, *samples: tuple[int, float], histograms: Sequence[Mapping[str, Any]] = ()) -> bytes:
    """Encode a series whose samples are (timestamp in milliseconds, value) pairs."""
    pairs = [{"name": name.encode(), "value": value.encode()} for name, value in labels.items()]
    plain = [{"timestamp": time, "value": value} for time, value in samples]
    return TimeSeries(labels=pairs, samples=plain, histograms=histograms).SerializeToString()


def request_1(*all_series: bytes) -> bytes:
    return WriteRequest(timeseries=all_series).SerializeToString()


def request_2(*all_series: bytes) -> bytes:
    """Encode the series as a Remote Write 2.0 request."""
    symbols = {b"": 0}
    written = []
    for encoded in all_series:
        one = TimeSeries.FromString(encoded)
        texts = [text for label in one.labels for text in (label.name, label.value)]
        refs = [symbols.setdefault(text, len(symbols)) for text in texts]
        written.append({"labels_refs": refs, "samples": one.samples, "histograms": one.histograms})
    return Request2(symbols=symbols, timeseries=written).SerializeToString()


def read(version: int, *all_series: bytes, reader: RemoteWriteReader | None = None) -> RemoteWrite:
    """Encode the series in the given protocol version, and return the parsed request."""
    reader = reader or RemoteWriteReader()
    return reader.read((request_1 if version == 1 else request_2)(*all_series), version)


def rows(parsed: RemoteWrite) -> list[tuple[str, int, float]]:
    """Return each value's series, millisecond timestamp and value, stably sorted by series and timestamp.

    For a marker field, the series is followed by a space and the field name.
    """
    found = []
    for points in parsed.points:
        for field, column in points.fields.items():
            values = column.to_arrow().to_pylist()
            for place, time, value in zip(points.series_index.tolist(), points.time_ns.tolist(), values, strict=True):
                assert parse_key(points.series[place]).measurement == points.measurement
                if value is not None:
                    name = points.series[place].decode() + ("" if field == "value" else f" {field}")
                    found.append((name, time // 1_000_000, value))
    return sorted(found, key=itemgetter(0, 1))
