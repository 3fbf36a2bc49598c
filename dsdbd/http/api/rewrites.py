"""Serves ``/rewrites``, which tells a client whether data was rewritten or dropped while the client was copying it."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.errors import DSDBError, Forbidden, RequestError
from dsdbd.meta.state import buckets, lookups
from dsdbd.meta.state.rewrites import describe, ended_since, rewrites_since
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.http.auth.request_authorizer import RequestAuthorizer
    from dsdbd.meta.metadata import Metadata
    from dsdbd.meta.state import Rewrite

_BARRIER_TIMEOUT_S = 2.0
_CLI_AGENT = "dsdb/"
"""The user agent of ``dsdb``, whose exports and imports select rows by time and so do not depend on the shards."""


class RewritesHandler:
    """Returns a marker for the present, and the rewrites that are running or followed the marker ``since``."""

    def __init__(self, metadata: Metadata, auth: RequestAuthorizer, catch_up: MetadataCatchUp) -> None:
        self._metadata = metadata
        self._auth = auth
        self._catch_up = catch_up

    async def __call__(self, request: web.Request) -> web.StreamResponse:
        """Respond with the rewrites in the requested part of the databases that the user may read."""
        await self._catch_up.catch_up()
        user = await self._auth.user_of(request, {})
        database, policy, measurement = (request.query.get(name, "") for name in ("db", "rp", "measurement"))
        database, policy = buckets.mapped(self._metadata.state, database, policy) if policy else (database, "")
        if database and not self._auth.may_read_part(user, database):
            raise Forbidden(
                f'permission denied for database "{database}": it was dropped, or the user does not have the READ '
                "privilege"
            )
        # The client may have read from other nodes. Without a leader, no rewrite can start.
        if self._metadata.has_leader():
            with contextlib.suppress(DSDBError):
                await self._metadata.barrier(_BARRIER_TIMEOUT_S)
        state = self._metadata.state
        if policy and (owner := state.databases.get(database)) and (named := lookups.resolve_policy(owner, policy)):
            policy = named.name
        times = _integer(request, "start", MIN_TIME_NS), _integer(request, "end", MAX_TIME_NS + 1) - 1
        since = _integer(request, "since", state.index)
        found = [
            {"kind": one.kind.value, "message": describe(one)}
            for one in rewrites_since(state, since, database, policy, times)
            if (not one.database or self._may_see(user, one))
            # SQL accepts the name of a measurement in any case.
            and (not measurement or not one.measurements or measurement.lower() in map(str.lower, one.measurements))
        ]
        if not request.headers.get("User-Agent", "").startswith(_CLI_AGENT):
            found += [
                {"kind": "shards", "message": f'balancing replaced shards of retention policy "{name}" of "{place}"'}
                for place, name in ended_since(state, since, database, policy, times)
                if self._auth.may_read(user, place, name)
            ]
        marker = str(state.index) if state.feature_level >= 4 else ""
        return web.json_response({"marker": marker, "rewrites": found}, headers={"Cache-Control": "no-store"})

    def _may_see(self, user: str | None, rewrite: Rewrite) -> bool:
        if rewrite.policy:
            return self._auth.may_read(user, rewrite.database, rewrite.policy)
        return self._auth.may_read_part(user, rewrite.database)


def _integer(request: web.Request, name: str, default: int) -> int:
    try:
        return int(request.query.get(name) or default)
    except ValueError:
        raise RequestError(f'invalid {name} "{request.query[name]}" (use an integer)') from None
