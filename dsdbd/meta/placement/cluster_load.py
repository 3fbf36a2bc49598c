"""Computes the bytes and replicas on each data node once all pending shard transfers complete.

This module performs no I/O.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from itertools import groupby
from typing import TYPE_CHECKING

from dsdbd.limits import RESTORES_PER_NODE
from dsdbd.meta.commands import ShardMove
from dsdbd.meta.placement import processes, zones
from dsdbd.meta.placement.histories import History, choose_anchors
from dsdbd.meta.state import hosts, lookups

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping

    from dsdbd.meta.state import MetaState

BYTES, COPIES = 0, 1
MEASURES = (BYTES, COPIES)
"""The two measures of a node's load, bytes and replica count, as indexes into a (bytes, replicas) pair."""
_HISTORY_MARGIN = 0.05
"""The extra load (5%) up to which a node with more of a shard's history is preferred to the least loaded node."""


class PlannedShard:
    """A shard as seen by the move planner: its current and future owners, and its size.

    For a dropped shard, only the last replica is moved, and only when its node leaves the cluster.
    """

    def __init__(
        self,
        place: lookups.ShardPlace,
        size_bytes: int,
        position: int = -1,
        *,
        active: bool = False,
        dropped: bool = False,
    ) -> None:
        shard = place.shard
        replaced = {copy.replaces for copy in shard.incoming}
        self.id = shard.id
        self.group_id = place.group.id
        self.policy = f"{place.database.name}.{place.policy.name}"
        self.history = History(self.policy, len(place.group.shards), position)
        self.start_ns = place.group.start_ns
        self.active = active
        """Whether the shard's group covers the present or the future, and so receives the live writes."""
        self.dropped = dropped
        self.is_trifle = False
        """Whether the shard is too small to count as a replica, or to move for the sake of balance."""
        self.replica_n = 1 if dropped else place.policy.replica_n
        self.size_bytes = size_bytes
        self.owners = shard.owners
        self.former_owners = shard.former_owners
        self.staying = [owner for owner in shard.owners if owner not in replaced]
        """The owners that are not being replaced, whose replicas a plan may move."""
        self.arriving = [copy.node for copy in shard.incoming]
        """The nodes to which a replica of this shard is being transferred."""
        self.unfinished = sum(not copy.replaces for copy in shard.incoming)
        """The number of additional replicas whose transfer has begun, and may never complete."""
        self.occupied = {*lookups.write_targets(shard)}
        """The nodes that already have or are receiving a replica, and so cannot receive another."""

    @property
    def amounts(self) -> tuple[int, int]:
        """The load that one replica adds to a node, as bytes and replica count."""
        return (0, 0) if self.dropped else (self.size_bytes, 0 if self.is_trifle else 1)

    @property
    def copies(self) -> int:
        """The number of replicas once all known transfers are complete."""
        return len(self.staying) + len(self.arriving)


