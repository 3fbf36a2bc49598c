"""A client that sends individual PostgreSQL protocol messages."""

from __future__ import annotations

import socket
import struct
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from tests.live.daemons import Daemon

VERSION, ENCRYPTION, CANCEL = 3 << 16, 80_877_103, 80_877_102


class Wire:
    """One connection, without TLS."""

    def __init__(self, daemon: Daemon) -> None:
        self.socket = socket.create_connection((daemon.host, daemon.pgsql_port), timeout=20)

    def start(self, code: int, content: bytes = b"") -> None:
        """Send a startup-style message, which has no type byte."""
        self.socket.sendall(struct.pack(">II", len(content) + 8, code) + content)

    def begin(self, version: int = VERSION, **parameters: str) -> dict[bytes, bytes]:
        """Start a session, and return the last message of each type up to ReadyForQuery."""
        texts = [text.encode() + b"\0" for pair in parameters.items() for text in pair]
        self.start(version, b"".join(texts) + b"\0")
        return dict(self.until(b"Z"))

    def send(self, *messages: tuple[bytes, bytes]) -> None:
        """Send messages, each given as a type byte and a payload."""
        self.socket.sendall(b"".join(letter + struct.pack(">I", len(text) + 4) + text for letter, text in messages))

    def ask(self, text: str) -> list[tuple[bytes, bytes]]:
        """Send statements with the simple query protocol, and return all messages of the response."""
        self.send((b"Q", text.encode() + b"\0"))
        return self.until(b"Z")

    def until(self, letter: bytes) -> list[tuple[bytes, bytes]]:
        """Read messages up to and including the next one of this type. Raise ConnectionError on disconnect."""
        found = [self.message()]
        while found[-1][0] != letter:
            if not found[-1][0]:
                raise ConnectionError("the node has closed the connection")
            found.append(self.message())
        return found

    def message(self) -> tuple[bytes, bytes]:
        """Read the next message; its type is empty if the node has closed the connection."""
        head = self.bytes(5)
        return head[:1], self.bytes(int.from_bytes(head[1:], "big") - 4) if head else b""

    def bytes(self, count: int) -> bytes:
        """Read ``count`` bytes, or fewer if the connection closes."""
        found = b""
        while len(found) < count and (more := self.socket.recv(count - len(found))):
            found += more
        return found

    def __enter__(self) -> Wire:
        return self

    def __exit__(self, *_: object) -> None:
        self.socket.close()


def letters(messages: list[tuple[bytes, bytes]]) -> str:
    """Return the type bytes of the messages as a string, in which ``DDD`` means three rows."""
    return b"".join(letter for letter, _ in messages).decode()


def fields(error: bytes) -> dict[str, str]:
    """Return the fields of an error or notice by field code."""
    return {part[:1].decode(): part[1:].decode() for part in error.split(b"\0") if part}
