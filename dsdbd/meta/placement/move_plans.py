"""Plans the shard transfers needed to add, drain or replace a node, or to rebalance the cluster.

This module performs no I/O.

A plan starts from the load that nodes will have once all pending transfers complete. It never puts two replicas of a
shard on one host, and never moves a replica to a node that is down or draining. A plan for one node covers its host.

Two measures are balanced: bytes and shard count. Every move lowers the sum, over all nodes and measures, of (load /
mean load) squared. A move may therefore worsen one measure, but only by less than it improves the other, and the greedy
search terminates.

Active shard groups receive the live writes, which their sizes do not reflect yet. Each is therefore distributed evenly
first, and balancing never makes it less even. The replicas of anchors (see ``histories``) move last, oldest first.
"""

from __future__ import annotations

import math
from functools import partial
from itertools import compress, product
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.limits import MAX_MOVES_PER_COMMAND
from dsdbd.meta.commands import BeginMoves, ShardMove
from dsdbd.meta.placement.cluster_load import BYTES, MEASURES, ClusterLoad, largest_first, newest_first
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import lookups
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence

    from dsdbd.meta.placement.cluster_load import PlannedShard
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace

TOLERANCE = 0.05
"""The deviation from the target load (5%) within which a node is balanced. Closer balancing is not worthwhile."""
_ANCHOR_TOLERANCE = 0.1
"""The deviation (10%) that a rebalance accepts rather than split a history."""
_SHARE_PER_SEARCH = 1 / 8
"""The part of an imbalance that one search of a node's replicas may move. A search per move takes quadratic time."""
_MIN_GAIN = 1e-9
"""The minimum improvement in balance for a move, so that rounding errors cannot move a replica back and forth."""


class MovePlan(NamedTuple):
    """The shard transfers and replica removals to carry out.

    A rejected plan is empty, unless the planning function documents otherwise.
    """

    moves: tuple[ShardMove, ...] = ()
    """The transfers to start with BeginMoves, in the order in which they were planned."""
    sizes: tuple[int, ...] = ()
    """The estimated size of each transfer in bytes."""
    removals: tuple[tuple[int, int], ...] = ()
    """The shard ID and owner of each surplus replica, to be removed with RemoveShardOwner."""
    refusals: tuple[str, ...] = ()
    """Messages for the user that explain which shards could not be planned, why, and what to do."""

    @property
    def size_bytes(self) -> int:
        """The total size of all transfers in bytes."""
        return sum(self.sizes)

    def first(self, count: int) -> MovePlan:
        """Return a plan with only the first ``count`` shard transfers; a later plan covers the remaining ones."""
        return self._replace(moves=self.moves[:count], sizes=self.sizes[:count])

    def only(self, shard_ids: Collection[int]) -> MovePlan:
        """Return a plan with only the transfers of the given shards."""
        kept = [move.shard_id in shard_ids for move in self.moves]
        return self._replace(moves=tuple(compress(self.moves, kept)), sizes=tuple(compress(self.sizes, kept)))

    def commands(self) -> Iterator[BeginMoves]:
        """Yield the moves as BeginMoves commands of bounded size."""
        for start in range(0, len(self.moves), MAX_MOVES_PER_COMMAND):
            yield BeginMoves(self.moves[start : start + MAX_MOVES_PER_COMMAND])


def largest_sizes(by_node: Iterable[Mapping[int, int]]) -> dict[int, int]:
    """Return the size in bytes of each shard's largest replica, given the shard sizes on each node."""
    found: dict[int, int] = {}
    for sizes in by_node:
        for shard_id, size_bytes in sizes.items():
            found[shard_id] = max(size_bytes, found.get(shard_id, 0))
    return found


