"""The scrub, which slowly reads all segment files and quarantines the corrupt and the missing ones.

Comparisons trust stored digests, so they do not notice a file that decays on disk. Anti-entropy restores the rows of a
quarantined file. One small file records the position of the scrub, so waiting for the next pass touches no shard.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.decoding import decode_json
from dsdbd.errors import DSDBError
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.storage import Shard, Store

log = structlog.get_logger("repair")
PROGRESS_FILE = ".scrub.json"
_BYTES_PER_S = 8 << 20
_COST_SHARE = 20
"""The pause after each step as a multiple of its CPU time, which limits the scrub to 5% of a core."""
_POLL_S = 600.0
"""How often a waiting scrub reads the clock. It also waits this long after startup, when the disk is busiest."""
_SAVE_S = 60.0


class _Progress(msgspec.Struct):
    """When the latest pass began, and the shard ID and path of the last file that an unfinished pass has checked."""

    began_ns: int
    position: tuple[int, str] | None = None


class Scrub:
    """Checks every local segment file once per ``[data] scrub-interval``. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore) -> None:
        self._clock = node.clock
        self._storage = storage
        self._interval_s = node.config.data.scrub_interval_s
        self._path = node.config.data.dir / PROGRESS_FILE
        self._saved_s = 0.0
        self.counters = dict.fromkeys(("passes", "files", "bytes", "corrupt", "failed", "pendingShards"), 0)
        node.statistics.register("scrub", self.counters)

    async def run(self) -> None:
        """Run a pass whenever one is due, until cancelled."""
        progress: _Progress | None = None
        while self._interval_s:
            await asyncio.sleep(min(_POLL_S, self._interval_s))
            if (store := self._storage.opened) is None:
                continue
            if progress is None:
                progress = await asyncio.to_thread(self._load)
            # A time far in the future was recorded while the clock was wrong.
            if progress.position is None and abs(self._clock.now_ns() - progress.began_ns) >= self._interval_s * 1e9:
                progress = _Progress(self._clock.now_ns(), (0, ""))
            if progress.position is not None:
                try:
                    await self._finish_pass(store, progress, progress.position)
                finally:
                    await asyncio.to_thread(self._save, progress)

    async def _finish_pass(self, store: Store, progress: _Progress, after: tuple[int, str]) -> None:
        shard_ids = sorted(shard.shard_id for shard in store.shards() if shard.shard_id >= after[0])
        for done, shard_id in enumerate(shard_ids):
            self.counters["pendingShards"] = len(shard_ids) - done
            if (shard := store.shard(shard_id)) is not None:
                steps = self._check(shard, progress, after)
                while (pause_s := await asyncio.to_thread(_step, steps)) is not None:  # noqa: ASYNC110
                    await asyncio.sleep(pause_s)
        progress.position = None
        self.counters["pendingShards"] = 0
        self.counters["passes"] += 1

    def _check(self, shard: Shard, progress: _Progress, after: tuple[int, str]) -> Iterator[int]:
        """Check the files of a shard in blocking steps, and yield the number of bytes that each step has read."""
        files, damages = [], shard.damages
        with self._reporting_failure(shard):
            files = [file for file in shard.files.on_disk() if (shard.shard_id, file.path) > after]
        if shard.damages > damages:
            self._count_corrupt()
        yield 0
        for file in files:
            with self._reporting_failure(shard):
                for size_bytes in shard.files.verify_in_steps(file, self._count_corrupt):
                    self.counters["bytes"] += size_bytes
                    yield size_bytes
                self.counters["files"] += 1
            progress.position = shard.shard_id, file.path
            if time.monotonic() - self._saved_s > _SAVE_S:
                self._save(progress)

    def _count_corrupt(self) -> None:
        self.counters["corrupt"] += 1

    @contextlib.contextmanager
    def _reporting_failure(self, shard: Shard) -> Iterator[None]:
        try:
            yield
        except Exception as error:  # one file must stop neither the scrub nor the daemon
            self.counters["failed"] += 1
            is_internal = not isinstance(error, OSError | DSDBError)
            log.warning("scrub cannot check a file", shard=shard.shard_id, reason=str(error), exc_info=is_internal)

    def _load(self) -> _Progress:
        try:
            return decode_json(self._path.read_bytes(), _Progress)
        except FileNotFoundError:
            self._save(progress := _Progress(self._clock.now_ns()))
            return progress
        except (OSError, msgspec.MsgspecError, UnicodeDecodeError):
            return _Progress(self._clock.now_ns(), (0, ""))

    def _save(self, progress: _Progress) -> None:
        self._saved_s = time.monotonic()
        with contextlib.suppress(OSError):  # some files are then checked twice
            durable_files.write_atomic(self._path, msgspec.json.encode(progress))


def _step(steps: Iterator[int]) -> float | None:
    """Run one step and return the pause that must follow it, or None if no step was left."""
    begun_s = time.thread_time()
    size_bytes = next(steps, None)
    return None if size_bytes is None else max(size_bytes / _BYTES_PER_S, _COST_SHARE * (time.thread_time() - begun_s))
