"""Keeps a node that has forgotten the early end of a shard group in a crash from writing to that group alone."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError, Unavailable
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

_FILE_NAME = "write.index"
_BARRIER_TIMEOUT_S = 5.0
_UNKNOWN_INDEX = 1 << 63


class MetadataFloor:
    """The coordinator's side of ``coordinator.balancing.group_ends``. Each node has one instance."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._path = node.config.meta.dir / _FILE_NAME
        self._lock = asyncio.Lock()
        self.min_index = 0
        """The oldest metadata with which this node may write. A crash can undo the last second of local metadata."""
        try:
            self.min_index = int(self._path.read_bytes())
        except FileNotFoundError:
            pass
        except (OSError, ValueError):
            self.min_index = _UNKNOWN_INDEX

    async def require_index(self, index: int) -> None:
        """Durably record that this node must not write with metadata from before ``index``. Raises OSError."""
        async with self._lock:
            if index != self.min_index:
                await asyncio.to_thread(write_atomic, self._path, b"%d\n" % index, mode=0o600)
                self.min_index = index

    async def catch_up(self) -> None:
        """Wait for the current metadata. Raises Unavailable."""
        try:
            await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
            self.min_index = 0
        except DSDBError as error:
            raise Unavailable(
                f"nothing was stored, because a shard group may just have ended and {error.message}; retry later"
            ) from error
