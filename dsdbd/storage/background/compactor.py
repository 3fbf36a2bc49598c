"""Compactor: merges segments in the background, one shard at a time and within a rate."""

from __future__ import annotations

import threading
import time
from collections.abc import Callable, Sequence

from dsdbd.limits import PURGE_AFTER_NS
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle, throttle_wait_s
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.shard import Shard

_COPIES = 4
"""A compaction holds about this many copies of one row group of each input."""
_RETRY_S = 3.0
"""Pause after a failed merge."""
_IDLE_ROUND_S = 60.0
"""How often shards without new writes are merged fully, and deleted rows are taken out of segments."""


class Compactor:
    """Merges segments in a thread of the store; every method may be called from any thread.

    ``counts``: merges done and decoded bytes written since the start. ``failures``: by shard id why its segments could
    not be merged; the shard stays as it was, and the merge is tried again. ``is_short``: whether a disk has no room for
    more points: then deleted rows are taken out of segments without delay.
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
        """The estimated memory of the running compaction."""

    def stop(self) -> None:
        """End ``run`` soon; an unfinished merge leaves no file."""
        self._closing.set()
        with self._work:
            self._work.notify_all()

    def wake(self, shard: Shard) -> None:
        """Merge the segments of a shard soon, because it has a new one."""
        with self._work:
            self._due[shard.shard_id] = shard
            self._work.notify_all()

    def remove(self, shard_id: int) -> None:
        """Forget a shard that was removed."""
        with self._work:
            self._due.pop(shard_id, None)
            self.failures.pop(shard_id, None)

    def _next(self, timeout_s: float) -> Shard | None:
        with self._work:
            if not self._due and not self._closing.is_set():
                self._work.wait(timeout_s)
            return self._due.pop(next(iter(self._due))) if self._due else None

    def run(self) -> None:
        """Merge until ``stop``."""
        idle_round_s = time.monotonic() + _IDLE_ROUND_S
        while not self._closing.is_set():
            # No variable refers to a shard during the wait: it would keep the series of a removed shard in memory.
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
            self.counts["merges"] += work(Throttle(self._rest, self._closing.is_set))
        except CompactionStopped:
            return
        except Exception as error:  # whatever it is, other shards must still be merged
            self.failures[shard.shard_id] = f"files of shard {shard.shard_id} cannot be merged: {error}"
            if not self._closing.wait(_RETRY_S) and not shard.dropped:
                self.wake(shard)
            return
        finally:
            self.working_bytes = 0
        self.failures.pop(shard.shard_id, None)

    def _rest(self, size_bytes: int) -> None:
        """Keep the rate: wait as long as the work since the last call was too quick."""
        self.counts["merged_bytes"] += size_bytes
        self.working_bytes = _COPIES * min(size_bytes * self._settings.merge_files, self._settings.merge_memory_bytes)
        spent_s = time.monotonic() - self._last_s
        self._closing.wait(throttle_wait_s(size_bytes, self._settings.merge_bytes_per_s, spent_s))
        self._last_s = time.monotonic()
