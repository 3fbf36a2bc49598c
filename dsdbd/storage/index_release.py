"""Frees the index memory of series that were deleted or are no longer being written."""

from __future__ import annotations

import gc
import math
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from functools import partial
from typing import NamedTuple
from weakref import WeakKeyDictionary

import msgspec

from dsdbd.storage.catalog.largest_measurement import describe_largest
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.catalog.series_memory import FULL_FRACTION
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle
from dsdbd.storage.reading.series_counts import count_series
from dsdbd.storage.residency import Residency, policy_of
from dsdbd.storage.shard.change_feed import Changes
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
"""The first delay between garbage collections. It doubles while a running query keeps a replaced catalog alive."""
_COLD_IDLE_S = 30.0
"""The time without a change after which a cold shard that a late write or a background job has loaded is unloaded."""
_HANDOVER_S = 1.0
"""A shard is inactive if its writes ended within this time of the creation of a busy shard, as in an import."""


class _Count(NamedTuple):
    """The last measurement of the fraction of a series catalog that no shard uses.

    ``basis`` is a fingerprint that changes when more series may have become unused, which calls for a new count.
    """

    basis: object
    unused_fraction: float
    at_s: float
    took_s: float


class _Watched(msgspec.Struct):
    """The time at which a shard last changed, and its count of points when it began to change."""

    changed_s: float
    points: int


def active_shards(shards: Iterable[Shard], now_s: float) -> set[Shard]:
    """Return the resident shards that are actively receiving writes."""
    active: set[Shard] = set()
    for recent in _by_policy(
        one for one in shards if one.state.is_resident and now_s - one.written_s < _INACTIVE_AFTER_S
    ):
        written_s = max(shard.written_s for shard in recent)
        newest_s = max(shard.created_s for shard in recent if shard.written_s == written_s)
        # A fast import creates the next shard before the handover to the previous shard is complete.
        handovers_s = (one.created_s for one in recent if one.created_s <= min(newest_s, written_s - 2 * _HANDOVER_S))
        since_s = max(written_s - _SUPERSEDED_S, max(handovers_s, default=-math.inf) + _HANDOVER_S)
        active.update(shard for shard in recent if shard.written_s > since_s)
    return active


