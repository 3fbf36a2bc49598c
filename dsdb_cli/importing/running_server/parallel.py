"""Runs several jobs concurrently and streams their results."""

from __future__ import annotations

import queue
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from typing import TypeVar

_Job = TypeVar("_Job")
_Item = TypeVar("_Item")
_HELD_PER_THREAD = 2
_POLL_S = 0.2
_STOP_S = 0.5
"""How long a stopped consumer waits for a job. A server may take minutes to respond, which must not delay an exit."""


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
    active: dict[int, threading.Thread] = {}
    try:
        while True:
            while len(active) < threads and (job := next(waiting, None)) is not None:
                active[job[0]] = threading.Thread(target=run, args=job, name="dsdb-read", daemon=True)
                active[job[0]].start()
            if not active:
                return
            number, item, error = ready.get()
            if error is not None:
                raise error
            if item is None:
                del active[number]
            yield number, item
    finally:
        stopped.set()
        for thread in active.values():
            thread.join(_STOP_S)
