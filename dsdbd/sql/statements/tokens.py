"""Tokenizes SQL by PostgreSQL's lexical rules, skipping whitespace and comments. This module performs no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from enum import Enum, auto
from typing import NamedTuple

from dsdbd.text.scanning import TokenizerStalled, nested_comment_end

_PATTERN = r"""
    (?P<space>(?>\s++|--[^\n]*+)++)
    |(?P<comment>/\*)
    |(?P<escaped>[eE]'(?>[^'\\]++|\\.|'')*+')
    |(?P<string>'(?>[^']++|'')*+')
    |(?P<name>"(?>[^"]++|"")*+")
    |(?P<dollars>\$(?:[^\W\d]\w*+)?\$)
    |(?P<word>[^\W\d][\w$]*+)
    |(?P<number>\$?\d[\w.]*+|\.\d[\w.]*+)
    |(?P<symbol>.)
    """
TOKEN = re.compile(_PATTERN, re.VERBOSE | re.DOTALL)
_PLAIN = r"""(?P<plain>(?>[^'"$;/eE-]++|(?<=\w)[eE$]|[eE](?!')|-(?!-)|/(?!\*))++)|"""
TOKEN_OR_PLAIN = re.compile(_PLAIN + _PATTERN, re.VERBOSE | re.DOTALL)
"""A faster variant of the ``TOKEN`` regex for splitting large input into statements.

It consumes a whole run of text that cannot end a statement in a single match.
"""
_ESCAPE = re.compile(r"\\(.)|''", re.DOTALL)
_ESCAPED = {"b": "\b", "f": "\f", "n": "\n", "r": "\r", "t": "\t"}


class Unterminated(ValueError):
    """An unterminated string, quoted identifier or comment. ``place`` is the offset at which it starts."""

    def __init__(self, what: str, place: int) -> None:
        super().__init__(f"unterminated {what}")
        self.place = place


class Kind(Enum):
    """The kind of a token. WORD is a keyword or unquoted identifier, and NAME is a quoted identifier."""

    WORD = auto()
    NAME = auto()
    STRING = auto()
    NUMBER = auto()
    SYMBOL = auto()


class Token(NamedTuple):
    """A token and its offsets. ``value`` is lowercased for a word, and unquoted for a name or string."""

    kind: Kind
    value: str
    start: int
    end: int


def tokens(text: str, start: int, end: int, pattern: re.Pattern[str] = TOKEN) -> Iterator[Token]:
    """Yield the tokens of ``text[start:end]``. Raises Unterminated."""
    place = start
    while place < end:
        match = pattern.match(text, place, end)
        assert match is not None, "the last alternative matches any character"
        kind, found, start, place = match.lastgroup, match[0], place, match.end()
        if place <= start:
            raise TokenizerStalled(start)
        if kind == "word":
            yield Token(Kind.WORD, found.lower(), start, place)
        elif kind == "comment":
            if (after := nested_comment_end(text, start, end)) is None:
                raise Unterminated("/* comment", start)
            place = after
        elif kind == "dollars":
            body_start, place = place, text.find(found, place, end) + len(found)
            if place < body_start:
                raise Unterminated("dollar-quoted string", start)
            yield Token(Kind.STRING, text[body_start : place - len(found)], start, place)
        elif kind == "string":
            yield Token(Kind.STRING, found[1:-1].replace("''", "'"), start, place)
        elif kind == "escaped":
            yield Token(Kind.STRING, _ESCAPE.sub(_unescaped, found[2:-1]), start, place)
        elif kind == "name":
            yield Token(Kind.NAME, found[1:-1].replace('""', '"'), start, place)
        elif kind == "number":
            yield Token(Kind.NUMBER, found, start, place)
        elif kind == "symbol":
            if found in "'\"":
                raise Unterminated("quoted string" if found == "'" else "quoted identifier", start)
            yield Token(Kind.SYMBOL, found, start, place)


def _unescaped(match: re.Match[str]) -> str:
    return _ESCAPED.get(match[1], match[1]) if match[1] else "'"
