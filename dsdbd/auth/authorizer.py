"""Authenticates clients, and checks their privileges as InfluxDB 1.x does."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.auth.credentials import LOGIN_HINT, BearerToken
from dsdbd.auth.password_cache import PasswordCache
from dsdbd.coordinator.statements.users import is_administrator, login_required
from dsdbd.errors import Forbidden, Unauthenticated
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.privileges import required_privileges
from dsdbd.meta.state import Privilege, lookups
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from dsdbd.auth.credentials import Credentials, UserPassword
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState, User

_NO_USER = "user not found"
_PRIVILEGES = {
    ast.Privilege.READ: Privilege.READ,
    ast.Privilege.WRITE: Privilege.WRITE,
    ast.Privilege.ALL: Privilege.ALL,
    ast.Privilege.NONE: Privilege.NONE,
}


class Authorizer:
    """Checks credentials and privileges against the cluster's users. Allows everything if authentication is off."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._passwords = PasswordCache(lambda *result: node.siblings.tell("login", *result))
        node.siblings.serve("login", self._passwords.record)
        self._has_admin = lookups.has_admin(node.metadata.state)
        node.metadata.on_change(self._update)

    def _update(self, state: MetaState) -> None:
        self._has_admin = lookups.has_admin(state)

    @property
    def enabled(self) -> bool:
        """Whether clients must log in."""
        return login_required(self._node)

    @property
    def has_admin(self) -> bool:
        """Whether an administrator exists. No client can log in until one has been created."""
        return self._has_admin

    async def log_in(self, credentials: UserPassword, address: str) -> str:
        """Verify a password sent from ``address``, and return the user name. Raises Unauthenticated or Unavailable."""
        await self.account(credentials, address)
        return credentials.name

    async def account(self, credentials: UserPassword, address: str) -> User:
        """Do what ``log_in`` does, and return the account that was verified. It may have been replaced since."""
        return await self._node.metadata.decide(lambda: self._verify(credentials, address))

    async def log_in_with_token(self, token: BearerToken) -> str:
        """Return the user that a bearer token identifies. Raises Unauthenticated or Unavailable."""
        if (name := self._name_in(token)) not in self._node.metadata.state.users:
            await self._node.metadata.confirm(_NO_USER)
            if name not in self._node.metadata.state.users:
                raise Unauthenticated(_NO_USER)
        return name

    async def confirm_admin(self) -> None:
        """If logins are required but no administrator is known, make sure that none exists. Raises Unavailable."""
        if self.enabled and not self._has_admin:
            await self._node.metadata.confirm("no administrator exists")
            self._update(self._node.metadata.state)

    async def confirm_read(self, user: str | None, database: str) -> None:
        """If ``may_read`` is false, make sure that it is not because of outdated metadata. Raises Unavailable."""
        if not self.may_read(user, database):
            await self._node.metadata.confirm(f'permission denied for database "{database}"')

    async def _verify(self, credentials: UserPassword, address: str) -> User:
        user = self._node.metadata.state.users.get(credentials.name)
        if not await self._passwords.check(credentials, None if user is None else user.hash, address) or user is None:
            raise Unauthenticated("authorization failed")
        return user

    def known_user(self, credentials: Credentials | None) -> str | None:
        """Return the user if the credentials can be verified without hashing a password.

        Otherwise return None; the caller must then call ``log_in`` or ``log_in_with_token``.
        """
        if credentials is None or not self._has_admin:
            return None
        if isinstance(credentials, BearerToken):
            try:
                name = self._name_in(credentials)
            except Unauthenticated:
                return None
            return name if name in self._node.metadata.state.users else None
        user = self._node.metadata.state.users.get(credentials.name)
        return credentials.name if user is not None and self._passwords.known(credentials, user.hash) else None

    def _name_in(self, token: BearerToken) -> str:
        """Return the user name in a bearer token. Raises Unauthenticated if the token is invalid."""
        secret = self._node.config.http.shared_secret
        if not secret:
            raise Unauthenticated(f"bearer auth disabled because [http] shared-secret is not set: {LOGIN_HINT}")
        # Imported lazily, because few clusters use bearer tokens.
        from dsdbd.auth.jwt_tokens import user_of_token

        return user_of_token(token.text, secret, self._node.clock.now_ns() / 1e9)

    def is_administrator(self, user: str | None) -> bool:
        """Return True if ``user`` is an administrator or authentication is disabled."""
        return not self.enabled or is_administrator(self._node.metadata.state, user or "")

    def may_write(self, user: str, database: str) -> bool:
        """Return True if ``user`` may write to ``database``."""
        return lookups.has_privilege(self._node.metadata.state, user, database, Privilege.WRITE)

    def may_read(self, user: str | None, database: str) -> bool:
        """Return True if ``user`` may read from ``database`` or authentication is disabled."""
        if not self.enabled:
            return True
        return user is not None and lookups.has_privilege(self._node.metadata.state, user, database, Privilege.READ)

    def authorize(self, user: str | None, statement: ast.Statement, database: str) -> None:
        """Raise Forbidden unless ``user`` may run the statement with ``database`` as the default database."""
        reason = why_forbidden(self._node.metadata.state, user, statement, database) if self.enabled else ""
        if reason:
            raise Forbidden(f"error authorizing query: {reason}")

    async def authorize_write(self, user: str | None, database: str) -> None:
        """Raise Forbidden unless ``user`` may write to ``database``, or Unavailable if that cannot be decided."""
        if self.enabled:
            await self._node.metadata.decide(lambda: self._check_write(user, database))

    async def _check_write(self, user: str | None, database: str) -> None:
        if user is None:
            raise Forbidden(f'user is required to write to database "{database}"')
        if not self.may_write(user, database):
            raise Forbidden(f'"{user}" user is not authorized to write to database "{database}"')


def why_forbidden(state: MetaState, user: str | None, statement: ast.Statement, database: str) -> str:
    """Return the reason that ``user`` is denied permission to run a statement, or "" if it is allowed.

    ``user`` is None if no administrator exists yet.
    """
    if user is None:
        first = isinstance(statement, ast.CreateUser) and statement.admin
        return "" if first else "create admin user first or disable authentication"
    if is_administrator(state, user) or _concerns_user(statement, user):
        return ""
    for demand in required_privileges(statement):
        where = demand.database or database
        if demand.admin:
            needs = "requires admin privilege"
        elif lookups.has_privilege(state, user, where, _PRIVILEGES[demand.privilege]):
            continue
        else:
            needs = f"requires {demand.privilege.value} on {where}"
        return f"{user} not authorized to execute statement '{redact(to_text(statement))}', {needs}"
    return ""


def _concerns_user(statement: ast.Statement, user: str) -> bool:
    """Return True if the statement only sets the user's own password or shows the user's own grants."""
    match statement:
        case ast.SetPassword(name) | ast_show.ShowGrants(name):
            return name == user
    return False
