"""The store-wide series index, which assigns catalogs to shards and enforces their memory limit."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Mapping, Sequence
from weakref import WeakValueDictionary

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.index_release import IndexRelease
from dsdbd.storage.reading.measurement_cache import MeasurementCache
from dsdbd.storage.series_limit import SeriesLimit
from dsdbd.storage.settings import ShardKey, StoreSettings
from dsdbd.storage.shard.shard import Shard


class StoreIndex:
    """Manages the series catalogs of all shards. Thread-safe.

    Attributes:
        memory: Tracks the memory used by the index.
        release: The background task that frees unused series.
        limit: Counts the series of each database for ``[data] series-limit``.
    """

    def __init__(
        self,
        settings: StoreSettings,
        shards: Callable[[], Sequence[Shard]],
        find: Callable[[int], Shard | None],
        move: Callable[[Shard, SeriesCatalog], None],
        cache: MeasurementCache,
    ) -> None:
        """Create the index from callbacks that list shards, look up a shard by ID and move a shard to a catalog."""
        self.memory = SeriesMemory(settings.series_bytes, settings.key_cache_bytes)
        self.release = IndexRelease(self.prune_caches, self.memory, self.move_to_new_catalog)
        self.limit = SeriesLimit(find, self.release_if_over_limit)
        self._shards = shards
        self._find = find
        self._move = move
        self._cache = cache
        self._lock = threading.Lock()
        self._newest: WeakValueDictionary[tuple[str, str], SeriesCatalog] = WeakValueDictionary()
        """The series catalog assigned to new shards, by retention policy."""

    def catalog_for(self, key: ShardKey) -> SeriesCatalog:
        """Return the series catalog (shared series IDs) that a new shard should use, creating one if necessary."""
        with self._lock:
            catalog = self._newest.get(_policy_of(key))
            # A second catalog duplicates many series, so create one only if there is memory to spare.
            if catalog is None or (catalog.is_full and self.memory.has_spare_capacity()):
                catalog = self._newest[_policy_of(key)] = SeriesCatalog(self.memory)
            return catalog

    def move_to_new_catalog(self, shards: Sequence[Shard], takes_new_shards: bool = True) -> None:
        """Flush and unload shards of one retention policy, and give them a new, empty series catalog.

        This allows the memory of their old catalog to be freed. Raises OSError.
        """
        catalog, policy = SeriesCatalog(self.memory), _policy_of(shards[0].key)
        with self._lock:
            if takes_new_shards and self._newest.get(policy) is shards[0].state.catalog:
                self._newest[policy] = catalog
        for shard in shards:
            self._move(shard, catalog)
        self.memory.key_caches.clear()
        self.prune_caches()

    def prune_caches(self, *, after_drop: bool = False) -> Sequence[Shard]:
        """Remove the cache entries that prevent replaced series catalogs from being freed, and return all shards."""
        shards = self._shards()
        if after_drop or any(shard.was_moved for shard in shards):
            self._cache.evict_stale({shard.shard_id: shard.state.catalog for shard in shards})
        return shards

    def release_if_over_limit(self) -> None:
        """Release index memory immediately if it exceeds the limit. The caller must not hold a shard lock.

        Call this between shards in operations that load many shards in turn.
        """
        if self.memory.measure() > self.memory.limit_bytes:
            self.release.run_once()

    def must_reload(self, shard_id: int) -> bool:
        """Return True if a shard was unloaded to free memory, so the series index does not yet count its series.

        Such a shard must be indexed again before its series are accounted for.
        """
        shard = self._find(shard_id) if self.release.releases else None
        return shard is not None and shard.was_moved and not shard.state.is_numbered

    def prepare_write(self, shard: Shard, series: Mapping[str, Sequence[bytes]]) -> Bools:
        """Prepare a shard for a write, and return a mask of the written series that are already indexed.

        ``series`` holds the series keys by measurement. This call blocks. Raises OSError or Overloaded.
        """
        state = shard.state
        if not state.is_numbered and (shard.was_moved or not self.memory.accepts_new_series):
            self.memory.check_read_limit(shard.shard_id)
            state.number_all_series()
            self.memory.measure()
        # Update the last write time even if all points are rejected, so that the previously written shard can be
        # unloaded.
        shard.written_s = time.monotonic()
        catalogs = {state.catalog}
        if not self.memory.accepts_new_series:
            catalogs |= {one.state.catalog for one in self._shards() if _policy_of(one.key) == _policy_of(shard.key)}
        masks: list[Bools] = []
        for measurement, keys in series.items():
            masks.append(np.zeros(len(keys), np.bool_))
            for catalog in catalogs:
                if not masks[-1].all() and (entry := catalog.find(measurement)) is not None:
                    masks[-1] |= entry.contains(keys)
        return np.concatenate([np.empty(0, np.bool_), *masks])

    def stats(self) -> dict[str, int]:
        """Return the statistics of the series index."""
        return {
            "series_index_bytes": self.memory.used_bytes(),
            "series_index_full": int(self.memory.is_full),
            "series_index_releases": self.release.releases,
        }


def _policy_of(key: ShardKey) -> tuple[str, str]:
    return key.database, key.policy
