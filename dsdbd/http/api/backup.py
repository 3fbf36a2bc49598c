"""The endpoints of ``dsdb backup`` and ``dsdb restore``."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING
from weakref import WeakKeyDictionary

import msgspec
from aiohttp import web

from dsdbd import limits
from dsdbd.cluster.load.byte_budget import ByteBudget
from dsdbd.coordinator.backup.manifest import Scope, describe
from dsdbd.coordinator.backup.restore import Restore
from dsdbd.coordinator.backup.restore_plan import Preparation
from dsdbd.coordinator.backup.snapshot import BackupSource
from dsdbd.coordinator.backup.unchanged import UnchangedShards
from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.writes.consistency import parse_consistency
from dsdbd.decoding import decode_json
from dsdbd.errors import RequestError
from dsdbd.http.auth.request_authorizer import IS_PRIVATE
from dsdbd.http.server.audit_log import log_operation
from dsdbd.http.server.order_events import record_order
from dsdbd.http.server.request_body import read_body
from dsdbd.http.server.responses import json_response
from dsdbd.http.server.streaming import stream_body
from dsdbd.meta.state import RewriteKind
from dsdbd.meta.state.rewrites import rewrites_since
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.system.memory.memory_budget import Share
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.coordinator.services import Services
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.meta.state import MetaState

_MAX_DIGITS = 18
_MAX_FINGERPRINTS_BYTES = 1 << 20


class BackupRoutes:
    """The backup and restore endpoints, which require an administrator if authentication is enabled."""

    def __init__(self, services: Services, auth: RequestAuthorizer) -> None:
        self._node = services.node
        self._detector = services.detector
        self._auth = auth
        self._source = BackupSource(services.node, services.storage, services.repair.verdict)
        self._unchanged = UnchangedShards(services.node, services.storage, services.repair.verdict)
        self._restore = Restore(services.node, services.storage, services.writer, self._source)
        self._bodies = ByteBudget(limits.MAX_RESTORE_BYTES_HELD, "points that are being restored")
        self._bodies.fit_into(services.node.memory, Share.REQUESTS)
        self._listed: WeakKeyDictionary[object, int | None] = WeakKeyDictionary()
        """The metadata index at which each connection last listed the shards, or None if it accepts stale data."""
        self._counters = {"completed": 0, "lastCompleted": 0}
        self._node.statistics.register("backup", self._counters)
        self._node.metadata.on_change(self._record_scheduled_backup)

    def routes(self) -> list[web.RouteDef]:
        """Return the backup and restore routes."""
        shard = "/cluster/backup/shards/{shard_id:[0-9]{1,18}}"
        return [
            web.get("/cluster/backup", self._contents, allow_head=False),
            web.post("/cluster/backup", self._completed),
            web.post("/cluster/backup/unchanged", self._find_unchanged),
            web.post("/cluster/backup/failed", self._failed),
            web.post(shard, self._open),
            web.get(shard + "/files/{index:[0-9]{1,9}}", self._file, allow_head=False),
            web.delete(shard, self._close),
            web.post("/cluster/restore", self._prepare),
            web.post("/cluster/restore/ended", self._restore_ended),
            web.post("/cluster/restore/points", self._points),
            web.post("/cluster/restore/compare", self._compare),
            web.get("/cluster/restore/digests", self._digests, allow_head=False),
        ]

    # --- backup

    async def _contents(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        query = request.query
        if query.get("stale") != "true":
            await self._node.metadata.barrier(self._node.config.cluster.write_timeout_s)
        scope = Scope(query.get("database", ""), query.get("retention", ""), _number(request, "shard"))
        log_operation(request, "backup manifest", database=query.get("database", ""))
        now_ns, state = self._node.clock.now_ns(), self._node.metadata.state
        self._listed[request.transport or request.task] = None if query.get("stale") == "true" else state.index
        return json_response(await asyncio.to_thread(describe, state, scope, VERSION, now_ns))

    async def _find_unchanged(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        with self._bodies.held() as hold:
            try:
                fingerprints = decode_json(await read_body(request, _MAX_FINGERPRINTS_BYTES, hold), dict[int, str])
            except (msgspec.MsgspecError, UnicodeDecodeError) as error:
                raise RequestError(f"the body must map shard IDs to fingerprints: {error}") from error
        return json_response(await self._unchanged.among(fingerprints))

    async def _open(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        shard_id = int(request.match_info["shard_id"])
        index = self._listed.get(request.transport or request.task, self._node.metadata.state.index)
        opened = await self._source.open_shard(shard_id, _number(request, "prefer"), _number(request, "suspect"))
        # Clients before 0.4.0 do not check for schema changes or corrupt files themselves.
        is_unchecked = request.query.get("checked") != "true"
        if is_unchecked and index is not None and (opened.has_gaps or self._is_altered_since(shard_id, index)):
            await self._source.close_shard(opened.owner, opened.token)
            reason = (
                "it lacks the points of a corrupt file; see `dsdb status`"
                if opened.has_gaps
                else "ALTER MEASUREMENT ran during the backup; repeat the backup when it has finished, or upgrade dsdb"
            )
            raise RequestError(f"shard {shard_id} cannot be backed up, because {reason}")
        return json_response(opened)

    def _is_altered_since(self, shard_id: int, index: int) -> bool:
        if (place := self._node.shards.get(shard_id)) is None:
            return False
        found = rewrites_since(self._node.metadata.state, index, place.database.name, "", (MIN_TIME_NS, MAX_TIME_NS))
        return any(one.kind is RewriteKind.SCHEMA_CHANGE for one in found)

    async def _file(self, request: web.Request) -> web.StreamResponse:
        """Stream one of a shard's files from ``offset`` to a backup client, followed by the file's digest.

        The connection is aborted if the shard's owner fails.
        """
        await self._auth.require_admin(request)
        index, offset = int(request.match_info["index"]), _number(request, "offset")
        response = web.StreamResponse()
        response.content_type = "application/octet-stream"
        async with self._source.file(_number(request, "owner"), _token(request), index, offset) as pieces:
            return await stream_body(request, response, pieces)

    async def _close(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        await self._source.close_shard(_number(request, "owner"), _token(request))
        return web.Response(status=204)

    async def _completed(self, request: web.Request) -> web.StreamResponse:
        """Record that ``dsdb backup`` has written and verified a complete backup."""
        await self._auth.require_admin(request)
        self._counters["completed"] += 1
        self._counters["lastCompleted"] = self._node.clock.now_ns() // 10**9
        return self._record_outcome(request, "backup", "")

    async def _failed(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        return self._record_outcome(request, "backup", request.query.get("problem") or "no reason was given")

    def _record_outcome(self, request: web.Request, operation: str, problem: str) -> web.Response:
        """Record the end of a manual backup or restore as an event. The scheduler reports its own backups."""
        if not request.app.get(IS_PRIVATE):
            database, location = request.query.get("database", ""), request.query.get("location", "")
            place = f" {'to' if operation == 'backup' else 'from'} {location}" if location else ""
            kind, outcome = (f"{operation}_failure", f"failed: {problem}") if problem else (operation, "completed.")
            record_order(self._node, request, kind, f"A {operation}{place} {outcome}", database=database)
        return web.Response(status=204)

    def _record_scheduled_backup(self, state: MetaState) -> None:
        """Update this node's last-backup statistic from the metadata, which records scheduled backups.

        Every node therefore reports a scheduled backup, even after a restart.
        """
        if state.backup is not None:
            last_s = state.backup.good_ns // 10**9
            self._counters["lastCompleted"] = max(self._counters["lastCompleted"], last_s)

    # --- restore

    async def _prepare(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        with self._bodies.held() as hold:
            body = await read_body(request, limits.MAX_RESTORE_METADATA_BYTES, hold)
            try:
                wanted = await asyncio.to_thread(decode_json, body, Preparation)
            except (msgspec.MsgspecError, UnicodeDecodeError) as error:
                raise RequestError(f"invalid backup metadata: {error}") from error
            for database in wanted.databases:
                log_operation(request, "restore", database=wanted.new_database or database.name, name=database.name)
            for user in wanted.users:
                log_operation(request, "restore user", name=user.name)
            for token in wanted.access.tokens if wanted.access else ():
                log_operation(request, "restore token", name=token.name)
            prepared = await self._restore.prepare(wanted)
        await propagate_metadata(self._node, self._detector)  # A load balancer may send the rows to another node.
        names = [wanted.new_database or one.name for one in wanted.databases]
        message = f"A restore into {', '.join(names) or 'the cluster'} began."
        record_order(self._node, request, "restore_start", message, database=names[0] if len(names) == 1 else "")
        return json_response(prepared)

    async def _restore_ended(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        return self._record_outcome(request, "restore", request.query.get("problem", ""))

    async def _points(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        consistency = parse_consistency(request.query.get("consistency", "quorum"))
        database, policy = _database_and_policy(request)
        with self._bodies.held() as hold:
            body = await read_body(request, limits.MAX_RESTORE_BODY_BYTES, hold)
            dropped = await self._restore.store(
                database, policy, body, consistency, request.query.get("downsampled", "")
            )
        return json_response({"dropped": [{"reason": one.reason, "count": one.count} for one in dropped]})

    async def _compare(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        database, policy = _database_and_policy(request)
        with self._bodies.held() as hold:
            body = await read_body(request, limits.MAX_RESTORE_BODY_BYTES, hold)
            return json_response(await self._restore.compare(database, policy, body))

    async def _digests(self, request: web.Request) -> web.StreamResponse:
        await self._auth.require_admin(request)
        return json_response({"digests": await self._restore.digests(*_database_and_policy(request))})


def _number(request: web.Request, name: str) -> int:
    text = request.query.get(name, "0")
    if not (text.isascii() and text.isdecimal()) or len(text) > _MAX_DIGITS:
        raise RequestError(f"{name} must be a number")
    return int(text)


def _token(request: web.Request) -> str:
    token = request.query.get("token", "")
    if token and (len(token) > 64 or not token.isascii() or not token.isalnum()):
        raise RequestError("invalid backup token: this cluster did not issue it")
    return token


def _database_and_policy(request: web.Request) -> tuple[str, str]:
    database, policy = request.query.get("database", ""), request.query.get("retention", "")
    if not database or not policy:
        raise RequestError('parameters "database" and "retention" are required')
    return database, policy
