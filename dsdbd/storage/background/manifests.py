"""Updates the manifests of changed shards in the background, so that a query or a restart finds them current."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Callable, Container, Iterable

from dsdbd.errors import DSDBError
from dsdbd.storage.background.returned_files import ReturnedFiles
from dsdbd.storage.inventory.stored import prepare_inventory
from dsdbd.storage.shard.change_feed import Changes
from dsdbd.storage.shard.shard import Shard
from dsdbd.storage.usage.store_usage import StoreUsage

_INTERVAL_S = 2.0
_INVENTORY_DELAY_S = 600.0
"""How long a shard with recent points must stay unchanged before its series inventory is stored."""


class ManifestUpdater:
    """Updates a shard's manifest once the shard has no unflushed rows and has not changed for one interval."""

    def __init__(
        self, find: Callable[[int], Shard | None], changes: Changes, returned: ReturnedFiles, usage: StoreUsage
    ) -> None:
        self._usage = usage
        self._returned = returned
        self._find = find
        self._changes = changes
        self._waiting: set[int] = set()
        self._inventory_due_s: dict[int, float] = {}
        self._closing = threading.Event()

    def stop(self) -> None:
        """Signal the thread to exit after the current shard."""
        self._closing.set()

    def run(self) -> None:
        """Update manifests until ``stop`` is called."""
        while not self._closing.wait(_INTERVAL_S):
            self._returned.adopt()
            changed = self._changes.take()
            self._waiting |= changed
            self._update(self._waiting - changed, self._closing.is_set)
            self._prepare_inventories(changed, self._closing.is_set)
            for shard in filter(None, map(self._find, changed)):
                with contextlib.suppress(OSError, DSDBError):
                    self._usage.follow(shard, self._closing.is_set)

    def _prepare_inventories(self, changed: Container[int], is_stopped: Callable[[], bool]) -> None:
        for shard_id, due_s in list(self._inventory_due_s.items()):
            if is_stopped():
                return
            if shard_id in changed or due_s <= time.monotonic():
                if shard_id not in changed and (shard := self._find(shard_id)):
                    with contextlib.suppress(OSError, DSDBError):
                        prepare_inventory(shard, is_stopped)
                if not is_stopped():
                    del self._inventory_due_s[shard_id]

    def finish(self, deadline_s: float) -> None:
        """Update the remaining manifests and inventories until a monotonic time. The thread must have exited."""
        self._update(self._waiting | self._changes.take(), lambda: time.monotonic() > deadline_s)
        self._prepare_inventories((), lambda: time.monotonic() > deadline_s)

    def _update(self, shard_ids: Iterable[int], is_stopped: Callable[[], bool]) -> None:
        updated = []
        for shard_id in sorted(shard_ids):
            if is_stopped():
                return
            self._waiting.discard(shard_id)
            shard = self._find(shard_id)
            if shard is not None and shard.oldest_wal() is None:
                # The request that needs the manifest reports any error.
                with contextlib.suppress(OSError, DSDBError):
                    age_s = time.time() - int(shard.manifest.current().parts.max_ns.max(initial=0)) / 1e9
                    delay_s = _INVENTORY_DELAY_S if age_s < _INVENTORY_DELAY_S else 0.0
                    self._inventory_due_s[shard_id] = time.monotonic() + delay_s
                    updated.append(shard)
        for shard in updated:
            if not is_stopped():
                with contextlib.suppress(OSError, DSDBError):
                    self._usage.prepare(shard, is_stopped)
