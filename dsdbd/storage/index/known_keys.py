"""Cache of series numbers by the encoded key lists of logged batches, for the replay of the log.

A client that writes the same series again sends the same list of keys again: a replay recognises the bytes of the list
and need not look up its keys one by one.
"""

from __future__ import annotations

import hashlib
from collections import OrderedDict
from collections.abc import Iterator, Sequence
from typing import overload

import numpy as np

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.encoding.batch_codec import decode_keys
from dsdbd.storage.index.key_parser import ParsedKeys, parse_uniform

_DIGEST_BYTES = 16


class KnownKeys:
    """Series numbers of key lists by shard, measurement and a digest of the list's bytes.

    For one thread; another one may call ``has`` and read ``expects_new``: whether the last unknown list was one of new
    series, so that the next probably is too.
    """

    def __init__(self, max_bytes: int) -> None:
        self.expects_new = True
        self._max_bytes = max_bytes
        self._bytes = 0
        self._numbers: OrderedDict[tuple[int, str, bytes], Int32s] = OrderedDict()

    def has(self, place: tuple[int, str, bytes]) -> bool:
        """Whether the numbers of a list are cached."""
        return place in self._numbers

    def find(self, place: tuple[int, str, bytes]) -> Int64s | None:
        """Numbers of a list, int64[n]; None when they are not cached."""
        found = self._numbers.get(place)
        if found is None:
            return None
        self._numbers.move_to_end(place)
        return found.astype(np.int64)

    def add(self, place: tuple[int, str, bytes], numbers: Int64s) -> None:
        """Cache the numbers of a list."""
        self._numbers[place] = cached = numbers.astype(np.int32)
        self._bytes += cached.nbytes
        while self._bytes > self._max_bytes:
            self._bytes -= self._numbers.popitem(last=False)[1].nbytes


class EncodedKeys(Sequence[bytes]):
    """n series keys as MessagePack, decoded at their first use, which may raise CorruptData.

    ``shard_id``, ``measurement``: of the series. All lists of a replay share ``cache``.
    """

    __slots__ = ("_cache", "_count", "_encoded", "_parsed", "_place")

    def __init__(
        self, encoded: bytes | memoryview, count: int, shard_id: int, measurement: str, cache: KnownKeys
    ) -> None:
        self._encoded = encoded
        self._count = count
        digest = hashlib.blake2b(encoded, digest_size=_DIGEST_BYTES).digest()
        self._place = shard_id, measurement, digest
        self._cache = cache
        self._parsed: tuple[list[bytes], list[ParsedKeys]] | None = None

    def __len__(self) -> int:
        return self._count

    @overload
    def __getitem__(self, index: int) -> bytes: ...
    @overload
    def __getitem__(self, index: slice) -> list[bytes]: ...
    def __getitem__(self, index: int | slice) -> bytes | list[bytes]:
        return self.keys()[index]

    def __iter__(self) -> Iterator[bytes]:
        return iter(self.keys())

    def keys(self) -> list[bytes]:
        """Decode the keys."""
        return decode_keys(self._encoded)

    def parse_new(self) -> None:
        """Parse the keys ahead of time if they are probably new. Raises CorruptData."""
        if self._cache.expects_new and not self._cache.has(self._place):
            keys = self.keys()
            self._parsed = keys, list(parse_uniform(keys))

    def parsed(self) -> tuple[list[bytes], list[ParsedKeys] | None]:
        """The keys, and the result of ``parse_uniform`` if they were parsed ahead of time."""
        return (self.keys(), None) if self._parsed is None else self._parsed

    def numbers(self) -> Int64s | None:
        """Cached numbers of the series; None without."""
        return self._cache.find(self._place)

    def cache_numbers(self, numbers: Int64s, *, new: bool) -> None:
        """Cache the numbers of the series; ``new``: all series are new."""
        self._cache.add(self._place, numbers)
        self._cache.expects_new = new
