"""Parsers for the statements about API tokens. Each is called after the leading keywords have been consumed."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.influxql.ast import Access, AlterToken, CreateToken, Privilege

if TYPE_CHECKING:
    from dsdbd.influxql.parser.cursor import Cursor

_CLAUSES = ("DESCRIPTION", "EXPIRES", "DISABLED", "GRANT", "WITH")


def parse_create_token(cursor: Cursor) -> CreateToken:
    """Parse CREATE TOKEN. Its clauses may appear in any order, once each."""
    token, left = CreateToken(cursor.identifier()), list(_CLAUSES)
    while cursor.kind not in (";", "EOF"):
        if (clause := cursor.keyword()) not in left:
            # The unexpected text is not quoted, because it may be the token's value.
            raise cursor.error_at(f"expected {', '.join([*left, ';'])}", cursor.peek().start)
        cursor.advance()
        left.remove(clause)
        token = _with_clause(cursor, clause, token)
    return token


def _with_clause(cursor: Cursor, clause: str, token: CreateToken) -> CreateToken:
    if clause == "DESCRIPTION":
        return replace(token, description=cursor.string())
    if clause == "DISABLED":
        return replace(token, is_disabled=True)
    if clause == "GRANT":
        access = [_access(cursor)]
        while cursor.accept(","):
            access.append(_access(cursor))
        return replace(token, access=tuple(access))
    at = cursor.peek().start
    if clause == "EXPIRES":
        if cursor.accept("IN"):
            token = replace(token, expires_in_ns=cursor.duration(infinite=False))
        else:
            token = replace(token, expires_at=cursor.string())
        if not (token.expires_in_ns or token.expires_at):
            raise cursor.error_at("EXPIRES needs a time, or IN and a positive duration", at)
        return token
    words = ("PASSWORD", "HASH") if cursor.accept("PASSWORD") else ("HASH" if cursor.keyword() == "HASH" else "VALUE",)
    if not cursor.accept_word(words[-1]) or cursor.kind != "STRING" or not (secret := cursor.string()):
        raise cursor.error_at("expected VALUE and the token's value in single quotes", at)
    return replace(token, source=" ".join(words), secret=secret)


def parse_alter_token(cursor: Cursor) -> AlterToken:
    """Parse ALTER TOKEN."""
    name = cursor.identifier()
    is_disabled = cursor.accept_word("DISABLE")
    if not (is_disabled or cursor.accept_word("ENABLE")):
        raise cursor.error_at("expected ENABLE, DISABLE", cursor.peek().start)
    return AlterToken(name, is_disabled)


def parse_scope(cursor: Cursor, privilege: Privilege) -> Access:
    """Parse what follows ON in a privilege: ``database``, ``database.policy`` or ``ORGANIZATION 'id'``."""
    is_keyword, at = cursor.keyword() == "ORGANIZATION", cursor.peek().start
    name = cursor.identifier()
    if is_keyword and cursor.kind == "STRING":
        access = Access(privilege, organization=cursor.string())
        if not access.organization:
            raise cursor.error_at("the ID of the organization is empty", at)
        return access
    if not cursor.accept("."):
        return Access(privilege, name)
    if not (policy := cursor.identifier()) or not name:
        raise cursor.error_at("the name of the database or retention policy is empty", at)
    return Access(privilege, name, policy)


def _access(cursor: Cursor) -> Access:
    if (kind := cursor.kind) not in ("READ", "WRITE", "ALL"):
        raise cursor.expected(cursor.peek(), "READ", "WRITE", "ALL [PRIVILEGES]")
    cursor.advance()
    if kind == "ALL":
        cursor.accept("PRIVILEGES")
    cursor.expect("ON")
    return parse_scope(cursor, Privilege[kind])
