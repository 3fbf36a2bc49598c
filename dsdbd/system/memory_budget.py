"""Divides a node's memory into shares, and detects when the node as a whole runs out of memory.

Each consumer sizes itself by its share. Because these sizes are estimates, the budget also measures the node's actual
memory use. Above a first threshold, it asks the consumers to release memory. Above a second threshold, the budget is
exhausted, and new work waits or is rejected.
"""

from __future__ import annotations

import enum
import gc
import math
import os
import threading
import time
from collections.abc import Callable

from dsdbd.errors import Overloaded
from dsdbd.limits import MIN_MEMORY_BYTES
from dsdbd.system.control_group import memory_limit_bytes
from dsdbd.system.memory import physical_memory_bytes, private_memory_bytes, return_freed_memory


class Share(enum.StrEnum):
    """A part of the budget. The value is the ``share`` label in the metrics."""

    ROWS = "rows"
    """Rows that are not flushed yet, and batches that wait for the WAL."""
    REQUESTS = "requests"
    """Request bodies, and batches in transit to replicas, hint queues and subscribers."""
    COMPACTION = "compaction"
    """The working memory of flushes and compactions."""
    SERIES = "series"
    """The series index."""
    CACHES = "caches"
    QUERIES = "queries"
    """Intermediate results and buffered responses."""
    SQL = "sql"
    """The SQL worker processes."""


_PERCENT = {
    Share.ROWS: 15,
    Share.REQUESTS: 10,
    Share.COMPACTION: 10,
    Share.SERIES: 15,
    Share.CACHES: 15,
    Share.QUERIES: 15,
    Share.SQL: 20,
}
PROGRAM_BYTES = 96 << 20
"""The memory of an idle daemon, including its code. The shares divide the rest."""
_HEADROOM_PERCENT, _MIN_HEADROOM_BYTES = 20, 64 << 20
"""The headroom left for running work, program code and the page cache, as a percentage and a minimum size."""
_RELEASE_PERCENT = 80
"""The percentage of the exhaustion threshold above which memory is released."""
_COLLECT_PAUSE_FACTOR = 20
"""The interval between garbage collections under memory pressure, as a multiple of their duration."""
_MIN_MEASUREMENT_AGE_S, _MAX_MEASUREMENT_AGE_S = 0.005, 0.1
_MAX_GROWTH_BYTES_PER_S = 8 << 30
"""The assumed maximum rate of memory growth, which determines how often memory use is measured.

Memory is measured again before it could have reached the release threshold at this rate. A measurement costs a tenth as
much as a small write.
"""
_RELEASE_INTERVAL_S = 0.1
_WARNING_S = 5.0


def available_memory() -> tuple[int, str]:
    """Return the memory that this process may use, and where that amount comes from."""
    physical_bytes, limit_bytes = physical_memory_bytes(), memory_limit_bytes()
    if limit_bytes is not None and limit_bytes < physical_bytes:
        return limit_bytes, "the cgroup limit"
    return physical_bytes, "physical memory"


