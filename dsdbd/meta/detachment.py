"""Computes the metadata with which a copy of one data node continues as an independent cluster."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.dropped import with_shards
from dsdbd.meta.recovery import Survey, recovered
from dsdbd.meta.state import Shard, lookups
from dsdbd.meta.state.open_join import OpenJoin
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.meta.state import Database, DataNode, MetaNode, MetaState


def missing_shards(state: MetaState, data_ids: set[int]) -> dict[int, str]:
    """Return a description of each live shard that none of the data nodes owns, by shard ID."""
    return {
        one.shard.id: (
            f"shard {one.shard.id} of {one.database.name}.{one.policy.name}, {time_text(one.group.start_ns)} to "
            f"{time_text(one.group.end_ns)} (data nodes: {', '.join(map(str, one.shard.owners)) or 'none'})"
        )
        for one in lookups.all_shards(state)
        if data_ids.isdisjoint(one.shard.owners)
    }


def detached(
    state: MetaState, last_index: int, cluster_id: str, meta: MetaNode, processes: Sequence[DataNode], now_ns: int
) -> MetaState:
    """Return ``state`` as a new cluster of one host, which owns every live shard and has no subscriptions."""
    data = processes[0]

    def owned(shard: Shard, *, is_live: bool) -> Shard:
        owners = tuple(one.id for one in processes if one.id in shard.owners)
        return Shard(shard.id, owners or ((data.id,) if is_live else ()))

    def alone(database: Database, *, is_live: bool) -> Database:
        database = with_shards(database, lambda shard, _: owned(shard, is_live=is_live))
        policies = {
            name: replace(one, subscriptions=(), replica_n=1, pending_end=None)
            for name, one in database.policies.items()
        }
        return replace(database, policies=policies)

    state = replace(
        state,
        cluster_id=cluster_id,
        meta_nodes=(meta,),
        data_nodes=tuple(processes),
        query_nodes=(),
        tombstones=(),
        databases={name: alone(one, is_live=True) for name, one in state.databases.items()},
        dropped=tuple(
            replace(one, content=alone(one.content, is_live=False)) for one in state.dropped if not one.replaces
        ),
        authentication=replace(state.authentication, nodes=()),
        backup=None,
        open_join=OpenJoin(state.open_join.policy),
    )
    # As after a lost quorum, the data directory may have shards that are newer than this metadata.
    return recovered(Survey(data.tcp_addr, state, frozenset(), last_index, {}), now_ns)
