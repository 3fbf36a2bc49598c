"""Reads the stored rows of a measurement as Arrow record batches, for SQL and for deletes by value.

Locally readable shards are scanned lazily. Otherwise, rows are requested in time slices of bounded size from one owner
of each shard, as in any other query.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, shards_between
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ShardsRequest
from dsdbd.errors import ShardUnavailable
from dsdbd.limits import MAX_SQL_PUSHDOWN_GROUPS, SLICE_ROWS, SLICE_VALUES
from dsdbd.meta.state.lookups import all_shards
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.paging.steps import RowEstimate

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.local.executor import LocalExecutor
    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.coordinator.reads.scatter_gather import ScatterGather
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.scan import Extent
    from dsdbd.query import MeasurementSchema, PartialResult, SelectPlan


class RowReader:
    """Reads the stored rows of one measurement from the cluster, for SQL and for deletes by field value.

    ``work`` runs a function in a query thread.
    """

    def __init__(
        self,
        node: LocalNode,
        health: ReplicaHealth,
        executor: LocalExecutor,
        scatter: ScatterGather,
        work: Callable[..., Any],
    ) -> None:
        self._node = node
        self.metadata = node.metadata
        self._health = health
        self._executor = executor
        self._scatter = scatter
        self._work = work
        self._counters = {"aggregates": 0, "limitedScans": 0, "scans": 0}
        node.statistics.register("rowReads", self._counters)

    def schemas_locally(
        self, database: str, policy: str, names: Sequence[str], patterns: Sequence[str]
    ) -> dict[str, MeasurementSchema] | None:
        """Return the fields and tags of the matching measurements, or None if any shard cannot be read locally.

        This method blocks, so call it from a worker thread.
        """
        read = self._schema_read(database, policy, names, patterns)
        if not self._health.are_read_locally(read.places):
            return None
        return self._executor.schema(read.request, self._executor.shards(read.places))

    async def schemas(
        self,
        database: str,
        policy: str,
        names: Sequence[str],
        patterns: Sequence[str],
        cancelled: Cancellation,
        times: tuple[int, int] = (MIN_TIME_NS, MAX_TIME_NS),
    ) -> dict[str, MeasurementSchema]:
        """Return the fields and tags of the measurements that match the given names or RE2 patterns.

        ``times`` is the inclusive time range of the shards to read. Raises NotFound or ShardUnavailable.
        """
        return await self._scatter.gather_schemas(
            self._schema_read(database, policy, names, patterns, times), cancelled
        )

    def _schema_read(
        self,
        database: str,
        policy: str,
        names: Sequence[str],
        patterns: Sequence[str],
        times: tuple[int, int] = (MIN_TIME_NS, MAX_TIME_NS),
    ) -> ShardsRequest:
        request = ReadRequest("schema", database, policy, [], WITH_MIXED_FIELDS, list(names), list(patterns))
        places = shards_between(self._node.metadata.state, database, policy, *times)
        return ShardsRequest(request, places)

    def read_locally(
        self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int] = ()
    ) -> Iterator[Any] | None:
        """Return a plan's rows as a lazy iterator of record batches, or None if any shard cannot be read locally.

        If ``shards`` is not empty, only those shards are read. This method blocks, so call it from a worker thread. The
        iterator raises Unavailable, RequestError or QueryCancelled.
        """
        places = self._places(plan, shards)
        if not self._health.are_read_locally(places):
            return None
        self._counters["limitedScans" if plan.limit else "scans"] += 1
        return self._executor.stream(plan, places, cancelled)

    def aggregate_locally(
        self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int] = ()
    ) -> PartialResult | None:
        """Compute a plan's aggregate states and per-group row counts from local shards only.

        Returns None if that is not possible. This method blocks, and raises the same errors as ``read_locally``.
        """
        places = self._places(plan, shards)
        if not self._health.are_read_locally(places):
            return None
        found = self._executor.run(_aggregates_request(plan), self._executor.shards(places), cancelled, plan)
        if not isinstance(found, query.PartialResult):
            return None
        self._counters["aggregates"] += 1
        return found

    async def aggregate(
        self, plan: SelectPlan, cancelled: Cancellation, shards: Collection[int] = ()
    ) -> PartialResult | None:
        """Return the aggregate states and the row count of each group, read from one owner of each shard.

        Returns None if there are too many groups, or if an owner runs an older release that cannot count rows. The
        caller must then read the raw rows instead.
        """
        request = ShardsRequest(_aggregates_request(plan), self._places(plan, shards), plan, plan.min_ns, plan.max_ns)
        responses = await self._scatter.gather(request, cancelled)
        if any(response == b"" for response in responses if isinstance(response, bytes)):
            return None
        found: PartialResult = await cancelled.guard(self._work(merged, plan, responses))
        self._counters["aggregates"] += 1
        return found

    def read(
        self,
        plan: SelectPlan,
        extents: Sequence[Extent],
        cancelled: Cancellation,
        shards: Collection[int] = (),
        slice_values: int = SLICE_VALUES,
    ) -> AsyncGenerator[list[Any], None]:
        """Yield a plan's rows as lists of Arrow record batches, read from one owner of each shard.

        ``extents`` holds the row counts and time ranges of the measurement's stored data, which are used to estimate
        the number of rows. Raises the same errors as ``read_locally``.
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
        extents: Sequence[Extent],
        places_of: Callable[[SelectPlan], tuple[ShardPlace, ...]],
        cancelled: Cancellation,
        slice_values: int = SLICE_VALUES,
    ) -> AsyncGenerator[list[Any], None]:
        self._counters["limitedScans" if plan.limit else "scans"] += 1
        source = plan.sources[0]
        goal_rows = max(min(SLICE_ROWS, slice_values // (len(plan.refs) + 1)), 1)
        slices = query.RowSlices(RowEstimate(extents, plan.min_ns, plan.max_ns), goal_rows)
        if plan.limit:
            # The limit applies per series. With time slices, it would be applied to each slice separately.
            slices.take_whole()
        while not slices.done:
            part = msgspec.structs.replace(plan, min_ns=slices.first_ns, max_ns=slices.last_ns)
            request = ReadRequest("rows", source.database, source.policy, [], most_rows=slices.most_rows)
            found = ShardsRequest(request, places_of(part), part, part.min_ns, part.max_ns)
            responses = await self._scatter.gather(found, cancelled)
            if any(response == b"" for response in responses):
                slices.advance(None)
                continue
            batches = await cancelled.guard(self._work(_batches, responses))
            slices.advance(sum(batch.num_rows for batch in batches))
            if batches:
                yield batches

    def _places(self, plan: SelectPlan, shards: Collection[int]) -> tuple[ShardPlace, ...]:
        source, state = plan.sources[0], self._node.metadata.state
        places = shards_between(state, source.database, source.policy, plan.min_ns, plan.max_ns)
        if not shards:
            return places
        for shard_id in self._node.shards.closed().intersection(shards) - {one.shard.id for one in all_shards(state)}:
            raise ShardUnavailable(f"downsampling has replaced shard {shard_id}; list the shards again and retry")
        return tuple(place for place in places if place.shard.id in shards)


def _aggregates_request(plan: SelectPlan) -> ReadRequest:
    source = plan.sources[0]
    return ReadRequest("aggregates", source.database, source.policy, [], most_rows=MAX_SQL_PUSHDOWN_GROUPS)


def _batches(responses: Sequence[OwnerResponse]) -> list[Any]:
    parts = [query.decode_batches(response) if isinstance(response, bytes) else response for response in responses]
    return [batch for part in parts if isinstance(part, query.RowBatches) for batch in part.batches]


def merged(plan: SelectPlan, responses: Sequence[OwnerResponse]) -> PartialResult:
    """Decode and merge the partial results from all owners."""
    parts = [
        query.decode_partial(plan, response) if isinstance(response, bytes) else response for response in responses
    ]
    return query.merge(plan, [part for part in parts if isinstance(part, query.PartialResult)])
