"""Finds the rewrites that overlap a long read, which remembers the metadata index at which it began."""

from __future__ import annotations

from itertools import takewhile
from typing import TYPE_CHECKING

from dsdbd.meta.state import Rewrite, RewriteKind

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState


def rewrites_since(state: MetaState, index: int, database: str, policy: str, times: tuple[int, int]) -> list[Rewrite]:
    """Return the rewrites of an inclusive time range that are running or followed ``index``. "" matches any name."""
    running = [
        Rewrite(RewriteKind.SCHEMA_CHANGE, name, measurements=change.measurements, statement=change.statement)
        for name, owner in state.databases.items()
        for change in owner.schema_changes
        if change.version
    ]
    return [
        one
        for one in (*running, *takewhile(lambda one: one.index > index, reversed(state.rewrites)))
        if (not database or one.database in ("", database))
        and (not policy or one.policy in ("", policy))
        and one.min_ns <= times[1]
        and one.max_ns >= times[0]
    ]


def ended_since(
    state: MetaState, index: int, database: str, policy: str, times: tuple[int, int]
) -> list[tuple[str, str]]:
    """Return the database and retention policy of each shard group that gave up part of a time range after ``index``.

    This changes no point, but an earlier list of shards lacks the group's successor. "" matches any name.
    """
    return [
        (owner.name, one.name)
        for owner in state.databases.values()
        if database in ("", owner.name)
        for one in owner.policies.values()
        if policy in ("", one.name)
        for group in one.shard_groups
        if index < group.ended_index <= state.index and group.end_ns <= times[1] and group.digest_range[1] > times[0]
    ]


def describe(rewrite: Rewrite) -> str:
    """Return a clause for an error message, such as ``a drop changed database "d"``."""
    place = f'database "{rewrite.database}"' if rewrite.database else "the databases"
    if rewrite.measurements:
        place = f'measurement "{rewrite.measurements[0]}" of {place}'
    elif rewrite.policy:
        place = f'retention policy "{rewrite.policy}" of {place}'
    cause = {
        RewriteKind.DOWNSAMPLING: "downsampling",
        RewriteKind.SCHEMA_CHANGE: "ALTER MEASUREMENT",
        RewriteKind.DROP: "a drop",
        RewriteKind.UNDROP: "UNDROP",
        RewriteKind.SEVERAL: "many drops or rewrites",
    }[rewrite.kind]
    return f"{cause} {'changed' if rewrite.index else 'is changing'} {place}"
