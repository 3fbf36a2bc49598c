"""Converts statements about users and privileges into metadata commands."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.coordinator.statements.passwords import checked_import, hash_password, is_same_password, verify_password
from dsdbd.errors import RequestError
from dsdbd.influxql import ast
from dsdbd.meta import commands
from dsdbd.meta.apply.imports import digest_of
from dsdbd.meta.state import Privilege, lookups

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import MetaState


def login_required(node: LocalNode) -> bool:
    """Return True if authentication is required, either by the node's configuration or cluster-wide."""
    return node.config.http.auth_enabled or node.metadata.state.authentication.required


async def command_of(statement: ast.Statement, context: StatementContext) -> commands.Command | None:
    """Return the metadata command for a user management statement, or None if no change is needed.

    Raises RequestError if the statement is invalid or is not a user management statement.
    """
    state = context.node.metadata.state
    match statement:
        case ast.CreateUser(name, password, admin, is_hash):
            if is_hash and not password and digest_of("user", name) in state.import_digests:
                raise RequestError("credentials with this name were imported before, and are left as they are now")
            _reject_empty_password(password)
            known = state.users.get(name)
            same = known is not None and known.admin == admin
            # Creating an identical user again is not an error. Verify the password, because a new hash would differ.
            if same and known is not None and await asyncio.to_thread(verify_password, password, known.hash):
                return None
            # If authentication is required, an unauthenticated client may create only the first administrator.
            first = context.user is None and login_required(context.node)
            if first and context.node.creates_admin:
                raise RequestError("this node creates the first administrator from its variables; log in as that user")
            if not is_hash:
                return commands.CreateUser(name, await asyncio.to_thread(hash_password, password), admin, first)
            stored = known.hash if known and is_same_password(password, known.hash) else checked_import(password)
            return commands.CreateUser(name, stored, admin, first, password)
        case ast.SetPassword(name, password):
            _reject_empty_password(password)
            lookups.user(state, name)
            return commands.UpdateUser(name, await asyncio.to_thread(hash_password, password))
        case ast.DropUser(name):
            return commands.DropUser(name)
        case ast.Grant(privilege, database, user):
            return commands.SetPrivilege(user, database, Privilege[privilege.name])
        case ast.Revoke(privilege, database, user):
            return commands.RevokePrivilege(user, database, Privilege[privilege.name])
        case ast.GrantAdmin(user):
            return commands.SetAdminPrivilege(user, admin=True)
        case ast.RevokeAdmin(user):
            return commands.SetAdminPrivilege(user, admin=False)
        case _:
            raise RequestError(f"{type(statement).__name__} is not a metadata change")


def _reject_empty_password(password: str) -> None:
    if not password.strip():
        raise RequestError("the password is empty; choose a password, or check for an unset variable in your script")


def is_administrator(state: MetaState, name: str) -> bool:
    """Return True if the named user exists and is an administrator."""
    user = state.users.get(name)
    return user is not None and user.admin
