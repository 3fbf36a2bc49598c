"""Parses a statement with PostgreSQL's parser (libpg_query) into a tree of dictionaries."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, TypeAlias

import pgparse

from dsdbd.sql.interface import SqlError
from dsdbd.sql.postgresql.errors import SWITCH_DIALECT
from dsdbd.sql.statements.tokens import Kind, Unterminated, tokens

Node: TypeAlias = dict[str, Any]

_MAX_NAME_BYTES = 63
_MAX_DEPTH = 2_000
"""The maximum nesting depth of a statement.

libpg_query serializes its tree recursively, and a much deeper tree would overflow the C stack.
"""
_CHAINED_WORDS = frozenset(("at", "between", "collate", "ilike", "in", "is", "isnull", "like", "not", "notnull"))
_CHAINED_QUERIES = frozenset(("except", "intersect", "join", "union"))


def parse(text: str) -> list[Node]:
    """Return the parse tree of each statement in a string. Raises SqlError."""
    if "\0" in text:
        raise SqlError("a statement cannot contain the character U+0000", "Parser", text.index("\0") + 1)
    try:
        if len(text) > 2 * _MAX_DEPTH and _depth(text) > _MAX_DEPTH:
            raise too_complex()
        return [statement["stmt"] for statement in pgparse.parse(text)]
    except pgparse.PGQueryError as error:
        raise SqlError(f"{error.message}\n{SWITCH_DIALECT}", "Parser", error.position) from None
    except Unterminated as error:
        raise SqlError(str(error), "Parser", error.place + 1) from None


def too_complex() -> SqlError:
    """Return the error for a statement that exceeds the nesting or size limit of the translation."""
    return SqlError(
        "the statement exceeds the nesting limit of the postgresql dialect\nSplit long expressions with WITH.",
        "Too Deep",
    )


def _depth(text: str) -> int:
    """Return an upper bound on the operator nesting depth of a statement."""
    # Each open bracket tracks the operator count of its current list item, the depth of that item's deepest operand,
    # and the depth of its deepest item.
    levels = [[0, 0, 0]]
    queries = in_between = 0
    for token in tokens(text, 0, len(text)):
        level = levels[-1]
        word = token.value if token.kind in (Kind.WORD, Kind.SYMBOL) else ""
        if word in ("(", "[", "case"):
            levels.append([1, 0, 0])
        elif word in (")", "]", "end") and len(levels) > 1:
            operators, operand, item = levels.pop()
            levels[-1][1] = max(levels[-1][1], operators + operand, item)
        elif word == "and" and in_between:
            in_between -= 1
        elif word in (",", "and", "or", "when"):
            level[:] = 0, 0, max(level[2], level[0] + level[1])
        elif word in _CHAINED_QUERIES:
            queries += 1
        elif word in _CHAINED_WORDS or token.kind is Kind.SYMBOL:
            level[0] += 1
            in_between += word == "between"
    return queries + sum(max(operators + operand, item) for operators, operand, item in levels)


def truncated(name: str) -> str:
    """Return a name truncated to 63 bytes, as PostgreSQL's parser reports it."""
    return name.encode()[:_MAX_NAME_BYTES].decode(errors="ignore")


def long_names(text: str) -> dict[str, set[str]]:
    """Return the identifiers that the parser may have truncated, keyed by their truncated form."""
    found: dict[str, set[str]] = {}
    for token in tokens(text, 0, len(text)):
        if token.kind in (Kind.WORD, Kind.NAME) and may_be_truncated(token.value):
            found.setdefault(truncated(token.value), set()).add(token.value)
    return found


def may_be_truncated(name: str) -> bool:
    """Return True if a name is long enough that the parser may have truncated it."""
    return len(name.encode()) > _MAX_NAME_BYTES - 4


def unwrap(node: Node) -> tuple[str, Node]:
    """Return the kind of a PostgreSQL parse tree node, such as ``ColumnRef``, and the node's fields."""
    ((kind, fields),) = node.items()
    return kind, fields


def names(nodes: Sequence[Node]) -> list[str]:
    """Return the parts of a qualified name, with ``*`` represented as an empty string."""
    return [node["String"]["sval"] if "String" in node else "" for node in nodes]


def integer(node: Node) -> int | None:
    """Return the value of an integer constant, or None for any other node."""
    constant = node.get("A_Const", {})
    return constant["ival"].get("ival", 0) if "ival" in constant else None
