"""Chooses the owners of new shards in a cluster whose hosts have several processes. This module performs no I/O.

The replicas of a shard are on different hosts, and span as many zones as possible. Subject to that, every process gets
an equal share, so a host with more processes stores more.
"""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from itertools import chain, count, islice
from typing import TYPE_CHECKING

from dsdbd.meta.placement.shard_owners import shuffle_key
from dsdbd.meta.placement.zones import zones_of
from dsdbd.meta.state import hosts

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Iterator, Sequence

    from dsdbd.meta.state import DataNode

_SAMPLES_PER_NODE = 12


def eligible_nodes(nodes: Iterable[DataNode], avoid: Collection[int], replica_n: int, seed: int) -> list[DataNode]:
    """Return the candidate owners in an order that depends on ``seed``.

    Draining hosts, and then avoided hosts, are included only if there are too few others for the replication factor.
    """
    tiers: dict[tuple[bool, bool, str], list[DataNode]] = {}
    for node in sorted(nodes, key=lambda node: (node.id in avoid, node.draining, shuffle_key(seed, node.id))):
        if not node.is_surplus:
            tiers.setdefault((node.id in avoid, node.draining, node.host), []).append(node)
    chosen: dict[str, list[DataNode]] = {}
    for (is_avoided, is_draining, host), processes in tiers.items():
        if not (is_avoided or is_draining) or len(chosen) < replica_n:
            chosen.setdefault(host, processes)
    return list(chain.from_iterable(chosen.values()))


def plan_group(nodes: Sequence[DataNode], replica_n: int, shard_count: int = 0) -> tuple[tuple[int, ...], ...]:
    """Return the owners of each shard of a new group.

    ``shard_count`` defaults to the smallest number, up to one per process, that uses all processes most evenly.
    """
    planned = tuple(islice(_owner_lists(nodes, replica_n), shard_count or len(nodes)))
    held: Counter[int] = Counter()
    ranks = []
    for length, owners in enumerate(planned, 1):
        held.update(owners)
        ranks.append((-len(held), Fraction(sum(one * one for one in held.values()), length * length), length))
    return planned[: shard_count or min(ranks)[-1]]


def shares(nodes: Sequence[DataNode], copies: int) -> dict[int, float]:
    """Return the fraction of the shards with ``copies`` replicas that each node should own."""
    sample, host_of = _SAMPLES_PER_NODE * len(nodes), {node.id: node.host for node in nodes}
    held = Counter(host_of[owner] for owners in islice(_owner_lists(nodes, copies), sample) for owner in owners)
    sizes = Counter(host_of.values())
    return {node.id: held[node.host] / sizes[node.host] / sample for node in nodes}


def _owner_lists(nodes: Sequence[DataNode], replica_n: int) -> Iterator[tuple[int, ...]]:
    """Yield the owners of any number of shards. Each replica goes to the zone and host that are furthest behind."""
    zone_of, copies = zones_of(nodes), max(1, min(replica_n, hosts.count(nodes)))
    zone_sizes = Counter(zone_of.values())
    members: dict[tuple[str, str], list[int]] = {}
    for node in nodes:
        members.setdefault((zone_of[node.id], node.host), []).append(node.id)
    in_zone: Counter[str] = Counter()
    on_host: Counter[str] = Counter()
    for position in count():
        owners: list[int] = []
        used: Counter[str] = Counter()
        free = dict(members)
        while len(owners) < copies:
            *_, zone, host = min(
                (used[zone], (in_zone[zone] + 1) / zone_sizes[zone], (on_host[host] + 1) / len(ids), order, zone, host)
                for order, ((zone, host), ids) in enumerate(free.items())
            )
            ids = free.pop((zone, host))
            owners.append(ids[on_host[host] % len(ids)])
            used[zone] += 1
            in_zone[zone] += 1
            on_host[host] += 1
        first = position % copies
        yield (*owners[first:], *owners[:first])
