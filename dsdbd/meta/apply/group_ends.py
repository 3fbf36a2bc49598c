"""Handlers that end a shard group early. ``coordinator.balancing.group_ends`` describes the procedure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.handler import require_policy
from dsdbd.meta.apply.schema_changes import require_no_schema_change
from dsdbd.meta.apply.shards import create_shard_groups
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.state import PendingEnd, lookups
from dsdbd.meta.state.changes import with_database, with_policy

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import EndShardGroup, HoldWrites
    from dsdbd.meta.state import MetaState


def hold_writes(state: MetaState, command: HoldWrites, context: Context) -> Applied:
    """Announce or cancel the early end of a shard group in each of the retention policies that still exists."""
    pending = None if command.from_ns is None else PendingEnd(command.from_ns, context.index)
    for database, name in command.policies:
        if (policy := lookups.find_policy(state, database, name)) is not None:
            state = with_database(state, with_policy(state.databases[database], replace(policy, pending_end=pending)))
    return state, None


def end_shard_group(state: MetaState, command: EndShardGroup, context: Context) -> Applied:
    """Shorten a shard group and create its successor, unless the group may have points after its new end."""
    database, policy = require_policy(state, command.successor.database, command.successor.policy)
    (end_ns,), pending = command.successor.times_ns, policy.pending_end
    group = lookups.group_for_time(policy, end_ns)
    require_no_schema_change(state, database.name)
    if pending is None or pending.index != command.held_index or end_ns < pending.from_ns:
        raise Refusal("group_end_cancelled", "a write cancelled the early end of the shard group")
    if (
        group is None
        or group.start_ns == end_ns
        or group.shards != command.shards
        or any(one.index > pending.index and one.database in ("", database.name) for one in state.rewrites)
    ):
        raise Refusal("group_end_cancelled", "the shard group changed while it was being ended")
    ended = replace(group, end_ns=end_ns, original_end_ns=group.digest_range[1])
    groups = tuple(ended if one is group else one for one in policy.shard_groups)
    state = with_database(state, with_policy(database, replace(policy, shard_groups=groups, pending_end=None)))
    return create_shard_groups(state, command.successor, context)
