"""Reports zones that cannot hold their share of replicas, for ``dsdb status``. Performs no I/O."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from dsdbd.meta.placement import zones

if TYPE_CHECKING:
    from collections.abc import Collection, Iterator

    from dsdbd.meta.state import MetaState

_MAX_LISTED_POLICIES = 3


def shortages(state: MetaState, full: Collection[int]) -> Iterator[str]:
    """Yield a message for each zone that lacks the data nodes or disk space for its share of replicas.

    ``full`` lists the data nodes whose disks are full. Nodes that are down are expected to recover, and still count.
    """
    staying = [node for node in state.data_nodes if not node.draining and not node.first_uuid]
    if not all(node.zone for node in staying):
        return
    nodes = Counter(node.zone for node in staying)
    able = Counter(node.zone for node in staying if node.id not in full)
    short: dict[tuple[str, int], list[str]] = {}
    for database in state.databases.values():
        for policy in database.policies.values():
            copies = min(policy.replica_n, len(staying))
            # With fewer replicas than zones, any zone can be skipped as long as enough other zones have capacity.
            needed = copies // len(nodes) or int(len(able) < copies)
            for zone in nodes:
                if able[zone] < needed:
                    short.setdefault((zone, needed), []).append(f"{database.name}.{policy.name}")
    for (zone, needed), policies in short.items():
        crowded = [str(node.id) for node in staying if node.zone == zone and node.id in full]
        remedy = f"free disk space on data node {', '.join(crowded)}, or " if crowded else ""
        more = f" and {len(policies) - _MAX_LISTED_POLICIES} more" if len(policies) > _MAX_LISTED_POLICIES else ""
        yield (
            f"zone {zone} should hold {needed} of the replicas of each shard of "
            f"{', '.join(policies[:_MAX_LISTED_POLICIES])}{more}, but only {able[zone]} of its {nodes[zone]} data "
            f"nodes can accept replicas, so the replicas are concentrated in other zones; {remedy}add a data node "
            "to the zone"
        )


def nodes_without_zone(state: MetaState) -> list[str]:
    """Return a notice if some data nodes have no zone configured while other data nodes do."""
    found = [str(node.id) for node in state.data_nodes if not node.zone and not node.first_uuid]
    if not found or not zones.are_set(state.data_nodes):
        return []
    named = ", ".join(found)
    return [
        (f"data node {named} has no [cluster] zone but other nodes do, so replicas of a shard may be in the same zone")
    ]
