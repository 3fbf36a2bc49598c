"""Authenticates the clients of HTTP requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from aiohttp import web

from dsdbd.auth.authorizer import Authorizer
from dsdbd.auth.credentials import credentials_of
from dsdbd.errors import DSDBError, Forbidden
from dsdbd.http.server.responses import USER_NAME

if TYPE_CHECKING:
    from collections.abc import Mapping

IS_PRIVATE = web.AppKey("is_private", bool)
"""Marks an aiohttp application that only this node's own processes can reach.

Its clients are treated as administrators.
"""


class RequestAuthorizer(Authorizer):
    """An authorizer that reads the credentials from an HTTP request."""

    async def user_of(self, request: web.Request, form: Mapping[str, str]) -> str | None:
        """Return the authenticated user, or None if authentication is disabled or no administrator exists yet.

        Raises Unauthenticated with InfluxDB 1.x's error messages, or Unavailable if a newer user could exist.
        """
        await self.confirm_admin()
        if not self.enabled or not self.has_admin:
            return None
        params = {key: form.get(key) or request.query.get(key, "") for key in ("u", "p")}
        credentials = credentials_of(params, request.headers.get("Authorization", ""))
        if claimed := self.logins.name_for_log(credentials):
            request[USER_NAME] = claimed
        name = request[USER_NAME] = (await self.logins.account(credentials, request.remote or "")).name
        return name

    async def require_admin(self, request: web.Request) -> None:
        """Raise Unauthenticated or Forbidden unless the request is from an administrator."""
        if request.app.get(IS_PRIVATE):
            return
        user = await self.user_of(request, {})
        if not self.is_administrator(user):
            raise Forbidden("this request requires admin privilege")

    async def is_admin(self, request: web.Request) -> bool:
        """Return True if the request is from an administrator or authentication is disabled."""
        try:
            await self.require_admin(request)
        except DSDBError:
            return False
        return True
