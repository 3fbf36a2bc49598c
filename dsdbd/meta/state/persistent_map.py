"""An immutable map whose updates copy about √n entries instead of n."""

from __future__ import annotations

import zlib
from typing import TYPE_CHECKING, Generic, TypeVar

import msgspec

if TYPE_CHECKING:
    from collections.abc import Iterator, Mapping

V = TypeVar("V")

_FIRST_BUCKETS = 8
_FILL = 2  # double the buckets when the mean bucket size exceeds this multiple of their count


class PersistentMap(msgspec.Struct, Generic[V], frozen=True, array_like=True):
    """An immutable map with string keys, bucketed by CRC-32 so that its layout is the same on every node.

    The number of buckets grows with the square root of the size. An update copies one bucket and the tuple of buckets,
    about 3·√n references. The same sequence of updates always produces the same map and iteration order.
    """

    size: int = 0
    buckets: tuple[dict[str, V], ...] = ()

    def __len__(self) -> int:
        return self.size

    def get(self, key: str) -> V | None:
        """Return the value for ``key``, or None if it is missing."""
        if not self.buckets:
            return None
        return self.buckets[_slot(key, len(self.buckets))].get(key)

    def items(self) -> Iterator[tuple[str, V]]:
        """Yield all entries, in bucket order."""
        for bucket in self.buckets:
            yield from bucket.items()

    def with_items(self, changes: Mapping[str, V]) -> PersistentMap[V]:
        """Return a copy with ``changes`` applied; unaffected buckets are shared with this map."""
        buckets = list(self.buckets) or [{} for _ in range(_FIRST_BUCKETS)]
        copied: set[int] = set()
        size = self.size
        for key, value in changes.items():
            slot = _slot(key, len(buckets))
            if slot not in copied:
                buckets[slot] = buckets[slot].copy()
                copied.add(slot)
            size += key not in buckets[slot]
            buckets[slot][key] = value
        wanted = len(buckets)
        while size > _FILL * wanted * wanted:
            wanted *= 2
        if wanted != len(buckets):
            buckets = _spread(buckets, wanted)
        return PersistentMap(size, tuple(buckets))

    def without(self, key: str) -> PersistentMap[V]:
        """Return a copy without ``key``, or this map if ``key`` is missing. The bucket count never shrinks."""
        if self.get(key) is None:
            return self
        slot = _slot(key, len(self.buckets))
        bucket = self.buckets[slot].copy()
        del bucket[key]
        return PersistentMap(self.size - 1, (*self.buckets[:slot], bucket, *self.buckets[slot + 1 :]))


def _slot(key: str, buckets: int) -> int:
    return zlib.crc32(key.encode()) & (buckets - 1)


def _spread(buckets: list[dict[str, V]], wanted: int) -> list[dict[str, V]]:
    spread: list[dict[str, V]] = [{} for _ in range(wanted)]
    for bucket in buckets:
        for key, value in bucket.items():
            spread[_slot(key, wanted)][key] = value
    return spread
