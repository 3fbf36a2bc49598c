"""Runs several jobs concurrently and streams their results."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from typing import TypeVar

_Job = TypeVar("_Job")
_Item = TypeVar("_Item")
_HELD_PER_THREAD = 2
_POLL_S = 0.2


def read_jobs(
    jobs: Iterable[_Job], work: Callable[[_Job], Iterator[_Item]], threads: int
) -> Iterator[tuple[int, _Item | None]]:
    """Run jobs in threads, and yield (job number, item) as items arrive. The item is None when a job finishes.

    Only a few items are buffered, after which the jobs block. An exception raised by a job is re-raised.
    """
    ready: queue.Queue[tuple[int, _Item | None, BaseException | None]] = queue.Queue(threads * _HELD_PER_THREAD)
    stopped = threading.Event()

    def put(number: int, item: _Item | None, error: BaseException | None = None) -> bool:
        """Return False if the consumer has stopped reading results."""
        while not stopped.is_set():
            with suppress(queue.Full):
                ready.put((number, item, error), timeout=_POLL_S)
                return True
        return False

    def run(number: int, job: _Job) -> None:
        try:
            if all(put(number, item) for item in work(job)):
                put(number, None)
        except BaseException as error:
            put(number, None, error)

    waiting = enumerate(jobs)
    active = 0
    with ThreadPoolExecutor(threads, thread_name_prefix="dsdb-read") as pool:
        try:
            while True:
                while active < threads and (job := next(waiting, None)) is not None:
                    pool.submit(run, *job)
                    active += 1
                if not active:
                    return
                number, item, error = ready.get()
                if error is not None:
                    raise error
                active -= item is None
                yield number, item
        finally:
            stopped.set()
