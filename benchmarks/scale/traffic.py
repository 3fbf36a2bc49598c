"""Sends the requests of a workload to all nodes in turn, like a load balancer."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import uvloop

from benchmarks.live.client import Client, Response

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from tests.live.daemons import Daemon

_TIMEOUT_S = 60.0


class Balancer:
    """A pool of keep-alive connections to each node, or to each process of a service."""

    def __init__(self, nodes: Sequence[Daemon]) -> None:
        self._runner = asyncio.Runner(loop_factory=uvloop.new_event_loop)
        self._pools: list[tuple[Daemon, list[Client]]] = [(node, []) for node in nodes for _ in range(node.processes)]

    def send(self, requests: Sequence[bytes], connections: int) -> list[Response]:
        """Send the requests, ``connections`` at a time, and return the responses in any order."""

        async def send_all() -> list[list[Response] | BaseException]:
            await self._connect_to_processes(connections)
            remaining = enumerate(requests)
            senders = [self._send_each(remaining) for _ in range(connections)]
            return await asyncio.gather(*senders, return_exceptions=True)

        responses = []
        for result in self._runner.run(send_all()):
            if isinstance(result, BaseException):
                raise result
            responses += result
        return responses

    async def _connect_to_processes(self, connections: int) -> None:
        """Fill the pools of a service in turn, which is the order in which its supervisor assigns connections."""
        for count in range(connections):
            for node, pool in self._pools:
                if node.processes > 1 and len(pool) <= count:
                    pool.append(Client(node.host, node.http_port))
                    await pool[-1].exchange(b"GET /status HTTP/1.1\r\nHost: localhost\r\n\r\n")

    async def _send_each(self, requests: Iterator[tuple[int, bytes]]) -> list[Response]:
        responses = []
        for number, request in requests:
            node, pool = self._pools[number % len(self._pools)]
            client = pool.pop() if pool else Client(node.host, node.http_port)
            try:
                async with asyncio.timeout(_TIMEOUT_S):
                    responses.append(await client.exchange(request))
            except BaseException:
                client.close()
                raise
            pool.append(client)
        return responses

    def close(self) -> None:
        """Close all connections."""
        for _, pool in self._pools:
            for client in pool:
                client.close()
        self._runner.close()
