"""Waits until the other nodes have applied a metadata change before the change is acknowledged to the client.

A node with slightly stale metadata silently returns incomplete results: it skips shards that it does not know about
yet, and reads from the previous default retention policy.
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
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

log = structlog.get_logger("metadata")
_TIMEOUT_S = 1.0
"""The maximum time that a client waits for a lagging node to apply a metadata change.

Nodes normally apply a change within milliseconds.
"""


async def propagate_metadata(node: LocalNode, detector: FailureDetector, without: Collection[int] = ()) -> None:
    """Wait up to one second for every reachable peer to catch up with this node's metadata. Never raises.

    ``without`` lists data nodes that need not catch up.
    """
    state = node.metadata.state
    others = {member.tcp_addr for member in state.nodes} - {node.addresses.tcp, *detector.down_reasons()}
    others -= {member.tcp_addr for member in state.data_nodes if member.id in without}
    # Send a read of zero shards. A peer responds as soon as it has reached the coordinator's metadata index.
    body = encode(ReadRequest("schema", "", "", [], metadata_index=state.index))

    async def confirm(address: str) -> None:
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await node.peers.call(address, "POST", "/internal/read", body, timeout_s=_TIMEOUT_S)
        except (DSDBError, TimeoutError) as error:
            # A node without storage rejects the read, but only after it has waited for the metadata.
            log.debug("newest metadata not confirmed by a node", address=address, reason=str(error))

    await asyncio.gather(*map(confirm, others))


class PropagatedShards:
    """Tracks the shards whose metadata this coordinator has propagated to its peers. Used on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self._shards: set[int] = set()
        self._lock = asyncio.Lock()

    def has_all(self, shards: Collection[int]) -> bool:
        """Return True if the metadata of all the given shards has been propagated to the other nodes."""
        return self._shards.issuperset(shards)

    async def propagate(self, shards: Collection[int]) -> None:
        """Wait until the other nodes know about the given shards. Returns immediately if they already do."""
        if self._shards.issuperset(shards):
            return
        async with self._lock:
            # Many writes reach a new shard at the same time. Only the first one has to propagate the metadata.
            if not self._shards.issuperset(shards):
                known = self._node.shards.all()
                # A node that is set aside fetches the metadata before each read.
                await propagate_metadata(self._node, self._detector, self._detector.slowness.aside)
                # The writes of other hosts will reach the other shards of these groups.
                groups = {known[one].group.id: known[one].group for one in shards if one in known}
                self._shards.update(shards, [shard.id for group in groups.values() for shard in group.shards])

    def retain(self, live: Collection[int]) -> None:
        """Forget the propagation state of all shards that are not in ``live``."""
        self._shards.intersection_update(live)
