"""Rewrites the date, time and interval literals of a statement that PostgreSQL accepts and DuckDB rejects."""

from __future__ import annotations

import contextlib
import re
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.sql.literals.values import TEMPORAL_TYPES, duckdb_text, parse_temporal
from dsdbd.sql.statements.source import Source
from dsdbd.sql.statements.statement import Edit, Statement, read_statement
from dsdbd.sql.statements.tokens import Kind
from dsdbd.sql.worker.parameter_types import TEMPORAL, infer_tree_types

if TYPE_CHECKING:
    from dsdbd.sql.literals.timestamps import Context
    from dsdbd.sql.worker.bound_statement import BoundStatement
    from dsdbd.sql.worker.instance import Instance

_COMMON = re.compile(
    r"\d{1,5}+|\d{4}-\d\d-\d\d(?>[T ]\d\d:\d\d:[0-5]\d(?>\.\d{1,6}+)?+(?>Z|[+-]\d\d(?>:\d\d)?+)?+)?+", re.ASCII
)
"""Matches common date and number strings that DuckDB and PostgreSQL interpret identically."""
_COMMON_INTERVAL = re.compile(r"\d++ ?(?:[smhdw]|(?:second|minute|hour|day|week|month|year)s?)", re.ASCII)
_POSSIBLE = re.compile(r"[^\d]{0,40}+\d|\s*+(?:now|today|tomorrow|yesterday|allballs|\+infinity)", re.ASCII | re.I)
_TYPE_NAMES = TEMPORAL | {name.upper(): name for name in TEMPORAL_TYPES} | {"DATETIME": "timestamp"}
_MAX_UNTYPED = 100
"""The maximum number of date- or time-like strings without a cast whose types are inferred in one statement.

If a statement has more such strings, they are left unchanged.
"""


def is_unusual_temporal(text: str, context: Context) -> bool:
    """Return True if PostgreSQL can read a string as a time or an interval, and DuckDB may read it differently."""
    if _POSSIBLE.match(text) and not _COMMON.fullmatch(text):
        for type_name in ("interval", "timestamptz", "time"):
            with contextlib.suppress(ValueError, OverflowError):
                parse_temporal(text, type_name, context)
                return True
    return False


def literal_edits(bound: BoundStatement, instance: Instance, context: Context) -> dict[Edit, str]:
    """Return the text edits that rewrite date, time and interval literals that DuckDB would otherwise reject.

    Each edit applies to the query ``bound.written``, and is mapped to the original text that it replaces.
    """
    strings, casts = _strings(bound.statement)
    unusual = {text for text in set(map(_text, strings)) if not _COMMON_INTERVAL.fullmatch(text)}
    unusual = {text for text in unusual if is_unusual_temporal(text, context)}
    indexes = [index for index, node in enumerate(strings) if _text(node) in unusual]
    if not indexes:
        return {}
    types = {index: _cast_type(casts[id(strings[index])]) for index in indexes if id(strings[index]) in casts}
    if 0 < len(indexes) - len(types) <= _MAX_UNTYPED:
        types |= _inferred_types(bound, instance, [index for index in indexes if index not in types])
    literals = {
        index: (_text(strings[index]), _TYPE_NAMES[kind]) for index, kind in types.items() if kind in _TYPE_NAMES
    }
    rejected = instance.rejected_literals(set(literals.values()))
    source, edits = Source(bound.written), {}
    for index, (text, type_name) in literals.items():
        if (text, type_name) not in rejected:
            continue
        # The parser reports no position for the string in "DATE '…'", only for the whole literal.
        start = strings[index]["query_location"]
        start = start if source.position(start) else casts.get(id(strings[index]), strings[index])["query_location"]
        token = next((token for token in source.tokens(start) if token.kind is Kind.STRING), None)
        if token is not None and token.value == text:
            with contextlib.suppress(ValueError, OverflowError):
                value = duckdb_text(parse_temporal(text, type_name, context))
                edits[Edit(token.start, token.end - token.start, f"'{value}'")] = f"'{text}'"
    return edits


def _strings(statement: Statement) -> tuple[list[Any], dict[int, Any]]:
    """Return the string constants that DuckDB may cast, and the explicit casts keyed by operand ID.

    A string that forms an entire SELECT or VALUES column remains a string, even in a UNION with timestamps.
    """
    strings, casts = [], {}
    for node in statement.typed_nodes:
        if node.get("class") == "CAST":
            casts[id(node["child"])] = node
        if "class" in node:
            operands = [node.get(key) for key in ("child", "left", "right", "input", "lower", "upper")]
            operands += [*node.get("children", ()), *(argument["expression"] for argument in node.get("arguments", ()))]
            strings += [one for one in operands if one and one.get("literal", {}).get("kind") == "STRING"]
    return strings, casts


def _text(constant: Any) -> str:
    return str(constant["literal"]["text"])


def _cast_type(cast: Any) -> str:
    return str(cast["type_expr"].get("type_name", "")).upper()


def _inferred_types(bound: BoundStatement, instance: Instance, indexes: list[int]) -> dict[int, str]:
    """Return the types of strings without a cast, as in ``time > 'yesterday'``, by treating them as parameters."""
    tree = msgspec.json.decode(msgspec.json.encode(instance.parse(bound.query).tree))
    strings, _ = _strings(read_statement(tree))
    if list(map(_text, strings)) != list(map(_text, _strings(bound.statement)[0])):
        return {}
    for index in indexes:
        del strings[index]["literal"]
        strings[index] |= {"class": "PARAMETER", "type": "VALUE_PARAMETER", "identifier": f"literal {index}"}
    types = infer_tree_types(instance, tree, {}) or {}
    return {index: types.get(f"literal {index}", "") for index in indexes}