class IndexRelease:
    """Background task that frees series index memory by moving shards to new series catalogs.

    A catalog holds the series IDs that several shards share, and only grows. It is rebuilt when deletes or dropped
    shards have left much of it unused, so that the old catalog can be garbage collected. Under memory pressure,
    inactive shards are also unloaded and become cold.

    Attributes:
        releases: The number of times that shards were moved to a new catalog.
        is_due: Whether the next round must examine all catalogs, and not only the shards that have changed.
        failure: The error message of the last round, or an empty string.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        find: Callable[[int], Shard | None],
        changes: Changes,
        residency: Residency,
        move: Callable[[Sequence[Shard]], None],
        unload: Callable[[Sequence[Shard]], None],
    ) -> None:
        """Create the task. ``move`` must move shards to one new series catalog, and ``unload`` must make them cold."""
        self.releases = 0
        self.is_due = False
        self.failure = ""
        self._shards, self._find, self._changes = shards, find, changes
        self._residency, self._memory = residency, residency.memory
        self._move, self._unload = move, unload
        self._watched: dict[int, _Watched] = {}
        self._written: set[int] = set()
        """The shards that may be active. Inactive shards are removed when all catalogs are examined."""
        self._crowded_s: dict[int, float] = {}
        """The time of each active shard's last write before these shards first filled the index together."""
        self._deletes: WeakKeyDictionary[Shard, int] = WeakKeyDictionary()
        self._counts: WeakKeyDictionary[SeriesCatalog, _Count] = WeakKeyDictionary()
        self._collected_s, self._collect_interval_s = -math.inf, _COLLECT_INTERVAL_S
        self._closing = threading.Event()
        self._running = threading.Lock()

    def stop(self) -> None:
        """Signal the thread that frees series index memory to exit as soon as possible."""
        self._closing.set()

    def run(self) -> None:
        """Release unused index memory once a second until ``stop`` is called."""
        while not self._closing.wait(_RELEASE_INTERVAL_S):
            self.run_once()

    def active_bytes(self) -> Counter[str]:
        """Return the index memory of the shards that are actively receiving writes, by database."""
        return _bytes_by_database(list(self._active()))

    def _active(self) -> set[Shard]:
        return active_shards(filter(None, map(self._find, {*self._written, *self._changes})), time.monotonic())

    def run_once(self) -> None:
        """Release unused index memory once, and update whether the series index is full."""
        with self._running:
            failures: list[str] = []
            for shard in filter(None, map(self._find, self._changes.take())):
                self._watched.setdefault(shard.shard_id, _Watched(0.0, shard.points)).changed_s = time.monotonic()
                self._written.add(shard.shard_id)
            for shard_id in list(self._watched):
                self._attempt(partial(self._follow, shard_id), failures)
            if self.is_due or self._memory.is_short or self._memory.is_full:
                self._release_all(failures)
            self.failure = failures[-1] if failures else ""

    def _attempt(self, step: Callable[[], bool], failures: list[str]) -> bool:
        try:
            return not self._closing.is_set() and step()
        except CompactionStopped:
            return False
        except Exception as error:  # an error in one catalog must not prevent the others from being released
            failures.append(f"cannot release series index memory: {error}")
            return False

    def _follow(self, shard_id: int) -> bool:
        """Index or unload a shard that has changed recently. Return True if the shard needs no further attention."""
        shard, watched = self._find(shard_id), self._watched[shard_id]
        if shard is not None:
            state, idle_s = shard.state, time.monotonic() - watched.changed_s
            if shard.deletes != self._deletes.get(shard, 0):
                self._deletes[shard], self.is_due = shard.deletes, True
            if not state.is_numbered and state.is_resident and time.monotonic() - shard.written_s < _SUPERSEDED_S:
                # Otherwise, a series that exists only on disk would be counted as new.
                state.number_all_series(self._closing.is_set)
            elif (state.loaded or state.heads()) and not state.is_resident:
                points = shard.points - watched.points
                # Indexing a shard pays off once it costs no more than the writes that the shard has received.
                if points and points >= shard.manifest.estimate().series_count():
                    self._residency.admit(shard)
                elif idle_s > (_INACTIVE_AFTER_S if state.heads() else _COLD_IDLE_S):
                    self._make_cold([shard])
                return False
            if state.generations.has_postponed_deletions:
                state.generations.remove()
                return False
        del self._watched[shard_id]
        return True

    def _release_all(self, failures: list[str]) -> None:
        self.is_due = False
        shards, active = self._shards(), self._active()
        self._written = {shard.shard_id for shard in active}
        groups = sorted(filter(_size_bytes, _by_catalog(shards)), key=_size_bytes, reverse=True)
        # Cold shards come first, because unloading them may make it unnecessary to rebuild a catalog.
        groups.sort(key=lambda group: group[0].state.is_resident)
        results = [self._attempt(partial(self._release_group, group, active), failures) for group in groups]
        unreleased = {group[0].key.database for group, is_done in zip(groups, results, strict=True) if not is_done}
        self._attempt(partial(self._update_full_databases, active, unreleased), failures)
        if not self._collect_garbage(shards) or not all(results):
            self.is_due = True

    def _update_full_databases(self, active: set[Shard], unreleased: set[str]) -> bool:
        """Decide which databases lose their new series. The ``unreleased`` databases may still get memory back."""
        memory = self._memory
        over = memory.over_share(_bytes_by_database(list(active)))
        full = {name: cause for name, cause in memory.full_databases.items() if name in over}
        if over:
            lasting = self._still_written({one for one in active if one.key.database in over})
            lasting += [one for one in active if one.key.database not in over]
            for name in memory.over_share(_bytes_by_database(lasting)) - unreleased - set(full):
                full[name] = describe_largest({one.state.catalog for one in active if one.key.database == name})
        else:
            self._crowded_s = {}
        memory.full_databases = full
        return True

    def _still_written(self, active: set[Shard]) -> list[Shard]:
        """Return the active shards, except in retention policies whose writes may have moved on to another shard.

        A full index rejects points permanently, which the shards that a backfill has just left must not cause.
        """
        found, before_s = [], self._crowded_s
        self._crowded_s = {}
        for shards in _by_policy(active):
            is_known = all(shard.shard_id in before_s for shard in shards)
            self._crowded_s |= {one.shard_id: before_s[one.shard_id] if is_known else one.written_s for one in shards}
            if len(shards) == 1 or all(shard.written_s > self._crowded_s[shard.shard_id] for shard in shards):
                found += shards
        return found

    def _release_group(self, shards: Sequence[Shard], active: set[Shard]) -> bool:
        """Release the unused memory of shards that share a catalog. Return True if nothing is left to release."""
        catalog, is_short = shards[0].state.catalog, self._memory.is_short
        if is_short:
            idle = {shard for shard in shards if shard not in active and self._may_unload(shard)}
            if len(idle) == len(shards):
                self._residency.replace_catalog(shards[0], None)
            if idle:
                self._make_cold(list(idle))
            shards = [shard for shard in shards if shard not in idle]
            if active.isdisjoint(shards):
                return True
        elif catalog.meter.size_bytes < _MIN_CATALOG_BYTES or not shards[0].state.is_resident:
            return True
        unused_fraction = self._unused_fraction(catalog, shards, is_short=is_short)
        if unused_fraction is None:
            return False
        if unused_fraction < (_UNUSED_FRACTION_LOW_MEMORY if is_short else _UNUSED_FRACTION):
            return True
        for shard in shards:
            if shard.tombstone_count and shard in active:
                # A deleted series would be indexed again as long as a file still contains its rows.
                shard.flush()
                shard.purge(time.time_ns(), Throttle(lambda _: None, self._closing.is_set))
        old_id = catalog.id
        del catalog  # the old catalog must be freed before the new one is filled
        if kept := [shard for shard in shards if shard in active]:
            self._move(kept)
        else:
            self._residency.replace_catalog(shards[0], None)
        self._make_cold([shard for shard in shards if shard not in active])
        for shard in active.intersection(shards):
            shard.state.number_all_series(self._closing.is_set)
        for group in _by_catalog(shards):
            # Any remaining unused series cannot be released, for example if the disk is too full to rewrite a file.
            if group[0].state.catalog not in self._counts:
                self._counts[group[0].state.catalog] = _Count(_basis(group), 0.0, time.monotonic(), 0.0)
        return not any(shard.state.catalog.id == old_id for shard in shards)

    def _may_unload(self, shard: Shard) -> bool:
        """Return False if an inactive shard was loaded for a read so recently that it should stay loaded."""
        state = shard.state
        return (
            (state.is_resident and shard.written_s > -math.inf and not shard.was_moved)
            or time.monotonic() - state.loaded_s > _MIN_RESIDENCE_S
            or self._memory.used_bytes() > self._memory.limit_bytes * FULL_FRACTION
        )

    def _make_cold(self, shards: Sequence[Shard]) -> None:
        self._unload(shards)
        self.releases += 1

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

    def _collect_garbage(self, shards: Sequence[Shard]) -> bool:
        """Free old catalogs that are kept alive only by reference cycles. Return True if there were none."""
        if self._memory.used_bytes() - sum(map(_size_bytes, _by_catalog(shards))) <= _MIN_CATALOG_BYTES:
            self._collect_interval_s = _COLLECT_INTERVAL_S
            return True
        if time.monotonic() - self._collected_s > self._collect_interval_s:
            self._collected_s = time.monotonic()
            self._collect_interval_s = min(2 * self._collect_interval_s, _INACTIVE_AFTER_S)
            gc.collect()
        return False


def _basis(shards: Sequence[Shard]) -> object:
    return {shard.shard_id: shard.deletes for shard in shards}


def _by_policy(shards: Iterable[Shard]) -> list[list[Shard]]:
    groups: dict[tuple[str, str], list[Shard]] = {}
    for shard in shards:
        groups.setdefault(policy_of(shard.key), []).append(shard)
    return list(groups.values())


def _by_catalog(shards: Sequence[Shard]) -> list[list[Shard]]:
    groups: dict[SeriesCatalog, list[Shard]] = {}
    for shard in shards:
        groups.setdefault(shard.state.catalog, []).append(shard)
    return list(groups.values())


def _bytes_by_database(shards: Sequence[Shard]) -> Counter[str]:
    sizes: Counter[str] = Counter()
    for group in _by_catalog(shards):
        sizes[group[0].key.database] += _size_bytes(group)
    return sizes


def _size_bytes(shards: Sequence[Shard]) -> int:
    """Return the memory used by shards that share a catalog, including the catalog itself."""
    return shards[0].state.catalog.meter.size_bytes + sum(shard.state.meter.size_bytes for shard in shards)
