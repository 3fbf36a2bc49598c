"""Daemon processes and clusters for tests, each with separate loopback ports, directories, configuration and log."""

from __future__ import annotations

import atexit
import contextlib
import json
import os
import random
import signal
import socket
import threading
import time
import urllib.error
import urllib.parse
import urllib.request
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path
from typing import TYPE_CHECKING, Any

from prometheus_client.parser import text_string_to_metric_families

from tests.live.preloaded import start_dsdbd

if TYPE_CHECKING:
    import subprocess
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from tests.live.preloaded import ForkedProcess

DATA_ONLY = {"meta": ["enabled = false"]}
META_ONLY = {"data": ["enabled = false"]}
"""Settings of a meta node without the data role."""
NO_PGSQL = 'pgsql-bind-address = ""'
START_TIMEOUT_S = 60.0
"""The startup timeout. On a host that runs other tests, a daemon's imports alone may take ten seconds."""


@dataclass(frozen=True)
class Answer:
    """The status, headers and body of an HTTP response."""

    status: int
    headers: Mapping[str, str]
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


_BLOCKS = range(10_000, 32_000, 50)
_MAX_LEASES = 20
port_leases: list[socket.socket] = []


def _leased_ports() -> Iterator[int]:
    """Yield the ports of blocks that no other process uses. Binding the first port of a block leases the block."""
    while True:
        for first in random.SystemRandom().sample(_BLOCKS, len(_BLOCKS)):
            lease = socket.socket(type=socket.SOCK_DGRAM)
            try:
                lease.bind(("127.0.0.1", first))
            except OSError:
                lease.close()
                continue
            atexit.register(lease.close)
            port_leases.append(lease)
            if len(port_leases) > _MAX_LEASES:
                port_leases.pop(0).close()
            yield from range(first + 1, first + _BLOCKS.step)
        if port_leases:  # With many workers, every block may be leased.
            port_leases.pop(0).close()


_ports_by_process: defaultdict[int, Iterator[int]] = defaultdict(_leased_ports)
_ports_lock = threading.Lock()


def free_port(host: str = "127.0.0.1") -> int:
    """Return a free port outside the ephemeral range, in which any client could take it while a daemon is restarting.

    A daemon binds its port some time after this call, so other workers and other test runs receive different ports.
    """
    while True:
        with _ports_lock:
            port = next(_ports_by_process[os.getpid()])
        with socket.socket() as sock, contextlib.suppress(OSError):
            sock.bind((host, port))
            return port


def free_ports(count: int, host: str = "127.0.0.1") -> int:
    """Return the first of ``count`` consecutive free ports."""
    ports = [free_port(host)]
    while len(ports) < count:
        port = free_port(host)
        ports = [*ports, port] if port == ports[-1] + 1 else [port]
    return ports[0]


class Timekeeper:
    """The clock on which tests wait. An in-process cluster replaces it with its own while it is open."""

    def now_s(self) -> float:
        return time.monotonic()

    def sleep(self, seconds: float) -> None:
        time.sleep(seconds)

    def run(self, client: Callable[[], Any]) -> Any:
        """Call a function that talks only to the nodes, and that waits on this clock."""
        return client()

    def exchange(self, url: str, send: Callable[[], Answer]) -> Answer:
        """Call a function that sends a request and waits for the response."""
        return send()


timekeeper = Timekeeper()


def wait_until(condition: Callable[[], Any], what: str, timeout_s: float = 20.0, pause_s: float = 0.02) -> Any:
    """Poll ``condition`` and return its first true value; fail with the message ``what`` after ``timeout_s``.

    The pause grows during a long wait, because polling takes CPU time from the daemons.
    """
    started_s = timekeeper.now_s()
    deadline_s = started_s + timeout_s
    while True:
        value = condition()
        if value:
            return value
        if timekeeper.now_s() > deadline_s:
            raise AssertionError(f"not within {timeout_s:g}s: {what}")
        timekeeper.sleep(max(pause_s, min(pause_s * 10, 0.2, (timekeeper.now_s() - started_s) / 8)))


