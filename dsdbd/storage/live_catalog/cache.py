"""A memory-limited cache of the measurements, fields and series that have points, which SHOW statements read.

There is one entry (``LiveCatalog``) for each recently queried set of shards.
"""

from __future__ import annotations

import threading
from collections import OrderedDict
from collections.abc import Sequence

import msgspec

from dsdbd.storage.inventory.live import LiveInventory
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.live_catalog.contents import MeasurementContents
from dsdbd.storage.nonblocking import check_may_read
from dsdbd.storage.reading.shard_set import ShardSet
from dsdbd.storage.shard.schema import ShardSchema

_SHARD_BYTES, _NAME_BYTES = 500, 80
"""The memory that the cached metadata for SHOW statements uses per shard and per measurement name."""
_MIN_INVENTORIES = 2
"""The number of series inventories that only memory pressure evicts.

Building one for each request would be slow, and each is much smaller than the series index from which it is derived.
"""


class LiveCatalog(msgspec.Struct):
    """The measurements, fields and series that currently have points in one set of shards.

    Attributes:
        key: The IDs of the shards' schemas.
        version: The schema version of the series catalog at which the contents are valid.
        names: The sorted names of the measurements that have points.
        contents: The contents of the measurements that have been loaded so far.
        sizes_bytes: The memory used by each entry of ``contents``.
    """

    key: tuple[int, ...]
    version: int
    names: list[str]
    contents: dict[str, MeasurementContents]
    sizes_bytes: dict[str, int]
    size_bytes: int


class LiveCatalogs:
    """Thread-safe LRU cache of the metadata that SHOW statements read, with a ``LiveCatalog`` per set of shards."""

    def __init__(self, max_bytes: int) -> None:
        self._max_bytes = max_bytes
        self._lock = threading.Lock()
        self._catalogs: OrderedDict[tuple[int, ...], LiveCatalog] = OrderedDict()
        self._inventories: OrderedDict[tuple[int, ...], LiveInventory] = OrderedDict()
        self._size_bytes = 0

    def current(self, reader: ShardSet) -> LiveCatalog:
        """Return the up-to-date metadata for SHOW statements over shards that share a series catalog.

        Raises OSError, Overloaded or WouldBlock.
        """
        key, shards = reader.report_changes(), reader.schemas
        series_catalog = shards[0].state.catalog
        # Read the schema version before the contents, so that a concurrent change invalidates the contents.
        version = series_catalog.schema_version
        with self._lock:
            previous = self._catalogs.get(key)
            if previous is not None and previous.version >= version:
                self._catalogs.move_to_end(key)
                return previous
        check_may_read()
        names = sorted(set[str]().union(*(shard.measurements() for shard in shards)))
        with self._lock:
            # Copy the sizes first: an entry is always added before its size.
            sizes = {} if previous is None else dict(previous.sizes_bytes)
            contents = {} if previous is None else {name: previous.contents[name] for name in sizes}
            for name in () if previous is None else series_catalog.schema_changes_since(previous.version):
                contents.pop(name, None)
                sizes.pop(name, None)
            size_bytes = _SHARD_BYTES * len(shards) + _NAME_BYTES * len(names) + sum(sizes.values())
            catalog = LiveCatalog(key, version, names, contents, sizes, size_bytes)
            replaced = self._catalogs.pop(key, None)
            self._catalogs[key] = catalog
            self._size_bytes += size_bytes - (0 if replaced is None else replaced.size_bytes)
            self._evict(self._max_bytes)
        return catalog

    def inventory(self, shards: Sequence[ShardSchema]) -> Inventory:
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

    def account(self, catalog: LiveCatalog, name: str, size_bytes: int) -> None:
        """Record that a measurement's cached SHOW metadata (``catalog.contents``) has grown by ``size_bytes``."""
        with self._lock:
            catalog.sizes_bytes[name] = catalog.sizes_bytes.get(name, 0) + size_bytes
            catalog.size_bytes += size_bytes
            if self._catalogs.get(catalog.key) is catalog:
                self._size_bytes += size_bytes
                self._evict(self._max_bytes)

    def size_bytes(self) -> int:
        """Return the memory used by all cached metadata for SHOW statements, in bytes."""
        return self._size_bytes + sum(one.size_bytes for one in list(self._inventories.values()))

    def shrink(self) -> None:
        """Evict the least recently used metadata for SHOW statements until its memory usage is halved."""
        with self._lock:
            self._inventories.clear()
            self._evict(self._size_bytes // 2)

    def _evict(self, goal_bytes: int) -> None:
        while self._size_bytes > goal_bytes:
            self._size_bytes -= self._catalogs.popitem(last=False)[1].size_bytes
