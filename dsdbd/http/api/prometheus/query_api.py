"""Prometheus' query API, below ``/prometheus/{db}/api/v1/`` and ``/prometheus/{db}/{rp}/api/v1/``."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple

import msgspec
from aiohttp import web

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions, parse_read_level
from dsdbd.coordinator.reads.running_queries import INTERRUPTED, TIMED_OUT
from dsdbd.errors import DSDBError, NotFound, Overloaded, RequestError, Unavailable
from dsdbd.http.api.block_response import BlockResponse, next_block
from dsdbd.http.api.influxql.query_tracking import log_statement, track_text
from dsdbd.http.api.prometheus import query_parameters
from dsdbd.http.api.prometheus.read_access import readable_policy
from dsdbd.http.auth.form_login import FormLogin
from dsdbd.http.server.client import AiohttpClient
from dsdbd.http.server.request_form import FORMS
from dsdbd.http.server.responses import JSON, error_response
from dsdbd.limits import SMALL_RESPONSE_CELLS
from dsdbd.promql import response
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.reading.runs import SERIES_COST
from dsdbd.promql.reading.samples import Samples
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.query import QueryCancelled
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator, Mapping

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.authorizer import Authorizer

_PREFIXES = ("/prometheus/{db}/api/v1/", "/prometheus/{db}/{rp}/api/v1/")
_LANGUAGE_VERSION = "3.0.0"
"""The Prometheus version that ``status/buildinfo`` reports, from which clients derive the supported features."""
_FIXED_DATA = {
    "status/buildinfo": {"version": _LANGUAGE_VERSION, "revision": f"DSDB {VERSION}", "branch": "", "goVersion": ""},
    "metadata": {},
    "rules": {"groups": []},
    "query_exemplars": [],
}
_TRUNCATED = "results truncated due to limit"
_MAX_INLINE_CHARS = 1_000
"""The maximum length of a query that is parsed on the event loop."""


class _Request(NamedTuple):
    """An authorized request."""

    http: web.Request
    params: Mapping[str, str]
    selectors: list[str]
    source: Source
    cancelled: Cancellation


class _Data(NamedTuple):
    """The ``data`` of a response, which is encoded on demand. ``size`` estimates the effort, in values."""

    parts: Iterator[bytes]
    size: int
    notes: set[str]


class QueryApi:
    """Serves PromQL queries and lists of series and labels."""

    def __init__(self, services: Services, auth: Authorizer, catch_up: MetadataCatchUp) -> None:
        self._node = services.node
        self._reader = services.reader
        self._queries = services.queries
        self._auth = auth
        self._login = FormLogin(auth, self._node.memory)
        self._catch_up = catch_up

    def routes(self) -> list[web.RouteDef]:
        """Return the routes, each for GET and POST."""
        endpoints: dict[str, Callable[[_Request], Awaitable[_Data]]] = {
            "query": partial(self._query, is_range=False),
            "query_range": partial(self._query, is_range=True),
            "series": partial(self._list, "series"),
            "labels": partial(self._list, "names"),
            "label/{name}/values": partial(self._list, "values"),
            **{path: partial(_fixed, data) for path, data in _FIXED_DATA.items()},
        }
        return [
            web.route(method, prefix + path, partial(self._serve, endpoint))
            for prefix in _PREFIXES
            for path, endpoint in endpoints.items()
            for method in ("GET", "POST")
        ]

    async def _serve(self, endpoint: Callable[[_Request], Awaitable[_Data]], http: web.Request) -> web.StreamResponse:
        body = cancelled = None
        try:
            request = await self._authorize(http)
            client, cancelled = AiohttpClient(http), request.cancelled
            body = BlockResponse(client, JSON)
            text = request.params.get("query") or " ".join([http.path.rpartition("/v1/")[2], *request.selectors])
            database, timeout_ms = request.source[0], query_parameters.timeout_ms(request.params)
            if self._node.config.data.query_log_enabled:
                log_statement(text, database, client.user, client.address or "-", client.request_id)
            with track_text(self._node, self._queries, client, text, database, cancelled) as watch:
                if timeout_ms:
                    watch.time_out_after(timeout_ms / 1000)
                with client.cancel_when_gone(cancelled):
                    return await self._send(await endpoint(request), body, cancelled)
        except DSDBError as error:
            if body is not None and body.is_begun:
                raise
            is_cancelled = isinstance(error, QueryCancelled) and error.message == INTERRUPTED
            return _error(QueryCancelled(cancelled.reason) if is_cancelled and cancelled else error, http)

    async def _authorize(self, http: web.Request) -> _Request:
        await self._catch_up.catch_up()
        has_form = http.method == "POST" and http.content_type in FORMS
        posted = http.clone(client_max_size=self._node.config.http.max_body_size_bytes) if has_form else http
        user, params = await self._login.authenticate(http, posted)
        database, name = http.match_info["db"], http.match_info.get("rp", "")
        policy = await readable_policy(self._node, self._auth, self._catch_up, user, database, name)
        selectors = http.query.getall("match[]", [])
        if has_form:
            selectors += [one for one in (await posted.post()).getall("match[]", []) if isinstance(one, str)]
        # Unless the client accepts a partial result, a replica that may be stale must be repaired before it is read.
        is_partial = params.get("partial") == "true"
        level = parse_read_level(params.get("consistency", ""))
        options = ReadOptions(level, allows_partial=is_partial, accepts_stale=is_partial, answer_begun=not is_partial)
        return _Request(http, params, selectors, (database, policy.name), Cancellation(options))

    async def _send(
        self, data: _Data, body: BlockResponse[web.StreamResponse], cancelled: Cancellation
    ) -> web.StreamResponse:
        if warning := cancelled.options.message():
            data.notes.add(warning)
        parts = response.document(data.parts, data.notes)
        if data.size <= SMALL_RESPONSE_CELLS:
            await body.add(b"".join(parts))
        else:
            while block := await cancelled.guard(self._reader.work(next_block, parts)):
                await body.add(block)
        return await body.finish()

    async def _query(self, request: _Request, *, is_range: bool) -> _Data:
        params, cancelled = request.params, request.cancelled
        limit, now_ms = query_parameters.limit_of(params), self._node.clock.now_ns() // NS_PER_MS
        parse = partial(query_parameters.range_query, params)
        if not is_range:
            parse = partial(query_parameters.instant_query, params, now_ms)
        is_short = len(params.get("query", "")) <= _MAX_INLINE_CHARS
        query = parse() if is_short else await cancelled.guard(self._reader.work(parse))
        value, notes = await self._reader.promql.run(query, request.source, cancelled)
        size = 1
        if isinstance(value, Samples | Vector):
            value = _first_series(value, limit, notes) if limit else value
            size = value.values.size + len(value.labels) * SERIES_COST
        return _Data(response.query_data(value, query.start_ms), size, notes)

    async def _list(self, kind: Literal["series", "names", "values"], request: _Request) -> _Data:
        label = request.http.match_info.get("name", "")
        parse = partial(query_parameters.list_request, kind, request.params, request.selectors, label)
        wanted = await request.cancelled.guard(self._reader.work(parse))
        entries = await self._reader.promql.labels(wanted, request.source, request.cancelled)
        notes = {_TRUNCATED} if 0 < wanted.limit < len(entries) else set()
        return _Data(response.listing(entries[: wanted.limit or None]), len(entries) * SERIES_COST, notes)


async def _fixed(data: object, _: _Request) -> _Data:
    return _Data(iter([msgspec.json.encode(data)]), 1, set())


def _first_series(value: Samples | Vector, limit: int, notes: set[str]) -> Samples | Vector:
    """Return the first ``limit`` series, adding a warning if there are more."""
    if len(value.labels) <= limit:
        return value
    notes.add(_TRUNCATED)
    if isinstance(value, Vector):
        return Vector(value.labels[:limit], value.values[:limit], value.present[:limit])
    return value._replace(labels=value.labels[:limit], offsets=value.offsets[: limit + 1])


def _error(error: DSDBError, request: web.Request) -> web.Response:
    """Return the response for an error, with the status and error type that Prometheus uses."""
    if isinstance(error, QueryCancelled) and error.message not in (INTERRUPTED, TIMED_OUT):
        error = Overloaded(error.message)  # max-concurrent-queries
    answer = error_response(error, request)
    if isinstance(error, QueryCancelled):
        kind = "timeout" if error.message == TIMED_OUT else "canceled"
        answer.set_status(503 if kind == "timeout" else 499)
    elif isinstance(error, EvaluationError):
        kind = "execution"
    elif isinstance(error, NotFound):
        kind = "not_found"
    elif isinstance(error, RequestError):
        kind = "bad_data"
    else:
        kind = "unavailable" if isinstance(error, Unavailable) else "internal"
    answer.body = response.error_document(kind, error.message)
    return answer
