"""Reads schemas and partial results from local shards on behalf of any coordinator.

If a result may be missing rows, the read is rejected and the coordinator retries on another owner of the shard.
"""

from __future__ import annotations

import contextlib
import errno
from operator import attrgetter, methodcaller
from typing import TYPE_CHECKING, Any, cast

import structlog
from msgspec.structs import replace

from dsdbd import query
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.rpc.outcomes import ENCODED_NO_RESULT, UNKNOWN_READ_KIND, NoResult, UnknownReadKind
from dsdbd.coordinator.reads.local.load_survey import survey
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS, SchemaAndResult, SchemaAndSelect
from dsdbd.coordinator.reads.read_kinds import read_kind
from dsdbd.coordinator.reads.scatter_gather import ShardsRequest
from dsdbd.coordinator.reads.shard_choice import CachedSchema, ShardChoice
from dsdbd.errors import NeedsRawPoints, ReplicaCorrupt, ShardUnavailable
from dsdbd.influxql import parse
from dsdbd.meta.state import lookups
from dsdbd.model.encoding.batch_codec import decode_batch
from dsdbd.model.metric_storage import NATIVE_LEVEL
from dsdbd.model.patterns import pattern_of
from dsdbd.model.summary_fields import LEVELS_WITHOUT_ESTIMATES
from dsdbd.promql.reading.inventory_search import possible_measurements
from dsdbd.promql.reading.listing import ListRequest, list_labels
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.promql.reading.scan import SampleScan, TooManySamples
from dsdbd.promql.reading.selection import Selection
from dsdbd.query.downsampling.collisions import collisions_with_stored
from dsdbd.query.execution.histogram_deletes import check_whole_histograms
from dsdbd.query.execution.shard_runner import review_summaries
from dsdbd.query.histograms.classic_points import classic_point_times, native_time_range
from dsdbd.query.histograms.view import with_histograms
from dsdbd.query.logical_plan import Demands, predicate_from_wire
from dsdbd.query.paging.pager import may_be_paged
from dsdbd.query.select_limits import CountingReader, check_series
from dsdbd.system.memory.large_buffers import packed

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.influxql import ast_show
    from dsdbd.query import MeasurementSchema, SelectPlan
    from dsdbd.storage import Store, StoredReader

log = structlog.get_logger("query")
_DAMAGES = attrgetter("shard_id", "damages")
_MAX_CACHED_SCHEMAS = 32
_NODE_WIDE_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOMEM})


