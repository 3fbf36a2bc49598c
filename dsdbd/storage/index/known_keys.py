"""Cache that speeds up WAL replay by mapping a batch's encoded list of series keys to series IDs.

Clients usually write the same list of series repeatedly. Replay recognises the encoded list and skips the per-key
lookups.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Sequence
from typing import overload

import numpy as np

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.model.encoding.batch_codec import decode_keys
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.index.key_parser import ParsedKeys, parse_uniform

_DIGEST_BYTES = 16


class KnownKeys(SizedCache):
    """Lets WAL replay skip the series lookups for a list of series keys that it has seen before.

    The series IDs are keyed by shard, measurement and the digest of the encoded key list. ``expects_new`` is True if
    the last uncached list contained only new series, which makes the same likely for the next list.
    """

    expects_new = True


class EncodedKeys(Sequence[bytes]):
    """A MessagePack-encoded list of series keys that is decoded lazily. Decoding may raise CorruptData.

    ``shard_id`` and ``measurement`` identify where the series belong. All lists in one WAL replay share ``cache``.
    """

    __slots__ = ("_cache", "_cache_key", "_count", "_encoded", "_parsed")

    def __init__(
        self, encoded: bytes | memoryview, count: int, shard_id: int, measurement: str, cache: KnownKeys
    ) -> None:
        self._encoded = encoded
        self._count = count
        digest = hashlib.blake2b(encoded, digest_size=_DIGEST_BYTES).digest()
        self._cache_key = shard_id, measurement, digest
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
        """Decode the series keys from MessagePack."""
        return decode_keys(self._encoded)

    def parse_new(self) -> None:
        """Parse the series keys ahead of WAL replay if the series are probably new. Raises CorruptData."""
        if self._cache.expects_new and self._cache.get(self._cache_key) is None:
            keys = self.keys()
            self._parsed = keys, list(parse_uniform(keys))

    def parsed(self) -> tuple[list[bytes], list[ParsedKeys] | None]:
        """Return the series keys and their tag columns, which are None unless the keys were parsed in advance."""
        return (self.keys(), None) if self._parsed is None else self._parsed

    def numbers(self) -> Int64s | None:
        """Return the cached series IDs for these keys, or None if they are not cached."""
        found: Int32s | None = self._cache.get(self._cache_key)
        return None if found is None else found.astype(np.int64)

    def cache_numbers(self, numbers: Int64s, *, new: bool) -> None:
        """Cache the series IDs for these keys. ``new`` indicates that all of the series were new."""
        self._cache.put(self._cache_key, cached := numbers.astype(np.int32), cached.nbytes)
        self._cache.expects_new = new
