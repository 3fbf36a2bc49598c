"""The write amplification of one large shard, and its queries under a memory limit."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target
from benchmarks.aged.samples import (
    ACTIVE_S,
    HOUR_S,
    WEEK_S,
    bulk,
    pod_series,
    values,
)
from benchmarks.aged.scenario import BUILD_LIMIT_S, MIB, Scenario
from benchmarks.aged.servers import DsdbServer
from benchmarks.scale.meters import CpuMeter

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_SCRAPES, _INTERVAL_S = 5_000, 10
_START_S = ACTIVE_S - WEEK_S


class LargeShard(Scenario):
    """One metric in one weekly shard. The size factor applies to the series."""

    name = "large-shard"
    limits_memory = compacts = True
    targets = (Target("All series, last hour (ms)", "VictoriaMetrics", at_most=2),)

    @property
    def _pods(self) -> int:
        return self.scaled(10_000)

    def describe(self) -> str:
        """Return the numbers of values and series."""
        count = self._pods * _SCRAPES
        return f"One shard holds {count:,} or {10 * count:,} values of {self._pods:,} series."

    def fill(self, server: Server, age: int) -> dict[str, float]:
        """Write the samples, and return the cost of storing them."""
        count, meter = self._pods * age * _SCRAPES, CpuMeter([server.pid])
        server.write(bulk(pod_series(1, self._pods), range(age * _SCRAPES), _START_S, _INTERVAL_S), retry=True)
        server.wait_idle(BUILD_LIMIT_S)
        results = {
            "Build: CPU per value (ns)": meter.read()[1][0] / count * 1e9,
            "Build: disk writes per value, with the WAL (bytes)": server.io_bytes("write_bytes") / count,
            "Build: peak memory (MiB)": server.usage().peak_rss_bytes / MIB,
        }
        if isinstance(server, DsdbServer):
            merged_bytes = server.daemon.metric("dsdb_storage_merged_bytes_total")
            results["Build: uncompressed data compacted per value (bytes)"] = merged_bytes / count
        return results

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Read the last hour, whose cost should not grow, and then the whole shard."""
        scrapes = range(age * _SCRAPES)
        end_s, hour = _START_S + len(scrapes) * _INTERVAL_S - 1, scrapes[-HOUR_S // _INTERVAL_S :]
        server.wait_idle()
        for what, selector, expected in (
            ("One series, last hour", '{pod="p0"}[1h]', values([0], hour)),
            ("All series, last hour", "[1h]", values(range(self._pods), hour)),
            ("One series, whole shard", '{pod="p0"}[7d]', values([0], scrapes)),
        ):
            query = partial(server.instant, f"sum(sum_over_time(metric_0{selector}))", end_s)
            column.time(f"{what}, first request (ms)", query, [expected.sum()])
            column.time(f"{what} (ms)", query, [expected.sum()], 5)
        middle = scrapes[len(scrapes) // 2 :][: len(hour)]
        query = partial(server.instant, "sum(sum_over_time(metric_0[1h]))", _START_S + middle.stop * _INTERVAL_S - 1)
        column.time("All series, an earlier hour (ms)", query, [values(range(self._pods), middle).sum()], 5)
        if isinstance(server, DsdbServer):
            column.time("InfluxQL count() of the whole shard (ms)", server.count, self._pods * len(scrapes))
        column.cells["Peak memory (MiB)"] = server.usage().peak_rss_bytes / MIB
