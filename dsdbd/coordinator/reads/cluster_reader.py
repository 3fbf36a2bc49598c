"""The entry point of every read, for all query languages: read options, replica choice, failover and staleness.

If this node has an up-to-date replica of every shard and the consistency level allows it, the shards are read directly.
All other reads, and direct reads that fail, go through ``ScatterGather``.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd import query
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.cluster.rpc.outcomes import ENCODED_NO_RESULT, NoResult
from dsdbd.coordinator.reads.classic_buckets import native_measurements, with_classic_points
from dsdbd.coordinator.reads.ended_groups import as_chosen
from dsdbd.coordinator.reads.local.executor import LocalExecutor, encode_response, requested_plan
from dsdbd.coordinator.reads.owner_response import MAX_INLINE_BYTES, size_bytes
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.pruning.shards import ShardPruner, WantedSeries
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, is_covered, requested_shards, shards_between
from dsdbd.coordinator.reads.read_options import parse_read_options
from dsdbd.coordinator.reads.read_origin import parse_origin
from dsdbd.coordinator.reads.rewrite_guard import ReadScope, RewriteGuard
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ScatterGather, ShardsRequest, WhenBehind
from dsdbd.coordinator.reads.shard_choice import LocalShards
from dsdbd.errors import ShardUnavailable, Unavailable
from dsdbd.limits import MAX_CACHED_STATEMENT_CHARS
from dsdbd.meta.state import hosts, lookups
from dsdbd.model.summary_fields import field_of_state

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.coordinator.reads.replica_health import ReplicaHealth
    from dsdbd.coordinator.reads.shard_choice import ShardChoice
    from dsdbd.meta.state import MetaState, RetentionPolicy
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema, SelectPlan
    from dsdbd.replication.repair.read_repair import ReadRepair

_MAX_INLINE_MEASUREMENTS = 4
_BARRIER_TIMEOUT_S = 5.0


class ScanInterrupted(ShardUnavailable):
    """Raised if a lazy scan fails. Its consumer may discard the rows and read them again without a lazy scan."""


class LocalSchemas(msgspec.Struct, frozen=True):
    """The schemas of the local shards in a time range. The choice of shards is valid in the metadata ``state``."""

    schemas: dict[str, MeasurementSchema]
    shards: ShardChoice
    times: tuple[int, int]
    state: MetaState | None


class ClusterReader:
    """Reads shards from their owners, and serves the reads of other coordinators. Use it on the event loop.

    In all methods, ``times`` is an inclusive time range, and ``places`` defaults to the shards that overlap it
    and can hold the ``wanted`` series, or else the series of ``plan``.
    The methods raise RequestError, NotFound, Unavailable and QueryCancelled.
    """

    def __init__(
        self, node: LocalNode, storage: LocalStore, health: ReplicaHealth, repair: ReadRepair, threads: QueryThreads
    ) -> None:
        self._node = node
        self._storage = storage
        self._health = health
        self._threads = threads
        self.local_shards = LocalShards(node, storage, health)
        self.rewrites = RewriteGuard(node.metadata)
        self._pruner = ShardPruner()
        self._executor = LocalExecutor(node, storage)
        self._scatter = ScatterGather(node, health, repair, self._read_locally)

    async def begin(self, params: Mapping[str, str], *, can_warn: bool, is_query: bool = True) -> ReadOptions:
        """Return a request's options (see ``parse_read_options``), once the metadata is as recent as they require."""
        options = parse_read_options(params, can_warn=can_warn, is_query=is_query)
        if options.consistency == "linearizable":
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            options.has_synced_metadata = True
        elif self._health.metadata.is_needed:
            options.outdated_metadata = await self._health.metadata.refresh()
        elif self._health.metadata.catch_up.has_failed:
            options.missed_metadata = True
            options.unconfirmed_nodes = await self._health.metadata.unconfirmed_nodes()
        return options

    async def confirm_shards(self, request: ReadRequest, times: tuple[int, int], options: ReadOptions) -> None:
        """Update the metadata if a quorum read could miss a new shard group. Call it before listing the shards."""
        if self._must_confirm(request, times, options):
            policy = lookups.policy(self._node.metadata.state, request.database, request.policy or None)
            options.unconfirmed_nodes = await self._health.metadata.confirm(self._largest_minority(policy))
            options.has_synced_metadata = True

    def _largest_minority(self, policy: RetentionPolicy) -> int:
        """Return how many hosts can be unreachable while every possible shard keeps a majority of its owners."""
        return (min(policy.replica_n, hosts.count(self._node.metadata.state.data_nodes)) - 1) // 2

    def _must_confirm(self, request: ReadRequest, times: tuple[int, int], options: ReadOptions) -> bool:
        if options.has_synced_metadata or options.outdated_metadata or options.allows_stale:
            return False
        policy = lookups.find_policy(self._node.metadata.state, request.database, request.policy or None)
        return policy is not None and options.needs_quorum(policy) and not is_covered(policy, *times)

    def _check_known_shards(self, request: ReadRequest, times: tuple[int, int], options: ReadOptions) -> None:
        """Add a warning if a read may omit shards that this node does not know. Raises StaleRead if it must not."""
        if not (options.outdated_metadata or options.unconfirmed_nodes):
            return
        state = self._node.metadata.state
        if (policy := lookups.find_policy(state, request.database, request.policy or None)) is None:
            return
        reason, needs_quorum = options.outdated_metadata, options.needs_quorum(policy)
        if not reason:
            has_majority = options.unconfirmed_nodes <= self._largest_minority(policy)
            if has_majority or not (needs_quorum or options.missed_metadata) or is_covered(policy, *times):
                return
            reason = "this node has no leader, and the unreachable nodes may have shards that it does not know"
        options.accept_stale(policy, reason)

    async def gather(
        self,
        request: ReadRequest,
        plan: SelectPlan | None,
        times: tuple[int, int],
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None = None,
        wanted: WantedSeries | None = None,
    ) -> list[OwnerResponse]:
        """Send a request to one owner of each shard, and return one response per owner."""
        await self.confirm_shards(request, times, cancelled.options)
        if self.rewrites.is_needed(request.database, cancelled.options):
            await self.rewrites.wait(_scope(request, plan, times), cancelled)
        responses = await self._gather(request, plan, times, cancelled, places, wanted)
        self._check_known_shards(request, times, cancelled.options)
        if self.rewrites.is_needed(request.database, cancelled.options):
            await self.rewrites.wait(_scope(request, plan, times), cancelled)
        return responses

    async def _gather(
        self,
        request: ReadRequest,
        plan: SelectPlan | None,
        times: tuple[int, int],
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None,
        wanted: WantedSeries | None,
    ) -> list[OwnerResponse]:
        if places is None:
            places = self.pruned(request, plan, times, cancelled.options, wanted)
            if (shards := self._all_local(request, times, cancelled, places)) is not None:
                points = cancelled.points.used
                try:
                    return [await self._run(request, shards, plan, cancelled)]
                except Unavailable:
                    cancelled.points.used = points
            places = places or shards_between(self._node.metadata.state, request.database, request.policy, *times)
        read, state = ShardsRequest(request, places, plan, *times), self._node.metadata.state
        if plan is not None and (native := native_measurements(state, request, plan)):
            read = await with_classic_points(read, native, state, self._scatter, cancelled)
        return await self._scatter.gather(read, cancelled)

    def pruned(
        self,
        request: ReadRequest,
        plan: SelectPlan | None,
        times: tuple[int, int],
        options: ReadOptions,
        wanted: WantedSeries | None = None,
    ) -> tuple[ShardPlace, ...] | None:
        """Return the shards that can hold the series of a read, or None if no shard can be skipped."""
        if wanted is None and plan is not None:
            wanted = partial(predicates.of_plan, plan, request.database, request.policy)
        if wanted is None or not options.prunes:
            return None
        return self._pruner.shards(self._node.metadata.state, request.database, request.policy, times, wanted)

    def places(
        self, request: ReadRequest, times: tuple[int, int], options: ReadOptions, wanted: WantedSeries | None
    ) -> tuple[ShardPlace, ...]:
        """Return the shards in a time range that can hold the wanted series."""
        pruned = self.pruned(request, None, times, options, wanted)
        return pruned or shards_between(self._node.metadata.state, request.database, request.policy, *times)

    async def schemas(
        self,
        request: ReadRequest,
        times: tuple[int, int],
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None = None,
        wanted: WantedSeries | None = None,
    ) -> dict[str, MeasurementSchema]:
        """Return the merged responses to a schema request."""
        if places is None:
            await self.confirm_shards(request, times, cancelled.options)
            if (direct := await self.local_schemas(request, times, cancelled, wanted)) is not None:
                return direct.schemas
        responses = await self.gather(request, None, times, cancelled, places, wanted)
        return query.merge_schemas(query.decode_schema(raw) for raw in responses if isinstance(raw, bytes))

    async def local_schemas(
        self,
        request: ReadRequest,
        times: tuple[int, int],
        cancelled: Cancellation,
        wanted: WantedSeries | None = None,
        places: tuple[ShardPlace, ...] | None = None,
        *,
        needs_extents: bool = True,
    ) -> LocalSchemas | None:
        """Return the result of ``schemas`` if it needs no other node. Call ``confirm_shards`` first.

        ``places`` may hold the result of ``pruned`` for the current metadata.
        """
        if is_guarded := self.rewrites.is_needed(request.database, cancelled.options):
            await self.rewrites.wait(_scope(request, None, times), cancelled)
        state = self._node.metadata.state
        if wanted is not None and (places is None or is_guarded):
            places = self.pruned(request, None, times, cancelled.options, wanted)
        if (shards := self._all_local(request, times, cancelled, places)) is None:
            return None
        if (found := shards.cached_schema(request, needs_extents=needs_extents)) is None:
            read = partial(self._executor.schema, request, shards)
            try:
                found = await self._threads.step(read, cancelled, may_be_small=_has_few_measurements(request))
            except Unavailable:
                return None
            if self.rewrites.is_needed(request.database, cancelled.options):
                await self.rewrites.wait(_scope(request, None, times), cancelled)
        return LocalSchemas(found, shards, times, None if is_guarded else state)

    async def gather_again(
        self,
        known: LocalSchemas,
        plan: SelectPlan,
        cancelled: Cancellation,
        most_rows: int = 0,
        *,
        is_small: bool = False,
    ) -> OwnerResponse | None:
        """Run a plan on the shards whose schemas it was built from. Return None if the caller must use ``gather``."""
        first_ns, last_ns = times = query.read_range(plan)
        if known.state is not self._node.metadata.state or not first_ns <= last_ns <= known.times[1]:
            return None
        if first_ns != known.times[0]:  # A transformation starts earlier, and a page may start later.
            group = known.shards.places[0].group
            if not group.start_ns <= first_ns < group.end_ns:
                return None
        request = ReadRequest("select", plan.sources[0].database, plan.sources[0].policy, [], most_rows=most_rows)
        points = cancelled.points.used
        try:
            response = await self._run(request, known.shards, plan, cancelled, is_small=is_small)
        except Unavailable:
            cancelled.points.used = points
            return None
        if known.state is not self._node.metadata.state:
            self._check_known_shards(request, times, cancelled.options)
            if self.rewrites.is_needed(request.database, cancelled.options):
                await self.rewrites.wait(_scope(request, plan, times), cancelled)
        return response

    def own_places(self, request: ReadRequest, times: tuple[int, int], options: ReadOptions) -> tuple[ShardPlace, ...]:
        """Return the shards in a time range that this node can read without involving their other owners."""
        if options.needs_quorum(lookups.policy(self._node.metadata.state, request.database, request.policy)):
            return ()
        places = shards_between(self._node.metadata.state, request.database, request.policy, *times)
        return tuple(filter(self._health.is_read_locally, places))

    def scan(
        self,
        request: ReadRequest,
        plan: SelectPlan,
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None = None,
    ) -> Iterator[Any] | None:
        """Return a plan's rows as lazily read record batches, or None if the caller must use ``gather``.

        The iterator blocks, so consume it in a thread. It raises ScanInterrupted instead of failing over.
        """
        if self._must_confirm(request, (plan.min_ns, plan.max_ns), cancelled.options):
            return None
        if places is None:
            places = self.pruned(request, plan, (plan.min_ns, plan.max_ns), cancelled.options)
        elif native_measurements(self._node.metadata.state, request, plan):
            return None  # The other shards may store some of the buckets.
        shards = self._all_local(request, (plan.min_ns, plan.max_ns), cancelled, places)
        return None if shards is None or cancelled.options.unverified else self._scan(request, plan, shards, cancelled)

    def _scan(
        self, request: ReadRequest, plan: SelectPlan, shards: ShardChoice, cancelled: Cancellation
    ) -> Iterator[Any]:
        def check() -> None:
            if self.rewrites.is_needed(request.database, cancelled.options) and (
                scope := _scope(request, plan, (plan.min_ns, plan.max_ns))
            ):
                self.rewrites.check(scope, cancelled.options)

        try:
            for batch in self._executor.stream(request, plan, shards, cancelled):
                check()
                yield batch
            check()
        except Unavailable as error:
            raise ScanInterrupted(error.message) from error

    def _all_local(
        self,
        request: ReadRequest,
        times: tuple[int, int],
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None = None,
    ) -> ShardChoice | None:
        """Return the shards of a read if this node may read all of them directly, and None otherwise."""
        if cancelled.observer is not None:
            return None
        if places is None:
            shards = self.local_shards.find(request.database, request.policy, *times)
        else:
            shards = self.local_shards.of(places)
        if shards is None or (
            shards.sole_owner_in is None and shards.places and cancelled.options.needs_quorum(shards.places[0].policy)
        ):
            return None
        self._check_known_shards(request, times, cancelled.options)
        return shards

    def owners(
        self, database: str, policy: str, plans: Sequence[SelectPlan], cancelled: Cancellation
    ) -> dict[int, list[ShardPlace]]:
        """Return the shards that plans read, grouped by the owner that the query uses. Raises ShardUnavailable."""
        request = ReadRequest("select", database, policy, [])
        places: dict[int, ShardPlace] = {}
        for plan in plans:
            wanted = partial(predicates.of_plan, plan, database, policy)
            places |= {
                one.shard.id: one for one in self.places(request, query.read_range(plan), cancelled.options, wanted)
            }
        return self.owners_of(places.values(), cancelled)

    def owners_of(self, places: Iterable[ShardPlace], cancelled: Cancellation) -> dict[int, list[ShardPlace]]:
        """Group shards by the owner that the query uses. Raises ShardUnavailable."""
        return self._scatter.choose_owners(places, cancelled)

    # --- reading local shards

    async def serve(self, body: bytes, cancelled: Cancellation, when_behind: WhenBehind, origin: str = "") -> bytes:
        """Respond to another coordinator's request for shards that this node owns. Raises Unavailable.

        ``origin`` is the part of the query string that describes the query (``read_origin``, ``ended_groups``).
        """
        request, scheduler = decode_request(body, ReadRequest), self._node.scheduler
        job = scheduler.begin(*parse_origin(origin, request.database))
        try:
            if (turn := scheduler.turns.request(is_for_peer=True)) is not None:
                await cancelled.guard(turn)
            return await self._serve(request, cancelled, when_behind, origin)
        finally:
            scheduler.end(job)

    async def _serve(
        self, request: ReadRequest, cancelled: Cancellation, when_behind: WhenBehind, origin: str
    ) -> bytes:
        if request.kind == "statement":
            # On an empty response, a coordinator running version 0.2.0 requests the schema and the rows separately.
            return ENCODED_NO_RESULT
        await reach_index(self._node, request.metadata_index, self._node.config.cluster.shard_mapper_timeout_s / 2)
        places = as_chosen(requested_shards(self._node.metadata.state, self._node.shards.all(), request), origin)
        if len(places) != len(request.shards):
            raise ShardUnavailable(
                "some of the requested shards are not in this node's metadata; they may have just been dropped"
            )
        await self._health.wait_until_caught_up(places, refuse_behind=when_behind is WhenBehind.REFUSE)
        plan = None
        if len(request.argument) <= MAX_INLINE_BYTES and request.kind in ("query", "select"):
            plan = requested_plan(request)
        if when_behind is WhenBehind.REPAIR:
            await self._scatter.repair_local_replicas(ShardsRequest(request, tuple(places), plan), cancelled.options)
        answer = await self._run(request, self.local_shards.requested(places), plan, cancelled, when_behind)
        if isinstance(answer, bytes):
            return answer
        if isinstance(answer, NoResult):
            return ENCODED_NO_RESULT
        is_small = size_bytes(answer) <= MAX_INLINE_BYTES
        return await self._threads.step(partial(encode_response, answer), cancelled, may_be_small=is_small)

    async def _read_locally(
        self, part: ShardsRequest, places: Sequence[ShardPlace], cancelled: Cancellation, when_behind: WhenBehind
    ) -> OwnerResponse:
        await self._health.wait_until_caught_up(places, refuse_behind=when_behind is WhenBehind.REFUSE)
        return await self._run(part.request, self.local_shards.requested(places), part.plan, cancelled, when_behind)

    async def _run(
        self,
        request: ReadRequest,
        shards: ShardChoice,
        plan: SelectPlan | None,
        cancelled: Cancellation,
        when_behind: WhenBehind = WhenBehind.READ,
        *,
        is_small: bool = False,
    ) -> OwnerResponse:
        if request.kind in ("show", "samples", "labels"):
            is_small = len(request.argument) <= MAX_CACHED_STATEMENT_CHARS
        elif plan is None:
            is_small = request.kind == "schema" and _has_few_measurements(request)
        elif not is_small:
            is_small = request.kind in ("query", "select") and query.is_small_plan(plan)
        read = partial(self._executor.run, request, shards, cancelled, plan, salvages=when_behind is WhenBehind.SALVAGE)
        return await self._threads.step(read, cancelled, may_be_small=is_small)


def _scope(request: ReadRequest, plan: SelectPlan | None, times: tuple[int, int]) -> ReadScope | None:
    """Return the data that a query reads, or None if the request only lists names."""
    if request.kind in ("show", "labels", "loads"):
        return None
    if request.kind == "schema" and (request.argument != WITH_MIXED_FIELDS or request.patterns == [""]):
        return None
    names = ShardsRequest(request, (), plan).measurements()
    patterns = request.patterns or ([""] if names is None else [])
    fields: list[str] | None = [] if request.kind == "schema" else None
    if plan is not None and not plan.parts:
        fields = [field_of_state(ref.name) or ref.name for ref in (*plan.refs, *(call.ref for call in plan.calls))]
        fields += [name for source in plan.sources for one in source.measurements for name in one.filter_fields]
        fields += [name for call in plan.calls for name in call.apart]
    is_sql = request.kind in ("rows", "aggregates")
    return ReadScope(request.database, request.policy, names or request.names, patterns, times, fields, is_sql)


def _has_few_measurements(request: ReadRequest) -> bool:
    return 0 < len(request.names) <= _MAX_INLINE_MEASUREMENTS and not request.patterns
