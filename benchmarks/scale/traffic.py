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
    """A pool of keep-alive connections to each node."""

    def __init__(self, nodes: Sequence[Daemon]) -> None:
        self._runner = asyncio.Runner(loop_factory=uvloop.new_event_loop)
        self._pools: list[tuple[Daemon, list[Client]]] = [(node, []) for node in nodes]

    def send(self, requests: Sequence[bytes], connections: int) -> list[Response]:
        """Send the requests, ``connections`` at a time, and return the responses in any order."""

        async def send_all() -> list[list[Response] | BaseException]:
            remaining = enumerate(requests)
            senders = [self._send_each(remaining) for _ in range(connections)]
            return await asyncio.gather(*senders, return_exceptions=True)

        responses = []
        for result in self._runner.run(send_all()):
            if isinstance(result, BaseException):
                raise result
            responses += result
        return responses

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
