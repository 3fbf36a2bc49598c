"""Stores batches in this node's own shards, for its own coordinator and for others."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.coordinator.writes.backpressure import wait_for_memory

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.model.columns import Batch
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.storage import ShardKey

SLOW_STORE_S = 1.0
"""An owner that takes longer to store a batch marks its replica as suspect, so that queries go to others before any
client was told that the points are stored."""


class LocalWriter:
    """The replicas of this node as a target of writes; used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, repair: AntiEntropy) -> None:
        self._node = node
        self._storage = storage
        self._repair = repair
        self.opened_shards: set[int] = set()
        """Shards of this node whose first batch was taken."""

    def require_open_storage(self) -> None:
        """Raise Unavailable while the storage opens, or where this node has none."""
        self._storage.require()

    async def store(self, key: ShardKey, batch: Batch, encoded: bytes) -> None:
        """Store a batch durably. The first batch of a shard may read its files, so a thread hands it to the log.

        Raises NotOwner where this node ceased to be an owner meanwhile: what a former owner stores may be removed
        before an owner has taken it over, so that it confirms nothing.
        """
        store = self._storage.require()
        self._refuse_unless_owner(key.shard_id)
        self._repair.crashed_coordinators.note_write(key.shard_id)
        slow = asyncio.get_running_loop().call_later(SLOW_STORE_S, self._repair.suspect_refusing, key.shard_id)
        try:
            await wait_for_memory(self._node, store.is_catching_up)
            is_admitted = store.has_room()
            if key.shard_id in self.opened_shards:
                stored = store.submit(key, batch, encoded, is_admitted=is_admitted)
            else:
                stored = await asyncio.to_thread(store.submit, key, batch, encoded, is_admitted=is_admitted)
                self.opened_shards.add(key.shard_id)
            await asyncio.wrap_future(stored)
        except Exception:
            # Other owners may have it, and only the coordinator knows that this one misses it.
            self._repair.suspect_refusing(key.shard_id)
            raise
        finally:
            slow.cancel()
        self._refuse_unless_owner(key.shard_id)

    def _refuse_unless_owner(self, shard_id: int) -> None:
        if self.is_former_owner(shard_id):
            raise self._node.shards.not_owner(shard_id)

    def is_former_owner(self, shard_id: int) -> bool:
        """Whether all replicas of a live shard are on other nodes, by the newest metadata."""
        own, state = self._node.data_id, self._node.metadata.state
        if len(state.data_nodes) == 1 and state.data_nodes[0].id == own:
            return False
        return shard_id in self._node.shards.elsewhere()
