"""The idle cost and the cost of a new field on a server with years of daily shards."""

from __future__ import annotations

import contextlib
import itertools
import time
from functools import partial
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target
from benchmarks.aged.samples import (
    ACTIVE_S,
    DAY_S,
    Template,
    bulk,
    labels,
    pod_series,
)
from benchmarks.aged.scenario import INCOMPLETE, MIB, Scenario
from benchmarks.aged.servers import PROMETHEUS, DsdbServer
from benchmarks.scale.meters import CpuMeter

if TYPE_CHECKING:
    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_PODS, _SCRAPES = 50, 100
SHARD_VALUES = _PODS * _SCRAPES
_IDLE, _FIELD = "Idle CPU (% of a core)", "Write with a new field (ms)"


class DailyShards(Scenario):
    """A history of daily shards. The size factor applies to the shards."""

    replicas = 1

    def days(self, age: int) -> int:
        """Return the number of shards."""
        return age * self.scaled(200)

    def describe(self) -> str:
        """Return the numbers of shards and values."""
        return f"{self.days(1):,} or {self.days(10):,} daily shards hold {SHARD_VALUES:,} values each."

    def create_database(self, server: Server) -> None:
        """Create a database with daily shards."""
        if isinstance(server, DsdbServer):
            server.rows(f"CREATE DATABASE {server.database} WITH REPLICATION {self.replicas} SHARD DURATION 1d")

    def fill(self, server: Server, age: int) -> None:
        """Write one request per day."""
        request = Template(pod_series(1, _PODS), range(_PODS), _SCRAPES)
        starts_s = range(ACTIVE_S - self.days(age) * DAY_S, ACTIVE_S, DAY_S)
        server.write((request.body(range(_SCRAPES), start_s, 60) for start_s in starts_s), retry=True)


class Shards(DailyShards):
    """A single node that stores its statistics, as it does by default."""

    name = "shards"
    targets = (Target(_IDLE, "1x", at_most=1.5), Target(_FIELD, "1x", at_most=1.5))

    def configure(self, server: DsdbServer) -> None:
        """Enable the monitor."""
        server.daemon.monitored = True

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Write new fields, which are new metrics for Prometheus, and then read the whole history."""
        numbers = itertools.count()

        def write_field() -> None:
            field = f"f{next(numbers)}"
            if server.name == PROMETHEUS:
                server.write(bulk([labels(f"meter_{field}")], range(1), ACTIVE_S, 1))
            else:
                server.post("/write", f"meter {field}=1 {ACTIVE_S}".encode(), db=server.database, precision="s")

        write_field()
        column.time(_FIELD, write_field, None, self.scaled(51, 9), 0.01)
        query = partial(server.instant, f'count_over_time(metric_0{{pod="p0"}}[{self.days(age) + 1}d])', ACTIVE_S)
        column.time("First count of one series in all shards (ms)", query, [self.days(age) * _SCRAPES])

    def run(self) -> None:
        """Let all servers idle during the same minute, and then measure them one at a time."""
        with contextlib.ExitStack() as stack:
            running = []
            for system, age in self.cases:
                column = self.table.column(system, age)
                with column.attempt(INCOMPLETE):
                    server = stack.enter_context(self.running(system, age))
                    server.wait_idle()
                    running.append((server, age, column, server.pid))
            time.sleep(self.scaled(22, 0))  # The monitor's first intervals create its database and fields.
            meter = CpuMeter([pid for *_, pid in running])
            time.sleep(self.scaled(60))
            elapsed_s, used_s = meter.read()
            for (server, age, column, _), cpu_s in zip(running, used_s, strict=True):
                with column.attempt(INCOMPLETE):
                    column.cells["Idle memory (MiB)"] = server.usage().rss_bytes / MIB
                    column.cells[_IDLE] = 100 * cpu_s / elapsed_s
                    self.measure(server, age, column)
                server.kill()
