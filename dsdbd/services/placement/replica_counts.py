"""Compares each shard's replica count with the replication factor of its retention policy. Performs no I/O."""

from __future__ import annotations

from collections import Counter
from itertools import chain
from typing import TYPE_CHECKING

from dsdbd.limits import RESTORES_PER_NODE, SMALL_RESTORE_BYTES
from dsdbd.meta.commands import RaiseReplication
from dsdbd.meta.placement import zones
from dsdbd.meta.state import INTERNAL_DATABASE, hosts, lookups
from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Collection, Sequence

    from dsdbd.meta.state import MetaState

_SMALL_FACTOR = 10


def replication_to_raise(state: MetaState, cap: int) -> RaiseReplication | None:
    """Return the command that raises automatic replication factors to the number of hosts, if needed.

    ``cap`` is the maximum replication factor, or 0 for no limit.
    """
    available = lookups.replica_hosts(state)
    copies = min(available, cap) if cap else available
    behind = any(
        policy.replica_auto and policy.replica_n < copies
        for database in state.databases.values()
        if database.name != INTERNAL_DATABASE or state.feature_level >= 1
        for policy in database.policies.values()
    )
    return RaiseReplication(cap) if behind else None


@cached_per_layout
def dead_receivers(state: MetaState, gone: Collection[int]) -> list[int]:
    """Return the nodes in ``gone`` that are targets of shard transfers, which must be reassigned."""
    if not gone:
        return []
    receivers = {arrival.node for place in lookups.stored_shards(state) for arrival in place.shard.incoming}
    return sorted(receivers & {*gone})


@cached_per_layout
def has_missing_replicas(state: MetaState, gone: Collection[int], closed: Collection[int] = ()) -> bool:
    """Return True if a re-replication plan may have work to do, treating the nodes in ``gone`` as lost.

    ``closed`` lists other nodes that currently accept no new replicas. A shard that is under-replicated, or has a
    replica on a departing node, counts only if another node can receive a replica, or if a draining owner can drop its
    replica because enough others exist. The job therefore stays idle if no action is possible.
    """
    draining = {node.id for node in state.data_nodes if node.draining}
    leaving = {*gone} | draining
    host_of = hosts.by_id(state)
    taking = {host for node_id, host in host_of.items() if node_id not in leaving and node_id not in closed}
    live = ((place.shard, place.policy.replica_n) for place in lookups.all_shards(state))
    dropped = ((place.shard, 1) for place in lookups.dropped_shards(state))
    for shard, copies in chain(live, dropped):
        bad: list[int] = []
        good = len(shard.owners)
        if leaving or shard.incoming:
            replaced = {arrival.replaces for arrival in shard.incoming}
            staying = [owner for owner in shard.owners if owner not in replaced]
            bad = [owner for owner in staying if owner in leaving]
            good = len(staying) - len(bad) + sum(1 for arrival in shard.incoming if arrival.node not in leaving)
        if good >= copies:
            if any(owner in draining for owner in bad):
                return True
        elif not taking.issubset(host_of[one] for one in lookups.write_targets(shard) if one not in bad):
            return True
    return False


@cached_per_layout
def has_surplus_replicas(state: MetaState, whole: Collection[int]) -> bool:
    """Return True if a shard has more up-to-date replicas than its replication factor requires.

    ``whole`` lists the nodes whose replicas are up to date.
    """
    return any(
        len(place.shard.owners) > place.policy.replica_n
        and not place.shard.incoming
        and sum(owner in whole for owner in place.shard.owners) > place.policy.replica_n
        for place in lookups.all_shards(state)
    )


@cached_per_layout
def has_zone_imbalance(state: MetaState, down: Collection[int], closed: Collection[int] = ()) -> bool:
    """Return True if a shard's replicas can be spread more evenly across zones.

    That requires a zone with fewer replicas of the shard and a node that accepts new replicas. Shards with an
    unreachable owner are skipped, as in ``move_plans.plan_spread``.
    """
    if not zones.are_set(state.data_nodes):
        return False
    places = zones.zones_of(state.data_nodes)
    host_of = hosts.by_id(state)
    taking: dict[str, set[str]] = {}
    for node in state.data_nodes:
        if not node.draining and node.id not in down and node.id not in closed:
            taking.setdefault(places[node.id], set()).add(node.host)
    for place in lookups.all_shards(state):
        owners = place.shard.owners
        if len({places[owner] for owner in owners}) == len(owners):
            continue
        if place.shard.incoming or not {*down}.isdisjoint(owners):
            continue
        held = Counter(places[owner] for owner in owners)
        most = max(held.values())
        if any(held[zone] < most - 1 and not able.issubset(map(host_of.get, owners)) for zone, able in taking.items()):
            return True
    return False


def free_transfer_slots(state: MetaState, down: Collection[int], per_node: int = RESTORES_PER_NODE) -> int:
    """Return how many more shard transfers may be scheduled.

    The number is limited so that later transfers can take cluster changes into account.
    """
    taking = sum(1 for node in state.data_nodes if not node.draining and node.id not in down)
    under_way = sum(len(place.shard.incoming) for place in lookups.stored_shards(state))
    return max(0, taking * per_node - under_way)


def transfers_to_assign(sizes: Sequence[int], room: int) -> int:
    """Return how many of the planned shard transfers to schedule now, given their sizes.

    The result is at least ``room``, the number of free transfer slots, and is higher if the shards are small.
    """
    total, count = 0, 0
    for size_bytes in sizes[: room * _SMALL_FACTOR]:
        total += size_bytes
        if total > room * SMALL_RESTORE_BYTES:
            break
        count += 1
    return max(room, count)
