"""StoreIndex: the series index of a whole store. It assigns catalogs to shards, and keeps them within their memory."""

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
    """The catalogs of all shards. Thread-safe.

    Attributes:
        memory: The memory of the index.
        release: Frees series in a thread of the store.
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
        """``shards`` lists the shards, ``find`` finds one by its ID, and ``move`` moves one to another catalog."""
        self.memory = SeriesMemory(settings.series_bytes, settings.key_cache_bytes)
        self.release = IndexRelease(self.prune_caches, self.memory, self.move_to_new_catalog)
        self.limit = SeriesLimit(find, self.release_if_over_limit)
        self._shards = shards
        self._find = find
        self._move = move
        self._cache = cache
        self._lock = threading.Lock()
        self._newest: WeakValueDictionary[tuple[str, str], SeriesCatalog] = WeakValueDictionary()
        """The catalog that new shards of each retention policy join."""

    def catalog_for(self, key: ShardKey) -> SeriesCatalog:
        """Return the catalog of a new shard."""
        with self._lock:
            catalog = self._newest.get(_policy_of(key))
            # A second catalog holds many of the same series again.
            if catalog is None or (catalog.is_full and self.memory.has_spare_room()):
                catalog = self._newest[_policy_of(key)] = SeriesCatalog(self.memory)
            return catalog

    def move_to_new_catalog(self, shards: Sequence[Shard], takes_new_shards: bool = True) -> None:
        """Flush and unload shards of one retention policy, which then share a new catalog. Raises OSError."""
        catalog, policy = SeriesCatalog(self.memory), _policy_of(shards[0].key)
        with self._lock:
            if takes_new_shards and self._newest.get(policy) is shards[0].state.catalog:
                self._newest[policy] = catalog
        for shard in shards:
            self._move(shard, catalog)
        self.memory.key_caches.clear()
        self.prune_caches()

    def prune_caches(self, *, after_drop: bool = False) -> Sequence[Shard]:
        """Remove the cache entries that keep previous catalogs alive, and return all shards."""
        shards = self._shards()
        if after_drop or any(shard.was_moved for shard in shards):
            self._cache.keep_current({shard.shard_id: shard.state.catalog for shard in shards})
        return shards

    def release_if_over_limit(self) -> None:
        """Release memory now. For work that loads one shard after another; the caller holds no shard lock."""
        if self.memory.measure() > self.memory.limit_bytes:
            self.release.run_once()

    def must_reload(self, shard_id: int) -> bool:
        """Return whether a shard was unloaded, so that the memory that its series need is not accounted for."""
        shard = self._find(shard_id) if self.release.releases else None
        return shard is not None and shard.was_moved and not shard.state.is_numbered

    def prepare_write(self, shard: Shard, series: Mapping[str, Sequence[bytes]]) -> Bools:
        """Prepare a shard for a write, and return which of its series the index has already. Blocks.

        ``series``: the keys by measurement. Raises OSError, Overloaded.
        """
        state = shard.state
        if not state.is_numbered and (shard.was_moved or not self.memory.accepts_new_series):
            self.memory.check_room_to_read(shard.shard_id)
            state.number_all_series()
            self.memory.measure()
        # Even if all points are rejected: the shard that was written before can then be unloaded.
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
        """Return the statistics of the index."""
        return {
            "series_index_bytes": self.memory.used_bytes(),
            "series_index_full": int(self.memory.is_full),
            "series_index_releases": self.release.releases,
        }


def _policy_of(key: ShardKey) -> tuple[str, str]:
    return key.database, key.policy
