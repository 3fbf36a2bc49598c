"""Requests to the other processes of the same service, for state that a client expects on every connection."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING, Any, TypeVar

from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.errors import DSDBError, RequestError
from dsdbd.system.process.supervision import Roster, SupervisorLink

if TYPE_CHECKING:
    import socket
    from collections.abc import Awaitable, Callable, Coroutine

    from dsdbd.cluster.rpc.client import PeerClient

PATH = "/internal/sibling"
_Answer = TypeVar("_Answer")


class Siblings:
    """The processes that share this node's client ports. Without a supervisor, there are none.

    Attributes:
        link: The link to the supervisor, if there is one.
        roster: The supervisor's latest list of all processes, including this one.
        on_sockets: Receives the arguments of ``connect``.
    """

    def __init__(self, number: int, peers: PeerClient) -> None:
        self.number = number
        self.link: SupervisorLink | None = None
        self.roster = Roster()
        self.on_sockets: Callable[[str, socket.socket, socket.socket], Coroutine[None, None, None]] | None = None
        self._peers = peers
        self._handlers: dict[str, Callable[..., Awaitable[object]]] = {}
        self._tasks: set[asyncio.Task[Any]] = set()

    @property
    def others(self) -> dict[int, str]:
        """The address of each other process by number, or "" while it is not serving."""
        return {number: address for number, address in sorted(self.roster.addresses.items()) if number != self.number}

    def serve(self, topic: str, handler: Callable[..., Awaitable[object]]) -> None:
        """Answer the other processes' requests about ``topic`` with ``handler``."""
        self._handlers[topic] = handler

    async def receive(self, body: bytes) -> bytes:
        """Return the encoded answer to another process's request. Raises DSDBError."""
        topic, arguments = decode_request(body, tuple[str, list[Any]])
        if topic not in self._handlers:
            raise RequestError(f'unknown topic "{topic}"')
        return encode(await self._handlers[topic](*arguments))

    async def ask(
        self, topic: str, kind: type[_Answer], *arguments: object, timeout_s: float = 4.0
    ) -> dict[int, _Answer]:
        """Return the answers of the other processes by number. A process that does not answer is omitted."""
        answers: dict[int, _Answer] = {}

        async def ask_one(number: int, address: str) -> None:
            with contextlib.suppress(DSDBError, UnicodeEncodeError):
                body = await self._peers.call(address, "POST", PATH, encode((topic, arguments)), timeout_s=timeout_s)
                answers[number] = decode_response(body, kind, address)

        await asyncio.gather(*(ask_one(number, address) for number, address in self.others.items() if address))
        return dict(sorted(answers.items()))

    def tell(self, topic: str, *arguments: object) -> None:
        """Send a request to the other processes without waiting for them."""
        if self.others:
            self._spawn(self.ask(topic, object, *arguments))

    def connect(self, address: str, asking: socket.socket, answering: socket.socket) -> None:
        """Accept the private sockets for queries to and from the process with the given node-to-node address."""
        assert self.on_sockets is not None, "the supervisor connects only processes that serve queries"
        self._spawn(self.on_sockets(address, asking, answering))

    def _spawn(self, work: Coroutine[None, None, object]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
