"""The compared deployments: InfluxDB, VictoriaMetrics, and DSDB on one or several nodes."""

from __future__ import annotations

import base64
import json
import shutil
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

from benchmarks._cluster import DATABASE, WRITE_PATH, create_database
from benchmarks._program import print_progress
from benchmarks.tsbs.systems import Dsdb, Influxdb, Influxdb2, System, VictoriaMetrics
from tests.live.daemons import Daemon, wait_until

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from benchmarks.live.panels import Panel

_MAX_REPLICAS = 2
_USER, _PASSWORD = "grafana", "benchmark password"
_SECURED_SETTINGS = {
    "http": ["auth-enabled = true"],
    "cluster": ["max-select-point = 100000000", "max-select-series = 100000", "max-select-buckets = 100000"],
}
_GRAFANA_HEADERS = "User-Agent: Grafana/11.3.0\r\nX-Grafana-Org-Id: 1\r\nAccept-Encoding: gzip\r\n"
_TELEGRAF_HEADERS = (
    "User-Agent: Telegraf/1.32.0\r\nContent-Type: text/plain; charset=utf-8\r\nAccept-Encoding: gzip\r\n"
)


@dataclass(frozen=True)
class Layout:
    """The configuration of a deployment. ``secured`` enables authentication and the ``max-select-*`` limits."""

    name: str
    title: str
    system: type[System]
    nodes: int = 1
    secured: bool = False
    processes: int = 1

    @property
    def data_name(self) -> str:
        """The name of the directory with the loaded history. Layouts that differ only in settings share it."""
        return f"{self.system.name}-{self.nodes}" + (f"-p{self.processes}" if self.processes > 1 else "")


LAYOUTS = {
    layout.name: layout
    for layout in (
        Layout("influxdb", "InfluxDB", Influxdb),
        Layout("influxdb2", "InfluxDB 2.x", Influxdb2),
        Layout("dsdb-1", "DSDB, one node", Dsdb),
        Layout("dsdb-auth", "DSDB, one node, authentication and limits", Dsdb, secured=True),
        Layout("dsdb-p2", "DSDB, one service with two processes", Dsdb, processes=2),
        Layout("dsdb-3", "DSDB, three nodes", Dsdb, 3),
        Layout("dsdb-2", "DSDB, two nodes", Dsdb, 2),
        Layout("dsdb-5", "DSDB, five nodes", Dsdb, 5),
        Layout("victoria-metrics", "VictoriaMetrics", VictoriaMetrics),
    )
}


def _has_compared_replicas(node: Daemon) -> bool:
    """Return whether a restarted node has compared its replicas. Until then, its queries wait for a read repair."""
    owns_shards = (node.root / "data" / DATABASE).exists()
    has_started = node.metric("dsdb_repair_comparisons_total") > 0
    return not owns_shards or (has_started and node.metric("dsdb_repair_unequal_shards") == 0)


