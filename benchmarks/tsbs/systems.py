"""Runs the compared systems (DSDB, InfluxDB, VictoriaMetrics) as real servers on loopback."""

from __future__ import annotations

import compileall
import dataclasses
import functools
import json
import os
import re
import shutil
import signal
import subprocess
import time
import urllib.parse
from abc import ABC, abstractmethod
from pathlib import Path
from typing import TYPE_CHECKING, Any, BinaryIO

import dsdbd
from benchmarks.tsbs.client import Connection, HttpResponse
from benchmarks.tsbs.loader import Target
from benchmarks.tsbs.processes import Usage, disk_bytes, files, usage
from tests.live.daemons import Daemon, free_port
from tests.live.preloaded import DSDBD, ForkedProcess, start_dsdbd

if TYPE_CHECKING:
    from benchmarks.tsbs.queries import Query

HOST = "127.0.0.1"
_USER = "benchmark"
_START_TIMEOUT_S = 900.0
_STOP_TIMEOUT_S = 900.0
_SETTLE_TIMEOUT_S = 900.0


@functools.cache
def compile_modules() -> None:
    """Byte-compile the daemon's modules as an installation does, so that startup times do not include compilation."""
    compileall.compile_dir(Path(dsdbd.__file__).parent, quiet=1)


class ServerFailed(Exception):
    """A server exited, timed out or rejected a request."""


