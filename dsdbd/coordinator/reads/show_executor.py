"""Executes SHOW statements that inspect stored data, by merging a listing from one owner of each shard."""

from __future__ import annotations

import asyncio
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from msgspec.structs import replace

from dsdbd import query
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.rewrite_guard import scope_of
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.influxql import ast_show
from dsdbd.influxql.format.expressions import to_text
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.show.field_conditions import ignoring_fields
from dsdbd.query.tables.series_rows import iterate_series

if TYPE_CHECKING:
    from collections.abc import Iterable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.query import Listing, SeriesBlock, SeriesRows

_NAME_LISTS = (ast_show.ShowMeasurements, ast_show.ShowTagKeys, ast_show.ShowFieldKeys, ast_show.ShowTagValues)


class ShowScope(NamedTuple):
    """A SHOW statement for one database. If ``policy`` is None, it covers all retention policies."""

    database: str
    policy: str | None
    statement: ast_show.SchemaStatement


class ShowExecutor:
    """Executes SHOW statements for one node."""

    def __init__(self, node: LocalNode, cluster: ClusterReader, threads: QueryThreads) -> None:
        self._node = node
        self._cluster = cluster
        self._threads = threads

    async def run(
        self, statement: ast_show.SchemaStatement, scopes: Iterable[ShowScope], now_ns: int, cancelled: Cancellation
    ) -> list[SeriesRows | SeriesBlock]:
        """Return the result of a statement. Raises RequestError, NotFound, ShardUnavailable, QueryCancelled."""
        scopes = list(scopes)
        statement = self._ignoring_fields(statement, scopes)
        scopes = [one._replace(statement=self._ignoring_fields(one.statement, [one])) for one in scopes]
        rows = await self._run(statement, scopes, now_ns, cancelled)
        if rows and isinstance(statement, ast_show.ShowFieldKeyCardinality) and statement.condition is not None:
            # The condition selects measurements, which may have more fields in the shards without a matching series.
            names = {one.name for one in iterate_series(rows)}
            whole = [one._replace(statement=replace(one.statement, condition=None)) for one in scopes]
            rows = await self._run(replace(statement, condition=None), whole, now_ns, cancelled)
            return [one for one in iterate_series(rows) if one.name in names]
        return rows

    def _ignoring_fields(
        self, statement: ast_show.SchemaStatement, scopes: Sequence[ShowScope]
    ) -> ast_show.SchemaStatement:
        state = self._node.metadata.state
        policies = (one for scope in scopes for one in lookups.database(state, scope.database).policies.values())
        return ignoring_fields(statement, (one.schema for one in policies))

    async def _run(
        self, statement: ast_show.SchemaStatement, scopes: Sequence[ShowScope], now_ns: int, cancelled: Cancellation
    ) -> list[SeriesRows | SeriesBlock]:
        await self._threads.wait_for_turn(cancelled)
        await self._check_rewrites(scopes, cancelled)
        state = self._node.metadata.state
        may_miss_shards = cancelled.options.outdated_metadata or cancelled.options.unconfirmed_nodes
        requests = [
            ReadRequest("show", database, name, [], to_text(scoped).encode(), now_ns=now_ns)
            for database, policy, scoped in scopes
            for name in (lookups.database(state, database).policies if policy is None else (policy,))
            if (found := lookups.policy(state, database, name)).shard_groups
            or may_miss_shards
            or cancelled.options.needs_quorum(found)
        ]
        times = predicates.times_of_show(statement, now_ns) if cancelled.options.prunes else (MIN_TIME_NS, MAX_TIME_NS)
        wanted = partial(predicates.of_show, statement)
        reads = [self._cluster.gather(request, None, times, cancelled, wanted=wanted) for request in requests]
        results = [await reads[0]] if len(reads) == 1 else await asyncio.gather(*reads, return_exceptions=True)
        parts: list[Listing | bytes] = []
        for result in results:
            if isinstance(result, BaseException):
                raise result
            parts += [part for part in result if isinstance(part, query.Listing | bytes)]
        await self._check_rewrites(scopes, cancelled)
        is_small = query.are_small_listings(statement, parts)
        return await self._threads.step(partial(_rows, statement, parts, cancelled), cancelled, may_be_small=is_small)

    async def _check_rewrites(self, scopes: Sequence[ShowScope], cancelled: Cancellation) -> None:
        """Keep series and cardinalities from being counted twice. Lists of names may show the old and the new name."""
        guard = self._cluster.rewrites
        for database, policy, statement in scopes:
            if not isinstance(statement, _NAME_LISTS) and guard.is_needed(database, cancelled.options):
                await guard.wait(
                    scope_of(database, policy or "", statement.sources, (MIN_TIME_NS, MAX_TIME_NS)), cancelled
                )


def _rows(
    statement: ast_show.SchemaStatement, parts: Sequence[Listing | bytes], cancelled: Cancellation
) -> list[SeriesRows | SeriesBlock]:
    rows = []
    for one in query.show_finish(statement, parts, with_markers=cancelled.options.lists_markers):
        cancelled.check()
        rows.append(one)
    return rows
