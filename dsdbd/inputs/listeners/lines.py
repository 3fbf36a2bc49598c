"""Long-lived connections on which agents send lines of text and expect no response."""

from __future__ import annotations

import asyncio
import resource
from typing import TYPE_CHECKING, cast

from dsdbd.limits import MAX_LINE_BYTES

if TYPE_CHECKING:
    from dsdbd.inputs.listeners.batcher import Batcher


_PART_OF_FILES = 4


def _max_connections() -> int:
    """Return the connection limit per listener, which leaves file descriptors for the storage engine."""
    return resource.getrlimit(resource.RLIMIT_NOFILE)[0] // _PART_OF_FILES


class LineConnection(asyncio.Protocol):
    """Passes complete lines to the batcher. The last line of a connection does not need a trailing newline."""

    def __init__(self, batcher: Batcher) -> None:
        self.batcher = batcher
        self.transport: asyncio.Transport | None = None
        self._part = b""
        self._is_skipping = False
        """Whether the current line is too long and the rest of it is being discarded."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Register the connection with the batcher, and abort it if the listener has too many connections."""
        self.transport = cast("asyncio.Transport", transport)
        if self.batcher.sources >= _max_connections():
            self.transport.abort()
        self.batcher.counters["connsActive"] += 1
        self.batcher.counters["connsHandled"] += 1
        self.batcher.add_source(self)

    def connection_lost(self, _: Exception | None) -> None:
        """Unregister the connection, and pass any final unterminated line to the batcher."""
        self.batcher.counters["connsActive"] -= 1
        self.batcher.remove_source(self)
        if self._part:
            self.take(self._part)
            self._part = b""

    def data_received(self, data: bytes) -> None:
        """Pass the complete lines to the batcher, and buffer the remainder."""
        end = data.rfind(b"\n") + 1
        if self._is_skipping:
            start = data.find(b"\n") + 1
            if not start:
                return
            self._is_skipping = False
            data, end = data[start:], end - start
        if end:
            self.take(self._part + data[:end])
            self._part = data[end:]
        else:
            self._part += data
        if len(self._part) > MAX_LINE_BYTES:
            self.batcher.refuse(1, f"a line is longer than {MAX_LINE_BYTES} bytes")
            self._part, self._is_skipping = b"", True

    def take(self, lines: bytes) -> None:
        """Pass complete lines to the batcher."""
        self.batcher.add(lines)

    def pause(self) -> None:
        """Stop reading, which applies backpressure to the sender."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.pause_reading()

    def resume(self) -> None:
        """Resume reading from the connection."""
        if self.transport is not None and not self.transport.is_closing():
            self.transport.resume_reading()

    def close(self) -> None:
        """Close the connection."""
        if self.transport is not None:
            self.transport.close()
