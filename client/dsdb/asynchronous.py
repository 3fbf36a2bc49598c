"""The asyncio client, which runs the methods of the synchronous client in a thread pool."""

from __future__ import annotations

import asyncio
import functools
from collections.abc import AsyncGenerator, Callable, Coroutine, Generator
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from dsdb.client import Client

if TYPE_CHECKING:
    from types import TracebackType

    from dsdb.result import Result

MOST_AT_ONCE = 32
"""The maximum number of concurrent requests per client. Additional requests wait."""

_P = ParamSpec("_P")
_T = TypeVar("_T")


class Call:
    """Runs the blocking steps of one async client call in threads.

    Cancelling a step also cancels its HTTP request on the node.
    """

    def __init__(self, client: Client, threads: ThreadPoolExecutor) -> None:
        self.client = client.twin()
        self._threads = threads

    async def run(self, step: Callable[[], _T]) -> _T:
        """Run ``step`` in a worker thread and return its result."""
        try:
            return await asyncio.get_running_loop().run_in_executor(self._threads, step)
        except asyncio.CancelledError:
            self.client.interrupt()
            raise


class Asked:
    """A pending statement. ``await`` returns its ``Result``; ``async for`` yields its record batches as they arrive."""

    def __init__(self, call: Call, ask: Callable[[Client], Result]) -> None:
        self._call = call
        self._ask = ask

    def __await__(self) -> Generator[Any, None, Result]:
        return self._call.run(self._read).__await__()

    async def __aiter__(self) -> AsyncGenerator[Any, None]:
        result = await self._call.run(lambda: self._ask(self._call.client))
        with result:
            batches = result.batches()
            while (batch := await self._call.run(lambda: next(batches, None))) is not None:
                yield batch

    def _read(self) -> Result:
        result = self._ask(self._call.client)
        result._all_rows()
        return result


def _awaited(
    method: Callable[Concatenate[Client, _P], _T],
) -> Callable[Concatenate[AsyncClient, _P], Coroutine[Any, Any, _T]]:
    @functools.wraps(method)
    async def run(self: AsyncClient, /, *arguments: _P.args, **options: _P.kwargs) -> _T:
        call = self._call()
        return await call.run(lambda: method(call.client, *arguments, **options))

    return run


def _asked(method: Callable[Concatenate[Client, _P], Result]) -> Callable[Concatenate[AsyncClient, _P], Asked]:
    @functools.wraps(method)
    def ask(self: AsyncClient, /, *arguments: _P.args, **options: _P.kwargs) -> Asked:
        return Asked(self._call(), lambda client: method(client, *arguments, **options))

    return ask


class AsyncClient:
    """An asyncio client for a cluster. See ``Client`` for the methods."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._threads = ThreadPoolExecutor(MOST_AT_ONCE, "dsdb")

    sql = _asked(Client.sql)
    influxql = _asked(Client.influxql)
    write = _awaited(Client.write)
    databases = _awaited(Client.databases)
    tables = _awaited(Client.tables)

    async def close(self) -> None:
        """Close the connections."""
        self._client.close()
        self._threads.shutdown(wait=False)

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    def _call(self) -> Call:
        return Call(self._client, self._threads)


def async_form(connect: Callable[_P, Client]) -> Callable[_P, AsyncClient]:
    """Wrap a function that returns a ``Client`` so that it returns an ``AsyncClient``."""

    @functools.wraps(connect)
    def connect_async(*arguments: _P.args, **options: _P.kwargs) -> AsyncClient:
        return AsyncClient(connect(*arguments, **options))

    return connect_async
