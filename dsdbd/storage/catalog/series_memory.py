"""Memory accounting and limits for the series index of a store."""

from __future__ import annotations

from collections.abc import Mapping

from dsdbd.errors import Overloaded
from dsdbd.storage.index.accounting import KeyCaches, Meter, OwnedMeter
from dsdbd.system.memory.fair_share import over_fair_share

_RELEASE_FRACTION = 0.6
"""The fraction of the series index memory limit above which shards that are not being written are unloaded."""
FULL_FRACTION = 0.8
"""The series index is considered full when actively written shards use this fraction of its memory limit."""
_READ_LIMIT_FACTOR = 2
"""How far background jobs may grow the series index, as a multiple of its memory limit.

The headroom allows one full shard to be read while another is being written.
"""


class SeriesMemory:
    """Thread-safe accounting of series index memory across all catalogs and loaded shards.

    Retired catalogs that a running query still uses are included.

    Attributes:
        limit_bytes: The share of the series index in the memory budget.
        full_databases: The databases that have used their share of a full index, each with a description of the cause.
        key_caches: The limit of the key caches, which are not included in ``limit_bytes``.
    """

    def __init__(self, limit_bytes: int, key_cache_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.full_databases: dict[str, str] = {}
        self.key_caches = KeyCaches(key_cache_bytes)
        self._total = Meter()

    def meter(self) -> Meter:
        """Return a new memory usage counter, which counts towards the series index until it is garbage collected."""
        return OwnedMeter(self._total)

    def used_bytes(self) -> int:
        """Return the memory used by the series index, in bytes."""
        return self._total.size_bytes

    @property
    def is_full(self) -> bool:
        """Whether the actively written shards leave no memory for the new series of some database."""
        return bool(self.full_databases)

    def over_share(self, active_bytes: Mapping[str, int]) -> set[str]:
        """Return the databases that have used their share of the index, given the memory of their active shards."""
        return over_fair_share(active_bytes, self.limit_bytes * FULL_FRACTION)

    def can_lend(self, active_bytes: Mapping[str, int]) -> bool:
        """Return True if the databases that are within their shares may grow a full index further.

        Memory cannot be taken back from a database while it writes its series, so the others use the headroom. One
        database cannot use that up, even if hints and shard moves, which are never rejected, take it beyond the limit.
        """
        total_bytes = sum(min(size_bytes, self.limit_bytes) for size_bytes in active_bytes.values())
        return total_bytes < _READ_LIMIT_FACTOR * self.limit_bytes

    @property
    def is_short(self) -> bool:
        """Whether the series index is close enough to its limit that idle shards should be unloaded."""
        return self.used_bytes() > self.limit_bytes * _RELEASE_FRACTION

    def has_spare_capacity(self) -> bool:
        """Return True if there is spare memory to index series before any request needs them."""
        return self.used_bytes() < self.limit_bytes * _RELEASE_FRACTION / 2

    def check_read_limit(self, shard_id: int) -> None:
        """Raise Overloaded if the series index is too large for a background job to load more series."""
        max_bytes = _READ_LIMIT_FACTOR * self.limit_bytes
        if self.used_bytes() > max_bytes:
            raise Overloaded(
                f"cannot load the series of shard {shard_id}: the series index has reached its {max_bytes >> 20} "
                "MiB limit for reads; retry, or give the node more memory ([data] max-memory)"
            )
