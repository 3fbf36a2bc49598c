"""Executes SELECT for clients: reads one owner of every shard, near the data, and merges the parts.

An owner that does not answer is replaced by the next one at once. When a shard has no owner left the query fails and
names it: an answer never misses rows silently.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd import query
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.coordinator.reads import subqueries
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.interleaving import interleave
from dsdbd.coordinator.reads.local.executor import LocalExecutor
from dsdbd.coordinator.reads.local.prepared_queries import PreparedQueries
from dsdbd.coordinator.reads.local.shards import LocalShards
from dsdbd.coordinator.reads.local.statements import LocalStatements, PlannedSelect, StartedSelect, finished
from dsdbd.coordinator.reads.pushdown import Pushdown
from dsdbd.coordinator.reads.queried_shards import requested_shards, schema_requests, shards_between, time_range
from dsdbd.coordinator.reads.query_threads import QueryThreads
from dsdbd.coordinator.reads.read_options import ReadLevel
from dsdbd.coordinator.reads.row_reader import RowReader, merged
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ScatterGather, ShardsRequest
from dsdbd.coordinator.reads.show_executor import ShowExecutor
from dsdbd.errors import ShardUnavailable
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.output.documents import AnswerPart

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.influxql import ast
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema, OwnerAnswer, PartialResult, SeriesBlock, Steps
    from dsdbd.replication.repair.service import AntiEntropy


class SelectExecutor:
    """Answers SELECT and the SHOW statements about stored points; one per node."""

    def __init__(self, node: LocalNode, storage: LocalStore, health: ReplicaHealth, repair: AntiEntropy) -> None:
        self._node = node
        self._health = health
        threads = QueryThreads(node.memory)
        self.work = threads.run
        self._executor = LocalExecutor(node, storage)
        self._local = LocalStatements(node, health, self._executor)
        self.local_shards = LocalShards(node, storage, health)
        self.prepared = PreparedQueries(node, self.local_shards, repair)
        self._scatter = ScatterGather(node, health, repair.read_repair, self._read_locally)
        self.show = ShowExecutor(node, self._scatter, threads)
        self.rows = RowReader(node, health, self._executor, self._scatter, self.work)
        self._pushdown = Pushdown(node, self._scatter, self._local, self.prepared, threads)

    async def select(
        self, statement: ast.Select, now_ns: int, cancelled: Cancellation
    ) -> AsyncGenerator[AnswerPart, None]:
        """The answer of a SELECT whose sources name database and policy, part by part as the client reads it.

        While one part is used the next is read, and not more, so that nothing piles up for a slow client. Close the
        generator when it is not used to its end. Both raise RequestError, NotFound, ShardUnavailable, QueryCancelled.
        """
        planned: PlannedSelect | None = None
        if cancelled.options.level is ReadLevel.ONE and not query.has_subqueries(statement):
            requests = schema_requests(self._node.metadata.state, statement, now_ns)
            places = [place for _, _, shards in requests for place in shards]
            if self._health.are_read_locally(places):
                planned = await cancelled.guard(self.work(self._local.start, statement, now_ns, cancelled))
            else:
                result = await self._pushdown.ask(statement, places, now_ns, cancelled)
                if result is not None:
                    return _single_part(result)
        if planned is None:
            schemas = await self.schemas(statement, now_ns, cancelled)
            planned = await cancelled.guard(self.work(self._local.plan, statement, schemas, now_ns))
        plans, warning = planned.typed
        cancelled.options.warning = cancelled.options.warning or warning
        if planned.started is not None:
            results = [self._stream(started, cancelled) for started in planned.started]
        else:
            results = [
                subqueries.parts(self, nested, planned.schemas, cancelled)
                if nested.inner
                else await self.run(query.paginate(nested.plan, planned.schemas), cancelled)
                for nested in plans
            ]
        return results[0] if len(results) == 1 else interleave(results, ascending=statement.ascending)

    async def run(self, steps: Steps, cancelled: Cancellation) -> AsyncGenerator[AnswerPart, None]:
        """The parts of the answer that the steps of a plan give, as ``select`` gives them."""
        return self._stream(StartedSelect(steps, await self._advance(steps, cancelled)), cancelled)

    async def _stream(self, started: StartedSelect, cancelled: Cancellation) -> AsyncGenerator[AnswerPart, None]:
        steps, emit, series = started.steps, started.emit, started.series
        started.emit = started.series = None
        while emit is not None:
            ahead = None if emit.last else asyncio.ensure_future(self._advance(steps, cancelled))
            try:
                if series is None:
                    series = await cancelled.guard(self.work(finished, emit.plan, emit.partial, cancelled))
                part = AnswerPart(series, continues=emit.continues)
                emit = series = None  # so that no more than this part and the next are held
                yield part
                del part
                emit = None if ahead is None else await ahead
            finally:
                if ahead is not None:
                    ahead.cancel()
                    await asyncio.gather(ahead, return_exceptions=True)

    async def _advance(self, steps: Steps, cancelled: Cancellation) -> query.Emit | None:
        """Fetch what the steps need, up to the next part of the answer; None after the last."""
        reply: PartialResult | None = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration:
                return None
            if isinstance(step, query.Emit):
                return step
            reply = await self.fetch(step, cancelled)

    async def fetch(self, step: query.Fetch, cancelled: Cancellation) -> PartialResult | None:
        """The merged partial result of all shards; None when a node has too many rows."""
        answers: list[OwnerAnswer] = []
        for source in step.plan.sources:
            times = query.read_range(step.plan)
            places = shards_between(self._node.metadata.state, source.database, source.policy, *times)
            kind = "groups" if step.groups else "select"
            request = ReadRequest(kind, source.database, source.policy, [], most_rows=step.most_rows)
            answers += await self._scatter.gather(ShardsRequest(request, places, step.plan, *times), cancelled)
        if any(raw == b"" for raw in answers if isinstance(raw, bytes)):
            return None
        if step.onto is not None:
            answers.insert(0, step.onto)
        if len(answers) == 1 and isinstance(answers[0], query.PartialResult):
            return answers[0]
        return await cancelled.guard(self.work(merged, step.plan, answers))

    async def serve(self, body: bytes, cancelled: Cancellation, *, refuse_behind: bool = False) -> bytes:
        """Answer another coordinator's request for shards that this node owns.

        ``refuse_behind``: raise CopyBehind if a replica may be missing points.
        """
        request = decode_request(body, ReadRequest)
        await reach_index(self._node, request.metadata_index, self._node.config.cluster.shard_mapper_timeout_s / 2)
        if request.kind == "statement":
            return await self._pushdown.serve(request, cancelled)
        places = requested_shards(self._node.metadata.state, request)
        if len(places) != len(request.shards):
            raise ShardUnavailable(
                "this node's metadata does not hold all of the shards; they may just have been dropped"
            )
        await self._health.wait_until_caught_up(places, refuse_behind=refuse_behind)
        answer = await self.work(self._executor.run, request, places, cancelled)
        if isinstance(answer, query.RowBatches):
            return await self.work(query.encode_batches, answer)
        return answer if isinstance(answer, bytes) else await self.work(query.encode_partial, answer)

    # --- schemas and shards

    async def schemas(
        self, statement: ast.Select, now_ns: int, cancelled: Cancellation
    ) -> dict[Source, dict[str, MeasurementSchema]]:
        """Fields and tags of every measurement the statement may read, as its shards hold them."""
        found: dict[Source, dict[str, MeasurementSchema]] = {}
        for key, request, places in schema_requests(self._node.metadata.state, statement, now_ns):
            part = ShardsRequest(request, places, None, *time_range(statement, now_ns))
            found[key] = await self._scatter.gather_schemas(part, cancelled)
        return found

    async def shard_schemas(
        self,
        places: tuple[ShardPlace, ...],
        names: Sequence[str] | None,
        cancelled: Cancellation,
        min_ns: int = MIN_TIME_NS,
        max_ns: int = MAX_TIME_NS,
    ) -> dict[str, MeasurementSchema]:
        """Return the schemas of measurements (None: all) in shards of one retention policy. Raises ShardUnavailable.

        A quorum read completes the replicas for the given time range.
        """
        if not places:
            return {}
        wanted, patterns = ([], [""]) if names is None else (list(names), [])
        request = ReadRequest("schema", places[0].database.name, places[0].policy.name, [], b"", wanted, patterns)
        return await self._scatter.gather_schemas(ShardsRequest(request, places, None, min_ns, max_ns), cancelled)

    def owners(self, database: str, policy: str, min_ns: int, max_ns: int) -> dict[int, list[ShardPlace]]:
        """The owner that a query would ask for each shard with times of a range; raises ShardUnavailable."""
        return self._scatter.choose_owners(shards_between(self._node.metadata.state, database, policy, min_ns, max_ns))

    async def _read_locally(
        self, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation, *, refuse_behind: bool
    ) -> OwnerAnswer:
        await self._health.wait_until_caught_up(places, refuse_behind=refuse_behind)
        return await self.work(self._executor.run, part.request, tuple(places), cancelled, part.plan)


async def _single_part(series: list[SeriesBlock]) -> AsyncGenerator[AnswerPart, None]:
    yield AnswerPart(series)