class Deployment:
    """The running servers of a layout, as a context manager.

    With ``is_loading``, the servers flush and compact a shard two seconds after its last write. Otherwise they use
    their default intervals.
    """

    def __init__(self, layout: Layout, root: Path, host: str, *, is_loading: bool = False) -> None:
        self.layout = layout
        self.servers = [layout.system(root / f"node{n + 1}", DATABASE, host) for n in range(layout.nodes)]
        self.speaks_influxql = layout.system is not VictoriaMetrics
        self._is_loading = is_loading
        self._ports_path = root / "ports.json"
        self._daemons = [server.daemon for server in self.servers if isinstance(server, Dsdb)]
        credentials = base64.b64encode(f"{_USER}:{_PASSWORD}".encode()).decode()
        self._authorization = f"Authorization: Basic {credentials}\r\n" if layout.secured else ""
        if layout.system.token:
            self._authorization = f"Authorization: Token {layout.system.token}\r\n"
        for server in self.servers:
            server.flushes_early = is_loading
        self._configure_daemons()

    @classmethod
    def from_copy(cls, layout: Layout, loaded: Path, root: Path, host: str) -> Deployment:
        """Return a deployment on a copy of a loaded directory, so that every run starts with the same data."""
        shutil.copytree(loaded, root)
        return cls(layout, root, host)

    def _configure_daemons(self) -> None:
        """Configure the DSDB nodes with the ports recorded in their metadata and with the layout's settings."""
        if self._is_loading:
            for node in self._daemons if self.layout.processes > 1 else ():
                node.reserve_process_ports()
            ports = [(node.http_port, node.meta_port, node.process_base_port) for node in self._daemons]
            self._ports_path.write_text(json.dumps(ports))
        for index, (http_port, meta_port, *base_port) in enumerate(json.loads(self._ports_path.read_text())):
            daemon = self._daemons[index]
            self.servers[index].port = daemon.http_port = http_port
            daemon.meta_port = meta_port
            daemon.processes, daemon.process_base_port = self.layout.processes, sum(base_port)
            daemon.join = [self._daemons[0].meta_address] if index and self._is_loading else []
            daemon.settings = _SECURED_SETTINGS if self.layout.secured else {}

    def __enter__(self) -> Deployment:
        try:
            self._start()
        except BaseException as error:
            self.__exit__(type(error), error, None)
            raise
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        for server in self.servers:
            server.kill()
        if isinstance(error, Exception):  # The logs are deleted at the end of the run.
            for server in self.servers:
                print_progress(f"{server.log_path} ends with:\n{server.log_end()}")

    def _start(self) -> None:
        # A restarted node is ready only when a majority runs, so launch all nodes before waiting for any.
        for server in self.servers:
            server.launch()
            if self._is_loading:
                server.wait_ready()
        for server in self.servers:
            server.wait_ready()
        for daemon in self._daemons:
            wait_until(lambda node=daemon: node.get("/health").json["status"] == "pass", "the node is healthy", 120)
        if self.layout.nodes > 1 and not self._is_loading:
            wait_until(lambda: all(map(_has_compared_replicas, self._daemons)), "replicas are compared", 120, 0.2)
        if self.layout.secured:
            self._daemons[0].rows(f"CREATE USER {_USER} WITH PASSWORD '{_PASSWORD}' WITH ALL PRIVILEGES")

    def create_database(self) -> None:
        """Create the database, with two replicas if there are several nodes."""
        if not self._daemons:
            self.servers[0].create_database()
            return
        count = len(self._daemons)
        nodes = count * self.layout.processes
        wait_until(lambda: len(self._daemons[0].servers()["data_nodes"]) == nodes, "all nodes have joined", 120)
        create_database(self._daemons, min(count, _MAX_REPLICAS))

    def settle_and_stop(self) -> None:
        """Wait until all points are flushed and compacted, then stop the servers."""
        self._on_all_servers(lambda server: server.settle())
        self._on_all_servers(lambda server: server.stop())

    def _on_all_servers(self, action: Callable[[System], Any]) -> None:
        pool = ThreadPoolExecutor(len(self.servers))
        try:
            list(pool.map(action, self.servers))
        finally:
            pool.shutdown(wait=False)  # After Ctrl+C, the threads end when the servers are killed.

    def cpu_s(self) -> float:
        """Return the CPU time that all servers have used."""
        return sum(server.usage().cpu_s for server in self.servers)

    def query_request(self, panel: Panel, hosts: list[str], now_ms: int) -> bytes:
        """Return the request that Grafana sends for a panel."""
        if self.speaks_influxql:
            target = panel.influxql_target(DATABASE, hosts, now_ms)
        else:
            target = panel.metricsql_target(hosts, now_ms)
        return f"GET {target} HTTP/1.1\r\nHost: localhost\r\n{_GRAFANA_HEADERS}{self._authorization}\r\n".encode()

    def write_request(self, body: bytes) -> bytes:
        """Return the request that Telegraf sends for a body."""
        headers = f"Host: localhost\r\n{_TELEGRAF_HEADERS}{self._authorization}Content-Length: {len(body)}\r\n"
        return f"POST {WRITE_PATH} HTTP/1.1\r\n{headers}\r\n".encode() + body