def safe_removals(
    removals: Sequence[tuple[int, int]], planned: MetaState, find: Callable[[int], ShardPlace | None]
) -> Iterator[tuple[int, int]]:
    """Yield the replica removals in a plan, skipping shards that have since lost an owner that was to be kept.

    Each removal is checked just before it is yielded, because another plan can remove replicas concurrently.

    Args:
        removals: The shard ID and the owner of each replica to remove.
        planned: The metadata on which the plan is based.
        find: A function that looks up a shard in the current metadata.
    """
    kept = {place.shard.id: set(place.shard.owners) for place in lookups.stored_shards(planned)} if removals else {}
    for shard_id, owner in removals:
        kept[shard_id].discard(owner)
    for shard_id, owner in removals:
        place = find(shard_id)
        if place is not None and kept[shard_id].issubset(place.shard.owners):
            yield shard_id, owner


def plan_add(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    node_id: int,
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
) -> MovePlan:
    """Plan moves from the most loaded nodes to a new node until the new node has its share of the load.

    In all planners, ``sizes`` maps shard IDs to replica sizes in bytes, ``down`` holds the unreachable data nodes, and
    ``closed`` holds the nodes that are paused or full. Shard groups that end after ``now_ns`` are active.
    """
    cluster = ClusterLoad(state, sizes, down, closed, now_ns)
    if refusal := _cannot_receive(cluster, node_id):
        return MovePlan(refusals=(refusal,))
    processes = cluster.on_host_of(node_id, cluster.receivers)
    _spread(cluster, processes)
    even_active_groups(cluster, processes)
    for measure, receiver in product(MEASURES, processes):
        while cluster.excess(measure, receiver) < 0:
            donors = [other for other in cluster.serving if cluster.excess(measure, other) > 0]
            donors.sort(key=lambda other: -cluster.excess(measure, other))
            if not any(_move_best_copy(cluster, measure, donor, receiver, anchors=True) for donor in donors):
                break
    return plan_of(cluster)


def plan_drain(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    node_id: int,
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
    long_down: Collection[int] = (),
) -> MovePlan:
    """Plan moves that take all replicas off a node so that it can be removed. The node need not be draining.

    A refusal suggests giving up shards only if all their owners are in ``long_down``.
    """
    cluster = ClusterLoad(state, sizes, down, closed, now_ns)
    if node_id not in cluster.nodes:
        return MovePlan(refusals=(_unknown(node_id),))
    return _move_all_copies(cluster, node_id, (), long_down)


def plan_replace(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    old: int,
    new: int,
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
    long_down: Collection[int] = (),
) -> MovePlan:
    """Plan the transfer of all replicas from the node ``old``, which may be down, to the node ``new``.

    Shards that ``new`` already has go to other nodes.
    """
    cluster = ClusterLoad(state, sizes, down, closed, now_ns)
    if old not in cluster.nodes:
        return MovePlan(refusals=(_unknown(old),))
    if cluster.host[old] == cluster.host.get(new):
        return MovePlan(refusals=(f"data node {old} cannot replace itself",))
    if refusal := _cannot_receive(cluster, new):
        return MovePlan(refusals=(refusal,))
    return _move_all_copies(cluster, old, cluster.on_host_of(new, cluster.receivers), long_down)


def plan_rebalance(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
) -> MovePlan:
    """Plan moves that spread replicas across zones and then balance the load to within the tolerances."""
    cluster = ClusterLoad(state, sizes, down, closed, now_ns)
    even_out(cluster, spreads=True)
    return plan_of(cluster)


def even_out(cluster: ClusterLoad, *, spreads: bool = False, merges_moves: bool = True) -> None:
    """Add the moves that balance the load to within the tolerances. ``spreads`` first separates replicas by zone.

    With ``merges_moves``, a replica can be planned to move again, and its moves become one.
    """
    # Merged moves could give a replica to a host before its other replica has left.
    merges_moves = merges_moves and not cluster.has_siblings
    moves: list[ShardMove] = []
    while True:
        count = len(cluster.moves) if not merges_moves else 0
        if spreads:
            _spread(cluster, cluster.receivers)
        even_active_groups(cluster, cluster.receivers)
        for anchors, measure in product((False, True), MEASURES):
            if (not anchors or cluster.may_split_histories()) and _balance(cluster, measure, anchors=anchors):
                break
        if len(cluster.moves) == count:
            break
        if merges_moves:
            moves += cluster.complete_moves()
    cluster.moves += _direct_moves(moves)


