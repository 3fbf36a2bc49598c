"""Maintains ``MetaState.rewrites``, the log of the commands that replaced, removed or restored stored points."""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_REWRITES
from dsdbd.meta import commands
from dsdbd.meta.results import Undropped
from dsdbd.meta.state import DroppedKind, Rewrite, RewriteKind, lookups
from dsdbd.meta.state.downsampling import find_attempt

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.state import MetaState, ShardGroup


def record_drop(state: MetaState, command: commands.RecordDrop, context: Context) -> Applied:
    """Log a DROP SERIES or DROP MEASUREMENT statement."""
    rewrite = Rewrite(RewriteKind.DROP, command.database, measurements=command.measurements)
    return _logged(state, rewrite, context.index), None


def with_rewrites(before: MetaState, after: MetaState, command: object, value: object, index: int) -> MetaState:
    """Log the rewrites of a successful command, which changed ``before`` into ``after`` and returned ``value``."""
    if after is not before:
        for rewrite in _rewrites_of(before, command, value):
            after = _logged(after, rewrite, index)
    return after


def _rewrites_of(state: MetaState, command: object, value: object) -> Iterator[Rewrite]:
    match command:
        case commands.DropDatabase() if command.name in state.databases:
            yield Rewrite(RewriteKind.DROP, command.name)
        case commands.DropRetentionPolicy():
            yield Rewrite(RewriteKind.DROP, command.database, command.name)
        case commands.DropShard() | commands.DropDataNode() | commands.DeleteShardGroup():
            for place in lookups.all_shards(state):
                if _drops(command, place):
                    yield _of_group(RewriteKind.DROP, place.database.name, place.policy.name, place.group)
        case commands.FinishDownsampling() if attempt := find_attempt(state, command.id):
            yield _of_group(RewriteKind.DOWNSAMPLING, attempt.database.name, attempt.policy.name, attempt.source)
        case commands.RevertDownsampling(keeps_shards=False):
            for group in lookups.policy(state, command.database, command.policy).shard_groups:
                if group.id == command.id:
                    yield _of_group(RewriteKind.DOWNSAMPLING, command.database, command.policy, group)
        case commands.RecordSchemaChange(change=None) if (done := command.previous) and done.version:
            yield Rewrite(RewriteKind.SCHEMA_CHANGE, command.database, "", done.measurements, statement=done.statement)
        case commands.Undrop() if isinstance(value, Undropped):
            entry = next(one for one in state.dropped if one.id == command.id)
            for name, policy in zip(value.policies, entry.content.policies.values(), strict=True):
                rewrite, groups = Rewrite(RewriteKind.UNDROP, value.database, name), policy.shard_groups
                if groups and not value.beside and entry.kind not in (DroppedKind.DATABASE, DroppedKind.POLICY):
                    rewrite = replace(rewrite, min_ns=groups[0].start_ns, max_ns=groups[-1].end_ns - 1)
                yield rewrite


def _drops(
    command: commands.DropShard | commands.DropDataNode | commands.DeleteShardGroup, place: lookups.ShardPlace
) -> bool:
    """Return whether a command removes a shard's points. Expiry counts only if a lowered limit caused it."""
    _, policy, group, shard = place
    if isinstance(command, commands.DropShard):
        return shard.id == command.id
    if isinstance(command, commands.DropDataNode):
        return shard.owners == (command.id,)
    if command.max_bytes:
        return group.id == command.id and command.keep_ns > 0
    shortened = policy.shortened
    return group.id == command.id and shortened is not None and group.end_ns + policy.duration_ns <= shortened.at_ns


def _of_group(kind: RewriteKind, database: str, policy: str, group: ShardGroup) -> Rewrite:
    return Rewrite(kind, database, policy, (), group.start_ns, group.end_ns - 1)


def _logged(state: MetaState, rewrite: Rewrite, index: int) -> MetaState:
    """Append an entry. A full log merges old entries into a broader one, so that no rewrite is ever forgotten."""
    if state.feature_level < 4:
        return state
    log = [one for one in state.rewrites if replace(one, index=0) != rewrite]
    log.append(replace(rewrite, index=index))
    if len(log) > MAX_REWRITES:
        # Stay within one database if possible, so that reads of the other databases are unaffected.
        old = log[: MAX_REWRITES // 2]
        ((database, count),) = Counter(one.database for one in old).most_common(1)
        first, second, *_ = (at for at, one in enumerate(old) if count == 1 or one.database == database)
        log[second] = Rewrite(RewriteKind.SEVERAL, database if count > 1 else "", index=log[second].index)
        del log[first]
    return replace(state, rewrites=tuple(log))
