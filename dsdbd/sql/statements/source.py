"""Finds tokens and names in a statement's text, given the byte offsets that DuckDB's parser reports.

This module performs no I/O.
"""

from __future__ import annotations

import contextlib
import itertools
from collections.abc import Iterator

from dsdbd.sql.interface import SqlError
from dsdbd.sql.statements.statement import Edit, TableName
from dsdbd.sql.statements.tokens import Kind, Token, Unterminated, tokens

_TO_ASCII = bytes(range(128)) + b"a" * 128
_BEFORE_TABLE = frozenset(("desc", "describe", "show", "summarize", "table"))
"""The keywords after which DuckDB's parser does not report the location of a table name."""


class Source:
    """The text of a statement, tokenized with one character per byte so that all offsets are byte offsets."""

    def __init__(self, text: str) -> None:
        self._data = text.encode()
        self._ascii = self._data.translate(_TO_ASCII).decode()

    def tokens(self, start: int = 0) -> Iterator[Token]:
        """Yield the tokens starting at a byte offset. Use ``name`` to get the exact value of an identifier."""
        with contextlib.suppress(Unterminated):
            yield from tokens(self._ascii, start, len(self._ascii))

    def name(self, token: Token) -> str:
        """Return an identifier with its original spelling, without quotes."""
        text = self._data[token.start : token.end].decode()
        return text[1:-1].replace(text[0] * 2, text[0]) if token.kind in (Kind.NAME, Kind.STRING) else text

    def dotted_names(self) -> Iterator[TableName]:
        """Yield every maximal sequence of identifiers that are joined by dots."""
        path: list[str] = []
        start, follows_dot = 0, False
        for token in self.tokens():
            is_name, is_dot = token.kind in (Kind.WORD, Kind.NAME), token.kind is Kind.SYMBOL and token.value == "."
            if path and not is_dot and not (is_name and follows_dot):
                yield TableName(tuple(path), start)
                path = []
            if is_name:
                start = start if path else token.start
                path.append(self.name(token))
            follows_dot = is_dot
        if path:
            yield TableName(tuple(path), start)

    def position(self, offset: int) -> int:
        """Convert a byte offset to a 1-based character position, or return 0 if the offset is unknown."""
        return len(self._data[:offset].decode()) + 1 if offset < len(self._data) else 0

    def replace(self, name: TableName, text: str) -> list[Edit]:
        """Return the text edits that replace a possibly qualified table or column name in the statement with ``text``.

        Raises SqlError if the name is not at the offset that the parser reported.
        """
        starts = [name.start]
        if name.start >= len(self._data):
            pairs = itertools.pairwise(self.tokens())
            starts = [one.start for word, one in pairs if word.kind is Kind.WORD and word.value in _BEFORE_TABLE]
        else:
            # For ``alias: table``, the parser reports the offset of the alias.
            head = list(itertools.islice(self.tokens(name.start), 3))
            if len(head) == 3 and (head[1].kind, head[1].value) == (Kind.SYMBOL, ":") and head[2].value != ":":
                starts = [head[2].start]
        edits = []
        for start in starts:
            found = list(itertools.islice(self.tokens(start), 2 * len(name.path) - 1))
            if tuple(map(self.name, found[::2])) == name.path and all(dot.value == "." for dot in found[1::2]):
                space = " " if self._ascii[start - 1 : start].isalnum() else ""  # as in FROM"cpu"
                edits.append(Edit(start, found[-1].end - start, space + text))
        if not edits:
            raise SqlError(
                f'cannot resolve the name "{name.path[-1]}" as written; enclose it in plain double quotes',
                "Parser",
                self.position(name.start),
            )
        return edits