def plan_spread(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
) -> MovePlan:
    """Plan moves that separate replicas of a shard that are unnecessarily in the same zone."""
    cluster = ClusterLoad(state, sizes, down, closed, now_ns)
    _spread(cluster, cluster.receivers)
    return plan_of(cluster)


def plan_restore(
    state: MetaState,
    sizes: Mapping[int, int],
    down: Collection[int],
    gone: Collection[int] = (),
    *,
    closed: Collection[int] = (),
    now_ns: int | None = None,
) -> MovePlan:
    """Plan transfers that restore every shard's replication factor, using only nodes that remain in the cluster.

    Draining owners and owners in ``gone`` (down for so long that they are not expected to return) are replaced. If a
    shard has surplus replicas, the replicas on draining owners are removed. If too few nodes can receive replicas, as
    many transfers as possible are planned. ``refusals`` lists the shards that are skipped because all their owners are
    down; all other shards are planned.
    """
    cluster = ClusterLoad(state, sizes, {*down, *gone}, closed, now_ns)
    leaving = cluster.draining | (cluster.nodes & {*gone})
    leaving -= _move_to_siblings(cluster, leaving)
    lost: list[int] = []
    for shard in largest_first(cluster.shards.values()):
        bad = sorted(owner for owner in shard.staying if owner in leaving)
        good = sum(1 for node_id in (*shard.staying, *shard.arriving) if node_id not in leaving)
        if good >= shard.replica_n and not bad:
            continue
        if cluster.all_owners_down(shard):
            lost.append(shard.id)
            continue
        for _ in range(shard.replica_n - good):
            replaced = bad[0] if bad else 0
            receiver = cluster.best_receiver(shard, cluster.receivers, replaced, in_rounds=True)
            if receiver is None:
                break
            cluster.move(shard, receiver, replaced)
            del bad[:1]
            good += 1
        if good >= shard.replica_n:
            for owner in bad:
                if owner in cluster.draining and cluster.can_spare(shard, owner):
                    cluster.remove(shard, owner)
    return plan_of(cluster, [_all_owners_down(lost)] if lost else [])


def _move_to_siblings(cluster: ClusterLoad, leaving: set[int]) -> set[int]:
    """Plan moves from the leaving processes of hosts that stay, and return the processes that need no other host."""
    donors = {one for one in leaving if cluster.has_siblings and cluster.on_host_of(one, cluster.nodes - leaving)}
    for donor in sorted(donors):
        siblings = cluster.on_host_of(donor, cluster.receivers)
        for shard in largest_first(cluster.copies_on[donor].values()):
            if not cluster.all_owners_down(shard) and (receiver := cluster.best_receiver(shard, siblings, donor)):
                cluster.move(shard, receiver, donor)
    return donors - cluster.down


def plan_surplus(state: MetaState, sizes: Mapping[int, int], whole: Collection[int]) -> MovePlan:
    """Plan the removal of surplus replicas, first from zones with several, then from the most loaded nodes.

    Anchors keep their newest replicas, up to their share of the remaining load.
    ``whole`` holds the data nodes that are reachable, consistent with the other owners and not draining. The
    replication factor is always met by these nodes alone, and an unreachable node keeps its replicas until it returns.
    """
    cluster = ClusterLoad(state, sizes, ())
    # Replicas that stay in any case are counted first.
    shards = sorted(newest_first(cluster.shards.values()), key=lambda shard: shard.copies > shard.replica_n)
    final_load = sum(
        sum(shard.amounts[measure] * min(shard.copies, shard.replica_n) for shard in shards)
        / max(1, sum(cluster.load[measure].values()))
        for measure in MEASURES
    )

    kept = dict.fromkeys(cluster.nodes, 0.0)

    def rank(shard: PlannedShard, owner: int) -> tuple[int, bool, float, int]:
        stays = cluster.is_anchor(shard, owner) and kept[owner] + _MIN_GAIN < final_load
        return cluster.crowding(shard, owner), not stays, cluster.relative_load(owner), owner

    for shard in shards:
        able = [] if shard.arriving or shard.dropped else [owner for owner in shard.staying if owner in whole]
        while len(able) > shard.replica_n:
            owner = max(rank(shard, one) for one in able)[-1]
            able.remove(owner)
            cluster.remove(shard, owner)
        for owner, measure in product(shard.staying, MEASURES):
            kept[owner] += shard.amounts[measure] / cluster.target[measure].get(owner, 1.0)
    return plan_of(cluster)


