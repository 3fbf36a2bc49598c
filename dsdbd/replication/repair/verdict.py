"""Collects all evidence that a replica may be incomplete, and turns it into ``doubts``.

Code that needs a complete replica names its ``Purpose`` here, and never combines the evidence itself.
"""

from __future__ import annotations

import asyncio
import math
from typing import TYPE_CHECKING

from dsdbd.errors import ReplicaBehind, ShardUnavailable
from dsdbd.meta.refusals import named_shards, shard_list
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.doubts import TEXTS, Doubt, Purpose, describe, intolerable

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.coordinator_crash import CrashedCoordinators
    from dsdbd.replication.repair.gaps import Gaps
    from dsdbd.replication.repair.schedule import RepairSchedule
    from dsdbd.replication.takeovers import PendingTakeovers
    from dsdbd.storage import Shard

_MAX_REPORTED_SHARDS = 1000
"""The maximum number of shards that a heartbeat lists as behind. With more, all of the node's replicas count."""
_CONFIRMATION_S = 5.0
"""How long reads keep waiting for a confirmation that is overdue, counted from the first read that needed it."""
_POLL_S = 0.05
_UNAVAILABLE = Doubt.CLOSED, Doubt.TAKEOVER, Doubt.STALLED_TAKEOVER
"""The doubts that have their own errors, because a repair would not make the replica readable."""


