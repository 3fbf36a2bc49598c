"""Chooses the replica that serves a read, so that results do not omit points that another replica has.

A replica may be stale after a restart, an outage, corruption or a coordinator crash, during a takeover, and while a
coordinator cannot reach it. A stale replica rejects reads until the coordinator has requested a repair
(``scatter_gather``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.metadata_relay import MetadataRelay
from dsdbd.coordinator.reads.hedging import Hedging
from dsdbd.errors import ReplicaBehind
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.service import AntiEntropy
    from dsdbd.replication.takeovers import PendingTakeovers

_SIMILAR_FACTOR, _SIMILAR_S = 2.0, 0.02
"""Owners share the reads if their round-trip times are within this factor of the shortest one, plus this margin."""


class ReplicaHealth:
    """Tracks which replicas of each shard are reachable and up to date, as seen from this node."""

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        detector: FailureDetector,
        handoff: HintedHandoff,
        repair: AntiEntropy,
        takeovers: PendingTakeovers,
    ) -> None:
        self._node = node
        self._storage = storage
        self._detector = detector
        self._handoff = handoff
        self._repair = repair
        self._takeovers = takeovers
        self.metadata = MetadataRelay(node, detector)
        self.hedging = Hedging()
        node.statistics.register("hedgedReads", self.hedging.counters)

    def preferred_owners(self, place: ShardPlace, owners: Sequence[int]) -> Sequence[int]:
        """Return the owners of a shard that are best suited for a read."""
        if len(owners) == 1:
            return owners
        own = self._node.data_id
        if own is not None and own in owners and self.is_clean_locally(place):
            return (own,)
        best = best_by_rank(
            owners,
            distance=self._distance,
            is_clean=lambda owner: self._is_clean(owner, place),
            is_unavailable=lambda owner: self._is_unavailable(owner, place),
        )
        if len(best) < 2 or max(times_s := list(map(self._detector.round_trip_s, best))) <= _SIMILAR_S:
            return best
        limit_s = _SIMILAR_FACTOR * min(times_s) + _SIMILAR_S
        return [owner for owner, time_s in zip(best, times_s, strict=True) if time_s <= limit_s]

    def alternatives(self, place: ShardPlace, late: int) -> Sequence[int]:
        """Return the best remote owners to ask in addition to a late one. All of them are reachable and up to date."""
        others = [owner for owner in place.shard.owners if owner not in (late, self._node.data_id)]
        ready = [owner for owner in others if self._is_clean(owner, place) and not self._is_unavailable(owner, place)]
        return self.preferred_owners(place, ready)

    def is_read_locally(self, place: ShardPlace) -> bool:
        """Return True if this node has a replica of the shard that can be read immediately. Thread-safe."""
        own, shard = self._node.data_id, place.shard
        if own is None or own not in shard.owners:
            return False
        if len(shard.owners) > 1 and self._repair.crashed_coordinators.may_miss_writes(shard.id):
            return False
        return self.is_clean_locally(place)

    def are_read_locally(self, places: Iterable[ShardPlace], *, are_only_here: bool = False) -> bool:
        """Return True if ``is_read_locally`` is true for all the given shards.

        Set ``are_only_here`` if this node is known to be the only owner of every shard.
        """
        if self._storage.opened is None:
            return False
        return (are_only_here and not self._takeovers.by_shard) or all(map(self.is_read_locally, places))

    def may_majority_be_stale(self, places: Iterable[ShardPlace]) -> bool:
        """Return True if a coordinator may have written to a minority of the running owners, across broken links."""
        return self._detector.knows_broken_link() or any(map(self._stale_majority, places))

    def _stale_majority(self, place: ShardPlace) -> set[int]:
        """Return the owners that missed a stopped coordinator's writes, if they are a majority.

        Such owners agree with each other, so a comparison with a majority does not reveal the missing writes.
        """
        owners = place.shard.owners
        groups = (group.intersection(owners) for group in self._detector.stranded)
        return {owner for group in groups if 2 * len(group) > len(owners) > 1 for owner in group}

    def _is_in_stale_majority(self, place: ShardPlace) -> bool:
        return bool(self._detector.stranded) and self._node.data_id in self._stale_majority(place)

    def is_clean_locally(self, place: ShardPlace) -> bool:
        """Return True if the local replica is known to have every point that a majority of the owners has."""
        if self._storage.opened is None or self._takeovers.is_pending(place.shard.id):
            return False
        return len(place.shard.owners) == 1 or (
            self._repair.is_clean(place.shard.id) and not self._is_in_stale_majority(place)
        )

    async def wait_until_caught_up(self, places: Sequence[ShardPlace], *, refuse_behind: bool = False) -> None:
        """Wait until the local replicas have received any writes left by crashed coordinators and previous owners.

        Raises ShardUnavailable. If ``refuse_behind`` is true, raise ReplicaBehind when a replica may be missing points
        that other owners have.
        """
        node, repair = self._node, self._repair
        shared = [place.shard.id for place in places if len(place.shard.owners) > 1]
        if is_behind := refuse_behind and not all(map(repair.is_clean, shared)):
            await repair.wait_for_confirmation(places, node.config.cluster.shard_mapper_timeout_s / 2)
            is_behind = not all(map(repair.is_clean, shared))
        is_behind = is_behind or (refuse_behind and any(map(self._is_in_stale_majority, places)))
        if not is_behind:
            await repair.crashed_coordinators.wait_for(places)
            is_behind = refuse_behind and any(map(repair.crashed_coordinators.may_miss_writes, shared))
        if is_behind:
            raise ReplicaBehind(f"data node {node.data_id} is still comparing its replicas with the other owners")
        await self._takeovers.wait_for(places, node.config.cluster.shard_mapper_timeout_s / 2)

    def _is_clean(self, owner: int, place: ShardPlace) -> bool:
        """Return True unless there is reason to believe that the owner's replica is missing points."""
        if owner == self._node.data_id:
            return self.is_clean_locally(place)
        if owner in self._detector.aside:
            return False
        return not self._handoff.may_miss_points(owner, place.shard.id) and self._detector.is_clean(owner)

    def _distance(self, owner: int) -> int:
        """Rank an owner by distance: 0 for this node, 1 for a sibling, 2 for the same zone, 3 for other zones.

        A paused or unknown node ranks 4, because a paused node may stop at any moment. A slow node ranks 5.
        """
        if owner == self._node.data_id:
            return 0
        if self._detector.is_slow(owner) or self.hedging.was_late(owner):
            return 5
        peer = lookups.data_node(self._node.metadata.state, owner)
        if peer is None or (peer.paused_until_ns and peer.paused_until_ns > self._node.clock.now_ns()):
            return 4
        if peer.processes > 1 and peer.http_addr == self._node.addresses.data_http:
            return 1
        zone = self._node.config.cluster.zone
        return 2 if zone and peer.zone == zone else 3

    def _is_unavailable(self, owner: int, place: ShardPlace) -> bool:
        if owner == self._node.data_id:
            store = self._storage.opened
            shard = None if store is None else store.shard(place.shard.id)
            # If local files are corrupt, prefer any other owner, even one whose state is unknown.
            return store is None or (shard is not None and shard.damages > 0 and not self.is_clean_locally(place))
        peer = lookups.data_node(self._node.metadata.state, owner)
        return peer is None or self._node.peers.recently_unreachable(peer.tcp_addr)