def _direct_moves(moves: Iterable[ShardMove]) -> list[ShardMove]:
    """Return moves with the same result in which no node both receives and gives up the same shard."""
    by_shard: dict[int, dict[int, int]] = {}
    for move in moves:
        donors = by_shard.setdefault(move.shard_id, {})
        donor = donors.pop(move.replaces, move.replaces)
        receiver = next((new for new, old in donors.items() if old == move.node_id), move.node_id)
        if receiver != donor:
            donors[receiver] = donor
    return [ShardMove(shard_id, *pair) for shard_id, donors in by_shard.items() for pair in donors.items()]


def plan_of(cluster: ClusterLoad, refusals: Iterable[str] = ()) -> MovePlan:
    """Return the moves and removals that were added to a load."""
    return MovePlan(
        tuple(cluster.moves),
        tuple(cluster.shards[move.shard_id].size_bytes for move in cluster.moves),
        tuple(cluster.removals),
        tuple(refusals),
    )


def _move_all_copies(
    cluster: ClusterLoad, node_id: int, preferred: Collection[int], long_down: Collection[int]
) -> MovePlan:
    """Plan the transfer of all replicas off a node's host, favouring ``preferred`` nodes if zones allow."""
    lost: list[int] = []
    unplaced: dict[str, list[int]] = {}
    processes = cluster.on_host_of(node_id, cluster.nodes)
    receivers = [other for other in cluster.receivers if other not in processes]
    donors = {shard: donor for donor in processes for shard in cluster.copies_on[donor].values()}
    for shard in sorted(largest_first(donors), key=lambda shard: not shard.active):
        donor = donors[shard]
        if cluster.all_owners_down(shard):
            lost.append(shard.id)
        elif cluster.can_spare(shard, donor):
            cluster.remove(shard, donor)
        elif (receiver := cluster.best_receiver(shard, receivers, donor, preferred=preferred)) is not None:
            cluster.move(shard, receiver, donor)
        else:
            unplaced.setdefault(shard.policy, []).append(shard.id)
    refusals = []
    if lost:
        given_up = (
            f"; if no owner comes back, DROP DATA SERVER {node_id} FORCE removes the shards that have no other "
            "replica; their points can then be recovered only from a backup or with dsdb import of the node's "
            "data directory"
        )
        is_long = all(owner in long_down for shard_id in lost for owner in cluster.shards[shard_id].owners)
        refusals.append(_all_owners_down(lost) + (given_up if is_long else ""))
    refusals += [_no_receiver(cluster, policy, ids, receivers, node_id) for policy, ids in unplaced.items()]
    return MovePlan(refusals=tuple(refusals)) if refusals else plan_of(cluster)


def _no_receiver(cluster: ClusterLoad, policy: str, shard_ids: list[int], receivers: list[int], donor: int) -> str:
    """Return a message that explains why no node can receive some of the source node's shards, and what to do."""
    listed = named_shards(sorted(shard_ids))
    copies = max(cluster.shards[shard_id].copies for shard_id in shard_ids)
    hosts = len({cluster.host[node_id] for node_id in receivers})
    if hosts >= copies:
        return (
            f"no node can receive a replica of {listed} of {policy} while transfers between other nodes are in "
            "progress: retry when those transfers have finished"
        )
    silent, draining = sorted(cluster.down), sorted(cluster.draining - cluster.down)
    others = [f"data node {node_id}, which is unreachable" for node_id in silent]
    others += [f"data node {node_id}, which is draining" for node_id in draining]
    closed = {*cluster.serving} - {*cluster.receivers, *cluster.on_host_of(donor, cluster.nodes)}
    others += [f"data node {node_id}, which is paused or full" for node_id in sorted(closed)]
    aside = f" (not counting {', '.join(others)})" if others else ""
    remedies = ["start the unreachable node"] if silent else []
    remedies += ["resume the paused node or free disk space on the full node"] if closed else []
    remedies += [f"cancel a drain (dsdb node cancel {draining[0]})"] if draining else []
    left = quantity(hosts, "host" if cluster.has_siblings else "data node")
    return (
        f"retention policy {policy} would lose replicas: {left} would remain{aside}, but {listed} "
        f"{'needs' if len(shard_ids) == 1 else 'need'} {quantity(copies, 'replica')}; first "
        f"{', '.join([*remedies, 'add a node'])}, or lower its REPLICATION"
    )


