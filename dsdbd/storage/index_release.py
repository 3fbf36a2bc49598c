"""Frees the index memory of series that were deleted or are no longer being written."""

from __future__ import annotations

import gc
import threading
import time
from collections.abc import Callable, Sequence
from typing import NamedTuple
from weakref import WeakKeyDictionary

from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import FULL_FRACTION, SeriesMemory
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle
from dsdbd.storage.reading.series_counts import count_series
from dsdbd.storage.shard.shard import Shard

_RELEASE_INTERVAL_S = 1.0
_INACTIVE_AFTER_S = 120.0
"""The time without a write after which a shard is inactive. It exceeds the write interval of most agents."""
_SUPERSEDED_S = 10.0
"""A shard is inactive if its last write is this much older than that of another shard in its retention policy."""
_MIN_RESIDENCE_S = 10.0
"""The minimum time that a shard loaded by a query stays loaded, unless the series index exceeds its limit."""
_MIN_CATALOG_BYTES = 1 << 20
"""Without memory pressure, series catalogs smaller than this are not rebuilt."""
_UNUSED_FRACTION, _UNUSED_FRACTION_LOW_MEMORY = 0.5, 0.1
"""The fraction of a series catalog's series that must be unused before the catalog is rebuilt to free memory.

The second value applies under memory pressure.
"""
_SERIES_PER_FIELD = 4
"""The approximate memory that one field uses in a series catalog, expressed as an equivalent number of series."""
_RECOUNT_DELAY_FACTOR, _RECOUNT_DELAY_FACTOR_LOW_MEMORY = 200, 10
"""The delay before the series that no shard uses are counted again, as a multiple of the last count's CPU time.

The second value applies under memory pressure.
"""
_COLLECT_INTERVAL_S = 10.0


class _Count(NamedTuple):
    """The last measurement of the fraction of a series catalog that no shard uses.

    ``basis`` is a fingerprint that changes when more series may have become unused, which calls for a new count.
    """

    basis: object
    unused_fraction: float
    at_s: float
    took_s: float


def active_shards(shards: Sequence[Shard], now_s: float) -> set[Shard]:
    """Return the shards that are actively receiving writes."""
    newest_s: dict[tuple[str, str], float] = {}
    recent = [shard for shard in shards if now_s - shard.written_s < _INACTIVE_AFTER_S]
    for shard in recent:
        policy = shard.key.database, shard.key.policy
        newest_s[policy] = max(shard.written_s, newest_s.get(policy, shard.written_s))
    return {one for one in recent if newest_s[one.key.database, one.key.policy] - one.written_s < _SUPERSEDED_S}