class LocalExecutor:
    """Reads the shards of one node. ``schema``, ``run`` and ``stream`` may block."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage

    def schema(self, request: ReadRequest, shards: ShardChoice) -> dict[str, MeasurementSchema]:
        """Return the fields and tags of the requested measurements. Raises NotOwner, ShardUnavailable."""
        with _CompletenessCheck(self._node, self._storage.opened, request, None, shards):
            return _read_schema(request, shards)

    def run(
        self,
        request: ReadRequest,
        shards: ShardChoice,
        cancelled: Cancellation,
        plan: SelectPlan | None = None,
        *,
        salvages: bool = False,
    ) -> OwnerResponse:
        """Return the response to a read request, or ``NoResult`` if it would exceed the request's row limit.

        ``plan`` is the request's plan, if it is already decoded. If ``salvages`` is true, corrupt files are skipped.
        Raises NotOwner, ShardUnavailable, RequestError or QueryCancelled.
        """
        with _CompletenessCheck(self._node, self._storage.opened, request, plan, shards, salvages=salvages):
            if request.kind == "select":
                return self._run_plan(request, plan or requested_plan(request), shards.readers.open(), cancelled)
            if request.kind == "query":
                return self._schema_and_result(request, plan or requested_plan(request), shards, cancelled)
            return self._read(request, shards.readers.open(), cancelled, plan)

    def _schema_and_result(
        self, request: ReadRequest, plan: SelectPlan, shards: ShardChoice, cancelled: Cancellation
    ) -> query.SchemaAndPartial:
        argument, readers = decode_request(request.argument, SchemaAndSelect), shards.readers.open()
        if (within := _between(readers, argument.min_ns, argument.max_ns)) == readers:
            schema = shards.cached_schema(request, needs_extents=may_be_paged(plan)) or _read_schema(request, shards)
        else:
            schema = query.shard_schema(within, request.names)
        try:
            result = self._run_plan(request, plan, _between(readers, *query.read_range(plan)), cancelled)
        except NeedsRawPoints:
            result = NoResult.DECLINED  # The plan is a guess; the plan for the actual field types may succeed.
        return query.SchemaAndPartial(schema, result if isinstance(result, query.PartialResult) else None)

    def stream(
        self, request: ReadRequest, plan: SelectPlan, shards: ShardChoice, cancelled: Cancellation
    ) -> Iterator[Any]:
        """Lazily yield the rows of a single-source plan as record batches. Raises the same errors as ``run``."""
        with (check := _CompletenessCheck(self._node, self._storage.opened, request, plan, shards)):
            source = (plan.sources[0].database, plan.sources[0].policy)
            names = [one.name for one in plan.sources[0].measurements]
            readers = self._for_plan(plan, source, names, shards.readers.open(), cancelled)
            for batch in query.scan_batches(plan, source, readers, cancelled):
                check.verify_files()  # The consumer may stop before the end of the scan.
                yield batch

    def _read(
        self, request: ReadRequest, readers: Sequence[StoredReader], cancelled: Cancellation, plan: SelectPlan | None
    ) -> OwnerResponse:
        if request.kind == "schema":
            schema = query.shard_schema(readers, _measurement_filters(request))
            return query.encode_schema(schema, with_mixed_fields=request.argument == WITH_MIXED_FIELDS)
        if read_kind(request.kind).runs:
            return self._run_plan(request, plan or requested_plan(request), readers, cancelled)
        if request.kind == "show":
            statement = cast("ast_show.SchemaStatement", parse(request.argument.decode())[0])
            cache = self._storage.require().manifest_cache
            return query.show_partial(statement, readers, request.now_ns, cancelled, cache)
        if request.kind == "samples":
            return self._samples(request, readers, cancelled)
        if request.kind == "labels":
            wanted, cache = decode_request(request.argument, ListRequest), self._storage.require().manifest_cache
            return list_labels(readers, wanted, cancelled, cache)
        if request.kind == "loads":
            return encode(survey(readers, request.now_ns, cancelled.check))
        if request.kind == "collisions":
            return encode(collisions_with_stored(decode_batch(request.argument).points, readers, cancelled.check))
        if request.kind in ("native times", "classic points"):
            find = native_time_range if request.kind == "native times" else classic_point_times
            return encode(find(plan or requested_plan(request), readers, cancelled.check))
        if request.kind == "whole histograms":
            check_whole_histograms(plan or requested_plan(request), readers, cancelled)
            return encode(None)
        raise UnknownReadKind(f"{UNKNOWN_READ_KIND} {request.kind!r}; run the same version on all nodes")

    def _samples(self, request: ReadRequest, readers: Sequence[StoredReader], cancelled: Cancellation) -> OwnerResponse:
        settings, selection = self._node.config.cluster, decode_request(request.argument, Selection)
        scan = SampleScan(selection, request.most_rows, settings.max_select_series, cancelled)
        try:
            for reader in readers:
                among, most = possible_measurements(reader, selection, cancelled), settings.max_select_point
                scan.read(CountingReader(reader, cancelled.points, most) if most else reader, among)
        except TooManySamples:
            return NoResult.DECLINED
        if self._node.metadata.state.feature_level < NATIVE_LEVEL and not scan.found.has_packed_histograms():
            scan.found.packed.clear()  # The coordinator may run a version that cannot decode them.
        return scan.found

    def _run_plan(
        self, request: ReadRequest, plan: SelectPlan, readers: Sequence[StoredReader], cancelled: Cancellation
    ) -> OwnerResponse:
        source = (request.database, request.policy)
        if (kind := read_kind(request.kind)).is_review:
            return review_summaries(plan, source, readers, cancelled, kind.runs).encode()
        names = [one.name for part in plan.sources for one in part.measurements]
        limited = self._for_plan(plan, source, names, readers, cancelled)
        if request.kind == "groups":
            return query.run_groups(plan, source, limited, cancelled)
        try:
            if request.kind == "rows":
                return query.read_batches(plan, source, limited, cancelled, request.most_rows)
            run = query.run_aggregates if request.kind == "aggregates" else query.run_partial
            with_summaries = any(map(methodcaller("may_have_summaries", names), readers))
            level = self._node.metadata.state.feature_level
            if with_summaries and plan.demands is None and level in LEVELS_WITHOUT_ESTIMATES:
                plan = _as_in_0_3_0(request, plan, readers, cancelled)
            return run(plan, source, limited, cancelled, request.most_rows, with_summaries=with_summaries)
        except query.TooManyRows:
            return NoResult.DECLINED

    def _for_plan(
        self,
        plan: SelectPlan,
        source: tuple[str, str],
        names: list[str],
        readers: Sequence[StoredReader],
        cancelled: Cancellation,
    ) -> Sequence[query.ShardReader]:
        """Return readers that expand histograms and enforce the SELECT limits. Raises RequestError."""
        settings = self._node.config.cluster
        if settings.max_select_series:
            most = settings.max_select_series
            read = [
                (one.name, predicate_from_wire(one.predicate)) for part in plan.sources for one in part.measurements
            ]
            large = [reader for reader in readers if any(reader.may_have_more_series(*one, most) for one in read)]
            check_series(plan, source, [one for reader in large for one in reader.by_shard()], most)
        has_histograms = any(map(methodcaller("histograms", names), readers))
        views = with_histograms(plan, names, readers, cancelled) if has_histograms else readers
        if not settings.max_select_point:
            return views
        return [CountingReader(reader, cancelled.points, settings.max_select_point) for reader in views]


class _CompletenessCheck:
    """A context manager that rejects a read if its result may be missing rows. Only a failure accesses the disk.

    Raises NotOwner if a shard has moved to another node, because its files may have been removed. Raises
    ShardUnavailable if files are unreadable, and ReplicaCorrupt if the read may need a corrupt file of ``store``. Rows
    missing from shards that were dropped during the read are not an error.
    """

    __slots__ = ("_damages", "_node", "_plan", "_request", "_salvages", "_shards", "_store")

    def __init__(
        self,
        node: LocalNode,
        store: Store | None,
        request: ReadRequest,
        plan: SelectPlan | None,
        shards: ShardChoice,
        *,
        salvages: bool = False,
    ) -> None:
        self._node, self._store, self._shards, self._salvages = node, store, shards, salvages
        self._request, self._plan = request, plan
        self._damages = self._count_corruptions() if shards.replicated else {}

    def _count_corruptions(self) -> dict[int, int]:
        """Return a counter of the corrupt files found in each replicated shard, keyed by shard ID.

        A counter that increases during a read means that the result may be missing rows, even if repair has already
        filled the gap.
        """
        if self._store is None or self._salvages:
            return {}
        return dict(map(_DAMAGES, filter(None, map(self._store.shard, self._shards.replicated))))

    def __enter__(self) -> None:
        self._verify_gaps()

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if error is not None:
            if isinstance(error, OSError):
                self._reject_unreadable(error)
            return
        node = self._node
        # A moved shard's files are removed only after the metadata has changed, so ownership is checked after the read.
        if self._shards.owner_in is not node.metadata.state:
            for place in lookups.current_places(node.metadata.state, self._shards.places):
                if node.data_id not in place.shard.owners:
                    raise node.shards.not_owner(place.shard.id)
        self.verify_files()

    def _reject_unreadable(self, error: OSError) -> None:
        places = self._shards.places
        message = f"data node {self._node.data_id} cannot read its files: {error}; retry the query"
        if isinstance(error, FileNotFoundError) and self._store is not None:
            for shard in filter(None, (self._store.shard(place.shard.id) for place in places)):
                with contextlib.suppress(OSError):
                    shard.manifest.recheck()
            self.verify_files()
        if len(places) > 1 and error.errno not in _NODE_WIDE_ERRNOS:
            # This error makes the coordinator split the request until it has found the affected shard.
            raise ReplicaCorrupt(message) from error
        log.warning("data files cannot be read", reason=str(error))
        raise ShardUnavailable(message) from error

    def verify_files(self) -> None:
        """Raise ReplicaCorrupt if the rows read so far may be incomplete because of a corrupt file."""
        self._verify_gaps()
        for shard_id, count in self._count_corruptions().items() if self._shards.replicated else ():
            if count > self._damages.get(shard_id, 0):
                own = self._node.data_id
                raise ReplicaCorrupt(f"data node {own} found a corrupt file while reading shard {shard_id}")

    def _verify_gaps(self) -> None:
        if self._store is None or not self._store.quarantine.unrepaired or self._salvages:
            return
        measurements = ShardsRequest(self._request, (), self._plan).measurements()
        for place in self._shards.places:
            if self._store.quarantine.may_lack(place.shard.id, measurements):
                raise ReplicaCorrupt(
                    f"points may be missing: shard {place.shard.id} has a lost or corrupt file on data node "
                    f"{self._node.data_id}, and its rows have not been restored from an intact replica"
                )


def _as_in_0_3_0(
    request: ReadRequest, plan: SelectPlan, readers: Sequence[StoredReader], cancelled: Cancellation
) -> SelectPlan:
    """Make a 0.3.0 coordinator's plan count summaries as a whole, as the other owners do. Raises NeedsRawPoints."""
    if not plan.calls and request.kind != "aggregates":
        return plan
    plan = replace(plan, demands=Demands(reads_stored=True))
    kind = "aggregates" if request.kind == "aggregates" else "select"
    review_summaries(plan, (request.database, request.policy), readers, cancelled, kind)
    return plan


