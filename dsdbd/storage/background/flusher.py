"""Flusher: writes heads to segments when they are too big or too old."""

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
from dsdbd.system import durable_files
from dsdbd.system.free_space import space_of

_ROUND_S = 1.0
"""Pause between two rounds, unless heads grow too big before."""
_MEASURE_S = 0.01
"""Age at which the size of all heads is added up again; with thousands of shards that takes a part of a millisecond."""
_SAMPLE = 50
"""Measurements after which the time for the others can be estimated."""
_MORE_BYTES = 1 << 20
"""Rows that did not fit on the disk are tried again when so much more is free."""
_RETRY_S = 2.0
"""Pause after a round in which a flush failed."""
_SHORT_AGE_S = 10.0
"""Age at which rows are flushed where a disk is short: they are smaller in segments, and log files can go."""
_MAX_PAUSES, _MAX_AGE_S = 10, 3600.0
"""Rows are flushed though more are written when so many times the pause that the setting asks for have passed, at most
so many seconds: a start after a crash replays the log from there on, and other programs read the files."""
_SMALL_BYTES = 4 << 20
"""Shards with less in memory are flushed several at once."""
STOP_THREADS, _BACKGROUND_THREADS = 8, 2
"""So many shards are flushed at once. While there are requests, more would take the interpreter lock from them."""
_EARLY_DIVISOR = 8
"""When memory is short, heads shrink to this part of their limit. Flushing less would only create tiny files."""
_QUIET_S = 5.0
_QUIET_BYTES = 16 << 20
"""So many bytes in shards without a write for ``_QUIET_S`` are flushed: the import is over, and a stop may follow."""


def shards_to_flush(
    shards: Sequence[Shard], settings: StoreSettings, now_s: float, *, is_short: bool = False
) -> list[Shard]:
    """Shards whose head is too big, too old or not written any more; when all together are too big, the biggest too.

    ``is_short``: a disk has no room for more points.
    """
    heads = [(shard.head_bytes, shard.memory_times_s() or (now_s, now_s), shard) for shard in shards]
    total = sum(size for size, _, _ in heads)
    quiet_bytes = sum(size for size, (_, written_s), _ in heads if now_s - written_s > _QUIET_S)
    pause_s = min(settings.flush_age_s, _QUIET_S) if quiet_bytes > _QUIET_BYTES else settings.flush_age_s
    age_s = _SHORT_AGE_S if is_short else max(settings.flush_age_s, min(_MAX_PAUSES * settings.flush_age_s, _MAX_AGE_S))
    found = []
    for size, (since_s, written_s), shard in sorted(heads, key=lambda head: -head[0]):
        is_old = now_s - since_s > age_s or now_s - written_s > pause_s
        if size > settings.head_max_bytes or is_old or (size and total > settings.head_total_bytes):
            found.append(shard)
            total -= size
    return found


class FlushDeadline:
    """Stops the flush of a shard that cannot end by ``deadline_s``; called with the number of measurements left.

    The shard's log is replayed then in any case, so that flushing some measurements would only delay the stop.
    """

    def __init__(self, deadline_s: float, now_s: Callable[[], float] = time.monotonic) -> None:
        self._deadline_s, self._now_s = deadline_s, now_s
        self._begun: tuple[int, float] | None = None

    def __call__(self, left: int) -> bool:
        """Whether to stop."""
        now_s = self._now_s()
        if self._begun is None:
            self._begun = left, now_s
        done = self._begun[0] - left
        needed_s = left * (now_s - self._begun[1]) / done if done >= _SAMPLE else 0.0
        return now_s + needed_s > self._deadline_s


