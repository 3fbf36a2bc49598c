"""Estimates the memory used by the measurement and field names in the metadata.

Names remain in the metadata after their points have expired, until DROP MEASUREMENT removes them.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dsdbd.meta.state import MetaState

_MEASUREMENT_BYTES, _FIELD_BYTES = 300, 100
"""The memory overhead of a measurement and of a field, excluding their names."""
_MIN_INTERVAL_S, _INTERVAL_FACTOR = 1.0, 50
"""The interval between counts is the larger of this minimum and this multiple of the last count's CPU time."""


def schema_bytes(state: MetaState) -> int:
    """Return the estimated memory used by the measurement and field names in all retention policies."""
    return sum(
        _MEASUREMENT_BYTES + len(name) + _FIELD_BYTES * len(fields) + sum(map(len, fields))
        for database in state.databases.values()
        for policy in database.policies.values()
        for name, fields in policy.schema.items()
    )


class SchemaSize:
    """Caches ``schema_bytes``. Use it on the event loop."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._index = -1
        self._next_s = 0.0

    async def update(self, state: MetaState) -> None:
        """Recompute the size if the metadata has changed and the minimum interval has elapsed."""
        if state.index != self._index and time.monotonic() >= self._next_s:
            self._index, self._next_s = state.index, time.monotonic() + _MIN_INTERVAL_S
            await asyncio.to_thread(self._count, state)

    def _count(self, state: MetaState) -> None:
        started_s = time.thread_time()
        self.size_bytes = schema_bytes(state)
        self._next_s = time.monotonic() + max(_MIN_INTERVAL_S, _INTERVAL_FACTOR * (time.thread_time() - started_s))
