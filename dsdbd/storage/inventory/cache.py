"""Keeps the inventories of recently listed sets of loaded shards."""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Sequence

from dsdbd.storage.inventory.live import LiveInventory
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.shard.schema import ShardSchema

_MIN_INVENTORIES = 2
"""The number of series inventories that only memory pressure evicts.

Building one for each request would be slow, and each is much smaller than the series index from which it is derived.
"""


class LiveInventories:
    """A thread-safe LRU cache with a ``LiveInventory`` for each set of shards."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._inventories: OrderedDict[tuple[int, ...], LiveInventory] = OrderedDict()

    def current(self, shards: Sequence[ShardSchema]) -> Inventory:
        """Return the up-to-date inventory of shards that share a series catalog. Raises OSError or Overloaded."""
        key = tuple([shard.id for shard in shards])
        with self._lock:
            if key not in self._inventories:
                self._inventories[key] = LiveInventory()
            self._inventories.move_to_end(key)
            live = self._inventories[key]
        try:
            return live.current([shard.state for shard in shards])
        finally:
            with self._lock:
                while len(self._inventories) > _MIN_INVENTORIES and self.size_bytes() > self._max_bytes:
                    self._inventories.popitem(last=False)

    def size_bytes(self) -> int:
        """Return the memory used by the inventories, in bytes."""
        return sum(one.size_bytes for one in list(self._inventories.values()))

    def shrink(self) -> None:
        """Evict all inventories."""
        with self._lock:
            self._inventories.clear()
