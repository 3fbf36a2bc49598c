"""Cache for small measurements that span many shards. Each measurement is stored as a single block.

A typical workload has many measurements with a few points per day over several years. The cost of reading them from
shards grows with the number of shards, whereas a cached measurement takes one read.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Callable, Mapping

import msgspec

from dsdbd.model.scan import MeasurementSummary
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.reading.value_cache import ValueCache
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.settings import StoreSettings

_ENTRY_BYTES = 2_000
"""Python object overhead of a cache entry, excluding the values in its block."""


class CachedMeasurement(msgspec.Struct):
    """The cached data of one measurement in a set of shards.

    The entry is valid while ``changed`` equals the measurement's change counter in the catalog. ``summary`` and
    ``rows`` are None until needed. ``size_bytes`` is 0 once the entry has been evicted.
    """

    changed: int
    summary: MeasurementSummary | None = None
    rows: ScanSource | None = None
    size_bytes: int = _ENTRY_BYTES
    is_too_large: bool = False
    """Whether the measurement was too large to cache, despite its low row count."""


class MeasurementCache:
    """Thread-safe LRU cache of measurements, keyed by name, catalog ID and shard IDs.

    ``values`` caches the combined values of all small measurements, from which their entries are built.
    """

    def __init__(self, settings: StoreSettings) -> None:
        self.values = ValueCache(settings.value_cache_bytes)
        self.max_entry_bytes = settings.measurement_cache_bytes // 4
        self._max_bytes = settings.measurement_cache_bytes
        self._lock = threading.Lock()
        self._entries: OrderedDict[tuple[str, tuple[int, ...]], CachedMeasurement] = OrderedDict()
        self._bytes = 0
        self._names: tuple[tuple[int, ...], tuple[int, ...], list[str]] | None = None

    def entry(self, measurement: str, shards: tuple[int, ...], changed: int) -> CachedMeasurement:
        """Return the cache entry for a measurement, replacing a missing or stale entry with an empty one."""
        key = measurement, shards
        with self._lock:
            found = self._entries.pop(key, None)
            if found is None or found.changed != changed:
                if found is not None:
                    self._forget(found)
                found = CachedMeasurement(changed)
                self._bytes += found.size_bytes
            self._entries[key] = found
            self._evict(self._max_bytes)
            return found

    def names(self, shards: tuple[int, ...], changes: tuple[int, ...], find: Callable[[], list[str]]) -> list[str]:
        """Return the cached measurement names, calling ``find`` to refresh them if any shard has changed."""
        known = self._names
        if known is None or known[:2] != (shards, changes):
            known = self._names = shards, changes, find()
        return known[2]

    def evict_stale(self, catalogs: Mapping[int, SeriesCatalog]) -> None:
        """Evict the cached measurements of shards that were removed or moved to a new series catalog.

        ``catalogs`` maps shard IDs to their current catalogs.
        """
        self.values.evict_stale(catalogs)
        with self._lock:
            ids = {shard_id: catalog.id for shard_id, catalog in catalogs.items()}
            sets = {key[1] for key in self._entries}
            stale = {one for one in sets if any(ids.get(shard_id) != one[0] for shard_id in one[1:])}
            for key in [key for key in self._entries if key[1] in stale]:
                self._forget(self._entries.pop(key))

    def store_rows(self, entry: CachedMeasurement, rows: ScanSource, size_bytes: int) -> None:
        """Store rows in a cache entry, evicting the least recently used entries if necessary."""
        entry.rows = rows
        with self._lock:
            if entry.size_bytes:
                entry.size_bytes += size_bytes
                self._bytes += size_bytes
            self._evict(self._max_bytes)

    def size_bytes(self) -> int:
        """Return the memory used by the cache entries, in bytes."""
        return self._bytes

    def has_room(self) -> bool:
        """Return True if another measurement of the maximum cacheable size would fit without an eviction."""
        return self._bytes + self.max_entry_bytes <= self._max_bytes

    def shrink(self) -> None:
        """Evict half of the cache."""
        with self._lock:
            self._evict(self._bytes // 2)

    def _evict(self, goal_bytes: int) -> None:
        while self._bytes > goal_bytes:
            self._forget(self._entries.popitem(last=False)[1])

    def _forget(self, entry: CachedMeasurement) -> None:
        self._bytes -= entry.size_bytes
        entry.size_bytes = 0
