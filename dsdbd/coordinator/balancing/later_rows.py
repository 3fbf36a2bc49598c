"""An owner's part in ending a shard group early: copies the rows beyond the new end to the group's successor."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.cluster.shard_map import shard_key
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.coordinator.writes.shard_mapper import split_by_shard
from dsdbd.errors import ShardUnavailable
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.point_sets import batch_of
from dsdbd.replication.repair.doubts import Purpose

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.columns import Points
    from dsdbd.storage.blocks.tombstone import Tombstone

_BATCH_ROWS, _BATCH_TABLES = 1000, 32
"""Small measurements are sent together, until a batch has this many rows or tables."""


def copy_obstacle(services: Services, shard_id: int) -> str:
    """Return why a copy from the owners of a shard could miss points that this node has or had, or an empty string."""
    node, store = services.node, services.storage.require()
    if shard_id in node.shards.elsewhere() and store.shard(shard_id) is not None:
        return f"data node {node.data_id} is still handing over shard {shard_id}"
    place = node.shards.get(shard_id)
    return "" if place is None else services.repair.verdict.refusal(Purpose.REWRITE, place)


async def copy_later_rows(services: Services, shard_id: int) -> list[Tombstone]:
    """Store the later rows of all replicas of a shard on all owners of the successor, with their versions.

    Returns the shard's tombstones for the time range of the successor. Raises DSDBError or OSError.
    """
    node, (place, successor) = services.node, _attempt(services, shard_id)
    assert node.data_id is not None
    await services.repair.verdict.wait_for(Purpose.REWRITE, [place])
    await services.repair.read_repair.repair_from_all(node.data_id, [place], min_ns=successor.start_ns)
    if (replica := services.repair.digest_server.replica(place)) is None:
        return []
    tombstones = [
        replace(one, min_ns=max(one.min_ns, successor.start_ns), files=frozenset())
        for one in await asyncio.to_thread(replica.tombstones)
        if one.max_ns >= successor.start_ns
    ]
    damages, names = replica.shard.damages, await asyncio.to_thread(replica.measurements)
    tables = (table for name in names for table in replica.export(name, min_ns=successor.start_ns))
    while parts := await asyncio.to_thread(_next_batch, tables, place, successor):
        if _attempt(services, shard_id)[1] != successor:
            raise _cancelled()
        await services.writer.replicas.store(parts, Consistency.ALL, is_new=False)
    if (reason := copy_obstacle(services, shard_id)) or replica.shard.damages != damages:
        raise ShardUnavailable(reason or f"shard {shard_id} has a corrupt file")
    return tombstones


def common_tombstones(by_shard: Sequence[Sequence[Tombstone]]) -> list[Tombstone]:
    """Return the tombstones that are in effect in every shard of a group.

    The successor distributes the series differently, so each of its tombstones applies to the rows of all these shards.
    A shard that lacks a tombstone can hold older rows that were restored after the delete, and these must stay.
    """
    known = [set(own) for own in by_shard]
    everywhere = set.intersection(*known)
    others = [own - everywhere for own in known]
    return [
        one
        for one in dict.fromkeys(one for own in by_shard for one in own)
        if one in everywhere or all(one in own or any(other.covers(one) for other in own) for own in others)
    ]


def _attempt(services: Services, shard_id: int) -> tuple[ShardPlace, ShardGroup]:
    place = services.node.shards.get(shard_id)
    if place is None or (pending := place.policy.pending_end) is None or pending.successor is None:
        raise _cancelled()
    return place, pending.successor


def _cancelled() -> ShardUnavailable:
    return ShardUnavailable("the early end of the shard group was cancelled")


def _next_batch(tables: Iterator[Points], place: ShardPlace, successor: ShardGroup) -> list[ShardWrite]:
    taken: list[Points] = []
    for table in filter(len, tables):
        taken.append(table)
        if len(taken) >= _BATCH_TABLES or sum(map(len, taken)) >= _BATCH_ROWS:
            break
    parts = []
    for shard, points in split_by_shard(taken, [successor]):
        batch = batch_of(max(table.newest_version(0) for table in points), points)
        key = shard_key(place.database.name, place.policy, shard.id)
        parts.append(ShardWrite(key, shard, batch, encode_batch(batch)))
    return parts
