"""Lets queries reserve memory for intermediate results within the node's memory budget."""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import TypeVar

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_SLICE_BYTES
from dsdbd.system.memory.memory_budget import MemoryBudget, Share

_Result = TypeVar("_Result")
_COPIES = 4
"""The memory needed to concatenate, sort and encode intermediate results, as a multiple of their size."""
_SCAN_BYTES = 36 << 20
"""The memory that a scan of large files uses for footers and decoding, which is not reserved."""
_UNCOUNTED_BYTES = 256 << 10
"""Results smaller than this need no reservation, so small queries and DELETE work when memory is exhausted."""
_TRANSIENT_SHARES = (Share.ROWS, Share.REQUESTS, Share.COMPACTION, Share.QUERIES, Share.SQL)


class QueryMemory:
    """Tracks the memory reservations of a node's query threads.

    A reservation lasts until the thread's call returns. After that, the result counts towards the measured memory.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._reserved_bytes: dict[int, int] = {}
        # A query may borrow from the budget shares whose memory can be released on demand.
        self._limit_bytes = sum(map(budget.limit_bytes, (Share.QUERIES, Share.CACHES, Share.SQL)))
        self.slice_bytes = min(MAX_SLICE_BYTES, budget.limit_bytes(Share.QUERIES, 1 / (2 * _COPIES)))
        spare_bytes = min(max(self._limit_bytes // 4, _SCAN_BYTES), self._limit_bytes // 2)
        self.max_result_bytes = (self._limit_bytes - spare_bytes) // _COPIES
        """The size up to which ``reserve`` can be expected to succeed on a node that runs no other query."""
        budget.track(Share.QUERIES, self._total_bytes)

    def run(self, function: Callable[[], _Result]) -> _Result:
        """Call a function in a context in which it can reserve query memory with ``reserve``."""
        _thread.memory = self
        try:
            return function()
        finally:
            _thread.memory = None
            self._reserved_bytes.pop(threading.get_ident(), None)

    def reserve(self, size_bytes: int) -> None:
        """Increase the current thread's memory reservation.

        Raises RequestError if the reservation can never fit in the budget, or Overloaded if memory is temporarily
        unavailable.
        """
        thread = threading.get_ident()
        if size_bytes <= (granted_bytes := self._reserved_bytes.get(thread, 0)):
            return
        if size_bytes > self._limit_bytes:
            raise self._too_large(self._limit_bytes)
        self._reserved_bytes[thread] = size_bytes
        # Exclude one copy, because the results that the threads already hold are part of the measured memory.
        if not self._budget.has_room(self._total_bytes() * (_COPIES - 1) // _COPIES):
            del self._reserved_bytes[thread]
            if self._is_alone_too_large(size_bytes):
                raise self._too_large(max(granted_bytes, self._budget.limit_bytes(Share.QUERIES)))
            what = f"the query was cancelled because the {size_bytes >> 20} MiB that it needs are not available"
            raise self._budget.rejection(what, "select less data, run fewer queries concurrently,")

    def _is_alone_too_large(self, size_bytes: int) -> bool:
        """Return whether a reservation depends on memory that no running work is going to release."""
        budget = self._budget
        transient_bytes = sum(map(budget.used_bytes, _TRANSIENT_SHARES))
        return size_bytes > budget.limit_bytes(Share.QUERIES) and transient_bytes < size_bytes // _COPIES

    def _too_large(self, limit_bytes: int) -> RequestError:
        return RequestError(
            f"the query needs more than {limit_bytes >> 20} MiB, the maximum allowed by this node's "
            f"{self._budget}; select fewer series, a shorter time range or coarser groups, or give the node "
            "more memory"
        )

    def _total_bytes(self) -> int:
        return sum(list(self._reserved_bytes.values()))


class _Thread(threading.local):
    memory: QueryMemory | None = None


_thread = _Thread()


def reserve(result_bytes: int) -> None:
    """Reserve memory to process intermediate results of the given size. Raises RequestError or Overloaded.

    This has no effect outside ``QueryMemory.run``, where only small queries are executed.
    """
    if result_bytes > _UNCOUNTED_BYTES and _thread.memory is not None:
        _thread.memory.reserve(result_bytes * _COPIES)


def exceeds_maximum(result_bytes: int) -> bool:
    """Return True if intermediate results of the given size should be divided, because this node is too small."""
    return _thread.memory is not None and result_bytes > _thread.memory.max_result_bytes


def slice_bytes() -> int:
    """Return the maximum size in bytes of one slice of a large query result that is computed in parts.

    A slice that exceeds this size is requested again in smaller parts.
    """
    return MAX_SLICE_BYTES if _thread.memory is None else _thread.memory.slice_bytes
