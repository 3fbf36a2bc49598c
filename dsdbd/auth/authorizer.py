"""Checks the privileges of users, as InfluxDB 1.x does, and those of API tokens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.auth.authenticator import Authenticator
from dsdbd.coordinator.statements.places import place_of, place_of_delete, readable_places
from dsdbd.coordinator.statements.users import is_administrator, login_required
from dsdbd.errors import Forbidden
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.format.expressions import to_text
from dsdbd.influxql.privileges import Extent, required_privileges
from dsdbd.meta.state import Privilege, lookups
from dsdbd.meta.state.tokens import token_of
from dsdbd.text.redaction import redact

if TYPE_CHECKING:
    from dsdbd.auth.credentials import Credentials
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.influxql.privileges import RequiredPrivilege
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.buckets import Place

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
        self.logins = Authenticator(node)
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

    async def confirm_admin(self) -> None:
        """If logins are required but no administrator is known, make sure that none exists. Raises Unavailable."""
        if self.enabled and not self._has_admin:
            await self._node.metadata.confirm("no administrator exists")
            self._update(self._node.metadata.state)

    async def confirm_read(self, user: str | None, database: str, policy: str | None = None) -> None:
        """If ``may_read`` is false, make sure that it is not because of outdated metadata. Raises Unavailable."""
        if not self.may_read(user, database, policy):
            await self._node.metadata.confirm(f'permission denied for database "{database}"')

    async def confirm_read_part(self, user: str | None, database: str) -> None:
        """Do what ``confirm_read`` does, but for ``may_read_part``."""
        if not self.may_read_part(user, database):
            await self.confirm_read(user, database)

    def known_user(self, credentials: Credentials | None) -> str | None:
        """Return the user if the credentials can be verified without hashing a password.

        Otherwise return None; the caller must then call ``logins.account``.
        """
        return self.logins.known_user(credentials) if credentials is not None and self._has_admin else None

    def is_administrator(self, user: str | None) -> bool:
        """Return True if ``user`` is an administrator or authentication is disabled."""
        return not self.enabled or is_administrator(self._node.metadata.state, user or "")

    def may_write(self, user: str, database: str, policy: str) -> bool:
        """Return True if ``user`` may write to a retention policy; "" is the default one."""
        return lookups.has_privilege(self._node.metadata.state, user, database, Privilege.WRITE, policy)

    def may_read(self, user: str | None, database: str, policy: str | None = None) -> bool:
        """Return True if ``user`` may read a whole database or one ``policy``, or if authentication is disabled."""
        if not self.enabled:
            return True
        state = self._node.metadata.state
        return user is not None and lookups.has_privilege(state, user, database, Privilege.READ, policy)

    def may_read_part(self, user: str | None, database: str) -> bool:
        """Return True if ``may_read`` holds for a database or for one of its retention policies."""
        return not self.enabled or (
            user is not None and lookups.may_read_part(self._node.metadata.state, user, database)
        )

    def authorize(self, user: str | None, statement: ast.Statement, database: str, policy: str = "") -> None:
        """Raise Forbidden unless ``user`` may run the statement in a request with this database and policy."""
        reason = why_forbidden(self._node.metadata.state, user, statement, database, policy) if self.enabled else ""
        if reason:
            raise Forbidden(f"error authorizing query: {reason}")

    async def authorize_write(self, user: str | None, database: str, policy: str) -> None:
        """Raise Forbidden unless ``user`` may write to a retention policy, or Unavailable if that cannot be decided."""
        if self.enabled:
            await self._node.metadata.decide(lambda: self._check_write(user, database, policy))

    async def _check_write(self, user: str | None, database: str, policy: str) -> None:
        if user is None:
            raise Forbidden(f'user is required to write to database "{database}"')
        if self.may_write(user, database, policy):
            return
        state = self._node.metadata.state
        if token_of(state, user) is not None:
            raise Forbidden(
                f"{user} is not authorized to write, requires WRITE on {_full_name(state, database, policy)}"
            )
        raise Forbidden(f'"{user}" user is not authorized to write to database "{database}"')


def why_forbidden(state: MetaState, user: str | None, statement: ast.Statement, database: str, policy: str = "") -> str:
    """Return the reason that ``user`` is denied permission to run a statement, or "" if it is allowed.

    ``user`` is None if no administrator exists yet.
    """
    if user is None:
        first = isinstance(statement, ast.CreateUser) and statement.admin
        return "" if first else "create admin user first or disable authentication"
    if is_administrator(state, user) or _concerns_user(statement, user):
        return ""
    for demand in required_privileges(statement):
        if demand.admin:
            needs = "requires admin privilege"
        elif (where := _where_missing(state, user, demand, (database, policy))) is not None:
            needs = f"requires {demand.privilege.value} on {where}"
        else:
            continue
        return f"{user} not authorized to execute statement '{redact(to_text(statement))}', {needs}"
    return ""


def _where_missing(state: MetaState, user: str, demand: RequiredPrivilege, request: Place) -> str | None:
    """Return the name of the object on which ``user`` lacks a privilege, or None if the privilege is held."""
    place: tuple[str, str | None] = demand.database or request[0], None
    if demand.extent is Extent.POLICY:
        place = place_of(state, demand.database, demand.policy, request)
    elif demand.extent is Extent.DELETE:
        place = place_of_delete(state, user, request)
    database, policy = place
    if lookups.has_privilege(state, user, database, _PRIVILEGES[demand.privilege], policy):
        return None
    if demand.extent is Extent.ANY_POLICY and readable_places(state, user, database):
        return None
    return database if policy is None or token_of(state, user) is None else _full_name(state, database, policy)


def _full_name(state: MetaState, database: str, policy: str) -> str:
    found = lookups.find_policy(state, database, policy or None)
    return ".".join(filter(None, (database, policy if found is None else found.name)))


def _concerns_user(statement: ast.Statement, user: str) -> bool:
    """Return True if the statement only sets the user's own password or shows the user's own grants."""
    match statement:
        case ast.SetPassword(name) | ast_show.ShowGrants(name):
            return name == user
    return False
