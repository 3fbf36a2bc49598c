"""Tokenizes a statement and preserves whitespace and comments, so that its text can be reconstructed."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from dsdbd.sql.statements.tokens import Kind, Unterminated, tokens

_OPERATORS = frozenset("-+*/<>=~!@#%^&|`?")
_MAX_OPERATOR_CHARS = 63
_KINDS = {Kind.WORD: "name", Kind.NAME: "name", Kind.STRING: "string"}


class Token(msgspec.Struct, frozen=True):
    """A token with the whitespace and comments (``space``) that precede it.

    ``kind`` is ``string``, ``name`` or ``other``. The last token of a statement has an empty ``text``.
    """

    space: str
    text: str
    kind: str

    @property
    def name(self) -> str:
        """The identifier, unquoted or lowercased as in PostgreSQL, or an empty string for other tokens."""
        if self.kind != "name":
            return ""
        return self.text[1:-1].replace('""', '"') if self.text.startswith('"') else self.text.lower()


def tokens_of(text: str) -> Iterator[Token]:
    """Yield tokens whose ``space`` and ``text`` concatenate to the original statement.

    An unterminated string or comment, with everything after it, becomes a single string token.
    """
    position, symbol = 0, Token("", "", "other")
    try:
        for found in tokens(text, 0, len(text)):
            token = Token(text[position : found.start], text[found.start : found.end], _KINDS.get(found.kind, "other"))
            position = found.end
            if _form_operator(symbol, token):
                symbol = Token(symbol.space, symbol.text + token.text, "other")
                continue
            if symbol.text:
                yield symbol
            symbol = token
        rest = ""
    except Unterminated:
        rest = text[position:]
    if symbol.text:
        yield symbol
    if rest:
        yield Token("", rest, "string")
        position = len(text)
    yield Token(text[position:], "", "other")


def _form_operator(first: Token, second: Token) -> bool:
    """Return True if two adjacent symbols form one operator, such as ``::`` or ``!~``."""
    if second.space or first.kind != "other" or second.kind != "other":
        return False
    return first.text == second.text == ":" or (
        0 < len(first.text) < _MAX_OPERATOR_CHARS and {*first.text, *second.text} <= _OPERATORS
    )
