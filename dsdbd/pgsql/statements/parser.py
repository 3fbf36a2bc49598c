"""Splits a query string into statements and classifies each by its first keywords. This module performs no I/O."""

from __future__ import annotations

import re
from typing import TYPE_CHECKING

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.pgsql.statements import commands
from dsdbd.pgsql.statements.commands import Command, Query
from dsdbd.pgsql.statements.copy_statement import parse_copy
from dsdbd.pgsql.statements.prepared_statement import parse_execute, parse_prepare
from dsdbd.pgsql.statements.set_config import parse_set_config
from dsdbd.pgsql.statements.tokens import END, TokenReader, split_statements
from dsdbd.sql.catalog.names import quoted
from dsdbd.sql.statements.tokens import Kind

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator

_WRITES = re.compile(
    r"alter|analyze|cluster|comment|create|delete|do|drop|grant|import|insert|lock|merge|reassign|refresh|reindex|revoke"
    r"|security|truncate|update|vacuum"
)
_UNKNOWN = frozenset(("notify", "call"))
"""PostgreSQL commands that DSDB does not support."""
_MODES = (
    *("isolation", "level", "serializable", "repeatable", "read", "committed", "uncommitted"),
    *("write", "only", "not", "deferrable", ","),
)
_HOURS = re.compile(r"([+-]?\d{1,2})((?::00){1,2}| ?hours?)?", re.IGNORECASE)
_MAX_COUNT_DIGITS = 19


def parse(text: str) -> list[Command]:
    """Parse a query string into one command per statement. Raises PgsqlError."""
    return [_statement(text, reader, end) for reader, end in _parts(text)]


def _parts(text: str) -> Iterator[tuple[TokenReader, int]]:
    """Yield a token reader and the end position of each non-empty statement."""
    for start, end in split_statements(text):
        reader = TokenReader(text, start, end)
        if reader.next is not END:
            yield reader, end


def _statement(text: str, reader: TokenReader, end: int) -> Command:
    start = reader.next.start
    if reader.next.kind is Kind.WORD:
        word = reader.next.value
        read = _READERS.get(word)
        if read is not None:
            reader.take()
            command = read(reader)
            reader.expect_end()
            return command
        if word == "select" and "set_config" in text[start:end].lower():
            return parse_set_config(reader, text, end) or Query(text[start:end], start)
        if word == "show":
            return _show(reader, Query(text[start:end], start))
        if word == "declare":
            return _declare(reader, text, end)
        if word == "prepare":
            return parse_prepare(reader, text, end)
        if word == "copy":
            return parse_copy(reader, text)
        writes = _WRITES.fullmatch(word) is not None
        if writes or word in _UNKNOWN:
            return commands.Unsupported(word.upper(), writes)
    return Query(text[start:end], start)


def _begin(reader: TokenReader) -> Command:
    reader.takes("transaction", "work")
    _skip_modes(reader)
    return commands.Begin()


def _skip_modes(reader: TokenReader) -> None:
    """Skip transaction modes such as the isolation level, because every transaction reads current data."""
    while reader.takes(*_MODES):
        pass


def _end(*, is_rollback: bool) -> Callable[[TokenReader], Command]:
    def read(reader: TokenReader) -> Command:
        reader.takes("transaction", "work")
        if is_rollback and reader.takes("to"):
            return _savepoint("ROLLBACK")(reader)
        begins = False
        if reader.takes("and"):
            begins = not reader.takes("no")
            reader.expect("chain")
        return commands.End(is_rollback, begins)

    return read


def _savepoint(tag: str) -> Callable[[TokenReader], Command]:
    def read(reader: TokenReader) -> Command:
        if reader.takes("savepoint") and reader.next is END:
            return commands.Savepoint(tag, "savepoint")
        return commands.Savepoint(tag, reader.name())

    return read


def _set(reader: TokenReader) -> Command:
    name = _dotted(reader)
    is_local = name == "local"
    if name in ("local", "session") and not reader.sees("authorization"):
        name = _dotted(reader)
    if name == "characteristics":
        reader.expect("as")
        name = _dotted(reader)
    if name == "transaction":
        _skip_modes(reader)
        return commands.Ignored("SET")
    name = _setting_name(reader, name)
    if not reader.takes("to", "="):
        if name not in ("timezone", "names", "schema", "role", "session_authorization"):
            raise reader.unexpected()
        name = {"names": "client_encoding", "schema": "search_path"}.get(name, name)
    if reader.takes("default") or (name == "timezone" and reader.takes("local")):
        value = None
    elif name == "timezone" and reader.takes("interval"):
        value = _interval_hours(reader)
    else:
        value = _value(reader, is_list_of_names=name == "search_path")
    return commands.Assignment(name, value, is_local=is_local)


def _dotted(reader: TokenReader) -> str:
    parts = [reader.name()]
    while reader.takes("."):
        parts.append(reader.name())
    return ".".join(parts).lower()


