"""``POST /api/v1/prom/read``: returns historical samples to Prometheus."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import pyarrow as pa
from aiohttp import web

from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.pruning.predicates import of_selections
from dsdbd.coordinator.reads.pruning.schemas import SchemaUse
from dsdbd.coordinator.reads.read_options import SummaryUse
from dsdbd.coordinator.reads.summary_review import STORED_LEVEL
from dsdbd.errors import NeedsRawPoints, RequestError
from dsdbd.http.api.influxql.response_stream import PARTIAL_HEADER, WARNING_HEADER
from dsdbd.http.api.prometheus.read_access import readable_policy
from dsdbd.http.api.prometheus.read_hints import hinted_demands
from dsdbd.http.server.base_url import url_params
from dsdbd.http.server.client import AiohttpClient
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import header_text
from dsdbd.influxql.format.expressions import to_text
from dsdbd.inputs.prometheus import read_histograms
from dsdbd.inputs.prometheus.read_request import (
    BUCKET_FIELDS,
    FIELDS,
    measurements,
    portions,
    read_queries,
    select_statement,
)
from dsdbd.inputs.prometheus.read_response import SAMPLE_BYTES, add_rows, encode_response, encode_result
from dsdbd.limits import MAX_REMOTE_READ_BYTES, MAX_REMOTE_READ_BYTES_HELD
from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import BOUND_LABEL, label_value
from dsdbd.promql.reading.metric_names import BUCKETS
from dsdbd.promql.reading.replicas import deduplicated, with_context
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.promql.reading.sparse_buckets import Scope, needs_all_bounds, selected_samples
from dsdbd.promql.reading.unpacking import unpacked
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.query_tracking.registration import track
from dsdbd.system.memory.memory_budget import Share

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.load.byte_budget import Hold
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.influxql import ast
    from dsdbd.inputs.prometheus.read_histograms import Native
    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.promql.reading.selection import Selection
    from dsdbd.query import ResultPart, SeriesRows
    from dsdbd.query.logical_plan import Demands


class _Context(NamedTuple):
    """What the statements for one query of a request have in common."""

    request: web.Request
    database: str
    policy: RetentionPolicy
    hold: Hold
    options: ReadOptions
    demands: Demands | None


class RemoteReadHandler:
    """Executes each remote read query as a SELECT across all shards in the cluster."""

    def __init__(self, services: Services, auth: RequestAuthorizer, catch_up: MetadataCatchUp) -> None:
        self._services = services
        self._node = services.node
        self._auth = auth
        self._catch_up = catch_up
        self._response_budget = ByteBudget(MAX_REMOTE_READ_BYTES_HELD, "Prometheus remote read responses")
        self._response_budget.fit_into(services.node.memory, Share.QUERIES)

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Respond with raw samples, regardless of which other response types the request accepts."""
        await self._catch_up.catch_up()
        user = await self._auth.user_of(request, {})
        params = url_params(request)
        database = params.get("db", "")
        if not database:
            raise RequestError("database is required")
        options = await self._services.reader.cluster.begin(params, can_warn=False)
        database, policy = await readable_policy(
            self._node, self._auth, self._catch_up, user, database, params.get("rp", "")
        )
        options.first_index = self._node.metadata.state.index  # The measurements are chosen from this metadata.
        body = await read_body(request, self._node.config.http.max_body_size_bytes, packed="snappy")
        with self._response_budget.held() as hold:
            results, label = [], options.replica_label(self._node.metadata.state, database)
            for query, hints in read_queries(body):
                demands = None if hints is None else hinted_demands(hints, query.max_ms - query.min_ms + 1)
                if not params.get("downsampled") and self._node.metadata.state.feature_level >= STORED_LEVEL:
                    # A client without hints copies the samples, and would store estimates as if they were real.
                    options.summaries = SummaryUse.STORED if hints is None else SummaryUse.ESTIMATES
                context = _Context(request, database, policy, hold, options, demands)
                try:
                    found, native = await self._read(context, query, with_context(query) if label else query)
                except NeedsRawPoints as error:
                    raise NeedsRawPoints(error.message.replace("raw points", "raw samples", 1)) from None
                results.append(await self._services.reader.work(_encode, found, native, query, label))
            packed = await asyncio.to_thread(_encode_and_compress, results)
            headers = {"Content-Encoding": "snappy"}
            if warning := options.message():
                headers[WARNING_HEADER] = header_text(warning)
            if options.missing:
                headers[PARTIAL_HEADER] = "true"
            return web.Response(body=packed, content_type="application/x-protobuf", headers=headers)

    async def _read(self, context: _Context, query: Selection, read: Selection) -> tuple[FoundSamples, Native]:
        """Read the samples and histograms for a query. ``read`` also selects those that deduplication needs."""
        found = await self._select(context, read)
        if needs_all_bounds(found, query):
            found = await self._select(context, read.without(BOUND_LABEL))
        native: Native = []
        for names in portions(query, read_histograms.measurements(query, context.policy.schema.items())):
            stored = read_histograms.stored_series(read)
            statement = select_statement(stored, context.database, context.policy.name, names, read_histograms.FIELDS)
            await self._run(context, read, statement, partial(read_histograms.add_rows, native, query))
        return found, native

    async def _select(self, context: _Context, query: Selection) -> FoundSamples:
        """Read the samples of a query. Raises RequestError if the result is too large."""
        found, policy = FoundSamples(), context.policy
        names = measurements(
            query, (name for name, fields in policy.schema.items() if any(map(fields.get, FIELDS[:2])))
        )
        for some in portions(query, names):
            fields = BUCKET_FIELDS if any(name.endswith(BUCKETS) for name in some) else FIELDS
            statement = select_statement(query, context.database, policy.name, some, fields)
            await self._run(context, query, statement, partial(add_rows, found, query))
        return found

    async def _run(
        self, context: _Context, query: Selection, statement: ast.Select, add: Callable[[SeriesRows], int]
    ) -> None:
        """Pass the rows of a statement to ``add``, which returns their size in a response."""
        cancelled, database, hold = Cancellation(context.options), context.database, context.hold
        reader, queries, client = self._services.reader, self._services.queries, AiohttpClient(context.request)
        text = to_text(statement)
        with (
            self._services.query_stats.begin("influxql", text, database, client.user),
            track(self._node, queries, client, (statement,), text, database, cancelled),
            client.cancel_when_gone(cancelled),
        ):
            answer = await reader.select(
                statement, self._node.clock.now_ns(), cancelled, SchemaUse(of_selections([query])), context.demands
            )
            async with contextlib.aclosing(answer) as parts:
                async for part in parts:
                    hold.grow(await reader.work(_add, add, part))
                    _check_size(hold.size_bytes)


