"""``POST /api/v1/prom/read``: returns historical samples to Prometheus."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

import pyarrow as pa
from aiohttp import web

from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import Forbidden, NotFound, RequestError
from dsdbd.http.api.influxql.query_tracking import track
from dsdbd.http.server.client import AiohttpClient
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.request_params import normalize_params
from dsdbd.influxql.format.expressions import to_text
from dsdbd.inputs.prometheus.read_request import read_queries
from dsdbd.inputs.prometheus.read_response import QueryResult, encode_response
from dsdbd.limits import MAX_REMOTE_READ_BYTES, MAX_REMOTE_READ_BYTES_HELD
from dsdbd.meta.state import lookups
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.system.memory_budget import Share

if TYPE_CHECKING:
    from dsdbd.cluster.load.byte_budget import Hold
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.authorizer import Authorizer
    from dsdbd.inputs.prometheus.read_request import Query
    from dsdbd.meta.state import RetentionPolicy
    from dsdbd.query import ResultPart


class RemoteReadHandler:
    """Executes each remote read query as a SELECT across all shards in the cluster."""

    def __init__(self, services: Services, auth: Authorizer, catch_up: MetadataCatchUp) -> None:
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
        params = normalize_params(request.query)
        database = params.get("db", "")
        if not database:
            raise RequestError("database is required")
        if self._auth.enabled and not self._auth.may_read(user, database):
            raise Forbidden(
                f'permission denied for database "{database}": {user or "an anonymous user"} does not have the '
                "READ privilege"
            )
        body = await read_body(request, self._node.config.http.max_body_size_bytes, packed="snappy")
        place = await self._policy(database, params.get("rp", ""))
        with self._response_budget.held() as hold:
            results = [await self._run_query(request, query, database, place, hold) for query in read_queries(body)]
            packed = await asyncio.to_thread(_encode_and_compress, results)
            return web.Response(
                body=packed, content_type="application/x-protobuf", headers={"Content-Encoding": "snappy"}
            )

    async def _policy(self, database: str, name: str) -> RetentionPolicy:
        """Return the retention policy, refreshing the metadata if it is not known locally. Raises NotFound."""
        try:
            return lookups.policy(self._node.metadata.state, database, name)
        except NotFound:
            if not await self._catch_up.newer():
                raise
            return lookups.policy(self._node.metadata.state, database, name)

    async def _run_query(
        self, request: web.Request, query: Query, database: str, policy: RetentionPolicy, hold: Hold
    ) -> QueryResult:
        """Return the series that match a query. Raises RequestError if the result is too large."""
        result, cancelled = QueryResult(), Cancellation()
        measurements = query.measurements(name for name, fields in policy.schema.items() if "value" in fields)
        if not measurements:
            return result
        statement = query.statement(database, policy.name, measurements)
        reader, queries, client = self._services.reader, self._services.queries, AiohttpClient(request)
        with (
            track(self._node, queries, client, (statement,), to_text(statement), database, cancelled),
            client.cancel_when_gone(cancelled),
        ):
            answer = await reader.select(statement, self._node.clock.now_ns(), cancelled)
            async with contextlib.aclosing(answer) as parts:
                async for part in parts:
                    hold.grow(await reader.work(_add, result, part))
                    if hold.size_bytes > MAX_REMOTE_READ_BYTES:
                        raise RequestError(
                            f"the result exceeds {MAX_REMOTE_READ_BYTES >> 20} MB; query fewer series or a "
                            "shorter time range"
                        )
        return result


def _add(result: QueryResult, part: ResultPart) -> int:
    """Add a batch of SELECT result rows to the remote read ``result``, and return their size in bytes."""
    size_bytes = 0
    for rows in iterate_series(part.series):
        times, values = rows.data
        valid = slice(None) if values.valid is None else values.valid
        size_bytes += result.add(rows.name, rows.tags or {}, times.values[valid], values.values[valid])
    return size_bytes


def _encode_and_compress(results: list[QueryResult]) -> bytes:
    packed: bytes = pa.compress(encode_response(results), codec="snappy", asbytes=True)
    return packed
