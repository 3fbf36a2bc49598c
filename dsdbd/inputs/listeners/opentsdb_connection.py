"""Connections on which agents use OpenTSDB's telnet protocol or its HTTP API."""

from __future__ import annotations

import asyncio
import re
from typing import TYPE_CHECKING, Final

from dsdbd.inputs.listeners.lines import LineConnection

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.inputs.listeners.batcher import Batcher

_VERSION_REQUEST = re.compile(rb"^[ \t]*version[ \t]*\r?$", re.MULTILINE)
_VERSION: Final = b"InfluxDB TSDB proxy"
"""InfluxDB 1.x's reply to ``version``. Agents send that command only to check that the server responds."""
_TLS_HANDSHAKE: Final = b"\x16"
_MAX_UNREAD_BYTES: Final = 4096


class OpentsdbConnection(LineConnection):
    """Receives telnet protocol lines, or hands the connection over to the HTTP server.

    As in OpenTSDB, the first byte determines the protocol: HTTP methods start with an uppercase letter, and telnet
    commands never do.
    """

    def __init__(self, batcher: Batcher, make_http: Callable[[], asyncio.Protocol]) -> None:
        super().__init__(batcher)
        self._make_http = make_http
        self._is_new = True

    def data_received(self, data: bytes) -> None:
        """Detect the protocol from the first bytes, then process lines or hand the connection over to HTTP."""
        if self._is_new and data[:1].isupper():
            self._hand_over(data)
        elif self._is_new and data[:1] == _TLS_HANDSHAKE:
            self.batcher.refuse(1, "a client started a TLS handshake, but tls-enabled is false")
            self.close()
        else:
            super().data_received(data)
        self._is_new = False

    def take(self, lines: bytes) -> None:
        """Reply to any ``version`` commands, and pass the lines to the batcher."""
        version_requests = len(_VERSION_REQUEST.findall(lines))
        # Stop replying to a client that does not read, because the replies would accumulate in memory.
        if (
            version_requests
            and self.transport is not None
            and self.transport.get_write_buffer_size() < _MAX_UNREAD_BYTES
        ):
            self.transport.write(_VERSION * version_requests)
        super().take(lines)

    def _hand_over(self, data: bytes) -> None:
        transport = self.transport
        assert transport is not None, "a transport exists while data is received"
        self.connection_lost(None)
        http = self._make_http()
        transport.set_protocol(http)
        http.connection_made(transport)
        http.data_received(data)