class Flusher:
    """Flushes heads in a thread of the store; every method may be called from any thread.

    ``head_bytes``: memory of all heads when it was last added up. ``counts``: flushes since the start. ``failures``: by
    shard id why its rows could not be flushed; they stay in memory and in the log, and are tried again soon.
    ``after_round`` is called in the thread with the number of shards that were due. ``is_short``: whether a disk has no
    room for more points.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        settings: StoreSettings,
        data_dir: Path,
        compactor: Compactor,
        after_round: Callable[[int], None],
        is_short: Callable[[], bool],
    ) -> None:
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
        """By shard id the free space with which its rows did not fit."""
        self._measured_s = 0.0
        self._due = threading.Event()
        self._counting = threading.Lock()
        self._closing = False

    def stop(self) -> None:
        """End ``run`` soon; the measurement that is being written is finished."""
        self._closing = True
        self._due.set()

    def wake(self) -> None:
        """Begin a round now."""
        self._due.set()

    def flush_early(self) -> None:
        """Flush the largest heads now, because memory is short."""
        if self.head_bytes > self._settings.head_total_bytes // _EARLY_DIVISOR:
            self._is_memory_short = True
            self._due.set()

    @property
    def working_bytes(self) -> int:
        """The estimated memory of the running flushes, each of which copies its rows about twice."""
        return 2 * sum(list(self._flushing_bytes.values()))

    def remove(self, shard_id: int) -> None:
        """Forget the failures of a shard that was removed."""
        self.failures.pop(shard_id, None)
        self._free_when_full.pop(shard_id, None)

    def measure(self) -> None:
        """Add up the memory of all heads, and begin a round when it is too much."""
        sizes = [shard.head_bytes for shard in self._shards()]
        self.head_bytes = total = sum(sizes)
        self.largest_head_bytes = max(sizes, default=0)
        self._measured_s = time.monotonic()
        if total > self._settings.head_total_bytes or self.largest_head_bytes > self._settings.head_max_bytes:
            self._due.set()

    def measure_if_old(self) -> None:
        """``measure``, unless that was done just now."""
        if time.monotonic() - self._measured_s > _MEASURE_S:
            self.measure()

    def run(self) -> None:
        """Flush what is due, until ``stop``."""
        pause_s = _ROUND_S
        while not self._closing:
            self._due.wait(pause_s)
            self._due.clear()
            if self._closing:
                return
            shards, settings = self._shards(), self._settings
            if self._is_memory_short:
                self._is_memory_short = False
                settings = replace(settings, head_total_bytes=settings.head_total_bytes // _EARLY_DIVISOR)
            due = shards_to_flush(shards, settings, time.monotonic(), is_short=self._is_short())
            # What failed because a disk was short stays due when it has space again.
            due += [shard for shard in shards if shard.shard_id in self.failures and shard not in due]
            succeeded = self.flush_all(due, lambda: lambda _: self._closing, _BACKGROUND_THREADS)
            self.measure()
            pause_s = _ROUND_S if all(succeeded) else _RETRY_S
            self._after_round(len(succeeded))

    def flush(self, shard: Shard, is_stopped: Callable[[int], bool] = lambda _: False) -> None:
        """Write the rows in memory of one shard to segments, until ``is_stopped``. Raises OSError."""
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
        """``try_flush`` for several shards; ``make_stop`` gives each its ``is_stopped``.

        Most of the time of a shard with few rows is waiting for the disk, which takes syncs of many shards at once.
        Shards with many rows are flushed one by one, for the sake of memory.
        """
        small = [shard for shard in shards if shard.head_bytes <= _SMALL_BYTES]
        succeeded = [self.try_flush(shard, make_stop()) for shard in shards if shard.head_bytes > _SMALL_BYTES]
        for directory in {shard.directory.parent for shard in small if shard.head_bytes}:
            # Else a shard could be done before another one has synced the directory above both.
            with contextlib.suppress(OSError):  # each shard tries again and notes the failure
                durable_files.make_dirs(directory)
        with ThreadPoolExecutor(threads, "dsdb-flush") as pool:
            return succeeded + list(pool.map(lambda shard: self.try_flush(shard, make_stop()), small))

    def try_flush(self, shard: Shard, is_stopped: Callable[[int], bool]) -> bool:
        """``flush`` that notes a failure instead of raising it; returns whether it succeeded."""
        try:
            full_at = self._free_when_full.get(shard.shard_id)
            if full_at is not None and self._is_short() and space_of(self._data_dir).free <= full_at + _MORE_BYTES:
                return False
            self.flush(shard, is_stopped)
            self._compactor.wake(shard)
        except Exception as error:  # whatever it is, other shards must still be flushed
            is_full = isinstance(error, OSError) and is_disk_full(error)
            if is_full:
                self._free_when_full[shard.shard_id] = space_of(self._data_dir).free
            reason = str(error) or type(error).__name__
            self.failures[shard.shard_id] = (
                f"{self._data_dir} is full" if is_full else f"shard {shard.shard_id} cannot be written out: {reason}"
            )
            return False
        self.remove(shard.shard_id)
        return True
