"""Waits until the other nodes have applied a change of the metadata, before a client is told that it is done.

A node that is a moment behind answers without an error and without the points: it leaves out shards that it does not
know yet, and reads the policy that was the default before.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.failure_detector import FailureDetector

log = structlog.get_logger("metadata")
_TIMEOUT_S = 1.0
"""Nodes apply a change within milliseconds; a client does not wait longer for one that does not."""


async def propagate_metadata(node: LocalNode, detector: FailureDetector) -> None:
    """Wait until every other node that is up has this node's metadata, at most a second; raises nothing."""
    state = node.metadata.state
    others = {member.tcp_addr for member in state.nodes} - {node.addresses.tcp, *detector.down_reasons()}
    # A read of no shard: a node answers it as soon as its metadata are as new as those of the coordinator.
    body = encode(ReadRequest("schema", "", "", [], metadata_index=state.index))

    async def confirm(address: str) -> None:
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await node.peers.call(address, "POST", "/internal/read", body, timeout_s=_TIMEOUT_S)
        except (DSDBError, TimeoutError) as error:
            # A node that stores no points refuses the read, after it has waited.
            log.debug("newest metadata not confirmed by a node", address=address, reason=str(error))

    await asyncio.gather(*map(confirm, others))


class PropagatedShards:
    """The shards that all other nodes know, as far as one coordinator can tell; use it on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._shards: set[int] = set()
        self._lock = asyncio.Lock()

    def has_all(self, shards: Collection[int]) -> bool:
        """Return whether the other nodes know all of these shards."""
        return self._shards.issuperset(shards)

    async def propagate(self, shards: Collection[int]) -> None:
        """Wait until the other nodes know these shards; returns at once where they do."""
        if self._shards.issuperset(shards):
            return
        async with self._lock:
            # Many writes begin a shard together, and the first one waits for all of them.
            if not self._shards.issuperset(shards):
                await propagate_metadata(self._node, self._detector)
                self._shards.update(shards)

    def retain(self, live: Collection[int]) -> None:
        """Forget all shards but the live ones."""
        self._shards.intersection_update(live)
