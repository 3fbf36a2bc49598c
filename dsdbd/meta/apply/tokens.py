"""Handlers that change API tokens, and the effects of drops on their privileges."""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from msgspec.structs import replace

from dsdbd.limits import MAX_NAME_BYTES, MAX_TOKEN_DESCRIPTION_CHARS, MAX_TOKENS
from dsdbd.meta.apply.handler import require_database, require_policy
from dsdbd.meta.apply.imports import digest_of, remembered
from dsdbd.meta.apply.open_join import closed
from dsdbd.meta.refusals import Refusal
from dsdbd.meta.state import DroppedKind, Privilege
from dsdbd.meta.state.buckets import ID
from dsdbd.meta.state.open_join import JoinPolicy
from dsdbd.meta.state.tokens import PREFIX, parts_of, scope_of

if TYPE_CHECKING:
    from collections.abc import Mapping

    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import ChangeTokenPrivilege, CreateToken, DropToken, SetTokenDisabled
    from dsdbd.meta.state import DroppedObject, MetaState, Token


_Item = TypeVar("_Item")


def create_token(state: MetaState, command: CreateToken, context: Context) -> Applied:
    """Create a token. Repeating an identical command is not an error.

    An import does not extend a token from which a privilege has been revoked, because the same points may now be under
    another name. If the token has been dropped, it is created as disabled.
    """
    token = command.token
    if not token.name or not token.name.isprintable() or len(token.name.encode()) > MAX_NAME_BYTES:
        raise Refusal("token_invalid", f"a token's name must have 1 to {MAX_NAME_BYTES} bytes of printable characters")
    if len(token.description) > MAX_TOKEN_DESCRIPTION_CHARS:
        raise Refusal("token_invalid", f"a token's description can have {MAX_TOKEN_DESCRIPTION_CHARS} characters")
    token = replace(token, privileges=_checked(state, token.privileges), created_ns=token.created_ns or context.now_ns)
    identity = digest_of("token", token.name, command.imported_hash)
    if (existing := state.tokens.get(token.name)) is not None:
        if command.imported_hash and existing.hash == token.hash:
            # The import may include further buckets, or those that were dropped and are imported again.
            added = {} if _revocation(token) in state.import_digests else token.privileges
            extended = replace(existing, privileges=added | existing.privileges)
            return with_token(remembered(state, identity), extended), None
        if replace(existing, created_ns=token.created_ns) != token:
            raise Refusal("token_exists", "token already exists")
        return state, None
    if PREFIX + token.name in state.users:
        raise Refusal("token_exists", f"a user is named {PREFIX}{token.name}; choose another name for the token")
    if twin := next((one for one in state.tokens.values() if one.hash == token.hash), None):
        raise Refusal("token_exists", f"a token with this value, named {twin.name}, already exists")
    if len(state.tokens) >= MAX_TOKENS:
        raise Refusal("too_many_tokens", f"the cluster has {MAX_TOKENS} tokens (MAX_TOKENS); drop the unused ones")
    if command.imported_hash:
        was_dropped = identity in state.import_digests
        state, token = remembered(state, identity), replace(token, is_disabled=token.is_disabled or was_dropped)
    return with_token(closed(state, JoinPolicy.USERS), token), None


def _revocation(token: Token) -> bytes:
    return digest_of("revoked", token.name)


def set_token_disabled(state: MetaState, command: SetTokenDisabled, _context: Context) -> Applied:
    """Disable a token, or enable it again."""
    return with_token(state, replace(_require_token(state, command.name), is_disabled=command.is_disabled)), None


def change_token_privilege(state: MetaState, command: ChangeTokenPrivilege, _context: Context) -> Applied:
    """Add a privilege to a token, or remove it."""
    token = _require_token(state, command.name)
    (scope,) = _checked(state, {command.scope: command.privilege})
    held = token.privileges.get(scope, Privilege.NONE)
    changed = token.privileges | {
        scope: Privilege(held | command.privilege if command.is_granted else held & ~command.privilege)
    }
    if not command.is_granted and (wider := _wider_scope(state, token, scope, command.privilege)):
        raise Refusal("privilege_inherited", f"the token has this privilege on {wider}; revoke it there instead")
    if not command.is_granted:
        state = remembered(state, _revocation(token))
    return with_token(state, replace(token, privileges={key: one for key, one in changed.items() if one})), None