def _setting_name(reader: TokenReader, first: str) -> str:
    """Return the name of the setting that starts with the word ``first``. Some names have several words."""
    if first == "time" and reader.takes("zone"):
        return "timezone"
    if first == "session" and reader.takes("authorization"):
        return "session_authorization"
    if first == "transaction" and reader.takes("isolation"):
        reader.takes("level")
        return "transaction_isolation"
    return first


def _interval_hours(reader: TokenReader) -> str:
    """Return the hours east of Greenwich in ``SET TIME ZONE INTERVAL '+02:00' HOUR TO MINUTE``."""
    text = reader.string()
    has_unit = reader.takes("hour")
    if has_unit and reader.takes("to"):
        reader.expect("minute")
        has_unit = False
    found = _HOURS.fullmatch(text)
    if found is None or not (found[2] or has_unit):
        message = f'invalid value for parameter "TimeZone": "{text}"'
        raise PgsqlError(SqlState.BAD_PARAMETER, message, "Use whole hours, or a name such as Europe/Berlin.")
    return found[1]


def _value(reader: TokenReader, *, is_list_of_names: bool) -> str:
    """Return the value of a setting, which may be a list."""
    parts: list[str] = []
    while True:
        sign = "-" if reader.takes("-") else ""
        reader.takes("+")
        if reader.next.kind is Kind.SYMBOL:
            raise reader.unexpected()
        part = sign + reader.take().value
        parts.append(quoted(part) if is_list_of_names else part)
        if not reader.takes(","):
            return ", ".join(parts)


def _reset(reader: TokenReader) -> Command:
    if reader.takes("all"):
        return commands.ResetAll()
    return commands.Assignment(_setting_name(reader, _dotted(reader)), tag="RESET")


def _show(reader: TokenReader, question: Query) -> Command:
    reader.take()
    if reader.next.kind not in (Kind.WORD, Kind.NAME):
        return question
    name = _setting_name(reader, _dotted(reader))
    return commands.Show(name, question) if reader.next is END else question


def _discard(reader: TokenReader) -> Command:
    if reader.takes("all"):
        return commands.ResetAll(forgets=True)
    what = reader.next.value.removesuffix("orary").upper()
    reader.expect("plans", "sequences", "temp", "temporary")
    return commands.Ignored(f"DISCARD {what}")


def _deallocate(reader: TokenReader) -> Command:
    reader.takes("prepare")
    return commands.Deallocate(None if reader.takes("all") else reader.name())


def _close(reader: TokenReader) -> Command:
    return commands.CloseCursor(None if reader.takes("all") else reader.name())


def _declare(reader: TokenReader, text: str, end: int) -> Command:
    """Parse ``DECLARE name [BINARY] [INSENSITIVE] [[NO] SCROLL] CURSOR [{WITH | WITHOUT} HOLD] FOR query``."""
    reader.take()
    name = reader.name()
    while reader.takes("binary", "insensitive", "asensitive", "no", "scroll"):
        pass
    reader.expect("cursor")
    is_held = reader.sees("with")
    if reader.takes("with", "without"):
        reader.expect("hold")
    reader.expect("for")
    if reader.next is END:
        raise reader.unexpected()
    start = reader.next.start
    return commands.DeclareCursor(name, Query(text[start:end], start), is_held)


def _fetch(*, is_move: bool) -> Callable[[TokenReader], Command]:
    def read(reader: TokenReader) -> Command:
        count: int | None = 1
        if reader.sees("backward", "prior", "first", "last", "absolute", "relative", "-"):
            word = reader.take()
            if reader.next is END and word.kind is Kind.WORD:
                return commands.FetchRows(word.value, count, is_move)
            raise PgsqlError(SqlState.NOT_SUPPORTED, "cursors can only move forward", "Use NEXT, FORWARD or ALL.")
        if not reader.takes("next"):
            reader.takes("forward")
            if reader.takes("all"):
                count = None
            elif reader.next.kind is Kind.NUMBER and reader.next.value.isdecimal():
                if len(reader.next.value) > _MAX_COUNT_DIGITS:
                    raise reader.unexpected()
                count = int(reader.take().value)
        reader.takes("from", "in")
        return commands.FetchRows(reader.name(), count, is_move)

    return read


def _listen(tag: str) -> Callable[[TokenReader], Command]:
    def read(reader: TokenReader) -> Command:
        if not reader.takes("*"):
            reader.name()
        return commands.Ignored(tag)

    return read


_READERS: dict[str, Callable[[TokenReader], Command]] = {
    "begin": _begin,
    "start": _begin,
    "commit": _end(is_rollback=False),
    "end": _end(is_rollback=False),
    "rollback": _end(is_rollback=True),
    "abort": _end(is_rollback=True),
    "savepoint": _savepoint("SAVEPOINT"),
    "release": _savepoint("RELEASE"),
    "set": _set,
    "reset": _reset,
    "discard": _discard,
    "deallocate": _deallocate,
    "execute": parse_execute,
    "close": _close,
    "fetch": _fetch(is_move=False),
    "move": _fetch(is_move=True),
    "listen": _listen("LISTEN"),
    "unlisten": _listen("UNLISTEN"),
}
