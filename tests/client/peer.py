"""A fake node that sends prepared responses."""

from __future__ import annotations

import contextlib
import re
import socket
import threading
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterator

CHUNKED = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"


class Peer:
    """Responds to each request with the next of ``answers``, and disconnects after an empty or incomplete one.

    When no responses are left, it waits for the client to disconnect. ``requests`` holds the request bodies,
    ``connections`` counts accepted connections, and ``left`` is set when a client closes its connection.
    """

    def __init__(self, *answers: bytes) -> None:
        self.answers = list(answers)
        self.requests: list[bytes] = []
        self.connections = 0
        self.left = threading.Event()
        self._socket = socket.create_server(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._socket.getsockname()[1]}"
        threading.Thread(target=self._accept, daemon=True).start()

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                connection, _ = self._socket.accept()
                self.connections += 1
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        with connection, connection.makefile("rb") as incoming, contextlib.suppress(OSError):
            while incoming.readline():
                head = b"".join(iter(incoming.readline, b"\r\n"))
                found = re.search(rb"Content-Length: (\d+)", head)
                assert found is not None
                self.requests.append(incoming.read(int(found[1])))
                if not self.answers:
                    incoming.read()
                    break
                answer = self.answers.pop(0)
                connection.sendall(answer)
                if not answer or (answer.startswith(CHUNKED) and not answer.endswith(b"0\r\n\r\n")):
                    return
        self.left.set()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)
        self._socket.close()


@contextlib.contextmanager
def peers(*answers: tuple[bytes, ...]) -> Iterator[list[Peer]]:
    """Start one peer for each sequence of responses."""
    made = [Peer(*its) for its in answers]
    try:
        yield made
    finally:
        for peer in made:
            peer.close()


def whole(body: bytes, status: str = "200 OK") -> bytes:
    """Return a response with a Content-Length header."""
    return f"HTTP/1.1 {status}\r\nContent-Length: {len(body)}\r\n\r\n".encode() + body


def chunk(body: bytes) -> bytes:
    """Return one chunk of a response that starts with CHUNKED; an empty chunk ends the response."""
    return b"%x\r\n%s\r\n" % (len(body), body)
