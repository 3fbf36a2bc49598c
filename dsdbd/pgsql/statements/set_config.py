"""Recognizes a SELECT that calls PostgreSQL's ``set_config`` function. This module performs no I/O.

The SQL engine cannot change session settings, so it only evaluates the arguments of the calls, and the session then
applies them. This gives the same result as PostgreSQL if the calls are the last columns of a SELECT that returns at
most one row, and if nothing that could depend on a call is evaluated after it. The engine rejects a call in any other
position.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.pgsql.statements.commands import Query, SetConfig
from dsdbd.pgsql.statements.tokens import END
from dsdbd.sql.statements.tokens import Kind, Token

if TYPE_CHECKING:
    from dsdbd.pgsql.statements.tokens import TokenReader

_COLUMNS_END = ("from", "where")
_CLAUSES = ("distinct", "except", "fetch", "group", "having", "intersect", "limit", "offset", "order", "union")
_CONSTANT_WORDS = frozenset(("as", "bool", "boolean", "cast", "false", "null", "text", "true", "varchar"))
_ARGUMENT_TYPES = ("text", "text", "boolean")


def parse_set_config(reader: TokenReader, text: str, end: int) -> SetConfig | None:
    """Return the command for a SELECT whose last columns are ``set_config`` calls, or None. Raises PgsqlError."""
    start = reader.take().start
    columns = [_expression(reader, ",", *_COLUMNS_END, *_CLAUSES)]
    while reader.takes(","):
        columns.append(_expression(reader, ",", *_COLUMNS_END, *_CLAUSES))
    tail = "" if reader.next is END else text[reader.next.start : end]
    _expression(reader, *_CLAUSES)
    calls = [_call(column) for column in columns]
    first = next((index for index, call in enumerate(calls) if call is not None), None)
    if first is None or reader.next is not END:
        return None
    names: list[str] = []
    arguments = []
    for call in calls[first:]:
        if call is None:
            return None
        name, values = call
        if names and not all(_is_constant(token) for value in values for token in value):
            message = "only the first set_config call of a statement can have computed arguments"
            raise PgsqlError(SqlState.NOT_SUPPORTED, message, "Use literals or parameters, or separate statements.")
        names.append(name)
        for value, kind in zip(values, _ARGUMENT_TYPES, strict=True):
            arguments.append(f"CAST({text[value[0].start : value[-1].end]} AS {kind})")
    return SetConfig(Query(f"{text[start : columns[first][0].start]} {', '.join(arguments)} {tail}"), tuple(names))


def _expression(reader: TokenReader, *ends: str) -> list[Token]:
    """Consume and return the tokens of one expression, up to the first token in ``ends`` that is outside brackets."""
    found, depth = [], 0
    while reader.next is not END and (depth or not reader.sees(*ends)):
        depth += reader.sees("(", "[") - reader.sees(")", "]")
        found.append(reader.take())
    return found


def _call(column: list[Token]) -> tuple[str, list[list[Token]]] | None:
    """Return the column name and the three arguments if a column is a plain call of ``set_config``."""
    words = [token.value if token.kind is not Kind.STRING else "" for token in column]
    start = 2 if words[:2] == ["pg_catalog", "."] else 0
    if words[start : start + 2] != ["set_config", "("]:
        return None
    arguments: list[list[Token]] = [[]]
    depth = 0
    for index in range(start + 2, len(column)):
        symbol = column[index].value if column[index].kind is Kind.SYMBOL else ""
        depth += (symbol in ("(", "[")) - (symbol in (")", "]"))
        if depth < 0:
            name = _column_name(column[index + 1 :])
            is_complete = len(arguments) == len(_ARGUMENT_TYPES) and all(arguments)
            return (name, arguments) if name and is_complete else None
        if symbol == "," and not depth:
            arguments.append([])
        else:
            arguments[-1].append(column[index])
    return None


def _column_name(rest: list[Token]) -> str:
    """Return the column name given by the tokens that follow a ``set_config`` call in a select list.

    Return an empty string if the tokens are anything other than an optional alias.
    """
    match rest:
        case []:
            return "set_config"
        case [Token(Kind.WORD, "as"), alias] | [alias] if alias.kind in (Kind.WORD, Kind.NAME):
            return "" if len(rest) == 1 and alias.value in ("isnull", "notnull") else alias.value
    return ""


def _is_constant(token: Token) -> bool:
    return token.kind not in (Kind.WORD, Kind.NAME) or token.value in _CONSTANT_WORDS
