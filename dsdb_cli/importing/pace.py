"""Keeps an import to a number of points a second."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator
from dataclasses import replace

from dsdb_cli.importing.lines import each_line
from dsdb_cli.importing.source import Points


class Pace:
    """Lets ``points_per_second`` through, evenly; 0 is no limit."""

    def __init__(
        self,
        points_per_second: int,
        clock_s: Callable[[], float] = time.monotonic,
        sleep: Callable[[float], object] = time.sleep,
    ) -> None:
        self._rate = points_per_second
        self._clock_s = clock_s
        self._sleep = sleep
        self._due_s = clock_s()

    def pieces(self, points: Points) -> Iterator[Points]:
        """The batch, or parts of it for at most a second each, every one when its time has come."""
        if self._rate <= 0:
            yield points
            return
        for piece in _parts(points, self._rate) if points.count > self._rate else (points,):
            now_s = self._clock_s()
            if self._due_s > now_s:
                self._sleep(self._due_s - now_s)
            # Time that was lost is not made up for: the limit is there to spare the servers.
            self._due_s = max(self._due_s, now_s) + piece.count / self._rate
            yield piece


def _parts(points: Points, size: int) -> Iterator[Points]:
    """Parts of ``size`` points. Only the last one has the position behind the batch."""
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
