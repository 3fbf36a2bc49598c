"""The first chart of one metric after a restart, in shards that hold many other metrics."""

from __future__ import annotations

import statistics
from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target, expect, time_ms
from benchmarks.aged.samples import (
    ACTIVE_S,
    HOUR_S,
    bulk,
    pod_series,
    values,
)
from benchmarks.aged.scenario import Scenario

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_METRICS, _PODS, _INTERVAL_S = 10, 50, 300
_FIRST = "First chart (ms)"


class Chart(Scenario):
    """Each metric has over 100,000 samples in a full week. The size factor applies to the time range."""

    name = "chart"
    compacts = True
    targets = (Target(_FIRST, "1x", at_most=2),)

    @property
    def _hours(self) -> int:
        return self.scaled(8 * 7 * 24, 2)

    def describe(self) -> str:
        """Return the numbers of metrics and hours."""
        return f"{_METRICS} or {10 * _METRICS} metrics with {_PODS} series each cover {self._hours:,} hours."

    def fill(self, server: Server, age: int) -> None:
        """Write all metrics, up to the first scrape of the active shard."""
        span_s = self._hours * HOUR_S
        scrapes = range(span_s // _INTERVAL_S + 1)
        server.write(bulk(pod_series(age * _METRICS, _PODS), scrapes, ACTIVE_S - span_s, _INTERVAL_S), retry=True)

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Request the chart as soon as the server is ready, and take the median of several restarts."""
        span_s = self._hours * HOUR_S
        steps_s = range(ACTIVE_S - span_s + 60, ACTIVE_S, HOUR_S)
        chart = partial(server.chart, 'last_over_time(metric_0{pod="p0"}[5m])', steps_s)
        expected = values([0], range(0, span_s // _INTERVAL_S, HOUR_S // _INTERVAL_S)).tolist()
        with column.attempt(_FIRST):
            taken_ms = [time_ms(chart, expected)]
            for _ in range(self.scaled(4, 0)):
                server.stop()
                server.start()
                taken_ms.append(time_ms(chart, expected))
            column.cells[_FIRST] = statistics.median(taken_ms)
        column.time("Repeated chart (ms)", chart, expected, 9)
        expect(len(server.listing("label/__name__/values", steps_s[0], ACTIVE_S)), age * _METRICS)
