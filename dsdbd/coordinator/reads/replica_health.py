"""Chooses the replica that serves a read, so that results do not omit points that another replica has.

The ``Verdict`` says which replicas may be stale. Such a replica rejects reads until the coordinator has requested a
repair (``scatter_gather``).
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.cluster.metadata_relay import MetadataRelay
from dsdbd.coordinator.reads.hedging import Hedging
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.doubts import Doubt, Purpose

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.repair.verdict import Verdict

_SIMILAR_FACTOR, _SIMILAR_S = 2.0, 0.02
"""Owners share the reads if their round-trip times are within this factor of the shortest one, plus this margin."""
_READ = Purpose.DEFAULT_READ


class ReplicaHealth:
    """Ranks the replicas of each shard, as seen from this node.

    The verdict is asked about no measurement, because ``LocalExecutor`` checks for corrupt files when it has read them.
    """

    def __init__(self, node: LocalNode, storage: LocalStore, detector: FailureDetector, verdict: Verdict) -> None:
        self._node = node
        self._storage = storage
        self._detector = detector
        self.verdict = verdict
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
        if len(best) < 2 or max(times_s := list(map(self._detector.slowness.round_trip_s, best))) <= _SIMILAR_S:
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
        owners = place.shard.owners
        if self._node.data_id not in owners:
            return False
        return (len(owners) == 1 and self.verdict.may_read_unreplicated()) or not self.verdict.obstacles(
            _READ, place, ()
        )

    def are_read_locally(self, places: Iterable[ShardPlace], *, are_only_here: bool = False) -> bool:
        """Return True if ``is_read_locally`` is true for all the given shards.

        Set ``are_only_here`` if this node is known to be the only owner of every shard.
        """
        return (are_only_here and self.verdict.may_read_unreplicated()) or all(map(self.is_read_locally, places))

    def is_clean_locally(self, place: ShardPlace) -> bool:
        """Return True if the local replica needs no repair. After a coordinator's crash, every owner waits alike."""
        found = self.verdict.obstacles(_READ, place, ())
        return not found or found == [Doubt.CRASHED_COORDINATOR]

    def wait_until_caught_up(self, places: Sequence[ShardPlace], *, refuse_behind: bool = False) -> Awaitable[None]:
        """Call ``Verdict.wait_for``. Without ``refuse_behind``, the coordinator has repaired the replicas or warns."""
        return self.verdict.wait_for(_READ if refuse_behind else Purpose.QUORUM_READ, places)

    def _is_clean(self, owner: int, place: ShardPlace) -> bool:
        """Return True unless there is reason to believe that the owner's replica is missing points."""
        if owner == self._node.data_id:
            return self.is_clean_locally(place)
        return self.verdict.is_fit(_READ, owner, place.shard.id)

    def _distance(self, owner: int) -> int:
        """Rank an owner by distance: 0 for this node, 1 for a sibling, 2 for the same zone, 3 for other zones.

        A paused or unknown node ranks 4, because a paused node may stop at any moment. A slow node ranks 5.
        """
        if owner == self._node.data_id:
            return 0
        if self._detector.slowness.is_slow(owner) or self.hedging.was_late(owner):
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
    # Unavailable owners rank last, whether or not they are up to date.
    ranks = [(2 if is_unavailable(owner) else not is_clean(owner), distance(owner)) for owner in owners]
    return [owner for owner, rank in zip(owners, ranks, strict=True) if rank == min(ranks)]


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