class System(ABC):
    """A server under test. ``database`` is used for all writes and queries."""

    name: str
    program: str | Path | None
    durable = True
    """Whether acknowledged points survive kill -9."""
    quiet_s = 3.0
    """The seconds without file changes after which compaction is considered complete.

    This must be longer than the interval between the server's background jobs.
    """
    flushes_early = True
    """Whether a shard is flushed and compacted seconds after its last write, instead of after the default interval."""
    token = ""
    """The token that every write and query needs, if the server cannot run without authentication."""

    def __init__(self, root: Path, database: str = "benchmark", host: str = HOST) -> None:
        self.root = root
        self.database = database
        self.host = host
        self.port = free_port(host)
        self._launched_s = 0.0
        self.process: subprocess.Popen[bytes] | ForkedProcess | None = None
        root.mkdir(parents=True, exist_ok=True)

    @classmethod
    def missing(cls) -> str | None:
        """Return the reason why the system cannot run on this host, or None if it can."""
        found = cls.program is not None and shutil.which(cls.program) is not None
        return None if found else f"{cls.name} is not installed"

    # --- process

    @abstractmethod
    def _command(self) -> list[str]:
        """Write the server's configuration file and return its command line."""

    @abstractmethod
    def _ready(self) -> bool:
        """Return True if the server accepts requests. May raise OSError or BadAnswer."""

    @property
    def log_path(self) -> Path:
        """The path of the file that captures the server's output."""
        return self.root / "server.log"

    def log_end(self, size: int = 1000) -> str:
        """Return the last ``size`` characters of the server's output."""
        return self.log_path.read_text(errors="replace")[-size:] if self.log_path.exists() else ""

    def start(self) -> float:
        """Start the server and return the seconds until it accepts requests. Raises ServerFailed."""
        self.launch()
        return self.wait_ready()

    def launch(self) -> None:
        """Start the process without waiting for it."""
        command = self._command()
        self._launched_s = time.monotonic()
        with self.log_path.open("ab") as log:
            self.process = self._spawn(command, log)

    def _spawn(self, command: list[str], log: BinaryIO) -> subprocess.Popen[bytes] | ForkedProcess:
        return subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def wait_ready(self) -> float:
        """Wait until the launched server accepts requests, and return the seconds since the launch."""
        assert self.process is not None
        began_s = self._launched_s
        while True:
            if self.process.poll() is not None:
                raise ServerFailed(f"{self.name} exited with status {self.process.returncode}: {self.log_path}")
            try:
                if self._ready():
                    return time.monotonic() - began_s
            except OSError:
                pass
            if time.monotonic() - began_s > _START_TIMEOUT_S:
                raise ServerFailed(f"{self.name} is not ready after {_START_TIMEOUT_S:g} s: {self.log_path}")
            time.sleep(0.01)

    def stop(self, limit_s: float = _STOP_TIMEOUT_S) -> float:
        """Stop the server and return the seconds that the shutdown took.

        If it is still running after ``limit_s``, kill it and raise ServerFailed.
        """
        assert self.process is not None
        began_s = time.monotonic()
        self.process.send_signal(signal.SIGTERM)
        try:
            self.process.wait(limit_s)
        except subprocess.TimeoutExpired:
            self.kill()
            raise ServerFailed(f"{self.name} did not shut down within {limit_s:g} s") from None
        self.process = None
        return time.monotonic() - began_s

    def kill(self) -> None:
        """Kill the server with SIGKILL if it is running."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    def usage(self) -> Usage:
        """Return the resource usage of the server process and its children since they started."""
        assert self.process is not None
        return usage(self.process.pid)

    def __enter__(self) -> System:
        try:
            self.start()
        except BaseException:
            self.kill()
            raise
        return self

    def __exit__(self, *exception: object) -> None:
        self.kill()

    # --- requests

    def connect(self, timeout_s: float = 300.0) -> Connection:
        """Open a connection to the server with a socket timeout of ``timeout_s``."""
        return Connection(self.host, self.port, timeout_s)

    def get(self, path: str, **parameters: str) -> HttpResponse:
        """Send a GET request on a new connection."""
        with self.connect() as connection:
            return connection.get(path + ("?" + urllib.parse.urlencode(parameters) if parameters else ""))

    def database_parameters(self) -> str:
        """Return the URL parameters that select the database and authenticate a request."""
        return f"db={self.database}" + (f"&u={_USER}&p={self.token}" if self.token else "")

    def write_target(self) -> Target:
        """Return the address and path that the load generator writes to."""
        return Target(self.host, self.port, f"/write?{self.database_parameters()}")

    @abstractmethod
    def create_database(self) -> None:
        """Create the database, if the system needs that."""

    @abstractmethod
    def query_path(self, query: Query) -> str:
        """Return the path and parameters of the GET request for a query."""

    def run_query(self, connection: Connection, query: Query) -> bytes:
        """Run a query and return the response body. Raise ServerFailed with the server's error if it fails."""
        return self.get_result(connection, self.query_path(query), query.kind)

    def get_result(self, connection: Connection, path: str, what: str) -> bytes:
        """Send a GET request and return the body. On failure, raise ServerFailed, using ``what`` as the query name."""
        response = connection.get(path)
        if response.status != 200 or b'"error"' in response.body[:200]:
            text = response.body[:500].decode(errors="replace")
            raise ServerFailed(f"{self.name}: {what}: {response.status} {text}")
        return response.body

    # --- files

    @abstractmethod
    def data_directory(self) -> Path:
        """Return the directory that contains the stored points, excluding the WAL."""

    @abstractmethod
    def _busy(self) -> bool:
        """Return True if the server reports pending flushes or compactions."""

    def settle(self, limit_s: float = _SETTLE_TIMEOUT_S) -> float:
        """Wait until all points are flushed and compacted, and return the seconds until the last file change.

        Raises ServerFailed after ``limit_s``.
        """
        began_s = time.monotonic()
        last: dict[str, int] = {}
        quiet_since_s = began_s
        while True:
            now = files(self.data_directory())
            now_s = time.monotonic()
            if now != last or self._busy():
                last, quiet_since_s = now, now_s
            if now_s - quiet_since_s > self.quiet_s:
                return quiet_since_s - began_s
            if now_s - began_s > limit_s:
                raise ServerFailed(f"{self.name} is still modifying its files after {limit_s:g} s")
            time.sleep(0.2)

    def data_bytes(self) -> int:
        """Return the disk space used by the stored points, in bytes."""
        return disk_bytes(self.data_directory())


class InfluxApi(System):
    """A server with the HTTP API of InfluxDB 1.x."""

    def statement(self, text: str) -> dict[str, Any]:
        """POST a statement and return its result. Raise ServerFailed with the server's error if it fails."""
        with self.connect() as connection:
            response = connection.post(self.influxql_path(text))
        document = json.loads(response.body)
        result = document.get("results", [{}])[0]
        if "error" in document or "error" in result:
            raise ServerFailed(f"{self.name}: {text}: {document.get('error') or result.get('error')}")
        return dict(result)

    def create_database(self) -> None:
        """Create the benchmark database with CREATE DATABASE."""
        self.statement(f'CREATE DATABASE "{self.database}"')

    def query_path(self, query: Query) -> str:
        """Return the path of the GET request for the InfluxQL form of a query."""
        return self.influxql_path(query.influxql)

    def influxql_path(self, text: str) -> str:
        """Return the path of the request for a statement."""
        return f"/query?{self.database_parameters()}&{urllib.parse.urlencode({'q': text})}"


