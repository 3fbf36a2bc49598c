"""Caches lists of names, series and labels until the tokens of their shards change."""

from __future__ import annotations

import math
from collections.abc import Callable, Hashable, Iterable, Sequence
from typing import NamedTuple, TypeVar

from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage import StoredReader, Token

_T = TypeVar("_T")
_TOKEN_BYTES = 500
_LISTS_PER_CACHE = 8
"""A list is cached only if the cache has room for this many lists of its size."""


class ReaderGroup(NamedTuple):
    """Readers whose lists are cached as one. Without ``tokens``, nothing is cached."""

    readers: list[StoredReader]
    tokens: list[Token]

    def cached(
        self, cache: SizedCache | None, question: str, find: Callable[[], tuple[_T, int]], most_bytes: float = math.inf
    ) -> _T:
        """Return the answer to a question. ``find`` returns it with its size in bytes. It must not be modified."""
        if cache is None or not self.tokens:
            return find()[0]
        key: Hashable = question, *(token.shards for token in self.tokens)
        found: _T | None = cache.get(key, self.tokens)
        if found is None:
            found, size_bytes = find()
            if (size_bytes := size_bytes + len(question)) <= min(most_bytes, cache.max_bytes // _LISTS_PER_CACHE):
                cache.put(key, found, size_bytes + _TOKEN_BYTES * len(self.tokens), self.tokens)
        return found


def reader_groups(readers: Sequence[StoredReader], tokens: Iterable[Token | None]) -> list[ReaderGroup]:
    """Group readers so that the history costs one lookup, which writes to the newest shards do not invalidate."""
    history, uncached, written = ReaderGroup([], []), ReaderGroup([], []), []
    for reader, token in zip(readers, tokens, strict=True):
        if token is None:
            uncached.readers.append(reader)
        elif token.is_written:
            written.append(ReaderGroup([reader], [token]))
        else:
            history.readers.append(reader)
            history.tokens.append(token)
    return [group for group in (history, *written, uncached) if group.readers]
