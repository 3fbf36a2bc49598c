"""Decides which shards keep their series in the series index, and in which catalog.

A shard is *resident* if it receives the current writes, or if it is so small that years of such shards fit in the
index, where they are read in a single pass. Queries read any other shard as a cold shard. For late writes and
background jobs, a cold shard uses a catalog of its own, which is freed when the shard is unloaded.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from weakref import WeakKeyDictionary, WeakValueDictionary

from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.settings import ShardKey
from dsdbd.storage.shard.shard import Shard

_MAX_SMALL_SHARD_FILES, _MAX_SMALL_SHARD_SERIES = 16, 1_024
"""The size limits of a small shard. The first series of each measurement is not counted."""
_MAX_GROWTH_BYTES = 2 << 20
"""The memory that the series of small shards may add to a catalog. Only series churn reaches this limit."""
_FREE_BYTES_PER_FIELD = 2_000
"""The growth of a catalog that is not counted for each new field. It covers a measurement with one series."""


class Residency:
    """Assigns series catalogs to the shards of a store. Thread-safe."""

    def __init__(self, memory: SeriesMemory, find: Callable[[int], Shard | None]) -> None:
        self.memory = memory
        self._find = find
        self._lock = threading.Lock()
        self._newest: WeakValueDictionary[tuple[str, str], SeriesCatalog] = WeakValueDictionary()
        """The series catalog assigned to new shards, by retention policy."""
        self._growth_bytes: WeakKeyDictionary[SeriesCatalog, int] = WeakKeyDictionary()

    def catalog_for(self, key: ShardKey) -> SeriesCatalog:
        """Return the series catalog (shared series IDs) that a new shard should use, creating one if necessary."""
        with self._lock:
            catalog = self._newest.get(policy_of(key))
            # A second catalog duplicates many series, so create one only if there is memory to spare.
            if catalog is None or (catalog.is_full and self.memory.has_spare_capacity()):
                catalog = self._newest[policy_of(key)] = SeriesCatalog(self.memory)
            return catalog

    def replace_catalog(self, shard: Shard, catalog: SeriesCatalog | None) -> None:
        """If new shards would use the catalog of ``shard``, give them ``catalog`` or a new catalog instead."""
        with self._lock:
            if self._newest.get(policy := policy_of(shard.key)) is shard.state.catalog:
                self._newest[policy] = catalog or SeriesCatalog(self.memory)

    def admit(self, shard: Shard) -> None:
        """Make a shard resident, whatever its size."""
        with shard.state.files_lock:
            state = shard.state
            if not state.is_resident:
                state.make_resident(state.catalog if state.has_final_catalog else self.catalog_for(shard.key))

    def catalog_if_small(self, shard_id: int) -> SeriesCatalog | None:
        """Return the catalog for a cold shard that is being loaded, or None if the shard stays cold. Raises OSError."""
        shard = self._find(shard_id)
        return self._catalog_for_small(shard.key) if shard is not None and self._may_admit(shard) else None

    def index_if_small(self, shard: Shard) -> None:
        """Add the series of a small shard to the index, if there is room. Raises OSError or WouldBlock."""
        if not self._may_admit(shard):
            return
        check_may_read()
        state = shard.state
        catalog = state.catalog if state.has_final_catalog or state.is_resident else self._catalog_for_small(shard.key)
        before_bytes = _series_bytes(catalog)
        state.number_all_series()
        with self._lock:
            growth_bytes = max(0, _series_bytes(catalog) - before_bytes)
            self._growth_bytes[catalog] = self._growth_bytes.get(catalog, 0) + growth_bytes

    def _catalog_for_small(self, key: ShardKey) -> SeriesCatalog:
        return self._newest.get(policy_of(key)) or self.catalog_for(key)

    def _may_admit(self, shard: Shard) -> bool:
        state, catalog = shard.state, self._newest.get(policy_of(shard.key))
        if state.is_large or self.memory.used_bytes() >= self.memory.limit_bytes:
            return False
        if catalog is not None and self._growth_bytes.get(catalog, 0) > _MAX_GROWTH_BYTES:
            return False
        manifest = shard.manifest.estimate()
        state.is_large = (
            len(manifest.file_sizes) > _MAX_SMALL_SHARD_FILES
            or manifest.series_count() - len(manifest.names) > _MAX_SMALL_SHARD_SERIES
        )
        return not state.is_large


def policy_of(key: ShardKey) -> tuple[str, str]:
    """Return the database and the retention policy of a shard."""
    return key.database, key.policy


def _series_bytes(catalog: SeriesCatalog) -> int:
    return catalog.meter.size_bytes - _FREE_BYTES_PER_FIELD * len(catalog.fields)
