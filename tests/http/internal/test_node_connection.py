"""Writes and probes from other nodes bypass aiohttp if their headers authenticate the sender."""

from __future__ import annotations

import asyncio
import random
import re
from contextlib import asynccontextmanager
from functools import partial
from typing import TYPE_CHECKING

import pytest
import uvloop

from dsdbd.cluster.rpc import signing
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.cluster.rpc.response_reader import ResponseReader
from dsdbd.errors import Overloaded, SecretRejected
from dsdbd.http.auth.node_signature import NodeSignatures
from dsdbd.http.internal import node_connection
from dsdbd.http.internal.node_connection import NodeConnection, NodeConnections, NodeRoute
from dsdbd.system.tls.link_security import LinkSecurity
from dsdbd.system.tls.node_certificates import from_secrets
from tests.helpers.lone_node import CLUSTER, lone_node, state_of

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
    from pathlib import Path

SECRET = b"s" * 32
PATH = "/internal/shards/7?index=1"


class Ordinary(asyncio.Protocol):
    """A stand-in for the aiohttp server that responds to any input with the body ``ordinary``."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = transport

    def data_received(self, data: bytes) -> None:
        assert isinstance(self.transport, asyncio.Transport)
        self.transport.write(b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nordinary")
        del data


def begin(path: re.Match[str], headers: Mapping[str, str]) -> Callable[[bytes], Awaitable[bytes]]:
    assert headers[signing.CLUSTER_HEADER] == CLUSTER

    async def answer(body: bytes) -> bytes:
        if body == b"refuse":
            raise Overloaded("too many points")
        if body == b"break":
            raise ValueError("a defect")
        return f"{path[1]}:{len(body)}".encode() if body else b""

    return answer


@asynccontextmanager
async def server(directory: Path) -> AsyncIterator[tuple[str, NodeConnections]]:
    node = lone_node(directory, state_of())
    route = NodeRoute("POST", re.compile(r"/internal/shards/([0-9]+)(?:\?.*)?"), "shards", begin)
    shared = NodeConnections(NodeSignatures(node), (route,))
    loop = asyncio.get_running_loop()
    listening = await loop.create_server(partial(NodeConnection, shared, Ordinary), "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{listening.sockets[0].getsockname()[1]}", shared
    finally:
        listening.close()
        await shared.stop(1.0)


@pytest.mark.slow
def test_sequential_signed_requests(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with server(tmp_path) as (address, shared):
            peers = PeerClient(LinkSecurity(SECRET), lambda: (CLUSTER, "node"))
            call = partial(peers.call, address, "POST", PATH, timeout_s=20)
            for size in (1, 3_000_000, 0, 5):
                assert await call(b"x" * size) == (f"7:{size}".encode() if size else b"")
            with pytest.raises(Overloaded, match="too many points"):
                await call(b"refuse")
            with pytest.raises(Exception, match="internal error"):
                await call(b"break")
            assert await call(b"x") == b"7:1"
            assert len(shared.open) == 1
            assert await peers.call(address, "POST", "/internal/other", b"x", timeout_s=20) == b"ordinary"
            assert len(shared.open) == 1
            stranger = PeerClient(LinkSecurity(b"t" * 32), lambda: (CLUSTER, "node"))
            assert await stranger.call(address, "POST", PATH, b"x", timeout_s=20) == b"ordinary"
            await asyncio.gather(peers.close(), stranger.close())

    asyncio.run(scenario())


@pytest.mark.slow
def test_large_encrypted_response_overtakes_a_stalled_one(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(node_connection, "KEEPALIVE_S", 0.001)
    body, contexts = random.Random(1).randbytes(12_000_001), from_secrets([SECRET])
    headers = signing.signed_headers(SECRET, method="POST", path_qs=PATH, cluster_id=CLUSTER, sender="n", body=b"")
    lines = [f"POST {PATH} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items()), "Content-Length: 0"]
    route = NodeRoute("POST", re.compile(".*"), "read", lambda *_: lambda _: asyncio.sleep(0.01, body), is_read=True)

    async def scenario() -> None:
        shared = NodeConnections(NodeSignatures(lone_node(tmp_path, state_of())), (route,))
        loop, factory = asyncio.get_running_loop(), partial(NodeConnection, shared, Ordinary)
        async with await loop.create_server(factory, "127.0.0.1", 0, ssl=contexts.server) as listening:
            address = listening.sockets[0].getsockname()
            streams = [await asyncio.open_connection(*address, ssl=contexts.client) for _ in range(3)]
            for _, writer in streams:
                writer.write("\r\n".join([*lines, "", ""]).encode())
            for reader, _ in (streams[2], streams[1]):
                parser, response = ResponseReader(2 * len(body)), None
                while response is None and (data := await reader.read(1 << 20)):
                    response = parser.feed(data)
                assert response is not None and response.body == body
            for _, writer in streams:
                writer.transport.abort()
            while shared.open:
                await asyncio.sleep(0.01)

    uvloop.run(asyncio.wait_for(scenario(), 120))


def test_body_that_does_not_match_signature_is_rejected(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with server(tmp_path) as (address, _):
            host, port = address.split(":")
            headers = signing.signed_headers(
                SECRET, method="POST", path_qs=PATH, cluster_id=CLUSTER, sender="n", body=b"abc"
            )
            lines = [f"POST {PATH} HTTP/1.1", *(f"{name}: {value}" for name, value in headers.items())]
            head = "\r\n".join([*lines, "Content-Length: 3", "", ""]).encode()
            reader, writer = await asyncio.open_connection(host, int(port))
            for body, status in ((b"abd", SecretRejected.http_status), (b"abc", 200)):
                # Send the request in two fragments, and reuse the connection for the next request.
                writer.write(head + body[:1])
                await writer.drain()
                await asyncio.sleep(0.01)
                writer.write(body[1:])
                answer = await reader.readuntil(b"\r\n\r\n")
                assert answer.startswith(b"HTTP/1.1 %d " % status)
                (length,) = re.findall(rb"Content-Length: (\d+)", answer)
                await reader.readexactly(int(length))
            writer.close()

    asyncio.run(scenario())
