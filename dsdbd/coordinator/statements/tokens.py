"""Executes the statements that create, change and list API tokens."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.coordinator.statements import passwords, token_values
from dsdbd.coordinator.statements.context import table_rows
from dsdbd.coordinator.statements.users import login_required
from dsdbd.errors import NotFound, RequestError
from dsdbd.influxql import ast, to_text
from dsdbd.meta import commands
from dsdbd.meta.state import Privilege, Token
from dsdbd.meta.state.tokens import parts_of, scope_of, status_of
from dsdbd.model.timestamps import MAX_TIME_NS, format_rfc3339nano, parse_time

if TYPE_CHECKING:
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.meta.state import MetaState
    from dsdbd.query import SeriesRows

CHANGES = (ast.AlterToken, ast.DropToken, ast.GrantToken, ast.RevokeToken)
"""The statements that ``command_of`` translates."""
_HASHES = {"HASH": token_values.imported_hash, "PASSWORD HASH": passwords.checked_import}
_SECOND_NS = 10**9


async def create_token(statement: ast.CreateToken, context: StatementContext) -> list[SeriesRows]:
    """Create a token. The result is the only place where a generated value ever appears."""
    secret = statement.secret or token_values.new_value()
    stored = given = _HASHES.get(statement.source, token_values.hash_of_value)(secret)
    existing = context.node.metadata.state.tokens.get(statement.name)
    if existing is not None and passwords.is_same_password(stored, existing.hash):
        stored = existing.hash
    privileges: dict[str, Privilege] = {}
    for access in statement.access:
        held = privileges.get(_scope(access), Privilege.NONE)
        privileges[_scope(access)] = Privilege(held | Privilege[access.privilege.name])
    expires_ns = _expiry(statement, context.now_ns)
    token = Token(statement.name, stored, privileges, statement.description, expires_ns, statement.is_disabled)
    await context.node.metadata.propose(commands.CreateToken(token, given if statement.source in _HASHES else ""))
    made = context.node.metadata.state.tokens.get(statement.name, token)
    if existing is None and made.is_disabled and not statement.is_disabled:
        context.cancelled.options.warning = (
            "this token was imported before and then dropped, so it is created as disabled; to use it again, run: "
            + to_text(ast.AlterToken(statement.name, is_disabled=False))
        )
    elif missing := [one for one in statement.access if _scope(one) not in made.privileges and existing is not None]:
        context.cancelled.options.warning = (
            f"a privilege has been revoked from the token {made.name}, so it does not get these: "
            + ", ".join(map(to_text, missing))
        )
    elif not login_required(context.node):
        context.cancelled.options.warning = (
            "tokens have no effect yet, because authentication is disabled; create an administrator, and set "
            "[http] auth-enabled = true"
        )
    return [] if statement.secret else [table_rows("", ("name", "token"), [(statement.name, secret)])]


def command_of(
    statement: ast.AlterToken | ast.DropToken | ast.GrantToken | ast.RevokeToken, state: MetaState
) -> commands.Command:
    """Return the metadata command that changes a token. Raises NotFound."""
    if statement.name not in state.tokens:
        # The name may be the token's value, which must reach neither the error nor the Raft log.
        raise NotFound("token not found; SHOW TOKENS lists the names of the tokens")
    if isinstance(statement, ast.AlterToken):
        return commands.SetTokenDisabled(statement.name, statement.is_disabled)
    if isinstance(statement, ast.DropToken):
        return commands.DropToken(statement.name)
    scope, privilege = _scope(statement.access), Privilege[statement.access.privilege.name]
    return commands.ChangeTokenPrivilege(statement.name, scope, privilege, isinstance(statement, ast.GrantToken))


def show_tokens(context: StatementContext) -> SeriesRows:
    """Return all tokens, without their hashes."""
    rows = [
        (
            token.name,
            token.description,
            status_of(token, context.now_ns),
            ", ".join(
                to_text(ast.Access(ast.Privilege[str(held.name)], *parts_of(scope)))
                for scope, held in sorted(token.privileges.items())
            ),
            "" if token.expires_ns is None else format_rfc3339nano(token.expires_ns),
            format_rfc3339nano(token.created_ns - token.created_ns % _SECOND_NS),
            "password" if token_values.has_password(token) else "token",
        )
        for token in context.node.metadata.state.tokens.values()
    ]
    return table_rows("", ("name", "description", "status", "privileges", "expires", "created", "login"), rows)


def _scope(access: ast.Access) -> str:
    if "/" in access.database or not (access.database or access.organization):
        raise RequestError(
            f'"{access.database}" is not the name of a database; name a bucket as database.policy (see SHOW BUCKETS)'
        )
    return scope_of(access.database, access.policy, access.organization)


def _expiry(statement: ast.CreateToken, now_ns: int) -> int | None:
    if statement.expires_in_ns:
        return min(-(-(now_ns + statement.expires_in_ns) // _SECOND_NS) * _SECOND_NS, MAX_TIME_NS)
    if not statement.expires_at:
        return None
    try:
        expires_ns = parse_time(statement.expires_at)
    except ValueError:
        raise RequestError("EXPIRES needs a time such as '2030-01-31T00:00:00Z', or IN and a duration") from None
    if expires_ns <= now_ns:
        raise RequestError(f"the token would have expired at {format_rfc3339nano(expires_ns)}; choose a later time")
    return min(expires_ns, MAX_TIME_NS)
