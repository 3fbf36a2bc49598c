"""Authenticates a PostgreSQL client and checks the database that it requests."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.auth.credentials import UserPassword
from dsdbd.errors import NoLeader, Unauthenticated, Unavailable
from dsdbd.pgsql.access import Login
from dsdbd.pgsql.messages import client, server
from dsdbd.pgsql.messages.reader import ProtocolViolation
from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.system.network.own_names import is_loopback_ip

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Mapping

    from dsdbd.auth.authenticator import Account
    from dsdbd.auth.authorizer import Authorizer
    from dsdbd.meta.state import MetaState
    from dsdbd.pgsql.link import ClientLink

_MAINTENANCE_DATABASE = "postgres"
"""The database that clients connect to in order to list the available databases."""
_MAX_DATABASES_IN_HINT = 10


async def log_in(
    link: ClientLink,
    parameters: Mapping[str, str],
    auth: Authorizer,
    state: Callable[[], MetaState],
    refresh: Callable[[], Awaitable[object]],
    *,
    needs_tls: bool,
) -> Login:
    """Authenticate the client and check its access to the requested database.

    If ``needs_tls`` is true, unencrypted connections are accepted only from localhost. ``refresh`` updates the metadata
    if the database is unknown. Raises PgsqlError, ClientGone or Overloaded.
    """
    if needs_tls and not link.is_encrypted and not is_loopback_ip(link.address):
        raise PgsqlError(
            SqlState.NOT_AUTHORIZED,
            "this node requires TLS for connections from other hosts",
            "Use sslmode=require.",
        )
    name = parameters.get("user", "")
    database = parameters.get("database") or name
    try:
        user = await _user(link, name, auth) if auth.enabled else None
        if database in state().databases:
            await auth.confirm_read_part(None if user is None else user.name, database)
    except NoLeader as error:
        raise PgsqlError(SqlState.NOT_READY, error.message) from error
    if database not in state().databases and database != _MAINTENANCE_DATABASE:
        try:
            await refresh()
        except Unavailable as error:
            message = f'cannot check whether database "{database}" exists: {error.message}'
            raise PgsqlError(SqlState.NOT_READY, message) from error
    databases = state().databases
    login = Login(auth, state, user, database if database in databases else "", link.address)
    if database in databases:
        if not login.may_connect(database):
            raise PgsqlError(
                SqlState.FORBIDDEN,
                f'permission denied for database "{database}": user "{login.user}" does not have the READ privilege',
            )
    elif database != _MAINTENANCE_DATABASE:
        readable = sorted(filter(login.may_connect, databases))
        named = ", ".join(readable[:_MAX_DATABASES_IN_HINT]) + (", …" if len(readable) > _MAX_DATABASES_IN_HINT else "")
        hint = f"Available databases: {named}." if named else "You do not have permission to read any database."
        raise PgsqlError(SqlState.UNKNOWN_DATABASE, f'database "{database}" does not exist', hint)
    return login


async def _user(link: ClientLink, name: str, auth: Authorizer) -> Account:
    """Request the password, and return the account against which it was verified."""
    await auth.confirm_admin()
    if not auth.has_admin:
        raise PgsqlError(SqlState.NOT_AUTHORIZED, "create admin user first or disable authentication")
    # Passwords are stored as scrypt hashes, which work only with the protocol's cleartext password method.
    link.send(server.PASSWORD_REQUEST)
    await link.flush()
    letter, content = await link.message()
    if letter != b"p":
        raise ProtocolViolation("expected a password")
    try:
        return await auth.logins.account(UserPassword(name, client.parse_text(content)), link.address)
    except Unauthenticated as error:
        raise PgsqlError(SqlState.WRONG_PASSWORD, f'password authentication failed for user "{name}"') from error
