"""Cache for small measurements that span many shards. Each measurement is stored as a single block.

A typical workload has many measurements with a few points per day over several years. The cost of reading them from
shards grows with the number of shards, whereas a cached measurement takes one read.
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import cache

import msgspec

from dsdbd.model.scan import MeasurementSummary
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.inventory.cache import LiveInventories
from dsdbd.storage.reading.value_cache import ValueCache
from dsdbd.storage.scan.block_reader import ScanSource
from dsdbd.storage.settings import StoreSettings

ENTRY_BYTES = 2_000
"""Python object overhead of a cache entry, excluding the values in its block."""


class CachedMeasurement(msgspec.Struct):
    """The cached data of one measurement in a set of shards.

    ``changed`` is the measurement's change counter in the catalog. ``summary`` and ``rows`` are None until needed.
    """

    key: tuple[tuple[int, ...], str]
    changed: int
    summary: MeasurementSummary | None = None
    rows: ScanSource | None = None
    is_too_large: bool = False
    """Whether the measurement was too large to cache, despite its low row count."""


class MeasurementCache(SizedCache):
    """The caches of resident shards. Each key starts with a tuple of the catalog ID and the shard IDs.

    ``values`` has the combined values of all small measurements, from which their entries are built.
    """

    def __init__(self, settings: StoreSettings) -> None:
        super().__init__(settings.measurement_cache_bytes)
        self.values = ValueCache(settings.value_cache_bytes)
        self.inventories = LiveInventories(settings.inventory_bytes)
        self.max_entry_bytes = settings.measurement_cache_bytes // 4

    def entry(self, measurement: str, shards: tuple[int, ...], changed: int) -> CachedMeasurement:
        """Return the cache entry for a measurement, replacing a missing or stale entry with an empty one."""
        key = shards, measurement
        found: CachedMeasurement | None = self.get(key, changed)
        if found is None:
            self.put(key, found := CachedMeasurement(key, changed), ENTRY_BYTES, changed)
        return found

    def store_rows(self, entry: CachedMeasurement, rows: ScanSource, size_bytes: int) -> None:
        """Store rows in a cache entry, evicting the least recently used entries if necessary."""
        entry.rows = rows
        self.put(entry.key, entry, ENTRY_BYTES + size_bytes, entry.changed)

    def evict_stale(self, catalogs: Mapping[int, SeriesCatalog]) -> None:
        """Evict the cached measurements of shards that were removed or moved to a new series catalog.

        ``catalogs`` maps shard IDs to their current catalogs.
        """
        self.values.evict_stale(catalogs)
        ids = {shard_id: catalog.id for shard_id, catalog in catalogs.items()}
        is_stale = cache(lambda shards: any(ids.get(shard_id) != shards[0] for shard_id in shards[1:]))
        self.discard(lambda key: is_stale(key[0]))

    def has_room(self) -> bool:
        """Return True if another measurement of the maximum cacheable size would fit without an eviction."""
        return self.size_bytes() + self.max_entry_bytes <= self.max_bytes
