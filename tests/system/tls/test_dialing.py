"""Tests of connecting to nodes with and without encryption support."""

from __future__ import annotations

import asyncio
import contextlib
import gc
import os
import socket
import threading
import time
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
import uvloop

from dsdbd.cluster.rpc.connection import PeerConnection
from dsdbd.errors import SecretRejected
from dsdbd.system.tls.dialing import PREAMBLE_BYTES, NotEncrypted, Purpose, dial
from dsdbd.system.tls.link_security import LinkSecurity, Mode

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Callable, Coroutine

SECRET, OTHER = b"a secret of the cluster", b"a secret of another one"
MESSAGE = b"the number of points in the cellar"


class Talker(asyncio.Protocol):
    """A protocol that sends one message and closes the connection."""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        assert isinstance(transport, asyncio.Transport)
        transport.write(MESSAGE)
        transport.close()


class Listener(asyncio.Protocol):
    """A protocol that records the received bytes until the connection closes."""

    def __init__(self, received: asyncio.Queue[bytes]) -> None:
        self.received = received
        self.data = b""

    def data_received(self, data: bytes) -> None:
        self.data += data

    def connection_lost(self, _: Exception | None) -> None:
        self.received.put_nowait(self.data)


@contextlib.asynccontextmanager
async def node(security: LinkSecurity | None) -> AsyncIterator[tuple[int, asyncio.Queue[bytes]]]:
    """Run a fake node and yield its port and received data. Without ``security``, it acts like the first release."""
    loop, received = asyncio.get_running_loop(), asyncio.Queue[bytes]()

    async def serve() -> None:
        while True:
            accepted, _ = await loop.sock_accept(listening)
            head = await loop.sock_recv(accepted, PREAMBLE_BYTES)
            if head != Purpose.HTTP.value[1]:
                received.put_nowait(head + await loop.sock_recv(accepted, 1000))
                accepted.close()
            elif security is None:
                await loop.sock_sendall(accepted, b"HTTP/1.1 400 Bad Request\r\n\r\n")
                accepted.close()
            else:
                contexts = await security.contexts()
                assert contexts is not None
                with contextlib.suppress(OSError):
                    await loop.connect_accepted_socket(lambda: Listener(received), accepted, ssl=contexts.server)

    with socket.create_server(("127.0.0.1", 0)) as listening:
        listening.setblocking(False)
        serving = asyncio.create_task(serve())
        try:
            yield listening.getsockname()[1], received
        finally:
            serving.cancel()
            await asyncio.gather(serving, return_exceptions=True)


async def send(port: int, security: LinkSecurity) -> None:
    await dial("127.0.0.1", port, lambda _: Talker(), Purpose.HTTP, security, 10.0)


@pytest.mark.slow
def test_nodes_that_support_encryption_use_it() -> None:
    async def act() -> None:
        async with node(LinkSecurity(SECRET)) as (port, received):
            await send(port, LinkSecurity(SECRET, mode=Mode.ALWAYS))
            assert await received.get() == MESSAGE
            with pytest.raises(SecretRejected, match="untrusted certificate"):
                await send(port, LinkSecurity(OTHER, mode=Mode.ALWAYS))

    asyncio.run(act())


def test_plaintext_fallback_is_allowed_only_below_feature_level_2() -> None:
    async def act() -> None:
        security = LinkSecurity(SECRET, on_loopback=False)
        async with node(None) as (port, received):
            for level in (0, 1):
                security.follow(level)
                await send(port, security)
                assert await received.get() == MESSAGE
            security.follow(2)
            with pytest.raises(NotEncrypted):
                await send(port, security)

    asyncio.run(act())


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
@pytest.mark.slow
def test_a_broken_handshake_closes_its_own_socket_only(run: Callable[[Coroutine[Any, Any, None]], None]) -> None:
    """The socket's descriptor is released immediately, and the next opened file reuses it."""

    async def act() -> None:
        security = LinkSecurity(SECRET, mode=Mode.ALWAYS)
        with socket.create_server(("127.0.0.1", 0)) as listening:
            breaking = threading.Thread(target=lambda: [listening.accept()[0].close() for _ in range(10)])
            breaking.start()
            for _ in range(10):
                with contextlib.suppress(OSError):
                    await send(listening.getsockname()[1], security)
                with Path(os.devnull).open() as file:
                    await asyncio.sleep(0.001)
                    gc.collect()
                    os.fstat(file.fileno())
            breaking.join()

    run(act())


def test_a_dial_can_be_cancelled_at_every_step() -> None:
    """The event loop is so slow that the peer always responds within one iteration."""
    security, errors = LinkSecurity(SECRET, mode=Mode.ALWAYS), []

    async def connects_within(port: int, steps: int) -> bool:
        loop = asyncio.get_running_loop()
        loop.add_writer(writable.fileno(), loop.call_soon, time.sleep, 0.01)  # pauses just before each poll
        loop.set_exception_handler(lambda _, context: errors.append(context))
        dialing = asyncio.create_task(dial("127.0.0.1", port, PeerConnection, Purpose.HTTP, security, 10.0))
        for _ in range(steps):
            await asyncio.sleep(0)
        dialing.cancel()
        with contextlib.suppress(asyncio.CancelledError):
            (await dialing).close()
        return not dialing.cancelled()

    async def act() -> None:
        await security.contexts()
        async with node(security) as (port, _):
            steps = 0
            while not await asyncio.to_thread(uvloop.run, connects_within(port, steps)):
                steps += 1

    with socket.socket(type=socket.SOCK_DGRAM) as writable:
        asyncio.run(act())
    assert not errors


@pytest.mark.parametrize(
    ("security", "is_wanted"),
    [
        (LinkSecurity(SECRET), False),
        (LinkSecurity(SECRET, on_loopback=False), True),
        (LinkSecurity(b"", on_loopback=False), False),
        (LinkSecurity(SECRET, mode=Mode.ALWAYS), True),
        (LinkSecurity(SECRET, mode=Mode.NEVER, on_loopback=False), False),
    ],
)
def test_conditions_for_encryption(security: LinkSecurity, *, is_wanted: bool) -> None:
    assert security.is_wanted is is_wanted
