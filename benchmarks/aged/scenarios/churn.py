"""Queries and a delete over series that have ended, under a memory limit and during writes of new series."""

from __future__ import annotations

import contextlib
import hashlib
import subprocess
import time
from functools import cached_property, partial
from typing import TYPE_CHECKING

from benchmarks.aged.live_writes import REJECTED, live_writes
from benchmarks.aged.results import Target
from benchmarks.aged.samples import (
    ACTIVE_S,
    DAY_S,
    HOUR_S,
    WEEK_S,
    bulk,
    labels,
    values,
)
from benchmarks.aged.scenario import MIB, Scenario
from benchmarks.aged.servers import PROMETHEUS, DsdbServer

if TYPE_CHECKING:
    from collections.abc import Callable

    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_METRICS, _GENERATIONS, _LIFETIME_S = 10, 10, WEEK_S // 2
_PLACEHOLDER = "####"
_MEMORY, _CHART = "Memory added by the first chart (MiB)", "A year of one series (ms)"
_COUNT, _PROMQL_COUNT = "InfluxQL count() of all metrics (ms)", "PromQL count() of one metric (ms)"
_DROP, _AFTER_DROP = "DROP SERIES of one pod (ms)", "Label values after the drop (ms)"
_NAMESPACES = ["team0", "team1", "team2"]
_LISTS = {
    "Metric names (ms)": ("label/__name__/values", [f"metric_{metric}" for metric in range(_METRICS)]),
    "Label names (ms)": ("labels", ["__name__", "job", "namespace", "pod"]),
    "Label values (ms)": ("label/namespace/values", _NAMESPACES),
}
_YEAR_S = (ACTIVE_S - 365 * DAY_S, ACTIVE_S + HOUR_S)


def _pod_name(pod: int) -> str:
    return f"app-{hashlib.sha256(str(pod).encode()).hexdigest()[:16]}-{_PLACEHOLDER}" if pod else "db-0"


def _time(server: Server, column: Column, row: str, request: Callable[[], object], expected: object) -> None:
    """Time a request, and restart the server if the request has made it exceed the memory limit."""
    column.time(row, request, expected)
    if isinstance(column.cells[row], str) and server.process:
        with contextlib.suppress(subprocess.TimeoutExpired):
            column.cells[row] = f"the server exited with status {server.process.wait(1)}"
            server.start()


class Churn(Scenario):
    """All pods except ``db-0`` are replaced twice a week. The size factor applies to the pods."""

    name = "churn"
    limits_memory = compacts = True
    targets = (
        *map(Target, (_CHART, _COUNT, _PROMQL_COUNT, *_LISTS, _DROP, _AFTER_DROP)),
        Target(REJECTED, at_most=0),
        Target(_MEMORY, "1x", at_most=2),
    )

    @cached_property
    def _series(self) -> list[bytes]:
        return [
            labels(f"metric_{metric}", job=f"app{pod % 50}", namespace=_NAMESPACES[pod % 3], pod=_pod_name(pod))
            for pod in range(self.scaled(10_000, 3))
            for metric in range(_METRICS)
        ]

    def _generation(self, number: int) -> list[bytes]:
        """Return the series of a generation, counting back from the active one."""
        placeholder, suffix = _PLACEHOLDER.encode(), b"%04d" % number
        return [one.replace(placeholder, suffix) for one in self._series]

    def describe(self) -> str:
        """Return the numbers of series."""
        ended = len(self._series) * _GENERATIONS
        return f"{len(self._series):,} series are active, and the history has {ended:,} or {10 * ended:,} series."

    def fill(self, server: Server, age: int) -> None:
        """Write one scrape of each generation, including the active one."""
        count = age * _GENERATIONS
        for scrape in range(count + 1):
            series, start_s = self._generation(count - scrape), ACTIVE_S - count * _LIFETIME_S
            server.write(bulk(series, range(scrape, scrape + 1), start_s, _LIFETIME_S), retry=True)
            if server.name == PROMETHEUS and self.options.size >= 1:
                server.wait_idle()  # Otherwise, its head block grows faster than it is compacted.

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Measure the memory of one chart on the idle server, and then run all requests during writes."""
        count, timed = age * _GENERATIONS, partial(_time, server, column)
        steps_s = range(ACTIVE_S - 52 * WEEK_S + 60, ACTIVE_S, _LIFETIME_S)
        chart = partial(server.chart, 'last_over_time(metric_0{pod="db-0"}[5m])', steps_s)
        expected = values([0], range(count)).tolist()
        server.wait_idle()
        column.cells["Memory after the start (MiB)"] = before_mib = server.reset_peak_memory() / MIB
        timed("First chart (ms)", chart, expected)
        first = column.cells["First chart (ms)"]
        column.cells[_MEMORY] = first if isinstance(first, str) else server.usage().peak_rss_bytes / MIB - before_mib
        with live_writes(server, self._generation(0), column):
            timed(_CHART, chart, expected)
            for row, (route, names) in _LISTS.items():
                timed(row, partial(server.listing, route, *_YEAR_S), names)
            if isinstance(server, DsdbServer):
                timed(_COUNT, partial(server.count, f"/./ WHERE time < {ACTIVE_S}s"), count * len(self._series))
            pods = partial(server.chart, "count(last_over_time(metric_1[5m]))", steps_s)
            timed(_PROMQL_COUNT, pods, [[len(self._series) // _METRICS] * count])
            self._drop(server, column, steps_s)
        column.cells["Peak memory since the last start (MiB)"] = server.usage().peak_rss_bytes / MIB

    def _drop(self, server: Server, column: Column, steps_s: range) -> None:
        timed, pod = partial(_time, server, column), _pod_name(1).replace(_PLACEHOLDER, "0005")
        if isinstance(server, DsdbServer):
            timed(_DROP, partial(server.rows, f"DROP SERIES WHERE pod = '{pod}'"), [])
        else:
            timed(_DROP, partial(server.delete_series, f'{{pod="{pod}"}}'), None)
        timed(_AFTER_DROP, partial(server.listing, "label/namespace/values", *_YEAR_S), _NAMESPACES)
        both = f"{pod}|{_pod_name(1).replace(_PLACEHOLDER, '0004')}"
        chart = partial(server.chart, f'count_over_time(metric_0{{pod=~"{both}"}}[5m])', steps_s)
        timed("Chart of the dropped pod and its successor (ms)", chart, [[1]])
        if isinstance(server, DsdbServer):
            time.sleep(self.scaled(12, 0))  # Background jobs also react to the delete, and must not disturb the writes.
