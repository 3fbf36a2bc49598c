"""Keeps the WAL records of a retention policy with a size limit to a fraction of that limit.

A WAL file is deleted only when all shards have flushed its records. One slowly written shard, such as that of the
node's own statistics, would otherwise keep an hour of records on disk.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable

from dsdbd.storage.settings import ShardKey

_LIMIT_DIVISOR = 20
_MIN_BYTES = 1 << 20
"""A smaller allowance would create more files than it saves."""


class WalAllowances:
    """Counts the WAL bytes of each retention policy. Only the WAL thread uses it.

    ``limit_of`` returns the size limit of a shard's retention policy, or 0.
    """

    def __init__(self, limit_of: Callable[[int], int]) -> None:
        self._limit_of = limit_of
        self._written: Counter[tuple[str, str]] = Counter()

    def spend(self, key: ShardKey, size_bytes: int) -> bool:
        """Count a record. Return True if all records so far must now be flushed, which renews every allowance."""
        if not (limit_bytes := self._limit_of(key.shard_id)):
            return False
        self._written[key.database, key.policy] += size_bytes
        if is_spent := self._written[key.database, key.policy] > max(limit_bytes // _LIMIT_DIVISOR, _MIN_BYTES):
            self._written.clear()
        return is_spent
