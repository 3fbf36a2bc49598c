"""Runs the queries that another process of the service has relayed."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Mapping

import structlog

from dsdbd.errors import DSDBError
from dsdbd.http.api.influxql.relay.messages import (
    Abandoned,
    Block,
    Failed,
    Gone,
    Message,
    MessageStream,
    Ping,
    Request,
    Response,
    Start,
)
from dsdbd.http.server.client import CancelledWithClient, Client
from dsdbd.http.server.responses import error_body

log = structlog.get_logger("http")
Answer = Callable[[Client[None], Request], Awaitable[None]]
"""Executes a query, or declines it with ``abort``."""


class _RelayedClient(CancelledWithClient, eq=False):
    """The ``Client`` for a connection that another process holds."""

    _link: MessageStream
    _id: int
    method: str
    address: str
    user: str
    request_id: str
    content_type: str
    accepts_gzip: bool
    is_streaming: bool = False
    _written: asyncio.Future[None] | None = None

    def send(self, content_type: str, headers: Mapping[str, str], body: bytes) -> None:
        self._link.send(Response(self._id, content_type, dict(headers), body))

    async def start(self, content_type: str, headers: Mapping[str, str], *, gzip: bool) -> None:
        self.is_streaming = True
        await self._deliver(Start(self._id, content_type, dict(headers), gzip))

    async def write(self, block: bytes) -> None:
        await self._deliver(Block(self._id, block))

    async def finish(self) -> None:
        await self._deliver(Block(self._id, None))

    def abort(self) -> None:
        self._link.send(Abandoned(self._id))
        self.connection_lost()

    async def _deliver(self, message: Start | Block) -> None:
        if self._is_gone:
            raise ConnectionResetError("the client has disconnected")
        self._link.send(message)
        self._written = asyncio.get_running_loop().create_future()
        await self._written

    def resume_writing(self) -> None:
        if self._written is not None and not self._written.done():
            self._written.set_result(None)


class AnsweringLink(MessageStream):
    """The link on which this process receives the queries of one other process.

    Attributes:
        running: The client and the task of each unanswered query.
    """

    def __init__(self, answer: Answer) -> None:
        self.running: dict[int, tuple[_RelayedClient, asyncio.Task[None]]] = {}
        self._answer = answer
        self._loop = asyncio.get_running_loop()

    def receive(self, message: Message) -> None:
        """Start, continue or cancel a query."""
        if type(message) is Request:
            client = _RelayedClient(self, message.id, *message.client)
            self.running[message.id] = client, self._loop.create_task(self._run(client, message))
        elif type(message) is Ping:
            self.send(Ping(0))
        elif found := self.running.get(message.id):
            (found[0].connection_lost if type(message) is Gone else found[0].resume_writing)()

    async def _run(self, client: _RelayedClient, request: Request) -> None:
        try:
            await self._answer(client, request)
        except Exception as error:  # The other process gets a reply in every case.
            if not isinstance(error, DSDBError | ConnectionError):
                log.exception("internal error in a request", method=client.method, path="/query")
            if isinstance(error, DSDBError) and not client.is_streaming:
                self.send(Failed(request.id, error.http_status, error_body(error)))
            else:
                client.abort()
        finally:
            del self.running[request.id]

    def connection_lost(self, exc: Exception | None) -> None:
        """Cancel all queries."""
        del exc
        for client, _ in self.running.values():
            client.connection_lost()
