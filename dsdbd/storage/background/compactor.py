"""Rate-limited background compaction of segments, one shard at a time."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence

from dsdbd.limits import PURGE_AFTER_NS
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle, throttle_wait_s
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.shard import Shard

_ROW_GROUP_COPIES_PER_INPUT = 4
"""The approximate number of copies of a row group that a compaction holds in memory for each input segment."""
_RETRY_S = 3.0
"""Delay before a failed compaction is retried."""
_IDLE_ROUND_S = 60.0
"""Interval at which idle shards are fully compacted and deleted rows are purged from segments."""


class Compactor:
    """Compacts segments in a background thread. All methods are thread-safe.

    Args:
        is_short: Returns True if disk space is low, in which case deleted rows are purged without delay.

    Attributes:
        counts: The number of compactions and of uncompressed bytes written since startup.
        failures: The last compaction error by shard ID. A failed compaction leaves the shard unchanged and is retried.
    """

    def __init__(
        self, shards: Callable[[], Sequence[Shard]], settings: StoreSettings, is_short: Callable[[], bool]
    ) -> None:
        self.counts = {"merges": 0, "merged_bytes": 0}
        self.failures: dict[int, str] = {}
        self._shards = shards
        self._settings = settings
        self._is_short = is_short
        self._due: dict[int, Shard] = {}
        self._work = threading.Condition()
        self._closing = threading.Event()
        self._last_s = 0.0
        self.working_bytes = 0
        """The estimated memory usage of the running compaction."""

    def stop(self) -> None:
        """Signal the compaction loop to exit. An interrupted compaction leaves no file behind."""
        self._closing.set()
        with self._work:
            self._work.notify_all()

    def wake(self, shard: Shard) -> None:
        """Schedule compaction of a shard that has a new segment."""
        with self._work:
            self._due[shard.shard_id] = shard
            self._work.notify_all()

    def remove(self, shard_id: int) -> None:
        """Discard the pending compaction and the recorded error of a removed shard."""
        with self._work:
            self._due.pop(shard_id, None)
            self.failures.pop(shard_id, None)

    def _next(self, timeout_s: float) -> Shard | None:
        with self._work:
            if not self._due and not self._closing.is_set():
                self._work.wait(timeout_s)
            return self._due.pop(next(iter(self._due))) if self._due else None

    def run(self) -> None:
        """Run the compaction loop until ``stop`` is called."""
        idle_round_s = time.monotonic() + _IDLE_ROUND_S
        while not self._closing.is_set():
            # Hold no reference to a shard while waiting, which would keep a removed shard's series in memory.
            self._merge_next(max(0.0, idle_round_s - time.monotonic()))
            if time.monotonic() >= idle_round_s:
                idle_round_s = time.monotonic() + _IDLE_ROUND_S
                self._idle_round()

    def _merge_next(self, timeout_s: float) -> None:
        shard = self._next(timeout_s)
        if shard is not None:
            self._merge(shard, full=False)

    def _idle_round(self) -> None:
        for idle in self._idle_shards():
            self._merge(idle, full=True)
        for shard in self._shards():
            if shard.tombstone_count:
                self._purge(shard)

    def _idle_shards(self) -> list[Shard]:
        before_s = time.time() - self._settings.full_merge_age_s
        return [shard for shard in self._shards() if shard.newest_segment_s() < before_s]

    def _merge(self, shard: Shard, *, full: bool) -> None:
        self._run(shard, lambda throttle: shard.merge(throttle, full=full))

    def _purge(self, shard: Shard) -> None:
        age_ns = 0 if self._is_short() else PURGE_AFTER_NS
        self._run(shard, lambda throttle: shard.purge(time.time_ns() - age_ns, throttle))

    def _run(self, shard: Shard, work: Callable[[Throttle], int]) -> None:
        self._last_s = time.monotonic()
        try:
            self.counts["merges"] += work(Throttle(self._throttle, self._closing.is_set))
        except CompactionStopped:
            return
        except Exception as error:  # one failing shard must not stop compaction of the other shards
            self.failures[shard.shard_id] = f"cannot compact shard {shard.shard_id}: {error}"
            if not self._closing.wait(_RETRY_S) and not shard.dropped:
                self.wake(shard)
            return
        finally:
            self.working_bytes = 0
        self.failures.pop(shard.shard_id, None)

    def _throttle(self, size_bytes: int) -> None:
        """Record ``size_bytes`` of compacted data and sleep as long as the rate limit requires."""
        self.counts["merged_bytes"] += size_bytes
        self.working_bytes = _ROW_GROUP_COPIES_PER_INPUT * min(
            size_bytes * self._settings.merge_files, self._settings.merge_memory_bytes
        )
        spent_s = time.monotonic() - self._last_s
        self._closing.wait(throttle_wait_s(size_bytes, self._settings.merge_bytes_per_s, spent_s))
        self._last_s = time.monotonic()
