"""Limits the rate of an import, in points per second."""

from __future__ import annotations

import time
from collections.abc import Iterator
from dataclasses import replace

from dsdb_cli.importing.lines import each_line
from dsdb_cli.importing.metrics.batches import MetricPoints
from dsdb_cli.importing.source import Points


class RateLimiter:
    """A rate limiter that releases ``points_per_second`` points at an even pace. A rate of 0 means no limit."""

    def __init__(self, points_per_second: int) -> None:
        self._rate = points_per_second
        self._due_s = time.monotonic()

    def pieces(self, points: Points) -> Iterator[Points]:
        """Yield a batch in parts of at most one second's worth of points, sleeping until each part is due."""
        if self._rate <= 0:
            yield points
            return
        for part in _parts(points, self._rate) if points.count > self._rate else (points,):
            now_s = time.monotonic()
            if self._due_s > now_s:
                time.sleep(self._due_s - now_s)
            # Do not catch up after a delay, because the purpose of the limit is to protect the servers.
            self._due_s = max(self._due_s, now_s) + part.count / self._rate
            yield part


def _parts(points: Points, size: int) -> Iterator[Points]:
    """Split a batch into parts of ``size`` points. Only the last part carries the resume position."""
    if isinstance(points, MetricPoints):
        yield from points.parts(size)
        return
    start = count = newlines = 0
    first_line = points.line
    points = replace(points, parsed=None)
    for line in each_line(points.body):
        is_point = bool(line.text) and not line.text.startswith(b"#")
        if is_point and count == size:
            yield replace(points, body=points.body[start : line.start], count=count, position="", line=first_line)
            if points.row_numbers is not None:
                points = replace(points, row_numbers=points.row_numbers[size:])
            first_line, start, count, newlines = first_line + newlines if points.line else 0, line.start, 0, 0
        count += is_point
        newlines += line.newlines
    yield replace(points, body=points.body[start:], count=count, line=first_line)
