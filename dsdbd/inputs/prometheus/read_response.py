"""Encodes remote read responses, which contain the series and samples for each query."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.inputs.prometheus import messages

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping

    import numpy.typing as npt

_NAME = "__name__"
_MS = 1_000_000
_SAMPLE_BYTES = 18
"""The encoded size of a sample: header (2 bytes), value tag (1), value (8), timestamp tag (1), timestamp (6).

Timestamps before 1971 or after 2109 have a different size.
"""
_HEADS, _HEAD_BYTES = [0, 1, 2, 11], np.array([0x12, 0x10, 0x09, 0x10], np.uint8)
_TIME = slice(12, 18)
_SHIFTS = np.arange(6, dtype=np.int64) * 7
_MIN_PLAIN_MS, _END_PLAIN_MS = 1 << 35, 1 << 42
Labels = tuple[tuple[str, str], ...]


class QueryResult:
    """Collects the series that one Prometheus remote read query returns."""

    def __init__(self) -> None:
        self._series: dict[Labels, list[bytes]] = {}

    def add(
        self, measurement: str, tags: Mapping[str, str], time_ns: npt.NDArray[np.int64], values: npt.NDArray[np.float64]
    ) -> int:
        """Append samples, which must be in ascending time order across calls, and return their encoded size."""
        labels = {_NAME: measurement, **{name: value for name, value in tags.items() if value}}
        time_ms = time_ns // _MS
        # Prometheus allows only one sample per millisecond, so keep the last one.
        last = np.append(time_ms[1:] != time_ms[:-1], True)
        encoded = _encode_samples(time_ms[last], values[last])
        self._series.setdefault(tuple(sorted(labels.items())), []).append(encoded)
        return len(encoded)

    def series(self) -> list[bytes]:
        """Return all encoded series, sorted by their labels."""
        return [_labels(labels) + b"".join(self._series[labels]) for labels in sorted(self._series)]


def _labels(labels: Labels) -> bytes:
    pairs = [{"name": name.encode(), "value": value.encode()} for name, value in labels]
    encoded: bytes = messages.TimeSeries(labels=pairs).SerializeToString()
    return encoded


def encode_response(results: Iterable[QueryResult]) -> bytes:
    """Encode the results as an uncompressed ``ReadResponse``."""
    encoded: bytes = messages.ReadResponse(
        results=[{"timeseries": one.series()} for one in results]
    ).SerializeToString()
    return encoded


def _encode_samples(time_ms: npt.NDArray[np.int64], values: npt.NDArray[np.float64]) -> bytes:
    """Encode samples as the repeated ``samples`` field of a ``TimeSeries`` message."""
    if len(time_ms) and not _MIN_PLAIN_MS <= time_ms.min() <= time_ms.max() < _END_PLAIN_MS:
        samples = [{"timestamp": time, "value": value} for time, value in zip(time_ms.tolist(), values, strict=True)]
        others: bytes = messages.TimeSeries(samples=samples).SerializeToString()
        return others
    encoded = np.empty((len(time_ms), _SAMPLE_BYTES), np.uint8)
    encoded[:, _HEADS] = _HEAD_BYTES
    encoded[:, 3:11] = np.ascontiguousarray(values, "<f8").view(np.uint8).reshape(-1, 8)
    encoded[:, _TIME] = (time_ms[:, None] >> _SHIFTS & 0x7F) | 0x80
    encoded[:, -1] &= 0x7F
    return encoded.tobytes()
