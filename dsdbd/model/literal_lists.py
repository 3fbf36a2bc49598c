"""Finds the lists of literal strings in regular expressions, which Grafana generates from the values of variables."""

from __future__ import annotations

import functools
import re
import threading
from collections.abc import Callable, Iterable
from typing import Any, NamedTuple, TypeVar

from dsdbd.limits import MAX_LITERAL_LIST_CHARS, MAX_REGEX_CHARS

_Value = TypeVar("_Value")
SHORT_CHARS = 1_000
"""The length up to which a pattern is cheap to compile, to hash and to keep."""
_MAX_CACHED_CHARS = 8 * MAX_LITERAL_LIST_CHARS
"""The cache must hold all values of the longest query, which has up to seven for each pattern."""
_BYTES_PER_CHAR = 2
_ESCAPED = r"\\[ -/:-@\[-`{-~]"
_LITERAL = rf"(?>[^\\.+*?()|\[\]{{}}^$]++|{_ESCAPED})++"
_SHORT_LIST = re.compile(rf"\^(?:({_LITERAL})|\(({_LITERAL}(?>\|{_LITERAL})*+)\))\$")
_LONG_LIST = re.compile(rf"((?>\^|\((?:\?s?:)?)++)((?>[^\\.+*?()\[{{^$]++|{_ESCAPED})*+)([$)]++)")
_SPECIAL = "\\.+*?()|[]{}^$"
_ITEM = re.compile(r"((?>[^\\|]++|\\.)*+)\|")
_PART = re.compile(
    rf"\|(?P<items>(?>(?>[^\\+*?()|\[{{]++|{_ESCAPED})*+\|)++)|(?P<unsafe>\\Q|\)[*+{{])"
    r"|\\.|\[\^?+\]?+(?>\[:\^?\w+:\]|\\.|[^\]\\])*+\]?",
    re.DOTALL,
)
_ESCAPE = re.compile(r"\\(.)")


class _LongPatterns:
    """A thread-safe LRU cache of values that are derived from long patterns."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._values: dict[tuple[object, str], Any] = {}
        self._chars = 0

    def get(self, derive: Callable[[str], _Value], pattern: str) -> _Value:
        key = derive, pattern
        with self._lock:
            if key in self._values:
                # With the caller's string as the key, its next lookup compares identities instead of megabytes.
                value: _Value = self._values.setdefault(key, self._values.pop(key))
                return value
        value = derive(pattern)
        with self._lock:
            self._chars += 0 if key in self._values else len(pattern)
            self._values[key] = value
            while self._chars > _MAX_CACHED_CHARS:
                del self._values[oldest := next(iter(self._values))]
                self._chars -= len(oldest[1])
        return value

    def size_bytes(self) -> int:
        return self._chars * _BYTES_PER_CHAR

    def clear(self) -> None:
        with self._lock:
            self._values, self._chars = {}, 0


LONG_PATTERNS = _LongPatterns()


def cached_by_pattern(derive: Callable[[str], _Value]) -> Callable[[str], _Value]:
    """Cache a function of a pattern. Long patterns are bounded by their total length instead of their number."""
    of_short = functools.lru_cache(maxsize=1024)(derive)

    @functools.wraps(derive)
    def cached(pattern: str) -> _Value:
        return of_short(pattern) if len(pattern) <= SHORT_CHARS else LONG_PATTERNS.get(derive, pattern)

    return cached


def parse_alternatives(pattern: str) -> tuple[str, ...] | None:
    """Return the strings that a pattern such as ``^a$`` or ``^(a|b)$`` matches; None for any other pattern.

    A long list may also have empty strings, and further anchors and parentheses around it.
    """
    if len(pattern) <= SHORT_CHARS:
        found = _SHORT_LIST.fullmatch(pattern)
        return None if found is None else _unescaped(found[1] or found[2])
    if (found := _LONG_LIST.fullmatch(pattern)) is None:
        return None
    opening, closing, texts = found[1], found[3], _unescaped(found[2])
    if len(texts) > 1:  # An anchor within the innermost parentheses belongs to a single alternative.
        opening, closing = opening.rstrip("^"), closing.lstrip("$")
    is_anchored = "^" in opening and "$" in closing and opening.count("(") == closing.count(")")
    return texts if is_anchored and max(map(len, (opening, closing, *texts))) <= MAX_REGEX_CHARS else None


literal_alternatives = cached_by_pattern(parse_alternatives)


def _unescaped(items: str) -> tuple[str, ...]:
    if "\\|" in items or "\\\\" in items:
        return tuple(["".join(_ESCAPE.split(text)) for text in _ITEM.findall(items + "|")])
    return tuple(items.replace("\\", "").split("|"))


def list_pattern(texts: Iterable[str]) -> str:
    """Return the pattern that matches exactly the given strings, which must not contain line breaks."""
    lines = "\n".join(texts)
    for character in _SPECIAL:
        lines = lines.replace(character, "\\" + character)
    return "^(" + lines.replace("\n", "|") + ")$"


class EmbeddedList(NamedTuple):
    """Consecutive alternatives that consist of literal characters, dots and anchors, and the rest of their pattern.

    A match uses at most one item, so the items can be divided among several copies of the pattern.
    """

    before: str
    items: list[str]
    after: str

    def pattern_with(self, items: Iterable[str]) -> str:
        """Return the pattern with only some of the items."""
        return "|".join([self.before, *items, self.after])


def embedded_list(pattern: str) -> EmbeddedList | None:
    """Return the longest list in a pattern such as ``(a|b|c):.*``, or None if there is none or it may be repeated."""
    start = end = last_repeat = 0
    for number, part in enumerate(_PART.finditer(pattern)):
        if part["unsafe"] == "\\Q" or number > MAX_REGEX_CHARS:
            return None
        if part["unsafe"]:
            last_repeat = part.start()
        elif part.end("items") - part.start("items") > end - start:
            start, end = part.span("items")
    if last_repeat >= end:
        return None
    return EmbeddedList(pattern[: start - 1], _ITEM.findall(pattern, start, end), pattern[end:])
