"""Garbage collection of tombstones whose deleted rows can no longer arrive from the WAL or from a peer."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Collection, Sequence
from pathlib import Path

from dsdbd.limits import LATE_BATCH_NS
from dsdbd.storage.shard.change_feed import Changes
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.wal.log import log_files

_GC_INTERVAL_S = 60.0


class ArrivalHorizon:
    """Determines when a tombstone is so old that no delayed or replayed write can restore the rows it deleted.

    The horizon is the version (write timestamp) below which no write can still reach a shard. It is derived from the
    ages of the WAL files. Times and versions are Unix nanoseconds: a version is approximately the time at which its
    write started. This class performs no I/O.
    """

    def __init__(self) -> None:
        self._begun_ns: dict[int, int] = {}
        self._updated_ns = 0

    def update(self, log_files: Collection[int], now_ns: int, late_ns: int = LATE_BATCH_NS) -> int:
        """Return the version (write timestamp) below which no write can still reach a shard, so tombstones can expire.

        A write can be delayed by up to ``late_ns``, and a restart replays every write in the WAL. ``log_files``
        therefore lists the numbers of the current WAL files. Files that existed at the first call have an unknown age,
        so while any of them remains, the result is lower than every version.
        """
        self._begun_ns = {number: self._begun_ns.get(number, self._updated_ns) for number in log_files}
        self._updated_ns = now_ns
        return min([now_ns, *self._begun_ns.values()]) - late_ns


class ShardsWithTombstones:
    """Tracks the shards that have tombstones. Each shard is examined once after startup and after each change."""

    def __init__(self, find: Callable[[int], Shard | None], changes: Changes) -> None:
        self._find = find
        self._changes = changes
        self._found: list[int] = []
        self._lock = threading.Lock()

    def add_existing(self, shard_ids: Collection[int]) -> None:
        """Include the shards that were found at startup."""
        self._changes.update(shard_ids)

    def __call__(self) -> list[Shard]:
        """Return the shards, without loading them. Thread-safe."""
        with self._lock:
            shards = list(filter(None, map(self._find, sorted(self._changes.take().union(self._found)))))
            for shard in shards:
                try:
                    shard.state.load_tombstones()
                except OSError:
                    self._changes.add(shard.shard_id)
            shards = [shard for shard in shards if shard.tombstone_count]
            self._found = [shard.shard_id for shard in shards]
            return shards


class TombstoneCollector:
    """Removes expired tombstones from the given shards once a minute. Not thread-safe.

    ``late_ns`` returns the maximum delay between the start of a write and its arrival at a shard. ``settled`` maps a
    shard ID to the version (write timestamp) up to which no replica is missing a write; it is None if there are no
    other replicas.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        wal_dir: Path,
        late_ns: Callable[[], int],
        settled: Callable[[int], int] | None = None,
    ) -> None:
        self._shards = shards
        self._late_ns = late_ns
        self._settled = settled
        self._wal_dir = wal_dir
        self._horizon = ArrivalHorizon()
        self._last_round_s = float("-inf")

    def run_if_due(self) -> None:
        """Remove expired tombstones if a minute has passed since the last attempt.

        If any shard fails, the last OSError is raised after all shards have been processed.
        """
        if time.monotonic() - self._last_round_s < _GC_INTERVAL_S:
            return
        self._last_round_s = time.monotonic()
        numbers = [number for number, _ in log_files(self._wal_dir)]
        horizon = self._horizon.update(numbers, time.time_ns(), self._late_ns())
        failure: OSError | None = None
        for shard in self._shards():
            if any(tombstone.version <= horizon for tombstone in shard.state.tombstones.all):
                bound = horizon if self._settled is None else min(horizon, self._settled(shard.shard_id))
                try:
                    shard.expire_tombstones(bound)
                except OSError as error:
                    failure = error
        if failure is not None:
            raise failure