def _add(add: Callable[[SeriesRows], int], part: ResultPart) -> int:
    return sum(map(add, iterate_series(part.series)))


def _check_size(size_bytes: int) -> None:
    if size_bytes > MAX_REMOTE_READ_BYTES:
        raise RequestError(
            f"the result exceeds {MAX_REMOTE_READ_BYTES >> 20} MB; query fewer series or a shorter time range"
        )


def _encode(found: FoundSamples, native: Native, query: Selection, replica_label: str) -> list[bytes]:
    found = read_histograms.combined(found, native, query)
    texts = [text for _, packed in found.packed for text in packed.texts()]
    found = unpacked(found, None, Table())
    if replica_label:
        found = deduplicated(found, query, replica_label, allows_conflicts=True)
    stored = sum(len(runs.values) for runs in found.runs)

    def charge(completed: int) -> None:
        _check_size((stored + completed) * SAMPLE_BYTES)

    samples = selected_samples({query: found}, {query: Scope()}, charge, set(), allows_conflicts=True)
    return encode_result(samples[query].joined(), texts, {label_value(one.labels[0], NAME_LABEL) for one, _ in native})


def _encode_and_compress(results: list[list[bytes]]) -> bytes:
    packed: bytes = pa.compress(encode_response(results), codec="snappy", asbytes=True)
    return packed
