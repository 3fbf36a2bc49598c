"""The InfluxDB 2.x endpoints other than writes: ``/api/v2/buckets``, ``/api/v2/orgs`` and ``/api/v2/delete``.

Each request is translated into an InfluxQL statement, and is authorized, logged and executed like that statement.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

import msgspec
from aiohttp import web

from dsdbd.auth.credentials import LOGIN_HINT
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.statements import StatementContext
from dsdbd.coordinator.writes.consistency import delete_level
from dsdbd.decoding import decode_json
from dsdbd.errors import NotFound, RequestError
from dsdbd.http.api.bucket_name import split_bucket
from dsdbd.http.api.influxql.statement_audit import audited
from dsdbd.http.api.influxql.statement_runner import StatementRunner
from dsdbd.http.api.v2.bucket import ORGANIZATION_ID, Bucket, BucketRequest, bucket_of, change, creation
from dsdbd.http.api.v2.delete_predicate import delete_request, deletion
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import header_text, json_response, no_content, request_id
from dsdbd.influxql import ast, ast_show, to_text
from dsdbd.meta.state import lookups
from dsdbd.query_tracking.registration import log_statement

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

_Body = TypeVar("_Body")
_MAX_BODY_BYTES = 64 << 10
_DEFAULT_PAGE_SIZE = 100
"""The default number of buckets per response, as in InfluxDB 1.12."""


class V2Routes:
    """The InfluxDB 2.x bucket, organization and delete endpoints, which any node can serve."""

    def __init__(self, services: Services, auth: RequestAuthorizer, catch_up: MetadataCatchUp) -> None:
        self._services = services
        self._node = services.node
        self._runner = StatementRunner(services, catch_up)
        self._auth = auth
        self._catch_up = catch_up

    def routes(self) -> list[web.RouteDef]:
        """Return the routes. A bucket ID contains a slash, which most, but not all, clients percent-encode."""
        return [
            web.get("/api/v2/orgs", self._organizations),
            web.get("/api/v2/buckets", self._list),
            web.post("/api/v2/buckets", self._create),
            web.get("/api/v2/buckets/{bucket:.+}", self._show),
            web.patch("/api/v2/buckets/{bucket:.+}", self._change),
            web.delete("/api/v2/buckets/{bucket:.+}", self._drop),
            web.post("/api/v2/delete", self._delete),
        ]

    async def _user(self, request: web.Request) -> str | None:
        await self._catch_up.catch_up()
        return await self._auth.user_of(request, {})

    async def _organizations(self, request: web.Request) -> web.StreamResponse:
        """Return a placeholder organization with whatever name and ID the client requested."""
        await self._user(request)
        params = request.query
        found = {"id": params.get("orgID") or ORGANIZATION_ID, "name": params.get("org") or "default"}
        return json_response({"orgs": [found]})

    # --- buckets

    async def _list(self, request: web.Request) -> web.StreamResponse:
        """List the buckets that the user may read, or only the bucket that matches ``name`` or ``id``."""
        user = await self._user(request)
        params = request.query
        wanted = params.get("id") or params.get("name")
        if wanted is not None:
            try:
                found = [self._bucket(user, wanted)]
            except NotFound:
                # Clients create the bucket if the list is empty, but fail on a 404.
                found = []
            return json_response({"links": {"self": request.path_qs}, "buckets": found})
        databases = self._node.metadata.state.databases
        buckets = [
            bucket_of(name, databases[name].policies[policy])
            for name in sorted(databases)
            if self._auth.may_read(user, name)
            for policy in sorted(databases[name].policies)
        ]
        after = params.get("after", "")
        first = next((at + 1 for at, bucket in enumerate(buckets) if bucket.id == after), _number(params, "offset", 0))
        end = first + (_number(params, "limit", _DEFAULT_PAGE_SIZE) or len(buckets))
        links = {"self": request.path_qs}
        if end < len(buckets):
            links["next"] = str(request.rel_url.update_query(after=buckets[end - 1].id))
        return json_response({"links": links, "buckets": buckets[first:end]})

    async def _show(self, request: web.Request) -> web.StreamResponse:
        return json_response(self._bucket(await self._user(request), request.match_info["bucket"]))

    def _bucket(self, user: str | None, name: str) -> Bucket:
        """Return the bucket called ``name``. Raises Forbidden or NotFound."""
        database, policy = split_bucket(name)
        self._auth.authorize(user, ast_show.ShowRetentionPolicies(database), database)
        return bucket_of(database, lookups.policy(self._node.metadata.state, database, policy), name)

    async def _create(self, request: web.Request) -> web.StreamResponse:
        """Create a bucket, as a new database or as a new retention policy in an existing database."""
        user = await self._user(request)
        order = await _decode_body(request, BucketRequest, '{"name": "database/policy"}')
        database, policy = split_bucket(order.name)
        existing = self._node.metadata.state.databases.get(database)
        await self._run(request, user, creation(order, database, policy, existing))
        made = lookups.policy(self._node.metadata.state, database, policy)
        return json_response(bucket_of(database, made, order.name), status=201)

    async def _change(self, request: web.Request) -> web.StreamResponse:
        """Change a bucket's retention period."""
        user = await self._user(request)
        name = request.match_info["bucket"]
        bucket = self._bucket(user, name)
        order = await _decode_body(
            request, BucketRequest, '{"retentionRules": [{"type": "expire", "everySeconds": 86400}]}'
        )
        database, _ = split_bucket(name)
        if order.name and order.name not in (bucket.id, name, database):
            raise RequestError(f'buckets - cannot rename "{name}" to "{order.name}": renaming buckets is not supported')
        if order.retention_rules is not None:
            await self._run(request, user, change(order, database, bucket.rp))
        return json_response(self._bucket(user, name))

    async def _drop(self, request: web.Request) -> web.StreamResponse:
        """Drop a bucket's retention policy and its points. UNDROP can restore them."""
        user = await self._user(request)
        name = request.match_info["bucket"]
        database, _ = split_bucket(name)
        await self._run(request, user, ast.DropRetentionPolicy(self._bucket(user, name).rp, database))
        return no_content(request)

    # --- points

    async def _delete(self, request: web.Request) -> web.StreamResponse:
        """Delete points from a bucket."""
        user = await self._user(request)
        database, policy = split_bucket(request.query.get("bucket", ""))
        body = await _decode_body(request, dict[str, object], '{"start": "2026-01-01T00:00:00Z", "stop": "…"}')
        statement = deletion(delete_request(body))
        self._authorize(request, user, statement, database)
        now_ns = self._node.clock.now_ns()
        level = delete_level(request.query.get("consistency", ""))
        async with audited(self._services, request, statement, database, policy):
            await self._services.deleter.delete(database, statement, now_ns, policy=policy, level=level)
        return no_content(request)

    # --- statements

    async def _run(self, request: web.Request, user: str | None, statement: ast.Statement) -> None:
        """Run a statement as ``/query`` does."""
        self._authorize(request, user, statement, "")
        now_ns = self._node.clock.now_ns()
        context = StatementContext(self._services, "", "", now_ns, Cancellation(), user)
        async with audited(self._services, request, statement, ""):
            await self._runner.execute(statement, context)

    def _authorize(self, request: web.Request, user: str | None, statement: ast.Statement, database: str) -> None:
        """Log a statement, and raise Forbidden unless the user may run it."""
        if self._node.config.data.query_log_enabled:
            remote, sent_id = request.remote or "-", header_text(request_id(request))
            log_statement(to_text(statement), database, user, remote, sent_id)
        self._auth.authorize(user, statement, database)


async def reject_unsupported(request: web.Request) -> web.StreamResponse:
    """Reject requests for unsupported InfluxDB 2.x and 3 endpoints, such as sessions and tasks."""
    raise NotFound(
        f"{request.method} {request.path} is not supported. Query with InfluxQL at /query or with SQL at /sql, "
        "write to /api/v2/write or /api/v3/write_lp, and manage buckets at /api/v2/buckets. "
        f"If authentication is enabled, {LOGIN_HINT}"
    )


async def _decode_body(request: web.Request, kind: type[_Body], example: str) -> _Body:
    """Decode the JSON request body as ``kind``. Raises RequestError."""
    body = await read_body(request, _MAX_BODY_BYTES)
    try:
        return decode_json(body, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise RequestError(f"cannot parse request body: {error}; send {example}") from error


def _number(params: Mapping[str, str], name: str, default: int) -> int:
    text = params.get(name, "")
    if text and not (text.isascii() and text.isdigit() and len(text) < 10):
        raise RequestError(f'{name} must be a number, not "{text}"')
    return int(text) if text else default
