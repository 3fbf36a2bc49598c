"""Prometheus' query API, below ``/prometheus/{db}/api/v1/`` and ``/prometheus/{db}/{rp}/api/v1/``."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Literal, NamedTuple, TypeVar

import msgspec
from aiohttp import web

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.errors import DSDBError, NotFound, Overloaded, RequestError, ShardUnavailable, Unavailable
from dsdbd.http.api.block_response import BlockResponse, next_block
from dsdbd.http.api.influxql.response_stream import PARTIAL_HEADER
from dsdbd.http.api.prometheus import query_parameters
from dsdbd.http.api.prometheus.federation import latest_samples
from dsdbd.http.api.prometheus.metric_metadata import encode_metadata
from dsdbd.http.api.prometheus.read_access import readable_policy
from dsdbd.http.api.prometheus.tsdb_status import SeriesCounts, default_ranges
from dsdbd.http.auth.form_login import FormLogin
from dsdbd.http.server.base_url import BASE_URLS
from dsdbd.http.server.client import AiohttpClient
from dsdbd.http.server.request_form import FORMS
from dsdbd.http.server.responses import JSON, REALM, formatted_error
from dsdbd.http.server.streaming import STREAMING
from dsdbd.limits import SMALL_RESPONSE_CELLS
from dsdbd.meta.state import buckets, lookups
from dsdbd.promql import exposition, response
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.histograms.references import is_histogram
from dsdbd.promql.reading.runs import SERIES_COST
from dsdbd.promql.reading.samples import Samples
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.query import QueryCancelled
from dsdbd.query.cancel import StopReason
from dsdbd.query_tracking.registration import log_statement, track_text
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from dsdbd.auth.credentials import HasCredentials
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.writes.descriptions import DescriptionRecorder
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.http.server.client import Client

_Response = TypeVar("_Response")
_LANGUAGE_VERSION = "3.0.0"
"""The Prometheus version that ``status/buildinfo`` reports, from which clients derive the supported features."""
_LISTS: dict[str, Literal["series", "names", "values"]] = {
    "series": "series",
    "labels": "names",
    "label/{name}/values": "values",
}
_FIXED_DATA = {
    "status/buildinfo": {"version": _LANGUAGE_VERSION, "revision": f"DSDB {VERSION}", "branch": "", "goVersion": ""},
    "status/config": {"yaml": "global: {}\n"},
    "status/flags": {},
    "targets": {"activeTargets": [], "droppedTargets": []},
    "targets/metadata": [],
    "alertmanagers": {"activeAlertmanagers": [], "droppedAlertmanagers": []},
    "alerts": {"alerts": []},
    "rules": {"groups": []},
    "query_exemplars": [],
}
_TRUNCATED = "results truncated due to limit"
_MAX_INLINE_CHARS = 1_000
"""The maximum length of a query that is parsed on the event loop."""


class ApiRequest(NamedTuple):
    """A request. ``route`` is the pattern of its path, and ``endpoint`` the part after ``api/v1/``."""

    route: str
    endpoint: str
    params: Mapping[str, str]
    source: Source
    user: str | None
    selectors: Sequence[str] = ()
    label: str = ""
    accept: str = ""


class _Data(NamedTuple):
    """The ``data`` of a response, which is encoded on demand. ``size`` estimates the effort, in values."""

    parts: Iterator[bytes]
    size: int
    notes: set[str]
    content_type: str = JSON


class QueryApi:
    """Serves PromQL queries and lists of series and labels."""

    def __init__(
        self, services: Services, auth: RequestAuthorizer, catch_up: MetadataCatchUp, descriptions: DescriptionRecorder
    ) -> None:
        self._descriptions = descriptions
        self._node = services.node
        self._reader = services.reader
        self._queries = services.queries
        self._stats = services.query_stats
        self._auth = auth
        self._login = FormLogin(auth, self._node.memory)
        self._catch_up = catch_up
        self._endpoints = {
            **dict.fromkeys(("query", "query_range"), self._query),
            **dict.fromkeys(_LISTS, self._list),
            **dict.fromkeys(_FIXED_DATA, self._fixed),
            "format_query": self._format,
            "metadata": self._metadata,
            "status/tsdb": self._status,
            "federate": self._federate,
        }

    def routes(self) -> list[web.RouteDef]:
        """Return the routes, with GET and POST for each endpoint of the API."""
        routes = [
            web.route(method, _route(base, endpoint), partial(self._serve, endpoint))
            for base in BASE_URLS
            for endpoint in self._endpoints
            for method in ("GET", "POST")
        ]
        return routes + [web.get(base, partial(self._serve, "status/buildinfo")) for base in BASE_URLS]

    async def _serve(self, endpoint: str, http: web.Request) -> web.StreamResponse:
        try:
            request = await self._authorize(endpoint, http)
            return await self.answer(AiohttpClient(http), request)
        except DSDBError as error:
            if http.get(STREAMING):
                raise
            return api_error(error, http.app.get(REALM))

    async def _authorize(self, endpoint: str, http: web.Request) -> ApiRequest:
        await self._catch_up.catch_up()
        has_form = http.method == "POST" and http.content_type in FORMS
        posted = http.clone(client_max_size=self._node.config.http.max_body_size_bytes) if has_form else http
        user, params = await self._login.authenticate(http, posted)
        database, name = http.match_info["db"], http.match_info.get("rp", "")
        selectors = http.query.getall("match[]", [])
        if has_form:
            selectors += [one for one in (await posted.post()).getall("match[]", []) if isinstance(one, str)]
        route = _route(BASE_URLS[bool(name)], endpoint)
        label, accept = http.match_info.get("name", ""), http.headers.get("Accept", "")
        request = ApiRequest(route, endpoint, params, (database, name), user, selectors, label, accept)
        try:
            database, policy = await readable_policy(self._node, self._auth, self._catch_up, user, database, name)
        except DSDBError:
            self._stats.reject("promql", _description(request), database, user)
            raise
        return request._replace(source=(database, policy.name))

    def accept(self, path: str, params: Mapping[str, str], sender: HasCredentials) -> ApiRequest | None:
        """Authorize a query or a request for a list for the fast path. The path must have no escapes.

        Returns None, without side effects, if the request is invalid or needs further checks.
        """
        prefix, _, endpoint = path.rpartition("/api/v1/")
        _, _, database, *name = prefix.split("/")
        user = self._auth.known_user(sender.credentials) if self._auth.enabled else None
        database, real_name = buckets.mapped(self._node.metadata.state, database, "".join(name))
        if not self._catch_up.caught_up or not self._auth.may_read(user, database, real_name):
            return None
        try:
            policy = lookups.policy(self._node.metadata.state, database, real_name)
        except NotFound:
            return None
        label, selectors = "", [params["match[]"]] if "match[]" in params else []
        if endpoint.startswith("label/"):
            endpoint, label = "label/{name}/values", endpoint.split("/")[1]
        route = _route(BASE_URLS[len(name)], endpoint)
        return ApiRequest(route, endpoint, params, (database, policy.name), user, selectors, label)

    async def answer(self, client: Client[_Response], request: ApiRequest) -> _Response:
        """Execute a request and send its result. Raises DSDBError or ConnectionError."""
        params, database = request.params, request.source[0]
        # Alerting rules ignore the warnings in a response.
        cancelled = Cancellation(await self._reader.cluster.begin(params, can_warn=False))
        text = _description(request)
        if self._node.config.data.query_log_enabled:
            log_statement(text, database, request.user, client.address or "-", client.request_id)
        with (
            self._stats.begin("promql", text, database, request.user),
            track_text(self._node, self._queries, client, text, database, cancelled) as watch,
        ):
            if timeout_ms := query_parameters.timeout_ms(params):
                watch.time_out_after(timeout_ms / 1000)
            try:
                with client.cancel_when_gone(cancelled):
                    data = await self._endpoints[request.endpoint](request, cancelled)
                    return await self._send(data, BlockResponse(client, data.content_type), cancelled)
            except QueryCancelled:
                raise cancelled.error() from None  # The threads do not know the reason.

    async def _send(self, data: _Data, body: BlockResponse[_Response], cancelled: Cancellation) -> _Response:
        if warning := cancelled.options.message():
            data.notes.add(warning)
        if cancelled.options.missing:
            body.headers[PARTIAL_HEADER] = "true"
        parts = response.document(data.parts, data.notes) if data.content_type == JSON else data.parts
        if data.size <= SMALL_RESPONSE_CELLS:
            await body.add(b"".join(parts))
        else:
            while block := await cancelled.guard(self._reader.work(next_block, parts)):
                await body.add(block)
        return await body.finish()

    async def _query(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        params = request.params
        limit, now_ms = query_parameters.limit_of(params), self._node.clock.now_ns() // NS_PER_MS
        parse = partial(query_parameters.range_query, params)
        if request.endpoint == "query":
            parse = partial(query_parameters.instant_query, params, now_ms)
        is_short = len(params.get("query", "")) <= _MAX_INLINE_CHARS
        query = parse() if is_short else await cancelled.guard(self._reader.work(parse))
        value, notes, table = await self._reader.promql.run(query, request.source, cancelled)
        size = 1
        if isinstance(value, Samples | Vector):
            value = _first_series(value, limit, notes) if limit else value
            size = value.values.size + len(value.labels) * SERIES_COST
            size += table.cells if table and is_histogram(value.values).any() else 0
        return _Data(response.query_data(value, query.start_ms, table), size, notes)

    async def _fixed(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        del cancelled
        return _Data(iter([msgspec.json.encode(_FIXED_DATA[request.endpoint])]), 1, set())

    async def _format(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        text = await cancelled.guard(self._reader.work(query_parameters.formatted_query, request.params))
        return _Data(iter([msgspec.json.encode(text)]), 1, set())

    async def _metadata(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        await self._descriptions.settle()
        stored = lookups.database(self._node.metadata.state, request.source[0]).descriptions
        is_whole = self._auth.may_read(request.user, request.source[0])
        only = None if is_whole else lookups.policy(self._node.metadata.state, *request.source)
        encoded = await cancelled.guard(self._reader.work(encode_metadata, stored, request.params, only))
        return _Data(iter([encoded]), 1, set())

    async def _status(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        params, policy = request.params, lookups.policy(self._node.metadata.state, *request.source)
        wanted = await cancelled.guard(self._reader.work(query_parameters.status_request, params, request.selectors))
        ranges = default_ranges(policy, self._node.clock.now_ns() // NS_PER_MS)
        if params.get("start") or params.get("end"):
            ranges = iter([(wanted.selections[0].min_ms, wanted.selections[0].max_ms)])
        counts = SeriesCounts(self._reader, request.source, cancelled)
        await counts.read(wanted.selections, ranges)
        return _Data(iter([await cancelled.guard(self._reader.work(counts.encode, wanted.limit))]), 1, set())

    async def _federate(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        arguments = request.params, request.selectors, self._node.clock.now_ns() // NS_PER_MS
        queries = await cancelled.guard(self._reader.work(query_parameters.federation_queries, *arguments))
        latest = await latest_samples(self._reader, queries, request.source, cancelled)
        lines = exposition.text_lines(latest, quotes_names=exposition.ALLOWS_UTF_8 in request.accept)
        return _Data(lines, len(latest) * SERIES_COST, set(), exposition.CONTENT_TYPE)

    async def _list(self, request: ApiRequest, cancelled: Cancellation) -> _Data:
        arguments = _LISTS[request.endpoint], request.params, request.selectors, request.label
        parse = partial(query_parameters.list_request, *arguments)
        is_short = sum(map(len, request.selectors)) + len(request.label) <= _MAX_INLINE_CHARS
        wanted = parse() if is_short else await cancelled.guard(self._reader.work(parse))
        entries = await self._reader.promql.labels(wanted, request.source, cancelled)
        notes = {_TRUNCATED} if 0 < wanted.limit < len(entries) else set()
        size = len(entries) * (SERIES_COST if wanted.kind == "series" else 1)
        return _Data(response.listing(entries[: wanted.limit or None]), size, notes)


def _route(base: str, endpoint: str) -> str:
    return f"{base}/{endpoint}" if endpoint == "federate" else f"{base}/api/v1/{endpoint}"


def _description(request: ApiRequest) -> str:
    """Return the text that SHOW QUERIES and the logs show for a request."""
    if request.endpoint in ("query", "query_range"):
        return request.params.get("query", "")
    return " ".join([request.endpoint.replace("{name}", request.label), *request.selectors])


def _first_series(value: Samples | Vector, limit: int, notes: set[str]) -> Samples | Vector:
    """Return the first ``limit`` series, adding a warning if there are more."""
    if isinstance(value, Samples):
        value = value.pruned()
    if len(value.labels) <= limit:
        return value
    notes.add(_TRUNCATED)
    if isinstance(value, Vector):
        return Vector(value.labels[:limit], value.values[:limit], value.present[:limit])
    return value._replace(labels=value.labels[:limit], offsets=value.offsets[: limit + 1])


def api_error(error: DSDBError, name_realm: Callable[[], str] | None = None) -> web.Response:
    """Return the response for an error, with the status and error type that Prometheus uses."""
    if isinstance(error, QueryCancelled) and error.stopped_by is None:
        error = Overloaded(error.message)  # max-concurrent-queries
    answer = formatted_error(error, name_realm=name_realm)
    if isinstance(error, QueryCancelled):
        kind = "timeout" if error.stopped_by is StopReason.TIMED_OUT else "canceled"
        answer.set_status(503 if kind == "timeout" else 499)
    elif isinstance(error, EvaluationError):
        kind = "execution"
    elif isinstance(error, NotFound):
        kind = "not_found"
    elif isinstance(error, RequestError):
        kind = "bad_data"
    else:
        kind = "unavailable" if isinstance(error, Unavailable) else "internal"
    answer.body = response.error_document(kind, error.message + _advice(error))
    return answer


def _advice(error: DSDBError) -> str:
    """Return the remedy that this API offers for an error that all query languages share, or an empty string."""
    if isinstance(error, QueryCancelled) and error.stopped_by is StopReason.TIMED_OUT:
        return "; select less data, or raise the timeout parameter or [cluster] query-timeout, whichever was reached"
    if type(error) is ShardUnavailable:
        return "; to accept a result that may be incomplete, add the parameter partial=true"
    return ""
