"""MeasurementCache: whole measurements that have few rows in many shards, each as one block.

Most of what people store are many measurements with a few points a day, over years. Reading them shard by shard costs
by the number of shards; from here a query reads them at once.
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
"""Objects of an entry, besides the values of its block."""


class CachedMeasurement(msgspec.Struct):
    """What a set of shards has of a measurement, as long as ``changed`` is that of its series index.

    ``summary`` and ``rows`` are None until they are needed. ``size_bytes`` is 0 after the entry was evicted.
    """

    changed: int
    summary: MeasurementSummary | None = None
    rows: ScanSource | None = None
    size_bytes: int = _ENTRY_BYTES
    is_too_large: bool = False
    """Whether the rows proved too large to cache, although they are few."""


class MeasurementCache:
    """The measurements that were used last, by name and the IDs of the catalog and the shards. Thread-safe.

    ``values``: those of all small measurements, which the entries of these are made of.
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
        """The entry of a measurement in its present state, which is empty when that is new."""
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
        """Names of measurements, found again when one of the shards has changed."""
        known = self._names
        if known is None or known[:2] != (shards, changes):
            known = self._names = shards, changes, find()
        return known[2]

    def keep_current(self, catalogs: Mapping[int, SeriesCatalog]) -> None:
        """Forget what is cached for shards that were removed or moved to another catalog. ``catalogs``: by shard ID."""
        self.values.keep_current(catalogs)
        with self._lock:
            ids = {shard_id: catalog.id for shard_id, catalog in catalogs.items()}
            sets = {key[1] for key in self._entries}
            stale = {one for one in sets if any(ids.get(shard_id) != one[0] for shard_id in one[1:])}
            for key in [key for key in self._entries if key[1] in stale]:
                self._forget(self._entries.pop(key))

    def keep_rows(self, entry: CachedMeasurement, rows: ScanSource, size_bytes: int) -> None:
        """Add the rows to an entry; the entries that were not used for longest are evicted."""
        entry.rows = rows
        with self._lock:
            if entry.size_bytes:
                entry.size_bytes += size_bytes
                self._bytes += size_bytes
            self._evict(self._max_bytes)

    def size_bytes(self) -> int:
        """Return the memory of the entries."""
        return self._bytes

    def has_room(self) -> bool:
        """Return whether the largest entry would fit without an eviction."""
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
