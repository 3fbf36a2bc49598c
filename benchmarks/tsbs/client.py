"""A low-overhead HTTP/1.1 client with keep-alive. It must be cheap because it shares the CPUs with the server."""

from __future__ import annotations

import socket
from dataclasses import dataclass

_RECEIVE_BYTES = 1 << 18


class BadAnswer(Exception):
    """The server closed the connection or sent invalid HTTP."""


@dataclass(frozen=True)
class HttpResponse:
    """The status, the unparsed headers and the body of an HTTP response."""

    status: int
    head: bytes
    body: bytes

    def header(self, name: str) -> str | None:
        """Return the value of a header, or None if it is absent. The name is case-insensitive."""
        return header(self.head, name)


def header(head: bytes, name: str) -> str | None:
    """Return the value of a header in an unparsed header block, or None if it is absent."""
    for line in head.split(b"\r\n")[1:]:
        key, _, value = line.partition(b":")
        if key.strip().lower() == name.lower().encode():
            return value.strip().decode()
    return None


def message(method: str, target: str, host: str, body: bytes | bytearray = b"") -> bytes:
    """Return a serialized HTTP request."""
    length = f"Content-Length: {len(body)}\r\n" if method == "POST" else ""
    return f"{method} {target} HTTP/1.1\r\nHost: {host}\r\n{length}\r\n".encode() + body


class Connection:
    """An HTTP connection that is opened by the constructor. Any request can raise OSError or BadAnswer."""

    def __init__(self, host: str, port: int, timeout_s: float = 300.0) -> None:
        self.host = f"{host}:{port}"
        self._socket = socket.create_connection((host, port), timeout_s)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._buffer = bytearray()

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def __enter__(self) -> Connection:
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    def get(self, target: str) -> HttpResponse:
        """Send a GET request and return the response."""
        return self.exchange(message("GET", target, self.host))

    def post(self, target: str, body: bytes | bytearray = b"") -> HttpResponse:
        """Send a POST request without copying the body, and return the response."""
        head = f"POST {target} HTTP/1.1\r\nHost: {self.host}\r\nContent-Length: {len(body)}\r\n\r\n".encode()
        self._socket.sendall(head)
        if body:
            self._socket.sendall(body)
        return self._read()

    def exchange(self, request: bytes) -> HttpResponse:
        """Send a serialized request and return the response."""
        self._socket.sendall(request)
        return self._read()

    def _more(self) -> None:
        chunk = self._socket.recv(_RECEIVE_BYTES)
        if not chunk:
            raise BadAnswer("the server closed the connection in the middle of a response")
        self._buffer += chunk

    def _take(self, size: int) -> bytes:
        while len(self._buffer) < size:
            self._more()
        taken = bytes(memoryview(self._buffer)[:size])
        del self._buffer[:size]
        return taken

    def _take_line(self) -> bytes:
        while (end := self._buffer.find(b"\r\n")) < 0:
            self._more()
        return self._take(end + 2)[:-2]

    def _read(self) -> HttpResponse:
        while (end := self._buffer.find(b"\r\n\r\n")) < 0:
            self._more()
        head = self._take(end + 4)[:-2]
        if not head.startswith(b"HTTP/1.1 "):
            raise BadAnswer(f"not an HTTP response: {head[:80]!r}")
        status = int(head[9:12])
        if status == 204:
            return HttpResponse(status, head, b"")
        if (length := header(head, "Content-Length")) is not None:
            return HttpResponse(status, head, self._take(int(length)))
        if header(head, "Transfer-Encoding") != "chunked":
            raise BadAnswer(f"a response of unknown length: {head!r}")
        chunks = []
        while size := int(self._take_line().partition(b";")[0], 16):
            chunks.append(self._take(size))
            self._take_line()
        while self._take_line():
            pass
        return HttpResponse(status, head, b"".join(chunks))