class IndexRelease:
    """Background task that frees series index memory by moving shards to new series catalogs.

    A catalog holds the series IDs that several shards share, and only grows. It is rebuilt when deletes or dropped
    shards have left much of it unused, so that the old catalog can be garbage collected. Under memory pressure,
    inactive shards are also unloaded until the next read.

    Attributes:
        releases: The number of times that shards were moved to a new catalog.
        failure: The error message of the last round, or an empty string.
    """

    def __init__(
        self, shards: Callable[[], Sequence[Shard]], memory: SeriesMemory, move: Callable[[Sequence[Shard], bool], None]
    ) -> None:
        """Create the background task that frees series index memory.

        ``move(shards, takes_new_shards)`` must move the shards to one new series catalog.
        """
        self.releases = 0
        self.failure = ""
        self._shards = shards
        self._memory = memory
        self._move = move
        self._counts: WeakKeyDictionary[SeriesCatalog, _Count] = WeakKeyDictionary()
        self._collected_s = 0.0
        self._closing = threading.Event()
        self._running = threading.Lock()

    def stop(self) -> None:
        """Signal the thread that frees series index memory to exit as soon as possible."""
        self._closing.set()

    def run(self) -> None:
        """Release unused index memory once a second until ``stop`` is called."""
        while not self._closing.wait(_RELEASE_INTERVAL_S):
            self.run_once()

    def run_once(self) -> None:
        """Release unused index memory once, and update whether the series index is full."""
        with self._running:
            shards = self._shards()
            active = active_shards(shards, time.monotonic())
            is_settled, failure = True, ""
            for group in sorted(_by_catalog(shards), key=_size_bytes, reverse=True):
                try:
                    is_settled &= not self._closing.is_set() and self._release_group(group, active)
                except CompactionStopped:
                    is_settled = False
                except Exception as error:  # an error in one catalog must not prevent the others from being released
                    is_settled, failure = False, f"cannot release series index memory: {error}"
            self.failure = failure
            needed_bytes = sum(map(_size_bytes, _by_catalog(list(active))))
            is_over = needed_bytes >= self._memory.limit_bytes * FULL_FRACTION
            self._memory.is_full = is_over and (is_settled or self._memory.is_full)
            self._collect_garbage(shards)
            for shard in shards:
                shard.state.generations.remove()

    def _release_group(self, shards: Sequence[Shard], active: set[Shard]) -> bool:
        """Release the unused memory of shards that share a catalog. Return True if nothing is left to release."""
        for shard in active.intersection(shards):
            # Otherwise, a series that exists only on disk would be counted as new.
            shard.state.number_all_series(self._closing.is_set)
        catalog, is_short = shards[0].state.catalog, self._memory.is_short
        if is_short:
            inactive = [shard for shard in shards if shard not in active]
            shards = [shard for shard in shards if shard in active]
            if inactive and (shards or self._should_unload(inactive)):
                self._move_to_new_catalog(inactive, takes_new_shards=not shards)
            if not shards:
                return True
        elif catalog.meter.size_bytes < _MIN_CATALOG_BYTES:
            return True
        unused_fraction = self._unused_fraction(catalog, shards, is_short=is_short)
        if unused_fraction is None:
            return False
        if unused_fraction < (_UNUSED_FRACTION_LOW_MEMORY if is_short else _UNUSED_FRACTION):
            return True
        for shard in shards:
            if shard.tombstone_count:
                # A deleted series would be indexed again as long as a file still contains its rows.
                shard.flush()
                shard.purge(time.time_ns(), Throttle(lambda _: None, self._closing.is_set))
        old_id = catalog.id
        del catalog  # the old catalog must be freed before the new one is filled
        self._move_to_new_catalog(shards, takes_new_shards=True)
        for shard in active.intersection(shards):
            shard.state.number_all_series(self._closing.is_set)
        for group in _by_catalog(shards):
            # Any remaining unused series cannot be released, for example if the disk is too full to rewrite a file.
            if group[0].state.catalog not in self._counts:
                self._counts[group[0].state.catalog] = _Count(_basis(group), 0.0, time.monotonic(), 0.0)
        return not any(shard.state.catalog.id == old_id for shard in shards)

    def _should_unload(self, shards: Sequence[Shard]) -> bool:
        if not _size_bytes(shards):
            return False
        loaded_s = max(shard.state.loaded_s for shard in shards)
        return time.monotonic() - loaded_s > _MIN_RESIDENCE_S or self._memory.used_bytes() > self._memory.limit_bytes

    def _move_to_new_catalog(self, shards: Sequence[Shard], *, takes_new_shards: bool) -> None:
        self._move(shards, takes_new_shards)
        self.releases += 1
        self._memory.measure()

    def _unused_fraction(self, catalog: SeriesCatalog, shards: Sequence[Shard], *, is_short: bool) -> float | None:
        """Return the fraction of a catalog that the shards do not use, or None if it is too early to recount."""
        basis, last = _basis(shards), self._counts.get(catalog)
        if last is not None:
            if last.basis == basis:
                return last.unused_fraction
            factor = _RECOUNT_DELAY_FACTOR_LOW_MEMORY if is_short else _RECOUNT_DELAY_FACTOR
            if time.monotonic() < last.at_s + factor * last.took_s:
                return None
        started_s = time.thread_time()
        # Read the total first, so that series that are added during the count do not look unused.
        total = catalog.series_count + _SERIES_PER_FIELD * len(catalog.fields)
        fields = set[int]().union(*(shard.state.fields.places().tolist() for shard in shards))
        used = count_series(shards).series + _SERIES_PER_FIELD * len(fields)
        unused_fraction = 1 - used / total if total else 0.0
        self._counts[catalog] = _Count(basis, unused_fraction, time.monotonic(), time.thread_time() - started_s)
        return unused_fraction

    def _collect_garbage(self, shards: Sequence[Shard]) -> None:
        """Free old catalogs that are kept alive only by reference cycles, such as a failed query's traceback."""
        retired_bytes = self._memory.measure() - sum(map(_size_bytes, _by_catalog(shards)))
        if retired_bytes > _MIN_CATALOG_BYTES and time.monotonic() - self._collected_s > _COLLECT_INTERVAL_S:
            self._collected_s = time.monotonic()
            gc.collect()


def _basis(shards: Sequence[Shard]) -> object:
    return {shard.shard_id: shard.deletes for shard in shards}


def _by_catalog(shards: Sequence[Shard]) -> list[list[Shard]]:
    groups: dict[SeriesCatalog, list[Shard]] = {}
    for shard in shards:
        groups.setdefault(shard.state.catalog, []).append(shard)
    return list(groups.values())


def _size_bytes(shards: Sequence[Shard]) -> int:
    """Return the memory used by shards that share a catalog, including the catalog itself."""
    return shards[0].state.catalog.meter.size_bytes + sum(shard.state.meter.size_bytes for shard in shards)
