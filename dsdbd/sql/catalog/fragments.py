"""An output buffer for a translated statement, in which the most recent expression can be rewritten."""

from __future__ import annotations

import re

import msgspec

from dsdbd.limits import MAX_CATALOG_EXPRESSION_CHARS
from dsdbd.sql.catalog.tokens import Token
from dsdbd.sql.interface import SqlError

_WORDS_BEFORE_BRACKETS = (
    "all and any as between by case distinct else except exists filter from group having ilike in intersect is join "
    "like limit not on or order over select some then union using values when where with within"
)
_NON_FUNCTION_WORDS = frozenset(_WORDS_BEFORE_BRACKETS.split())


class Fragment(msgspec.Struct):
    """A token or a rewritten expression in the output of the PostgreSQL-to-DuckDB catalog query translator.

    ``start`` is the index of the first fragment of the expression that ends with this fragment. ``name`` is the column
    name that PostgreSQL would assign to the expression, if DuckDB would choose a different name.
    """

    space: str
    text: str
    start: int
    name: str = ""


class Bracket(msgspec.Struct):
    """A bracket that has been opened but not yet closed in a statement that is being translated.

    It records the bracket's index in the translated output, the preceding word, and the indexes of the commas inside
    it.
    """

    place: int
    word: str
    commas: list[int]

    @property
    def function(self) -> str:
        """The name of the function that the bracket belongs to, or an empty string if it is not a call."""
        return "" if self.word in _NON_FUNCTION_WORDS else self.word


class Fragments:
    """The part of a statement that has been translated so far.

    It consists of a list of fragments (tokens or rewritten expressions) and a stack of open brackets.
    """

    def __init__(self) -> None:
        self._all: list[Fragment] = []
        self.brackets: list[Bracket] = []

    def __len__(self) -> int:
        return len(self._all)

    def __str__(self) -> str:
        return "".join(fragment.space + fragment.text for fragment in self._all)

    @property
    def name(self) -> str:
        """PostgreSQL's column name for the most recently translated expression, or "" if DuckDB uses the same name."""
        return self._all[-1].name if self._all else ""

    def last(self, count: int) -> list[str]:
        """Return the text of the last ``count`` tokens of the translated output, padded in front with empty strings."""
        return [*[""] * count, *(fragment.text for fragment in self._all[-count:])][-count:]

    @property
    def operand(self) -> int:
        """The index in the translated output at which the most recent expression starts."""
        return self._all[-1].start if self._all else 0

    def write(self, token: Token, text: str | None = None, start: int | None = None) -> None:
        """Append a token to the translated output, or append ``text`` instead of the token's own text.

        ``start`` is the index in the output of the expression that the token belongs to.
        """
        place = len(self._all) if start is None else start
        self._all.append(Fragment(token.space, token.text if text is None else text, place))

    def open(self, token: Token) -> None:
        """Append an opening bracket."""
        word = self.last(1)[0].lower().strip('"') if token.text == "(" else ""
        self.brackets.append(Bracket(len(self._all), word if re.fullmatch(r"[a-z_]\w*", word) else "", []))
        self.write(token)

    def comma(self, token: Token) -> None:
        """Append a comma, and record its index in the innermost open bracket."""
        if self.brackets:
            self.brackets[-1].commas.append(len(self._all))
        self.write(token)

    def close(self, token: Token) -> Bracket:
        """Append a closing bracket, and return the matching open bracket."""
        bracket = self.brackets.pop()
        start = bracket.place
        is_subscript = token.text == "]" and start and re.match(r"[\w\")\]]", self._all[start - 1].text[-1:])
        if bracket.function or is_subscript:
            start = self._all[start - 1].start
        self.write(token, start=start)
        self._all[-1].name = bracket.function
        return bracket

    def end_window(self, bracket: Bracket) -> None:
        """Treat a completed OVER clause and the preceding function call as one expression, named after the function."""
        if bracket.place > 1 and (call := self._all[bracket.place - 2]).name:
            self._all[-1].start, self._all[-1].name = call.start, call.name

    def arguments(self, bracket: Bracket) -> list[str]:
        """Return the comma-separated arguments inside the bracket that was just closed."""
        begins, ends = [bracket.place, *bracket.commas], [*bracket.commas, len(self._all) - 1]
        found = [self.text_from(begin + 1, end) for begin, end in zip(begins, ends, strict=True)]
        return [] if found == [""] else found

    def text_from(self, begin: int, end: int | None = None) -> str:
        """Return the text of the translated output from token index ``begin`` up to ``end``."""
        return "".join(fragment.space + fragment.text for fragment in self._all[begin:end]).strip()

    def replace(self, start: int, text: str, name: str = "") -> None:
        """Replace the end of the translated output, from token index ``start``, with the expression ``text``.

        ``name`` is the column name of the new expression, and defaults to the name of the last replaced token. Raises
        SqlError if ``text`` is too long.
        """
        if len(text) > MAX_CATALOG_EXPRESSION_CHARS:
            raise SqlError("an expression with PostgreSQL functions or casts is too long", "Parser")
        space, name = self._all[start].space, name or self.name
        del self._all[start:]
        self._all.append(Fragment(space, text, start, name))
