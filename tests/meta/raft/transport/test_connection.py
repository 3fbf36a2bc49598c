"""A TLS connection to a peer that disappears without closing it."""

from __future__ import annotations

import asyncio
import ssl
from pathlib import Path
from typing import Any

from dsdbd.meta.raft.transport.connection import Connections
from dsdbd.meta.raft.transport.handshake import Credentials, derive_key
from tests.helpers.certificates import make_certificate


class Silent(asyncio.Protocol):
    """A peer that does not read."""

    def __init__(self) -> None:
        self.transport: Any = None
        self.ended = asyncio.Event()

    def connection_made(self, transport: Any) -> None:
        self.transport = transport
        transport.pause_reading()

    def connection_lost(self, _: Exception | None) -> None:
        self.ended.set()


def test_second_close_aborts_connection_to_unresponsive_peer(tmp_path: Path) -> None:
    make_certificate(tmp_path / "pem")
    server_side = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    server_side.load_cert_chain(tmp_path / "pem")

    async def close_often() -> None:
        loop = asyncio.get_running_loop()
        peer = Silent()
        server = await loop.create_server(lambda: peer, "127.0.0.1", 0, ssl=server_side)
        identity = Credentials("a:1", "c1", derive_key(b"right", "c1"))
        connections: Any = Connections(lambda: identity, None, lambda *_: None)  # type: ignore[arg-type]
        made = connections.accept()
        client_side = ssl.create_default_context(cafile=str(tmp_path / "pem"))
        await loop.create_connection(lambda: made, *server.sockets[0].getsockname(), ssl=client_side)
        assert made in connections.in_handshake
        for _ in range(3):
            made.close()
        async with asyncio.timeout(20):
            while connections.in_handshake:
                await asyncio.sleep(0.01)
            server.close()
            peer.transport.abort()
            await peer.ended.wait()

    asyncio.run(close_often())
