"""Rate-limited background compaction of segments, one shard at a time."""

from __future__ import annotations

import contextlib
import math
import threading
import time
from collections.abc import Callable, Iterable, Sequence
from functools import partial

from dsdbd.errors import DSDBError
from dsdbd.limits import PURGE_AFTER_NS
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle, has_disk_space, throttle_wait_s
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.change_feed import Changes
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.upkeep import full_compaction_due_s, note_full_compaction, overlapping_bytes
from dsdbd.storage.unreachable import Unreachable

_ROW_GROUP_COPIES_PER_INPUT = 4
"""The approximate number of copies of a row group that a compaction holds in memory for each input segment."""
_RETRY_S = 3.0
"""Delay before a failed compaction is retried."""
_IDLE_ROUND_S = 60.0
"""Interval at which idle shards are fully compacted and deleted rows are purged from segments."""
_EXISTING_SHARDS_PER_ROUND = 50
"""The number of shards from before startup that each round examines, so that its cost does not grow with history."""
_POSTPONED_ROUNDS = 10
"""The number of rounds after which a compaction that lacked disk space or memory is attempted again."""
_MIN_QUIET_S, _MAX_QUIET_S = 5.0, 150.0
"""Bounds on the time without writes after which a shard's large measurements leave the shared segments.

The maximum exceeds the usual scrape intervals, because a separation writes one file for each large measurement.
"""
_QUIET_AFTER_STARTUP_S = 10.0
"""The time after startup in which running agents are expected to resend their writes."""
_SHUTDOWN_SEPARATION_S = 2.0
_NEGLIGIBLE_OVERLAP_DIVISOR = 100


def separate_before_shutdown(shards: Iterable[Shard], deadline_s: float) -> None:
    """Complete the dedicated segments for external readers. What does not finish in time is done after startup."""
    deadline_s = min(deadline_s, time.monotonic() + _SHUTDOWN_SEPARATION_S)
    throttle = Throttle(lambda _: None, lambda: time.monotonic() >= deadline_s)
    for shard in shards:
        if shard.state.loaded and not throttle.is_stopped() and shard.state.directory.separation_due_s() < math.inf:
            with contextlib.suppress(CompactionStopped, DSDBError, OSError):
                shard.separate(throttle)


