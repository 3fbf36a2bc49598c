"""The InfluxQL lexer.

The kind of an operator or keyword token is its spelling (``<=``, ``SELECT``). The other kinds are IDENT, STRING,
INTEGER, NUMBER, DURATIONVAL, BOUNDPARAM, REGEX, TRUE, FALSE, EOF, ILLEGAL, BADSTRING, BADESCAPE and BADREGEX.

Clients compare error messages, so positions reproduce the quirks of InfluxDB 1.x: a string or regex is reported one
character before its opening delimiter, and the end of input is reported one character later if the query ends in a word
or whitespace.

The ``COMMON_TOKEN`` regex is a fast path for the most common tokens, and ``Lexer.scan`` handles all tokens. A test
checks that the two agree.
"""

from __future__ import annotations

import re
from itertools import islice
from typing import TYPE_CHECKING, Final, NamedTuple

from dsdbd.text.scanning import match_token
from dsdbd.text.typed_text import SMART_QUOTED, plain_outside, unix_lines, visible

if TYPE_CHECKING:
    from collections.abc import Iterator

# A slash starts a regex wherever a division is impossible. An unterminated token matches the remaining input, because
# searching repeatedly for its closing delimiter would take quadratic time.
_QUOTED: Final = re.compile(
    r"""'(?>\\.|[^'\\\n])*+'?|"(?>\\.|[^"\\\n])*+"?|--[^\n]*|/\*.*?(?:\*/|\Z)"""
    r"""|(?P<before>(?:[~(,.]|\b(?:select|from|by)\b)[^'"/\w~(,.]*+)(?P<rest>/(?>\\.|[^/\\\n]++)++/?)|"""
    + SMART_QUOTED,
    re.DOTALL | re.IGNORECASE,
)
_KEYWORD_TEXT = (
    "ALL ALTER ANALYZE ANY AS ASC BEGIN BY CARDINALITY CREATE CONTINUOUS DATABASE DATABASES DEFAULT "
    "DELETE DESC DESTINATIONS DIAGNOSTICS DISTINCT DROP DURATION END EVERY EXACT EXPLAIN FIELD FOR FROM "
    "GRANT GRANTS GROUP GROUPS INF INSERT INTO KEY KEYS KILL LIMIT MEASUREMENT MEASUREMENTS NAME OFFSET "
    "ON ORDER PASSWORD POLICY POLICIES PRIVILEGES QUERIES QUERY READ REPLICATION RESAMPLE RETENTION "
    "REVOKE SELECT SERIES SET SHOW SHARD SHARDS SLIMIT SOFFSET STATS SUBSCRIPTION SUBSCRIPTIONS TAG TO "
    "USER USERS VALUES WHERE WITH WRITE AND OR IN TRUE FALSE"
)
KEYWORDS: Final = frozenset(_KEYWORD_TEXT.split())
"""The reserved keywords. META, DATA, SERVER, SERVERS and FORCE are keywords only in certain statements."""

KIND_OF_WORD: Final = {word: word for word in KEYWORDS} | {word.lower(): word for word in KEYWORDS}
"""Maps the uppercase and lowercase spelling of each keyword to its token kind."""

COMMON_TOKEN: Final = re.compile(
    r"([ \t\n]*)(?:"
    r"([A-Za-z_][A-Za-z0-9_]*)"
    r"|(::|=~|!=|!~|>=|<=|<(?!>)|-(?!-)|/(?!\*)|\.(?![0-9])|[+*%&|^=>(),;:])"
    r"|'([^'\\\n]*)'"
    r'|"([^"\\\n]*)"'
    r"|([0-9]*\.[0-9]+)"
    r"|([0-9]+[A-Za-zµ][A-Za-zµ0-9]*)"
    r"|([0-9]+)(?![0-9.])"
    r"|())"
)
"""The lexer's fast path: matches a frequently used kind of token and its leading whitespace.

For any other token, only the pattern's last group, which is empty, matches.
"""
WORD: Final = 2
SYMBOL: Final = 3
QUOTED_NAME: Final = 5
OTHER_TOKEN: Final = 9
KIND_OF_GROUP: Final = ("", "", "", "", "STRING", "IDENT", "NUMBER", "DURATIONVAL", "INTEGER")
"""Maps each capture group of the lexer's ``COMMON_TOKEN`` regex to a token kind: string, identifier or number."""

