"""Holds back the points that could land after the end of their shard group while that group is being ended early."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

from dsdbd.errors import DSDBError, Unavailable
from dsdbd.meta.commands import HoldWrites
from dsdbd.meta.state import lookups
from dsdbd.model.point_sets import times_of
from dsdbd.system.disk.durable_files import write_atomic

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.model.columns import Points

_FILE_NAME = "write.index"
_MAX_WAIT_S = 2.0
_BARRIER_TIMEOUT_S = 5.0
_UNKNOWN_INDEX = 1 << 63


class WriteHolds:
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

    async def wait(self, database: str, name: str, points: Sequence[Points]) -> None:
        """Return when the points may be written, cancelling an early end that takes too long. Raises Unavailable."""
        metadata, clock = self._node.metadata, self._node.clock
        deadline_s = clock.monotonic_s() + _MAX_WAIT_S
        try:
            if metadata.state.index < self.min_index:
                await metadata.barrier(_BARRIER_TIMEOUT_S)
                self.min_index = 0
            while self._is_held(database, name, points):
                if not await metadata.wait_index(metadata.state.index + 1, deadline_s - clock.monotonic_s()):
                    await metadata.propose(HoldWrites(((database, name),), None))
        except DSDBError as error:
            raise Unavailable(
                f"nothing was stored, because a shard group may just have ended and {error.message}; retry later"
            ) from error

    def _is_held(self, database: str, name: str, points: Sequence[Points]) -> bool:
        policy = lookups.find_policy(self._node.metadata.state, database, name)
        pending = None if policy is None else policy.pending_end
        return pending is not None and bool(points) and bool((times_of(points) >= pending.from_ns).any())