class Compactor:
    """Compacts segments in a background thread. All methods are thread-safe.

    Args:
        find: Looks up a shard by ID.
        with_tombstones: Returns the shards that have tombstones.
        is_short: Returns True if disk space is low, in which case deleted rows are purged without delay.

    Attributes:
        counts: The number of compactions and of uncompressed bytes written since startup.
        failures: The last compaction error by shard ID. A failed compaction leaves the shard unchanged and is retried.
    """

    def __init__(
        self,
        find: Callable[[int], Shard | None],
        changes: Changes,
        with_tombstones: Callable[[], Sequence[Shard]],
        settings: StoreSettings,
        is_short: Callable[[], bool],
    ) -> None:
        self.counts = {"merges": 0, "merged_bytes": 0}
        self.failures: dict[int, str] = {}
        self._find = find
        self._changes = changes
        self._with_tombstones = with_tombstones
        self._existing: list[int] = []
        self._deadlines_s: dict[int, float] = {}
        """The Unix time at which to examine a shard again, for the shards that have a compaction ahead of them."""
        self._postponed: set[int] = set()
        self._quiet_checks_s: dict[int, float] = {}
        """The monotonic time at which to check whether a shard's writes have stopped."""
        self._quiet_s: dict[int, float] = {}
        """The time without writes that a shard needs after an earlier separation."""
        self._settings = settings
        self._is_short = is_short
        self._due: dict[int, Shard] = {}
        self._settled: dict[int, bytes | None] = {}
        """The fingerprint of the files that ``_settle`` has left in a shard, or None if the shard is waiting for it."""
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

    def add_existing(self, shard_ids: Iterable[int]) -> None:
        """Schedule one examination of each shard that was found at startup, newest first."""
        self._existing = sorted(shard_ids)
        newest = self._existing[-_EXISTING_SHARDS_PER_ROUND:]
        self._quiet_checks_s = dict.fromkeys(newest, time.monotonic() + _QUIET_AFTER_STARTUP_S)

    def wake(self, shard: Shard) -> None:
        """Schedule compaction of a shard that has a new segment."""
        with self._work:
            self._due[shard.shard_id] = shard
            self._work.notify_all()

    def needed_bytes(self, shard: Shard) -> int:
        """Return the size of a shard's files, without the rows that may be overwritten or deleted. Raises OSError.

        Such a shard is compacted, so that a later call returns its true size.
        """
        manifest = shard.manifest.current()
        size_bytes = int(manifest.file_sizes.sum())
        if self._settled.get(shard.shard_id) == manifest.fingerprint:
            return size_bytes
        doubtful_bytes = size_bytes if shard.has_rows_to_purge(time.time_ns()) else overlapping_bytes(manifest)
        if doubtful_bytes <= size_bytes // _NEGLIGIBLE_OVERLAP_DIVISOR:
            return size_bytes
        self._settled[shard.shard_id] = None
        self.wake(shard)
        return size_bytes - doubtful_bytes

    def remove(self, shard_id: int) -> None:
        """Discard the pending compaction and the recorded error of a removed shard."""
        with self._work:
            self._due.pop(shard_id, None)
            self._quiet_s.pop(shard_id, None)
            self._settled.pop(shard_id, None)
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
            self._merge_next(max(0.0, min([idle_round_s, *self._quiet_checks_s.values()]) - time.monotonic()))
            self._check_quiet_shards()
            if time.monotonic() >= idle_round_s:
                idle_round_s = time.monotonic() + _IDLE_ROUND_S
                self._idle_round()

    def _merge_next(self, timeout_s: float) -> None:
        shard = self._next(timeout_s)
        if shard is not None:
            is_waiting = self._settled.get(shard.shard_id, b"") is None
            self._run(shard, partial(self._settle, shard) if is_waiting else shard.merge)
            self._quiet_checks_s.setdefault(shard.shard_id, 0.0)

    def _settle(self, shard: Shard, throttle: Throttle) -> int:
        """Remove as many overwritten and deleted rows as a compaction can."""
        merges = shard.merge(throttle, full=True) + self._purge(shard, throttle, at_once=True)
        if merges:
            self.wake(shard)  # A flush may have added a file in the meantime.
        elif not shard.dropped:
            self._settled[shard.shard_id] = shard.manifest.current().fingerprint
        return merges

    def _check_quiet_shards(self) -> None:
        now_s = time.monotonic()
        for shard_id in [shard_id for shard_id, at_s in self._quiet_checks_s.items() if at_s <= now_s]:
            del self._quiet_checks_s[shard_id]
            if (shard := self._find(shard_id)) is not None and shard.state.directory.separation_due_s() < math.inf:
                self._run_idle(shard, partial(self._separate_if_quiet, shard))

    def _separate_if_quiet(self, shard: Shard, throttle: Throttle) -> int:
        """Complete the dedicated segments for external readers if writes have stopped, or else schedule a check."""
        quiet_s = min(self._quiet_s.get(shard.shard_id, max(self._settings.flush_age_s, _MIN_QUIET_S)), _MAX_QUIET_S)
        if (at_s := shard.written_s + quiet_s) > time.monotonic():
            self._quiet_checks_s[shard.shard_id] = at_s
            return 0
        # If the flush age is shorter than the scrape interval, only the first few pauses cause a separation.
        self._quiet_s[shard.shard_id] = 2 * quiet_s
        shard.state.directory.advance_separation()
        return shard.merge(throttle)

    def _idle_round(self) -> None:
        existing, now_s = self._existing[-_EXISTING_SHARDS_PER_ROUND:], time.time()
        del self._existing[-_EXISTING_SHARDS_PER_ROUND:]
        due = [shard_id for shard_id, at_s in self._deadlines_s.items() if at_s <= now_s]
        changed = self._changes.take().difference(self._postponed, self._existing)
        for shard_id in sorted(changed.union(existing, due), reverse=True):
            self._deadlines_s.pop(shard_id, None)
            self._postponed.discard(shard_id)
            if (shard := self._find(shard_id)) is not None:
                self._run_idle(shard, partial(self._compact_if_due, shard))
                if shard_id in existing:
                    self._quiet_checks_s.setdefault(shard_id, 0.0)
                    shard.state.announce()  # Its manifest, from which statistics are read, may have been rebuilt.
        for shard in self._with_tombstones():
            self._run_idle(shard, partial(self._purge, shard))

    def _run_idle(self, shard: Shard, work: Callable[[Throttle], int]) -> None:
        if not self._closing.is_set():
            self._merge_next(0.0)  # Work on a long history must not hold up the shards that are being written.
            self._run(shard, work)

    def _compact_if_due(self, shard: Shard, throttle: Throttle) -> int:
        """Compact a shard whose full compaction or separation is due, or else schedule its next examination."""
        is_flushed = shard.oldest_wal() is None
        full_s = full_compaction_due_s(shard.manifest, self._settings) if is_flushed else math.inf
        due_s, now_s = min(full_s, shard.state.directory.separation_due_s()), time.time()
        if due_s > now_s:
            if due_s < math.inf:
                self._deadlines_s[shard.shard_id] = due_s
            return 0
        # A compaction announces the shard even if it achieves nothing, which must not cause another attempt.
        self._postponed.add(shard.shard_id)
        self._deadlines_s[shard.shard_id] = now_s + _POSTPONED_ROUNDS * _IDLE_ROUND_S
        return self._compact_fully(shard, throttle) if full_s <= now_s else shard.merge(throttle)

    def _compact_fully(self, shard: Shard, throttle: Throttle) -> int:
        with shard.state.merge_lock:
            state, writes = shard.state, shard.writes
            merges = shard.merge(throttle, full=True)
            if not state.loaded or state.dropped or throttle.is_stopped() or shard.writes != writes:
                return merges
            manifest = shard.manifest.current()
        # Until all nodes are upgraded, small measurements cannot be moved to shared segments.
        is_final = state.directory.max_shared_values == self._settings.shared_values
        if is_final and has_disk_space(shard.directory, int(manifest.file_sizes.sum()), self._settings.reserve_bytes):
            note_full_compaction(shard.manifest, manifest)
        return merges

    def _purge(self, shard: Shard, throttle: Throttle, *, at_once: bool = False) -> int:
        horizon = time.time_ns() - (0 if at_once or self._is_short() else PURGE_AFTER_NS)
        if not shard.has_rows_to_purge(horizon):
            return 0
        purged = shard.purge(horizon, throttle)
        shard.expire_tombstones(0)  # No tombstone is this old, but they forget the files that have been replaced.
        return purged

    def _run(self, shard: Shard, work: Callable[[Throttle], int]) -> None:
        self._last_s = time.monotonic()
        try:
            self.counts["merges"] += work(Throttle(self._throttle, self._closing.is_set))
        except (CompactionStopped, Unreachable):  # Retries for a missing disk would delay the other shards.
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