def _read_schema(request: ReadRequest, shards: ShardChoice) -> dict[str, MeasurementSchema]:
    version = shards.readers.version()  # If this read finds a corrupt file, the version changes.
    removals = shards.readers.removals()
    found = query.shard_schema(shards.readers.open(), _measurement_filters(request))
    if version and len(request.names) == 1 and not request.patterns and query.is_small_schema({("", ""): found}):
        if len(shards.schemas) >= _MAX_CACHED_SCHEMAS:
            shards.schemas.clear()
        shards.schemas[tuple(request.names)] = CachedSchema(found.copy(), version, removals)
    return found


def _measurement_filters(request: ReadRequest) -> list[Any]:
    return [*request.names, *map(pattern_of, request.patterns)]


def _between(readers: Iterable[StoredReader], min_ns: int, max_ns: int) -> list[StoredReader]:
    return [within for reader in readers if (within := reader.between(min_ns, max_ns)) is not None]


def requested_plan(request: ReadRequest) -> SelectPlan:
    """Decode the plan of a request. Raises CorruptData, RequestError."""
    is_combined = request.kind == "query"
    return query.decode_plan(
        decode_request(request.argument, SchemaAndSelect).plan if is_combined else request.argument
    )


def encode_response(
    answer: query.PartialResult | query.RowBatches | query.SchemaAndPartial | query.Listing | FoundSamples,
) -> bytes:
    """Encode the result of reading local shards (``LocalExecutor.run``) for the coordinator that requested it."""
    if isinstance(answer, query.Listing | FoundSamples):
        return answer.encode()
    if isinstance(answer, query.RowBatches):
        return query.encode_batches(answer)
    if isinstance(answer, query.PartialResult):
        return query.encode_partial(answer)
    partial = ENCODED_NO_RESULT if answer.partial is None else query.encode_partial(answer.partial, compact=True)
    return packed(SchemaAndResult(query.encode_schema(answer.schema), memoryview(partial)), len(partial))
