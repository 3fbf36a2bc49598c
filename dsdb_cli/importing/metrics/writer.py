"""Sends a batch of metrics to the cluster as remote write 1.0, which every release accepts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np
import pyarrow as pa

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.importing.metrics.batches import SAMPLE_BYTES, MetricPoints
from dsdb_cli.importing.writes import TOO_LARGE, RefusedLine, WriteResult, error_text
from dsdb_cli.server.causes import Cause, has_cause, line_reason, rejected_count
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdbd.model.histograms import messages
from dsdbd.model.metric_description import METRIC_TYPES

_SHIFTS = np.arange(10, dtype=np.uint64) * np.uint64(7)


def write_metrics(
    client: Client, points: MetricPoints, consistency: str, on_retry: Callable[[ShellError], object]
) -> WriteResult:
    """Write a batch, with retries. Raises RequestRejected if the server rejects the request as a whole."""
    body = pa.compress(encode(points), codec="snappy", asbytes=True)
    try:
        partial = retry(
            lambda: client.remote_write(body, points.database, points.retention_policy, consistency), on_retry
        )
    except RequestRejected as rejection:
        if rejection.status == 400 and has_cause(error_text(rejection), Cause.REJECTED_LINES):
            # Earlier releases do not always send the number of stored samples.
            return _partly_stored(points, max(0, points.count - rejected_count(error_text(rejection))), rejection)
        if rejection.status != TOO_LARGE or points.count + len(points.descriptions) < 2:
            raise
        first, second = (write_metrics(client, half, consistency, on_retry) for half in _halves(points))
        return WriteResult(first.stored + second.stored, first.refused + second.refused, first.lines + second.lines)
    return WriteResult(points.count) if partial is None else _partly_stored(points, *partial)


def _partly_stored(points: MetricPoints, stored: int, error: RequestRejected) -> WriteResult:
    cause = line_reason(error_text(error).partition("\n")[0])
    return WriteResult(stored, points.count - stored, [RefusedLine(0, "rejected", b"", cause)])


def _halves(points: MetricPoints) -> list[MetricPoints]:
    if points.descriptions:
        return [replace(points, descriptions=points.descriptions[start::2]) for start in (0, 1)]
    return list(points.parts((points.count + 1) // 2))


def encode(points: MetricPoints) -> bytes:
    """Encode a batch as an uncompressed ``prometheus.WriteRequest``."""
    time_ms, values = points.arrays()
    # Every timestamp is padded to the longest varint, so that all samples have the same layout.
    rows = np.empty((points.count, SAMPLE_BYTES), np.uint8)
    rows[:, [0, 1, 2, 11]] = 0x12, SAMPLE_BYTES - 2, 0x09, 0x10
    rows[:, 3:11] = values.astype("<f8").view(np.uint8).reshape(-1, 8)
    rows[:, 12:] = (time_ms.view(np.uint64)[:, None] >> _SHIFTS).astype(np.uint8) | 0x80
    rows[:, -1] &= 0x7F
    request, at = messages.WriteRequest(), 0
    for series, _ in points.series:
        message = messages.TimeSeries(histograms=map(messages.Histogram.FromString, series.histograms))
        for name, value in series.labels:
            message.labels.add(name=name, value=value)
        samples = b"" if series.histograms else rows[at : at + len(series.time_ms)].tobytes()
        request.timeseries.append(message.SerializeToString() + samples)
        at += len(series.time_ms)
    for one in points.descriptions:
        kind = METRIC_TYPES.index(one.type) if one.type in METRIC_TYPES else 0
        texts = {"metric_family_name": one.name.encode(), "help": one.help.encode(), "unit": one.unit.encode()}
        request.metadata.append(messages.MetricMetadata(type=kind, **texts).SerializeToString())
    return bytes(request.SerializeToString())
