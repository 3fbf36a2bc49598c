"""A restart, a repair, backups and a node replacement in a cluster with years of daily shards."""

from __future__ import annotations

import contextlib
import json
import subprocess
import time
from typing import TYPE_CHECKING

from benchmarks.aged.results import Target, expect
from benchmarks.aged.samples import (
    ACTIVE_S,
    DAY_S,
    HOUR_S,
)
from benchmarks.aged.scenario import MIB
from benchmarks.aged.scenarios.shards import SHARD_VALUES, DailyShards
from benchmarks.aged.servers import DSDB, DsdbServer
from benchmarks.scale.meters import CpuMeter
from benchmarks.tsbs.systems import ServerFailed
from tests.live.daemons import DATA_ONLY

if TYPE_CHECKING:
    from collections.abc import Iterator

    from benchmarks.aged.results import Column
    from benchmarks.aged.servers import Server

_RESTART = "Restart of a replica"


def _wait_verified(node: DsdbServer, repaired_rows: int = 0) -> dict[str, int]:
    """Wait until a node has found all of its replicas equal to the others, and return its repair statistics."""
    deadline_s = time.monotonic() + 3 * node.timeout_s
    while True:
        (counts,) = node.rows("SHOW STATS FOR 'antiEntropy'")
        if counts["compared"] and not counts["unequal"] and counts["rows"] >= repaired_rows:
            return counts
        if time.monotonic() > deadline_s:
            raise ServerFailed(f"the replicas were not verified within {3 * node.timeout_s:g} s: {counts}")
        time.sleep(0.5)


def _run_tool(node: DsdbServer, command: str, *arguments: str) -> None:
    line = [node.executable("dsdb"), *command.split(), "-host", node.daemon.address, *arguments]
    done = subprocess.run(
        line, input="", capture_output=True, text=True, env=node.environment(), timeout=3 * node.timeout_s, check=False
    )
    if done.returncode:
        raise ServerFailed(f"dsdb {command} exited with status {done.returncode}: {(done.stdout + done.stderr)[-300:]}")


def _write_point(node: DsdbServer, time_s: int, consistency: str) -> None:
    line = f"metric_0,job=app0,namespace=team0,pod=p0 value=1 {time_s}".encode()
    node.post("/write", line, db=node.database, precision="s", consistency=consistency)


@contextlib.contextmanager
def _cost(column: Column, what: str, *nodes: DsdbServer) -> Iterator[None]:
    """Record the duration of the block, and the total CPU time and reads of the nodes, which may start in it."""

    def totals() -> dict[str, float]:
        running = [node for node in nodes if node.process]
        return {
            "time (s)": time.perf_counter(),
            "CPU (s)": sum(node.usage().cpu_s for node in running),
            "read (MiB)": sum(node.io_bytes("rchar") for node in running) / MIB,
        }

    with column.attempt(f"{what}, time (s)"):
        before = totals()
        yield
        column.cells |= {f"{what}, {name}": total - before[name] for name, total in totals().items()}


class Replicas(DailyShards):
    """Two data nodes own every shard. Only the first is a meta node, so the second can be stopped and replaced."""

    name = "replicas"
    systems = (DSDB,)
    replicas = 2
    targets = (Target(f"{_RESTART}, read (MiB)", "1x", at_most=1.5),)

    def configure(self, server: DsdbServer) -> None:
        """Disable hints, so that a missed write needs a repair, and reuse the ports that the other node knows."""
        super().configure(server)
        server.configure(DSDB_HINTED_HANDOFF_ENABLED="false", DSDB_CLUSTER_SHARD_WRITER_TIMEOUT="60s")
        daemon, ports = server.daemon, server.root / "ports.json"
        if ports.exists():
            daemon.host, daemon.http_port, daemon.meta_port = json.loads(ports.read_text())
            server.host, server.port = daemon.host, daemon.http_port
        ports.write_text(json.dumps([daemon.host, daemon.http_port, daemon.meta_port]))

    def _data_node(self, first: DsdbServer, name: str) -> DsdbServer:
        node = self.server(DSDB, first.root / name)
        assert isinstance(node, DsdbServer)
        node.daemon.settings, node.daemon.join = DATA_ONLY, [first.daemon.meta_address]
        node.configure(**first.daemon.environ)
        return node

    def fill(self, server: Server, age: int) -> None:
        """Write to both nodes, and wait until they have flushed and compared their replicas."""
        assert isinstance(server, DsdbServer)
        second = self._data_node(server, "second")
        with second:
            super().fill(server, age)
            for node in (server, second):
                node.settle()
                _wait_verified(node)
            second.stop()

    def measure(self, server: Server, age: int, column: Column) -> None:
        """Run the operations in turn, and check the number of values after those that transfer data."""
        assert isinstance(server, DsdbServer)
        second, third = self._data_node(server, "second"), self._data_node(server, "third")
        old_s = ACTIVE_S - self.days(age) // 2 * DAY_S - HOUR_S
        with second:
            for node in (server, second):
                _wait_verified(node)
            second.stop()
            with _cost(column, _RESTART, second):
                second.start()
                expect(_wait_verified(second)["rows"], 0)
                second.wait_idle()
            meter = CpuMeter([server.pid, second.pid])
            time.sleep(self.scaled(20))
            elapsed_s, used_s = meter.read()
            column.cells["Idle CPU of both nodes (% of a core)"] = 100 * sum(used_s) / elapsed_s
            second.stop()
            _write_point(server, old_s, "one")
            with _cost(column, "Restart and repair of one point", server, second):
                second.start()
                column.cells["Rows transferred to repair one point"] = _wait_verified(second, 1)["rows"]
                expect(second.count(f"metric_0 WHERE time = {old_s}s"), 1)
            self._back_up(server, second, column)
        with third:
            ids = {row[2]: str(row[0]) for row in server.daemon.servers()["data_nodes"]}
            with _cost(column, "Replacement of a node", server, third):
                _run_tool(server, "node replace", ids[second.daemon.address], ids[third.daemon.address])
            column.time("Count on the new node (ms)", third.count, self.days(age) * SHARD_VALUES + 2)

    def _back_up(self, first: DsdbServer, second: DsdbServer, column: Column) -> None:
        directory = first.root / "backups"
        with _cost(column, "Full backup", first, second):
            _run_tool(first, "backup", str(directory))
        _write_point(first, ACTIVE_S, "all")
        with _cost(column, "Incremental backup of one point", first, second):
            _run_tool(first, "backup", str(directory))
