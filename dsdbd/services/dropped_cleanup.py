"""Purges dropped databases, retention policies and shards when they expire, or earlier if a disk is nearly full."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import DSDBError
from dsdbd.meta.commands import FreeDropped
from dsdbd.meta.state import DroppedKind, lookups
from dsdbd.services.leader_job import LeaderJob

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.meta_state import DroppedObject

log = structlog.get_logger("dropped")
_INTERVAL_S = 60.0
_MIN_INTERVAL_S = 0.2
_MIN_OBSERVED_S = 3600.0
"""How long the leader must have known about a dropped object before it trusts the object's expiry time."""
_LONG_OVERDUE_S = 24 * 3600.0
"""If a dropped object is overdue for purging by this long, a cluster outage or an incorrect clock is assumed."""
_DISK_CHECK_INTERVAL_S = 1.0
_MAX_EXPIRED_DISK_SHARE = 0.1
"""The maximum fraction of the disk that expired shard groups may use while they are kept for UNDROP.

The limit applies only to retention policies whose duration is shorter than ``[data] keep-dropped``.
"""


def is_short_lived(entry: DroppedObject) -> bool:
    """Return True if the dropped object consists of expired shard groups that are not worth keeping for UNDROP.

    That is the case if both their retention duration and the delay in deleting them, for example due to an outage, were
    shorter than the period for which dropped data remains restorable. A disk sized for such a retention policy has no
    room for these groups. Even if an incorrect clock expired them early, they would have expired soon anyway. Returns
    False for groups that expired because the retention duration was reduced, or that have a size limit.
    """
    keep_ns = entry.until_ns - entry.dropped_ns
    return entry.kind is DroppedKind.GROUPS and all(
        policy.size_limit is None
        and policy.duration_ns < keep_ns
        and entry.dropped_ns - (expiry_ns := group.end_ns + policy.duration_ns) < keep_ns
        and (policy.shortened is None or policy.shortened.at_ns < expiry_ns)
        for policy in entry.content.policies.values()
        for group in policy.shard_groups
    )


class DroppedAges:
    """Tracks the age of dropped databases, retention policies and shards, to decide when to purge them.

    Both the wall clock and the time since this node first saw each object are used.
    """

    def __init__(self) -> None:
        self._seen_s: dict[int, float] = {}
        self._seen_fresh: set[int] = set()
        """The IDs of objects that this node saw being dropped, so their age is known without the wall clock."""
        self._begun = False

    def due(self, entries: Iterable[DroppedObject], now_ns: int, now_s: float) -> list[int]:
        """Return the IDs of the dropped objects to purge. ``now_s`` is a monotonic time."""
        found: list[int] = []
        seen_s: dict[int, float] = {}
        for entry in entries:
            if self._begun and entry.id not in self._seen_s:
                self._seen_fresh.add(entry.id)
            known_s = now_s - seen_s.setdefault(entry.id, self._seen_s.get(entry.id, now_s))
            keep_s = (entry.until_ns - entry.dropped_ns) / 1e9
            over_s = (now_ns - entry.until_ns) / 1e9
            by_time = over_s >= 0 and known_s >= (min(keep_s, _MIN_OBSERVED_S) if over_s < _LONG_OVERDUE_S else keep_s)
            if known_s >= keep_s or (by_time and entry.id not in self._seen_fresh):
                found.append(entry.id)
        self._seen_s, self._begun = seen_s, True
        self._seen_fresh &= seen_s.keys()
        return found


class DroppedCleanup(LeaderJob):
    """The job that purges dropped objects after ``[data] keep-dropped``. The owners then remove the files."""

    name = "dropped"
    _counters = ("freed", "freedForSpace")

    def __init__(self, node: LocalNode, storage: LocalStore, detector: FailureDetector) -> None:
        self._storage = storage
        # Check more often if ``keep-dropped`` is short, so that the setting takes effect promptly.
        keep_s = node.config.data.keep_dropped_s
        super().__init__(node, detector, max(_MIN_INTERVAL_S, min(_INTERVAL_S, keep_s / 4)))
        self._ages = DroppedAges()

    async def run(self) -> None:
        """Purge expired objects periodically and monitor disk space continuously, until cancelled."""
        async with asyncio.TaskGroup() as group:
            group.create_task(super().run())
            group.create_task(self._free_disk_space())

    async def run_once(self) -> None:
        """Purge the dropped objects that have expired according to the time agreed by a majority of nodes."""
        now_ns, now_s = self.agreed_now_ns(), self._node.clock.monotonic_s()
        due = self._ages.due(self._node.metadata.state.dropped, now_ns, now_s)
        if due and await self.propose(FreeDropped(tuple(due))):
            self.counters["freed"] += len(due)
            log.info("dropped data expired and deleted", ids=due)

    async def _free_disk_space(self) -> None:
        """Purge dropped objects early, one at a time, while this node needs the space. Runs on every data node."""
        node = self._node
        freed: DroppedObject | None = None
        while True:
            await node.idleness.pause(_DISK_CHECK_INTERVAL_S)
            if not node.metadata.state.dropped or (freed is not None and self._holds(freed)):
                continue
            if node.disks.is_short("data"):
                # Measure again, now that the files of the previous object are gone.
                await asyncio.to_thread(node.disks.refresh)
            is_full = node.disks.is_short("data")
            entry = self._oldest_here() if is_full else await self._oversized()
            freed = entry if entry is not None and await self._free_for_space(entry, is_full=is_full) else None

    async def _oversized(self) -> DroppedObject | None:
        """Return the oldest expired shard groups that are kept for UNDROP, if such groups use too much disk space.

        Only groups of short retention policies are considered (see ``is_short_lived``).
        """
        store, disk = self._storage.opened, self._node.disks.disks.get("data")
        entries = [one for one in self._node.metadata.state.dropped if is_short_lived(one) and self._holds(one)]
        if store is None or disk is None or not entries:
            return None
        shards = [store.shard(place.shard.id) for entry in entries for place in lookups.shards_of(entry.content)]
        try:
            size_bytes = await asyncio.to_thread(
                lambda: sum(shard.sizes().file_bytes + shard.head_bytes for shard in shards if shard is not None)
            )
        except OSError:
            return None
        return entries[0] if size_bytes > _MAX_EXPIRED_DISK_SHARE * disk.space.total else None

    async def _free_for_space(self, entry: DroppedObject, *, is_full: bool) -> bool:
        try:
            await self._node.metadata.propose(FreeDropped((entry.id,)))
        except DSDBError as error:
            log.warning("dropped data not deleted although the disk is nearly full", reason=error.message)
            return False
        self.counters["freedForSpace"] += 1
        if not is_full:
            log.info("expired shard groups deleted early: they take over a tenth of the disk", id=entry.id)
            return True
        log.warning(
            "dropped data deleted early: the disk is nearly full",
            kind=entry.kind.value,
            name=lookups.dropped_name(entry),
            id=entry.id,
        )
        return True

    def _oldest_here(self) -> DroppedObject | None:
        return next((entry for entry in self._node.metadata.state.dropped if self._holds(entry)), None)

    def _holds(self, entry: DroppedObject) -> bool:
        store = self._storage.opened
        return store is not None and any(store.shard(place.shard.id) for place in lookups.shards_of(entry.content))