class Dsdb(InfluxApi):
    """A DSDB server. It always syncs a write to disk before acknowledging it.

    The write timeout is raised to the same value as for InfluxDB, so that a write to many shards is measured instead of
    timing out. As in InfluxDB, statistics are not stored, because their writes would look like unfinished flushes.
    """

    name = "dsdb"
    program = DSDBD
    quiet_s = 7.0
    """Manifests are written a few seconds after the last flush, and count towards the disk usage."""
    flush_after = "2s"
    """The idle time after which a shard's rows are flushed."""

    def __init__(self, root: Path, database: str = "benchmark", host: str = HOST) -> None:
        super().__init__(root, database, host)
        compile_modules()
        self.daemon = Daemon(root, host, self.port, monitored=False)
        """The addresses of the node, the nodes that it joins, and additional settings."""

    def _command(self) -> list[str]:
        settings = {
            "data": ["query-log-enabled = false"],
            "http": ["log-enabled = false"],
            "cluster": ['write-timeout = "60s"'],
        }
        if self.flushes_early:
            settings["data"] += [
                f'cache-snapshot-write-cold-duration = "{self.flush_after}"',
                'compact-full-write-cold-duration = "2s"',
            ]
        for section, lines in self.daemon.settings.items():
            settings.setdefault(section, []).extend(lines)
        config = dataclasses.replace(self.daemon, settings=settings).write_config()
        join = ["-join", ",".join(self.daemon.join)] if self.daemon.join else []
        return [str(DSDBD), "-config", str(config), *join]

    def _spawn(self, command: list[str], log: BinaryIO) -> subprocess.Popen[bytes] | ForkedProcess:
        return start_dsdbd(command[1:], os.environ, log, installed=self.daemon.installed)

    def _ready(self) -> bool:
        return self.get("/ready").status == 200

    def data_directory(self) -> Path:
        """Return the directory that contains the shards."""
        return self.root / "data"

    def _busy(self) -> bool:
        tables = [one for one in self.statement("SHOW STATS").get("series", ()) if one["name"] == "storage"]
        if not tables:
            raise ServerFailed("dsdb: SHOW STATS returned no storage statistics")
        stores = [dict(zip(one["columns"], one["values"][0], strict=True)) for one in tables]
        return any(one["head_bytes"] or one["queue_bytes"] for one in stores)


class Influxdb(InfluxApi):
    """An InfluxDB 1.x server from Debian, with every write synced and query and request logging disabled.

    A request with points for many shards waits for one sync per shard, which can exceed the default write timeout of 10
    s on a slow disk, so the timeout is raised.
    """

    name = "influxdb"
    program = "influxd"

    def _command(self) -> list[str]:
        path = self.root / "influxd.conf"
        early = 'cache-snapshot-write-cold-duration = "2s"\ncompact-full-write-cold-duration = "2s"'
        path.write_text(
            f"""reporting-disabled = true
bind-address = "{self.host}:0"
[meta]
dir = "{self.root}/meta"
[data]
dir = "{self.root}/data"
wal-dir = "{self.root}/wal"
wal-fsync-delay = "0s"
query-log-enabled = false
cache-max-memory-size = 0
{early if self.flushes_early else ""}
max-series-per-database = 0
max-values-per-tag = 0
[coordinator]
write-timeout = "60s"
[http]
bind-address = "{self.host}:{self.port}"
log-enabled = false
[monitor]
store-enabled = false
"""
        )
        return [str(self.program), "-config", str(path)]

    def _ready(self) -> bool:
        return self.get("/ping").status == 204

    def data_directory(self) -> Path:
        """Return the directory that contains the shards and their series index."""
        return self.root / "data"

    def _busy(self) -> bool:
        return influxdb_is_busy(json.loads(self.get("/debug/vars").body))


def influxdb_is_busy(variables: dict[str, Any]) -> bool:
    """Return True if the debug variables of ``influxd`` show unflushed points or a running compaction.

    Compaction queue lengths are ignored, because an idle shard keeps reporting its last length. The WAL size is also
    ignored, because the last WAL file from before a crash remains until the next write.
    """
    names = ("memBytes", "snapshotCount")
    found = [module.get("values", {}) for module in variables.values() if isinstance(module, dict)]
    return any(
        value
        for values in found
        for name, value in values.items()
        if name in names or name.endswith("CompactionsActive")
    )


