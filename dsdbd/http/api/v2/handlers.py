"""``/api/v2/buckets``, ``/api/v2/orgs`` and ``/api/v2/delete``: what clients of InfluxDB 2.x do besides writing.

Each request is a statement of InfluxQL, with its privileges, its line in the log and its effect on the cluster.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

import msgspec
from aiohttp import web

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.statements import StatementContext
from dsdbd.decoding import decode_json
from dsdbd.errors import NotFound, RequestError
from dsdbd.http.api.influxql.query_tracking import audit_statement, log_statement
from dsdbd.http.api.influxql.statement_runner import StatementRunner
from dsdbd.http.api.v2.bucket import ORGANIZATION_ID, Bucket, BucketOrder, bucket_of, change, creation
from dsdbd.http.api.v2.bucket_name import split_bucket
from dsdbd.http.api.v2.delete_predicate import DeleteOrder, deletion
from dsdbd.http.auth.credentials import LOGIN_HINT
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import header_text, json_response, no_content, request_id
from dsdbd.influxql import ast, ast_show, to_text
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.authorizer import Authorizer

_Order = TypeVar("_Order")
_MAX_BODY_BYTES = 64 << 10
_PAGE = 100
"""Buckets of an answer where the client names no limit, as in InfluxDB 1.12."""


class V2Routes:
    """Serves the routes on any node."""

    def __init__(self, services: Services, auth: Authorizer, catch_up: MetadataCatchUp) -> None:
        self._services = services
        self._node = services.node
        self._runner = StatementRunner(services, catch_up)
        self._auth = auth
        self._catch_up = catch_up

    def routes(self) -> list[web.RouteDef]:
        """Their routes; the id of a bucket has a slash, which most clients encode."""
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
        """The organization that the client asks for: whatever its name, it is there."""
        await self._user(request)
        asked = request.query
        found = {"id": asked.get("orgID") or ORGANIZATION_ID, "name": asked.get("org") or "default"}
        return json_response({"orgs": [found]})

    # --- buckets

    async def _list(self, request: web.Request) -> web.StreamResponse:
        """The buckets that the user may read, by database and policy; with ``name`` or ``id`` one or none."""
        user = await self._user(request)
        asked = request.query
        wanted = asked.get("id") or asked.get("name")
        if wanted is not None:
            try:
                found = [self._bucket(user, wanted)]
            except NotFound:
                # Clients make the bucket when the list is empty, and stop at a 404.
                found = []
            return json_response({"links": {"self": request.path_qs}, "buckets": found})
        databases = self._node.metadata.state.databases
        buckets = [
            bucket_of(name, databases[name].policies[policy])
            for name in sorted(databases)
            if self._auth.may_read(user, name)
            for policy in sorted(databases[name].policies)
        ]
        after = asked.get("after", "")
        first = next((at + 1 for at, bucket in enumerate(buckets) if bucket.id == after), _number(asked, "offset", 0))
        end = first + (_number(asked, "limit", _PAGE) or len(buckets))
        links = {"self": request.path_qs}
        if end < len(buckets):
            links["next"] = str(request.rel_url.update_query(after=buckets[end - 1].id))
        return json_response({"links": links, "buckets": buckets[first:end]})

    async def _show(self, request: web.Request) -> web.StreamResponse:
        return json_response(self._bucket(await self._user(request), request.match_info["bucket"]))

    def _bucket(self, user: str | None, name: str) -> Bucket:
        """The bucket of that name. Raises Forbidden, and NotFound."""
        database, policy = split_bucket(name)
        self._auth.authorize(user, ast_show.ShowRetentionPolicies(database), database)
        return bucket_of(database, lookups.policy(self._node.metadata.state, database, policy), name)

    async def _create(self, request: web.Request) -> web.StreamResponse:
        """Make a database with a policy, or a policy of a database that exists."""
        user = await self._user(request)
        order = await _order(request, BucketOrder, '{"name": "database/policy"}')
        database, policy = split_bucket(order.name)
        existing = self._node.metadata.state.databases.get(database)
        await self._run(request, user, creation(order, database, policy, existing))
        made = lookups.policy(self._node.metadata.state, database, policy)
        return json_response(bucket_of(database, made, order.name), status=201)

    async def _change(self, request: web.Request) -> web.StreamResponse:
        """Change how long a bucket keeps its points."""
        user = await self._user(request)
        name = request.match_info["bucket"]
        bucket = self._bucket(user, name)
        order = await _order(request, BucketOrder, '{"retentionRules": [{"type": "expire", "everySeconds": 86400}]}')
        database, _ = split_bucket(name)
        if order.name and order.name not in (bucket.id, name, database):
            raise RequestError(f'buckets - "{name}" cannot become "{order.name}": a bucket keeps its name')
        if order.retention_rules is not None:
            await self._run(request, user, change(order, database, bucket.rp))
        return json_response(self._bucket(user, name))

    async def _drop(self, request: web.Request) -> web.StreamResponse:
        """Drop the policy with its points; UNDROP brings it back."""
        user = await self._user(request)
        name = request.match_info["bucket"]
        database, _ = split_bucket(name)
        await self._run(request, user, ast.DropRetentionPolicy(self._bucket(user, name).rp, database))
        return no_content(request)

    # --- points

    async def _delete(self, request: web.Request) -> web.StreamResponse:
        """Delete points of one bucket."""
        user = await self._user(request)
        database, policy = split_bucket(request.query.get("bucket", ""))
        statement = deletion(await _order(request, DeleteOrder, '{"start": "2026-01-01T00:00:00Z", "stop": "…"}'))
        self._authorize(request, user, statement, database)
        audit_statement(request, statement, database)
        now_ns = self._node.clock.now_ns()
        await self._services.deleter.delete(database, statement, now_ns, policy=policy)
        return no_content(request)

    # --- statements

    async def _run(self, request: web.Request, user: str | None, statement: ast.Statement) -> None:
        """Run a statement as ``/query`` does."""
        self._authorize(request, user, statement, "")
        now_ns = self._node.clock.now_ns()
        context = StatementContext(self._services, "", "", now_ns, Cancellation(), user)
        audit_statement(request, statement, "")
        await self._runner.execute(statement, context)

    def _authorize(self, request: web.Request, user: str | None, statement: ast.Statement, database: str) -> None:
        """Log a statement; raises Forbidden unless the user may run it."""
        if self._node.config.data.query_log_enabled:
            remote, sent_id = request.remote or "-", header_text(request_id(request))
            log_statement(to_text(statement), database, user, remote, sent_id)
        self._auth.authorize(user, statement, database)


async def refuse_unknown(request: web.Request) -> web.StreamResponse:
    """Answer what else clients of InfluxDB 2.x and 3 ask for, such as sessions, tasks and SQL."""
    raise NotFound(
        f"{request.method} {request.path} is not known here: {LOGIN_HINT}, write to /api/v2/write or /api/v3/write_lp, "
        "manage /api/v2/buckets, and query with InfluxQL at /query"
    )


async def _order(request: web.Request, kind: type[_Order], example: str) -> _Order:
    """The body of a request. Raises RequestError."""
    body = await read_body(request, _MAX_BODY_BYTES)
    try:
        return decode_json(body, kind)
    except (msgspec.MsgspecError, UnicodeDecodeError) as error:
        raise RequestError(f"cannot parse request body: {error}; send {example}") from error


def _number(asked: Mapping[str, str], name: str, default: int) -> int:
    text = asked.get(name, "")
    if text and not (text.isascii() and text.isdigit() and len(text) < 10):
        raise RequestError(f'{name} must be a number, not "{text}"')
    return int(text) if text else default
