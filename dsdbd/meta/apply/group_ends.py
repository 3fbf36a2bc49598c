"""Handlers that end a shard group early. ``coordinator.balancing.group_ends`` describes the procedure."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.dropped import retain_hidden, with_groups_only
from dsdbd.meta.apply.handler import require_policy
from dsdbd.meta.apply.schema_changes import require_no_schema_change
from dsdbd.meta.apply.shards import create_shard_groups, new_group, with_ids_of
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.state import DroppedKind, PendingEnd, lookups
from dsdbd.meta.state.changes import with_database, with_policy

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import EndShardGroup, HoldWrites, PrepareSuccessor
    from dsdbd.meta.state import MetaState

_MAX_ATTEMPT_NS = 3600 * 10**9
_KEEP_CANCELLED_NS = 15 * 10**9
"""How long the shards of a cancelled successor still accept the writes that are in progress."""


def prepare_successor(state: MetaState, command: PrepareSuccessor, context: Context) -> Applied:
    """Create the hidden shard group that will take over the rest of a live group's time range."""
    wanted = command.successor
    database, policy = require_policy(state, wanted.database, wanted.policy)
    (from_ns,) = wanted.times_ns
    group = lookups.group_for_time(policy, from_ns)
    require_no_schema_change(state, database.name)
    if group is None or group.start_ns == from_ns or group.original_end_ns is not None or policy.pending_end:
        raise _changed()
    if dropped := next((one.shard.id for one in lookups.dropped_shards(state) if one.group.id == group.id), 0):
        raise Refusal("group_end_cancelled", f"its dropped shard {dropped} can still be restored")
    successor = new_group(state, database, policy, (), from_ns, wanted.avoid, wanted.partition)
    successor = replace(successor, start_ns=from_ns, end_ns=group.end_ns)
    state, hidden = with_ids_of(state, successor), with_groups_only(policy, (successor,))
    state = retain_hidden(state, context, _MAX_ATTEMPT_NS, database, hidden, kind=DroppedKind.SUCCESSOR)
    pending = PendingEnd(from_ns, context.index, successor)
    return with_database(state, with_policy(database, replace(policy, pending_end=pending))), None


def hold_writes(state: MetaState, command: HoldWrites, context: Context) -> Applied:
    """Announce or cancel the early end of a shard group in each of the retention policies that still exists."""
    pending = None if command.from_ns is None else PendingEnd(command.from_ns, context.index)
    cancelled, until_ns = set(), context.now_ns + _KEEP_CANCELLED_NS
    for database, name in command.policies:
        if (policy := lookups.find_policy(state, database, name)) is not None:
            cancelled.add(policy.pending_end and policy.pending_end.index)
            state = with_database(state, with_policy(state.databases[database], replace(policy, pending_end=pending)))
    dropped = (replace(one, until_ns=until_ns) if one.id in cancelled else one for one in state.dropped)
    return replace(state, dropped=tuple(dropped)), None


def end_shard_group(state: MetaState, command: EndShardGroup, context: Context) -> Applied:
    """Shorten a shard group and make its successor live, unless the successor may lack any of the later points."""
    database, policy = require_policy(state, command.successor.database, command.successor.policy)
    (end_ns,), pending = command.successor.times_ns, policy.pending_end
    group = lookups.group_for_time(policy, end_ns)
    require_no_schema_change(state, database.name)
    if pending is None or pending.index != command.held_index or end_ns < pending.from_ns:
        raise Refusal("group_end_cancelled", "another leader cancelled the early end of the shard group")
    if (
        group is None
        or group.start_ns == end_ns
        or group.shards != command.shards
        or any(one.index > pending.index and one.database in ("", database.name) for one in state.rewrites)
    ):
        raise _changed()
    index = context.index if state.feature_level >= 11 else 0
    parts = [replace(group, end_ns=end_ns, original_end_ns=group.digest_range[1], ended_index=index)]
    if pending.successor is not None:
        if end_ns != pending.from_ns or all(one.group != pending.successor for one in lookups.dropped_shards(state)):
            raise _changed()
        parts.append(pending.successor)
        state = replace(state, dropped=tuple(one for one in state.dropped if one.id != pending.index))
    groups = tuple(part for one in policy.shard_groups for part in (parts if one is group else (one,)))
    state = with_database(state, with_policy(database, replace(policy, shard_groups=groups, pending_end=None)))
    # Logs from feature level 6 have no prepared successor.
    return create_shard_groups(state, command.successor, context)


def _changed() -> Refusal:
    return Refusal("group_end_cancelled", "the shard group changed while it was being ended")
