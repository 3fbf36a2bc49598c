"""Matches strings against the regular expressions of queries, including lists that are too long for RE2."""

from __future__ import annotations

import functools
import hashlib
from typing import Any

import numpy as np
import numpy.typing as npt
import pyarrow as pa
import pyarrow.compute as pc
import re2

from dsdbd.limits import MAX_EMBEDDED_LIST_CHARS, MAX_REGEX_CHARS
from dsdbd.model.literal_lists import SHORT_CHARS, EmbeddedList, cached_by_pattern, embedded_list, literal_alternatives
from dsdbd.system.process.query_job import checkpoint

Bools = npt.NDArray[np.bool_]
_PIECE_CHARS = MAX_REGEX_CHARS // 2
_MAX_PIECES = 2 * MAX_EMBEDDED_LIST_CHARS // _PIECE_CHARS
_MAX_TEXTS_WITHOUT_ARROW = 1_000
"""Arrow prepares a pattern again in every call. For a long pattern, that pays off only with more strings than this."""
_OPTIONS = re2.Options()
_OPTIONS.log_errors, _OPTIONS.never_capture, _OPTIONS.max_mem = False, True, 2 << 20


class Pattern:
    """A pattern in RE2 syntax, which may match any part of a string.

    Attributes:
        pattern: The text of the pattern.
        core: The pattern without its long list, if it has one. The pattern is valid if this one is.
        key: A short value that identifies the pattern.
    """

    def __init__(self, text: str, core: str) -> None:
        self.pattern, self.core = text, core
        self.key = text if len(text) <= SHORT_CHARS else hashlib.sha256(text.encode(errors="surrogatepass")).digest()

    def matches(self, text: str) -> bool:
        """Return True if the pattern matches a string."""
        return re2.search(self.pattern, text) is not None

    def mask(self, texts: Any) -> Bools:
        """Match each string of an Arrow array without nulls."""
        return _regex_mask(texts, self.pattern)


class _LiteralSet(Pattern):
    """A list of whole strings, which are looked up in a set."""

    def __init__(self, text: str, literals: tuple[str, ...]) -> None:
        super().__init__(text, "")
        self._literals = frozenset(literals)

    def matches(self, text: str) -> bool:
        return text in self._literals

    def mask(self, texts: Any) -> Bools:
        if len(texts) <= _MAX_TEXTS_WITHOUT_ARROW:
            return np.fromiter(map(self._literals.__contains__, texts.to_pylist()), np.bool_, len(texts))
        return np.asarray(pc.is_in(texts, pa.array(list(self._literals), texts.type)))


class _DividedList(Pattern):
    """A pattern around a long list, which is matched in pieces because compiling holds the GIL."""

    def __init__(self, text: str, listed: EmbeddedList) -> None:
        super().__init__(text, listed.pattern_with(()))
        self._for_empty = listed.pattern_with([one for one in listed.items if not one.strip("^$")][:1])
        groups: list[list[str]] = []
        room = 0
        for item in sorted(listed.items):  # RE2 merges the common prefixes of adjacent alternatives.
            if room <= len(item):
                groups.append([])
                room = _PIECE_CHARS
            groups[-1].append(item)
            room -= len(item) + 1
        self._pieces = list(map(listed.pattern_with, groups))

    def matches(self, text: str) -> bool:
        if not text:  # An absent tag is not worth compiling the pieces.
            return re2.search(self._for_empty, "") is not None
        encoded = text.encode()
        return any(_compiled(piece).search(encoded) for piece in self._pieces)

    def mask(self, texts: Any) -> Bools:
        few = [text.encode() for text in texts.to_pylist()] if len(texts) <= _MAX_TEXTS_WITHOUT_ARROW else None
        found: Bools = np.zeros(len(texts), np.bool_)
        for piece in self._pieces:
            checkpoint()
            if few is None:
                found |= _regex_mask(texts, piece)
            elif few:
                found |= [one is not None for one in map(_compiled(piece).search, few)]
        return found


@functools.lru_cache(maxsize=_MAX_PIECES)
def _compiled(piece: str) -> Any:
    return re2.compile(piece.encode(), _OPTIONS)


def _regex_mask(texts: Any, pattern: str) -> Bools:
    return np.asarray(pc.match_substring_regex(texts, pattern))


@cached_by_pattern
def pattern_of(text: str) -> Pattern:
    """Return the fastest way to match a pattern. The pattern is not validated."""
    if len(text) > SHORT_CHARS and (literals := literal_alternatives(text)) is not None:
        return _LiteralSet(text, literals)
    # PromQL adds a few characters to a pattern after the limit has been checked.
    listed = embedded_list(text) if _PIECE_CHARS < len(text) <= MAX_EMBEDDED_LIST_CHARS + SHORT_CHARS else None
    if listed is not None and max(map(len, [listed.pattern_with(()), *listed.items])) <= _PIECE_CHARS:
        return _DividedList(text, listed)
    return Pattern(text, text)
