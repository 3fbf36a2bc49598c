"""Converts the rows that a remote read has selected to samples, and encodes the response."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

from dsdbd.inputs.prometheus import read_histograms
from dsdbd.inputs.prometheus.read_request import BUCKET_FIELDS
from dsdbd.model.histograms import messages
from dsdbd.model.metric_storage import HISTOGRAM, INFINITE_BOUND, NAME_LABEL, NATIVE, VALUE, original_label
from dsdbd.promql.labels import BOUND_LABEL, label_value
from dsdbd.promql.reading.runs import sample_values, separate_markers, with_histograms
from dsdbd.promql.reading.selection import inexact
from dsdbd.promql.reading.series_labels import labels_of

if TYPE_CHECKING:
    from collections.abc import Container, Iterable, Sequence

    import numpy.typing as npt

    from dsdbd.promql.labels import Labels
    from dsdbd.promql.reading.runs import FoundSamples
    from dsdbd.promql.reading.samples import Samples
    from dsdbd.promql.reading.selection import Selection
    from dsdbd.query import SeriesRows

SAMPLE_BYTES = 18
"""The encoded size of a sample: header (2 bytes), value tag (1), value (8), timestamp tag (1), timestamp (6).

Timestamps before 1971 or after 2109 have a different size.
"""
_HEADS, _HEAD_BYTES = [0, 1, 2, 11], np.array([0x12, 0x10, 0x09, 0x10], np.uint8)
_TIME = slice(12, 18)
_SHIFTS = np.arange(6, dtype=np.int64) * 7
_MIN_PLAIN_MS, _END_PLAIN_MS = 1 << 35, 1 << 42


def add_rows(found: FoundSamples, query: Selection, rows: SeriesRows) -> int:
    """Add rows that ``select_statement`` has returned for one series, and return their size in a response."""
    tags = tuple(sorted(pair for pair in (rows.tags or {}).items() if pair[1]))
    labels = labels_of(tags, original_label(rows.name))
    if not all(one.matches(label_value(labels, one.name)) for one in inexact(query.matchers)):
        return 0
    time_ns, columns = rows.data[0].values, dict(zip(BUCKET_FIELDS, rows.data[1:], strict=False))
    values, valid = sample_values(columns, VALUE, len(time_ns))
    packed = None
    if NATIVE in columns and label_value(labels, BOUND_LABEL) == INFINITE_BOUND:
        packed, values, valid = with_histograms(columns[NATIVE], values, valid)
    runs = read_histograms.runs_of(labels, time_ns, values, valid)
    if packed is not None and packed.histograms:
        found.packed += [(one, packed) for one in runs]
    else:
        found.runs += runs
    markers = columns[HISTOGRAM]
    found.histograms += read_histograms.runs_of(labels, time_ns, separate_markers(markers.values), markers.valid)
    return len(time_ns) * SAMPLE_BYTES + (0 if packed is None else len(packed.data))


def _labels(labels: Labels) -> bytes:
    pairs = [{"name": name.encode(), "value": value.encode()} for name, value in labels]
    encoded: bytes = messages.TimeSeries(labels=pairs).SerializeToString()
    return encoded


def encode_result(samples: Samples, texts: Sequence[str] = (), native: Container[str] = ()) -> list[bytes]:
    """Encode the series that one query returns. The histograms of the ``native`` metrics refer to the ``texts``."""
    series = []
    for index, labels in enumerate(samples.labels):
        (time_ms, values), histograms = samples.series(index), b""
        if label_value(labels, NAME_LABEL) in native:
            mask = read_histograms.are_histograms(values)
            histograms = read_histograms.encode(texts, time_ms[mask], values[mask])
            time_ms, values = time_ms[~mask], values[~mask]
        series.append(_labels(labels) + _encode_samples(time_ms, values) + histograms)
    return series


def encode_response(results: Iterable[list[bytes]]) -> bytes:
    """Encode the results of ``encode_result`` as an uncompressed ``ReadResponse``."""
    encoded: bytes = messages.ReadResponse(results=[{"timeseries": one} for one in results]).SerializeToString()
    return encoded


def _encode_samples(time_ms: npt.NDArray[np.int64], values: npt.NDArray[np.float64]) -> bytes:
    """Encode samples as the repeated ``samples`` field of a ``TimeSeries`` message."""
    if len(time_ms) and not _MIN_PLAIN_MS <= time_ms.min() <= time_ms.max() < _END_PLAIN_MS:
        samples = [{"timestamp": time, "value": value} for time, value in zip(time_ms.tolist(), values, strict=True)]
        others: bytes = messages.TimeSeries(samples=samples).SerializeToString()
        return others
    encoded = np.empty((len(time_ms), SAMPLE_BYTES), np.uint8)
    encoded[:, _HEADS] = _HEAD_BYTES
    encoded[:, 3:11] = np.ascontiguousarray(values, "<f8").view(np.uint8).reshape(-1, 8)
    encoded[:, _TIME] = (time_ms[:, None] >> _SHIFTS & 0x7F) | 0x80
    encoded[:, -1] &= 0x7F
    return encoded.tobytes()
