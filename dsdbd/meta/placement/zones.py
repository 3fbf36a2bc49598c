"""Distributes shard replicas across zones, such as racks or data centres, that can fail as a unit.

This module performs no I/O.

If zone sizes allow, the numbers of a shard's replicas in any two zones differ by at most one. Subject to that, every
node gets an equal share.
"""

from __future__ import annotations

from collections import Counter
from itertools import cycle, islice
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from dsdbd.meta.state import DataNode

_SAMPLE = 240
"""The number of shard placements that are simulated to estimate each zone's share of the replicas."""


def are_set(nodes: Iterable[DataNode]) -> bool:
    """Return True if any node has a zone."""
    return any(node.zone for node in nodes)


def zones_of(nodes: Iterable[DataNode]) -> dict[int, str]:
    """Return each node's zone by node ID. A host without a zone is treated as its own zone."""
    return {node.id: node.zone or f"\0{node.host}" for node in nodes}


def plan_in_zones(
    node_ids: Sequence[int], zones: Mapping[int, str], copies: int, shards: int
) -> Iterator[tuple[int, ...]]:
    """Yield the owners of each of ``shards`` new shards: ``copies`` distinct nodes, spread across zones.

    The order of ``node_ids`` breaks ties.
    """
    members: dict[str, list[int]] = {}
    for node_id in node_ids:
        members.setdefault(zones[node_id], []).append(node_id)
    turns = {zone: cycle(nodes) for zone, nodes in members.items()}
    sizes = {zone: len(nodes) for zone, nodes in members.items()}
    for position, counts in enumerate(_copies_by_zone(sizes, copies, shards)):
        owners = [owner for zone, count in counts.items() for owner in islice(turns[zone], count)]
        first = position % copies
        yield (*owners[first:], *owners[:first])


def shares(sizes: Mapping[str, int], copies: int) -> dict[str, float]:
    """Return the average number of a shard's replicas in each zone; ``sizes`` gives the nodes per zone."""
    total: Counter[str] = Counter()
    for counts in _copies_by_zone(sizes, copies, _SAMPLE):
        total.update(counts)
    return {zone: total[zone] / _SAMPLE for zone in sizes}


def _copies_by_zone(sizes: Mapping[str, int], copies: int, shards: int) -> Iterator[dict[str, int]]:
    """Yield, for each shard, the number of replicas in each zone."""
    nodes = sum(sizes.values())
    everywhere, rest, taking = 0, copies, list(sizes)
    while taking and len(taking) <= rest:
        everywhere, rest = everywhere + 1, rest - len(taking)
        taking = [zone for zone in taking if sizes[zone] > everywhere]
    always = {zone: min(size, everywhere) for zone, size in sizes.items()}
    # The number of replicas still to be assigned to each zone, multiplied by the number of nodes. Integer arithmetic
    # ensures that every host computes the same owners.
    owed = {zone: shards * (copies * sizes[zone] - always[zone] * nodes) for zone in taking}
    for left in range(shards, 0, -1):
        # Do not skip a zone that needs a replica of every remaining shard to reach its share.
        taking.sort(key=lambda zone: (owed[zone] < left * nodes, -owed[zone] / sizes[zone]))
        chosen = taking[:rest]
        for zone in chosen:
            owed[zone] -= nodes
        yield always | {zone: always[zone] + 1 for zone in chosen}
