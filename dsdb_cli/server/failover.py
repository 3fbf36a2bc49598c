"""An HTTP client that fails over between the hosts of one cluster."""

from __future__ import annotations

import socket
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager, suppress
from http.client import HTTPResponse

from dsdb_cli.errors import ConnectionFailed, ShellError
from dsdb_cli.server.client import READ_BYTES, Client, Credentials
from dsdb_cli.server.endpoint import Endpoint
from dsdb_cli.server.hosts import PROBE_TIMEOUT_S, Hosts

WATCH_INTERVAL_S = 2.0
MAX_SILENCE_S = 10.0
"""How long a host may leave a ping unanswered before the request in flight is abandoned."""
_NOT_READY_RECHECK_S = 10.0
"""How long to use a host that is not ready before searching for a better host again."""


class FailoverClient(Client):
    """A client that checks its host before each request, so that a failure rarely leaves the outcome unknown.

    If a host fails during a request, the request is resent only if it is repeatable and its response has not started.
    """

    def __init__(self, hosts: Hosts, credentials: Credentials) -> None:
        super().__init__(hosts.current, credentials)
        self.hosts = hosts
        self._recheck_s = 0.0

    @property
    def endpoints(self) -> tuple[Endpoint, ...]:
        """All servers that the client may use."""
        return self.hosts.endpoints

    def copy(self, credentials: Credentials | None = None) -> Client:
        """Return a client for the same hosts with a separate connection."""
        return FailoverClient(self.hosts, credentials or self.credentials)

    def open(
        self,
        method: str,
        target: str,
        body: bytes | None = None,
        headers: Mapping[str, str] | None = None,
        timeout_s: float | None = None,
        *,
        repeatable: bool = True,
    ) -> HTTPResponse:
        """Send a request to an available host and return the response, whatever its status."""
        retries = len(self.endpoints) - 1 if repeatable else 0
        while True:
            self._select_host()
            try:
                with self._watched():
                    return self._request(method, target, body, headers, timeout_s, repeatable=repeatable)
            except ConnectionFailed:
                if not retries:
                    raise
                retries -= 1

    def pieces(self, http_response: HTTPResponse, size_bytes: int = READ_BYTES) -> Iterator[bytes]:
        """Yield the response body in chunks. Raises ConnectionFailed if the host stops responding."""
        with self._watched():
            yield from super().pieces(http_response, size_bytes)

    def _select_host(self) -> None:
        # A new connection needs a full probe, because the address may now belong to a node of another cluster.
        if self._is_connected():
            with suppress(ConnectionFailed):
                response = self._request("GET", "/ready", None, None, PROBE_TIMEOUT_S, repeatable=True)
                b"".join(super().pieces(response))
                if response.status < 500 or time.monotonic() < self._recheck_s:
                    return
        self.close()
        state = self.hosts.choose_again(self.credentials)
        self.endpoint = state.endpoint
        self._recheck_s = 0.0 if state.serves_writes else time.monotonic() + _NOT_READY_RECHECK_S

    @contextmanager
    def _watched(self) -> Iterator[None]:
        """Ping the host during the block. Queries have no timeout, so this tells a slow query from a silent host."""
        done, aborted = threading.Event(), threading.Event()
        threading.Thread(target=self._watch, args=(done, aborted), daemon=True).start()
        try:
            yield
        except ConnectionFailed as error:
            if not aborted.is_set():
                raise
            raise ConnectionFailed(
                f"{self.endpoint.url} stopped responding. The request may have been executed: check its effect "
                "before you repeat it."
            ) from error
        finally:
            done.set()

    def _watch(self, done: threading.Event, aborted: threading.Event) -> None:
        with closing(Client(self.endpoint)) as client:
            while not done.wait(WATCH_INTERVAL_S):
                try:
                    client.ping(MAX_SILENCE_S)
                except ShellError as error:
                    # A node that is shutting down or overloaded rejects new connections, but finishes its requests.
                    cause = error.__cause__
                    is_silent = isinstance(cause, OSError) and not isinstance(cause, ConnectionError)
                    sock = getattr(self._connection, "sock", None)
                    if is_silent and sock is not None and not done.is_set():
                        aborted.set()
                        with suppress(OSError):
                            socket.socket.shutdown(sock, socket.SHUT_RDWR)  # leaves the TLS state to the reader