_MAX_EXAMINED_PARTS = 10_000
_SPACE = re.compile(r"[ \t\n]+")
_WORD = re.compile(r"[A-Za-z_][A-Za-z0-9_]*")
_PARAM = re.compile(r"[A-Za-z0-9_]*")
_DECIMAL = re.compile(r"[0-9]*\.[0-9]+|[0-9]+\.")
_DIGITS = re.compile(r"[0-9]+")
_DURATION = re.compile(r"[0-9]+[A-Za-zµ][A-Za-zµ0-9]*")
_SYMBOL = re.compile(r"::|=~|!=|!~|>=|<=|<>|[-+*/%&|^=<>(),;:.]")
_QUOTED_BODY = {
    "'": re.compile(r"""[^'\\\n]*(?:\\[n\\"'][^'\\\n]*)*"""),
    '"': re.compile(r"""[^"\\\n]*(?:\\[n\\"'][^"\\\n]*)*"""),
}
_ESCAPE = re.compile(r"\\(.)")
_REGEX_BODY = re.compile(r"[^/\\\n]*(?:(?:\\/|\\)[^/\\\n]*)*")


def normalize_pasted_query(text: str) -> str:
    """Replace typographic spaces and quotes with ASCII, except in strings, quoted names, regexes and comments.

    The only non-ASCII character that is valid elsewhere is the µ of a duration, so valid queries are unchanged.
    """
    return plain_outside(_QUOTED, text)


def regex_chars(text: str) -> int:
    """Return the total length of the regexes that follow a comparison operator or FROM, without parsing the query."""
    parts = islice(_QUOTED.finditer(text), _MAX_EXAMINED_PARTS)
    return sum(len(part["rest"]) for part in parts if (part["before"] or "").rstrip().lower() in ("~", "from"))


class Token(NamedTuple):
    """A lexical token.

    ``text`` is empty for symbols and keywords. ``start`` is the offset of the token in the query, and ``at`` is the
    offset that error messages report.
    """

    kind: str
    text: str
    at: int
    start: int
    space: str = ""
    quoted: bool = False

    @property
    def found(self) -> str:
        """The token as it appears in an error message."""
        return visible(self.text or self.kind)


def is_bare_identifier(name: str) -> bool:
    """Return True if an identifier can be written without quotes."""
    return _WORD.fullmatch(name) is not None and name.upper() not in KEYWORDS


def common_token(match: re.Match[str]) -> Token:
    """Convert a match of the lexer's fast-path regex, ``COMMON_TOKEN``, into a token.

    The pattern's final catch-all group must not have matched.
    """
    group, space, start = match.lastindex, match[1], match.end(1)
    assert group is not None
    if group == WORD:
        return _word_token(match[WORD], start, space)
    if group == SYMBOL:
        return Token(match[SYMBOL], "", start, start, space)
    kind = KIND_OF_GROUP[group]
    return Token(kind, match[group], start - (kind == "STRING"), start, space, quoted=group == QUOTED_NAME)


def _word_token(word: str, start: int, space: str) -> Token:
    """Return the token for a keyword (case-insensitive) or an unquoted identifier."""
    upper = word.upper()
    return Token(upper, "", start, start, space) if upper in KEYWORDS else Token("IDENT", word, start, start, space)


