"""Chooses the replicas that should stay in place, so that one node can serve a series over many shard groups.

A history consists of the shards at one position in a retention policy's groups with equally many shards. Its anchor is
the owner that keeps it together, while the other replicas move to balance the load. This module performs no I/O.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Collection, Iterable, Mapping, Sequence


class History(NamedTuple):
    """Identifies the shards that hold the same series at different times."""

    policy: str
    shard_count: int
    position: int


def choose_anchors(owners: Mapping[History, Sequence[Collection[int]]], nodes: Collection[int]) -> dict[History, int]:
    """Return the anchor of each history, distributed evenly over ``nodes``.

    ``owners`` lists the owners of each shard of a history, newest first.
    """
    layouts: defaultdict[tuple[str, int], dict[History, set[int]]] = defaultdict(dict)
    for history, owner_lists in owners.items():
        layouts[history.policy, history.shard_count][history] = _longest_owners(owner_lists, nodes)
    anchors: dict[History, int] = {}
    total: Counter[int] = Counter()
    for candidates in layouts.values():
        for history, node_id in _assign(candidates, total).items():
            anchors[history] = node_id
            total[node_id] += len(owners[history])
    return anchors


def _longest_owners(owner_lists: Iterable[Collection[int]], nodes: Collection[int]) -> set[int]:
    """Return the nodes that own the most consecutive shards, starting with the newest."""
    found: set[int] = set()
    for owners in owner_lists:
        found = {owner for owner in owners if owner in (found or nodes)} or found
    return found


def _assign(candidates: Mapping[History, set[int]], total: Counter[int]) -> dict[History, int]:
    """Assign each history to a candidate. Nodes take turns, starting with those that have the fewest options."""
    chosen = {history: min(nodes) for history, nodes in candidates.items() if len(nodes) == 1}
    taken = Counter(chosen.values())
    options: defaultdict[int, set[History]] = defaultdict(set)
    for history in candidates.keys() - chosen.keys():
        for node_id in candidates[history]:
            options[node_id].add(history)
    while ranks := [(taken[one], len(left), total[one], one) for one, left in options.items() if left]:
        node_id = min(ranks)[-1]
        history = min(options[node_id])
        chosen[history] = node_id
        taken[node_id] += 1
        for other in candidates[history]:
            options[other].remove(history)
    return chosen
