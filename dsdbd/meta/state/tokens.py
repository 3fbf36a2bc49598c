"""Decides what an API token may access.

Wherever a user name identifies a client, a token is identified by ``token:NAME``. Its privileges are keyed by *scope*:
``DATABASE``, ``DATABASE/POLICY`` or ``/ORGANIZATION``. The names of databases and retention policies have no slash.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdbd.meta.state.meta_state import MetaState, RetentionPolicy, Token

LEVEL = 12
"""The feature level of tokens, bucket names and imported password hashes."""
PREFIX = "token:"


def token_of(state: MetaState, user: str | None) -> Token | None:
    """Return the token that is identified by ``user``, or None if that is a user or the token was dropped."""
    return state.tokens.get(user.removeprefix(PREFIX)) if user and user.startswith(PREFIX) else None


def scope_of(database: str, policy: str = "", organization: str = "") -> str:
    """Return the scope of a database, a retention policy, or the buckets with an organization's ID."""
    return f"{database}/{policy or organization}" if policy or organization else database


def parts_of(scope: str) -> tuple[str, str, str]:
    """Return the arguments from which ``scope_of`` made a scope."""
    database, _, rest = scope.partition("/")
    return (database, rest, "") if database else ("", "", rest)


def held_by(token: Token, database: str, policy: RetentionPolicy | None) -> int:
    """Return the bits of a token's privilege on a retention policy, or on the whole database if that is None."""
    if token.is_disabled or not database or "/" in database:
        return 0
    held: int = token.privileges.get(database, 0)
    if policy is not None:
        held |= token.privileges.get(f"{database}/{policy.name}", 0)
        if policy.bucket is not None and policy.bucket.organization_id:
            held |= token.privileges.get(f"/{policy.bucket.organization_id}", 0)
    return held


def status_of(token: Token, now_ns: int) -> str:
    """Return ``active``, ``disabled`` or ``expired``."""
    if token.expires_ns is not None and token.expires_ns <= now_ns:
        return "expired"
    return "disabled" if token.is_disabled else "active"
