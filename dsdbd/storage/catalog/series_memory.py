"""Memory accounting and limits for the series index of a store."""

from __future__ import annotations

from dsdbd.errors import Overloaded
from dsdbd.storage.index.accounting import KeyCaches, Meter, OwnedMeter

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
        is_full: Whether the actively written shards leave no memory for new series.
        key_caches: The limit of the key caches, which are not included in ``limit_bytes``.
    """

    def __init__(self, limit_bytes: int, key_cache_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self.is_full = False
        self.key_caches = KeyCaches(key_cache_bytes)
        self._total = Meter()

    def meter(self) -> Meter:
        """Return a new memory usage counter, which counts towards the series index until it is garbage collected."""
        return OwnedMeter(self._total)

    def used_bytes(self) -> int:
        """Return the memory used by the series index, in bytes."""
        return self._total.size_bytes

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
