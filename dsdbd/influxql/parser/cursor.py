"""The parser's token cursor, which reads typed values, substitutes bound parameters and reports error positions."""

from __future__ import annotations

import math
import re
from collections.abc import Mapping

from dsdbd.errors import QueryParseError
from dsdbd.influxql.durations import parse_duration
from dsdbd.influxql.parser.lexer import (
    KIND_OF_GROUP,
    KIND_OF_WORD,
    OTHER_TOKEN,
    QUOTED_NAME,
    SYMBOL,
    WORD,
    Lexer,
    Token,
    common_token,
)
from dsdbd.influxql.parser.regexes import check_reading_regex, check_regex
from dsdbd.limits import MAX_QUERY_NESTING

PREFIX = "error parsing query: "
_BEFORE_REGEX = frozenset({"EOF", "/", "REGEX", "BADREGEX"})
_MAX_INT32 = 2**31 - 1
_MAX_INT64 = 2**63 - 1
_MAX_UINT64 = 2**64 - 1


def _as_token(place: re.Match[str] | Token | None) -> Token:
    assert place is not None
    return place if isinstance(place, Token) else common_token(place)


class Cursor:
    """A position in the token stream of a query, together with the values of the bound parameters.

    ``kind`` and ``text`` describe the lookahead token. ``quoted`` is True if that token is a double-quoted identifier
    or comes from a bound parameter. ``operators`` counts the operators and calls read so far. Token positions are
    computed only when an error needs them.
    """

    __slots__ = (
        "_common_tokens",
        "_lexer",
        "_next",
        "_params",
        "_previous",
        "is_reading",
        "kind",
        "nesting",
        "operators",
        "quoted",
        "text",
    )

    def __init__(self, text: str, params: Mapping[str, object]) -> None:
        self._lexer = Lexer(text)
        self._params = params
        self._common_tokens = self._lexer.common_tokens()
        self._next: re.Match[str] | Token | None = None
        self._previous: re.Match[str] | Token | None = None
        self.kind, self.text, self.quoted = "", "", False
        self.is_reading = False
        """Whether the statement only uses its regexes to read, whereas a delete or a definition stores them."""
        self.nesting = 0
        self.operators = 0
        self.advance()

    # --- tokens

    def keyword(self) -> str:
        """Return the kind of the next token, treating an unquoted identifier as a non-reserved keyword."""
        return self.text.upper() if self.kind == "IDENT" and not self.quoted else self.kind

    def advance(self) -> None:
        """Consume the next token."""
        self._previous = self._next
        self._next = match = next(self._common_tokens)
        group = match.lastindex
        if group == WORD:
            text = match[WORD]
            self.kind = kind = KIND_OF_WORD.get(text) or KIND_OF_WORD.get(text.upper(), "IDENT")
            self.text = text if kind == "IDENT" else ""
            self.quoted = False
        elif group == SYMBOL:
            self.kind = match[SYMBOL]
            self.text = ""
        elif group == OTHER_TOKEN or group is None:
            self._scan(match.start())
        else:
            self.kind = KIND_OF_GROUP[group]
            self.text = match[group]
            self.quoted = group == QUOTED_NAME

    def _scan(self, end: int) -> None:
        """Scan a token that the fast-path regex for common tokens does not match.

        Scanning starts at offset ``end`` of the query, before any whitespace.
        """
        before = self._previous
        self._lexer.resume(end, after_word=isinstance(before, re.Match) and before.lastindex == WORD)
        token = self._lexer.scan()
        self._set_next(self._bound_token(token) if token.kind == "BOUNDPARAM" else token)

    def _set_next(self, token: Token) -> None:
        self._next = token
        self.kind, self.text, self.quoted = token.kind, token.text, token.quoted
        self._common_tokens = self._lexer.common_tokens()

    def peek(self) -> Token:
        """Return the next token, including its position, without consuming it."""
        return _as_token(self._next)

    @property
    def previous(self) -> Token:
        """The most recently consumed token. At least one token must have been consumed."""
        return _as_token(self._previous)

    def take(self) -> Token:
        """Consume and return the next token."""
        token = self.peek()
        self.advance()
        return token

    def accept(self, kind: str) -> bool:
        """Consume the next token if it is of the given kind, and return whether it was consumed."""
        if self.kind != kind:
            return False
        self.advance()
        return True

    def accept_word(self, word: str) -> bool:
        """Consume the next token if it is the given non-reserved keyword, unquoted and in any letter case."""
        if self.kind != "IDENT" or self.quoted or self.text.upper() != word:
            return False
        self.advance()
        return True

    def expect(self, *kinds: str) -> None:
        """Consume one token of each given kind, in order, or raise QueryParseError."""
        for kind in kinds:
            if self.kind != kind:
                raise self.expected(self.peek(), kind)
            self.advance()

    def expect_word(self, word: str) -> None:
        """Consume the given non-reserved keyword, or raise QueryParseError."""
        if not self.accept_word(word):
            raise self.expected(self.peek(), word)

    def adjacent(self, kind: str) -> bool:
        """Return True if the next token is of the given kind and is not preceded by whitespace."""
        if self.kind != kind:
            return False
        following = self._next
        if isinstance(following, re.Match):
            return following.end(1) == following.start()
        return not _as_token(following).space

    # --- errors, for the caller to raise

    def expected(self, token: Token, *expected: str) -> QueryParseError:
        """Return a ``found …, expected …`` error for a token."""
        return self.error_at(f"found {token.found}, expected {', '.join(expected)}", token.at)

    def expected_adjacent(self, *expected: str) -> QueryParseError:
        """Return the parse error for a missing token that must directly follow the previous token.

        If whitespace follows the previous token, the error reports the whitespace as the unexpected input.
        """
        token = self.peek()
        if token.space and token.kind != "EOF":
            at = token.start - len(token.space)
            return self.error_at(f"found {token.space}, expected {', '.join(expected)}", at)
        return self.expected(token, *expected)

    def error_at(self, message: str, at: int) -> QueryParseError:
        """Return a parse error whose message includes the line and character position of offset ``at``."""
        line, char = self._lexer.position(at)
        return self.error(f"{message} at line {line}, char {char}")

    def error(self, message: str) -> QueryParseError:
        """Return a parse error without a position."""
        return QueryParseError(PREFIX + message)

    def position(self, at: int) -> tuple[int, int]:
        """Convert an offset in the query to a 1-based line and character position."""
        return self._lexer.position(at)

    def enter_nesting(self) -> None:
        """Enter a nested part of the query, and raise a parse error if the nesting depth exceeds the limit.

        The caller must decrement ``nesting`` after parsing the nested part.
        """
        self.nesting += 1
        if self.nesting > MAX_QUERY_NESTING:
            raise self.error_at(f"nested more than {MAX_QUERY_NESTING} levels deep", self.peek().at)

    # --- values

    def identifier(self) -> str:
        """Parse a quoted or unquoted identifier."""
        if self.kind != "IDENT":
            raise self.expected(self.peek(), "identifier")
        text = self.text
        self.advance()
        return text

    def identifiers(self) -> tuple[str, ...]:
        """Parse a comma-separated list of identifiers."""
        names = [self.identifier()]
        while self.accept(","):
            names.append(self.identifier())
        return tuple(names)

    def string(self) -> str:
        """Parse a single-quoted string."""
        if self.kind != "STRING":
            raise self.expected(self.peek(), "string")
        text = self.text
        self.advance()
        return text

    def strings(self) -> tuple[str, ...]:
        """Parse a comma-separated list of strings."""
        values = [self.string()]
        while self.accept(","):
            values.append(self.string())
        return tuple(values)

    def replication(self) -> int:
        """Parse a replication factor between 1 and 2³¹-1."""
        token = self._integer_token()
        if len(token.text) > 19 or not 1 <= int(token.text) <= _MAX_INT32:
            value = token.text.lstrip("0") or "0"
            raise self.error_at(f"invalid value {value}: must be 1 <= n <= {_MAX_INT32}", token.at)
        return int(token.text)

    def unsigned(self) -> int:
        """Parse an unsigned 64-bit integer, such as a shard or node ID."""
        token = self._integer_token()
        if token.text.startswith("-") or len(token.text) > 20 or int(token.text) > _MAX_UINT64:
            raise self.error_at(f"invalid value {token.text}: must be 0 <= n <= {_MAX_UINT64}", token.at)
        return int(token.text)

    def count(self, clause: str) -> int:
        """Parse a LIMIT, OFFSET, SLIMIT or SOFFSET clause and return its value, capped to int64, or 0 if absent."""
        if not self.accept(clause):
            return 0
        token = self._integer_token()
        if token.text.startswith("-"):
            raise self.error_at(f"{clause} must be >= 0", token.at)
        return _MAX_INT64 if len(token.text) > 19 else min(int(token.text), _MAX_INT64)

    def _integer_token(self) -> Token:
        token = self.peek()
        if token.kind != "INTEGER":
            raise self.expected(token, "integer")
        return self.take()

    def duration(self, *, infinite: bool = True) -> int:
        """Parse a duration and return it in nanoseconds. If ``infinite`` is set, INF is accepted and returned as 0."""
        token = self.peek()
        if infinite and token.kind == "INF":
            self.take()
            return 0
        if token.kind != "DURATIONVAL":
            raise self.expected(token, "duration")
        self.take()
        try:
            return parse_duration(token.text)
        except ValueError as error:
            raise self.error_at(str(error), token.at) from None

    def regex(self) -> str | None:
        """Parse a regex and return its pattern, or return None without consuming a token if no regex follows."""
        kind = self.kind
        if kind not in _BEFORE_REGEX:
            return None
        if kind == "EOF":
            self._set_next(self._lexer.end_after_regex_check())
            return None
        token = self.peek()
        if kind == "/":
            token = self._lexer.scan_regex(token.start)
            self._set_next(token)
        if token.kind == "BADREGEX":
            raise self.error_at("bad regex: ", token.at)
        self.advance()
        try:
            (check_reading_regex if self.is_reading else check_regex)(token.text)
        except ValueError as error:
            raise self.error_at(str(error), token.at) from None
        return token.text

    # --- bound parameters

    def _bound_token(self, token: Token) -> Token:
        """Replace a bound parameter token with its value. An unbound parameter is left for the parser to reject."""
        name = token.text[1:]
        if name not in self._params:
            return token
        kind, text = self._bind_value(name, self._params[name])
        return token._replace(kind=kind, text=text, quoted=True)

    def _bind_value(self, name: str, value: object) -> tuple[str, str]:
        if isinstance(value, bool):
            return ("TRUE" if value else "FALSE"), ""
        if isinstance(value, str):
            return "STRING", value
        if isinstance(value, int):
            return "INTEGER", str(value)
        if isinstance(value, float) and math.isfinite(value):
            return "NUMBER", repr(value)
        if isinstance(value, Mapping) and len(value) == 1:
            ((key, inner),) = value.items()
            return self._bind_typed(name, str(key), inner)
        raise self.error(
            f"unable to bind parameter ${name}: it is {_json_type(value)}; use a string, number or boolean"
        )

    def _bind_typed(self, name: str, key: str, value: object) -> tuple[str, str]:
        if isinstance(value, str):
            kinds = {"ident": "IDENT", "identifier": "IDENT", "regex": "REGEX", "string": "STRING"}
            if key in kinds:
                return kinds[key], value
            if key == "duration":
                return "DURATIONVAL", value
        if isinstance(value, int | float) and not isinstance(value, bool):
            if key in {"int", "integer"} and math.isfinite(value) and int(value) == value:
                return "INTEGER", str(int(value))
            if key in {"float", "number"} and math.isfinite(value):
                return "NUMBER", repr(float(value))
        raise self.error(f"unable to bind parameter ${name} as {key}: it is {_json_type(value)}")


def _json_type(value: object) -> str:
    """Return the JSON type name of a bound parameter's value."""
    match value:
        case None:
            return "null"
        case bool():
            return "a boolean"
        case str():
            return "a string"
        case int() | float():
            return f"the number {value}"
    return "an object" if isinstance(value, Mapping) else "an array"
