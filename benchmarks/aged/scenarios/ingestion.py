"""Remote write into an empty shard and into filled shards, including flushes and compactions."""

from __future__ import annotations

import os
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target, expect
from benchmarks.aged.samples import (
    ACTIVE_S,
    HOUR_S,
    bulk,
    labels,
    templates,
)
from benchmarks.aged.scenario import BUILD_LIMIT_S, MIB, Scenario
from benchmarks.aged.servers import DsdbServer
from benchmarks.prometheus import all_labels
from benchmarks.scale.meters import CpuMeter

if TYPE_CHECKING:
    from collections.abc import Iterator

    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_TARGETS, _INTERVAL_S, _CONNECTIONS = 50, 15, 8
_SCRAPES = 1_300
"""The scrapes that a filled shard receives, during which DSDB separates its largest metrics twice.

A short measurement would pay for either none or all of a compaction of the history.
"""
_EMPTY_SCRAPES = 180
"""The scrapes that an empty shard receives. With more than 200, its largest metrics would have filled it."""
_FILL_SCRAPES = 200
_FIRST = 10 * _FILL_SCRAPES
_RATE, _CPU, _CPU_RATIO = "Sustained rate (samples/s)", "CPU per sample (µs)", "CPU, filled shard / empty shard"


def _read_bodies(path: Path) -> Iterator[bytes]:
    with path.open("rb", buffering=MIB) as file:
        while size := file.read(4):
            yield file.read(int.from_bytes(size))


class Ingestion(Scenario):
    """The series of ``benchmarks.prometheus``. The size factor applies to the metrics and to DSDB's flush size."""

    name = "ingestion"
    targets = (Target(_CPU_RATIO, at_most=1.4), Target(_RATE, "VictoriaMetrics", at_least=0.7))
    _spool: Path
    """The directory with the prepared request bodies, which are too large to keep in memory."""

    @cached_property
    def _series(self) -> list[bytes]:
        names = sorted({one["__name__"] for one in all_labels(1)})
        chosen = set(names[: self.scaled(len(names))])
        return [labels(one.pop("__name__"), **one) for one in all_labels(_TARGETS) if one["__name__"] in chosen]

    def _bodies(self, scrapes: int) -> list[Iterator[bytes]]:
        """Prepare the bodies for each connection. A series stays on one connection, so its samples arrive in order."""
        requests = templates(self._series, 500)
        paths = [self._spool / f"{scrapes}-{first}" for first in range(_CONNECTIONS)]
        for first, path in enumerate(paths):
            if path.exists():
                continue
            with path.open("wb") as file:
                for scrape in range(_FIRST + 1, _FIRST + 1 + scrapes):
                    for request in requests[first::_CONNECTIONS]:
                        body = request.body([scrape], ACTIVE_S, _INTERVAL_S)
                        file.write(len(body).to_bytes(4) + body)
                os.fsync(file)  # A later writeback would compete with the server.
        return [_read_bodies(path) for path in paths]

    def describe(self) -> str:
        """Return the numbers of series and scrapes."""
        return (
            f"{_SCRAPES} scrapes of {len(self._series):,} series follow {_FILL_SCRAPES} or {_FIRST:,} scrapes. "
            f"An empty shard receives {_EMPTY_SCRAPES}."
        )

    def configure(self, server: DsdbServer) -> None:
        """Reduce the flush size, so that a small run also flushes and compacts."""
        super().configure(server)
        if self.options.size < 1:
            server.configure(DSDB_DATA_CACHE_SNAPSHOT_MEMORY_SIZE=str(self.scaled(25 * MIB)))

    def fill(self, server: Server, age: int) -> None:
        """Write the earlier scrapes of the active shard."""
        server.write(bulk(self._series, range(_FIRST - age * _FILL_SCRAPES, _FIRST), ACTIVE_S, _INTERVAL_S), retry=True)

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Send the scrapes at full speed, and wait for the background work."""
        measured = _SCRAPES if age else _EMPTY_SCRAPES
        bodies, count = self._bodies(measured), measured * len(self._series)
        server.write(bulk(self._series, range(_FIRST, _FIRST + 1), ACTIVE_S, _INTERVAL_S), retry=True)
        server.wait_idle()
        written_bytes, meter = server.io_bytes("write_bytes"), CpuMeter([server.pid])
        with ThreadPoolExecutor(_CONNECTIONS) as pool:
            list(pool.map(partial(server.write, retry=True), bodies))
        sending_s, remainder = meter.read()[0], CpuMeter([server.pid])
        busy_s = server.wait_idle(BUILD_LIMIT_S)
        # Further writes would fill the pauses of a rate-limited compaction, so only its working time counts.
        working_s = min(busy_s, remainder.read()[1][0])
        if not server.durable:
            time.sleep(server.quiet_s)  # The next periodic flush counts as CPU time and disk writes.
        results = {
            _RATE: count / (sending_s + working_s),
            "Rate until idle (samples/s)": count / (sending_s + busy_s),
            "Rate until the last response (samples/s)": count / sending_s,
            _CPU: meter.read()[1][0] / count * 1e6,
            "Disk writes per sample (bytes)": (server.io_bytes("write_bytes") - written_bytes) / count,
        }
        scrapes = age * _FILL_SCRAPES + 1 + measured
        query = "sum(count_over_time(node_metric_000_bytes_total[1d]))"
        expect(server.instant(query, ACTIVE_S + 14 * HOUR_S), [_TARGETS * scrapes])
        if isinstance(server, DsdbServer):
            expect(server.count(), len(self._series) * scrapes)
        column.cells |= results

    def run(self) -> None:
        """Also measure each server without a history, and show these results in both of its columns."""
        self.cases = sorted({*self.cases, *((system, 0) for system, _ in self.cases)})
        with tempfile.TemporaryDirectory(dir=self.options.directory) as spool:
            self._spool = Path(spool)
            super().run()
        for system, age in self.cases:
            empty, filled = self.table.column(system, 0).cells, self.table.column(system, age).cells
            if age and _CPU in empty and _CPU in filled:
                filled |= {f"{row}, empty shard": empty[row] for row in (_RATE, _CPU)}
                filled[_CPU_RATIO] = float(filled[_CPU]) / float(empty[_CPU])
