"""Lists of metric names and labels during writes, for the active hour and for the whole history."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.live_writes import PAUSE_S, live_writes
from benchmarks.aged.results import Target, time_ms
from benchmarks.aged.samples import (
    ACTIVE_S,
    HOUR_S,
    WEEK_S,
    bulk,
    pod_series,
)
from benchmarks.aged.scenario import Scenario

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_PODS, _WEEKS = 10, 5
_LISTS = ("Metric names", "Label names", "Label values")
_RANGES = ("active hour", "whole history")


class Lists(Scenario):
    """Many metrics with few series each. The size factor applies to the metrics."""

    name = "lists"
    targets = tuple(Target(f"{what}, {when} (ms)", "VictoriaMetrics", at_most=2) for when in _RANGES for what in _LISTS)

    @property
    def _metrics(self) -> int:
        return self.scaled(2_000)

    def describe(self) -> str:
        """Return the numbers of metrics and weeks."""
        return f"{self._metrics:,} metrics with {_PODS} series each have {_WEEKS} or {10 * _WEEKS} weeks of history."

    def fill(self, server: Server, age: int) -> None:
        """Write one scrape per week, the last of which is in the active shard."""
        weeks = age * _WEEKS
        series = pod_series(self._metrics, _PODS)
        server.write(bulk(series, range(weeks + 1), ACTIVE_S - weeks * WEEK_S, WEEK_S), retry=True)

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Request each list repeatedly, with pauses in which new series arrive."""
        names = sorted(f"metric_{metric}" for metric in range(self._metrics))
        lists = (
            (_LISTS[0], "label/__name__/values", "", names),
            (_LISTS[1], "labels", "", ["__name__", "job", "namespace", "pod"]),
            (_LISTS[2], "label/job/values", "", [f"app{job}" for job in range(5)]),
            ("Label values of one job", "label/pod/values", '{job="app1"}', ["p1", "p6"]),
        )
        with live_writes(server, pod_series(self._metrics, _PODS), column):
            for when, start_s in zip(_RANGES, (ACTIVE_S, ACTIVE_S - age * _WEEKS * WEEK_S), strict=True):
                for what, route, match, expected in lists:
                    request = partial(server.listing, route, start_s, ACTIVE_S + HOUR_S, match)
                    row = f"{what}, {when} (ms)"
                    with column.attempt(row):
                        column.cells[f"{what}, {when}, first request (ms)"] = time_ms(request, expected)
                        column.time(row, request, expected, self.scaled(11, 3), PAUSE_S)
