"""Enforces the per-database limit on the number of distinct series in a store."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Iterable, Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s, Points
from dsdbd.model.point_sets import series_keys
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE, HashTable
from dsdbd.storage.shard.shard import Shard

_RESERVATION_S = 60.0
"""How long a new series that was admitted but is not stored yet counts towards the series limit.

If it is not stored by then, its write is assumed to have failed.
"""


def _hashes(keys: Iterable[bytes]) -> Int64s:
    return np.fromiter(map(hash, keys), np.int64)


class _DatabaseSeries:
    """The series of one database, stored as 64-bit hashes of their keys.

    Attributes:
        stored: The series that exist in the shards, or existed before a delete.
        reserved: The series that were admitted but are not stored yet, with the expiry time of each reservation.
        shard_ids: The shards of the database.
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

    A database is counted when it is first checked. From then on, every stored batch updates its count, including hints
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
        self._databases: dict[str, _DatabaseSeries] = {}
        self._by_shard: dict[int, _DatabaseSeries] = {}

    def admit(
        self, database: str, shard_ids: frozenset[int], keys: Sequence[bytes], limit: int, skipped: Bools | None = None
    ) -> tuple[Bools, Bools]:
        """Reserve capacity for new series. Return masks of the already stored series and the rejected series.

        ``shard_ids`` lists all of the database's shards that have not been dropped. ``skipped`` marks the keys that
        need no reservation. This call may read every shard. Raises OSError.
        """
        series, hashes = self._track(database, shard_ids), _hashes(keys)
        with series.lock:
            known: Bools = series.stored.find(hashes) >= 0
            is_near_limit = len(series.stored) + len(series.reserved) + int((~known).sum()) >= limit
        if known.all() and not (series.is_stale and is_near_limit):
            return known, ~known
        with series.counting:
            if series.is_stale and is_near_limit:
                with series.lock:
                    series.stored, series.is_stale, series.uncounted = HashTable(), False, set(series.shard_ids)
                    self.removals += 1
            self._count(series)
            return series.admit(hashes, limit, skipped)

    def _track(self, database: str, shard_ids: frozenset[int]) -> _DatabaseSeries:
        with self._lock:
            series = self._databases.get(database)
            if series is None:
                series = self._databases[database] = _DatabaseSeries()
            if series.shard_ids is not shard_ids and series.shard_ids != shard_ids:
                with series.lock:
                    series.is_stale |= not series.shard_ids <= shard_ids
                    series.uncounted = (series.uncounted | (shard_ids - series.shard_ids)) & shard_ids
                    series.shard_ids = shard_ids
                others = {shard_id: one for shard_id, one in self._by_shard.items() if one is not series}
                self._by_shard = others | dict.fromkeys(shard_ids, series)
            return series

    def _count(self, series: _DatabaseSeries) -> None:
        while True:
            with series.lock:
                if not series.uncounted:
                    return
                shard_id = series.uncounted.pop()
            try:
                self._count_shard(series, shard_id)
            except BaseException:
                with series.lock:
                    series.uncounted.add(shard_id)
                raise
            self._after_shard()

    def _count_shard(self, series: _DatabaseSeries, shard_id: int) -> None:
        shard = self._shard(shard_id)
        if shard is None:
            return
        schema = shard.schema
        schema.state.number_all_series()
        for name in schema.measurements():
            numbers = np.flatnonzero(schema.live_series(name))
            for start in range(0, len(numbers), INDEX_BATCH_SIZE):
                series.add(_hashes(schema.state.catalog.entry(name).keys(numbers[start : start + INDEX_BATCH_SIZE])))

    def keep_only(self, databases: Iterable[str]) -> None:
        """Discard the series counts of all databases that are not in ``databases``."""
        with self._lock:
            self._databases = {name: self._databases[name] for name in databases if name in self._databases}
            kept = set(self._databases.values())
            self._by_shard = {shard_id: one for shard_id, one in self._by_shard.items() if one in kept}

    def note_write(self, shard_id: int, points: Sequence[Points]) -> None:
        """Add the series of a stored batch to the count of its database."""
        series = self._by_shard.get(shard_id)
        if series is not None:
            series.add(_hashes(series_keys(points)))

    def note_new_file(self, shard_id: int) -> None:
        """Record that a shard has received a file from another replica or from a backup."""
        series = self._by_shard.get(shard_id)
        if series is not None:
            with series.lock:
                series.uncounted.add(shard_id)

    def note_removal(self, shard_id: int) -> None:
        """Record that points of a shard were deleted, or that the shard was removed."""
        series = self._by_shard.get(shard_id)
        if series is not None:
            with series.lock:
                series.is_stale = True
                self.removals += 1

    def size_bytes(self) -> int:
        """Return the memory used by the series hashes, in bytes."""
        return sum(series.stored.size_bytes for series in list(self._databases.values()))
