"""Applies the placement rules of the cluster's feature level to a new shard group. This module performs no I/O."""

from __future__ import annotations

from collections import Counter
from itertools import chain
from typing import TYPE_CHECKING

from dsdbd.meta.placement import processes, shard_owners, zones
from dsdbd.meta.state import hosts, lookups

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping

    from dsdbd.meta.state import MetaState, RetentionPolicy

OwnerLists = tuple[tuple[int, ...], ...]


def owners_of_new_group(
    state: MetaState, database: str, policy: RetentionPolicy, start_ns: int, avoid: Collection[int]
) -> OwnerLists:
    """Return the owners of each shard of a new shard group, or an empty tuple if there are no data nodes.

    From feature level 5, the owners do not depend on the time, so that one node can serve a series' whole history. The
    owners of the neighbouring group are kept if they are as well distributed, for example after a node was replaced.
    """
    is_stable = state.feature_level >= 5
    seed = shard_owners.group_seed(database, policy.name, 0 if is_stable else start_ns, policy.shard_group_duration_ns)
    in_zones = state.feature_level >= 2 and zones.are_set(state.data_nodes)
    places = zones.zones_of(state.data_nodes) if in_zones else None
    if hosts.have_siblings(state):
        eligible = processes.eligible_nodes(state.data_nodes, avoid, policy.replica_n, seed)
        planned = processes.plan_group(eligible, policy.replica_n, policy.shard_count)
    else:
        node_ids = [node.id for node in state.data_nodes]
        draining = [node.id for node in state.data_nodes if node.draining]
        nodes = shard_owners.eligible_nodes(node_ids, avoid, draining, policy.replica_n, seed)
        planned = shard_owners.plan_group(nodes, policy.replica_n, seed, places, policy.shard_count)
    if is_stable and (neighbour := lookups.neighbouring_group(policy, start_ns)) is not None:
        current = tuple(shard.owners for shard in neighbour.shards)
        if _distribution(current, places or {}) == _distribution(planned, places or {}):
            return current
    return planned


def _distribution(
    owner_lists: OwnerLists, places: Mapping[int, str]
) -> tuple[set[int], list[int], list[tuple[int, int]]]:
    """Return the nodes, their sorted replica counts, and the sorted numbers of replicas and zones of the shards."""
    spans = [(len(owners), len({places.get(owner) for owner in owners})) for owners in owner_lists]
    counts = Counter(chain.from_iterable(owner_lists))
    return set(counts), sorted(counts.values()), sorted(spans)
