"""The entry point of every read, for all query languages: read options, replica choice, failover and staleness.

If this node has an up-to-date replica of every shard and the consistency level allows it, the shards are read directly.
All other reads, and direct reads that fail, go through ``ScatterGather``.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Any

from dsdbd import query
from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request
from dsdbd.cluster.rpc.outcomes import ENCODED_NO_RESULT, NoResult
from dsdbd.coordinator.reads.classic_buckets import native_measurements, with_classic_points
from dsdbd.coordinator.reads.ended_groups import as_chosen
from dsdbd.coordinator.reads.local.executor import LocalExecutor, encode_response, requested_plan
from dsdbd.coordinator.reads.owner_response import MAX_INLINE_BYTES, size_bytes
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, is_covered, requested_shards
from dsdbd.coordinator.reads.read_kinds import read_kind
from dsdbd.coordinator.reads.read_options import parse_read_options
from dsdbd.coordinator.reads.read_origin import parse_origin
from dsdbd.coordinator.reads.rewrite_guard import ReadScope, RewriteGuard
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ScatterGather, ShardsRequest, WhenBehind
from dsdbd.coordinator.reads.shard_choice import ShardChooser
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
    from dsdbd.coordinator.reads.shard_choice import ShardChoice, WantedSeries
    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema, SelectPlan
    from dsdbd.replication.repair.read_repair import ReadRepair

_MAX_INLINE_MEASUREMENTS = 4
_BARRIER_TIMEOUT_S = 5.0


class ScanInterrupted(ShardUnavailable):
    """Raised if a lazy scan fails. Its consumer may discard the rows and read them again without a lazy scan."""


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
        self.shards = ShardChooser(node, storage)
        self.rewrites = RewriteGuard(node.metadata)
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

    async def prepare(
        self, request: ReadRequest, plan: SelectPlan | None, times: tuple[int, int], cancelled: Cancellation
    ) -> None:
        """Update the metadata if a quorum read could miss a new shard group, and wait for schema changes."""
        options = cancelled.options
        if self._must_confirm(request, times, options):
            policy = lookups.policy(self._node.metadata.state, request.database, request.policy or None)
            options.unconfirmed_nodes = await self._health.metadata.confirm(self._largest_minority(policy))
            options.has_synced_metadata = True
        if self.rewrites.is_needed(request.database, options):
            await self.rewrites.wait(_scope(request, plan, times), cancelled)

    async def _check_result(
        self, request: ReadRequest, plan: SelectPlan | None, times: tuple[int, int], cancelled: Cancellation
    ) -> None:
        """Warn or fail if a finished read may have missed shards, or has overlapped a rewrite."""
        self._check_known_shards(request, times, cancelled.options)
        if self.rewrites.is_needed(request.database, cancelled.options):
            await self.rewrites.wait(_scope(request, plan, times), cancelled)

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

    def choose(
        self,
        request: ReadRequest,
        plan: SelectPlan | None,
        times: tuple[int, int],
        options: ReadOptions,
        wanted: WantedSeries | None = None,
    ) -> ShardChoice:
        """Return the shards that can hold the series of a read. Call ``prepare`` first if they are to be read."""
        if wanted is None and plan is not None:
            wanted = partial(predicates.of_plan, plan, request.database, request.policy)
        return self.shards.choose(request.database, request.policy, times, wanted if options.prunes else None)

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
        await self.prepare(request, plan, times, cancelled)
        responses = await self._gather(request, plan, times, cancelled, places, wanted)
        await self._check_result(request, plan, times, cancelled)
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
            choice = self.choose(request, plan, times, cancelled.options, wanted)
            if self._is_local(request, choice, times, cancelled):
                if (response := await self._try_locally(request, choice, plan, cancelled)) is not None:
                    return [response]
                choice = self.choose(request, plan, times, cancelled.options, wanted)  # A shard may have moved.
            places = choice.places
        read, state = ShardsRequest(request, places, plan, *times), self._node.metadata.state
        if plan is not None and (native := native_measurements(state, request, plan)):
            read = await with_classic_points(read, native, state, self._scatter, cancelled)
        return await self._scatter.gather(read, cancelled)

    async def schemas(
        self,
        request: ReadRequest,
        times: tuple[int, int],
        cancelled: Cancellation,
        places: tuple[ShardPlace, ...] | None = None,
        wanted: WantedSeries | None = None,
        *,
        needs_extents: bool = True,
    ) -> dict[str, MeasurementSchema]:
        """Return the merged responses to a schema request. Without ``needs_extents``, they may be out of date."""
        if places is None or not needs_extents:
            await self.prepare(request, None, times, cancelled)
            options = cancelled.options
            choice = self.choose(request, None, times, options, wanted) if places is None else self.shards.of(places)
            found = await self.local_schemas(request, choice, times, cancelled, needs_extents=needs_extents)
            if found is not None:
                return found
        responses = await self.gather(request, None, times, cancelled, places, wanted)
        return query.merge_schemas(query.decode_schema(raw) for raw in responses if isinstance(raw, bytes))

    async def local_schemas(
        self,
        request: ReadRequest,
        choice: ShardChoice,
        times: tuple[int, int],
        cancelled: Cancellation,
        *,
        needs_extents: bool = True,
    ) -> dict[str, MeasurementSchema] | None:
        """Return the schemas of shards that have just been chosen, or None if that needs another node."""
        if not self._is_local(request, choice, times, cancelled):
            return None
        if (found := choice.cached_schema(request, needs_extents=needs_extents)) is None:
            read = partial(self._executor.schema, request, choice)
            try:
                found = await self._threads.step(read, cancelled, may_be_small=_is_short(request))
            except Unavailable:
                return None
            await self._check_result(request, None, times, cancelled)
        return found

    async def local_result(
        self, choice: ShardChoice, plan: SelectPlan, cancelled: Cancellation, most_rows: int, *, is_small: bool
    ) -> OwnerResponse | None:
        """Run a plan on the shards of ``local_schemas``. Return None if the caller must use ``gather``."""
        source = plan.sources[0]
        request = ReadRequest("select", source.database, source.policy, [], most_rows=most_rows)
        if choice.state is not self._node.metadata.state or self.rewrites.is_needed(source.database, cancelled.options):
            return None
        response = await self._try_locally(request, choice, plan, cancelled, is_small=is_small)
        if response is not None and choice.state is not self._node.metadata.state:
            await self._check_result(request, plan, query.read_range(plan), cancelled)
        return response

    async def _try_locally(
        self,
        request: ReadRequest,
        choice: ShardChoice,
        plan: SelectPlan | None,
        cancelled: Cancellation,
        *,
        is_small: bool = False,
    ) -> OwnerResponse | None:
        points = cancelled.points.used
        try:
            return await self._run(request, choice, plan, cancelled, is_small=is_small)
        except Unavailable:
            cancelled.points.used = points
            return None

    def own_places(self, request: ReadRequest, times: tuple[int, int], options: ReadOptions) -> tuple[ShardPlace, ...]:
        """Return the shards in a time range that this node can read without involving their other owners."""
        if options.needs_quorum(lookups.policy(self._node.metadata.state, request.database, request.policy)):
            return ()
        return tuple(filter(self._health.is_read_locally, self.choose(request, None, times, options).places))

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
        times, options = (plan.min_ns, plan.max_ns), cancelled.options
        if self._must_confirm(request, times, options):
            return None
        if places is not None and native_measurements(self._node.metadata.state, request, plan):
            return None  # The other shards may store some of the buckets.
        choice = self.choose(request, plan, times, options) if places is None else self.shards.of(places)
        is_local = self._is_local(request, choice, times, cancelled) and not options.unverified
        return self._scan(request, plan, choice, cancelled) if is_local else None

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

    def _is_local(
        self, request: ReadRequest, choice: ShardChoice, times: tuple[int, int], cancelled: Cancellation
    ) -> bool:
        """Return True if this node may read all shards of a current choice directly."""
        places, are_only_here = choice.places, choice.sole_owner_in is not None
        if cancelled.observer is not None or self._storage.opened is None:
            return False
        if not self._health.are_read_locally(places, are_only_here=are_only_here):
            return False
        if not are_only_here and cancelled.options.needs_quorum(places[0].policy):
            return False
        self._check_known_shards(request, times, cancelled.options)
        return True

    def owners(
        self, database: str, policy: str, plans: Sequence[SelectPlan], cancelled: Cancellation
    ) -> dict[int, list[ShardPlace]]:
        """Return the shards that plans read, grouped by the owner that the query uses. Raises ShardUnavailable."""
        request = ReadRequest("select", database, policy, [])
        choices = [self.choose(request, plan, query.read_range(plan), cancelled.options) for plan in plans]
        return self.owners_of({one.shard.id: one for choice in choices for one in choice.places}.values(), cancelled)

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
        if len(request.argument) <= MAX_INLINE_BYTES and request.kind in ("query", "select", "aggregates"):
            plan = requested_plan(request)
        if when_behind is WhenBehind.REPAIR:
            await self._scatter.repair_local_replicas(ShardsRequest(request, tuple(places), plan), cancelled.options)
        answer = await self._run(request, self._requested(places), plan, cancelled, when_behind)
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
        return await self._run(part.request, self._requested(places), part.plan, cancelled, when_behind)

    def _requested(self, places: Sequence[ShardPlace]) -> ShardChoice:
        if self._storage.opened is None:
            raise ShardUnavailable(self._storage.refusal)
        return self.shards.of(places)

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
        if not is_small and read_kind(request.kind).may_be_inline:
            is_small = _is_short(request) if plan is None else query.is_small_plan(plan)
        read = partial(self._executor.run, request, shards, cancelled, plan, salvages=when_behind is WhenBehind.SALVAGE)
        return await self._threads.step(read, cancelled, may_be_small=is_small)


def _scope(request: ReadRequest, plan: SelectPlan | None, times: tuple[int, int]) -> ReadScope | None:
    """Return the data that a query reads, or None if the request only lists names."""
    if (kind := read_kind(request.kind)).lists_names:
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
    return ReadScope(
        request.database, request.policy, names or request.names, patterns, times, fields, kind.has_all_rows
    )


def _is_short(request: ReadRequest) -> bool:
    """Return True if a request without a decoded plan may be cheap enough for the event loop."""
    if request.kind == "schema":
        return 0 < len(request.names) <= _MAX_INLINE_MEASUREMENTS and not request.patterns
    return len(request.argument) <= MAX_CACHED_STATEMENT_CHARS
