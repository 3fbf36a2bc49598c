"""A cache of parsed statements keyed by query shape, for dashboards that repeat queries with new values.

The shape of a query is its text without its parameters. The parameters are strings, regular expressions after ``=~``
and ``!~``, numbers of at least ten digits, and quoted measurement names. A shape is parsed once with a unique marker in
place of each parameter. If every marker becomes a complete literal in the syntax tree, any other value of the same kind
is also a complete token and can be inserted directly into the tree. All other queries are cached by their exact text.

An entry depends only on its key, so entries are never invalidated.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from operator import itemgetter
from typing import Any, Final, TypeAlias

import msgspec

from dsdbd.errors import QueryParseError
from dsdbd.influxql import ast
from dsdbd.influxql.ast_show import SchemaStatement
from dsdbd.influxql.durations import UNIT_NS
from dsdbd.influxql.parser.lexer import Lexer
from dsdbd.influxql.parser.regexes import check_regex
from dsdbd.influxql.parser.statements import parse as parse_text
from dsdbd.limits import MAX_CACHED_STATEMENT_CHARS, MAX_STATEMENT_CACHE_BYTES
from dsdbd.model.sized_cache import SizedCache

_Statements: TypeAlias = tuple[ast.Statement, ...]
_Binder: TypeAlias = Callable[[Sequence[str]], Any]
"""A function that builds a syntax tree node by inserting a query's literal values into a cached template.

The function raises ValueError if a value is invalid.
"""

# Each alternative starts with a single-character match, so the regex engine can skip quickly to candidates.
_PARAMETER: Final = re.compile(
    r"""(
        '(?<![Zz]\(')(?<!\w')[^'\\\n]*'
      | /(?:(?<=~/)|(?<=~\ /))(?![*/])[^/\\\n]*+(?>(?:\\/|\\)[^/\\\n]*+)*+/
      | [0-9](?<![\w.][0-9])[0-9]{9,18}(?:ns|u|ms|s)?(?![\w.])
      | "(?:(?<=[\ \n][Ff][Rr][Oo][Mm]\ ")|(?<="\."))[^"\\\n]+"(?![^\ \n])
    )""",
    re.VERBOSE,
)
_DIGITS: Final = "0123456789"
_KINDS: Final = str.maketrans(_DIGITS + "u", "0" * len(_DIGITS) + "s")
"""A ``str.translate`` table that reduces the last character of a query literal to a code for its kind.

