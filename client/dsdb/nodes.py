"""Routes each request to the node that last responded, and fails over to the other nodes."""

from __future__ import annotations

import copy
import functools
import itertools
import ssl
import threading
import time
from collections import defaultdict
from collections.abc import Mapping, Sequence
from weakref import WeakSet

from dsdb.addresses import Address, read_address
from dsdb.connection import Answer, Connection, Request
from dsdb.errors import ConnectionFailed, Error, Unavailable

PATIENCE_S = 60.0
"""How long to retry a request that has ``is_patient`` set. This allows for a node restart or a leader election."""
_INITIAL_BACKOFF_S = 0.25
_MAX_BACKOFF_S = 5.0
_UNAVAILABLE_STATUSES = (502, 503, 504)
_OUTCOME_UNKNOWN = 504


class Nodes:
    """A thread-safe set of a cluster's nodes, with their pooled connections."""

    def __init__(
        self,
        addresses: Sequence[Address],
        headers: Mapping[str, str],
        timeout_s: float | None = None,
        tls: ssl.SSLContext | None = None,
    ) -> None:
        """Create the connection pool.

        ``headers`` are sent with every request, and ``timeout_s`` is the socket timeout.
        """
        self._addresses = addresses
        self._headers = headers
        self._timeout_s = timeout_s
        self._tls = tls
        self._responded_at: dict[Address, float] = {}
        self._idle: dict[Address, list[Connection]] = defaultdict(list)
        # Use weak references, so that an abandoned response closes its connection.
        self._busy: WeakSet[Connection] = WeakSet()
        self._interrupted = threading.Event()

    def twin(self) -> Nodes:
        """Return a copy that shares the nodes and idle connections, but can be interrupted independently."""
        made = copy.copy(self)
        made._busy = WeakSet()
        made._interrupted = threading.Event()
        return made

    def prefer(self, addresses: Sequence[str]) -> None:
        """Try the given nodes first."""
        uses_tls = self._addresses[0].uses_tls
        first = [read_address(text)._replace(uses_tls=uses_tls) for text in addresses]
        self._addresses = [*first, *self._addresses]

    def ask(self, request: Request) -> Answer:
        """Send a request and return the response. Raises ConnectionFailed or Unavailable if no node can serve it."""
        give_up_at, pause_s = time.monotonic() + PATIENCE_S, _INITIAL_BACKOFF_S
        while True:
            failures: list[Error] = []
            for address in sorted(self._addresses, key=lambda one: -self._responded_at.get(one, 0.0)):
                found = self._try(address, request)
                if isinstance(found, Answer):
                    self._responded_at[address] = time.monotonic()
                    return found
                failures.append(found)
            # If no node has ever responded, the addresses are probably wrong, so do not retry.
            may_wait = request.is_patient and self._responded_at and time.monotonic() + pause_s < give_up_at
            if not may_wait or self._interrupted.wait(pause_s):
                raise _one_of(failures)
            pause_s = min(2 * pause_s, _MAX_BACKOFF_S)

    def interrupt(self) -> None:
        """Cancel all requests in progress, including requests in other threads."""
        self._interrupted.set()
        for connection in tuple(self._busy):
            connection.interrupt()

    def close(self) -> None:
        """Close the connections. The next request opens a new connection."""
        for connection in (*self._busy, *itertools.chain(*self._idle.values())):
            connection.close()
        self._idle.clear()

    def _try(self, address: Address, request: Request) -> Answer | Error:
        """Send a request to one node. Return its response, or the error if another node should be tried.

        The error is raised instead if retrying the request would be unsafe.
        """
        try:
            connection = self._connection(address)
        except ConnectionFailed as error:
            return error
        self._busy.add(connection)
        timeout_s = self._timeout_s or (PATIENCE_S if request.is_patient else None)
        try:
            response = connection.send(request, self._headers, timeout_s)
            answer = Answer(address.url, response, functools.partial(self._end, connection))
        except ConnectionFailed as error:
            if request.is_repeatable and not self._interrupted.is_set():
                return error
            raise
        self._responded_at.setdefault(address, 0.0)
        if answer.status not in _UNAVAILABLE_STATUSES:
            return answer
        refusal = Unavailable(answer.document()["error"])
        if answer.status == _OUTCOME_UNKNOWN and not request.is_repeatable:
            raise refusal
        return refusal

    def _connection(self, address: Address) -> Connection:
        idle = self._idle[address]
        while idle:
            connection = idle.pop()
            if connection.is_usable():
                return connection
            connection.close()
        return Connection(address, self._tls)

    def _end(self, connection: Connection, is_usable: bool) -> None:
        self._busy.discard(connection)
        if is_usable:
            self._idle[connection.address].append(connection)
        else:
            connection.close()


def _one_of(failures: Sequence[Error]) -> Error:
    """Return the error for a request that no node served, preferring an error that a node reported."""
    said = [failure for failure in failures if isinstance(failure, Unavailable)]
    return said[0] if said else ConnectionFailed("; ".join(map(str, failures)))
