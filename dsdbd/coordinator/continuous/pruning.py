"""Remembers the deletes that remove all old points of a continuous query's source.

The results are then the only record of that time. A stray point must not make such a window look complete, and the
tombstones that would reveal the delete expire.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from dsdbd.coordinator.continuous.definition import definitions, policy_key
from dsdbd.errors import DiskFull
from dsdbd.meta.commands import RecordPruning
from dsdbd.query import select_measurements

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.coordinator.continuous.definition import Definition
    from dsdbd.meta.metadata import Metadata
    from dsdbd.meta.state import MetaState
    from dsdbd.query import Deletion

_LEVEL = 11


async def record_pruning(
    metadata: Metadata, database: str, policy: str, deletions: Iterable[Deletion], now_ns: int
) -> None:
    """Record the deletions of all series from 1970 or earlier up to a past time. Call it before they are applied."""
    state = metadata.state
    pruned = [one for one in deletions if one.predicate is None and one.min_ns <= 0 < one.max_ns < now_ns]
    for key, query in definitions(state).items() if pruned and state.feature_level >= _LEVEL else ():
        sources = [source for source in query.sources if policy_key(source) == (database, policy)]
        ends = [one.max_ns for one in pruned if sources and select_measurements(sources, [one.measurement])]
        if ends and max(ends) > pruned_until(state, query):
            with contextlib.suppress(DiskFull):  # The delete may be the only way to free space.
                await metadata.propose(RecordPruning(*key, max(ends)))


def pruned_until(state: MetaState, query: Definition) -> int:
    """Return the latest timestamp up to which a source of a query has been deleted, or 0."""
    database = state.databases.get(query.statement.database)
    stored = None if database is None else database.continuous_queries.get(query.statement.name)
    return 0 if stored is None else stored.pruned_ns
