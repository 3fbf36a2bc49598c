"""Lets queries reserve memory for intermediate results within the node's memory budget."""

from __future__ import annotations

import time
from collections.abc import Callable
from functools import partial
from typing import TypeVar

from dsdbd.errors import Overloaded, RequestError
from dsdbd.limits import MAX_SLICE_BYTES
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.process.query_job import QueryJob, Step, checkpoint, current_job, current_step

_Result = TypeVar("_Result")
_COPIES = 4
"""The memory needed to concatenate, sort and encode intermediate results, as a multiple of their size."""
_SCAN_BYTES = 36 << 20
"""The memory that a scan of large files uses for footers and decoding, which is not reserved."""
_UNCOUNTED_BYTES = 256 << 10
"""Results smaller than this need no reservation, so small queries and DELETE work when memory is exhausted."""
_TRANSIENT_SHARES = (Share.ROWS, Share.REQUESTS, Share.COMPACTION, Share.QUERIES, Share.SQL)
_RELEASE_S = 0.15
"""The time after the failure of a query until the budget has measured the memory that it released."""
_WAIT_S, _POLL_S = 3.0, 0.01
"""How long a query waits for larger queries to release their memory, and how often it checks."""


class Claim(Step):
    """The memory that one query thread has reserved, or that one SQL worker uses."""

    def __init__(self, memory: QueryMemory, job: QueryJob) -> None:
        super().__init__(job)
        self.memory = memory
        self.size_bytes = 0
        self.patience_s = _WAIT_S
        """The time for which the query may still give way to the larger queries of its own tenant."""


class QueryMemory:
    """Tracks the memory of a node's queries, and makes the largest query fail when memory runs out. Thread-safe.

    A reservation lasts until the thread's call returns. After that, the result counts towards the measured memory.
    """

    def __init__(self, budget: MemoryBudget) -> None:
        self._budget = budget
        self._threads: set[Claim] = set()
        self.workers: set[Claim] = set()
        """The claims of the running SQL statements, whose memory is measured instead of reserved."""
        self._released_bytes, self._released_s = 0, 0.0
        # A query may borrow from the budget shares whose memory can be released on demand.
        self._limit_bytes = sum(map(budget.limit_bytes, (Share.QUERIES, Share.CACHES, Share.SQL)))
        self.slice_bytes = min(MAX_SLICE_BYTES, budget.limit_bytes(Share.QUERIES, 1 / (2 * _COPIES)))
        spare_bytes = min(max(self._limit_bytes // 4, _SCAN_BYTES), self._limit_bytes // 2)
        self.max_result_bytes = (self._limit_bytes - spare_bytes) // _COPIES
        """The size up to which ``reserve`` can be expected to succeed on a node that runs no other query."""
        budget.track(Share.QUERIES, self._total_bytes)

    def run(self, function: Callable[[], _Result], job: QueryJob | None = None) -> _Result:
        """Call a function in a context in which it can reserve query memory with ``reserve``."""
        with Claim(self, job or current_job.get()) as claim:
            self._threads.add(claim)
            try:
                checkpoint()
                return function()
            finally:
                self._threads.remove(claim)

    def reserve(self, claim: Claim, size_bytes: int) -> None:
        """Increase a thread's memory reservation, at the expense of larger queries if necessary.

        Raises RequestError if the reservation can never fit in the budget, or Overloaded if memory is temporarily
        unavailable.
        """
        if size_bytes <= (granted_bytes := claim.size_bytes):
            return
        if size_bytes > self._limit_bytes:
            raise self._too_large(self._limit_bytes)
        while claim.patience_s > 0 and self._crowds_own_tenant(claim, size_bytes):
            claim.patience_s -= _POLL_S
            _wait(claim)
        claim.size_bytes, waited_s = size_bytes, 0.0
        # Exclude one copy, because the results that the threads already hold are part of the measured memory.
        while not self._budget.has_room(self._total_bytes() * (_COPIES - 1) // _COPIES):
            if waited_s > _WAIT_S or not self.fail_larger_than(size_bytes):
                claim.size_bytes = 0
                if not waited_s and self._is_alone_too_large(size_bytes):
                    raise self._too_large(max(granted_bytes, self._budget.limit_bytes(Share.QUERIES)))
                self._note_release(size_bytes)
                raise self._rejection(f"the {size_bytes >> 20} MiB that it needs are not available")
            waited_s += _POLL_S
            _wait(claim)

    def fail_larger_than(self, size_bytes: int) -> bool:
        """Make the largest query fail if it exceeds a size. Return True if such a query is releasing its memory."""
        if size_bytes < self._released_bytes and time.monotonic() < self._released_s + _RELEASE_S:
            return True
        largest = max((*self._threads, *self.workers), key=lambda one: one.size_bytes, default=None)
        if largest is None or (largest_bytes := largest.size_bytes) <= size_bytes:
            return False
        reason = f"memory ran out and it was the largest query, with {largest_bytes >> 20} MiB"
        largest.fail(partial(self._eviction, largest_bytes, reason))
        return True

    def _eviction(self, size_bytes: int, reason: str) -> Overloaded:
        self._note_release(size_bytes)
        return self._rejection(reason)

    def _note_release(self, size_bytes: int) -> None:
        self._released_bytes, self._released_s = size_bytes, time.monotonic()

    def _rejection(self, reason: str) -> Overloaded:
        remedy = "select less data, run fewer queries concurrently,"
        return self._budget.rejection(f"the query was cancelled because {reason}", remedy)

    def _crowds_own_tenant(self, claim: Claim, size_bytes: int) -> bool:
        """Return True if a query should let a larger query of its tenant finish first.

        Otherwise, each of many similar reports would fail shortly before its end, when it has become the largest.
        """
        tenant = claim.job.tenant
        sizes = [one.size_bytes for one in list(self._threads) if one.job.tenant == tenant and one is not claim]
        is_behind = claim.size_bytes < max(sizes, default=0)
        return is_behind and size_bytes > self.slice_bytes and sum(sizes) + size_bytes > self._limit_bytes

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
        return sum(one.size_bytes for one in list(self._threads))


def _wait(claim: Claim) -> None:
    claim.job.is_waiting = True
    time.sleep(_POLL_S)
    claim.job.is_waiting = False
    checkpoint()


def reserve(result_bytes: int) -> None:
    """Reserve memory to process intermediate results of the given size. Raises RequestError or Overloaded.

    This has no effect outside ``QueryMemory.run``, where only small queries are executed.
    """
    if isinstance(claim := current_step(), Claim):
        checkpoint()
        if result_bytes > _UNCOUNTED_BYTES:
            claim.memory.reserve(claim, result_bytes * _COPIES)


def exceeds_maximum(result_bytes: int) -> bool:
    """Return True if intermediate results of the given size should be divided, because this node is too small."""
    return isinstance(claim := current_step(), Claim) and result_bytes > claim.memory.max_result_bytes


def slice_bytes() -> int:
    """Return the maximum size in bytes of one slice of a large query result that is computed in parts.

    A slice that exceeds this size is requested again in smaller parts.
    """
    return claim.memory.slice_bytes if isinstance(claim := current_step(), Claim) else MAX_SLICE_BYTES