class Verdict:
    """Judges the replicas from this node's point of view. Use it on the event loop, except where noted."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        detector: FailureDetector,
        handoff: HintedHandoff,
        takeovers: PendingTakeovers,
        schedule: RepairSchedule,
        crashes: CrashedCoordinators,
        gaps: Gaps,
    ) -> None:
        self._node = node
        self._storage = storage
        self._detector = detector
        self._missed = detector.missed_writes
        self._handoff = handoff
        self._takeovers = takeovers
        self._schedule = schedule
        self._crashes = crashes
        self._gaps = gaps
        self._compares = node.config.anti_entropy.enabled and node.config.data.enabled
        self._known_corruptions: dict[int, tuple[Shard, int]] = {}
        self._confirmation_due_s = math.inf
        detector.on_response.append(lambda peer: storage.losses.note_report(peer.data_id, peer.report.lost_shards))
        node.health.register_warnings("lost", self._loss_warnings)
        node.health.register_warnings("moves", self._takeover_warnings)

    # --- local replicas

    def doubts(self, place: ShardPlace, measurements: Collection[str] | None = None) -> list[Doubt]:
        """Return every reason to doubt the local replica of a shard, the lasting ones first. Thread-safe.

        A corrupt file counts only if it may have held any of the ``measurements`` (None for all).
        """
        shard_id, store, found = place.shard.id, self._storage.opened, []
        if self._storage.losses.affect(shard_id):
            found.append(Doubt.LOST)
        if store is None:
            found.append(Doubt.CLOSED)
        elif store.quarantine.unrepaired and store.quarantine.may_lack(shard_id, measurements):
            found.append(Doubt.CORRUPT)
        if self._takeovers.by_shard and (takeover := self._takeovers.by_shard.get(shard_id)):
            found.append(Doubt.STALLED_TAKEOVER if takeover.overdue else Doubt.TAKEOVER)
        is_shared = len(place.shard.owners) > 1
        if self._missed.are_possible():
            found.append(Doubt.MISSED_WRITES if is_shared else Doubt.PENDING_HINTS)
        if is_shared:
            if self._compares:
                # Another thread may have found corruption that has not been reported to the schedule yet.
                damages = self._corruptions(shard_id)
                is_noted = damages is None or damages == self._known_corruptions.get(shard_id)
                if not (is_noted and self._schedule.is_clean(shard_id)):
                    found.append(Doubt.UNCOMPARED)
            if self._missed.stranded and self._node.data_id in self._stale_majority(place):
                found.append(Doubt.STALE_MAJORITY)
            if self._crashes.may_miss_writes(shard_id):
                found.append(Doubt.CRASHED_COORDINATOR)
        return found

    def obstacles(self, purpose: Purpose, place: ShardPlace, measurements: Collection[str] | None = None) -> list[str]:
        """Return the ``doubts`` that a purpose does not tolerate. Thread-safe."""
        return intolerable(purpose, found) if (found := self.doubts(place, measurements)) else []

    def refusal(self, purpose: Purpose, place: ShardPlace, measurements: Collection[str] | None = None) -> str:
        """Return why the local replica is unfit for a purpose, or an empty string. Thread-safe."""
        found = self.obstacles(purpose, place, measurements)
        return describe(found[0], place.shard.id, self._node.data_id) if found else ""

    def require(self, purpose: Purpose, place: ShardPlace, measurements: Collection[str] | None = None) -> None:
        """Raise ShardUnavailable if the local replica is unfit for a purpose."""
        if reason := self.refusal(purpose, place, measurements):
            raise ShardUnavailable(reason)

    def may_read_unreplicated(self) -> bool:
        """Return True if no shard that only this node owns has an obstacle to starting a read. Thread-safe.

        This shortcut saves a single node from asking about each shard.
        """
        return self._storage.opened is not None and not self._takeovers.by_shard

    async def wait_for(self, purpose: Purpose, places: Sequence[ShardPlace]) -> None:
        """Wait, for a bounded time, for the doubts that are about to end. The caller checks for corrupt files.

        Raises ShardUnavailable, or more specifically ReplicaBehind if another owner or a repair can help.
        """
        timeout_s = self._node.config.cluster.shard_mapper_timeout_s / 2
        shared = [place for place in places if len(place.shard.owners) > 1]
        if behind := self._behind(purpose, shared):
            await self._wait_for_confirmation(shared, timeout_s)
            behind = self._behind(purpose, shared)
        if not behind or behind.keys() == {Doubt.CRASHED_COORDINATOR}:
            await self._crashes.wait_for(shared)
            behind = behind and self._behind(purpose, shared)
        for doubt, shard_id in behind.items():
            raise ReplicaBehind(describe(doubt, shard_id, self._node.data_id))
        await self._takeovers.wait_for(places, timeout_s)

    def _behind(self, purpose: Purpose, places: Iterable[ShardPlace]) -> dict[str, int]:
        """Return the obstacles of some replicas, each with a shard that has it."""
        return {
            doubt: place.shard.id
            for place in places
            for doubt in self.obstacles(purpose, place, ())
            if doubt not in _UNAVAILABLE
        }

    def may_majority_be_stale(self, places: Iterable[ShardPlace]) -> bool:
        """Return True if a coordinator may have written to a minority of the running owners, across broken links."""
        return self._detector.knows_broken_link() or any(map(self._stale_majority, places))

    def _stale_majority(self, place: ShardPlace) -> set[int]:
        """Return the owners that missed a stopped coordinator's writes, if they are a majority."""
        owners = place.shard.owners
        groups = (group.intersection(owners) for group in self._missed.stranded)
        return {owner for group in groups if 2 * len(group) > len(owners) > 1 for owner in group}

    # --- whole nodes

    def is_settled(self) -> bool:
        """Return True if no local replica is known to be behind, as heartbeats report. The result may lag slightly."""
        if not self._compares:
            return True
        return self._schedule.all_clean() and not (self._missed.are_possible() or self._takeovers.overdue())

    def behind(self) -> frozenset[int] | None:
        """Return the shards whose local replicas may be missing writes, or None if any of them may."""
        shards = self._schedule.unclean()
        if shards is None or len(shards) > _MAX_REPORTED_SHARDS or self._missed.are_possible():
            return None
        return frozenset((*shards, *self._takeovers.by_shard))

    def is_fit(self, purpose: Purpose, owner: int, shard_id: int | None = None) -> bool:
        """Return True unless a data node's heartbeat rules out its replicas for a purpose.

        With ``shard_id``, the writes that this node has not delivered to that replica count as well.
        """
        if owner == self._node.data_id:
            serves, is_settled = self._storage.opened is not None, self.is_settled()
        elif (peer := self._detector.peer(owner)) is not None:
            serves, is_settled = peer.report.serves and not peer.state.is_down, peer.report.settled
        else:
            serves = is_settled = True
        # A heartbeat does not tell why a node is not settled.
        found = [] if serves and is_settled else [Doubt.UNCOMPARED if serves else Doubt.CLOSED]
        if shard_id is not None and (
            owner in self._detector.slowness.aside or self._handoff.may_miss_points(owner, shard_id)
        ):
            found.append(Doubt.MISSED_WRITES)
        return not (found and intolerable(purpose, found))

    # --- health messages; ``gaps`` reports each corrupt file

    def _loss_warnings(self) -> Iterator[str]:
        """Yield a warning for each data loss that no administrator has acknowledged, except in deleted shards."""
        if self._node.data_id is None:
            return  # the administrator has removed the data role, and with it every replica of this node
        losses = self._storage.losses
        clear = f"clear this warning with: dsdb node acknowledge-loss {self._node.data_id}"
        live = lookups.all_shards(self._node.metadata.state) if losses.incomplete else ()
        if shards := sorted(place.shard.id for place in live if place.shard.id in losses.incomplete):
            yield (
                f"points are lost: this node or a dropped node had the only replica of {named_shards(shards)}. "
                f"Restore a backup if you have one, then {clear}"
            )
        for directory in losses.set_aside:
            yield (
                "shards that are not in the metadata were set aside, and their points are not served. Load them "
                f"with 'sudo dsdb import {directory}', then {clear}"
            )

    def _takeover_warnings(self) -> Iterator[str]:
        for shard_id in self._takeovers.overdue():
            yield f"this node cannot serve shard {shard_id} yet: its replica {TEXTS[Doubt.STALLED_TAKEOVER]}"

    def problems(self) -> list[str]:
        """Return a message for ``dsdb status`` while replicas await comparison after startup or an outage.

        Repair removes later differences routinely, so they are reported only if all other owners are down.
        """
        if not self._compares:
            return []
        shards = self._schedule.unverified()
        if shards is None:
            own, known = self._node.data_id, (place.shard for place in self._node.shards.all().values())
            shards = [shard.id for shard in known if own in shard.owners and len(shard.owners) > 1]
        if not shards and (down := self._detector.down()) and (stranded := self._schedule.waiting_only_for(down)):
            message = (
                "this node's replicas may lack writes that only unreachable owners have, so queries warn or fail until "
                f"one of those owners returns: {shard_list(sorted(stranded))}"
            )
            return [message]
        event = "started" if shards else "lost contact with other owners"
        if not (shards := shards or self._schedule.after_outage):
            return []
        count = "1 replica is" if len(shards) == 1 else f"{len(shards)} replicas are"
        message = (
            f"{count} unverified since this node {event} and may lack writes; keep the other owners running until "
            f"they have been compared: {shard_list(sorted(shards))}"
        )
        return [message]

    # --- replicas whose other owners are all down

    def trust_last_replicas(self) -> None:
        """Mark the intact replicas whose other owners are all down as up to date, if they have missed nothing."""
        if self._schedule.unclean() is None or not self._missed.has_current_testimonies():
            return
        self._confirmation_due_s = math.inf
        if down := self._detector.down():
            confirmed = self._missed.outliving(self._schedule.waiting_only_for(down), down)
            for shard_id in filter(self._is_intact, confirmed):
                self._schedule.record_complete(shard_id)

    async def _wait_for_confirmation(self, places: Sequence[ShardPlace], timeout_s: float) -> None:
        """Wait while ``trust_last_replicas`` is about to confirm any of the replicas."""
        now_s = self._node.clock.monotonic_s
        until_s = now_s() + timeout_s
        while any(map(self._expects_confirmation, places)):
            self._confirmation_due_s = min(self._confirmation_due_s, now_s() + _CONFIRMATION_S)
            if now_s() >= min(until_s, self._confirmation_due_s):
                return
            await asyncio.sleep(_POLL_S)
            self.trust_last_replicas()

    def _expects_confirmation(self, place: ShardPlace) -> bool:
        shard, found = place.shard, self.doubts(place, ())
        if Doubt.CLOSED in found or not (Doubt.MISSED_WRITES in found or Doubt.UNCOMPARED in found):
            return False
        if self._missed.awaits_first_response():  # A node can be ready before any peer has testified.
            return True
        return bool(self._missed.outliving([shard.id], shard.owners)) and self._is_intact(shard.id)

    # --- corrupt files

    def suspect_corrupt(self, shards: Iterable[int]) -> None:
        """Schedule a repair of the replicas in which corrupt files were found since the last call."""
        for shard_id in shards:
            damages = self._corruptions(shard_id)
            if damages is not None and self._known_corruptions.get(shard_id) != damages:
                self._known_corruptions[shard_id] = damages
                self._schedule.suspect(self._node.clock.monotonic_s(), shards={shard_id})

    def forget_except(self, owned: Collection[int]) -> None:
        """Forget the corrupt files of the shards that this node no longer owns."""
        self._known_corruptions = {one: seen for one, seen in self._known_corruptions.items() if one in owned}

    def _corruptions(self, shard_id: int) -> tuple[Shard, int] | None:
        """Return a local shard and its number of corrupt files, or None if it has no corrupt files."""
        shard = None if self._storage.opened is None else self._storage.opened.shard(shard_id)
        return None if shard is None or not shard.damages else (shard, shard.damages)

    def _is_intact(self, shard_id: int) -> bool:
        return self._corruptions(shard_id) is None and not self._gaps.open_in(shard_id)
