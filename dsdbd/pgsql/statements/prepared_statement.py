"""Parses the SQL commands PREPARE and EXECUTE. This module performs no I/O."""

from __future__ import annotations

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.pgsql.statements.commands import Execute, Prepare, Query
from dsdbd.pgsql.statements.tokens import END, TokenReader
from dsdbd.sql.catalog.types import postgres_types
from dsdbd.sql.statements.tokens import Kind

_ALIASES = {"int": "int4", "float": "float8", "decimal": "numeric"}


def parse_prepare(reader: TokenReader, text: str, end: int) -> Prepare:
    """Parse ``PREPARE name [(type, …)] AS query``. Raises PgsqlError."""
    reader.take()
    name, types = reader.name(), []
    if reader.takes("("):
        types.append(_type_oid(reader))
        while reader.takes(","):
            types.append(_type_oid(reader))
        reader.expect(")")
    reader.expect("as")
    if reader.next is END:
        raise reader.unexpected()
    return Prepare(name, Query(text[reader.next.start : end], reader.next.start), tuple(types))


def _type_oid(reader: TokenReader) -> int:
    words = [reader.name()]
    while reader.next.kind is Kind.WORD:
        words.append(reader.name())
    if reader.sees("("):  # PostgreSQL also ignores the modifiers of a parameter type
        reader.skip_parentheses()
    name = _ALIASES.get(" ".join(words), " ".join(words))
    found = next((one for one in postgres_types().values() if name in (one.name, one.title)), None)
    if found is None:
        raise PgsqlError(SqlState.UNKNOWN_SETTING, f'type "{name[:100]}" does not exist')
    if reader.takes("["):
        reader.expect("]")
        return found.array
    return found.oid


def parse_execute(reader: TokenReader) -> Execute:
    """Parse the rest of ``EXECUTE name [(constant, …)]``. Raises PgsqlError."""
    name, arguments = reader.name(), []
    if reader.takes("("):
        arguments.append(_constant(reader))
        while reader.takes(","):
            arguments.append(_constant(reader))
        reader.expect(")")
    return Execute(name, tuple(arguments))


def _constant(reader: TokenReader) -> str | None:
    sign = "-" if reader.takes("-") else ""
    is_null = reader.sees("null")
    is_other = reader.next.kind is Kind.STRING or reader.sees("null", "true", "false")
    is_constant = reader.next.kind is Kind.NUMBER or (is_other and not sign)
    value = sign + reader.take().value
    if not is_constant or not reader.sees(",", ")"):
        hint = "Use numbers, strings, booleans or NULL without casts; they are converted to the parameter types."
        raise PgsqlError(SqlState.NOT_SUPPORTED, "the arguments of EXECUTE must be constants", hint)
    return None if is_null else value
