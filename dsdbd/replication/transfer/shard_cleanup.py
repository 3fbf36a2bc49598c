"""Removes the files of shards that this node no longer owns."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.disks.lost import set_aside_unknown
from dsdbd.cluster.load.backoff import Backoff
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import DSDBError, NoLeader
from dsdbd.meta.recovery import is_given_up
from dsdbd.meta.state import lookups
from dsdbd.replication.transfer.final_sync import is_held_by_an_owner
from dsdbd.replication.unassigned_shards import UnassignedShards

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage import ShardKey, Store
    from dsdbd.storage.shard.shard import Shard

log = structlog.get_logger("node")
_RETRY_S = 1.0
_LATE_RUN_S = 10.0
_BACKOFF = Backoff(0.3, 4.0)
_SETTLE_S = 0.3
_BARRIER_TIMEOUT_S = 5.0


class ShardCleanup:
    """Removes the files of shards that were permanently dropped or have moved to other nodes.

    After a restart, the metadata may be older than the local shards, so nothing is removed until a barrier confirms
    that the metadata is current. A moved shard's files are removed only after an owner confirms that it has all their
    rows. Shards that never appeared in the metadata are set aside. After a crash, the next run removes the remaining
    files.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, detector: FailureDetector) -> None:
        self._node = node
        self._storage = storage
        self._unassigned = UnassignedShards(node.shards)
        self._detector = detector
        self._changed = asyncio.Event()
        self._waiting = 0
        self._late_runs = 0
        self._moved: dict[int, int] = {}
        """The shards that have moved away, each with the metadata index at which this node noticed the move."""
        self._earlier: Mapping[int, ShardPlace] = {}
        """The shards when no move was last awaiting its cleanup."""
        node.metadata.on_change(lambda _: self._changed.set())

    async def run(self) -> None:
        """Remove obsolete shard files after every metadata change, until cancelled."""
        # Shards may have been dropped while this node was down.
        self._changed.set()
        while True:
            await self._next_run()
            if self._storage.waiting:
                await self._retry_after(_RETRY_S)
                continue
            try:
                await self._remove_dropped()
                await self._remove_moved()
            except NoLeader:
                await self._retry_after(_RETRY_S)
            except (DSDBError, OSError) as error:
                # The files remain, and the next run retries.
                log.error("cannot remove files of dropped or moved shards", reason=str(error))
                await self._retry_after(_RETRY_S)

    async def _next_run(self) -> None:
        """Wait for the next metadata change, or for a timeout if shards were removed recently.

        The extra runs are needed because a write that was in progress when this node lost ownership recreates the
        shard.
        """
        try:
            async with asyncio.timeout(_LATE_RUN_S if self._late_runs else None):
                await self._changed.wait()
        except TimeoutError:
            self._late_runs -= 1
        await asyncio.sleep(_SETTLE_S)
        self._changed.clear()

    async def _retry_after(self, pause_s: float) -> None:
        await asyncio.sleep(pause_s)
        self._changed.set()

    async def _remove_dropped(self) -> None:
        store = self._storage.opened
        if store is None:
            return
        if all(self._is_stored(shard.key) for shard in map(store.shard, self._unassigned.current(store)) if shard):
            return
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)

        if unknown := [shard for shard in store.shards() if self._was_never_known(shard.key)]:
            await asyncio.to_thread(set_aside_unknown, store, unknown, self._storage.losses)
        removed = await asyncio.to_thread(store.retain, self._is_stored)
        if removed:
            log.info("files of dropped shards removed", shards=removed)

    def _is_stored(self, key: ShardKey) -> bool:
        """Return True if a shard's files must be retained because the shard is live or restorable.

        The check uses the latest metadata, because shards can be created during cleanup. Shards that a metadata
        recovery may have lost are also retained, because their files are the only record of them.
        """
        place = self._node.shards.get(key.shard_id)
        if place is None:
            return is_given_up(self._node.metadata.state, key.shard_id)
        return key_of(place) == key

    def _was_never_known(self, key: ShardKey) -> bool:
        """Return True if a local shard was never in this node's metadata, and so cannot have been dropped."""
        place = self._node.shards.get(key.shard_id)
        return key.shard_id > self._node.metadata.state.max_shard_id if place is None else key_of(place) != key

    async def _remove_moved(self) -> None:
        """Remove the files of moved shards once a current owner has all their rows."""
        store = self._storage.opened
        if store is None or not self._moved_away(store):
            self._waiting, self._earlier = 0, self._node.shards.all()
            return
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        removed, moved = 0, dict(self._moved_away(store))
        for shard_id, index in moved.items():
            shard = store.shard(shard_id)
            if shard is None or shard_id in self._storage.losses.older:
                continue
            changes = shard.changes
            earlier = self._earlier[shard_id].shard.owners if shard_id in self._earlier else ()
            if await is_held_by_an_owner(self._node, self._detector, shard_id, index, changes, earlier):
                # The removal rechecks the latest metadata, because the shard may have moved back to this node.
                gone = await asyncio.to_thread(self._remove_confirmed, store, shard, changes)
                removed += gone
                if gone:
                    self._moved.pop(shard_id, None)
        if removed:
            self._waiting, self._late_runs = 0, 3
            log.info("files of moved shards removed", shards=removed)
        if removed < len(moved):
            self._waiting += 1
            await self._retry_after(_BACKOFF.pause_s(self._waiting))

    def _remove_confirmed(self, store: Store, shard: Shard, changes: int) -> int:
        """Remove a moved shard, or set it aside if corrupt files kept the new owner from pulling all rows.

        This method blocks.
        """
        keeps = self._keeps_all_but(shard, changes)
        if not shard.has_quarantined_files() or keeps(shard.key):
            return store.retain(keeps)
        directory = store.set_aside([shard])
        log.warning("moved shard with corrupt files set aside", shard=shard.shard_id, directory=str(directory))
        return 1

    def _moved_away(self, store: Store) -> dict[int, int]:
        """Return the shards that have local files but that this node neither owns nor is receiving."""
        node, index = self._node, self._node.metadata.state.index
        held = self._unassigned.current(store) if node.data_id is not None else set()
        self._moved = {shard_id: self._moved.get(shard_id, index) for shard_id in held & node.shards.elsewhere()}
        return self._moved

    def _keeps_all_but(self, shard: Shard, changes: int) -> Callable[[ShardKey], bool]:
        """Return the filter that tells the storage engine which shards to keep when ``shard`` is removed.

        The filter keeps all other shards. It also keeps ``shard`` if it has changed or moved back to this node.
        """

        def keeps(key: ShardKey) -> bool:
            if key.shard_id != shard.shard_id or shard.changes != changes:
                return True
            place = self._node.shards.get(shard.shard_id)
            return place is not None and self._node.data_id in lookups.write_targets(place.shard)

        return keeps
