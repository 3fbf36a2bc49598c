"""Queries after many deletes, each of which removes a few samples of one series."""

from __future__ import annotations

import time
from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.samples import (
    ACTIVE_S,
    HOUR_S,
    bulk,
    pod_series,
)
from benchmarks.aged.scenario import Scenario
from benchmarks.aged.servers import DSDB, PROMETHEUS, DsdbServer

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_SCRAPES, _DELETED, _INTERVAL_S = 20, 5, 15


class Deletes(Scenario):
    """VictoriaMetrics cannot delete a time range. The size factor applies to the series and the deletes."""

    name = "deletes"
    systems = (DSDB, PROMETHEUS)

    @property
    def _deletes(self) -> int:
        return self.scaled(100)

    @property
    def _pods(self) -> int:
        return 20 * self._deletes

    def describe(self) -> str:
        """Return the numbers of deletes and series."""
        return f"{self._deletes:,} or {10 * self._deletes:,} of {self._pods:,} series lose {_DELETED} samples each."

    def fill(self, server: Server, age: int) -> None:  # noqa: ARG002
        """Write the samples. The deletes are not kept, because their tombstones would expire."""
        server.write(bulk(pod_series(1, self._pods), range(_SCRAPES), ACTIVE_S, _INTERVAL_S), retry=True)

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Run the deletes, and count the remaining samples."""
        deletes, end_s, began_s = age * self._deletes, ACTIVE_S + _DELETED * _INTERVAL_S - 1, time.perf_counter()
        for pod in range(1, deletes + 1):
            if isinstance(server, DsdbServer):
                server.rows(f"DELETE FROM metric_0 WHERE pod = 'p{pod}' AND time <= {end_s}s")
            else:
                server.delete_series(f'metric_0{{pod="p{pod}"}}', end=end_s)
        column.cells["One delete (ms)"] = (time.perf_counter() - began_s) / deletes * 1000
        for what, matcher, count in (
            ("an untouched series", 'pod="p0"', _SCRAPES),
            ("an affected series", 'pod="p1"', _SCRAPES - _DELETED),
            ("all series", "", self._pods * _SCRAPES - deletes * _DELETED),
        ):
            query = partial(server.instant, f"sum(count_over_time(metric_0{{{matcher}}}[2h]))", ACTIVE_S + HOUR_S)
            column.time(f"Count of {what}, first request (ms)", query, [count])
            column.time(f"Count of {what} (ms)", query, [count], 25)
