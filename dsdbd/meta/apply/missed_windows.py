"""Handlers that record which windows of a continuous query need a backfill, and which have lost their source."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.commands import RecordBackfill, RecordMissedWindows, RecordPruning
from dsdbd.meta.state.changes import with_database
from dsdbd.meta.state.meta_state import MissedRange

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.state import MetaState

_MAX_RANGES = 16


def record(state: MetaState, command: RecordMissedWindows | RecordBackfill, context: Context) -> Applied:
    """Add or remove a time range. A query that has been dropped is ignored."""
    database = state.databases.get(command.database)
    query = None if database is None else database.continuous_queries.get(command.name)
    if database is None or query is None or command.start_ns >= command.end_ns:
        return state, None
    if isinstance(command, RecordBackfill):
        ranges, index = [], command.index
    else:
        ranges, index = [MissedRange(command.start_ns, command.end_ns, context.index)], context.index
    for one in query.missed:
        before = replace(one, end_ns=min(one.end_ns, command.start_ns))
        after = replace(one, start_ns=max(one.start_ns, command.end_ns))
        ranges += [one] if one.index > index else [part for part in (before, after) if part.start_ns < part.end_ns]
    ranges.sort(key=lambda one: one.start_ns)
    while len(ranges) > _MAX_RANGES:
        at = min(range(len(ranges) - 1), key=lambda at: ranges[at + 1].start_ns - ranges[at].end_ns)
        first, second = ranges[at : at + 2]
        ranges[at : at + 2] = [MissedRange(first.start_ns, second.end_ns, max(first.index, second.index))]
    queries = {**database.continuous_queries, query.name: replace(query, missed=tuple(ranges))}
    return with_database(state, replace(database, continuous_queries=queries)), None


def record_pruning(state: MetaState, command: RecordPruning, _context: Context) -> Applied:
    """Advance the time up to which a source was deleted. A query that has been dropped is ignored."""
    database = state.databases.get(command.database)
    query = None if database is None else database.continuous_queries.get(command.name)
    if database is None or query is None or query.pruned_ns >= command.max_ns:
        return state, None
    queries = {**database.continuous_queries, query.name: replace(query, pruned_ns=command.max_ns)}
    return with_database(state, replace(database, continuous_queries=queries)), None
