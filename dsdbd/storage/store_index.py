"""The store-wide series index, which assigns catalogs to shards and enforces their memory limit."""

from __future__ import annotations

import time
from collections.abc import Callable, Mapping, Sequence

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import SeriesMemory
from dsdbd.storage.index_release import IndexRelease
from dsdbd.storage.reading.measurement_cache import MeasurementCache
from dsdbd.storage.residency import Residency, policy_of
from dsdbd.storage.series_limit import SeriesLimit
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.change_feed import ChangeFeed
from dsdbd.storage.shard.shard import Shard


class StoreIndex:
    """Manages the series catalogs of all shards. Thread-safe.

    Attributes:
        memory: Tracks the memory used by the index.
        residency: Decides which shards are in the index.
        release: The background task that frees unused series.
        limit: Counts the series of each database for ``[data] series-limit``.
    """

    def __init__(
        self,
        settings: StoreSettings,
        shards: Callable[[], Sequence[Shard]],
        find: Callable[[int], Shard | None],
        move: Callable[[Shard, SeriesCatalog | None], None],
        cache: MeasurementCache,
        changes: ChangeFeed,
    ) -> None:
        """Create the index from callbacks that list shards, look up a shard by ID and move a shard to a catalog."""
        self.memory = SeriesMemory(settings.series_bytes, settings.key_cache_bytes)
        self.residency = Residency(self.memory, find)
        self.release = IndexRelease(
            self.prune_caches, find, changes.subscribe(), self.residency, self.move_to_new_catalog, self.unload
        )
        self.limit = SeriesLimit(find, self.release_if_over_limit)
        self._shards = shards
        self._find = find
        self._move = move
        self._cache = cache

    @property
    def accepts_new_series(self) -> bool:
        """Whether all databases may create series. Only the shards that receive the current writes count."""
        memory = self.memory
        return not memory.is_full and (
            memory.used_bytes() < memory.limit_bytes or self.release.active_bytes().total() < memory.limit_bytes
        )

    def has_room_for(self, database: str) -> bool:
        """Return True if writes to a database may create series."""
        if self.accepts_new_series:
            return True
        if database in self.memory.full_databases:
            return False
        active_bytes = self.release.active_bytes()
        return database not in self.memory.over_share(active_bytes) and self.memory.can_lend(active_bytes)

    def move_to_new_catalog(self, shards: Sequence[Shard]) -> None:
        """Flush and unload shards of one retention policy, and give them a new, empty series catalog.

        This allows the memory of their old catalog to be freed. Raises OSError.
        """
        catalog = SeriesCatalog(self.memory)
        self.residency.replace_catalog(shards[0], catalog)
        self._move_all(shards, catalog)
        self.memory.key_caches.clear()

    def unload(self, shards: Sequence[Shard]) -> None:
        """Flush and unload shards, which become cold. Raises OSError."""
        self._move_all(shards, None)

    def _move_all(self, shards: Sequence[Shard], catalog: SeriesCatalog | None) -> None:
        for shard in shards:
            self._move(shard, catalog)
        self.after_removal()

    def after_removal(self) -> None:
        """Release the memory of shards that were dropped or have left their catalog."""
        self.prune_caches()
        self.release.is_due = True

    def prune_caches(self) -> Sequence[Shard]:
        """Remove the cache entries that prevent replaced series catalogs from being freed, and return all shards."""
        shards = self._shards()
        self._cache.evict_stale({shard.shard_id: shard.state.catalog for shard in shards})
        return shards

    def release_if_over_limit(self) -> None:
        """Release index memory immediately if it exceeds the limit. The caller must not hold a shard lock.

        Call this between shards in operations that load many shards in turn.
        """
        if self.memory.used_bytes() > self.memory.limit_bytes:
            self.release.run_once()

    def must_reload(self, shard_id: int) -> bool:
        """Return True if a shard was unloaded to free memory, so the series index does not yet count its series.

        Such a shard must be indexed again before its series are accounted for.
        """
        shard = self._find(shard_id) if self.release.releases else None
        return (
            shard is not None
            and shard.was_moved
            and not (shard.state.is_numbered if shard.state.is_resident else shard.state.has_final_catalog)
        )

    def prepare_write(self, shard: Shard, series: Mapping[str, Sequence[bytes]]) -> Bools:
        """Prepare a shard for a write, and return a mask of the written series that are already indexed.

        ``series`` holds the series keys by measurement. This call blocks. Raises OSError or Overloaded.
        """
        shard.open_for_writes()
        state, is_limited = shard.state, not self.has_room_for(shard.key.database)
        if not state.is_numbered and (is_limited or (shard.was_moved and state.is_resident)):
            if is_limited:
                self.memory.check_read_limit(shard.shard_id)
            state.number_all_series()
        # Update the last write time even if all points are rejected, so that the previously written shard can be
        # unloaded.
        shard.written_s = time.monotonic()
        state.announce()
        catalogs = {state.catalog}
        if not self.accepts_new_series:
            catalogs |= {one.state.catalog for one in self._shards() if policy_of(one.key) == policy_of(shard.key)}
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
