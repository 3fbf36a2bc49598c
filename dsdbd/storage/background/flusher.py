"""Background flushing of heads (in-memory rows) that exceed their size or age limit."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from msgspec.structs import replace

from dsdbd.storage.background.compactor import Compactor
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.wal.log import is_disk_full
from dsdbd.system.disk import durable_files
from dsdbd.system.disk.free_space import inode_note, space_of

_FLUSH_INTERVAL_S = 1.0
"""Interval between checks for in-memory rows to flush. A check starts earlier if they exceed their size limit."""
_IDLE_INTERVAL_S = 10.0
_HEAD_SIZE_MAX_AGE_S = 0.01
"""How long the measured total size of unflushed rows is cached."""
_MIN_MEASUREMENTS_FOR_ESTIMATE = 50
"""Number of measurements that must be flushed before the remaining flush time is estimated."""
_MIN_FREED_BYTES_TO_RETRY = 1 << 20
"""The growth in free disk space, in bytes, after which a flush that failed on a full disk is retried."""
_RETRY_S = 2.0
"""Delay before flushing is retried after a failure."""
_LOW_DISK_FLUSH_AGE_S = 10.0
"""Age at which rows are flushed when disk space is low. Segments are smaller than the WAL files that they replace."""
_MAX_FLUSH_AGE_FACTOR, _MAX_UNFLUSHED_AGE_S = 10, 3600.0
"""The maximum age of unflushed rows in a continuously written shard.

The age is a multiple of ``flush_age_s``, capped at a number of seconds. It bounds WAL replay after a crash and keeps
the files current for external readers.
"""
_MAX_CONCURRENT_FLUSH_HEAD_BYTES = 4 << 20
"""The maximum size of a shard's in-memory rows at which it may be flushed concurrently with other shards."""
SHUTDOWN_FLUSH_THREADS, _BACKGROUND_THREADS = 8, 2
"""Number of concurrent flushes at shutdown and in the background.

More background threads would compete with requests for the GIL.
"""
_MEMORY_PRESSURE_HEAD_DIVISOR = 8
"""The factor by which the size limit for unflushed rows is divided under memory pressure.

A larger factor would create tiny files.
"""
_IDLE_AFTER_S = 5.0
_IDLE_FLUSH_THRESHOLD_BYTES = 16 << 20
"""Idle shards are flushed early if their in-memory rows total more than this many bytes.

A shard is idle after ``_IDLE_AFTER_S`` without a write. So much idle data suggests that an import has finished, and a
shutdown may follow.
"""


def shards_to_flush(
    shards: Sequence[Shard], settings: StoreSettings, now_s: float, *, is_short: bool = False
) -> list[Shard]:
    """Return the shards whose head (in-memory rows) is too large, too old or idle.

    If the heads exceed the total size limit, the largest heads are included too. ``is_short`` indicates that disk space
    is low, which lowers the age limit.
    """
    heads = [(shard.head_bytes, shard.memory_times_s() or (now_s, now_s), shard) for shard in shards]
    total = sum(size for size, _, _ in heads)
    quiet_bytes = sum(size for size, (_, written_s), _ in heads if now_s - written_s > _IDLE_AFTER_S)
    delay_s = (
        min(settings.flush_age_s, _IDLE_AFTER_S) if quiet_bytes > _IDLE_FLUSH_THRESHOLD_BYTES else settings.flush_age_s
    )
    age_s = (
        _LOW_DISK_FLUSH_AGE_S
        if is_short
        else max(settings.flush_age_s, min(_MAX_FLUSH_AGE_FACTOR * settings.flush_age_s, _MAX_UNFLUSHED_AGE_S))
    )
    found = []
    for size, (since_s, written_s), shard in sorted(heads, key=lambda head: -head[0]):
        is_old = now_s - since_s > age_s or now_s - written_s > delay_s
        if size > settings.head_max_bytes or is_old or (size and total > settings.head_total_bytes):
            found.append(shard)
            total -= size
    return found