class Lexer:
    """Scans tokens on demand, because only the parser knows whether a slash starts a regex or is a division."""

    __slots__ = ("_end_passed", "_offset", "text")

    def __init__(self, text: str) -> None:
        text = unix_lines(text)
        self.text = text if text.isascii() else normalize_pasted_query(text)
        self._offset = 0
        self._end_passed = False

    def position(self, at: int) -> tuple[int, int]:
        """Convert an offset in the query to a 1-based line and character position."""
        at = max(at, 0)
        return self.text.count("\n", 0, at) + 1, at - self.text.rfind("\n", 0, at)

    def end_after_regex_check(self) -> Token:
        """Return the EOF token at the position that InfluxDB 1.x reports after looking for a regex at end of input."""
        self._end_passed = True
        return self._end("")

    def common_tokens(self) -> Iterator[re.Match[str]]:
        """Return an iterator over the upcoming tokens, as matches of the fast-path regex ``COMMON_TOKEN``.

        The matches are valid only until the catch-all group ``OTHER_TOKEN`` matches, which indicates a token that needs
        the full lexer.
        """
        return COMMON_TOKEN.finditer(self.text, self._offset)

    def resume(self, end: int, *, after_word: bool) -> None:
        """Resume full scanning at offset ``end`` of the query, where the fast path (``common_tokens``) stopped.

        ``after_word`` indicates that the last token was a keyword or an unquoted identifier.
        """
        self._offset = end
        if after_word and end >= len(self.text):
            self._end_passed = True

    def scan(self) -> Token:
        """Return the next token, skipping whitespace and comments."""
        space, broken = self._skip_space()
        if broken is not None:
            return broken
        text, start = self.text, self._offset
        if start >= len(text):
            return self._end(space)
        char = text[start]
        if word := match_token(_WORD, text, start):
            return self._word(word, space)
        if char in "'\"":
            return self._quoted(char, start, space)
        if number := self._number(start, space):
            return number
        if char == "$":
            return self._parameter(start, space)
        if symbol := match_token(_SYMBOL, text, start):
            self._offset = symbol.end()
            kind = "!=" if symbol[0] == "<>" else symbol[0]
            return Token(kind, "", start, start, space)
        self._offset += 1
        return Token("ILLEGAL", char, start, start, space)

    def scan_regex(self, start: int) -> Token:
        r"""Scan a regex whose opening slash is at ``start``. The only escape sequence resolved is ``\/``."""
        body = _REGEX_BODY.match(self.text, start + 1)
        assert body is not None
        end = body.end()
        self._offset = min(end + 1, len(self.text))
        if end >= len(self.text) or self.text[end] != "/":
            return Token("BADREGEX", "", start - 1, start)
        return Token("REGEX", body[0].replace("\\/", "/"), start - 1, start)

    def _end(self, space: str) -> Token:
        length = len(self.text)
        return Token("EOF", "", length + self._end_passed, length, space)

    def _advance_to(self, end: int) -> None:
        """Advance past a word or whitespace, and record whether the end of the query was reached."""
        self._offset = end
        if end >= len(self.text):
            self._end_passed = True

    def _skip_space(self) -> tuple[str, Token | None]:
        text, space = self.text, ""
        while True:
            start = self._offset
            if blank := match_token(_SPACE, text, start):
                space = blank[0]
                self._advance_to(blank.end())
            elif text.startswith("--", start):
                newline = text.find("\n", start)
                space = space or " "
                self._advance_to(len(text) if newline < 0 else newline + 1)
            elif text.startswith("/*", start):
                close = text.find("*/", start + 2)
                if close < 0:
                    self._advance_to(len(text))
                    return space, Token("ILLEGAL", "", start, start, space)
                space = space or " "
                self._offset = close + 2
            else:
                return space, None

    def _word(self, word: re.Match[str], space: str) -> Token:
        self._advance_to(word.end())
        return _word_token(word[0], word.start(), space)

    def _quoted(self, quote: str, start: int, space: str) -> Token:
        body = _QUOTED_BODY[quote].match(self.text, start + 1)
        assert body is not None
        end, text = body.end(), self.text
        if end < len(text) and text[end] == quote:
            self._offset = end + 1
            value = _ESCAPE.sub(lambda escape: "\n" if escape[1] == "n" else escape[1], body[0])
            if quote == '"':
                return Token("IDENT", value, start, start, space, quoted=True)
            return Token("STRING", value, start - 1, start, space)
        if end < len(text) and text[end] == "\\":
            self._offset = min(end + 2, len(text))
            return Token("BADESCAPE", text[end : end + 2], end + 1, start, space)
        self._advance_to(end)
        return Token("BADSTRING", body[0], start - 1, start, space)

    def _number(self, start: int, space: str) -> Token | None:
        if match := match_token(_DECIMAL, self.text, start):
            kind, value = "NUMBER", match[0].removesuffix(".")
        elif match := match_token(_DURATION, self.text, start):
            kind, value = "DURATIONVAL", match[0]
        elif match := match_token(_DIGITS, self.text, start):
            kind, value = "INTEGER", match[0]
        else:
            return None
        self._offset = match.end()
        return Token(kind, value, start, start, space)

    def _parameter(self, start: int, space: str) -> Token:
        if self.text.startswith('"', start + 1):
            name = self._quoted('"', start + 1, space)
            return name._replace(kind="BOUNDPARAM", text="$" + name.text) if name.kind == "IDENT" else name
        match = _PARAM.match(self.text, start + 1)
        assert match is not None
        self._advance_to(match.end())
        return Token("BOUNDPARAM", "$" + match[0], start, start, space)
