"""The compared servers, with one interface for remote write, the Prometheus API and resource usage."""

from __future__ import annotations

import json
import os
import re
import subprocess
import time
import urllib.parse
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

from benchmarks.aged.samples import DAY_S
from benchmarks.promql import Prometheus
from benchmarks.scale.meters import CpuMeter
from benchmarks.tsbs.systems import Dsdb, ServerFailed, System, VictoriaMetrics

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from tests.live.preloaded import ForkedProcess

_IDLE_CORES = 0.15
_POLL_S = 0.2


class Server(System):
    """A server of this benchmark. Requests raise ServerFailed, BadAnswer or OSError."""

    write_path = "/api/v1/write"
    api_path = "/api/v1"
    prefix: Sequence[str] = ()
    """The command that runs the server in a cgroup."""
    timeout_s = 120.0
    idle_s = 1.0
    """The time with little CPU usage after which background work is considered complete."""

    def environment(self) -> dict[str, str]:
        """Return the environment variables of the server."""
        return dict(os.environ)

    def _spawn(self, command: list[str], log: BinaryIO) -> subprocess.Popen[bytes] | ForkedProcess:
        command = [*self.prefix, *command]
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self.environment())

    @property
    def pid(self) -> int:
        """The ID of the running process."""
        if self.process is None or self.process.poll() is not None:
            raise ServerFailed("the server has exited")
        return self.process.pid

    def io_bytes(self, counter: str) -> int:
        """Return a counter from ``/proc/PID/io``."""
        return int(dict(line.split(":") for line in Path(f"/proc/{self.pid}/io").read_text().splitlines())[counter])

    def reset_peak_memory(self) -> int:
        """Set the peak resident memory to the current value, and return it."""
        Path(f"/proc/{self.pid}/clear_refs").write_text("5")
        return self.usage().rss_bytes

    def _has_backlog(self) -> bool:
        return False

    def wait_idle(self, limit_s: float | None = None) -> float:
        """Wait until the server uses little CPU time, or for the limit. Return how long the server remained busy."""
        began_s = busy_s = time.monotonic()
        while time.monotonic() - busy_s < self.idle_s and busy_s - began_s < (limit_s or self.timeout_s):
            meter = CpuMeter([self.pid])
            time.sleep(_POLL_S)
            elapsed_s, (cpu_s,) = meter.read()
            if cpu_s > _IDLE_CORES * elapsed_s or self._has_backlog():
                busy_s = time.monotonic()
        return busy_s - began_s

    def write(self, bodies: Iterable[bytes], *, retry: bool = False) -> None:
        """Send remote write bodies on one connection. ``retry`` repeats a request while the server is overloaded."""
        head = f"POST {self.write_path} HTTP/1.1\r\nHost: {self.host}\r\n"
        head += "Content-Encoding: snappy\r\nContent-Type: application/x-protobuf\r\n"
        with self.connect(self.timeout_s) as connection:
            for body in bodies:
                request = f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body
                deadline_s = time.monotonic() + self.timeout_s
                while (response := connection.exchange(request)).status not in (200, 204):
                    if not retry or response.status not in (429, 503) or time.monotonic() > deadline_s:
                        raise ServerFailed(f"{response.status} {response.body.decode(errors='replace')}")
                    time.sleep(_POLL_S)

    def post(self, path: str, body: bytes = b"", **parameters: object) -> bytes:
        """Send a POST request that must succeed, and return the response body."""
        with self.connect(self.timeout_s) as connection:
            response = connection.post(f"{path}?{urllib.parse.urlencode(parameters)}", body)
        if response.status not in (200, 204):
            raise ServerFailed(f"{response.status} {response.body.decode(errors='replace')}")
        return response.body

    def delete_series(self, match: str, **parameters: object) -> None:
        """Delete samples through the administration API of Prometheus or VictoriaMetrics."""
        self.post("/api/v1/admin/tsdb/delete_series", b"", **{"match[]": match, **parameters})

    def api(self, route: str, **parameters: object) -> Any:
        """Return the ``data`` of a response from the Prometheus API."""
        path = f"{self.api_path}/{route}?{urllib.parse.urlencode(parameters)}"
        with self.connect(self.timeout_s) as connection:
            return json.loads(self.get_result(connection, path, route))["data"]

    def listing(self, route: str, start_s: int, end_s: int, match: str = "") -> list[str]:
        """Return a sorted list of label names or values."""
        return sorted(self.api(route, start=start_s, end=end_s, **({"match[]": match} if match else {})))

    def instant(self, query: str, time_s: int) -> list[float]:
        """Return the values of an instant query."""
        return [float(one["value"][1]) for one in self.api("query", query=query, time=time_s)["result"]]

    def chart(self, query: str, times_s: range) -> list[list[float]]:
        """Return the values of each series of a range query."""
        result = self.api("query_range", query=query, start=times_s[0], end=times_s[-1], step=times_s.step)["result"]
        return [[float(value) for _, value in one["values"]] for one in result]


