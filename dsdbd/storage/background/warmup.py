"""Background warmup of shards after startup, which reduces the latency of the first queries."""

from __future__ import annotations

import contextlib
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Sequence
from pathlib import Path

from dsdbd.errors import DSDBError
from dsdbd.storage.manifest.manifest_file import MANIFEST_FILE
from dsdbd.storage.residency import Residency, policy_of
from dsdbd.storage.segment.cache_snapshot import (
    CachedColumnList,
    load_column_list,
    load_libraries,
    save_column_list,
)
from dsdbd.storage.segment.column_cache import ColumnCache
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.shard.state import ShardState

_MAX_CANDIDATES = 64
"""The number of a retention policy's last created shards among which the shards with the newest points are sought."""
_MAX_OPENING_BYTES, _FOOTER_BYTES = 4 << 20, 64 << 10
"""The bytes that may be read to load small old shards, and the bytes that opening a file reads at most."""
_MAX_SMALL_SHARDS = 270
"""The number of old shards that may be loaded, however tiny they are. It covers five years of weekly shards."""
_MAX_DECODING_S = 10.0
"""Time budget for decoding segment columns into the cache after startup, before any query needs them."""


class Warmup:
    """Indexes the newest shards after startup, and compares the manifests of all shards with their directories.

    All methods are thread-safe. ``is_done`` is True once the caches have been filled.
    """

    def __init__(
        self,
        shards: Callable[[], Sequence[Shard]],
        cache: ColumnCache,
        data_dir: Path,
        residency: Residency,
    ) -> None:
        self._residency = residency
        self._shards = shards
        self._cache = cache
        self._data_dir = data_dir
        self._closing = threading.Event()
        self._opening_bytes = 0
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

        Unreadable shards are skipped; the query that needs such a shard reports the error.
        """
        shards = sorted(self._shards(), key=lambda shard: -shard.shard_id)
        current = self._current_shards(shards)
        self._each(current, self._residency.admit)
        self._each(current, self._index)
        self._each(shards[:_MAX_SMALL_SHARDS], self._index_if_small)
        load_libraries()
        columns, deadline_s = load_column_list(self._data_dir), time.monotonic() + _MAX_DECODING_S
        self._each(shards, lambda shard: self._decode(shard, columns, deadline_s))
        self.is_done = not self._closing.is_set()
        self._each(shards, self._check)

    def _each(self, shards: Sequence[Shard], step: Callable[[Shard], None]) -> None:
        for shard in shards:
            if not self._closing.is_set():
                with contextlib.suppress(OSError, DSDBError):
                    step(shard)

    def _current_shards(self, shards: Sequence[Shard]) -> list[Shard]:
        """Return the shards that overlap the newest shard of their retention policy, ignoring future shards."""
        times: dict[tuple[str, str], dict[Shard, tuple[int, int]]] = defaultdict(dict)

        def add(shard: Shard) -> None:
            known = times[policy_of(shard.key)]
            # Building the manifests of an earlier release takes too long to wait for.
            if len(known) < _MAX_CANDIDATES and (not known or (shard.directory / MANIFEST_FILE).exists()):
                parts = shard.manifest.estimate().parts
                if len(parts.rows) and int(parts.min_ns.min()) <= time.time_ns():
                    known[shard] = int(parts.min_ns.min()), int(parts.max_ns.max())

        self._each(shards, add)
        return [shard for known in times.values() for shard in known if known[shard][1] >= max(known.values())[0]]

    def _is_stopped(self) -> bool:
        return self._closing.is_set() or not self._residency.memory.has_spare_capacity()

    def _index(self, shard: Shard) -> None:
        if not self._is_stopped():
            shard.state.number_all_series(self._is_stopped)

    def _index_if_small(self, shard: Shard) -> None:
        if self._opening_bytes < _MAX_OPENING_BYTES and not self._is_stopped():
            self._opening_bytes += int(shard.manifest.estimate().file_sizes.clip(0, _FOOTER_BYTES).sum())
            self._residency.index_if_small(shard)

    def _check(self, shard: Shard) -> None:
        """Report quarantined files, rebuild the manifest and clean up after a crash, using half of the time."""
        started_s = time.thread_time()
        shard.manifest.current()
        if shard.manifest.has_leftovers:
            shard.state.load()
        self._closing.wait(time.thread_time() - started_s)

    def _decode(self, shard: Shard, columns: CachedColumnList, deadline_s: float) -> None:
        cache_columns(
            shard.state,
            columns,
            lambda: self._closing.is_set() or time.monotonic() > deadline_s or not self._cache.has_room(),
        )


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
