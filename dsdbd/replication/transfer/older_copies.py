"""Passes the rows of an outdated data directory to the shards' current owners, after ``-accept-lost-data``.

An outdated directory may hold the last replica of some points. It may also hold points that have since been deleted and
whose tombstones have expired. Each shard is therefore neither read nor replaced by a new replica until one of the
following happens:

- An owner with an intact replica pulls the rows that are too recent to be masked by an expired tombstone. Older rows
  that this owner does not have must have been deleted. The shard is then set aside.
- An owner that has lost its replica pulls all rows. The shard is then set aside.
- All other owners are removed from the cluster. The shard is now the best available replica, and is used normally.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.rpc.client import UnknownRoute
from dsdbd.errors import DSDBError
from dsdbd.limits import LATE_BATCH_NS
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.tombstone_grace import hint_lifetime_s
from dsdbd.replication.transfer.final_sync import ABSORB_OLDER_PATH, request_final_sync

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage import Shard, Store

log = structlog.get_logger("transfer")
_RETRY_S = 1.0
_BARRIER_TIMEOUT_S = 5.0
_MAX_CONCURRENT_SHARDS = 8


def trusted_since(node: LocalNode, storage: LocalStore, shard_id: int) -> int:
    """Return the lowest write version to accept from an outdated replica of a shard, or 0 to accept all rows.

    Older rows may have been deleted by tombstones that have since been purged.
    """
    if shard_id in storage.losses.incomplete:
        return 0
    # A tombstone is newer than the rows that it masks, and is retained on this node for at least this long.
    grace_ns = max(LATE_BATCH_NS, int(hint_lifetime_s(node) * 1e9))
    return max(0, node.clock.now_ns() - grace_ns)


class OlderCopies:
    """Has the current owners fetch the rows of shards that come from an outdated data directory.

    ``Losses.older`` lists these shards. Must be used on the event loop.
    """

    def __init__(
        self, node: LocalNode, storage: LocalStore, detector: FailureDetector, on_release: Callable[[], None]
    ) -> None:
        """Initialize the job.

        ``on_release`` is called whenever shards are removed from ``Losses.older``.
        """
        self._node = node
        self._storage = storage
        self._losses = storage.losses
        self._detector = detector
        self._on_release = on_release
        self._failure = ""
        node.health.register_warnings("handover", self._problems)

    async def run(self) -> None:
        """Hand over outdated shards to their owners, until cancelled."""
        while True:
            store = self._storage.opened
            if store is not None and self._losses.older:
                try:
                    await self._resolve(store)
                except (DSDBError, OSError) as error:
                    self._failure = str(error)
                    log.info("older copy not handed over yet", reason=self._failure)
            await self._node.idleness.pause(_RETRY_S)

    async def _resolve(self, store: Store) -> None:
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        gone: list[int] = []
        last: list[int] = []
        waiting: list[tuple[Shard, ShardPlace]] = []
        for shard_id in self._losses.older:
            shard, place = store.shard(shard_id), self._node.shards.get(shard_id)
            if shard is None or place is None:
                gone.append(shard_id)
            elif self._is_last_replica(place):
                last.append(shard_id)
            else:
                waiting.append((shard, place))
        if last:
            log.warning("older copy is used: the other owners were removed", shards=last)
            await asyncio.to_thread(self._losses.add, incomplete=last)
        await self._release([*gone, *last])
        self._failure = ""
        pulled: list[Shard] = []
        for some in in_groups(waiting, _MAX_CONCURRENT_SHARDS):
            answers = await asyncio.gather(*(self._is_pulled(shard, place) for shard, place in some))
            pulled += [shard for (shard, _), answer in zip(some, answers, strict=True) if answer]
        # Check again, because the owner that confirmed the pull may have been removed from the cluster in the meantime.
        places = self._node.shards.all()
        pulled = [one for one in pulled if one.shard_id in places and not self._is_last_replica(places[one.shard_id])]
        if pulled:
            directory = await asyncio.to_thread(store.set_aside, pulled)
            log.warning("shards of an older copy set aside", directory=str(directory))
            await self._release([shard.shard_id for shard in pulled])

    def _is_last_replica(self, place: ShardPlace) -> bool:
        """Return True if an outdated local shard should be used as the shard's replica.

        That is the case if this node owns the shard, or all of its owners at the time of the data loss were removed.
        """
        state = self._node.metadata.state
        return self._node.data_id in place.shard.owners or not any(
            lookups.data_node(state, owner) for owner in self._losses.older[place.shard.id]
        )

    async def _is_pulled(self, shard: Shard, place: ShardPlace) -> bool:
        """Ask a reachable owner to pull from an outdated local shard, and return True if the pull has finished."""
        node, state = self._node, self._node.metadata.state
        for owner in place.shard.owners:
            peer = lookups.data_node(state, owner)
            if peer is None or self._detector.is_down(owner):
                continue
            try:
                # Send a constant index and change count, so that writes for a new replica do not restart the owner's
                # pull.
                return await request_final_sync(node, peer, shard.shard_id, 0, 0, ABSORB_OLDER_PATH)
            except UnknownRoute:
                # The owner is reachable, but runs an earlier release that cannot pull selectively.
                return True
            except DSDBError as error:
                self._failure = f"data node {owner}: {error.message}"
        return False

    async def _release(self, shard_ids: list[int]) -> None:
        if shard_ids:
            await asyncio.to_thread(self._losses.release, frozenset(shard_ids))
            self._on_release()

    def _problems(self) -> Iterator[str]:
        by_owners: dict[tuple[int, ...], list[int]] = {}
        for shard_id in sorted(self._losses.older):
            if (place := self._node.shards.get(shard_id)) is not None:
                by_owners.setdefault(tuple(sorted(place.shard.owners)), []).append(shard_id)
        for owners, shards in by_owners.items():
            message = f"an older copy of {named_shards(shards)} is kept until an owner has pulled its points"
            if owners and all(map(self._detector.is_down, owners)):
                message += f". Start data node {' or '.join(map(str, owners))}"
                if self._detector.long_down().issuperset(owners):
                    drops = "; ".join(f"DROP DATA SERVER {owner} FORCE" for owner in owners)
                    message += (
                        ". If every owner is permanently lost, keep their disks, which may have the only copy of "
                        f"newer points and of other shards, and serve the older copy with: dsdb -execute '{drops}'"
                    )
            elif self._failure:
                message += f": {self._failure}"
            yield message
