"""Updates the manifests of changed shards in the background, so that a query or a restart finds them current."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Iterable

from dsdbd.errors import DSDBError
from dsdbd.storage.shard.change_feed import Changes
from dsdbd.storage.shard.shard import Shard

_INTERVAL_S = 2.0


class ManifestUpdater:
    """Updates a shard's manifest once the shard has no unflushed rows and has not changed for one interval."""

    def __init__(self, find: Callable[[int], Shard | None], changes: Changes) -> None:
        self._find = find
        self._changes = changes
        self._waiting: set[int] = set()
        self._closing = threading.Event()

    def stop(self) -> None:
        """Signal the thread to exit after the current shard."""
        self._closing.set()

    def run(self) -> None:
        """Update manifests until ``stop`` is called."""
        while not self._closing.wait(_INTERVAL_S):
            changed = self._changes.take()
            self._waiting |= changed
            self._update(self._waiting - changed, self._closing.is_set)

    def finish(self, deadline_s: float) -> None:
        """Update the remaining manifests until a monotonic time. The thread must have exited."""
        self._update(self._waiting | self._changes.take(), lambda: time.monotonic() > deadline_s)

    def _update(self, shard_ids: Iterable[int], is_stopped: Callable[[], bool]) -> None:
        for shard_id in sorted(shard_ids):
            if is_stopped():
                return
            self._waiting.discard(shard_id)
            shard = self._find(shard_id)
            if shard is not None and shard.oldest_wal() is None:
                # The request that needs the manifest reports any error.
                with contextlib.suppress(OSError, DSDBError):
                    shard.manifest.current()