All digits map to ``0``, for example, so that queries that differ only in a number share a cache entry.
"""
_LAST: Final = itemgetter(-1)
_FIRST_MARKER: Final = 9_100_000_000_000_000_001
_MAX_INT64: Final = 2**63 - 1
_SCALARS: Final = frozenset({str, int, float, bool})
_BYTES_PER_CHAR: Final = 60
"""An upper bound on the memory that a syntax tree uses per character of the query."""
_ENTRY_BYTES: Final = 1_000

_cache: Final = SizedCache(MAX_STATEMENT_CACHE_BYTES, min_entries=16)


def parse(text: str, params: Mapping[str, object] | None = None) -> _Statements:
    """Parse a query like ``dsdbd.influxql.parser.statements.parse``, using a thread-safe cache.

    Statements are immutable, so callers may share them. Only SELECT and the SHOW statements that read shards are
    cached. Other statements are infrequent, and some contain passwords.

    Raises:
        QueryParseError: The query is invalid. Errors are not cached.
    """
    if len(text) > MAX_CACHED_STATEMENT_CHARS:
        return parse_text(text, params)
    if params:
        bound = _key_of_params(params)
        return parse_text(text, params) if bound is None else _parse_exact(text, params, bound)
    parts = _PARAMETER.split(text if text.isascii() and text.isprintable() else Lexer(text).text)
    values = parts[1::2]
    shape = ("".join(map(_LAST, values)).translate(_KINDS), *parts[::2])
    binder = _cache.get(shape)
    if binder is not None:
        try:
            text.encode()
            statements: _Statements = binder(values)
        except ValueError:
            return _parse_exact(text, None, "")
        return statements
    statements = parse_text(text)
    if _may_cache(statements):
        _cache.put(shape, _shape_binder(parts, statements), _size_bytes(text))
    return statements


def _parse_exact(text: str, params: Mapping[str, object] | None, bound: str) -> _Statements:
    key = None, text, bound
    binder = _cache.get(key)
    statements: _Statements = parse_text(text, params) if binder is None else binder(())
    if binder is None and _may_cache(statements):
        _cache.put(key, lambda _: statements, _size_bytes(text + bound))
    return statements


def _may_cache(statements: _Statements) -> bool:
    return all(isinstance(statement, ast.Select | SchemaStatement) for statement in statements)


def _size_bytes(text: str) -> int:
    return _ENTRY_BYTES + _BYTES_PER_CHAR * len(text)


def _key_of_params(params: Mapping[str, object]) -> str | None:
    """Return a statement cache key for a query's bound parameters.

    Return None if the parameters cannot be cached because they are too long or are not plain values.
    """
    if type(params) is not dict:
        return None
    for value in params.values():
        inner = value.values() if type(value) is dict else (value,)
        if not _SCALARS.issuperset(map(type, inner)):
            return None
    bound = repr(params)  # Using repr distinguishes 1, 1.0 and True, which are equal as dictionary keys.
    return bound if len(bound) <= MAX_CACHED_STATEMENT_CHARS else None


def _shape_binder(parts: Sequence[str], statements: _Statements) -> _Binder:
    """Return a function that builds a query's statements from new literal values, without parsing it again.

    ``parts`` is the query text, split so that fixed text alternates with the literals that may vary.
    """
    values = parts[1::2]
    if not values:
        return lambda _: statements
    marked, slots = list(parts), {}
    for slot, value in enumerate(values):
        marked[2 * slot + 1], marker = _marker(value, _FIRST_MARKER + slot)
        slots[marker] = slot
    try:
        binder = _binder(parse_text("".join(marked)), slots)
        if binder is not None and not slots and binder(values) == statements:
            return binder
    except (QueryParseError, ValueError):
        pass
    return _unbindable


def _unbindable(_: Sequence[str]) -> _Statements:
    raise ValueError("a parameter of this shape is not a literal")


def _marker(value: str, number: int) -> tuple[str, object]:
    """Return a unique placeholder for a literal in a query template, and the value that the placeholder parses to."""
    match value[-1]:
        case "'":
            return f"'{number}'", ast.StringLiteral(str(number))
        case "/":
            return f"/{number}/", ast.RegexLiteral(str(number))
        case '"':
            return f'"{number}"', str(number)
        case "s" | "u":
            return f"{number}ns", ast.DurationLiteral(number)
    return str(number), ast.IntegerLiteral(number)


def _binder(node: Any, slots: dict[object, int]) -> _Binder | None:
    """Return a function that copies the syntax tree ``node`` with literal values in place of its placeholders.

    Return None if the tree contains no placeholder. ``slots`` maps each placeholder to the index of its value; each
    placeholder that is found is removed from it.
    """
    if (literal := _LITERALS.get(type(node))) is not None:
        if node not in slots:
            return None
        slot = slots.pop(node)
        return lambda values: literal(values[slot])
    if isinstance(node, ast.Measurement) and node.name in slots:
        slot = slots.pop(node.name)
        return lambda values: ast.Measurement(values[slot][1:-1], None, node.database, node.retention_policy)
    if not isinstance(node, tuple | msgspec.Struct):
        return None
    children = list(node if isinstance(node, tuple) else msgspec.structs.astuple(node))
    binders = [(index, found) for index, child in enumerate(children) if (found := _binder(child, slots)) is not None]
    kind: Any = type(node)
    if kind is ast.BinaryExpr and binders:
        op, lhs, _ = children
        left, right = map(dict(binders).get, (1, 2))
        if left and right:
            return lambda values: kind(op, left(values), right(values))
        if right:
            return lambda values: kind(op, lhs, right(values))
    if len(children) == 1 and binders:
        only = binders[0][1]
        return (lambda values: (only(values),)) if kind is tuple else lambda values: kind(only(values))

    def bind(values: Sequence[str]) -> Any:
        bound = children.copy()
        for index, binder in binders:
            bound[index] = binder(values)
        return tuple(bound) if kind is tuple else kind(*bound)

    return bind if binders else None


def _regex(value: str) -> ast.RegexLiteral:
    pattern = value[1:-1].replace("\\/", "/")
    check_regex(pattern)
    return ast.RegexLiteral(pattern)


def _duration(value: str) -> ast.DurationLiteral:
    return ast.DurationLiteral(_int64(int(value.rstrip("mnsu")) * UNIT_NS[value.lstrip(_DIGITS)]))


def _int64(number: int) -> int:
    if number > _MAX_INT64:
        raise ValueError("the number is out of range")
    return number


_LITERALS: Final[Mapping[type, Callable[[str], ast.Expr]]] = {
    ast.StringLiteral: lambda value: ast.StringLiteral(value[1:-1]),
    ast.RegexLiteral: _regex,
    ast.DurationLiteral: _duration,
    ast.IntegerLiteral: lambda value: ast.IntegerLiteral(_int64(int(value))),
}
