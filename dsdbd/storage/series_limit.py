"""Enforces the per-database limit on the number of active series in a store."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s, Points
from dsdbd.model.point_sets import series_keys
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.sized_cache import SizedCache
from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.cold.shared_parts import SharedParts
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE, HashTable
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.shard.schema import live_series
from dsdbd.storage.shard.shard import Shard

_RESERVATION_S = 60.0
"""How long a new series that was admitted but is not stored yet counts towards the series limit.

If it is not stored by then, its write is assumed to have failed.
"""
_ESTABLISHED_FACTOR = 2
"""The multiple of the limit up to which established series are admitted after new series have filled a scope."""
_MAX_GROUPS, _MAX_GROUP_LIMITS = 64, 4
"""The number of single shard groups whose counts are kept, and their total series as a multiple of the limit."""


class Scope(NamedTuple):
    """Shards whose series are counted together: one shard group, or without ``group_id``, all current groups."""

    database: str
    group_id: int | None
    shard_ids: frozenset[int]


def _hashes(keys: Iterable[bytes]) -> Int64s:
    return np.fromiter(map(hash, keys), np.int64)


class _ScopeSeries:
    """The series of one scope, stored as 64-bit hashes of their keys.

    Attributes:
        stored: The series that exist in the shards, or existed before a delete.
        reserved: The series that were admitted but are not stored yet, with the expiry time of each reservation.
        shard_ids: The shards of the scope.
        uncounted: The shards that may contain series that are missing from ``stored``.
        is_stale: Whether ``stored`` may contain series that no longer exist.
        lock: Guards these attributes. The WAL thread takes it, so it must be held only briefly.
        counting: Held while shards are being read.
    """

    def __init__(self) -> None:
        self.stored = HashTable()
        self.reserved: dict[int, float] = {}
        self.shard_ids: frozenset[int] = frozenset()
        self.uncounted: set[int] = set()
        self.is_stale = False
        self.lock = threading.Lock()
        self.counting = threading.Lock()

    def add(self, hashes: Int64s) -> None:
        """Count the series with these key hashes as stored, and release their reservations under the series limit."""
        with self.lock:
            new = np.unique(hashes[self.stored.find(hashes) < 0])
            if len(new):
                self.stored.add(new)
                for value in new.tolist():
                    self.reserved.pop(value, None)

    def contains(self, hashes: Int64s) -> Bools:
        """Return a mask of the series that are stored."""
        with self.lock:
            return self.stored.find(hashes) >= 0

    def has_reservations(self) -> bool:
        """Return True if an admitted series may still be stored."""
        with self.lock:
            return next(reversed(self.reserved.values()), 0.0) > time.monotonic()

    def is_near(self, limit: int, known: Bools) -> bool:
        """Return True if adding the series that are not ``known`` would reach the limit."""
        return len(self.stored) + len(self.reserved) + int((~known).sum()) >= limit

    def admit(self, hashes: Int64s, limit: int, skipped: Bools | None) -> tuple[Bools, Bools]:
        """Reserve room under the series limit for new series. Return masks of the stored and the rejected series."""
        now_s = time.monotonic()
        with self.lock:
            known: Bools = self.stored.find(hashes) >= 0
            rejected: Bools = np.zeros(len(hashes), np.bool_)
            if known.all():
                return known, rejected
            if self.reserved and next(iter(self.reserved.values())) < now_s:
                self.reserved = {value: until_s for value, until_s in self.reserved.items() if until_s >= now_s}
            new = np.flatnonzero(~known if skipped is None else ~(known | skipped))
            for position, value in zip(new.tolist(), hashes[new].tolist(), strict=True):
                if self.reserved.pop(value, None) is not None or len(self.stored) + len(self.reserved) < limit:
                    self.reserved[value] = now_s + _RESERVATION_S
                else:
                    rejected[position] = True
            return known, rejected


class SeriesLimit:
    """Enforces ``[data] series-limit`` on one store. Thread-safe.

    A scope is counted when it is first checked. From then on, every stored batch updates its count, including hints
    and repaired rows, which are never rejected.

    Attributes:
        removals: A counter that grows whenever series that ``admit`` has reported as stored may count as new again.
    """

    def __init__(self, shard: Callable[[int], Shard | None], after_shard: Callable[[], None]) -> None:
        """Create the series limiter.

        ``shard`` looks up a shard by ID. ``after_shard`` is called after the series of each shard have been counted.
        """
        self.removals = 0
        self._shard = shard
        self._after_shard = after_shard
        self._lock = threading.Lock()
        self._scopes: dict[tuple[str, int | None], _ScopeSeries] = {}
        """The series by database and group ID, least recently used first."""
        self._by_shard: dict[int, list[_ScopeSeries]] = {}

    def admit(
        self,
        scope: Scope,
        keys: Sequence[bytes],
        limit: int,
        skipped: Bools | None = None,
        established: Sequence[Scope] = (),
        elsewhere: int = 0,
    ) -> tuple[Bools, Bools]:
        """Reserve capacity for new series. Return masks of the already stored series and the rejected series.

        ``skipped`` marks the keys that need no reservation. The series in the ``established`` scopes do not count until
        they are written again, but then take precedence. Those scopes are read only near the limit. ``elsewhere`` is
        the part of the limit that other stores have used. Raises OSError.
        """
        series, hashes = self._track(scope, limit), _hashes(keys)
        room, established_room = limit - elsewhere, _ESTABLISHED_FACTOR * limit - elsewhere
        known = series.contains(hashes)
        if known.all() and not (series.is_stale and series.is_near(room, known)):
            return known, ~known
        with series.counting:
            self._count(series)
            if series.is_stale and series.is_near(room, series.contains(hashes)):
                self._count_exactly(series)
            known = series.contains(hashes)
            if known.all() or not series.is_near(room + 1, known):
                return series.admit(hashes, room, skipped)
        is_new = ~known
        for other in (self._track(one, limit) for one in established):
            with other.counting:
                self._count_exactly(other)
                is_new &= ~other.contains(hashes)
        with series.counting:
            series.admit(hashes, established_room, is_new if skipped is None else is_new | skipped)
            return series.admit(hashes, room, skipped)

    def release(self, shard_id: int, keys: Sequence[bytes]) -> None:
        """Cancel the reservations of series that will not be stored in a shard."""
        for series in self._by_shard.get(shard_id, ()):
            for start in range(0, len(keys), INDEX_BATCH_SIZE):
                with series.lock:
                    for key in keys[start : start + INDEX_BATCH_SIZE]:
                        series.reserved.pop(hash(key), None)

    def used(self, scope: Scope, limit: int) -> int:
        """Return the number of stored and reserved series in a scope. Raises OSError."""
        series, now_s = self._track(scope, limit), time.monotonic()
        with series.counting:
            self._count_exactly(series)
            with series.lock:
                return len(series.stored) + sum(until_s >= now_s for until_s in series.reserved.values())

    def _track(self, scope: Scope, limit: int) -> _ScopeSeries:
        name, shard_ids = scope[:2], scope.shard_ids
        with self._lock:
            series = self._scopes.pop(name, None) or _ScopeSeries()
            if series.shard_ids != shard_ids:
                self._forget_groups(limit)
            self._scopes[name] = series
            if series.shard_ids != shard_ids:
                with series.lock:
                    series.is_stale |= not series.shard_ids <= shard_ids
                    series.uncounted = (series.uncounted | (shard_ids - series.shard_ids)) & shard_ids
                    series.shard_ids = shard_ids
                    self._index_shards()
            return series

    def _forget_groups(self, limit: int) -> None:
        """Discard the least recently used counts of single groups, so that a long backfill needs bounded memory."""
        groups = [(name, series) for name, series in self._scopes.items() if name[1] is not None]
        total = 0
        for position, (name, series) in enumerate(reversed(groups)):
            total += len(series.stored)
            is_surplus = position >= _MAX_GROUPS or (position > 0 and total > _MAX_GROUP_LIMITS * limit)
            if is_surplus and not series.counting.locked() and not series.has_reservations():
                del self._scopes[name]

    def _index_shards(self) -> None:
        by_shard: dict[int, list[_ScopeSeries]] = {}
        for series in self._scopes.values():
            for shard_id in series.shard_ids:
                by_shard.setdefault(shard_id, []).append(series)
        self._by_shard = by_shard

    def _count_exactly(self, series: _ScopeSeries) -> None:
        if series.is_stale:
            with series.lock:
                series.stored, series.is_stale, series.uncounted = HashTable(), False, set(series.shard_ids)
                self.removals += 1
        self._count(series)

    def _count(self, series: _ScopeSeries) -> None:
        while True:
            with series.lock:
                if not series.uncounted:
                    return
                shard_id = series.uncounted.pop()
            try:
                shard = self._shard(shard_id)
                for keys in () if shard is None else _series_keys(shard):
                    series.add(_hashes(keys))
            except BaseException:
                with series.lock:
                    series.uncounted.add(shard_id)
                raise
            self._after_shard()

    def keep_only(self, databases: Container[str]) -> None:
        """Discard the series counts of all databases that are not in ``databases``."""
        with self._lock:
            self._scopes = {name: series for name, series in self._scopes.items() if name[0] in databases}
            self._index_shards()

    def note_write(self, shard_id: int, points: Sequence[Points]) -> None:
        """Add the series of a stored batch to the counts that include its shard."""
        for series in self._by_shard.get(shard_id, ()):
            series.add(_hashes(series_keys(points)))

    def note_new_file(self, shard_id: int) -> None:
        """Record that a shard has received a file from another replica or from a backup."""
        for series in self._by_shard.get(shard_id, ()):
            with series.lock:
                series.uncounted.add(shard_id)

    def note_removal(self, shard_id: int) -> None:
        """Record that points of a shard were deleted, or that the shard was removed."""
        for series in self._by_shard.get(shard_id, ()):
            with series.lock:
                series.is_stale = True
                self.removals += 1

    def size_bytes(self) -> int:
        """Return the memory used by the series hashes, in bytes."""
        return sum(series.stored.size_bytes for series in list(self._scopes.values()))


def _series_keys(shard: Shard) -> Iterator[Iterable[bytes]]:
    """Yield batches of the keys of a shard's series that have rows, without adding a cold shard to the index."""
    schema = shard.schema
    if not schema.state.is_resident:
        reader = ColdShard(shard, MIN_NS, MAX_NS, SizedCache(0), SharedParts())
        for name in reader.measurements():
            keys = reader.series(name, EVERY_SERIES).series_keys()
            yield from (keys[start : start + INDEX_BATCH_SIZE] for start in range(0, len(keys), INDEX_BATCH_SIZE))
        return
    schema.state.number_all_series()
    for name in schema.measurements():
        numbers = np.flatnonzero(live_series([schema], name))
        for start in range(0, len(numbers), INDEX_BATCH_SIZE):
            yield schema.state.catalog.entry(name).keys(numbers[start : start + INDEX_BATCH_SIZE])
