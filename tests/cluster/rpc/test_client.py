"""Requests to a peer that is slow, down or recovering: request lanes are isolated and failures are fast."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

import pytest
from aiohttp import web

from dsdbd import limits
from dsdbd.cluster.rpc.channel import Channel, Lane, PeerUnreachable, lane_of
from dsdbd.cluster.rpc.circuit_breaker import FAILURES_TO_OPEN
from dsdbd.cluster.rpc.client import PeerClient
from dsdbd.system.process.query_job import QueryJob, Tenant, current_job
from dsdbd.system.tls.link_security import LinkSecurity
from tests.live.daemons import free_port

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable

DEADLINE_S = 60.0
"""The timeout for operations that would otherwise hang."""
WRITE, READ, BULK, CONTROL = "/internal/shards/1?index=1", "/internal/read", "/internal/files/1", "/cluster/state"


@dataclass
class Peer:
    """A fake peer that responds to requests, except on the paths in ``hanging``."""

    address: str
    hanging: set[str] = field(default_factory=set)
    asked: dict[str, int] = field(default_factory=dict)
    released: asyncio.Event = field(default_factory=asyncio.Event)
    body: bytes = b"done"

    async def answer(self, request: web.Request) -> web.Response:
        self.asked[request.path] = self.asked.get(request.path, 0) + 1
        if request.path in self.hanging:
            await self.released.wait()
        return web.Response(body=self.body)


@asynccontextmanager
async def peer_and_client(write_connections: int = 2) -> AsyncIterator[tuple[Peer, PeerClient]]:
    peer = Peer(f"127.0.0.1:{free_port()}")
    app = web.Application()
    app.router.add_route("*", "/{path:.*}", peer.answer)
    runner = web.AppRunner(app, shutdown_timeout=0.1)
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", int(peer.address.split(":")[1])).start()
    client = PeerClient(LinkSecurity(b"secret" * 6), lambda: ("cluster", "node"), write_connections=write_connections)
    try:
        yield peer, client
    finally:
        peer.released.set()
        await client.close()
        await runner.cleanup()


def call(client: PeerClient, peer: Peer, path: str, timeout_s: float = DEADLINE_S) -> Awaitable[bytes]:
    return client.call(peer.address, "POST", path, b"body", timeout_s=timeout_s)


async def download(client: PeerClient, peer: Peer) -> bytes:
    stream = client.stream(peer.address, "GET", BULK, timeout_s=DEADLINE_S, piece_bytes=1024, last_resort=True)
    async with stream as pieces:
        return b"".join([piece async for piece in pieces])


async def until(condition: Callable[[], bool]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not condition():
            await asyncio.sleep(0.01)


def test_paths_map_to_lanes() -> None:
    assert [lane_of(path) for path in (WRITE, READ, BULK, CONTROL, "/cluster/pulse", "/?index=3")] == [
        Lane.WRITE,
        Lane.READ,
        Lane.BULK,
        Lane.CONTROL,
        Lane.PULSE,
        Lane.CONTROL,
    ]


def test_hanging_writes_do_not_block_other_lanes() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging.add("/internal/shards/1")
            writes = [asyncio.ensure_future(call(client, peer, WRITE)) for _ in range(10)]
            await until(lambda: peer.asked.get("/internal/shards/1", 0) == 2)
            for path in (READ, BULK, CONTROL):
                assert await asyncio.wait_for(call(client, peer, path), DEADLINE_S) == b"done"
            assert peer.asked["/internal/shards/1"] == 2, "two connections carry writes, the others wait"
            peer.released.set()
            assert await asyncio.gather(*writes) == [b"done"] * 10

    asyncio.run(scenario())


def test_queue_for_slow_peer_is_bounded(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(limits, "MAX_PEER_REQUESTS_WAITING", 3)

    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging.add("/internal/shards/1")
            writes = [asyncio.ensure_future(call(client, peer, WRITE)) for _ in range(5)]
            await until(lambda: peer.asked.get("/internal/shards/1", 0) == 2)
            with pytest.raises(PeerUnreachable, match="3 requests are already queued for ") as refused:
                await call(client, peer, WRITE)
            assert not refused.value.sent
            with pytest.raises(PeerUnreachable, match="waiting for earlier requests") as late:
                writes.pop().cancel()
                await asyncio.sleep(0)
                await call(client, peer, WRITE, timeout_s=0.05)
            assert not late.value.sent
            assert client.breaker_counts(peer.address) == (0, 0), "a queue says nothing of the peer"
            peer.released.set()
            assert await asyncio.gather(*writes) == [b"done"] * 4

    asyncio.run(scenario())


def test_a_read_outwaits_its_timeout_behind_working_reads() -> None:
    async def scenario() -> None:
        channel = Channel("peer:8088", Lane.READ, 1, LinkSecurity())

        async def read() -> None:
            async with channel.slot(0.001):
                pass

        async with channel.slot(DEADLINE_S):
            queued = asyncio.create_task(read())
            await until(lambda: len(channel.requests) == 2 or queued.done())
            await asyncio.sleep(0.05)
            assert not queued.done()
        await queued

    asyncio.run(scenario())


@pytest.mark.parametrize(("size", "other", "sent"), [(3 << 20, "viewer", 2), (3 << 20, "analyst", 9), (1, "viewer", 9)])
def test_only_large_reads_on_a_shared_peer_are_limited(size: int, other: str, sent: int, monkeypatch) -> None:
    monkeypatch.setattr("os.sched_getaffinity", lambda _: {0, 1})

    async def scenario() -> None:
        async with peer_and_client() as (peer, client):

            async def read(user: str, path: str) -> bytes:
                current_job.set(QueryJob(Tenant(user, "d")))
                return await call(client, peer, path)

            peer.body = bytes(size)
            await read("analyst", f"{READ}/first")
            peer.body, peer.hanging = b"done", {READ}
            await read(other, f"{READ}/panel")
            reports = asyncio.gather(*(read("analyst", READ) for _ in range(9)))
            await until(lambda: peer.asked.get(READ, 0) >= sent)
            await read(other, f"{READ}/panel")
            assert peer.asked[READ] == sent
            peer.released.set()
            assert await reports == [b"done"] * 9

    asyncio.run(scenario())


def test_queued_reads_give_up_on_a_silent_peer() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging.add(READ)
            reads = [call(client, peer, READ, timeout_s=0.05) for _ in range(10 * limits.MAX_PEER_CONNECTIONS)]
            *_, last = await asyncio.gather(*reads, return_exceptions=True)
            assert "waiting for earlier requests" in str(last)

    asyncio.run(scenario())


def test_requests_to_down_peer_fail_immediately() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging |= {"/internal/shards/1", "/internal/read"}
            under_way = [asyncio.ensure_future(call(client, peer, path)) for path in (WRITE, WRITE, WRITE, READ)]
            await until(lambda: sum(peer.asked.values()) == 3)
            client.set_down(peer.address, "it is unreachable")
            broken = await asyncio.wait_for(asyncio.gather(*under_way, return_exceptions=True), DEADLINE_S)
            assert [error.sent for error in broken if isinstance(error, PeerUnreachable)] == [True, True, False, True]
            asked = sum(peer.asked.values())
            for path in (WRITE, BULK):
                with pytest.raises(PeerUnreachable, match="is down: it is unreachable") as refused:
                    await call(client, peer, path)
                assert not refused.value.sent
            assert sum(peer.asked.values()) == asked
            assert client.recently_unreachable(peer.address)
            assert await call(client, peer, CONTROL) == b"done"
            peer.hanging.clear()
            assert await call(client, peer, READ) == b"done", "the last resort of a read"
            client.set_up(peer.address)
            assert not client.recently_unreachable(peer.address)
            for path in (WRITE, READ, BULK):
                assert await call(client, peer, path) == b"done"

    asyncio.run(scenario())


def test_repeated_failures_open_circuit_breaker() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging.add("/internal/shards/1")
            for _ in range(FAILURES_TO_OPEN):
                with pytest.raises(PeerUnreachable, match="no response") as failed:
                    await call(client, peer, WRITE, timeout_s=0.05)
                assert failed.value.sent
            assert client.breaker_counts(peer.address) == (1, 1)
            asked = peer.asked["/internal/shards/1"]
            with pytest.raises(PeerUnreachable, match=r"the circuit breaker for .* is open") as refused:
                await call(client, peer, WRITE)
            assert not refused.value.sent
            assert peer.asked["/internal/shards/1"] == asked
            assert await call(client, peer, READ) == b"done", "its reads go well"
            peer.hanging.clear()
            client.set_up(peer.address)
            assert await call(client, peer, WRITE) == b"done"
            assert client.breaker_counts(peer.address) == (0, 1)

    asyncio.run(scenario())


def test_reads_resume_after_peer_recovers() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging.add("/internal/read")
            for _ in range(FAILURES_TO_OPEN):
                with pytest.raises(PeerUnreachable, match="no response"):
                    await call(client, peer, READ, timeout_s=0.05)
            assert client.recently_unreachable(peer.address)
            peer.hanging.clear()
            client.set_up(peer.address)
            assert not client.recently_unreachable(peer.address), "else no read would ever find out"
            assert await call(client, peer, READ) == b"done"
            assert client.breaker_counts(peer.address) == (0, 1)

    asyncio.run(scenario())


def test_last_resort_request_bypasses_open_breaker() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            peer.hanging |= {READ, BULK}
            for path in (READ, BULK) * FAILURES_TO_OPEN:
                with pytest.raises(PeerUnreachable, match="no response"):
                    await call(client, peer, path, timeout_s=0.05)
            assert client.breaker_counts(peer.address) == (2, 2)
            peer.hanging.clear()
            assert await call(client, peer, READ) == b"done"
            assert await download(client, peer) == b"done"
            assert client.breaker_counts(peer.address) == (0, 2)

    asyncio.run(scenario())


def test_last_resort_request_to_down_peer_requires_successful_probe() -> None:
    async def scenario() -> None:
        async with peer_and_client() as (peer, client):
            client.set_down(peer.address, "it is unreachable")
            assert await client.call(peer.address, "POST", BULK, timeout_s=DEADLINE_S, last_resort=True) == b"done"
            assert await download(client, peer) == b"done"
            peer.hanging.add("/cluster/pulse")
            with pytest.raises(PeerUnreachable, match="is down: no response") as failed:
                await download(client, peer)
            assert not failed.value.sent
            assert peer.asked[BULK] == 2

    asyncio.run(scenario())


@pytest.mark.parametrize("path", [WRITE, "/internal/delete", READ, BULK])
def test_peer_restart_does_not_open_breaker(path: str) -> None:
    async def scenario() -> None:
        port = free_port()
        client = PeerClient(LinkSecurity(b"secret" * 6), lambda: ("cluster", "node"))

        async def fail(reason: str) -> None:
            for _ in range(FAILURES_TO_OPEN + 1):
                with pytest.raises(PeerUnreachable, match=reason):
                    await client.call(f"127.0.0.1:{port}", "POST", path, timeout_s=DEADLINE_S)

        try:
            async with await asyncio.start_server(lambda _, writer: writer.close(), "127.0.0.1", port):
                await fail("no response")
            await fail("connection refused")
            assert client.breaker_counts(f"127.0.0.1:{port}") == (0, 0)
        finally:
            await client.close()

    asyncio.run(scenario())


def test_refused_connection_is_reported() -> None:
    async def scenario() -> None:
        client = PeerClient(LinkSecurity(b"secret" * 6), lambda: ("cluster", "node"))
        try:
            with pytest.raises(PeerUnreachable, match="connection refused") as failed:
                await client.call(f"127.0.0.1:{free_port()}", "GET", CONTROL, timeout_s=DEADLINE_S)
            assert (failed.value.sent, failed.value.refused) == (False, True)
        finally:
            await client.close()

    asyncio.run(scenario())
