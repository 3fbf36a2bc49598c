"""Background warmup of shards after startup, which reduces the latency of the first queries."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from dsdbd.errors import DSDBError
from dsdbd.storage.segment.cache_snapshot import (
    CachedColumnList,
    load_column_list,
    load_libraries,
    save_column_list,
)
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState

_MAX_SHARDS = 256
_MAX_SERIES = 4_000_000
"""Limits on the shards and series to warm up. Indexes of older shards would use memory but are rarely queried."""
_MAX_SLEEP_S = 1.0
_MAX_DECODING_S = 10.0
"""Time budget for decoding segment columns into the cache after startup, before any query needs them."""


class Warmup:
    """Opens files, builds series indexes and decodes columns after startup, newest shard first.

    All methods are thread-safe. ``is_done`` is True once ``run`` has finished without being stopped.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        cache: ColumnCache,
        data_dir: Path,
        has_room: Callable[[], bool] = lambda: True,
    ) -> None:
        """Create the warmup task. ``has_room`` returns True if the series index has spare memory."""
        self._has_room = has_room
        self._shards = shards
        self._cache = cache
        self._data_dir = data_dir
        self._closing = threading.Event()
        self.is_done = False

    def stop(self) -> None:
        """Signal the warmup thread to exit as soon as possible."""
        self._closing.set()

    def save_column_list(self) -> None:
        """Record which segment columns are cached, so that the next startup can preload them.

        Nothing is saved if the current cache warmup has not finished.
        """
        if self.is_done:
            segments = [segment for shard in self._shards() for segment in shard.state.segments()]
            with contextlib.suppress(OSError):
                save_column_list(self._data_dir, segments, self._cache)

    def run(self) -> None:
        """Warm up the shards in a background thread until done or until ``stop`` is called.

        Index building uses at most half of the elapsed time. Unreadable shards are skipped; the query that needs such a
        shard reports the error.
        """
        newest_first = sorted(self._shards(), key=lambda shard: -shard.shard_id)[:_MAX_SHARDS]
        # Open the files first: every query needs them, and most queries need nothing else.
        for shard in newest_first:
            if self._closing.is_set():
                return
            if not self._has_room():
                break
            with contextlib.suppress(OSError):
                shard.load()
        load_libraries()
        columns = load_column_list(self._data_dir)
        series = 0
        decoding_s = 0.0
        for shard in newest_first:
            if not self._has_room():
                break
            started_s = time.monotonic()
            try:
                series += number_all_series(shard.state, lambda: self._closing.is_set() or not self._has_room())
                numbered_s = time.monotonic()
                if decoding_s < _MAX_DECODING_S:
                    self._decode(shard, columns, numbered_s + _MAX_DECODING_S - decoding_s)
                    decoding_s += time.monotonic() - numbered_s
            except (OSError, DSDBError):
                continue
            if self._closing.is_set():
                return
            if series > _MAX_SERIES or self._closing.wait(min(numbered_s - started_s, _MAX_SLEEP_S)):
                break
        self.is_done = not self._closing.is_set()

    def _decode(self, shard: Shard, columns: CachedColumnList, deadline_s: float) -> None:
        cache_columns(
            shard.state,
            columns,
            lambda: self._closing.is_set() or time.monotonic() > deadline_s or not self._cache.has_room(),
        )


def number_all_series(state: ShardState, is_stopped: Callable[[], bool]) -> int:
    """Build a shard's series indexes ahead of the first query and return the number of series. Raises OSError."""
    state.number_all_series(is_stopped)
    with state.lock:
        return sum(measurement.series.count for measurement in state.made.values())


def cache_columns(state: ShardState, columns: CachedColumnList, is_stopped: Callable[[], bool]) -> None:
    """Preload the column cache with the listed columns of a shard's segments. Raises OSError or CorruptData."""
    with state.lock:
        segments = [segment for segment in state.segments() if segment.path in columns]
        state.pin(segments)
    try:
        for segment in segments:
            for column in columns[segment.path]:
                if state.dropped or is_stopped():
                    return
                segment.cache_column(*column)
    finally:
        state.unpin(segments)