def _spread(cluster: ClusterLoad, receivers: list[int]) -> None:
    """Move replicas that share a zone to ``receivers`` in zones with fewer replicas of the shard."""
    for shard in largest_first(cluster.shards.values()):
        # Do not move a shard while one of its owners is down, because that owner may come back.
        while shard.staying and not shard.dropped and cluster.down.isdisjoint(shard.staying):
            crowding, _, _, donor = max(
                (
                    cluster.crowding(shard, owner),
                    not cluster.is_anchor(shard, owner),
                    cluster.relative_load(owner),
                    owner,
                )
                for owner in shard.staying
            )
            receiver = cluster.best_receiver(shard, receivers, donor) if crowding else None
            if receiver is None or cluster.crowding(shard, receiver, donor) >= crowding:
                break
            cluster.move(shard, receiver, donor)


def even_active_groups(cluster: ClusterLoad, receivers: list[int]) -> None:
    """Give ``receivers`` their share of each active shard group."""
    groups: dict[int, list[PlannedShard]] = {}
    for shard in cluster.shards.values():
        if shard.active:
            groups.setdefault(shard.group_id, []).append(shard)
    for shards in groups.values():
        while _move_active_copy(cluster, shards, receivers):
            pass


def _move_active_copy(cluster: ClusterLoad, shards: list[PlannedShard], receivers: list[int]) -> bool:
    """Plan a move to a node that has at least two replicas of a group fewer than the donor, or return False."""
    counts = {node_id: cluster.active_copies(shards[0], node_id) for node_id in cluster.serving}
    for receiver in sorted(receivers, key=lambda node_id: (counts[node_id], cluster.relative_load(node_id))):
        if not (donors := {node_id for node_id, count in counts.items() if count > counts[receiver] + 1}):
            break
        ranks = [
            (
                -counts[donor],
                cluster.is_anchor(shard, donor),
                -cluster.in_history[shard.history][receiver],
                -cluster.relative_load(donor),
                shard.id,
                donor,
            )
            for shard in shards
            for donor in shard.staying
            if donor in donors and cluster.can_move(shard, donor, receiver)
        ]
        if ranks:
            shard_id, donor = min(ranks)[-2:]
            cluster.move(cluster.shards[shard_id], receiver, donor)
            return True
    return False


def _balance(cluster: ClusterLoad, measure: int, *, anchors: bool) -> bool:
    """Move replicas until one load measure (bytes or replica count) is balanced or cannot be improved.

    The replicas of anchors move only if ``anchors`` is true. Returns True if any replica was moved.
    """
    target = cluster.target[measure]
    tolerance = _ANCHOR_TOLERANCE if anchors else TOLERANCE
    moved = False
    useless: set[tuple[int, int]] = set()
    """The (source, target) node pairs for which no move improves the balance until either node's load changes."""
    while True:
        excess = {node_id: cluster.excess(measure, node_id) for node_id in cluster.serving}
        uneven = {node_id for node_id, load in excess.items() if abs(load) > tolerance * target[node_id]}
        ordered = sorted(cluster.serving, key=lambda node_id: (excess[node_id], node_id))
        takers = [node_id for node_id in ordered if excess[node_id] < 0 and node_id in cluster.receivers]
        for pair in product(reversed(ordered), takers):
            if excess[pair[0]] <= 0:
                return moved
            if pair in useless or uneven.isdisjoint(pair):
                continue
            if _move_best_copy(cluster, measure, *pair, anchors=anchors):
                useless = {other for other in useless if set(pair).isdisjoint(other)}
                break
            useless.add(pair)
        else:
            return moved
        moved = True