class DsdbServer(Server, Dsdb):
    """DSDB with its default flush and compaction settings."""

    write_path = "/api/v1/prom/write?db=benchmark&consistency=all"
    api_path = "/prometheus/benchmark/api/v1"
    flushes_early = False
    programs: Path | None = None
    """The directory with ``dsdbd`` and ``dsdb``, if they belong to another installation."""

    def configure(self, **variables: str) -> None:
        """Set environment variables for the next start."""
        self.daemon.environ = {**self.daemon.environ, **variables}

    def environment(self) -> dict[str, str]:
        """Return the environment variables, without a module path that would override another installation."""
        return {**os.environ, **self.daemon.environ, **({"PYTHONPATH": ""} if self.programs else {})}

    def executable(self, name: str) -> str:
        """Return the path of a program of the measured installation."""
        return str((self.programs or Path(str(self.program)).parent) / name)

    def _command(self) -> list[str]:
        return [self.executable("dsdbd"), *super()._command()[1:]]

    def rows(self, statement: str) -> list[dict[str, Any]]:
        """Run an InfluxQL statement, and return the rows of all series."""
        result = json.loads(self.post("/query", q=statement, db=self.database))["results"][0]
        if "error" in result:
            raise ServerFailed(result["error"])
        tables = result.get("series", ())
        return [dict(zip(one["columns"], row, strict=True)) for one in tables for row in one.get("values", ())]

    def count(self, source: str = "/./") -> int:
        """Return the number of samples in a source, which may be followed by a condition."""
        return sum(row["count"] for row in self.rows(f"SELECT count(value) FROM {source}"))


class PrometheusServer(Server, Prometheus):
    """Prometheus with daily blocks, so that the history leaves its head block."""

    block_duration = "1d"

    def _command(self) -> list[str]:
        return [*super()._command(), "--storage.tsdb.retention.time=100y", "--web.enable-admin-api"]

    def _has_backlog(self) -> bool:
        """Return True if the head block covers more than one and a half blocks, so that a compaction is due."""
        times_s = dict(re.findall(rb"\nprometheus_tsdb_head_(min|max)_time_seconds (\S+)", self.get("/metrics").body))
        return float(times_s[b"max"]) - float(times_s[b"min"]) > 1.5 * DAY_S


class VictoriaServer(Server, VictoriaMetrics):
    """VictoriaMetrics without its result cache, and without closing connections after two minutes."""

    def _command(self) -> list[str]:
        return [*super()._command(), "-search.disableCache", "-http.connTimeout=24h"]

    def wait_idle(self, limit_s: float | None = None) -> float:
        """Also flush the buffered samples, which queries would not see."""
        began_s = time.monotonic()
        self.get("/internal/force_flush")
        return time.monotonic() - began_s + super().wait_idle(limit_s)


SERVERS: dict[str, type[Server]] = {kind.name: kind for kind in (DsdbServer, PrometheusServer, VictoriaServer)}
DSDB, PROMETHEUS, VICTORIA = SERVERS