class FlushDeadline:
    """Callback that aborts a shard flush if the flush cannot finish by ``deadline_s``.

    After an incomplete flush, the shard's WAL must be replayed anyway, so flushing more measurements would only delay
    shutdown.
    """

    def __init__(self, deadline_s: float, now_s: Callable[[], float] | None = None) -> None:
        self._deadline_s, self._now_s = deadline_s, now_s or time.monotonic
        self._first_call: tuple[int, float] | None = None

    def __call__(self, left: int) -> bool:
        """Return True if flushing the remaining measurements (``left`` is their count) would miss the deadline."""
        now_s = self._now_s()
        if self._first_call is None:
            self._first_call = left, now_s
        done = self._first_call[0] - left
        needed_s = left * (now_s - self._first_call[1]) / done if done >= _MIN_MEASUREMENTS_FOR_ESTIMATE else 0.0
        return now_s + needed_s > self._deadline_s


class Flusher:
    """Flushes heads (in-memory rows) to segments in a background thread. All methods are thread-safe.

    Args:
        shards: Returns the shards that have unflushed rows.
        after_round: Called in the flusher thread after each round, with the number of shards that were due.
        is_short: Returns True if disk space is low.
        is_idle: Returns True if no client has written for a while, so that rounds can be rare.

    Attributes:
        head_bytes: The total size of all heads when last measured.
        first_kept_wal: The number of a WAL file. Rows from earlier files are due at once.
        counts: The number of flushes since startup.
        failures: The last flush error by shard ID. The rows remain in memory and in the WAL, and the flush is retried.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        settings: StoreSettings,
        data_dir: Path,
        compactor: Compactor,
        after_round: Callable[[int], None],
        is_short: Callable[[], bool],
        is_idle: Callable[[], bool] = lambda: False,
    ) -> None:
        self._is_idle = is_idle
        self.first_kept_wal = 0
        self.counts = {"flushes": 0}
        self.failures: dict[int, str] = {}
        self.head_bytes = self.largest_head_bytes = 0
        self._flushing_bytes: dict[int, int] = {}
        self._is_memory_short = False
        self._shards = shards
        self._settings = settings
        self._data_dir = data_dir
        self._compactor = compactor
        self._after_round = after_round
        self._is_short = is_short
        self._free_when_full: dict[int, int] = {}
        """Free disk space, by shard ID, at the time a flush of the shard failed on a full disk."""
        self._measured_s = 0.0
        self._due = threading.Event()
        self._counting = threading.Lock()
        self._closing = False

    def stop(self) -> None:
        """Signal the flush loop to exit after it has flushed the current measurement."""
        self._closing = True
        self._due.set()

    def wake(self) -> None:
        """Wake the flusher thread, so that it immediately flushes the shards that are due."""
        self._due.set()

    def flush_early(self) -> None:
        """Schedule an immediate flush of the shards with the most in-memory rows, to relieve memory pressure."""
        if self.head_bytes > self._settings.head_total_bytes // _MEMORY_PRESSURE_HEAD_DIVISOR:
            self._is_memory_short = True
            self._due.set()

    @property
    def working_bytes(self) -> int:
        """The estimated memory usage of the running flushes, each of which makes about two copies of its rows."""
        return 2 * sum(list(self._flushing_bytes.values()))

    def remove(self, shard_id: int) -> None:
        """Clear the recorded flush failures of a shard."""
        self.failures.pop(shard_id, None)
        self._free_when_full.pop(shard_id, None)

    def measure(self) -> None:
        """Recompute the total size of all unflushed rows, and wake the flusher thread if a limit is exceeded."""
        sizes = [shard.head_bytes for shard in self._shards()]
        self.head_bytes = total = sum(sizes)
        self.largest_head_bytes = max(sizes, default=0)
        self._measured_s = time.monotonic()
        if total > self._settings.head_total_bytes or self.largest_head_bytes > self._settings.head_max_bytes:
            self._due.set()

    def measure_if_old(self) -> None:
        """Recompute the total size of all unflushed rows if the cached total is stale."""
        if time.monotonic() - self._measured_s > _HEAD_SIZE_MAX_AGE_S:
            self.measure()

    def run(self) -> None:
        """Run the flush loop until ``stop`` is called."""
        delay_s = _FLUSH_INTERVAL_S
        while not self._closing:
            self._due.wait(delay_s)
            self._due.clear()
            if self._closing:
                return
            shards, settings = self._shards(), self._settings
            if self._is_memory_short:
                self._is_memory_short = False
                settings = replace(
                    settings, head_total_bytes=settings.head_total_bytes // _MEMORY_PRESSURE_HEAD_DIVISOR
                )
            due = shards_to_flush(shards, settings, time.monotonic(), is_short=self._is_short())
            # Retry failed flushes even if the shard is no longer due because disk space has recovered.
            due += [one for one in shards if (one.shard_id in self.failures or self._pins_wal(one)) and one not in due]
            for shard_id in set(self.failures).difference(shard.shard_id for shard in shards):
                self.remove(shard_id)  # another thread has flushed the rows
            succeeded = self.flush_all(due, lambda: lambda _: self._closing, _BACKGROUND_THREADS)
            self.measure()
            delay_s = _FLUSH_INTERVAL_S if all(succeeded) else _RETRY_S
            if not due and self._is_idle():
                delay_s = max(delay_s, min(_IDLE_INTERVAL_S, settings.flush_age_s))
            self._after_round(len(succeeded))

    def _pins_wal(self, shard: Shard) -> bool:
        return self.first_kept_wal > 0 and (oldest := shard.oldest_wal()) is not None and oldest < self.first_kept_wal

    def flush(self, shard: Shard, is_stopped: Callable[[int], bool] = lambda _: False) -> None:
        """Flush a shard's in-memory rows to segments, aborting if ``is_stopped`` returns True. Raises OSError."""
        self._flushing_bytes[shard.shard_id] = shard.head_bytes
        try:
            written = shard.flush(is_stopped)
        finally:
            self._flushing_bytes.pop(shard.shard_id, None)
        with self._counting:
            self.counts["flushes"] += written

    def flush_all(
        self, shards: Sequence[Shard], make_stop: Callable[[], Callable[[int], bool]], threads: int
    ) -> list[bool]:
        """Flush several shards and return a success flag for each flush.

        ``make_stop`` creates the cancellation callback for each shard. Small shards are flushed concurrently, because
        they mostly wait for fsync. Large shards are flushed one at a time to limit memory use.
        """
        if not shards:
            return []
        small = [shard for shard in shards if shard.head_bytes <= _MAX_CONCURRENT_FLUSH_HEAD_BYTES]
        succeeded = [
            self.try_flush(shard, make_stop())
            for shard in shards
            if shard.head_bytes > _MAX_CONCURRENT_FLUSH_HEAD_BYTES
        ]
        for directory in {shard.directory.parent for shard in small if shard.head_bytes}:
            # Create the parent directory first. Otherwise, one flush could finish before another has synced that
            # directory.
            with contextlib.suppress(OSError):  # each flush retries the directory creation and records any failure
                durable_files.make_dirs(directory)
        with ThreadPoolExecutor(threads, "dsdb-flush") as pool:
            return succeeded + list(pool.map(lambda shard: self.try_flush(shard, make_stop()), small))

    def try_flush(self, shard: Shard, is_stopped: Callable[[int], bool]) -> bool:
        """Flush a shard and return True on success. An error is recorded in ``failures`` instead of being raised."""
        try:
            full_at = self._free_when_full.get(shard.shard_id)
            if (
                full_at is not None
                and self._is_short()
                and space_of(self._data_dir).free <= full_at + _MIN_FREED_BYTES_TO_RETRY
            ):
                return False
            self.flush(shard, is_stopped)
            self._compactor.wake(shard)
        except Exception as error:  # one failing shard must not stop the other shards from being flushed
            is_full = isinstance(error, OSError) and is_disk_full(error)
            if is_full:
                self._free_when_full[shard.shard_id] = space_of(self._data_dir).free
            reason = str(error) or type(error).__name__
            self.failures[shard.shard_id] = (
                f"{self._data_dir} is full{inode_note(self._data_dir)}"
                if is_full
                else f"cannot flush shard {shard.shard_id}: {reason}"
            )
            return False
        self.remove(shard.shard_id)
        return True