def _move_best_copy(cluster: ClusterLoad, measure: int, donor: int, receiver: int, *, anchors: bool) -> bool:
    """Plan the replica move that best balances two nodes; return False if no move improves the balance.

    If the nodes are far from their targets, the next best replicas of the same history also move.
    """
    ranks = partial(_ranks, cluster, measure, donor, receiver, anchors=anchors)
    ordered = (cluster.shards[rank[-1]] for rank in sorted(ranks(cluster.copies_on[donor].values())))
    movable = (shard for shard in ordered if cluster.can_move(shard, donor, receiver))
    if (best := next(movable, None)) is None:
        return False
    room = _SHARE_PER_SEARCH * min(cluster.excess(measure, donor), -cluster.excess(measure, receiver))
    room -= best.amounts[measure]
    cluster.move(best, receiver, donor)
    for shard in (one for one in movable if one.history == best.history):
        room -= shard.amounts[measure]
        if room < 0 or not shard.amounts[measure] or not any(ranks([shard])):
            break
        cluster.move(shard, receiver, donor)
    return True


def _ranks(
    cluster: ClusterLoad, measure: int, donor: int, receiver: int, shards: Iterable[PlannedShard], *, anchors: bool
) -> Iterator[tuple[float, bool, int, float, int, int]]:
    """Yield a rank for each shard whose move would improve the balance. A rank ends with the ID; the lowest is best."""
    fitting = min(cluster.excess(measure, donor), -cluster.excess(measure, receiver))
    apart_bytes, apart_copies = (cluster.excess(one, donor) - cluster.excess(one, receiver) for one in MEASURES)
    mean_bytes, mean_copies = cluster.mean
    missing_bytes, missing_copies = (-cluster.excess(one, receiver) for one in MEASURES)
    # If the receiver is below both its byte and replica targets, prefer the replica size that reaches both together.
    fair_bytes = missing_bytes / missing_copies if measure == BYTES and missing_copies >= 1 else None
    copies_gain = (apart_copies - 1) / mean_copies / mean_copies
    for shard in shards:
        if shard.active and cluster.active_copies(shard, donor) <= cluster.active_copies(shard, receiver):
            continue
        # The gain is half the amount by which the move lowers the sum of squared deviations.
        size_bytes = shard.size_bytes
        bytes_gain = size_bytes / mean_bytes * ((apart_bytes - cluster.inertia * size_bytes) / mean_bytes)
        if bytes_gain + copies_gain < _MIN_GAIN:
            continue
        if (is_anchor := cluster.is_anchor(shard, donor)) and not anchors:
            continue
        # When balancing bytes, prefer the largest replica that takes neither node past its target. Otherwise prefer the
        # smallest replica.
        large = measure == BYTES and size_bytes <= fitting
        wanted: float = -size_bytes if large else size_bytes
        if large and fair_bytes is not None:
            wanted = abs(size_bytes - fair_bytes)
        yield (
            shard.start_ns if is_anchor else -math.inf,
            not large,
            -cluster.in_history[shard.history][receiver],
            wanted,
            cluster.in_group[receiver, shard.group_id],
            shard.id,
        )


def _cannot_receive(cluster: ClusterLoad, node_id: int) -> str:
    """Return the reason why a node cannot receive replicas, or "" if it can."""
    if node_id not in cluster.nodes:
        return _unknown(node_id)
    if node_id in cluster.down:
        return f"data node {node_id} is unreachable: start it first"
    if node_id in cluster.draining:
        return f"data node {node_id} is draining and does not accept shards"
    if node_id not in cluster.receivers:
        return (
            f"data node {node_id} is not accepting shards: it is paused (dsdb node resume {node_id}) or its disk "
            "is full"
        )
    return ""


def _unknown(node_id: int) -> str:
    return f"data node {node_id} does not exist"


def _all_owners_down(shard_ids: list[int]) -> str:
    return (
        f"every owner of {named_shards(shard_ids)} is down, so the data cannot be "
        "copied and its last replica would be lost: start an owner first"
    )
