"""Chooses the number of shards in a new shard group and the data nodes that own them. This module performs no I/O."""

from __future__ import annotations

import hashlib
import math
import zlib
from typing import TYPE_CHECKING

from dsdbd.meta.placement.zones import plan_in_zones

if TYPE_CHECKING:
    from collections.abc import Collection, Mapping, Sequence


def group_seed(database: str, policy: str, start_ns: int, group_duration_ns: int) -> int:
    """Return the seed that varies which nodes own a new shard group; consecutive groups get consecutive seeds.

    The seed includes a hash of the database and retention policy names, so that retention policies with equal durations
    do not all start at the same node.
    """
    return start_ns // group_duration_ns + zlib.crc32(f"{database}/{policy}".encode())


def eligible_nodes(
    node_ids: Sequence[int], avoid: Collection[int], draining: Collection[int], replica_n: int, seed: int
) -> tuple[int, ...]:
    """Return the candidate owners for a new shard group.

    Draining or avoided nodes are included only if there are too few other nodes for the replication factor. Draining
    nodes are preferred to avoided nodes, because they accept writes. ``seed`` rotates the choice.
    """
    stay = tuple(node_id for node_id in node_ids if node_id not in avoid and node_id not in draining)
    missing = min(replica_n, len(node_ids)) - len(stay)
    if missing <= 0:
        return stay
    leaving = _rotated(tuple(node_id for node_id in node_ids if node_id in draining and node_id not in avoid), seed)
    avoided = _rotated(tuple(node_id for node_id in node_ids if node_id in avoid), seed)
    return (*stay, *(*leaving, *avoided)[:missing])


def plan_group(
    node_ids: Sequence[int], replica_n: int, seed: int, zones: Mapping[int, str] | None = None, shard_count: int = 0
) -> tuple[tuple[int, ...], ...]:
    """Return the owners of each shard in a new shard group, or an empty tuple if there are no nodes.

    ``replica_n`` is clamped to the number of nodes. ``shard_count`` defaults to ``nodes / gcd(nodes, replicas)``, the
    smallest that gives every node the same number of replicas (3 shards for 3 nodes and 2 replicas). Consecutive seeds
    rotate the nodes until each has been the first owner equally often, which takes ``gcd(nodes, replicas)`` groups. The
    nodes are then reshuffled, so that the load of a failed node is spread over all other nodes.

    If ``zones`` maps nodes to zones (``placement.zones``), each shard's replicas span as many zones as possible, which
    can unbalance the load if the zones differ in size.
    """
    nodes = len(node_ids)
    if nodes == 0:
        return ()
    copies = max(1, min(replica_n, nodes))
    rotations = math.gcd(nodes, copies)
    shard_count = shard_count or nodes // rotations
    if zones is not None:
        order = sorted(node_ids, key=lambda node_id: shuffle_key(seed, node_id))
        return tuple(plan_in_zones(order, zones, copies, shard_count))
    shuffle, rotation = divmod(seed, rotations)
    shuffled = sorted(node_ids, key=lambda node_id: shuffle_key(shuffle, node_id))
    return tuple(
        tuple(shuffled[(rotation + shard * copies + copy) % nodes] for copy in range(copies))
        for shard in range(shard_count)
    )


def shuffle_key(shuffle: int, node_id: int) -> bytes:
    """Return a pseudo-random sort key for a node. All hosts compute the same key, so they choose the same owners."""
    return hashlib.blake2b(f"{shuffle} {node_id}".encode(), digest_size=8).digest()


def _rotated(nodes: tuple[int, ...], seed: int) -> tuple[int, ...]:
    first = seed % len(nodes) if nodes else 0
    return nodes[first:] + nodes[:first]


def choose_new_owner(
    owner_lists: Sequence[Sequence[int]], node_ids: Sequence[int], preferred: int | None
) -> int | None:
    """Choose an owner for an ownerless shard: ``preferred``, or the node with the fewest shards of the group."""
    if preferred in node_ids:
        return preferred
    if not node_ids:
        return None
    counts = dict.fromkeys(node_ids, 0)
    for owners in owner_lists:
        for owner in owners:
            if owner in counts:
                counts[owner] += 1
    return min(node_ids, key=lambda node_id: (counts[node_id], node_id))
