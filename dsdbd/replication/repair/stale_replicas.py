"""Tracks stale replicas, which are files of shards that a node no longer owns.

Owners must retain their tombstones while a stale replica exists. A previous owner, or the target of a cancelled shard
transfer, may have been down while points were deleted. When it recovers, it hands its rows over to an owner. If that
owner had already purged the tombstone, the deleted points would reappear.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.membership.detection.peer_state import UNKNOWN
from dsdbd.replication.unassigned_shards import UnassignedShards

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore

_CHECK_INTERVAL_S = 1.0


class StaleReplicas:
    """Reports whether this node still has files of shards that it no longer owns. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage
        self._unassigned = UnassignedShards(node.shards)
        self._clear_index = UNKNOWN
        self._next_check_s = float("-inf")

    def clear_index(self) -> int:
        """Return a metadata index at which this node had no files of shards that it does not own.

        Other nodes use the index to decide whether they may purge tombstones. Returns UNKNOWN if the node has such
        files or its storage is not open. Any shard that the node loses afterwards is lost at a higher metadata index.
        The result is cached for one second.
        """
        node, now_s = self._node, self._node.clock.monotonic_s()
        if now_s < self._next_check_s:
            return self._clear_index
        self._next_check_s = now_s + _CHECK_INTERVAL_S
        state, self._clear_index = node.metadata.state, UNKNOWN
        store = self._storage.opened
        if store is None or node.data_id is None:
            return UNKNOWN
        if node.shards.elsewhere().isdisjoint(self._unassigned.current(store)):
            self._clear_index = state.index
        return self._clear_index


def may_forget_tombstones(data_nodes: Collection[int], clear: Mapping[int, int], since_index: int) -> bool:
    """Return True if tombstones may be purged, because no previous owner has files with the deleted points.

    ``data_nodes`` lists all other registered data nodes. ``clear`` holds, for each reachable node, the latest metadata
    index at which it had no files of shards that it does not own (``clear_index``). ``since_index`` is the metadata
    index at which the shards got their current owners.
    """
    return all(clear.get(node_id, UNKNOWN) >= since_index for node_id in data_nodes)
