"""Decides what automatic balancing does: which shard groups end early, and which replicas move. Performs no I/O.

The moves come from the planner of ``dsdb node rebalance``, with restrictions that make them safe without an operator.
"""

from __future__ import annotations

from collections import Counter
from itertools import chain
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.meta.placement import move_plans, zones
from dsdbd.meta.placement.cluster_load import BYTES, MEASURES, ClusterLoad
from dsdbd.meta.placement.new_groups import owners_of_new_group
from dsdbd.meta.placement.worth import EVERYTHING, current_groups

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator, Mapping

    from dsdbd.meta.placement.cluster_load import PlannedShard
    from dsdbd.meta.placement.new_groups import OwnerLists
    from dsdbd.meta.placement.worth import Worth
    from dsdbd.meta.state import MetaState, ShardGroup

START_DEVIATION = 0.15
"""The deviation from a node's fair share at which balancing starts. It ends within the planner's smaller tolerances."""
SPLIT_DEVIATION = 0.25
"""The deviation from a node's fair share of the bytes that justifies dividing a history between nodes."""
MIN_REMAINDER_NS = 60 * 10**9
"""A shard group is not shortened by less than this."""
_STEPS_PER_DISK, _MAX_STEP_BYTES = 40, 10 * 10**9


class DiskRoom(NamedTuple):
    """The space on a node's data disk in bytes. ``warning`` is the free space below which the node warns.

    Replicas start to leave two steps above the warning, stop leaving three steps above it, and arrive for the sake of
    balance only down to four steps above it. The gaps keep a disk from alternating between the two directions.
    """

    free: int
    total: int
    warning: int

    def above(self, steps: int) -> int:
        """Return the free bytes beyond the given number of steps above the warning threshold, which may be negative."""
        return self.free - self.warning - steps * min(self.total // _STEPS_PER_DISK, _MAX_STEP_BYTES)

    @property
    def is_filling(self) -> bool:
        """Whether replicas should leave the disk."""
        return self.above(2) < 0

    @property
    def spare(self) -> int:
        """The bytes that the disk can receive for the sake of balance."""
        return self.above(4)


class CurrentGroup(NamedTuple):
    """The shard group that receives a retention policy's current writes, and the seconds until it may end."""

    database: str
    policy: str
    group: ShardGroup
    wait_s: float = 0.0


def uneven_groups(
    state: MetaState, now_ns: int, crowded: Collection[int], full: Collection[int], worth: Worth = EVERYTHING
) -> Iterator[tuple[CurrentGroup, tuple[int, ...]]]:
    """Yield the current shard groups whose writes a new group would distribute better, with the nodes to avoid.

    ``crowded`` holds the nodes without spare disk space, and ``full`` holds the nodes that reject writes. Writes leave
    a full node whatever they are worth.
    """
    places, pinned = zones.zones_of(state.data_nodes), {node.id for node in state.data_nodes if node.pinned}
    for database, policy, group in current_groups(state, now_ns):
        if group.end_ns - now_ns < MIN_REMAINDER_NS or group.downsampled_ns:
            continue
        if group.original_end_ns is not None or any(shard.incoming or not shard.owners for shard in group.shards):
            continue
        current = tuple(shard.owners for shard in group.shards)
        is_urgent = any(owner in full for owner in chain.from_iterable(current))
        if not is_urgent and not worth.may_end(group, now_ns):
            continue
        avoid = tuple(sorted({*crowded, *full, *pinned.difference(*current)}))
        if _is_better(owners_of_new_group(state, database, policy, now_ns, avoid), current, places, full):
            yield CurrentGroup(database, policy.name, group, 0.0 if is_urgent else worth.wait_s(group, now_ns)), avoid


def _is_better(planned: OwnerLists, current: OwnerLists, places: Mapping[int, str], full: Collection[int]) -> bool:
    """Return True if new owners relieve full nodes or even out the writes, and span as many zones."""
    spans = [min(len({places[owner] for owner in owners}) for owners in lists) for lists in (planned, current)]
    if spans[0] < spans[1]:
        return False
    new, old = _shares(planned), _shares(current)
    if relief := round(sum(old.get(node_id, 0.0) - new.get(node_id, 0.0) for node_id in full), 6):
        return relief > 0
    ranked = [sorted(shares.get(node_id, 0.0) for node_id in places) for shares in (new, old)]
    differs = any(abs(one - other) > START_DEVIATION / len(new) for one, other in zip(*ranked, strict=True))
    # Moves of active shards lower the same sum, so the two cannot undo each other's work.
    return differs and sum(share**2 for share in ranked[0]) < sum(share**2 for share in ranked[1])


def _shares(owner_lists: OwnerLists) -> dict[int, float]:
    counts = Counter(chain.from_iterable(owner_lists))
    return {node_id: count / counts.total() for node_id, count in counts.items()}


class BalancingPlan(NamedTuple):
    """The moves, most urgent first, and the bytes that each filling node lacks because no other node has room."""

    moves: move_plans.MovePlan
    shortages: dict[int, int]


def plan_balancing(
    state: MetaState,
    sizes: Mapping[int, int],
    disks: Mapping[int, DiskRoom],
    full: Collection[int],
    now_ns: int,
    *,
    has_started: bool = False,
    worth: Worth = EVERYTHING,
) -> BalancingPlan:
    """Plan moves off the disks that are filling up or, if there are no such moves, towards an even load.

    All data nodes must be up. ``has_started`` continues earlier moves even if the load is within ``START_DEVIATION``,
    or if the remaining moves alone would not be worth their cost.
    """
    cluster = _RestrictedLoad(state, sizes, disks, full, now_ns, worth)
    urgent = sorted((one for one in disks if disks[one].is_filling or one in full), key=lambda one: disks[one].above(0))
    disk_users = {cluster.host[one]: cluster.on_host_of(one, cluster.nodes) for one in urgent}.values()
    shortages = {
        donors[0]: missing
        for donors in disk_users
        if (missing := cluster.relieve(donors, is_full=any(one in full for one in donors)))
    }
    if cluster.moves:
        return BalancingPlan(move_plans.plan_of(cluster), shortages)
    move_plans.even_active_groups(cluster, cluster.receivers)
    for_writes = move_plans.plan_of(cluster)
    if has_started or cluster.is_uneven():
        # The moves of a shard run one after another. Merging them could put two replicas in one zone meanwhile.
        move_plans.even_out(cluster, merges_moves=not zones.are_set(state.data_nodes))
    plan = move_plans.plan_of(cluster)
    if not has_started and plan.size_bytes < worth.min_bytes:
        plan = for_writes.only({shard.id for shard in cluster.shards.values() if cluster.is_busy(shard)})
    return BalancingPlan(plan, shortages)


class _RestrictedLoad(ClusterLoad):
    """A load whose moves respect free space and pinned nodes, and never return a replica to a former owner."""

    inertia = 1.25

    def __init__(
        self,
        state: MetaState,
        sizes: Mapping[int, int],
        disks: Mapping[int, DiskRoom],
        full: Collection[int],
        now_ns: int,
        worth: Worth,
    ) -> None:
        self._pinned = {node.id for node in state.data_nodes if node.pinned}
        super().__init__(state, sizes, (), {*full, *self._pinned}, now_ns)
        self._disks, self._worth = disks, worth
        self._may_split = not worth.min_bytes
        min_bytes = worth.min_shard_bytes([shard.size_bytes for shard in self.shards.values()])
        for shard in self.shards.values():
            if shard.size_bytes < min_bytes and not self.is_busy(shard):
                self.mark_trifle(shard)
        self._gained: Counter[str] = Counter()
        """The bytes that arrive on each host, whose processes share a disk."""
        self._freed: Counter[str] = Counter()
        for shard in self.shards.values():
            self._gained.update({self.host[one]: shard.size_bytes for one in shard.arriving})
            self._freed.update({self.host[one]: shard.size_bytes for one in shard.owners if one not in shard.staying})
        self._open = self.receivers
        self.receivers = [one for one in self._open if disks[one].spare > self._gained[self.host[one]]]
        # A node that cannot reach its share must not lower the shares of the others.
        self.share_among(
            one
            for one in self.serving
            if one in self.receivers or (one not in self._pinned and self.excess(BYTES, one) > 0)
        )

    def is_busy(self, shard: PlannedShard) -> bool:
        """Return True if the writes that a shard will receive justify its move, whatever its size."""
        return shard.active and self._worth.is_busy(shard.group_id)

    def is_uneven(self) -> bool:
        """Return True if a node is far enough from its fair share to start balancing."""
        return any(self._deviates(measure, START_DEVIATION) for measure in MEASURES)

    def _deviates(self, measure: int, share: float) -> bool:
        return any(abs(self.excess(measure, one)) > share * self.target[measure][one] for one in self.serving)

    def may_split_histories(self) -> bool:
        """Return True once the moves of other replicas have left the bytes of a node far from its fair share."""
        self._may_split = self._may_split or self._deviates(BYTES, SPLIT_DEVIATION)
        return self._may_split

    def can_move(self, shard: PlannedShard, donor: int, receiver: int) -> bool:
        """Return True if a replica may move for the sake of balance."""
        fits = self._gained[self.host[receiver]] + shard.size_bytes <= self._disks[receiver].spare
        is_allowed = receiver not in shard.former_owners and shard.copies <= shard.replica_n and not shard.is_trifle
        return fits and is_allowed and super().can_move(shard, donor, receiver)

    def move(self, shard: PlannedShard, receiver: int, replaces: int = 0) -> None:
        """Add a move to the plan, and account for its disk space."""
        super().move(shard, receiver, replaces)
        if self.host[receiver] != self.host[replaces]:
            self._gained[self.host[receiver]] += shard.size_bytes
            self._freed[self.host[replaces]] += shard.size_bytes

    def relieve(self, donors: list[int], *, is_full: bool) -> int:
        """Plan moves off a disk that is filling up, and return the bytes that it still lacks for want of a receiver.

        The oldest shards move first. If the node rejects writes, all of its active shards precede them.
        ``donors`` holds the processes of one host.
        """
        donor = donors[0]
        if donor in self._pinned:
            return 0
        wanted = -self._disks[donor].above(3)
        for may_return in (False, True):
            owners = {shard: owner for owner in donors for shard in self.copies_on[owner].values()}
            for shard in sorted(owners, key=lambda one: (one.active != is_full, one.start_ns)):
                if (is_full and shard.active) or (self._freed[self.host[donor]] < wanted and shard.amounts[BYTES]):
                    self._evacuate(shard, owners[shard], () if may_return else shard.former_owners)
        is_stuck = any(shard.amounts[BYTES] for owner in donors for shard in self.copies_on[owner].values())
        return max(0, wanted - self._freed[self.host[donor]]) if is_stuck else 0

    def _evacuate(self, shard: PlannedShard, donor: int, excluded: Collection[int]) -> None:
        able = [
            one
            for one in self._open
            if one not in excluded
            and self.host[one] != self.host[donor]
            and self._gained[self.host[one]] + shard.size_bytes <= self._disks[one].above(3)
            and ClusterLoad.can_move(self, shard, donor, one)
        ]
        if (receiver := self.best_receiver(shard, able, donor)) is not None:
            self.move(shard, receiver, donor)
