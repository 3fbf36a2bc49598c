"""Describes the shards and nodes of a read, for EXPLAIN in InfluxQL and SQL."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.limits import MAX_EXPLAINED_SHARDS
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state.lookups import ShardPlace


def shard_lines(node: LocalNode, by_owner: Mapping[int, Sequence[ShardPlace]]) -> list[str]:
    """Return an EXPLAIN line for each shard that is read, naming the node to read from and the partition tag."""
    lines = []
    read = Counter(place.group.id for places in by_owner.values() for place in places)
    for owner, places in by_owner.items():
        for place in places:
            group = place.group
            times = f"{format_rfc3339nano(group.start_ns)} to {format_rfc3339nano(group.end_ns)}"
            owners = ", ".join(map(str, place.shard.owners))
            if group.partition is not None:
                tag = to_text(ast.VarRef(group.partition.tag))
                times += f" (partition tag {tag}, {read[group.id]} of {quantity(len(group.shards), 'shard')})"
            lines.append(f"shard {place.shard.id}, {times}: read from {node_text(node, owner)}, owners {owners}")
    more = len(lines) - MAX_EXPLAINED_SHARDS
    return lines if more <= 0 else [*lines[:MAX_EXPLAINED_SHARDS], quantity(more, "more shard")]


def node_text(node: LocalNode, owner: int) -> str:
    """Return the name of a data node in EXPLAIN."""
    return f"node {owner} (local)" if owner == node.data_id else f"node {owner}"
