"""The InfluxDB 2.x endpoints other than writes: ``/api/v2/buckets``, ``/api/v2/orgs`` and ``/api/v2/delete``.

Each request is translated into an InfluxQL statement, and is authorized, logged and executed like that statement.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

import msgspec
from aiohttp import web

from dsdbd.auth.credentials import LOGIN_HINT
from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.statements import StatementContext, ddl
from dsdbd.coordinator.writes.consistency import delete_level
from dsdbd.decoding import decode_json
from dsdbd.errors import Forbidden, MetaRejected, NotFound, RequestError
from dsdbd.http.api.bucket_name import is_in_other_organization, selected_bucket, split_bucket
from dsdbd.http.api.influxql.statement_audit import audited
from dsdbd.http.api.influxql.statement_runner import StatementRunner
from dsdbd.http.api.v2.bucket import (
    ORGANIZATION_ID,
    Bucket,
    BucketRequest,
    bucket_of,
    change,
    creation,
    held_in_organization,
    organizations,
)
from dsdbd.http.api.v2.delete_predicate import delete_request, deletion
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import header_text, json_response, no_content, request_id
from dsdbd.influxql import ast, ast_show, to_text
from dsdbd.meta import commands
from dsdbd.meta.state import AUTOGEN, Privilege, buckets, lookups, meta_state, tokens
from dsdbd.query_tracking.registration import log_statement

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer

_Body = TypeVar("_Body")
_MAX_BODY_BYTES = 64 << 10
_CREATE_ATTEMPTS = 5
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
            web.get("/api/v2/orgs/{id}", self._organization),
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
        """Return the imported organizations, or a placeholder with whatever name and ID the client requested."""
        user = await self._user(request)
        known = organizations(self._node.metadata.state, user)
        name, wanted = request.query.get("org", ""), request.query.get("orgID", "")
        if name and not wanted:
            by_name = {value: key for key, value in known.items()}
            wanted = by_name.get(name) or by_name.get("") or (name if name in known else ORGANIZATION_ID)
        found = {wanted: name or known.get(wanted, "")} if wanted else known or {ORGANIZATION_ID: ""}
        return json_response({"orgs": [{"id": key, "name": value or "default"} for key, value in found.items()]})

    async def _organization(self, request: web.Request) -> web.StreamResponse:
        user = await self._user(request)
        known, wanted = organizations(self._node.metadata.state, user), request.match_info["id"]
        return json_response({"id": wanted, "name": known.get(wanted) or "default"})

    # --- buckets

    async def _list(self, request: web.Request) -> web.StreamResponse:
        """List the buckets that the user may read, or only the bucket that matches ``name`` or ``id``."""
        user = await self._user(request)
        params = request.query
        wanted = params.get("id") or params.get("name")
        if wanted is not None:
            try:
                database, bucket = self._bucket(user, wanted, is_name=not params.get("id"))
                found = (
                    []
                    if is_in_other_organization(self._node.metadata.state, (database, bucket.rp), params)
                    else [bucket]
                )
            except NotFound:
                # Clients create the bucket if the list is empty, but fail on a 404.
                found = []
            return json_response({"links": {"self": request.path_qs}, "buckets": found})
        state = self._node.metadata.state
        databases = state.databases
        listed = [
            bucket_of(name, databases[name].policies[policy])
            for name in sorted(databases)
            for policy in sorted(databases[name].policies)
            if self._auth.may_read(user, name, policy) and not is_in_other_organization(state, (name, policy), params)
        ]
        after = params.get("after", "")
        first = next((at + 1 for at, bucket in enumerate(listed) if bucket.id == after), _number(params, "offset", 0))
        end = first + (_number(params, "limit", _DEFAULT_PAGE_SIZE) or len(listed))
        links = {"self": request.path_qs}
        if end < len(listed):
            links["next"] = str(request.rel_url.update_query(after=listed[end - 1].id))
        return json_response({"links": links, "buckets": listed[first:end]})

    async def _show(self, request: web.Request) -> web.StreamResponse:
        return json_response(self._bucket(await self._user(request), request.match_info["bucket"])[1])

    def _bucket(self, user: str | None, name: str, *, is_name: bool = False) -> tuple[str, Bucket]:
        """Return the database and the bucket with this name or ID. Raises Forbidden or NotFound."""
        state = self._node.metadata.state
        database, policy = buckets.find_bucket(state, name) or split_bucket(name)
        if tokens.token_of(state, user) is None:
            self._auth.authorize(user, ast_show.ShowRetentionPolicies(database), database)
        elif not self._auth.may_read(user, database, policy):
            raise NotFound(f'bucket "{name}" not found, or {user} may not read it')
        found = lookups.policy(state, database, policy)
        own = bucket_of(database, found)
        if is_name and found.bucket and not policy:  # A client would take another bucket for the one that it misses.
            raise NotFound(f'bucket "{name}" not found')
        return database, own if name == own.id and not is_name else bucket_of(database, found, name)

    async def _create(self, request: web.Request) -> web.StreamResponse:
        """Create a bucket, as a new database or as a new retention policy in an existing database."""
        user = await self._user(request)
        order = await _decode_body(request, BucketRequest, '{"name": "database/policy"}')
        for retries in reversed(range(_CREATE_ATTEMPTS)):
            state = self._node.metadata.state
            statement = creation(order, state)
            if isinstance(statement, ast.CreateDatabase):
                place = statement.name, (statement.policy and statement.policy.name) or AUTOGEN
            else:
                place = statement.database, statement.name
            try:
                if state.feature_level < tokens.LEVEL:
                    await self._run(request, user, statement)
                else:
                    await self._create_named(request, user, statement, order, place)
                break
            except MetaRejected:
                # A concurrent request may have created the database, or taken the name of the retention policy.
                if not retries or creation(order, self._node.metadata.state) == statement:
                    raise
        made = lookups.policy(self._node.metadata.state, *place)
        return json_response(bucket_of(place[0], made, order.name), status=201)

    async def _create_named(
        self,
        request: web.Request,
        user: str | None,
        statement: ast.Statement,
        order: BucketRequest,
        place: buckets.Place,
    ) -> None:
        """Create a retention policy together with its bucket name, so that a token of its organization can use it."""
        state, org_id = self._node.metadata.state, order.org_id or ""
        if org_id == ORGANIZATION_ID or not buckets.ID.fullmatch(org_id):
            org_id = ""
        # As in InfluxDB, names that start with an underscore are reserved.
        is_allowed = held_in_organization(state, user, org_id) & Privilege.WRITE and not order.name.startswith("_")
        if not is_allowed and tokens.token_of(state, user) is not None:
            raise Forbidden(
                f"{user} cannot create this bucket: that requires WRITE on the organization in orgID, and a name "
                "that does not start with an underscore"
            )
        self._authorize(request, user, statement, "", is_allowed=bool(is_allowed))
        named = meta_state.Bucket(order.name, "", org_id, organizations(state, None).get(org_id, ""))
        async with audited(self._services, request, statement, ""):
            created = await ddl.command_of(statement, self._context(user))
            assert isinstance(created, commands.CreateDatabase | commands.CreateRetentionPolicy)
            command = commands.CreateBucket(
                created, commands.SetBucket(*place, named), self._auth.is_administrator(user)
            )
            try:
                await self._node.metadata.propose(command)
            except MetaRejected as error:
                if error.refusal == "forbidden":
                    raise Forbidden(error.message) from None
                raise
            await propagate_metadata(self._node, self._services.detector)

    async def _change(self, request: web.Request) -> web.StreamResponse:
        """Change a bucket's retention period."""
        user = await self._user(request)
        name = request.match_info["bucket"]
        database, bucket = self._bucket(user, name)
        order = await _decode_body(
            request, BucketRequest, '{"retentionRules": [{"type": "expire", "everySeconds": 86400}]}'
        )
        state = self._node.metadata.state
        is_same = order.name in ("", bucket.id, name, database, f"{database}/{bucket.rp}")
        if not is_same and buckets.find_bucket(state, order.name) != (database, bucket.rp):
            raise RequestError(f'buckets - cannot rename "{name}" to "{order.name}": renaming buckets is not supported')
        if order.retention_rules is not None:
            await self._run(request, user, change(order, database, bucket.rp), bucket.org_id)
        return json_response(self._bucket(user, name)[1])

    async def _drop(self, request: web.Request) -> web.StreamResponse:
        """Drop a bucket's retention policy and its points. UNDROP can restore them."""
        user = await self._user(request)
        database, bucket = self._bucket(user, request.match_info["bucket"])
        await self._run(request, user, ast.DropRetentionPolicy(bucket.rp, database), bucket.org_id)
        return no_content(request)

    # --- points

    async def _delete(self, request: web.Request) -> web.StreamResponse:
        """Delete points from a bucket."""
        user = await self._user(request)
        database, policy = selected_bucket(self._node.metadata.state, request.query)
        body = await _decode_body(request, dict[str, object], '{"start": "2026-01-01T00:00:00Z", "stop": "…"}')
        statement = deletion(delete_request(body))
        self._authorize(request, user, statement, database, policy)
        now_ns = self._node.clock.now_ns()
        level = delete_level(request.query.get("consistency", ""))
        async with audited(self._services, request, statement, database, policy):
            await self._services.deleter.delete(database, statement, now_ns, policy=policy, level=level)
        return no_content(request)

    # --- statements

    async def _run(self, request: web.Request, user: str | None, statement: ast.Statement, org_id: str = "") -> None:
        """Run a statement as ``/query`` does. A token with all privileges on the organization may also run it."""
        is_allowed = held_in_organization(self._node.metadata.state, user, org_id) is Privilege.ALL
        self._authorize(request, user, statement, "", is_allowed=is_allowed)
        async with audited(self._services, request, statement, ""):
            await self._runner.execute(statement, self._context(user))

    def _context(self, user: str | None) -> StatementContext:
        return StatementContext(self._services, "", "", self._node.clock.now_ns(), Cancellation(), user)

    def _authorize(
        self,
        request: web.Request,
        user: str | None,
        statement: ast.Statement,
        database: str,
        policy: str = "",
        *,
        is_allowed: bool = False,
    ) -> None:
        """Log a statement, and raise Forbidden unless it ``is_allowed`` already or the user may run it."""
        if self._node.config.data.query_log_enabled:
            remote, sent_id = request.remote or "-", header_text(request_id(request))
            log_statement(to_text(statement), database, user, remote, sent_id)
        if not is_allowed:
            self._auth.authorize(user, statement, database, policy)


async def reject_unsupported(request: web.Request) -> web.StreamResponse:
    """Reject requests for unsupported InfluxDB 2.x and 3 endpoints, such as sessions and tasks."""
    raise NotFound(
        f"{request.method} {request.path} is not supported. Query with InfluxQL at /query or with SQL at /sql, "
        "write to /api/v2/write or /api/v3/write_lp, manage buckets at /api/v2/buckets, and manage tokens with "
        f"`dsdb token`. If authentication is enabled, use a token, or {LOGIN_HINT}"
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