class MemoryBudget:
    """The memory of one node. Any thread may call its methods.

    Attributes:
        total_bytes: The budget for the daemon and its SQL workers together.
        source: Where ``total_bytes`` comes from, for messages.
        releases: How often the consumers were asked to release memory.
        rejections: How many requests were rejected because the budget was exhausted.

    """

    def __init__(self, configured_bytes: int = 0) -> None:
        """Use ``configured_bytes``, unless it is 0 or more than the process may use."""
        self.total_bytes, self.source = available_memory()
        if 0 < configured_bytes <= self.total_bytes:
            self.total_bytes, self.source = configured_bytes, "[data] max-memory"
        headroom_bytes = max(self.total_bytes * _HEADROOM_PERCENT // 100, _MIN_HEADROOM_BYTES)
        self._threshold_bytes = max(self.total_bytes - headroom_bytes, self.total_bytes * 2 // 3)
        self._next_collection_s = -math.inf
        self.releases = self.rejections = 0
        self._rejected_s = -math.inf
        self._meters: dict[Share, list[Callable[[], int]]] = {share: [] for share in Share}
        self._releasers: list[Callable[[], None]] = []
        self._releasing = threading.Lock()
        self._used_bytes = 0
        self._measured_s = self._released_s = -math.inf

    def __str__(self) -> str:
        """Describe the budget for messages."""
        return f"memory budget of {self.total_bytes >> 20} MiB ({self.source})"

    def limit_bytes(self, share: Share, fraction: float = 1.0) -> int:
        """Return the size of a share, or of a fraction of it."""
        return int((max(self.total_bytes, MIN_MEMORY_BYTES) - PROGRAM_BYTES) * _PERCENT[share] // 100 * fraction)

    def track(self, share: Share, used_bytes: Callable[[], int]) -> None:
        """Count a consumer towards a share. ``used_bytes`` must be fast, and safe to call from any thread."""
        self._meters[share].append(used_bytes)

    def on_pressure(self, release: Callable[[], None]) -> None:
        """Call ``release`` when memory is short. It can be called from any thread, and must not block."""
        self._releasers.append(release)

    def used_bytes(self, share: Share) -> int:
        """Return the memory that the consumers of a share report."""
        return sum(meter() for meter in self._meters[share])

    def measured_bytes(self) -> int:
        """Return the memory of the daemon and its SQL workers that the kernel cannot reclaim."""
        return private_memory_bytes(os.getpid()) + self.used_bytes(Share.SQL)

    def has_room(self, size_bytes: int) -> bool:
        """Return True if ``size_bytes`` may be allocated, releasing memory if needed. Do not hold a lock."""
        self.release_if_short(size_bytes)
        return self._used_bytes + size_bytes <= self._threshold_bytes

    def release_if_short(self, size_bytes: int = 0) -> None:
        """Release memory if this allocation would bring the node close to its budget. Do not hold a lock."""
        now_s = time.monotonic()
        release_above_bytes = self._threshold_bytes * _RELEASE_PERCENT // 100 - size_bytes
        safe_s = min((release_above_bytes - self._used_bytes) / _MAX_GROWTH_BYTES_PER_S, _MAX_MEASUREMENT_AGE_S)
        if now_s - self._measured_s > max(safe_s, _MIN_MEASUREMENT_AGE_S):
            self._measured_s, self._used_bytes = now_s, self.measured_bytes()
        # Wait for another thread to finish releasing memory only if this request would otherwise be rejected.
        is_exhausted = self._used_bytes + size_bytes > self._threshold_bytes
        if self._used_bytes > release_above_bytes and self._releasing.acquire(blocking=is_exhausted):
            try:
                if time.monotonic() - self._released_s > _RELEASE_INTERVAL_S:
                    self._release(release_above_bytes)
            finally:
                self._releasing.release()

    def is_exhausted(self) -> bool:
        """Return whether new work has to wait for memory; see ``has_room``."""
        return not self.has_room(0)

    def _release(self, goal_bytes: int) -> None:
        started_s = time.monotonic()
        if started_s > self._next_collection_s:
            # Python schedules collections by object counts, so the traceback of a failed request can hold its body.
            gc.collect()
            self._next_collection_s = started_s + _COLLECT_PAUSE_FACTOR * (time.monotonic() - started_s)
        return_freed_memory()
        if self.measured_bytes() > goal_bytes:
            self.releases += 1
            for release in self._releasers:
                release()
            return_freed_memory()
        self._used_bytes = self.measured_bytes()
        self._measured_s = self._released_s = time.monotonic()

    def problems(self) -> list[str]:
        """Return the warnings for the health check."""
        if self.total_bytes < MIN_MEMORY_BYTES:
            return [f"the {self} is below the minimum of {MIN_MEMORY_BYTES >> 20} MiB; give the node more memory"]
        if time.monotonic() - self._rejected_s < _WARNING_S:
            return [f"requests are being rejected because the {self} is exhausted; reduce the load or add memory"]
        return []

    def rejection(self, what: str, remedy: str = "send fewer requests concurrently") -> Overloaded:
        """Count a rejection and return its error; ``what`` describes what happened to the request."""
        self.rejections += 1
        self._rejected_s = time.monotonic()
        return Overloaded(
            f"{what}: this node is using {self.measured_bytes() >> 20} MiB of its {self}; retry later, and if "
            f"this persists, {remedy} or give the node more memory"
        )