def request(
    method: str, url: str, body: bytes | None = None, headers: Mapping[str, str] | None = None, timeout_s: float = 15.0
) -> Answer:
    """Send an HTTP request and return the response, whatever its status. Raise OSError if the connection fails."""
    prepared = urllib.request.Request(url, data=body, method=method, headers=dict(headers or {}))
    return timekeeper.exchange(url, lambda: _send(prepared, timeout_s))


def _send(prepared: urllib.request.Request, timeout_s: float) -> Answer:
    try:
        with urllib.request.urlopen(prepared, timeout=timeout_s) as response:
            return Answer(response.status, dict(response.headers), response.read())
    except urllib.error.HTTPError as error:
        with error:
            return Answer(error.code, dict(error.headers), error.read())


@dataclass
class Daemon:
    """One dsdbd process. ``settings`` holds additional configuration lines by section.

    ``installed`` starts the installed executable instead of forking a preloaded process (``tests.live.preloaded``).
    ``monitored`` makes the node store its statistics, which would add to the databases, shards and writes that tests
    count. Both default to True outside of tests, so that benchmarks measure the real daemon. A ``pgsql_port`` of 0
    disables the PostgreSQL listener.
    """

    root: Path
    host: str = "127.0.0.1"
    http_port: int = 0
    meta_port: int = 0
    pgsql_port: int = 0
    processes: int = 1
    process_base_port: int = 0
    join: Sequence[str] = ()
    settings: Mapping[str, Sequence[str]] = field(default_factory=dict)
    environ: Mapping[str, str] = field(default_factory=dict)
    arguments: Sequence[str] = ()
    prefix: Sequence[str] = ()
    """A command that runs the installed program, such as ``ControlGroup.prefix``."""
    installed: bool = field(default_factory=lambda: "PYTEST_VERSION" not in os.environ)
    monitored: bool = field(default_factory=lambda: "PYTEST_VERSION" not in os.environ)
    balanced: bool = field(default_factory=lambda: "PYTEST_VERSION" not in os.environ)
    """Whether automatic balancing runs. It would move shards at times that depend on the speed of the host."""
    process: subprocess.Popen[bytes] | ForkedProcess | None = None

    def __post_init__(self) -> None:
        self.http_port = self.http_port or free_port(self.host)
        self.meta_port = self.meta_port or free_port(self.host)

    @property
    def address(self) -> str:
        return f"{self.host}:{self.http_port}"

    @property
    def meta_address(self) -> str:
        return f"{self.host}:{self.meta_port}"

    @property
    def log_path(self) -> Path:
        return self.root / "log"

    @property
    def log(self) -> str:
        return self.log_path.read_text() if self.log_path.exists() else ""

    def reserve_process_ports(self) -> None:
        """Choose the ports of the additional processes, with room for raising their number to eight."""
        self.process_base_port = self.process_base_port or free_ports(max(self.processes, 8) - 1, self.host) - 2

    def process_ids(self) -> dict[int, int]:
        """Return the latest PID of each supervised process by number."""
        lines = [json.loads(line) for line in self.log.split("\n")[:-1] if '"process started"' in line]
        return {line["process"]: line["pid"] for line in lines}

    def write_config(self) -> Path:
        self.root.mkdir(parents=True, exist_ok=True)
        sections: dict[str, list[str]] = {
            "meta": [
                f'dir = "{self.root}/meta"',
                f'bind-address = "{self.address}"',
                f'http-bind-address = "{self.meta_address}"',
            ],
            "data": [f'dir = "{self.root}/data"', f'wal-dir = "{self.root}/wal"'],
            "hinted-handoff": [f'dir = "{self.root}/hh"'],
            "http": [f'bind-address = "{self.address}"', 'alias-bind-address = ""'],
            "admin": ["enabled = false"],
            "sql": [f'pgsql-bind-address = "{self.host}:{self.pgsql_port}"' if self.pgsql_port else NO_PGSQL],
            "monitor": [f"store-enabled = {str(self.monitored).lower()}"],
        }
        if "PYTHONPATH" in self.environ:
            # The first release (tests.live.released) rejects unknown sections.
            del sections["sql"]
        elif not self.balanced:
            sections["coordinator" if "coordinator" in self.settings else "cluster"] = ['balancing-delay = "87600h"']
        top: list[str] = []
        if self.processes > 1 or self.process_base_port:
            self.reserve_process_ports()
            top += [f"processes = {self.processes}", f"process-base-port = {self.process_base_port}"]
        for section, lines in self.settings.items():
            if section:
                sections.setdefault(section, []).extend(lines)
            else:
                top.extend(lines)
        text = "\n".join(top) + "\n"
        for section, lines in sections.items():
            text += f"[{section}]\n" + "\n".join(lines) + "\n"
        path = self.root / "dsdb.conf"
        path.write_text(text)
        return path

    def start(self, *, wait: bool = True) -> Daemon:
        """Start the process; with ``wait``, return when the node is a member and its storage is open."""
        config = self.write_config()
        arguments = ["-config", str(config), *self.arguments]
        if self.join:
            arguments += ["-join", ",".join(self.join)]
        self.process = self._spawn(arguments)
        if wait:
            self.wait_ready()
        return self

    def _spawn(self, arguments: Sequence[str]) -> subprocess.Popen[bytes] | ForkedProcess:
        environ = {key: value for key, value in os.environ.items() if not key.startswith(("DSDB_", "INFLUXDB_"))}
        with self.log_path.open("ab") as log:
            return start_dsdbd(
                arguments, {**environ, **self.environ}, log, installed=self.installed, prefix=self.prefix
            )

    def wait_ready(self, timeout_s: float = START_TIMEOUT_S) -> None:
        def ready() -> bool:
            if self.process is None or self.process.poll() is not None:
                raise AssertionError(f"the daemon ended with {self.exit_code}:\n{self.log[-3000:]}")
            try:
                return self.get("/ready", timeout_s=2).status == 200
            except OSError:
                return False

        try:
            wait_until(ready, f"{self.address} is ready", timeout_s, 0.04)
        except AssertionError as error:
            events = [line for line in self.log.splitlines() if "GET /ready" not in line]
            error.add_note("\n".join(["log:", *events[-20:]]))
            raise

    @property
    def exit_code(self) -> int | None:
        return None if self.process is None else self.process.poll()

    def wait_exit(self, timeout_s: float = 20.0) -> int:
        assert self.process is not None
        return self.process.wait(timeout_s)

    def kill(self) -> None:
        """Kill the process with SIGKILL."""
        if self.process is not None:
            self.process.kill()
            self.process.wait()
            self.process = None

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Pause the process, if it is running, so that its files do not change."""
        if self.process is None or self.process.poll() is not None:
            yield
            return
        threads = Path(f"/proc/{self.process.pid}/task")

        def has_stopped() -> bool:
            # A thread completes its current file operation after the signal is sent.
            try:
                return all("\nState:\tT" in path.read_text() for path in threads.glob("*/status"))
            except (FileNotFoundError, ProcessLookupError):
                return False

        self.process.send_signal(signal.SIGSTOP)
        try:
            wait_until(has_stopped, "every thread has stopped")
            yield
        finally:
            self.process.send_signal(signal.SIGCONT)

    def stop(self, timeout_s: float = 30.0) -> int:
        """Stop the process with SIGTERM and return its exit code."""
        assert self.process is not None
        if self.process.poll() is None:
            self.process.send_signal(signal.SIGTERM)
        code = self.process.wait(timeout_s)
        self.process = None
        return code

    # --- HTTP

    def url(self, path: str, **params: str) -> str:
        return f"http://{self.address}{path}" + ("?" + urllib.parse.urlencode(params) if params else "")

    def get(self, path: str, *, timeout_s: float = 15.0, **params: str) -> Answer:
        return request("GET", self.url(path, **params), timeout_s=timeout_s)

    def query(self, statement: str, *, timeout_s: float = 15.0, **params: str) -> Any:
        """Send a statement to /query and return the decoded JSON."""
        body = urllib.parse.urlencode({"q": statement, **params}).encode()
        return request("POST", self.url("/query"), body, timeout_s=timeout_s).json

    def rows(self, statement: str, **params: str) -> list[list[Any]]:
        """Run a statement that must succeed, and return the rows of all series."""
        document = self.query(statement, **params)
        assert "error" not in document, document
        found: list[list[Any]] = []
        for result in document["results"]:
            assert "error" not in result, result
            for series in result.get("series", ()):
                found += series.get("values", [])
        return found

    def write(self, lines: str | bytes, *, timeout_s: float = 15.0, **params: str) -> Answer:
        body = lines.encode() if isinstance(lines, str) else lines
        return request("POST", self.url("/write", **params), body, timeout_s=timeout_s)

    def servers(self) -> dict[str, list[list[Any]]]:
        """Return the rows of SHOW SERVERS by series name."""
        document = self.query("SHOW SERVERS")
        try:
            return {series["name"]: series.get("values", []) for series in document["results"][0]["series"]}
        except KeyError as error:
            error.add_note(f"SHOW SERVERS at {self.address} returned {document}")
            raise

    def status(self) -> Any:
        """Return the decoded response of /cluster/status."""
        return self.get("/cluster/status").json

    def metric(self, name: str, **labels: str) -> float:
        """Return a metric from /metrics, summed over the labels that are not specified, or 0 if it is absent."""
        lines = [line for line in self.get("/metrics").body.decode().split("\n") if line.startswith(name)]
        families = text_string_to_metric_families("\n".join(lines))
        samples = [one for family in families for one in family.samples if one.name == name]
        return sum(one.value for one in samples if labels.items() <= one.labels.items())

    def request_count(self, route: str) -> int:
        """Return the number of requests that the node has served on a route."""
        return int(self.metric("dsdb_http_requests_total", route=route))

    def wait_down(self, peer: Daemon) -> None:
        """Wait until this node knows that a peer is down. Before that, a write to the peer has an unknown outcome."""
        wait_until(lambda: f"{peer.address} is down" in self.get("/health").body.decode(), f"{peer.address} is down")

    def is_leader(self) -> bool:
        try:
            leader = self.status()["leader"]
        except (OSError, ValueError):
            return False
        return leader is not None and leader["tcp_addr"] == self.address


@dataclass
class Cluster:
    """Several daemons whose directories are in ``root``."""

    root: Path
    daemons: list[Daemon] = field(default_factory=list)

    def add(self, **options: Any) -> Daemon:
        daemon = Daemon(self.root / f"node{len(self.daemons) + 1}", **options)
        self.daemons.append(daemon)
        return daemon

    def grow(self, count: int, **options: Any) -> list[Daemon]:
        """Start ``count`` nodes: the first bootstraps the cluster, and the remaining nodes join it."""
        first = self.add(**options).start()
        rest = [self.add(join=[first.meta_address], **options) for _ in range(count - 1)]
        for daemon in rest:
            daemon.start(wait=False)
        for daemon in rest:
            daemon.wait_ready()
        if "auth-enabled = true" not in first.settings.get("http", ()):  # SHOW SERVERS would need an administrator
            self.wait_servers(count)
        return self.daemons[-count:]

    def wait_servers(self, count: int, timeout_s: float = 20.0) -> None:
        """Wait until all running daemons list the same ``count`` nodes of each role."""

        def agree() -> bool:
            try:
                tables = [daemon.servers() for daemon in self.running()]
            except (OSError, KeyError, ValueError):
                return False
            first = tables[0]
            return all(table == first for table in tables) and all(len(rows) == count for rows in first.values())

        wait_until(agree, f"{count} servers everywhere", timeout_s, 0.1)

    def running(self) -> list[Daemon]:
        return [daemon for daemon in self.daemons if daemon.process is not None and daemon.process.poll() is None]

    def leader(self, timeout_s: float = 20.0) -> Daemon:
        """Wait for a leader among the running daemons, and return it."""
        return wait_until(
            lambda: next((daemon for daemon in self.running() if daemon.is_leader()), None), "a leader", timeout_s, 0.05
        )

    def close(self) -> None:
        for daemon in self.daemons:
            daemon.kill()
