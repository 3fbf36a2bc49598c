"""A PromQL function over a window of 30 days, under a memory limit."""

from __future__ import annotations

import math
from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target, expect
from benchmarks.aged.samples import (
    ACTIVE_S,
    DAY_S,
    HOUR_S,
    bulk,
    pod_series,
    values,
)
from benchmarks.aged.scenario import MIB, Scenario
from benchmarks.scale.meters import CpuMeter

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_DAYS, _INTERVAL_S = 3, 15
_INCREASE = "sum(increase(x[30d])) (ms)"


class Window(Scenario):
    """Counters that fill a tenth of the window or all of it. The size factor applies to the series."""

    name = "window"
    limits_memory = compacts = True
    targets = (Target(_INCREASE, "VictoriaMetrics", at_most=1.5), Target(_INCREASE, "1x", at_most=11))

    @property
    def _pods(self) -> int:
        return self.scaled(2_000)

    def describe(self) -> str:
        """Return the numbers of series and days."""
        return f"{self._pods:,} series have a sample every {_INTERVAL_S} s for {_DAYS} or {10 * _DAYS} days."

    def fill(self, server: Server, age: int) -> None:
        """Write the counters."""
        span_s = age * _DAYS * DAY_S
        scrapes = range(span_s // _INTERVAL_S)
        server.write(bulk(pod_series(1, self._pods), scrapes, ACTIVE_S - span_s, _INTERVAL_S), retry=True)

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Run each query once. The servers extrapolate differently, so the increase may differ by two scrapes."""
        scrapes = age * _DAYS * DAY_S // _INTERVAL_S
        first, last = values(range(self._pods), [0, scrapes - 1]).sum(axis=0)
        server.wait_idle()
        with column.attempt(_INCREASE):
            meter = CpuMeter([server.pid])
            found = sum(server.instant("sum(increase(metric_0[30d]))", ACTIVE_S - 1))
            elapsed_s, (cpu_s,) = meter.read()
            if not math.isclose(found, last - first, rel_tol=2 / scrapes):
                expect(found, last - first)
            column.cells |= {_INCREASE: elapsed_s * 1000, "CPU per sample (ns)": cpu_s / scrapes / self._pods * 1e9}
        steps_s = range(ACTIVE_S - scrapes * _INTERVAL_S + HOUR_S, ACTIVE_S, HOUR_S)
        for row, pod in (("Chart of one series (ms)", 0), ("Chart of another series (ms)", self._pods - 1)):
            chart = partial(server.chart, f'last_over_time(metric_0{{pod="p{pod}"}}[5m])', steps_s)
            per_hour = HOUR_S // _INTERVAL_S
            column.time(row, chart, values([pod], range(per_hour, scrapes, per_hour)).tolist())
        column.cells["Peak memory (MiB)"] = server.usage().peak_rss_bytes / MIB