class ClusterLoad:
    """The load on every data node once all known transfers complete; a planner adds moves to it one by one.

    ``sizes`` maps each shard ID to the bytes of one replica. ``down`` holds the unreachable data nodes. ``closed``
    holds the reachable data nodes that accept no replicas because they are paused or their disk is full. Shard groups
    that end after ``now_ns`` are active; without it, none is.
    """

    inertia = 1.0
    """The difference between two nodes' bytes, in multiples of a replica's size, from which its move is a gain."""

    def __init__(
        self,
        state: MetaState,
        sizes: Mapping[int, int],
        down: Collection[int],
        closed: Collection[int] = (),
        now_ns: int | None = None,
    ) -> None:
        self.nodes = {node.id for node in state.data_nodes}
        self._registered = {node.id: node for node in state.data_nodes}
        self.host = hosts.by_id(state)
        self.has_siblings = hosts.have_siblings(state)
        self.draining = {node.id for node in state.data_nodes if node.draining}
        self.down = self.nodes & {*down}
        self.serving = sorted(self.nodes - self.draining - self.down)
        """The data nodes across which replicas are balanced: all that are neither draining nor down."""
        self.receivers = [node_id for node_id in self.serving if node_id not in closed]
        """The nodes that may receive replicas."""
        self.shards: dict[int, PlannedShard] = {}
        for _, places in groupby(lookups.all_shards(state), key=lambda place: place.group.id):
            for position, place in enumerate(places):
                active = now_ns is not None and place.group.end_ns > now_ns
                self.shards[place.shard.id] = PlannedShard(place, sizes.get(place.shard.id, 0), position, active=active)
        for place in lookups.dropped_shards(state):
            self.shards[place.shard.id] = PlannedShard(place, sizes.get(place.shard.id, 0), dropped=True)
        self._anchors: dict[History, int] | None = None
        self._relative: dict[int, float] = {}
        self.load = (dict.fromkeys(self.nodes, 0), dict.fromkeys(self.nodes, 0))
        """The bytes per node and the replica count per node."""
        self.copies_on: dict[int, dict[int, PlannedShard]] = {node_id: {} for node_id in self.nodes}
        """The replicas that a plan may move, keyed by node ID and then by shard ID."""
        self.in_group: Counter[tuple[int, int]] = Counter()
        """The replica count for each pair of node and shard group."""
        self.in_history: defaultdict[History, Counter[int]] = defaultdict(Counter)
        """The replica count for each history and node."""
        self.arriving: Counter[int] = Counter()
        """The number of replicas that each node is receiving."""
        for shard in self.shards.values():
            self.arriving.update(shard.arriving)
            for node_id in shard.staying:
                self.copies_on[node_id][shard.id] = shard
            for node_id in (*shard.staying, *shard.arriving):
                self._count(node_id, shard, 1)
        self._zones = zones.zones_of(state.data_nodes) if zones.are_set(state.data_nodes) else None
        self.share_among(self.serving)
        self.moves: list[ShardMove] = []
        self.removals: list[tuple[int, int]] = []
        """The shard ID and owner of each replica that is removed without a replacement."""

    def share_among(self, node_ids: Iterable[int]) -> None:
        """Balance the load across the given nodes only."""
        self.serving = sorted(node_ids)
        self._relative.clear()
        serving = max(1, len(self.serving))
        self.mean = tuple(max(1e-9, sum(load[node_id] for node_id in self.serving) / serving) for load in self.load)
        self.target = self._targets()
        """The fair share of bytes and replicas for each node. Shares are equal unless zones or hosts differ in size."""

    def _targets(self) -> tuple[dict[int, float], dict[int, float]]:
        if self._zones is None and not self.has_siblings:
            return dict.fromkeys(self.serving, self.mean[BYTES]), dict.fromkeys(self.serving, self.mean[COPIES])
        weights = {node_id: [0.0, 0.0] for node_id in self.serving}
        amounts: dict[int, list[int]] = {}
        for shard in self.shards.values():
            total = amounts.setdefault(min(shard.copies, len(self.serving)), [0, 0])
            for measure in MEASURES:
                total[measure] += shard.amounts[measure]
        for copies, total in amounts.items():
            for node_id, share in self._shares(copies).items():
                for measure in MEASURES:
                    weights[node_id][measure] += total[measure] * share
        found: tuple[dict[int, float], dict[int, float]] = ({}, {})
        for measure in MEASURES:
            wanted = {node_id: weights[node_id][measure] for node_id in self.serving}
            # Scale the targets, because nodes that are down or draining hold some of the replicas.
            scale = self.mean[measure] * len(wanted) / (sum(wanted.values()) or 1.0)
            found[measure].update((node_id, max(1e-9, load * scale)) for node_id, load in wanted.items())
        return found

    def _shares(self, copies: int) -> dict[int, float]:
        """Return the fraction of the shards with ``copies`` replicas that each serving node should own."""
        nodes = [self._registered[node_id] for node_id in self.serving]
        if self.has_siblings:
            return processes.shares(nodes, copies)
        zone_of = zones.zones_of(nodes)
        members = Counter(zone_of.values())
        shares = zones.shares(members, copies)
        return {node_id: shares[zone] / members[zone] for node_id, zone in zone_of.items()}

    def _choose_anchors(self) -> dict[History, int]:
        owners: defaultdict[History, list[list[int]]] = defaultdict(list)
        for shard in newest_first(self.shards.values()):
            if not shard.dropped:
                owners[shard.history].append(shard.staying + shard.arriving)
        return choose_anchors(owners, {*self.serving})

    def is_anchor(self, shard: PlannedShard, node_id: int) -> bool:
        """Return True if the node keeps the shard's history together (see ``histories``)."""
        if self._anchors is None:
            self._anchors = self._choose_anchors()
        return self._anchors.get(shard.history) == node_id

    def may_split_histories(self) -> bool:
        """Return True if the replicas of anchors may move for the sake of balance."""
        return True

    def mark_trifle(self, shard: PlannedShard) -> None:
        """Remove a shard from the replica counts. Call ``share_among`` afterwards."""
        for node_id in (*shard.staying, *shard.arriving):
            self.load[COPIES][node_id] -= shard.amounts[COPIES]
        shard.is_trifle = True

    def active_copies(self, shard: PlannedShard, node_id: int) -> int:
        """Return a node's number of replicas in the shard's group, or 0 if the group is not active."""
        return self.in_group[node_id, shard.group_id] if shard.active else 0

    def can_receive(self, shard: PlannedShard, node_id: int, leaving: int = 0) -> bool:
        """Return True if the node's host has no replica of the shard, except on a sibling that is ``leaving``."""
        if node_id in shard.occupied:
            return False
        host = self.host
        return not self.has_siblings or all(host[one] != host[node_id] for one in shard.occupied if one != leaving)

    def on_host_of(self, node_id: int, among: Iterable[int]) -> list[int]:
        """Return the nodes in ``among`` that run on the same host as a node, in ascending order."""
        return sorted(one for one in among if self.host[one] == self.host[node_id])

    def can_move(self, shard: PlannedShard, donor: int, receiver: int) -> bool:
        """Return True if a replica can move for the sake of balance, which must not crowd a zone."""
        if shard.dropped or not self.can_receive(shard, receiver, donor) or self.all_owners_down(shard):
            return False
        return self.crowding(shard, receiver, donor) <= self.crowding(shard, donor)

    def crowding(self, shard: PlannedShard, node_id: int, leaving: int = 0) -> int:
        """Return how many other replicas of a shard are in the same zone as the node ``node_id``.

        The replica on ``leaving``, the owner that is being replaced, is not counted.
        """
        if self._zones is None:
            return 0
        zone = self._zones[node_id]
        others = (other for copies in (shard.staying, shard.arriving) for other in copies)
        return sum(self._zones[other] == zone for other in others if other not in (node_id, leaving))

    def _count(self, node_id: int, shard: PlannedShard, sign: int) -> None:
        for load, amount in zip(self.load, shard.amounts, strict=True):
            load[node_id] += sign * amount
        self._relative.pop(node_id, None)
        self.in_group[node_id, shard.group_id] += sign
        self.in_history[shard.history][node_id] += sign

    def relative_load(self, node_id: int) -> float:
        """Return a node's load score: its bytes plus its replica count, each as a fraction of its fair share."""
        found = self._relative.get(node_id)
        if found is None:
            parts = zip(self.load, self.target, strict=True)
            found = self._relative[node_id] = sum(load[node_id] / target.get(node_id, 1.0) for load, target in parts)
        return found

    def excess(self, measure: int, node_id: int) -> float:
        """Return how far a node's bytes or replica count (selected by ``measure``) exceeds its fair share."""
        return self.load[measure][node_id] - self.target[measure][node_id]

    def all_owners_down(self, shard: PlannedShard) -> bool:
        """Return True if every owner of the shard is down, so that it cannot be copied."""
        return self.down.issuperset(shard.owners)

    def can_spare(self, shard: PlannedShard, owner: int) -> bool:
        """Return True if the shard has enough complete replicas without ``owner``, including a reachable one."""
        has_surplus = shard.copies - shard.unfinished > shard.replica_n
        return has_surplus and any(other != owner and other not in self.down for other in shard.staying)

    def move(self, shard: PlannedShard, receiver: int, replaces: int = 0) -> None:
        """Add a move to the plan; ``replaces`` is the owner that loses its replica, or 0 to add a replica."""
        if replaces:
            self._take_copy(shard, replaces)
        shard.occupied.add(receiver)
        shard.arriving.append(receiver)
        self.arriving[receiver] += 1
        self._count(receiver, shard, 1)
        self.moves.append(ShardMove(shard.id, receiver, replaces))

    def complete_moves(self) -> list[ShardMove]:
        """Remove and return the planned moves, and treat them as complete, so that their replicas can move again."""
        moves, self.moves = self.moves, []
        self._anchors = None
        for move in moves:
            shard = self.copies_on[move.node_id][move.shard_id] = self.shards[move.shard_id]
            shard.arriving.remove(move.node_id)
            shard.staying.append(move.node_id)
            shard.occupied.discard(move.replaces)
            self.arriving[move.node_id] -= 1
        return moves

    def remove(self, shard: PlannedShard, owner: int) -> None:
        """Add the removal of an owner's replica to the plan."""
        self._take_copy(shard, owner)
        self.removals.append((shard.id, owner))

    def _take_copy(self, shard: PlannedShard, owner: int) -> None:
        shard.staying.remove(owner)
        del self.copies_on[owner][shard.id]
        self._count(owner, shard, -1)

    def best_receiver(
        self,
        shard: PlannedShard,
        among: Iterable[int],
        leaving: int = 0,
        *,
        preferred: Collection[int] = (),
        in_rounds: bool = False,
    ) -> int | None:
        """Return the best node to receive a replica of the shard, or None if no node can.

        Nodes are ranked by fewest replicas in their zone, then fewest shards of an active group, then most shards of
        the history (among the less loaded nodes), then lowest load, then fewest shards of the group.
        ``leaving`` is the owner being replaced. ``preferred`` nodes win unless another zone has fewer replicas.
        ``in_rounds`` spreads incoming transfers evenly, so that an empty node does not receive all of them
        sequentially.
        """
        able = [node_id for node_id in among if self.can_receive(shard, node_id, leaving)]
        if self._zones is not None and able:
            place = self._zones
            copies = Counter(place[other] for other in (*shard.staying, *shard.arriving) if other != leaving)
            fewest = min(copies.get(place[node_id], 0) for node_id in able)
            able = [node_id for node_id in able if copies.get(place[node_id], 0) == fewest]
        held = self.in_history[shard.history]
        max_load = min(map(self.relative_load, able), default=0.0) * (1 + _HISTORY_MARGIN)
        return min(
            able,
            key=lambda node_id: (
                node_id not in preferred,
                self.active_copies(shard, node_id),
                self.arriving[node_id] // RESTORES_PER_NODE if in_rounds else 0,
                -held[node_id] if self.relative_load(node_id) <= max_load else 0,
                self.relative_load(node_id),
                self.in_group[node_id, shard.group_id],
                node_id,
            ),
            default=None,
        )


def newest_first(shards: Iterable[PlannedShard]) -> list[PlannedShard]:
    """Return the shards sorted by descending start time, then by ID."""
    return sorted(shards, key=lambda shard: (-shard.start_ns, shard.id))


def largest_first(shards: Iterable[PlannedShard]) -> list[PlannedShard]:
    """Return the shards sorted by descending size, then by ID."""
    return sorted(shards, key=lambda shard: (-shard.size_bytes, shard.id))
