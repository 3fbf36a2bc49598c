"""Decodes the next batches of a large scan in other threads, while the query processes the current batch."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache
from typing import TypeVar

from dsdbd.storage.nonblocking import check_may_wait
from dsdbd.system.process.control_group import cpu_count

_Item = TypeVar("_Item")
_Result = TypeVar("_Result")
_THREADS = 2
"""The batches that are decoded at once. More would take the cores and the memory of other queries."""
_AHEAD = 3
"""The batches that may be decoded or waiting. The spare one keeps the threads busy while the query waits for a core."""
MIN_ROWS = 1 << 20
"""The number of rows in one file from which the threads pay."""


@cache
def _has_cores() -> bool:
    return cpu_count() >= _THREADS


def read_ahead(read: Callable[[_Item], _Result], items: Sequence[_Item], rows: int) -> Generator[_Result]:
    """Yield the result of ``read`` for each item. No call is running once the iterator has ended or has been closed."""
    if rows < MIN_ROWS or len(items) < _THREADS or not _has_cores():
        yield from map(read, items)
        return
    check_may_wait()
    with ThreadPoolExecutor(_THREADS, "dsdb-decode") as pool:
        pending: deque[Future[_Result]] = deque(pool.submit(read, item) for item in items[:_AHEAD])
        for item in items[_AHEAD:]:
            pending.append(pool.submit(read, item))
            yield pending.popleft().result()
        while pending:
            yield pending.popleft().result()
