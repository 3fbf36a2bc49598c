"""A pool of connections to one server, for threads that send requests concurrently."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from dsdb_cli.server.client import Client


class ClientPool:
    """A thread-safe pool of clients. Connections are kept open for reuse."""

    def __init__(self, client: Client) -> None:
        self._original = client
        self._idle: list[Client] = []

    @contextmanager
    def client(self) -> Iterator[Client]:
        """Borrow a client for exclusive use during the ``with`` block."""
        try:
            client = self._idle.pop()
        except IndexError:
            client = self._original.copy()
        try:
            yield client
        finally:
            self._idle.append(client)

    def close(self) -> None:
        """Close the idle connections. The pool remains usable."""
        while self._idle:
            self._idle.pop().close()