class Influxdb2(InfluxApi):
    """An InfluxDB 2.x server with the settings of ``Influxdb``, used through its 1.x API."""

    name = "influxdb2"
    program = os.environ.get("INFLUXD2", "influxd2")
    token = "benchmark-token"

    def _command(self) -> list[str]:
        early = ["--storage-cache-snapshot-write-cold-duration=2s", "--storage-compact-full-write-cold-duration=2s"]
        return [
            str(self.program),
            "--reporting-disabled",
            f"--http-bind-address={self.host}:{self.port}",
            *(f"--{name}-path={self.root}/{name}" for name in ("bolt", "engine", "sqlite")),
            "--log-level=warn",
            "--storage-cache-max-memory-size=0",
            "--storage-write-timeout=60s",
            *(early if self.flushes_early else ()),
        ]

    def _ready(self) -> bool:
        return self.get("/api/v2/setup").status == 200

    def create_database(self) -> None:
        """Run the initial setup. The 1.x API maps the name of the database to the bucket of the same name."""
        setup = {"username": _USER, "password": self.token, "org": _USER, "bucket": self.database, "token": self.token}
        with self.connect() as connection:
            response = connection.post("/api/v2/setup", json.dumps(setup).encode())
        if response.status != 201:
            raise ServerFailed(f"{self.name}: setup: {response.status} {response.body[:500]!r}")

    def data_directory(self) -> Path:
        """Return the directory that contains the shards and their series index."""
        return self.root / "engine" / "data"

    def _busy(self) -> bool:
        pattern = rb"^storage_(?:cache_inuse_bytes|compactions_active)\{.*\} (\S+)$"
        return any(map(float, re.findall(pattern, self.get("/metrics").body, re.M)))


class VictoriaMetrics(System):
    """A VictoriaMetrics server. It acknowledges writes from memory and flushes them in the background."""

    name = "victoria-metrics"
    program = "victoria-metrics"
    durable = False
    quiet_s = 7.0
    """VictoriaMetrics flushes in-memory parts every five seconds, and its metrics do not show whether it has."""

    def _command(self) -> list[str]:
        return [
            str(self.program),
            f"-storageDataPath={self.root}/data",
            f"-httpListenAddr={self.host}:{self.port}",
            "-retentionPeriod=100y",
            "-search.latencyOffset=0s",
            "-search.maxUniqueTimeseries=200000000",
            "-search.maxTagValues=20000000",
            "-search.maxSeries=20000000",
            "-search.maxQueryDuration=300s",
            "-loggerLevel=WARN",
        ]

    def _ready(self) -> bool:
        return self.get("/health").status == 200

    def create_database(self) -> None:
        """Do nothing, because VictoriaMetrics stores the database name as a label."""

    def query_path(self, query: Query) -> str:
        """Return the path of the GET request for the PromQL form of a query, with the result cache disabled.

        No query is repeated, and the cache would shift the time windows.
        """
        asked = query.promql
        parameters = {"query": asked.expression, "nocache": "1"}
        if asked.step_s is None:
            parameters["time"] = f"{asked.end_ms / 1000:.3f}"
            return f"/api/v1/query?{urllib.parse.urlencode(parameters)}"
        parameters |= {
            "start": f"{asked.start_ms / 1000:.3f}",
            "end": f"{asked.end_ms / 1000:.3f}",
            "step": f"{asked.step_s}s",
        }
        return f"/api/v1/query_range?{urllib.parse.urlencode(parameters)}"

    def data_directory(self) -> Path:
        """Return the directory that contains the points and the index."""
        return self.root / "data"

    def settle(self, limit_s: float = _SETTLE_TIMEOUT_S) -> float:
        """Force a flush and a compaction, and return the seconds that both took."""
        self.get("/internal/force_flush")
        written_s = super().settle(limit_s)
        self.get("/internal/force_merge")
        return written_s + super().settle(limit_s)

    def _busy(self) -> bool:
        text = self.get("/metrics").body.decode()
        return any(int(count) for count in re.findall(r'^vm_active_merges\{type="storage/[^}]*\} (\d+)', text, re.M))


SYSTEMS: dict[str, type[System]] = {system.name: system for system in (Dsdb, Influxdb, Influxdb2, VictoriaMetrics)}
