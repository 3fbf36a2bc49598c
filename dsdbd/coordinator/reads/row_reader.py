"""Reads the stored rows of a measurement as Arrow record batches, for SQL and for deletes by value.

Locally readable shards are scanned lazily. Otherwise, rows are requested in time slices of bounded size from one owner
of each shard, as in any other query.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.explained_shards import shard_lines
from dsdbd.coordinator.reads.owner_response import MAX_INLINE_BYTES, lacks_result, merged, size_bytes
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.pruning.schemas import has_columns, has_only_raw_points
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, are_partitioned, shards_between
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.reads.summary_review import review
from dsdbd.errors import ShardUnavailable
from dsdbd.limits import MAX_SQL_PUSHDOWN_GROUPS, SLICE_ROWS, SLICE_VALUES
from dsdbd.meta.state import lookups
from dsdbd.meta.state.lookups import all_shards
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.paging.steps import RowEstimate
from dsdbd.query.schema import without_markers

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.predicate import TagPredicate
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan

_ALL_TIMES = MIN_TIME_NS, MAX_TIME_NS


class RowReader:
    """Reads the stored rows of one measurement from the cluster, for SQL and for deletes by field value."""

    def __init__(self, node: LocalNode, cluster: ClusterReader, threads: QueryThreads) -> None:
        self._node = node
        self.metadata = node.metadata
        self._cluster = cluster
        self._threads = threads
        self._counters = {"aggregates": 0, "limitedScans": 0, "scans": 0}
        node.statistics.register("rowReads", self._counters)

    async def schemas(
        self,
        database: str,
        policy: str,
        names: Sequence[str],
        patterns: Sequence[str],
        cancelled: Cancellation,
        times: tuple[int, int] = _ALL_TIMES,
        *,
        needs_extents: bool = True,
    ) -> dict[str, MeasurementSchema]:
        """Return the fields and tags of the measurements that match the given names or RE2 patterns.

        ``times`` is the inclusive time range of the shards to read. Raises NotFound or ShardUnavailable.
        """
        request = ReadRequest("schema", database, policy, [], WITH_MIXED_FIELDS, list(names), list(patterns))
        return await self._cluster.schemas(request, times, cancelled, needs_extents=needs_extents)

    async def sampled_schema(
        self,
        database: str,
        policy: str,
        name: str,
        columns: frozenset[str],
        likely: TagPredicate,
        cancelled: Cancellation,
    ) -> MeasurementSchema | None:
        """Return a schema that has the given columns, without asking every shard; or None if that is not possible.

        Any shard can prove that a column exists. This node's newest shards are tried first, and then those of the
        ``likely`` series. The result has no marker fields, and its extents must not be used.
        """
        options, known = cancelled.options, lookups.policy(self.metadata.state, database, policy)
        if not options.prunes or options.outdated_metadata or not are_partitioned(known.shard_groups):
            return None
        request = ReadRequest("schema", database, policy, [], WITH_MIXED_FIELDS, [name])

        async def sample(places: tuple[ShardPlace, ...]) -> MeasurementSchema | None:
            if not places:
                return None
            found = await self._cluster.schemas(request, _ALL_TIMES, cancelled, places, needs_extents=False)
            if name not in found:
                return None
            schema = without_markers(found[name])
            fields = lookups.policy(self.metadata.state, database, policy).schema.get(name) or {}
            return schema if has_columns(schema, fields, columns) else None

        recent = known.shard_groups[-2:][0].start_ns, MAX_TIME_NS  # The newest group may still be empty.
        if schema := await sample(self._cluster.own_places(request, recent, options)):
            return schema
        choice = self._cluster.choose(request, None, _ALL_TIMES, options, lambda: likely)
        return await sample(choice.places) if choice.is_pruned else None

    async def review(self, plan: SelectPlan, kind: str, cancelled: Cancellation, shards: Collection[int]) -> str:
        """Return the warning for a read of ``rows`` or ``aggregates`` that uses estimates. Raises NeedsRawPoints."""
        state, source = self.metadata.state, plan.sources[0]
        policy = lookups.policy(state, source.database, source.policy)
        groups = lookups.groups_overlapping(policy, plan.min_ns, plan.max_ns)
        if has_only_raw_points(policy, groups, source.measurements[0].name):
            return ""
        return await review(self._cluster, state, plan, kind, cancelled, self._places(plan, shards))

    async def scan(
        self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int] = ()
    ) -> Iterator[Any] | None:
        """Return a lazy scan of a plan's rows (``ClusterReader.scan``), or None if the caller must use ``read``.

        If ``shards`` is not empty, only those shards are read.
        """
        batches = self._cluster.scan(_request("rows", plan), plan, cancelled, self._places(plan, shards))
        if batches is not None:
            self._counters["limitedScans" if plan.limit else "scans"] += 1
        return batches

    async def aggregate(
        self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int] = ()
    ) -> PartialResult | None:
        """Return the aggregate states and the row count of each group, read from one owner of each shard.

        Returns None if there are too many groups, or if an owner runs an older release that cannot count rows. The
        caller must then read the raw rows instead.
        """
        request, places = _request("aggregates", plan, MAX_SQL_PUSHDOWN_GROUPS), self._places(plan, shards)
        responses = await self._cluster.gather(request, plan, (plan.min_ns, plan.max_ns), cancelled, places)
        if lacks_result(responses):
            return None
        self._counters["aggregates"] += 1
        if len(responses) == 1 and isinstance(responses[0], query.PartialResult):
            return responses[0]
        is_small = sum(map(size_bytes, responses)) <= MAX_INLINE_BYTES
        return await self._threads.step(partial(merged, plan, responses), cancelled, may_be_small=is_small)

    async def explain(self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int]) -> list[str]:
        """Return an EXPLAIN line for each shard that a plan reads."""
        if (places := self._places(plan, shards)) is None:
            places = self._cluster.choose(
                _request("rows", plan), plan, (plan.min_ns, plan.max_ns), cancelled.options
            ).places
        return shard_lines(self._node, self._cluster.owners_of(places, cancelled))

    def read(
        self,
        plan: SelectPlan,
        extents: Sequence[Extent] | None,
        cancelled: Cancellation,
        shards: Collection[int] = (),
        slice_values: int = SLICE_VALUES,
    ) -> AsyncGenerator[list[Any], None]:
        """Yield a plan's rows as lists of Arrow record batches, read from one owner of each shard.

        ``extents`` holds the row counts and time ranges of the measurement's stored data, which are used to estimate
        the number of rows. If it is None, they are looked up when needed.

        Raises Unavailable, RequestError or QueryCancelled.
        """
        return self._read(plan, extents, lambda part: self._places(part, shards), cancelled, slice_values)

    def read_shards(
        self, plan: SelectPlan, extents: Sequence[Extent], places: Sequence[ShardPlace], cancelled: Cancellation
    ) -> AsyncGenerator[list[Any], None]:
        """Read rows like ``read``, but from the given shards, which may include dropped shards."""

        def overlapping(part: SelectPlan) -> tuple[ShardPlace, ...]:
            return tuple(one for one in places if one.group.start_ns <= part.max_ns and one.group.end_ns > part.min_ns)

        return self._read(plan, extents, overlapping, cancelled)

    async def _read(
        self,
        plan: SelectPlan,
        extents: Sequence[Extent] | None,
        places_of: Callable[[SelectPlan], tuple[ShardPlace, ...] | None],
        cancelled: Cancellation,
        slice_values: int = SLICE_VALUES,
    ) -> AsyncGenerator[list[Any], None]:
        self._counters["limitedScans" if plan.limit else "scans"] += 1
        goal_rows = max(min(SLICE_ROWS, slice_values // (len(plan.refs) + 1)), 1)
        if extents is None:
            request, times = _request("rows", plan, goal_rows), (plan.min_ns, plan.max_ns)
            # The rows of a few hosts usually fit in one response.
            if self._cluster.choose(request, plan, times, cancelled.options).is_pruned:
                points = cancelled.points.used
                responses = await self._cluster.gather(request, plan, times, cancelled, places_of(plan))
                if not lacks_result(responses):
                    yield await cancelled.guard(self._threads.run(_batches, responses))
                    return
                cancelled.points.used = points
            wanted = partial(predicates.of_plan, plan, request.database, request.policy)
            found = await self._cluster.schemas(_schema_request(plan), times, cancelled, wanted=wanted)
            extents = [extent for schema in found.values() for extent in schema.extents]
        slices = query.RowSlices(RowEstimate(extents, plan.min_ns, plan.max_ns), goal_rows)
        if plan.limit:
            # The limit applies per series. With time slices, it would be applied to each slice separately.
            slices.take_whole()
        while not slices.done:
            part = msgspec.structs.replace(plan, min_ns=slices.first_ns, max_ns=slices.last_ns)
            request, times = _request("rows", plan, slices.most_rows), (part.min_ns, part.max_ns)
            responses = await self._cluster.gather(request, part, times, cancelled, places_of(part))
            if lacks_result(responses):
                slices.advance(None)
                continue
            batches = await cancelled.guard(self._threads.run(_batches, responses))
            slices.advance(sum(batch.num_rows for batch in batches))
            if batches:
                yield batches

    def _places(self, plan: SelectPlan, shards: Collection[int]) -> tuple[ShardPlace, ...] | None:
        if not shards:
            return None
        source, state = plan.sources[0], self._node.metadata.state
        places = shards_between(state, source.database, source.policy, plan.min_ns, plan.max_ns)
        for shard_id in self._node.shards.closed().intersection(shards) - {one.shard.id for one in all_shards(state)}:
            raise ShardUnavailable(f"downsampling has replaced shard {shard_id}; list the shards again and retry")
        return tuple(place for place in places if place.shard.id in shards)


def _request(kind: str, plan: SelectPlan, most_rows: int = 0) -> ReadRequest:
    source = plan.sources[0]
    return ReadRequest(kind, source.database, source.policy, [], most_rows=most_rows)


def _schema_request(plan: SelectPlan) -> ReadRequest:
    source = plan.sources[0]
    return ReadRequest("schema", source.database, source.policy, [], WITH_MIXED_FIELDS, [source.measurements[0].name])


def _batches(responses: Sequence[OwnerResponse]) -> list[Any]:
    parts = [query.decode_batches(response) if isinstance(response, bytes) else response for response in responses]
    return [batch for part in parts if isinstance(part, query.RowBatches) for batch in part.batches]
