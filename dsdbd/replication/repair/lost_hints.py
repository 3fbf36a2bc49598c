"""Repairs an owner whose hints were lost, by making it pull from all other owners until it has caught up.

Hinted handoff stores the list of lost hints on disk, so the repair resumes after a crash.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.cluster.load.backoff import Backoff
from dsdbd.cluster.load.batched import in_groups
from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.read_repair import ReadRepair

log = structlog.get_logger("repair")
_POLL_S = 1.0
_INITIAL_BACKOFF_S = 2.0
_MAX_BACKOFF_S = 4.0
"""The maximum retry delay, which bounds how long an owner remains stale after a lossy network link recovers."""
_MAX_SHARDS_PER_REQUEST = 128
_BARRIER_TIMEOUT_S = 5.0


class RetryTimes:
    """Schedules repair retries for each owner, with capped exponential backoff."""

    def __init__(self, longest_pause_s: float) -> None:
        self._backoff = Backoff(_INITIAL_BACKOFF_S, longest_pause_s)
        self._failures: dict[int, int] = {}
        self._retry_at_s: dict[int, float] = {}

    def is_due(self, owner: int, now_s: float) -> bool:
        """Return True if the owner's backoff delay has elapsed."""
        return now_s >= self._retry_at_s.get(owner, float("-inf"))

    def failed(self, owner: int, now_s: float) -> None:
        """Record a failed repair of an owner, which increases the delay before the next attempt."""
        failures = self._failures[owner] = self._failures.get(owner, 0) + 1
        self._retry_at_s[owner] = now_s + self._backoff.pause_s(failures)

    def succeeded(self, owner: int) -> None:
        """Record a successful repair of an owner, which resets its retry delay."""
        self._failures.pop(owner, None)
        self._retry_at_s.pop(owner, None)

    def reset(self) -> None:
        """Reset the backoff for all owners, because the next attempt is likely to succeed."""
        self._failures.clear()
        self._retry_at_s.clear()


class LostHints:
    """Repairs the owners for which this node has lost hints. Must be used on the event loop."""

    def __init__(
        self, node: LocalNode, detector: FailureDetector, handoff: HintedHandoff, read_repair: ReadRepair
    ) -> None:
        self._node = node
        self._detector = detector
        self._handoff = handoff
        self._read_repair = read_repair
        self._attempts = RetryTimes(min(_MAX_BACKOFF_S, node.config.anti_entropy.check_interval_s))
        # The repair needs all owners, so retry when any node becomes reachable again.
        detector.on_serving.append(lambda _: self._attempts.reset())

    async def run(self) -> None:
        """Check for lost hints every second; runs until cancelled."""
        while True:
            await self._node.solitude.pause(_POLL_S)
            for owner, keys in self._handoff.lost_hints().items():
                if not self._attempts.is_due(owner, self._now_s()) or self._detector.is_down(owner):
                    continue
                if await self._try(owner, {key.shard_id for key in keys}):
                    self._handoff.mark_repaired(owner, keys)

    async def _try(self, owner: int, shards: set[int]) -> bool:
        """Try to repair the given shards on an owner, and return True on success."""
        try:
            await self._repair_owner(owner, shards)
        except Exception as error:
            self._attempts.failed(owner, self._now_s())
            if isinstance(error, DSDBError):
                log.info("repair after lost hints failed", owner=owner, reason=error.message)
            else:
                log.exception("internal error in repair after lost hints", owner=owner)
            return False
        self._attempts.succeeded(owner)
        return True

    async def _repair_owner(self, owner: int, shards: set[int]) -> None:
        """Make an owner pull the given shards from all other owners, skipping shards that it no longer owns."""
        await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
        if lookups.data_node(self._node.metadata.state, owner) is None:
            return
        places = self._node.shards.all()
        owned = sorted(one for one in shards if one in places and owner in places[one].shard.owners)
        for some in in_groups(owned, _MAX_SHARDS_PER_REQUEST):
            await self._read_repair.repair_from_all(owner, [places[one] for one in some])

    def _now_s(self) -> float:
        return self._node.clock.monotonic_s()
