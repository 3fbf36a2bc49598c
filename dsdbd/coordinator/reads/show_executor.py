"""Executes the SHOW statements about stored points: reads a listing from one owner of each shard and merges them."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd import query
from dsdbd.coordinator.reads.queried_shards import shards_between
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ShardsRequest
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.coordinator.reads.scatter_gather import ScatterGather
    from dsdbd.influxql import ast_show
    from dsdbd.query import OwnerAnswer, SeriesBlock, SeriesRows


class ShowScope(NamedTuple):
    """A SHOW statement for one database. If ``policy`` is None, it covers all retention policies."""

    database: str
    policy: str | None
    statement: ast_show.SchemaStatement


class ShowExecutor:
    """Executes SHOW statements for one node."""

    def __init__(self, node: LocalNode, scatter: ScatterGather, threads: QueryThreads) -> None:
        self._node = node
        self._scatter = scatter
        self._threads = threads

    async def run(
        self, statement: ast_show.SchemaStatement, scopes: Iterable[ShowScope], now_ns: int, cancelled: Cancellation
    ) -> list[SeriesRows | SeriesBlock]:
        """Return the result of a statement. Raises RequestError, NotFound, ShardUnavailable, QueryCancelled."""
        state = self._node.metadata.state
        parts: list[OwnerAnswer] = []
        for database, policy, scoped in scopes:
            for name in lookups.database(state, database).policies if policy is None else (policy,):
                request = ReadRequest("show", database, name, [], to_text(scoped).encode(), now_ns=now_ns)
                places = shards_between(state, database, name, MIN_TIME_NS, MAX_TIME_NS)
                parts += await self._scatter.gather(ShardsRequest(request, places), cancelled)
        return await cancelled.guard(self._threads.run(_rows, statement, parts, cancelled))


def _rows(
    statement: ast_show.SchemaStatement, parts: Iterable[OwnerAnswer], cancelled: Cancellation
) -> list[SeriesRows | SeriesBlock]:
    rows = []
    for one in query.show_finish(statement, [part for part in parts if isinstance(part, bytes)]):
        cancelled.check()
        rows.append(one)
    return rows
