"""Reads this node's own shards for queries of any coordinator: their schema, or their part of an answer.

An answer that may be missing rows is refused, and the coordinator asks another owner of the shard.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, cast

import re2
import structlog

from dsdbd import query
from dsdbd.coordinator.reads.local.shards import shard_sets
from dsdbd.coordinator.reads.queried_shards import WITH_MIXED_FIELDS
from dsdbd.errors import RequestError, ShardUnavailable
from dsdbd.influxql import parse
from dsdbd.meta.state import lookups
from dsdbd.query.select_limits import CountingReader, check_series
from dsdbd.storage import CatalogReader, ShardSet

if TYPE_CHECKING:
    from collections.abc import Iterable, Iterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.influxql import ast_show
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query import MeasurementSchema, OwnerAnswer, SelectPlan

log = structlog.get_logger("query")


class LocalExecutor:
    """Reads the shards of one node. What is not a coroutine runs in a worker thread."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._node = node
        self._storage = storage

    def schema(self, request: ReadRequest, places: Sequence[ShardPlace]) -> dict[str, MeasurementSchema]:
        """Fields and tags of the measurements that a request names. Raises NotOwner, ShardUnavailable."""
        with self._complete_or_refused(places):
            return query.shard_schema(self._readers(places), _measurement_filters(request))

    def run(
        self,
        request: ReadRequest,
        places: tuple[ShardPlace, ...],
        cancelled: Cancellation,
        plan: SelectPlan | None = None,
    ) -> OwnerAnswer:
        """The answer to a read request, encoded except for a select or its groups.

        ``plan``: that of a select or its groups, where it need not be decoded. An empty answer: a select has more rows
        than the request allows. Raises NotOwner, ShardUnavailable, RequestError, QueryCancelled.
        """
        with self._complete_or_refused(places):
            return self._read(request, self._readers(places), cancelled, plan)

    def stream(self, plan: SelectPlan, places: Sequence[ShardPlace], cancelled: Cancellation) -> Iterator[Any]:
        """The rows of a plan with one source as record batches, while they are used. Raises as ``run`` does."""
        with self._complete_or_refused(places):
            source = (plan.sources[0].database, plan.sources[0].policy)
            readers = self._with_limits(plan, source, self._readers(places), cancelled)
            yield from query.scan_batches(plan, source, readers, cancelled)

    def _read(
        self,
        request: ReadRequest,
        readers: Sequence[ShardSet],
        cancelled: Cancellation,
        plan: SelectPlan | None,
    ) -> OwnerAnswer:
        if request.kind == "schema":
            schema = query.shard_schema(readers, _measurement_filters(request))
            return query.encode_schema(schema, with_mixed_fields=request.argument == WITH_MIXED_FIELDS)
        if request.kind in ("select", "groups", "rows", "aggregates"):
            plan = query.decode_plan(request.argument) if plan is None else plan
            source = (request.database, request.policy)
            limited = self._with_limits(plan, source, readers, cancelled)
            if request.kind == "groups":
                return query.run_groups(plan, source, limited, cancelled)
            try:
                if request.kind == "rows":
                    return query.read_batches(plan, source, limited, cancelled, request.most_rows)
                run = query.run_aggregates if request.kind == "aggregates" else query.run_partial
                return run(plan, source, limited, cancelled, request.most_rows)
            except query.TooManyRows:
                return b""
        if request.kind == "show":
            statement = cast("ast_show.SchemaStatement", parse(request.argument.decode())[0])
            catalogs = [CatalogReader(reader, self._storage.require().live_catalogs) for reader in readers]
            return query.show_partial(statement, catalogs, request.now_ns, cancelled).encode()
        raise RequestError(f"unknown kind of read request {request.kind!r}; run equal versions on all nodes")

    def _with_limits(
        self, plan: SelectPlan, source: tuple[str, str], readers: Sequence[ShardSet], cancelled: Cancellation
    ) -> Sequence[query.ShardReader]:
        """The shards with the limits of the settings for a SELECT. Raises RequestError for too many series."""
        settings = self._node.config.cluster
        if settings.max_select_series:
            each = [ShardSet([span]) for reader in readers for span in reader.spans]
            check_series(plan, source, each, settings.max_select_series)
        if not settings.max_select_point:
            return readers
        return [CountingReader(reader, cancelled.points, settings.max_select_point) for reader in readers]

    def _readers(self, places: Iterable[ShardPlace]) -> list[ShardSet]:
        """The shards of this node that hold any points; raises ShardUnavailable while the storage opens."""
        store = self._storage.opened
        if store is None:
            raise ShardUnavailable(self._storage.refusal)
        return shard_sets(store, places)

    @contextlib.contextmanager
    def _complete_or_refused(self, places: Sequence[ShardPlace]) -> Iterator[None]:
        """Refuse the answer that is read inside where it may be missing rows that another owner has.

        Raises NotOwner where a shard was moved away, whose files may have been gone already, and ShardUnavailable where
        files cannot be read or were found damaged. A shard without other owners goes on without its damaged files;
        shards that were dropped meanwhile may miss any rows.
        """
        node, before = self._node, self._damages(places)
        try:
            yield
        except OSError as error:
            log.warning("data files cannot be read", reason=str(error))
            raise ShardUnavailable(f"data node {node.data_id} cannot read its files: {error}") from error
        # Files are removed only after the metadata says so, so the check comes when all is read.
        for place in lookups.current_places(node.metadata.state, places):
            if node.data_id not in place.shard.owners:
                raise node.shards.not_owner(place.shard.id)
        for shard_id, count in self._damages(places).items():
            if count > before.get(shard_id, 0):
                raise ShardUnavailable(
                    f"data node {node.data_id} found a file of shard {shard_id} damaged while it was read"
                )

    def _damages(self, places: Iterable[ShardPlace]) -> dict[int, int]:
        """How often files of shards with other owners were found damaged, by shard id."""
        store = self._storage.opened
        shared = [place.shard.id for place in places if len(place.shard.owners) > 1]
        found = () if store is None else map(store.shard, shared)
        return {shard.shard_id: shard.damages for shard in found if shard is not None}


def _measurement_filters(request: ReadRequest) -> list[Any]:
    return [*request.names, *(re2.compile(pattern) for pattern in request.patterns)]
