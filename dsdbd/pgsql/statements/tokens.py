"""Reads the tokens of statements from PostgreSQL clients. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.sql.statements.tokens import TOKEN, TOKEN_OR_PLAIN, Kind, Token, Unterminated, tokens

if TYPE_CHECKING:
    import re
    from collections.abc import Iterator

END = Token(Kind.SYMBOL, "", -1, -1)
"""The sentinel token that marks the end of a statement."""


def split_statements(text: str) -> Iterator[tuple[int, int]]:
    """Yield the start and end position of each semicolon-separated statement. Raises PgsqlError."""
    start = 0
    for token in _tokens(text, 0, len(text), TOKEN_OR_PLAIN):
        if token.kind is Kind.SYMBOL and token.value == ";":
            yield start, token.start
            start = token.end
    yield start, len(text)


def _tokens(text: str, start: int, end: int, pattern: re.Pattern[str]) -> Iterator[Token]:
    """Yield the tokens of ``text[start:end]``. Raises PgsqlError for an unterminated token."""
    try:
        yield from tokens(text, start, end, pattern)
    except Unterminated as error:
        raise PgsqlError(SqlState.SYNTAX, str(error), position=error.place + 1) from error


class TokenReader:
    """Reads the tokens of one statement in order. Methods raise PgsqlError on an unexpected token."""

    def __init__(self, text: str, start: int, end: int) -> None:
        self._text = text
        self._tokens = _tokens(text, start, end, TOKEN)
        self.next = next(self._tokens, END)

    def take(self) -> Token:
        """Consume and return the next token."""
        taken, self.next = self.next, next(self._tokens, END)
        return taken

    def takes(self, *words: str) -> bool:
        """Consume the next token and return True if it is one of the given keywords or symbols."""
        if not self.sees(*words):
            return False
        self.take()
        return True

    def sees(self, *words: str) -> bool:
        """Return True if the next token is one of the given keywords or symbols, without consuming it."""
        return self.next.kind in (Kind.WORD, Kind.SYMBOL) and self.next.value in words

    def expect(self, *words: str) -> None:
        """Consume the next token, which must be one of the given keywords or symbols."""
        if not self.takes(*words):
            raise self.unexpected()

    def name(self) -> str:
        """Consume and return a quoted or unquoted identifier."""
        if self.next.kind not in (Kind.WORD, Kind.NAME):
            raise self.unexpected()
        return self.take().value

    def string(self) -> str:
        """Consume a string literal and return its value."""
        if self.next.kind is not Kind.STRING:
            raise self.unexpected()
        return self.take().value

    def expect_end(self) -> None:
        """Raise a syntax error if any tokens remain."""
        if self.next is not END:
            raise self.unexpected()

    def skip_parentheses(self) -> tuple[int, int]:
        """Consume a parenthesized group, and return the start and end position of its contents."""
        start = self.next.end
        self.expect("(")
        depth = 1
        while depth:
            if self.next is END:
                raise self.unexpected()
            token = self.take()
            if token.kind is Kind.SYMBOL:
                depth += (token.value == "(") - (token.value == ")")
        return start, token.start

    def unexpected(self) -> PgsqlError:
        """Return a syntax error that points at the next token."""
        if self.next is END:
            return PgsqlError(SqlState.SYNTAX, "syntax error at end of input", position=len(self._text) + 1)
        found = self._text[self.next.start : self.next.end][:100]
        return PgsqlError(SqlState.SYNTAX, f'syntax error at or near "{found}"', position=self.next.start + 1)
