"""Decides whether a request reads a series inventory, or its measurements one by one."""

from __future__ import annotations

from collections.abc import Callable, Collection

from dsdbd.storage.cold.cold_shard import ColdShard
from dsdbd.storage.inventory.stored import stored_inventory
from dsdbd.storage.inventory.table import Inventory
from dsdbd.storage.live_catalog.reader import CatalogReader

_MAX_DIRECT_NAMES, _MAX_DIRECT_SERIES = 16, 1_000
"""The limits up to which reading the measurements of a cold shard is faster than reading its inventory."""


def inventory_of(reader: object, names: Collection[str] | None, is_stopped: Callable[[], bool]) -> Inventory | None:
    """Return the inventory of a shard reader, or None if the measurements in ``names`` (or all) should be read instead.

    Raises the same errors as the reader.
    """
    if isinstance(reader, CatalogReader):
        return reader.inventory(names)
    if not isinstance(reader, ColdShard):
        return None
    if names is not None and len(names) <= _MAX_DIRECT_NAMES:
        manifest = reader.shard.manifest.estimate()
        if sum(part.series for name in names for part in manifest.parts_of(name)) <= _MAX_DIRECT_SERIES:
            return None
    return stored_inventory(reader.shard, is_stopped)
