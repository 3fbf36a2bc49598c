"""The positions of series within a shard group, for both writes and reads. This module performs no I/O.

A series belongs to the shard at the position ``hash % len(shards)``. The hash covers the unescaped value of the group's
partition tag. If the group or the series has no such tag, or the value is spread, it covers the whole series key
instead. These rules determine where points are stored, so they must never change.
"""

from __future__ import annotations

from functools import lru_cache
from typing import TYPE_CHECKING

from dsdbd.model.memo import Memo
from dsdbd.model.metric_storage import BOUND_TAG, INFINITE_BOUND
from dsdbd.model.predicate import required_values
from dsdbd.model.series import Series, parse_key, series_hash, stable_hash

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.meta.state import Partition
    from dsdbd.model.predicate import TagPredicate


def salted(plain_hash: int, salt: int) -> int:
    """Return the hash of a tag value for a partition with the given salt."""
    return (plain_hash * (2 * salt + 1) * 0x9E3779B97F4A7C15 % (1 << 64)) >> 32 if salt else plain_hash


def value_hash(value: str, salt: int = 0) -> int:
    """Return the hash that places all series with the given value of the partition tag."""
    return salted(stable_hash(value.encode(errors="surrogatepass")), salt)


@lru_cache(maxsize=256)
def placement_hash(partition: Partition | None) -> Callable[[bytes], int]:
    """Return a cached function from a series key to the hash that places the series."""
    if partition is None:
        return series_hash
    tag, spread = partition.tag, {"", *partition.spread}

    def compute(key: bytes) -> int:
        value = parse_key(key).tag(tag)
        return stable_hash(key) if value in spread else value_hash(value, partition.salt)

    return Memo(compute, lambda key, _: len(key)).__getitem__


@lru_cache(maxsize=256)
def placement_by_value(partition: Partition) -> tuple[bytes, Callable[[bytes], int | None]]:
    """Return the bytes that precede the tag's value in a series key, and a cached function from a value to its hash.

    The function returns None for a spread value.
    """
    spread = {value.encode() for value in partition.spread}
    hashes: Memo[bytes, int | None] = Memo(
        lambda value: None if value in spread else salted(stable_hash(value), partition.salt),
        lambda value, _: len(value),
    )
    return Series("", ((partition.tag, ""),)).key(), hashes.__getitem__


def matching_positions(partition: Partition | None, shard_count: int, predicate: TagPredicate) -> Sequence[int]:
    """Return the positions of the shards that can hold a series that matches the predicate, in ascending order.

    The result is never empty, so that an owner still reports an invalid request.
    """
    values = None if partition is None else required_values(predicate, partition.tag)
    if partition is not None and partition.tag == BOUND_TAG and values:
        values = {*values, INFINITE_BOUND}  # This series holds all buckets of a native histogram.
    if partition is None or values is None or "" in values or not values.isdisjoint(partition.spread):
        return range(shard_count)
    return sorted({value_hash(value, partition.salt) % shard_count for value in values}) or [0]
