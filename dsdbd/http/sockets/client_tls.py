"""TLS for HTTPS clients, with support for a half-close.

The TLS transports of asyncio and uvloop close the connection as soon as the client ends its side. They would discard
the response, and any part of the request that the server has not read yet.
"""

from __future__ import annotations

import asyncio
import contextlib
import ssl
from typing import TYPE_CHECKING, Any, cast

from dsdbd.limits import PREAMBLE_TIMEOUT_S

if TYPE_CHECKING:
    from collections.abc import Callable

_RECORD_BYTES = 16 << 10
_PIECE_BYTES = 256 << 10
"""The most that is encrypted at once. OpenSSL's buffer keeps its largest size for the life of the connection."""


class ClientTls(asyncio.Transport, asyncio.Protocol):
    """The protocol of a TCP connection, and the transport of the protocol that it creates after the handshake."""

    _tcp: asyncio.Transport
    _handshake_timer: asyncio.TimerHandle

    def __init__(self, context: ssl.SSLContext, make_protocol: Callable[[], asyncio.Protocol]) -> None:
        super().__init__()
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._make_protocol = make_protocol
        self._protocol = asyncio.Protocol()
        self._is_established = self._has_received_eof = self._has_sent_eof = False

    # --- called by the event loop

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Wait for the handshake."""
        self._tcp = cast("asyncio.Transport", transport)
        self._handshake_timer = asyncio.get_running_loop().call_later(PREAMBLE_TIMEOUT_S, self.abort)

    def data_received(self, data: bytes) -> None:
        """Continue the handshake, and pass on all complete records."""
        if self._has_received_eof or self._has_sent_eof:
            return
        self._incoming.write(data)
        parts, has_ended, is_broken = [], False, False
        try:
            if not self._is_established:
                self._tls.do_handshake()
                self._handshake_timer.cancel()
                self._is_established, self._protocol = True, self._make_protocol()
                self._protocol.connection_made(self)
            while self._incoming.pending and not has_ended:
                parts.append(self._tls.read(_RECORD_BYTES))
                has_ended = not parts[-1]
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLError:
            is_broken = True
        self._flush()
        if plain := b"".join(parts):
            self._protocol.data_received(plain)
        if is_broken:
            self._tcp.close()
        elif has_ended:
            self.eof_received()

    def eof_received(self) -> bool:
        """Report the end of the client's data. HTTP's own framing detects a truncated request."""
        is_first, self._has_received_eof = not self._has_received_eof, True
        if is_first and not self._protocol.eof_received():
            self.close()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        """Notify the protocol, and release it."""
        self._handshake_timer.cancel()
        protocol, self._protocol = self._protocol, asyncio.Protocol()
        protocol.connection_lost(exc)

    def pause_writing(self) -> None:
        """Report that the send buffer is full."""
        self._protocol.pause_writing()

    def resume_writing(self) -> None:
        """Report that the send buffer has drained."""
        self._protocol.resume_writing()

    # --- called by the protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send data."""
        try:
            for at in range(0, len(data), _PIECE_BYTES):
                self._tls.write(data[at : at + _PIECE_BYTES])
                self._flush()
        except ssl.SSLError:
            self.abort()

    def _flush(self) -> None:
        if (data := self._outgoing.read()) and not self._tcp.is_closing():
            self._tcp.write(data)

    def can_write_eof(self) -> bool:
        """Return True, because each side of the connection ends separately."""
        return True

    def write_eof(self) -> None:
        """Tell the client that the response is complete, and discard what it still sends."""
        self._has_sent_eof = True
        with contextlib.suppress(ssl.SSLError):  # the client has not ended its side yet
            self._tls.unwrap()
        self._flush()

    def close(self) -> None:
        """Close the connection after the buffered data has been sent."""
        self.write_eof()
        self._tcp.close()

    def abort(self) -> None:
        """Close the connection immediately."""
        self._tcp.abort()

    def is_closing(self) -> bool:
        """Return True if nothing more can be sent."""
        return self._tcp.is_closing()

    def pause_reading(self) -> None:
        """Stop receiving data."""
        self._tcp.pause_reading()

    def resume_reading(self) -> None:
        """Continue to receive data."""
        self._tcp.resume_reading()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        """Set the amount of unsent data at which writers have to wait."""
        self._tcp.set_write_buffer_limits(high, low)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        """Pass all further events to another protocol."""
        self._protocol = cast("asyncio.Protocol", protocol)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return the TLS context, or a property of the TCP connection."""
        return self._tls.context if name == "sslcontext" else self._tcp.get_extra_info(name, default)
