"""Chooses a write version that separates all finished writes from all future writes.

A schema change deletes every row below its version. An older write that reached its shard after the rows were copied
would be lost, and an older delete would miss the copies. Any node can coordinate such requests, so all nodes take part.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.errors import DSDBError, Unavailable

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.deletes import Deleter
    from dsdbd.coordinator.writes.points_writer import PointsWriter
    from dsdbd.replication.handoff.service import HintedHandoff

FENCE_PATH = "/cluster/fence"
_TIMEOUT_S = 10.0
_HINT_POLL_S = 0.1


class _FenceRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request to adopt a metadata index and a write version, and to finish all earlier writes and deletes."""

    metadata_index: int
    version: int


class WriteFence:
    """Both sides of the exchange. Each node has one instance."""

    def __init__(self, node: LocalNode, writer: PointsWriter, deleter: Deleter, handoff: HintedHandoff) -> None:
        self._node = node
        self._writer = writer
        self._deleter = deleter
        self._handoff = handoff

    async def choose_version(self) -> int:
        """Return a version such that every acknowledged write and delete below it is on at least one shard owner.

        Afterwards, this node's metadata lists the shards of those writes. Raises Unavailable.
        """
        clock = self._writer.clock
        # Deletes must finish first, because a delete with a higher version could remove copies.
        clock.observe(await self._on_all_nodes(0))
        version = await clock.next_reserved()
        await self._on_all_nodes(version)
        # One of those writes may have left its only copy as a hint on a node that had already responded.
        await self._on_all_nodes(version)
        await self._node.metadata.barrier(_TIMEOUT_S)
        return version

    async def _on_all_nodes(self, version: int) -> int:
        node, state = self._node, self._node.metadata.state
        body = encode(_FenceRequest(state.index, version))

        async def call(address: str) -> int:
            try:
                if address == node.addresses.tcp:
                    response = await self.serve(body)
                else:
                    response = await node.peers.call(address, "POST", FENCE_PATH, body, timeout_s=_TIMEOUT_S)
            except DSDBError as error:
                raise Unavailable(
                    f"ALTER MEASUREMENT needs every node, but {address} failed: {error.message}; if the node is down, "
                    'start it; "dsdb status" says what to do if it stays down'
                ) from error
            return decode_response(response, int, address)

        return max(await asyncio.gather(*map(call, {member.tcp_addr for member in state.nodes})))

    async def serve(self, body: bytes) -> bytes:
        """Wait for this node's current writes, deletes and hints, and return its newest version. Raises Unavailable."""
        request, clock = decode_request(body, _FenceRequest), self._writer.clock
        await reach_index(self._node, request.metadata_index, _TIMEOUT_S)
        clock.observe(request.version)
        await clock.keep(request.version)
        await self.drain()
        return encode(clock.last)

    async def drain(self) -> None:
        """Wait for this node's current writes, deletes and hints. Raises Unavailable."""
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                if earlier := self._writer.in_flight | self._deleter.in_flight:
                    await asyncio.wait(earlier)
                while owners := self._handoff.queued():
                    for owner in owners:
                        self._handoff.wake(owner)
                    await asyncio.sleep(_HINT_POLL_S)
        except TimeoutError:
            raise Unavailable("earlier writes, deletes or hints are still pending") from None
