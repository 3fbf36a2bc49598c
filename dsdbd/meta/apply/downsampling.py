"""Handlers that set a downsampling rule, and that exchange a shard group with its summaries.

The group that is not live is kept in the list of dropped objects, whose shards are repaired and moved like any others.
One command exchanges the groups, so every version of the metadata has each point in exactly one live shard.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.dropped import overlaps, retain_group, retain_hidden, with_groups_only
from dsdbd.meta.apply.handler import require_policy
from dsdbd.meta.apply.raw_points import with_raw_groups
from dsdbd.meta.apply.schema_changes import require_no_schema_change
from dsdbd.meta.apply.shards import new_group, with_ids_of
from dsdbd.meta.refusals import Refusal, named_shards, refusal
from dsdbd.meta.state import DownsamplingRule, DroppedKind, Shard
from dsdbd.meta.state.changes import with_database, with_policy
from dsdbd.meta.state.downsampling import attempts, find_attempt, retained_groups
from dsdbd.meta.state.lookups import shards_of
from dsdbd.meta.state.shard_group_times import DAY_NS
from dsdbd.text.times import duration_text

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        AnnounceSummaries,
        CreateDownsampledGroup,
        CreateRetentionPolicy,
        FinishDownsampling,
        RevertDownsampling,
        StartDownsampling,
        UpdateRetentionPolicy,
    )
    from dsdbd.meta.state import MetaState, RetentionPolicy

_SECOND_NS = 10**9
_MAX_INTERVAL_NS = 365 * DAY_NS
_MAX_ATTEMPT_NS = 7 * DAY_NS
_MIN_KEEP_NS = 10 * _SECOND_NS
"""The minimum time for which a replaced shard group is kept, so that running queries can finish reading it."""


def with_rule(
    policy: RetentionPolicy, command: CreateRetentionPolicy | UpdateRetentionPolicy, now_ns: int
) -> RetentionPolicy:
    """Return the retention policy with a DOWNSAMPLE clause applied, or ``policy`` itself if nothing changes.

    Raises Refusal if the resulting rule does not fit the durations of the retention policy.
    """
    rule, clause = policy.downsampling, command.downsample
    old = rule or DownsamplingRule(0, 0)
    exempt = old.exempt if command.exempt is None else command.exempt
    if clause is not None and (*clause, exempt) != (old.interval_ns, old.after_ns, old.exempt):
        rule = DownsamplingRule(*clause, now_ns, exempt) if clause[0] else None
        policy = replace(policy, downsampling=rule)
    if rule is not None and (problem := _rule_problem(policy, rule)):
        raise Refusal("downsampling_invalid", problem)
    return policy


def _rule_problem(policy: RetentionPolicy, rule: DownsamplingRule) -> str:
    if not 0 < rule.interval_ns <= _MAX_INTERVAL_NS or rule.interval_ns % _SECOND_NS:
        return "the downsampling interval must be a whole number of seconds, and at most 365 days"
    if policy.shard_group_duration_ns % rule.interval_ns:
        return (
            f"the downsampling interval {duration_text(rule.interval_ns)} does not divide the shard duration "
            f"{duration_text(policy.shard_group_duration_ns)}; choose an interval that does"
        )
    if rule.after_ns <= 0:
        return "the downsampling threshold must be greater than zero, so that delayed writes are still accepted"
    if 0 < policy.duration_ns <= rule.after_ns:
        return (
            f"the downsampling threshold {duration_text(rule.after_ns)} is not shorter than the retention period "
            f"{duration_text(policy.duration_ns)}, so points would expire first; use a longer retention period, a "
            "shorter threshold, or DOWNSAMPLE OFF"
        )
    return ""


def start_downsampling(state: MetaState, command: StartDownsampling, context: Context) -> Applied:
    """Create the hidden shard group that receives the summaries of a live shard group."""
    database, policy = require_policy(state, command.database, command.policy)
    require_no_schema_change(state, database.name)
    source = next((group for group in policy.shard_groups if group.id == command.id), None)
    rule = policy.downsampling
    if source is None or source.downsampled_ns or rule is None or any(attempts(state)):
        raise _cancelled()
    if source.end_ns > context.now_ns - rule.after_ns:
        raise _cancelled()
    shards = tuple(Shard(state.max_shard_id + number, one.owners) for number, one in enumerate(source.shards, 1))
    target = replace(
        source, id=state.max_shard_group_id + 1, shards=shards, downsampled_ns=rule.interval_ns, source_id=source.id
    )
    state = with_database(
        with_ids_of(state, target), with_policy(database, _with_summaries_until(policy, source.end_ns))
    )
    hidden = with_groups_only(policy, (target,))
    return retain_hidden(state, context, _MAX_ATTEMPT_NS, database, hidden, source.id), None


def finish_downsampling(state: MetaState, command: FinishDownsampling, context: Context) -> Applied:
    """Make the summaries live, and keep the raw points for UNDROP."""
    attempt = find_attempt(state, command.id)
    if attempt is None or (*attempt.source.shards, *attempt.target.shards) != command.verified:
        raise _cancelled()
    _, database, policy, source, target = attempt
    state = replace(state, dropped=tuple(entry for entry in state.dropped if entry.id != attempt.id))
    if command.keeps_shards:
        state = retain_hidden(state, context, _MIN_KEEP_NS, database, with_groups_only(policy, (target,)))
        target = replace(source, downsampled_ns=target.downsampled_ns)
    else:
        keep_ns = max(command.keep_ns, _MIN_KEEP_NS)
        state = retain_group(state, context, keep_ns, database, policy, source, DroppedKind.RAW_POINTS)
    groups = tuple(target if group is source else group for group in policy.shard_groups)
    return with_database(state, with_policy(database, replace(policy, shard_groups=groups))), None


def create_downsampled_group(state: MetaState, command: CreateDownsampledGroup, _context: Context) -> Applied:
    """Create a shard group for the downsampled rows of a backup, if its time range is unused."""
    database, policy = require_policy(state, command.database, command.policy)
    if command.start_ns >= command.end_ns or command.interval_ns <= 0:
        raise refusal("time_out_of_range")
    group = replace(
        new_group(state, database, policy, (), command.start_ns, (), command.partition),
        start_ns=command.start_ns,
        end_ns=command.end_ns,
        downsampled_ns=command.interval_ns,
    )
    if overlaps(group, policy.shard_groups):
        return state, None
    groups = tuple(sorted((*policy.shard_groups, group), key=lambda one: one.start_ns))
    policy = replace(_with_summaries_until(policy, group.end_ns), shard_groups=groups)
    return with_database(with_ids_of(state, group), with_policy(database, policy)), None


def announce_summaries(state: MetaState, command: AnnounceSummaries, _context: Context) -> Applied:
    """Extend the time range in which writes are checked for collisions with summaries."""
    database, policy = require_policy(state, command.database, command.policy)
    return with_database(state, with_policy(database, _with_summaries_until(policy, command.end_ns))), None


def revert_downsampling(state: MetaState, command: RevertDownsampling, context: Context) -> Applied:
    """Turn a downsampled shard group into an ordinary one."""
    database, policy = require_policy(state, command.database, command.policy)
    require_no_schema_change(state, database.name)
    summaries = tuple(group for group in policy.shard_groups if group.id == command.id)
    raw = next(iter(retained_groups(state, summaries)), None)
    if not summaries or (raw is None) != command.keeps_shards:
        raise _cancelled()
    if raw is None:
        raw = replace(summaries[0], downsampled_ns=0, source_id=0)
    elif any(
        one.kind is DroppedKind.SHARD and next(shards_of(one.content)).group.source_id == raw.id
        for one in state.dropped
    ):
        raise Refusal("downsampling_cancelled", "the raw points include those of a dropped shard")
    else:
        state = with_raw_groups(state, {raw.id: None})
        state = retain_hidden(state, context, _MIN_KEEP_NS, database, with_groups_only(policy, summaries))
    groups = tuple(raw if group.id == command.id else group for group in policy.shard_groups)
    return with_database(state, with_policy(database, replace(policy, shard_groups=groups))), None


def make_room_for_raw_points(
    state: MetaState, context: Context, database_name: str, raw: RetentionPolicy, lost: Sequence[int]
) -> tuple[MetaState, RetentionPolicy]:
    """Turn downsampling off and remove the summaries of the shard groups in ``raw``, which UNDROP then restores.

    ``lost`` lists the raw shards that have no replica left. Returns the state and the groups to restore.
    """
    database, live = require_policy(state, database_name, raw.name)
    summaries = tuple(one for one in live.shard_groups if one.downsampled_ns and overlaps(one, raw.shard_groups))
    problem = f"{named_shards(lost)} had replicas only on nodes that have left the cluster" if lost else ""
    if not {one.source_id for one in summaries} <= {one.id for one in raw.shard_groups}:
        problem = "their time range now holds summaries of other points"
    if live.duration_ns and raw.shard_groups[-1].end_ns < context.now_ns - live.duration_ns:
        problem = "they are older than the retention period"
    if problem:
        raise Refusal(
            "raw_points_incomplete",
            f"the raw points cannot replace the downsampled data: {problem}; restore them to a new retention policy "
            "with AS",
        )
    state = retain_hidden(state, context, _MIN_KEEP_NS, database, with_groups_only(live, summaries))
    groups = tuple(one for one in live.shard_groups if one not in summaries)
    state = with_database(state, with_policy(database, replace(live, shard_groups=groups, downsampling=None)))
    return state, replace(raw, duration_ns=live.duration_ns, shortened=None)


def _with_summaries_until(policy: RetentionPolicy, end_ns: int) -> RetentionPolicy:
    return replace(policy, raw_from_ns=end_ns if policy.raw_from_ns is None else max(end_ns, policy.raw_from_ns))


def _cancelled() -> Refusal:
    return Refusal("downsampling_cancelled", "the shard group, its owners or its downsampling rule changed")