def best_by_rank(
    owners: Sequence[int],
    *,
    distance: Callable[[int], int],
    is_clean: Callable[[int], bool],
    is_unavailable: Callable[[int], bool],
) -> Sequence[int]:
    """Return the best-ranked owners, comparing availability first, then freshness, then distance."""
    if len(owners) == 1:
        return owners
    best: list[int] = []
    lowest: tuple[int, ...] = ()
    for owner in owners:
        # Unavailable owners rank last, whether or not they are up to date.
        unavailable = is_unavailable(owner)
        rank = (unavailable, unavailable or not is_clean(owner), distance(owner))
        if rank < lowest or not best:
            best, lowest = [owner], rank
        elif rank == lowest:
            best.append(owner)
    return best


def fewest_owners(shards: Sequence[tuple[int, Sequence[int]]]) -> list[int]:
    """Choose one candidate owner for each (tie breaker, candidates) pair, so that a query sends few requests.

    The algorithm is greedy: it takes the shard with the fewest candidates and selects the candidate that covers the
    most remaining shards. Callers vary the tie breakers, so that equally suitable replicas share the reads.
    """
    if len(shards) == 1:
        tie, best = shards[0]
        return [best[tie % len(best)]]
    chosen = [0] * len(shards)
    left = sorted([(len(candidates), at, tie, candidates) for at, (tie, candidates) in enumerate(shards)])
    while left:
        _, _, tie, best = left[0]
        if len(best) > 1:
            offered = [owner for *_, candidates in left for owner in candidates]
            most = max(map(offered.count, best))
            best = [owner for owner in best if offered.count(owner) == most]
        owner, others = best[tie % len(best)], []
        for one in left:
            if owner in one[3]:
                chosen[one[1]] = owner
            else:
                others.append(one)
        left = others
    return chosen
