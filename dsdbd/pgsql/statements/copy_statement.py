"""Parses ``COPY … TO STDOUT`` and its options, including the syntax used before PostgreSQL 9.0.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.pgsql.statements import commands
from dsdbd.pgsql.statements.commands import Command, Query
from dsdbd.pgsql.statements.tokens import TokenReader
from dsdbd.pgsql.values.copy import CopyFormat
from dsdbd.sql.statements.tokens import Kind

if TYPE_CHECKING:
    from collections.abc import Callable

_FORMATS = ("text", "csv", "binary")
_CSV = CopyFormat("csv", ",", "")
_LETTERS = {"delimiter": "delimiter", "delimiters": "delimiter", "quote": "quote", "escape": "escape"}


def parse_copy(reader: TokenReader, text: str) -> Command:
    """Parse a COPY statement. Raises PgsqlError."""
    reader.take()
    options: dict[str, Any] = {"format": "binary"} if reader.takes("binary") else {}
    question = _source_query(reader, text)
    if reader.sees("from"):
        return commands.Unsupported("COPY FROM")
    reader.expect("to")
    if not reader.takes("stdout"):
        # The target is a file or a program on the server.
        return commands.Unsupported("COPY TO a file", writes=False)
    reader.takes("with")
    if reader.takes("("):
        while True:
            _option(reader, reader.name(), options)
            if not reader.takes(","):
                break
        reader.expect(")")
    else:
        while reader.next.kind is Kind.WORD:
            _older_option(reader, options)
    reader.expect_end()
    return commands.CopyOut(question, _format(options))


def _source_query(reader: TokenReader, text: str) -> Query:
    """Parse the source of a COPY: a query in parentheses, or a table name, for which a SELECT is built."""
    if reader.sees("("):
        start, end = reader.skip_parentheses()
        return Query(text[start:end], start)
    start = reader.next.start
    end = reader.next.end
    reader.name()
    while reader.takes("."):
        end = reader.next.end
        reader.name()
    columns = "*"
    if reader.sees("("):
        first, last = reader.skip_parentheses()
        columns = text[first:last]
    return Query(f"SELECT {columns} FROM {text[start:end]}", start)  # noqa: S608 - as the client wrote them


def _option(reader: TokenReader, name: str, options: dict[str, Any]) -> None:
    """Parse the value of the COPY option ``name`` and store it in ``options``."""
    if name == "format":
        options["format"] = reader.string() if reader.next.kind is Kind.STRING else reader.name()
    elif name == "header":
        is_off = reader.takes("false", "off") or reader.next.value in ("0", "false", "off")
        options["has_header"] = not is_off
        if not reader.sees(",", ")"):
            reader.take()
    elif name == "force_quote":
        options["quoted"] = _columns(reader)
    elif name == "null" or name in _LETTERS:
        options[_LETTERS.get(name, name)] = reader.string()
    elif name == "encoding":
        _check_encoding(reader.string())
    else:
        raise PgsqlError(SqlState.SYNTAX, f'option "{name}" not recognized')


def _older_option(reader: TokenReader, options: dict[str, Any]) -> None:
    """Parse an option in the old syntax without parentheses, such as ``CSV HEADER`` or ``DELIMITER AS ';'``."""
    name = reader.name()
    if name in _FORMATS:
        options["format"] = name
    elif name == "header":
        options["has_header"] = True
    elif name == "force":
        reader.expect("quote")
        options["quoted"] = None if reader.takes("*") else _names(reader)
    elif name == "null" or name in _LETTERS or name == "encoding":
        reader.takes("as")
        _option(reader, name, options)
    else:
        raise PgsqlError(SqlState.SYNTAX, f'option "{name}" not recognized')


def _columns(reader: TokenReader) -> frozenset[str] | None:
    if reader.takes("*"):
        return None
    reader.expect("(")
    names = _names(reader)
    reader.expect(")")
    return names


def _names(reader: TokenReader) -> frozenset[str]:
    names = {reader.name()}
    while reader.takes(","):
        names.add(reader.name())
    return frozenset(names)


def _check_encoding(name: str) -> None:
    if name.lower().replace("-", "") not in ("utf8", "unicode"):
        raise PgsqlError(SqlState.NOT_SUPPORTED, f'encoding "{name}" is not supported: the server sends UTF8')


def _format(options: dict[str, Any]) -> CopyFormat:
    name = options.get("format", "text")
    if name not in _FORMATS:
        raise PgsqlError(SqlState.BAD_PARAMETER, f'COPY format "{name}" not recognized')
    if "quote" in options:
        options.setdefault("escape", options["quote"])
    form = msgspec.structs.replace(_CSV if name == "csv" else CopyFormat(name), **options)
    checks: tuple[tuple[str, Callable[[CopyFormat], bool]], ...] = (
        ("delimiter", lambda one: len(one.delimiter) == 1 and one.delimiter not in "\r\n"),
        ("quote", lambda one: len(one.quote) == 1 and one.quote != one.delimiter),
        ("escape", lambda one: len(one.escape) == 1),
        ("null", lambda one: not set(one.null) & {"\r", "\n", one.delimiter}),
    )
    for option, is_good in checks:
        if not is_good(form):
            raise PgsqlError(SqlState.BAD_PARAMETER, f"COPY {option} cannot be {getattr(form, option)!r}")
    return form
