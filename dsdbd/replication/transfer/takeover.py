"""Shard takeover: pulls the last writes from the previous owners when this node becomes an owner.

A coordinator with stale metadata sends writes to the previous owners, which acknowledge them until they apply the new
metadata. Writes acknowledged after this node's last comparison exist only on those nodes. The new owner therefore pulls
from the previous owners once more, and requires them to have applied the ownership change, after which a replaced owner
acknowledges no more writes. Until that pull completes, this node does not serve the shard, so results are never
incomplete.

After a crash during a takeover, the rows are still on the previous owner, which retains its files until a current owner
confirms that it has all of them.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, TypeVar

import structlog

from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.progress import RepairProgress
from dsdbd.replication.takeovers import PendingTakeover
from dsdbd.replication.transfer.completion import may_serve

if TYPE_CHECKING:
    from collections.abc import Awaitable, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import MetaState, Shard
    from dsdbd.replication.repair.shard_sync import ShardSync
    from dsdbd.replication.takeovers import PendingTakeovers

log = structlog.get_logger("transfer")
_Result = TypeVar("_Result")
_PREVIOUS_OWNER_TIMEOUT_S = 10.0
"""How long a shard's new owner waits for a previous owner that delivers nothing before serving the shard.

Rows that exist only on that owner are fetched when it recovers. The timeout does not apply to writes that a majority
acknowledged.
"""
_RETRY_S = 0.1
_OVERDUE_RETRY_S = 1.0


class TakeoverRunner:
    """Fetches the last writes from the previous owners of shards that were transferred to this node.

    Must be used on the event loop.
    """

    def __init__(self, node: LocalNode, detector: FailureDetector, sync: ShardSync, pending: PendingTakeovers) -> None:
        self._node = node
        self._detector = detector
        self._sync = sync
        self._pending = pending
        node.metadata.on_change(self._on_metadata)

    def prepare(self, shard: Shard, replaces: int, since_versions: Mapping[int, int]) -> None:
        """Register that this node must fetch a shard's last writes from its previous owners before serving it.

        Call this before proposing the command that makes this node an owner. ``since_versions`` maps each owner to the
        write version below which this node already has its rows.
        """
        takeover = self._pending.by_shard.setdefault(shard.id, PendingTakeover(shard, replaces, since_versions))
        if takeover.task is None:
            # An earlier proposal was not committed, and the owners may have changed.
            takeover.shard, takeover.replaces, takeover.since_versions = shard, replaces, since_versions

    async def close(self) -> None:
        """Cancel the tasks that are fetching the last writes from previous shard owners."""
        tasks = [takeover.task for takeover in self._pending.by_shard.values() if takeover.task is not None]
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
        for shard_id in list(self._pending.by_shard):
            self._pending.finish(shard_id)

    def _on_metadata(self, _: MetaState) -> None:
        own = self._node.data_id
        for shard_id, takeover in list(self._pending.by_shard.items()):
            place = self._node.shards.get(shard_id)
            if place is None or own not in lookups.write_targets(place.shard):
                self._pending.finish(shard_id)
            elif own in place.shard.owners and takeover.task is None:
                takeover.task = asyncio.create_task(self._run(place, takeover))

    async def _run(self, place: ShardPlace, takeover: PendingTakeover) -> None:
        """Synchronize, and abandon a pull only if it has stalled and the shard can be served without it."""
        shard_id, received_bytes = place.shard.id, 0
        progress = RepairProgress.begin(place, takeover.replaces, self._node.data_id or 0, self._node.clock.now_ns())
        syncing = asyncio.create_task(self._sync_until_complete(shard_id, takeover, progress))
        try:
            while not (await asyncio.wait([syncing], timeout=_PREVIOUS_OWNER_TIMEOUT_S))[0]:
                if progress.bytes <= received_bytes:
                    if not takeover.overdue:
                        log.warning("former owner does not deliver its last writes", shard=shard_id)
                    takeover.overdue = True
                    if self._is_complete(shard_id, takeover):
                        return
                received_bytes = progress.bytes
            syncing.result()
        except Exception:
            log.exception("internal error in a shard takeover", shard=shard_id)
        finally:
            syncing.cancel()
            self._pending.finish(shard_id)
            await asyncio.gather(syncing, return_exceptions=True)

    async def _sync_until_complete(self, shard_id: int, takeover: PendingTakeover, progress: RepairProgress) -> None:
        while not self._is_complete(shard_id, takeover):
            received_bytes = progress.bytes
            await self._sync_missing(shard_id, takeover, progress)
            if self._is_complete(shard_id, takeover):
                return
            progress.bytes = received_bytes  # A pull that fails each time after some bytes makes no progress.
            await asyncio.sleep(_OVERDUE_RETRY_S if takeover.overdue else _RETRY_S)

    def _is_complete(self, shard_id: int, takeover: PendingTakeover) -> bool:
        """Return True if this node has every write that the previous owners acknowledged, or is no longer an owner."""
        state, place = self._node.metadata.state, self._node.shards.get(shard_id)
        if place is None or self._node.data_id not in place.shard.owners:
            return True
        removed = {one for one in takeover.shard.owners if lookups.data_node(state, one) is None}
        unreachable = removed | self._detector.down()
        return may_serve(
            takeover.shard, takeover.replaces, takeover.synced, unreachable, removed, overdue=takeover.overdue
        )

    async def _sync_missing(self, shard_id: int, takeover: PendingTakeover, progress: RepairProgress) -> None:
        """Fetch a shard's last writes from each reachable previous owner that has not provided them yet."""
        state, down = self._node.metadata.state, self._detector.down()
        place = self._node.shards.get(shard_id)
        asked = [
            owner
            for owner in takeover.shard.owners
            if owner not in takeover.synced and owner not in down and lookups.data_node(state, owner) is not None
        ]
        if place is None:
            return
        _, failure = await gather_by_owner(
            {owner: self._sync_from(place, owner, takeover, progress) for owner in asked}
        )
        if failure is not None:
            log.info("cannot pull from a former owner", shard=shard_id, reason=failure.message)

    async def _sync_from(
        self, place: ShardPlace, owner: int, takeover: PendingTakeover, progress: RepairProgress
    ) -> None:
        if owner in takeover.since_versions:
            await self._sync.pull_since(place, owner, takeover.since_versions[owner], progress)
        else:
            await self._sync.pull(place, owner, progress)
        takeover.synced.add(owner)


async def gather_by_owner(asked: Mapping[int, Awaitable[_Result]]) -> tuple[dict[int, _Result], DSDBError | None]:
    """Await one call per owner concurrently, and return the successful results and the last error, if any."""
    results = await asyncio.gather(*asked.values(), return_exceptions=True)
    found: dict[int, _Result] = {}
    failure: DSDBError | None = None
    for owner, result in zip(asked, results, strict=True):
        if isinstance(result, DSDBError):
            failure = result
        elif isinstance(result, BaseException):
            raise result
        else:
            found[owner] = result
    return found, failure
