"""The load generator, which sends prepared request bodies over a few connections and counts the accepted rows."""

from __future__ import annotations

import contextlib
import itertools
import resource
import selectors
import socket
import threading
import time
from dataclasses import asdict, dataclass, field
from typing import TYPE_CHECKING, Any

import numpy as np

from benchmarks.tsbs.bodies import moved
from benchmarks.tsbs.client import Connection, header, message

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from benchmarks.tsbs.bodies import Body

_ACCEPTED = b"HTTP/1.1 204"
_LONGEST_RETRY_S = 5.0
_MAX_RETRIES = 1_000
"""The maximum total number of retries per load, so that the run ends if a server never recovers."""


class WriteRejected(Exception):
    """The server rejected a write, or kept responding with status 503."""


@dataclass(frozen=True)
class Target:
    """The address and path to write to. The path includes the database and any other query parameters."""

    host: str
    port: int
    path: str


@dataclass
class LoadStats:
    """The statistics of a load.

    ``client_cpu_s`` is the CPU time of the load generator, and ``latencies_ms`` has one entry per request.
    """

    rows: int = 0
    values: int = 0
    requests: int = 0
    retries: int = 0
    elapsed_s: float = 0.0
    client_cpu_s: float = 0.0
    latencies_ms: list[float] = field(default_factory=list)

    def figures(self) -> dict[str, Any]:
        """Return the totals and latency percentiles as a JSON-serializable dictionary."""
        found = asdict(self)
        latencies = found.pop("latencies_ms") or [0.0]
        for share in (50, 95, 99):
            found[f"p{share}_ms"] = float(np.percentile(latencies, share))
        return found


def cpu_s() -> float:
    """Return the CPU time that this process has used, in seconds."""
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def retry_pause_s(head: bytes) -> float:
    """Return the retry delay from the Retry-After header of a 503 response, capped at a few seconds."""
    asked = header(head, "Retry-After")
    return min(float(asked), _LONGEST_RETRY_S) if asked is not None else 0.1


def endless(bodies: Sequence[Body], span_ns: int) -> Iterator[Body]:
    """Repeat the bodies indefinitely, advancing their timestamps by ``span_ns`` in every round, including the first."""
    for turn in itertools.count(1):
        for body in bodies:
            yield moved(body, turn * span_ns)


class Load:
    """A running load: several threads, each with its own connection, that take bodies from a shared iterator.

    If ``rate`` (rows per second) is set, each body waits until its scheduled time. A late body is sent immediately.
    """

    def __init__(self, target: Target, bodies: Iterator[Body], connections: int, rate: float | None = None) -> None:
        self._target = target
        self._bodies = bodies
        self._rate = rate
        self._lock = threading.Lock()
        self._stopped = threading.Event()
        self._taken_rows = 0
        self._failure: Exception | None = None
        self.loaded = LoadStats()
        self._began_s = time.perf_counter()
        self._began_cpu_s = cpu_s()
        self._threads = [threading.Thread(target=self._run, daemon=True) for _ in range(connections)]
        for thread in self._threads:
            thread.start()

    def wait(self) -> LoadStats:
        """Wait until all bodies are sent, and return the statistics. Re-raise the error of any failed thread."""
        for thread in self._threads:
            thread.join()
        if self._failure is not None:
            raise self._failure
        self.loaded.elapsed_s = time.perf_counter() - self._began_s
        self.loaded.client_cpu_s = cpu_s() - self._began_cpu_s
        return self.loaded

    def stop(self) -> LoadStats:
        """Stop sending new bodies, wait for the requests in flight, and return the statistics."""
        self._stopped.set()
        return self.wait()

    def _next(self) -> Body | None:
        with self._lock:
            body = next(self._bodies, None)
            before = self._taken_rows
            self._taken_rows += body.rows if body is not None else 0
        if body is not None and self._rate is not None:
            self._stopped.wait(max(0.0, self._began_s + before / self._rate - time.perf_counter()))
        return body

    def _run(self) -> None:
        try:
            with Connection(self._target.host, self._target.port) as connection:
                while not self._stopped.is_set() and (body := self._next()) is not None:
                    self._send(connection, body)
        except Exception as error:  # wait() re-raises the error, which ends the run
            self._failure = error
            self._stopped.set()

    def _send(self, connection: Connection, body: Body) -> None:
        began_s = time.perf_counter()
        while (answer := connection.post(self._target.path, body.data)).status == 503:
            with self._lock:
                self.loaded.retries += 1
                if self.loaded.retries > _MAX_RETRIES:
                    raise WriteRejected(
                        f"{self._target.host}:{self._target.port} still returns 503 for {self._target.path}"
                    )
            time.sleep(retry_pause_s(answer.head))
        if answer.status != 204:
            raise WriteRejected(f"{self._target.path}: {answer.status} {answer.body[:500].decode(errors='replace')}")
        with self._lock:
            self.loaded.rows += body.rows
            self.loaded.values += body.values
            self.loaded.requests += 1
            self.loaded.latencies_ms.append((time.perf_counter() - began_s) * 1e3)


class _OnePoint:
    """A connection of the single-point loader, with its partial response and the start time of its request."""

    def __init__(self, target: Target) -> None:
        self.socket = socket.create_connection((target.host, target.port), 60)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.answer = b""
        self.sent_s = 0.0

    def send(self, request: bytes) -> None:
        self.answer = b""
        self.sent_s = time.perf_counter()
        self.socket.sendall(request)

    def receive(self) -> bool:
        """Read the available bytes, and return True if the response is complete. Raise Refused unless it is a 204."""
        piece = self.socket.recv(65_536)
        self.answer += piece
        if not piece or not (self.answer.startswith(_ACCEPTED) or _ACCEPTED.startswith(self.answer)):
            raise WriteRejected(f"single-line request: {self.answer[:500].decode(errors='replace') or 'closed'}")
        return self.answer.endswith(b"\r\n\r\n")


def one_point_requests(bodies: Iterator[Body], count: int, target: Target) -> list[bytes]:
    """Return one serialized request for each of the first ``count`` lines."""
    requests: list[bytes] = []
    for body in bodies:
        for line in bytes(body.data).splitlines(keepends=True):
            requests.append(message("POST", target.path, f"{target.host}:{target.port}", line))
            if len(requests) == count:
                return requests
    return requests


def load_one_by_one(target: Target, requests: Sequence[bytes], connections: int) -> LoadStats:
    """Send requests over several connections, with one request in flight per connection.

    A single thread serves all connections with a selector. Raises Refused for any status other than 204.
    """
    loaded = LoadStats()
    began_s, began_cpu_s = time.perf_counter(), cpu_s()
    waiting = iter(requests)
    with selectors.DefaultSelector() as selector, contextlib.ExitStack() as opened:
        for request in itertools.islice(waiting, connections):
            one = _OnePoint(target)
            opened.callback(one.socket.close)
            selector.register(one.socket, selectors.EVENT_READ, one)
            one.send(request)
        while selector.get_map():
            for key, _ in selector.select():
                one = key.data
                if not one.receive():
                    continue
                loaded.latencies_ms.append((time.perf_counter() - one.sent_s) * 1e3)
                if (following := next(waiting, None)) is None:
                    selector.unregister(one.socket)
                else:
                    one.send(following)
    loaded.requests = loaded.rows = len(loaded.latencies_ms)
    loaded.elapsed_s, loaded.client_cpu_s = time.perf_counter() - began_s, cpu_s() - began_cpu_s
    return loaded
