"""The tokens of a statement with all that stands between them, so that it can be written again."""

from __future__ import annotations

from collections.abc import Iterator

import msgspec

from dsdbd.sql.statements.tokens import Kind, Unterminated, tokens

_OPERATORS = frozenset("-+*/<>=~!@#%^&|`?")
_MAX_OPERATOR_CHARS = 63
_KINDS = {Kind.WORD: "name", Kind.NAME: "name", Kind.STRING: "string"}


class Token(msgspec.Struct, frozen=True):
    """``space``: blanks and comments before it. ``kind``: ``string``, ``name`` or ``other``. The last one is empty."""

    space: str
    text: str
    kind: str

    @property
    def name(self) -> str:
        """The name that it is, as PostgreSQL compares names; empty for a token that is none."""
        if self.kind != "name":
            return ""
        return self.text[1:-1].replace('""', '"') if self.text.startswith('"') else self.text.lower()


def tokens_of(text: str) -> Iterator[Token]:
    """All tokens; their spaces and texts one after another are ``text``. What has no end is one string."""
    place, symbol = 0, Token("", "", "other")
    try:
        for found in tokens(text, 0, len(text)):
            token = Token(text[place : found.start], text[found.start : found.end], _KINDS.get(found.kind, "other"))
            place = found.end
            if _are_one(symbol, token):
                symbol = Token(symbol.space, symbol.text + token.text, "other")
                continue
            if symbol.text:
                yield symbol
            symbol = token
        rest = ""
    except Unterminated:
        rest = text[place:]
    if symbol.text:
        yield symbol
    if rest:
        yield Token("", rest, "string")
        place = len(text)
    yield Token(text[place:], "", "other")


def _are_one(first: Token, second: Token) -> bool:
    """Whether two symbols are one operator, such as ``::`` and ``!~``."""
    if second.space or first.kind != "other" or second.kind != "other":
        return False
    return first.text == second.text == ":" or (
        0 < len(first.text) < _MAX_OPERATOR_CHARS and {*first.text, *second.text} <= _OPERATORS
    )
