"""Handlers that change users and their privileges."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.meta.apply.dropped import without_privileges
from dsdbd.meta.apply.handler import require_database
from dsdbd.meta.apply.imports import digest_of, remembered
from dsdbd.meta.apply.open_join import closed
from dsdbd.meta.apply.tokens import with_token
from dsdbd.meta.refusals import Refusal, refusal
from dsdbd.meta.state import Privilege, User, authentication
from dsdbd.meta.state.lookups import has_admin
from dsdbd.meta.state.open_join import JoinPolicy
from dsdbd.meta.state.tokens import token_of

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        CreateUser,
        DeclareAuthentication,
        DropUser,
        ReplaceHash,
        RevokePrivilege,
        SetAdminPrivilege,
        SetPrivilege,
        UpdateUser,
    )
    from dsdbd.meta.state import MetaState


def create_user(state: MetaState, command: CreateUser, _context: Context) -> Applied:
    """Create a user; repeating an identical command is not an error."""
    if not command.name:
        raise refusal("username_required")
    if command.first and state.feature_level >= 1 and has_admin(state):
        raise refusal("administrator_exists")
    if token_of(state, command.name) is not None:
        raise Refusal("user_exists", f"{command.name} identifies a token; choose another name for the user")
    if command.imported_hash:
        identity = digest_of("user", command.name, command.imported_hash)
        if identity in state.import_digests:
            raise Refusal("imported_before", "these credentials were imported before, and are left as they are now")
        state = remembered(state, identity, digest_of("user", command.name))
    existing = state.users.get(command.name)
    if existing is not None:
        if (existing.hash, existing.admin) != (command.hash, command.admin):
            raise refusal("user_exists")
        return state, None
    return _with_user(closed(state, JoinPolicy.USERS), User(command.name, command.hash, command.admin)), None


def update_user(state: MetaState, command: UpdateUser, _context: Context) -> Applied:
    """Replace a user's password hash."""
    return _with_user(state, replace(_need_user(state, command.name), hash=command.hash)), None


def replace_hash(state: MetaState, command: ReplaceHash, _context: Context) -> Applied:
    """Replace an imported password hash, unless the password has changed in the meantime."""
    user, token = state.users.get(command.user), token_of(state, command.user)
    if user is not None and user.hash == command.previous:
        return _with_user(state, replace(user, hash=command.hash)), None
    if token is not None and token.hash == command.previous:
        return with_token(state, replace(token, hash=command.hash)), None
    return state, None


def drop_user(state: MetaState, command: DropUser, _context: Context) -> Applied:
    """Remove a user and all of the user's privileges."""
    _need_user(state, command.name)
    changed = replace(state, users={name: user for name, user in state.users.items() if name != command.name})
    changed = without_privileges(changed, command.name)
    return _keep_administrator(state, changed), None


def set_privilege(state: MetaState, command: SetPrivilege, _context: Context) -> Applied:
    """Replace a user's privilege on a database.

    As in InfluxDB 1.x, GRANT WRITE after GRANT ALL leaves only WRITE.
    """
    user = _need_user(state, command.user)
    require_database(state, command.database)
    return _with_privilege(state, user, command.database, command.privilege), None


def revoke_privilege(state: MetaState, command: RevokePrivilege, _context: Context) -> Applied:
    """Revoke a privilege; if none remains, the database is still listed for the user as NO PRIVILEGES."""
    user = _need_user(state, command.user)
    require_database(state, command.database)
    held = user.privileges.get(command.database, Privilege.NONE)
    return _with_privilege(state, user, command.database, Privilege(held & ~command.privilege)), None


def set_admin_privilege(state: MetaState, command: SetAdminPrivilege, _context: Context) -> Applied:
    """Set or clear the administrator flag."""
    changed = _with_user(state, replace(_need_user(state, command.user), admin=command.admin))
    return _keep_administrator(state, changed), None


def declare_authentication(state: MetaState, command: DeclareAuthentication, _context: Context) -> Applied:
    """Store whether a node has authentication enabled, and whether the cluster requires it."""
    if command.enabled:
        state = closed(state, JoinPolicy.AUTHENTICATION)
    return replace(state, authentication=authentication.declared(state, command.uuid, enabled=command.enabled)), None


def _keep_administrator(before: MetaState, changed: MetaState) -> MetaState:
    """Return the new metadata ``changed``, or raise Refusal if it removes the last administrator.

    The check applies only if authentication is enabled. Without an administrator, any unauthenticated client could
    create one.
    """
    if before.feature_level >= 1 and authentication.is_enabled(before) and has_admin(before) and not has_admin(changed):
        raise refusal("last_administrator")
    return changed


def _need_user(state: MetaState, name: str) -> User:
    user = state.users.get(name)
    if user is None:
        raise refusal("user_not_found")
    return user


def _with_privilege(state: MetaState, user: User, database: str, privilege: Privilege) -> MetaState:
    return _with_user(state, replace(user, privileges={**user.privileges, database: privilege}))


def _with_user(state: MetaState, user: User) -> MetaState:
    return replace(state, users={**state.users, user.name: user})
