"""Sends a batch of metrics to the cluster as remote write 1.0, which every release accepts."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np
import pyarrow as pa

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.importing.metrics.batches import SAMPLE_BYTES, MetricPoints
from dsdb_cli.importing.metrics.wire import nested
from dsdb_cli.importing.writes import TOO_LARGE, RefusedLine, WriteResult, error_text
from dsdb_cli.server.causes import Cause, has_cause, line_reason, rejected_count
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry

_TYPES = {"counter": 1, "gauge": 2, "histogram": 3, "gaugehistogram": 4, "summary": 5, "info": 6, "stateset": 7}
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
    parts, at = [], 0
    for series in points.series:
        fields = [nested(1, nested(1, name) + nested(2, value)) for name, value in series.labels]
        fields += [nested(4, one) for one in series.histograms] or [rows[at : at + len(series.time_ms)].tobytes()]
        parts.append(nested(1, b"".join(fields)))
        at += len(series.time_ms)
    for one in points.descriptions:
        texts = nested(2, one.name.encode()) + nested(4, one.help.encode()) + nested(5, one.unit.encode())
        parts.append(nested(3, bytes([0x08, _TYPES.get(one.type, 0)]) + texts))
    return b"".join(parts)