def drop_token(state: MetaState, command: DropToken, _context: Context) -> Applied:
    """Remove a token. A later token of that name does not inherit its privileges on dropped objects."""
    _require_token(state, command.name)
    if any(command.name in entry.token_privileges for entry in state.dropped):
        dropped = (replace(one, token_privileges=_without(one.token_privileges, command.name)) for one in state.dropped)
        state = replace(state, dropped=tuple(dropped))
    return replace(state, tokens=_without(state.tokens, command.name)), None


def without_scopes(state: MetaState, index: int, database: str, policy: str = "") -> MetaState:
    """Move the tokens' privileges on a dropped database or retention policy to the dropped object ``index``, if any."""
    taken = {}
    for token in state.tokens.values():
        lost = {
            scope: held
            for scope, held in token.privileges.items()
            if parts_of(scope)[0] == database and policy in ("", parts_of(scope)[1])
        }
        if lost:
            taken[token.name] = lost
            kept = {scope: held for scope, held in token.privileges.items() if scope not in lost}
            state = with_token(state, replace(token, privileges=kept))
    if not taken:
        return state
    dropped = (replace(entry, token_privileges=taken) if entry.id == index else entry for entry in state.dropped)
    return replace(state, dropped=tuple(dropped))


def with_restored_scopes(state: MetaState, entry: DroppedObject, name: str) -> MetaState:
    """Return the privileges on a dropped object to their tokens. ``name`` is the object's new name, or empty."""
    for token_name, lost in entry.token_privileges.items():
        privileges = dict(state.tokens[token_name].privileges)
        for scope, held in lost.items():
            database, policy, _ = parts_of(scope)
            is_database = entry.kind is DroppedKind.DATABASE
            key = scope_of(name or database, policy) if is_database else scope_of(database, name or policy)
            privileges[key] = Privilege(held | privileges.get(key, Privilege.NONE))
        state = with_token(state, replace(state.tokens[token_name], privileges=privileges))
    return state


def with_token(state: MetaState, token: Token) -> MetaState:
    """Return the state with a token added or replaced."""
    return replace(state, tokens={**state.tokens, token.name: token})


def _checked(state: MetaState, privileges: Mapping[str, Privilege]) -> dict[str, Privilege]:
    """Return the privileges under the real names of their scopes. Raises Refusal if a scope does not exist."""
    checked: dict[str, Privilege] = {}
    for scope, held in privileges.items():
        database, policy, organization = parts_of(scope)
        if policy:
            policy = require_policy(state, database, policy)[1].name
        elif not organization:
            require_database(state, database)
        elif not ID.fullmatch(organization):
            raise Refusal("token_invalid", "ORGANIZATION needs an ID of 16 lowercase hex digits; see SHOW BUCKETS")
        key = scope_of(database, policy, organization)
        checked[key] = Privilege(held | checked.get(key, Privilege.NONE))
    return checked


def _wider_scope(state: MetaState, token: Token, scope: str, privilege: Privilege) -> str:
    """Describe the scope that would keep a revoked privilege on a retention policy in effect, if there is one."""
    database, policy, _ = parts_of(scope)
    if not policy:
        return ""
    bucket = state.databases[database].policies[policy].bucket
    if bucket is not None and token.privileges.get(scope_of("", "", bucket.organization_id), 0) & privilege:
        return f"ORGANIZATION '{bucket.organization_id}'"
    return f"the database {database}" if token.privileges.get(database, 0) & privilege else ""


def _require_token(state: MetaState, name: str) -> Token:
    if name not in state.tokens:
        raise Refusal("token_not_found", "token not found; SHOW TOKENS lists the names of the tokens")
    return state.tokens[name]


def _without(items: Mapping[str, _Item], name: str) -> dict[str, _Item]:
    return {key: item for key, item in items.items() if key != name}
