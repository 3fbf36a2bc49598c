"""Splits a PromQL query into tokens."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import TypeVar

from dsdbd.errors import QueryParseError
from dsdbd.promql.errors import parse_error
from dsdbd.text.scanning import TokenizerStalled

_Value = TypeVar("_Value")
NUMBER, STRING, WORD, END = "number", "string", "word", "end"
_PATTERN = r"""(?>[ \t\r\n]|\#[^\r\n]*+)*+(?:
    (?P<number>0[xX]\w*|\.?[0-9](?>[eE][+-][0-9]|[\w.])*+)
  | (?P<string>"(?>[^"\\\n]++|\\.)*+"|'(?>[^'\\\n]++|\\.)*+'|`[^`]*+`)
  | (?P<word>[a-zA-Z_COLON][\wCOLON]*+)
  | (?P<end>\Z)
  | (?P<symbol>[=!<>]=|[=!]~|[<>]/|.)
)"""
_TOKEN, _TOKEN_IN_BRACKETS = (
    re.compile(_PATTERN.replace("COLON", colon), re.VERBOSE | re.ASCII) for colon in (":", "")
)


class Tokens:
    """A cursor over the tokens of a query. ``kind``, ``text`` and ``position`` describe the current token."""

    def __init__(self, query: str) -> None:
        self.query = query
        self.kind = self.text = ""
        self.position = self._end = 0
        self._pattern = _TOKEN
        self.advance()

    def advance(self) -> str:
        """Move to the next token, and return the text of the token that was current."""
        text = self.text
        if text in ("[", "]"):
            self._pattern = _TOKEN_IN_BRACKETS if text == "[" else _TOKEN
        found = self._pattern.match(self.query, self._end)
        assert found is not None, "every character starts a token"
        self.kind = kind = found.lastgroup or ""
        self.text = found[kind]
        self.position, self._end = found.span(kind)
        if not self.text and kind != END:
            raise TokenizerStalled(self._end)
        return text

    def accept(self, *texts: str) -> str:
        """Skip the current token and return it in lowercase if it is one of ``texts``. Otherwise, return ""."""
        return self.advance().lower() if self.text.lower() in texts else ""

    def expect(self, text: str, expected: str = "") -> None:
        """Skip a required token. Raises QueryParseError."""
        if not self.accept(text):
            raise self.unexpected(expected or f'"{text}"')

    def value(self, kind: str, convert: Callable[[str], _Value], expected: str) -> _Value:
        """Skip a required literal and return its value. Raises QueryParseError."""
        if self.kind != kind:
            raise self.unexpected(expected)
        try:
            value = convert(self.text)
        except ValueError as error:
            raise self.error(str(error)) from None
        self.advance()
        return value

    def error(self, reason: str, position: int | None = None) -> QueryParseError:
        """Return an error at the given position, by default at the current token."""
        return parse_error(self.query, self.position if position is None else position, reason)

    def unexpected(self, expected: str) -> QueryParseError:
        """Return the error for a current token that is not allowed here."""
        if self.text in ('"', "'", "`"):
            return self.error("unterminated quoted string")
        shown = self.text[:40] if self.kind == STRING else f'"{self.text[:40]}"'
        return self.error(f"unexpected {'end of input' if self.kind == END else shown}, expected {expected}")
