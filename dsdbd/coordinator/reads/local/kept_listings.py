"""KeptListings: the answers of SHOW statements, kept until one of their shards changes.

Dashboards ask for the names of measurements and tags each time somebody opens a page.
"""

from __future__ import annotations

from collections import OrderedDict
from typing import TYPE_CHECKING, NamedTuple

from dsdbd.limits import MAX_CACHED_LISTINGS, SMALL_ANSWER_CELLS
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.system.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.local.shards import FoundShards, LocalShards
    from dsdbd.influxql import ast_show
    from dsdbd.meta.state import MetaState
    from dsdbd.query import SeriesBlock, SeriesRows

_MOST_ROWS = SMALL_ANSWER_CELLS // 4
"""Each may be a table of its own, whose head takes longer than a cell."""
_MOST_BYTES = 1 << 20


class ShowScope(NamedTuple):
    """A SHOW statement for one database; ``policy`` None is about all of its retention policies."""

    database: str
    policy: str | None
    statement: ast_show.SchemaStatement


class ShownShards(NamedTuple):
    """The shards of a SHOW statement on this node; ``parts``: of each scope and policy, with its statement.

    ``changes``: of each shard, read before its points.
    """

    state: MetaState
    changes: list[tuple[int, ...]]
    parts: list[tuple[ast_show.SchemaStatement, FoundShards]]


class _Kept(NamedTuple):
    state: MetaState
    changes: list[tuple[int, ...]]
    rows: list[SeriesRows | SeriesBlock]


class KeptListings:
    """The answers that one node gave last; use it on the event loop."""

    def __init__(self, node: LocalNode, shards: LocalShards) -> None:
        self._node = node
        self._shards = shards
        self._kept: OrderedDict[tuple[ast_show.SchemaStatement, Sequence[ShowScope]], _Kept] = OrderedDict()
        self._max_bytes = min(_MOST_BYTES, node.memory.limit_bytes(Share.CACHES, 0.05) // MAX_CACHED_LISTINGS)
        node.memory.track(Share.CACHES, lambda: sum(_size_bytes(one.rows) for one in list(self._kept.values())))

    def shards(self, scopes: Sequence[ShowScope]) -> ShownShards | None:
        """The shards that the scopes are about; None where one cannot be read on this node. Raises NotFound."""
        state = self._node.metadata.state
        parts: list[tuple[ast_show.SchemaStatement, FoundShards]] = []
        for database, policy, statement in scopes:
            for name in lookups.database(state, database).policies if policy is None else (policy,):
                found = self._shards.find(database, name, MIN_TIME_NS, MAX_TIME_NS)
                if found is None:
                    return None
                parts.append((statement, found))
        sets = [one for _, found in parts for one in found.sets]
        return ShownShards(state, [one.changes() for one in sets], parts)

    def find(
        self, statement: ast_show.SchemaStatement, scopes: Sequence[ShowScope], shards: ShownShards
    ) -> list[SeriesRows | SeriesBlock] | None:
        """The answer of a statement; None where it has to be found."""
        kept = self._kept.get((statement, scopes))
        if kept is None or kept.state is not shards.state or kept.changes != shards.changes:
            return None
        self._kept.move_to_end((statement, scopes))
        return kept.rows

    def keep(
        self,
        statement: ast_show.SchemaStatement,
        scopes: Sequence[ShowScope],
        shards: ShownShards,
        rows: list[SeriesRows | SeriesBlock],
    ) -> None:
        """Keep an answer that is small, and the same at any time."""
        is_small = sum(map(len, rows)) <= _MOST_ROWS and _size_bytes(rows) <= self._max_bytes
        if getattr(statement, "condition", None) is None and is_small:
            self._kept[statement, scopes] = _Kept(shards.state, shards.changes, rows)
            while len(self._kept) > MAX_CACHED_LISTINGS:
                self._kept.popitem(last=False)


def _size_bytes(rows: list[SeriesRows | SeriesBlock]) -> int:
    return sum(column.values.nbytes for one in rows for column in one.data)
