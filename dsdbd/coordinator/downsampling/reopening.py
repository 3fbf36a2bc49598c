"""Turns a downsampled shard group back into an ordinary one, which the leader downsamples again when it is due."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import structlog

from dsdbd.coordinator.downsampling.requests import run_step
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.writes.field_types import split_fields
from dsdbd.errors import DSDBError
from dsdbd.meta.commands import CreateFields, RevertDownsampling
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import retained_groups
from dsdbd.model.summary_fields import interval_of

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace

log = structlog.get_logger("downsampling")
_MIN_BACKFILL_VALUES = 100_000
_IDLE_S = 600.0
"""How long a backfill must have paused, so that a long import does not cause a group to be rewritten many times."""


async def restore_raw_points(node: LocalNode, database: str, policy: str, group: ShardGroup) -> None:
    """Replace a group with its retained raw points. Raises DSDBError unless they are known to be complete."""
    for raw in retained_groups(node.metadata.state, [group]):
        for shard in raw.shards:
            for owner in shard.owners:
                await run_step(node, owner, "inspect", shard.id)
    await node.metadata.propose(RevertDownsampling(database, policy, group.id))


async def reopen_backfilled_groups(services: Services) -> None:
    """Reopen the groups to which this node has written many raw values, until cancelled."""
    node, backfills = services.node, services.writer.late.backfills
    idle_s = min(_IDLE_S, 10 * node.config.retention.check_interval_s)
    while True:
        await asyncio.sleep(idle_s)
        for shard_id, (values, written_s) in list(backfills.items()):
            place = node.shards.get(shard_id)
            if place is None or not _follows_rule(place):
                del backfills[shard_id]
            elif values >= _MIN_BACKFILL_VALUES and time.monotonic() - written_s >= idle_s:
                try:
                    await _reopen(services, place)
                except DSDBError as error:
                    log.info("backfilled shard group not reopened yet", group=place.group.id, reason=error.message)
                else:
                    del backfills[shard_id]


def _follows_rule(place: ShardPlace) -> bool:
    return place.policy.downsampling is not None and place.policy.downsampling.interval_ns == place.group.downsampled_ns


async def _reopen(services: Services, place: ShardPlace) -> None:
    metadata, (database, policy, group, _) = services.node.metadata, place
    if retained_groups(metadata.state, [group]):
        await restore_raw_points(services.node, database.name, policy.name, group)
        return
    # In an ordinary group, reads and writes expect summaries only in measurements with a registered row count.
    places = tuple(place._replace(shard=shard) for shard in group.shards)
    schemas = await services.reader.shard_schemas(places, None, Cancellation(ReadOptions(allows_stale=False)))
    counts = {name: {key: one.fields[key] for key in filter(interval_of, one.fields)} for name, one in schemas.items()}
    for fields in split_fields(lookups.unknown_fields(policy, counts)):
        await metadata.propose(CreateFields(database.name, policy.name, fields))
    await metadata.propose(RevertDownsampling(database.name, policy.name, group.id, keeps_shards=True))
