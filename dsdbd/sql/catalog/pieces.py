"""The new text of a statement while it is written: expressions that have just ended can still be changed."""

from __future__ import annotations

import re

import msgspec

from dsdbd.limits import MAX_CATALOG_EXPRESSION
from dsdbd.sql.answer import SqlError
from dsdbd.sql.catalog.tokens import Token

_WORDS_BEFORE_BRACKETS = (
    "all and any as between by case distinct else except exists filter from group having ilike in intersect is join "
    "like limit not on or order over select some then union using values when where with within"
)
_NO_FUNCTIONS = frozenset(_WORDS_BEFORE_BRACKETS.split())


class Piece(msgspec.Struct):
    """A token or an expression. ``start``: the piece with which the expression begins that ends with this one.

    ``name``: that of a column with this expression in PostgreSQL, where DuckDB takes another one.
    """

    space: str
    text: str
    start: int
    name: str = ""


class Bracket(msgspec.Struct):
    """An open bracket: its place, the function or word before it, and the commas between its arguments."""

    place: int
    word: str
    commas: list[int]

    @property
    def function(self) -> str:
        """The function whose arguments it has; empty for other brackets."""
        return "" if self.word in _NO_FUNCTIONS else self.word


class Pieces:
    """What has been written so far."""

    def __init__(self) -> None:
        self._all: list[Piece] = []
        self.brackets: list[Bracket] = []

    def __len__(self) -> int:
        return len(self._all)

    def __str__(self) -> str:
        return "".join(piece.space + piece.text for piece in self._all)

    @property
    def name(self) -> str:
        """The name of a column with the expression that ends here; empty where DuckDB finds it."""
        return self._all[-1].name if self._all else ""

    def last(self, count: int) -> list[str]:
        """The texts of the last pieces; empty ones before the first."""
        return [*[""] * count, *(piece.text for piece in self._all[-count:])][-count:]

    @property
    def operand(self) -> int:
        """The place of the expression that ends here."""
        return self._all[-1].start if self._all else 0

    def write(self, token: Token, text: str | None = None, start: int | None = None) -> None:
        """Append a token, or ``text`` in its place; ``start`` for one that ends a longer expression."""
        place = len(self._all) if start is None else start
        self._all.append(Piece(token.space, token.text if text is None else text, place))

    def open(self, token: Token) -> None:
        """Append an opening bracket."""
        word = self.last(1)[0].lower().strip('"') if token.text == "(" else ""
        self.brackets.append(Bracket(len(self._all), word if re.fullmatch(r"[a-z_]\w*", word) else "", []))
        self.write(token)

    def comma(self, token: Token) -> None:
        """Append a comma."""
        if self.brackets:
            self.brackets[-1].commas.append(len(self._all))
        self.write(token)

    def close(self, token: Token) -> Bracket:
        """Append a closing bracket; returns what it closes."""
        bracket = self.brackets.pop()
        start = bracket.place
        is_subscript = token.text == "]" and start and re.match(r"[\w\")\]]", self._all[start - 1].text[-1:])
        if bracket.function or is_subscript:
            start = self._all[start - 1].start
        self.write(token, start=start)
        self._all[-1].name = bracket.function
        return bracket

    def end_window(self, bracket: Bracket) -> None:
        """Make the OVER clause that has just been closed a part of the call before it, which names the column."""
        if bracket.place > 1 and (call := self._all[bracket.place - 2]).name:
            self._all[-1].start, self._all[-1].name = call.start, call.name

    def arguments(self, bracket: Bracket) -> list[str]:
        """What stands in a bracket that has just been closed, between its commas."""
        begins, ends = [bracket.place, *bracket.commas], [*bracket.commas, len(self._all) - 1]
        found = [self.text_from(begin + 1, end) for begin, end in zip(begins, ends, strict=True)]
        return [] if found == [""] else found

    def text_from(self, begin: int, end: int | None = None) -> str:
        """The text of some pieces."""
        return "".join(piece.space + piece.text for piece in self._all[begin:end]).strip()

    def replace(self, start: int, text: str, name: str = "") -> None:
        """Write another expression in the place of the pieces from ``start``. Raises SqlError for a very long one.

        ``name``: that of a column with it, if it is not that of the last piece.
        """
        if len(text) > MAX_CATALOG_EXPRESSION:
            raise SqlError("an expression with functions or casts of PostgreSQL is too long", "Parser")
        space, name = self._all[start].space, name or self.name
        del self._all[start:]
        self._all.append(Piece(space, text, start, name))
