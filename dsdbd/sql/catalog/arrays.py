"""Rewrites PostgreSQL array literals, such as ``'{a,b}'::text[]`` and ``= ANY('{1,2}')``, which DuckDB cannot read."""

from __future__ import annotations

import re
from collections import deque
from typing import TypeAlias

from dsdbd.sql.catalog.names import string_literal
from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.tokens import Kind, Token, Unterminated, tokens
from dsdbd.text.scanning import match_token

Array: TypeAlias = list["str | Array | None"]

_MAX_DIMENSIONS = 6
_MAX_TYPE_TOKENS = 12
_SPACES = r"[ \t\n\r\v\f]*+"
_PART = re.compile(
    rf"""{_SPACES}(?:
        (?P<symbol>[{{}},])
        |"(?P<quoted>(?>[^"\\]++|\\.)*+)"
        |(?P<plain>(?>{_SPACES}(?:[^{{}},"\\ \t\n\r\v\f]++|\\.))++)
    ){_SPACES}""",
    re.VERBOSE | re.DOTALL,
)
_ARRAY_TYPE = re.compile(
    r"(?:: :|(?P<as>as)) (?:pg_catalog \. )?\w+ (?:precision |varying )?(?:\( \d+ (?:, \d+ )?\) )?"
    r"(?:with(?:out)? time zone )?(?:\[ (?:\d+ )?\]|array\b)"
)
"""Matches a cast to an array type. The input must have a space after each token."""
_NUMBER = re.compile(r"[+-]?\d++(?:\.\d++)?")
_MEMBERSHIP = {("=", "any"): "IN", ("=", "some"): "IN", ("<>", "all"): "NOT IN", ("!=", "all"): "NOT IN"}


def rewrite_arrays(text: str) -> str:
    """Return a statement with ``ARRAY[…]`` or ``IN (…)`` in place of its array literals. Raises SqlError."""
    if "{" not in text:
        return text
    try:
        found = list(tokens(text, 0, len(text)))
    except Unterminated:
        return text
    parts, position = [], 0
    for index, token in enumerate(found):
        if token.kind is Kind.STRING and token.value.lstrip().startswith("{") and (edit := _edit(found, index)):
            start, end, replacement = edit
            parts += [text[position:start], " ", replacement]
            position = end
    return "".join([*parts, text[position:]])


def _edit(found: list[Token], index: int) -> tuple[int, int, str] | None:
    """Return the edit that rewrites the string token at ``index`` as a DuckDB array or IN list.

    The edit is a start offset, an end offset and the new text. Return None if the statement does not use the string as
    an array.
    """
    literal = found[index]
    before = [*[""] * 4, *map(_word, found[max(index - 4, 0) : index])]
    after = [*map(_word, found[index + 1 : index + _MAX_TYPE_TOKENS]), ""]
    cast = _ARRAY_TYPE.match(" ".join(after))
    if cast and (not cast["as"] or before[-2:] in (["cast", "("], ["try_cast", "("])):
        return literal.start, literal.end, _constructor(parse_array(literal.value))
    if before[-2] not in ("any", "some", "all") or before[-1] != "(" or after[0] != ")":
        return None
    elements = _flattened(parse_array(literal.value))
    length = 2 if before[-4] in ("<", ">", "!") else 1
    membership = _MEMBERSHIP.get(("".join(before[-2 - length : -2]), before[-2]))
    if membership and elements:
        # DuckDB casts the strings in an IN list to the type of the left operand, as PostgreSQL does with the array.
        listed = ", ".join("NULL" if one is None else string_literal(one) for one in elements)
        return found[index - 2 - length].start, found[index + 1].end, f"{membership} ({listed})"
    # Other operators need a typed array. If the left operand has a different type, DuckDB requires an explicit cast.
    is_comparison = before[-3] in ("<", ">", "=")
    if is_comparison and all(one is None or _NUMBER.fullmatch(one) for one in elements):
        return literal.start, literal.end, f"ARRAY[{', '.join(one or 'NULL' for one in elements)}]"
    return literal.start, literal.end, _constructor(list(elements))


def _word(token: Token) -> str:
    return "'" if token.kind is Kind.STRING else token.value


def parse_array(text: str) -> Array:
    """Return the elements of an array literal. Raises SqlError if it is malformed."""
    parts: deque[re.Match[str]] = deque()
    position = 0
    while position < len(text):
        part = match_token(_PART, text, position)
        if part is None:
            raise _malformed(text)
        parts.append(part)
        position = part.end()
    try:
        array = _element(parts, 0)
        _shape(array)
    except (IndexError, ValueError):
        raise _malformed(text) from None
    if parts or not isinstance(array, list):
        raise _malformed(text)
    return array


def _element(parts: deque[re.Match[str]], depth: int) -> str | Array | None:
    """Consume one element, which may be an array. Raises IndexError or ValueError if it is malformed."""
    part = parts.popleft()
    if part["symbol"] is None:
        is_null = part["plain"] is not None and part["plain"].upper() == "NULL"
        return None if is_null else re.sub(r"(?s)\\(.)", r"\1", part["plain"] or part["quoted"])
    if part["symbol"] != "{" or depth == _MAX_DIMENSIONS:
        raise ValueError
    elements: Array = []
    separator = parts.popleft()["symbol"] if parts[0]["symbol"] == "}" else ","
    while separator == ",":
        elements.append(_element(parts, depth + 1))
        separator = parts.popleft()["symbol"]
    if separator != "}" or (depth and not elements):
        raise ValueError
    return elements


def _shape(element: str | Array | None) -> tuple[int, ...]:
    """Return the length of each dimension. Raises ValueError if the subarrays have different shapes."""
    if not isinstance(element, list):
        return ()
    (inner,) = set(map(_shape, element)) or {()}
    return (len(element), *inner)


def _flattened(element: str | Array | None) -> list[str | None]:
    return [one for inner in element for one in _flattened(inner)] if isinstance(element, list) else [element]


def _constructor(element: str | Array | None) -> str:
    if isinstance(element, list):
        return f"ARRAY[{', '.join(map(_constructor, element))}]"
    return "NULL" if element is None else string_literal(element)


def _malformed(text: str) -> SqlError:
    return SqlError(f'malformed array literal: "{text[:100]}"\nUse the form \'{{a,"b c",NULL}}\'.', "Conversion")
