"""Makes the threads, locks and queues that a fiber creates cooperate with the scheduler.

Conditions, events, futures and thread pools are built on these, so they need no replacement. Real threads continue to
get the real primitives.
"""

from __future__ import annotations

import _thread
import queue
import threading
from collections import defaultdict, deque
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any

from tests.inprocess.scheduler import Fiber, current

if TYPE_CHECKING:
    from collections.abc import Callable

    import pytest


def replace_in_fibers(patch: pytest.MonkeyPatch, owner: object, name: str, replacement: Callable[..., Any]) -> None:
    """Make fibers call ``replacement`` instead of a function of the standard library."""
    original = getattr(owner, name)
    patch.setattr(owner, name, lambda *args, **kwargs: (replacement if current() else original)(*args, **kwargs))


class _Lock:
    """A lock that also works on real threads, because a module that a fiber imports may keep it."""

    def __init__(self) -> None:
        self._lock = _thread.allocate_lock()
        self._waiters: list[Fiber] = []
        self.locked = self._lock.locked
        self._at_fork_reinit = self._lock._at_fork_reinit

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        if self._lock.acquire(False):
            return True
        fiber = current()
        if not blocking or fiber is None:
            return self._lock.acquire(blocking, timeout)
        deadline_s = fiber.deadline(None if timeout < 0 else timeout)
        self._waiters.append(fiber)
        try:
            while not self._lock.acquire(False):
                if fiber.scheduler.now_s >= deadline_s:
                    return False
                fiber.wait(deadline_s)
        finally:
            self._waiters.remove(fiber)
        return True

    def release(self, *_: object) -> None:
        self._lock.release()
        for fiber in self._waiters:
            fiber.wake()

    __enter__, __exit__ = acquire, release


class _ModuleLock:
    """A module-level lock of the daemon. Each process has its own, because it may wait or die while holding it."""

    def __init__(self) -> None:
        self._locks: defaultdict[object, _Lock] = defaultdict(_Lock)

    def _own(self) -> _Lock:
        return self._locks[fiber.process if (fiber := current()) else None]

    def __enter__(self) -> None:
        self._own().acquire()

    def __exit__(self, *_: object) -> None:
        self._own().release()


class _Queue:
    """The part of ``queue.SimpleQueue`` that thread pools use."""

    def __init__(self) -> None:
        self._items: deque[Any] = deque()
        self._waiters: list[Fiber] = []

    def put(self, item: Any) -> None:
        self._items.append(item)
        if self._waiters:
            self._waiters.pop().wake()

    def get(self, block: bool = True) -> Any:
        while block and not self._items:
            fiber = current()
            self._waiters.append(fiber)
            fiber.wait()
            if fiber in self._waiters:
                self._waiters.remove(fiber)
        return self.get_nowait()

    def get_nowait(self) -> Any:
        if not self._items:
            raise queue.Empty
        return self._items.popleft()


class _Local:
    """A ``threading.local`` with separate attributes for each fiber."""

    def __init__(self) -> None:
        vars(self)["_by_thread"] = defaultdict(SimpleNamespace)

    def _own(self) -> SimpleNamespace:
        return self._by_thread[current() or threading.current_thread()]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._own(), name)

    def __setattr__(self, name: str, value: object) -> None:
        setattr(self._own(), name, value)


class _ThreadingWithLocal:
    local = _Local

    def __getattr__(self, name: str) -> Any:
        return getattr(threading, name)


def _start(thread: threading.Thread) -> None:
    parent, ended = current(), threading.Event()

    def run() -> None:
        try:
            thread.run()
        finally:
            ended.set()

    def join(timeout: float | None = None) -> None:
        if current():  # the interpreter also joins the threads of pools when it exits
            ended.wait(timeout)

    thread.join, thread.is_alive = join, lambda: not ended.is_set()
    parent.scheduler.spawn(parent.process, run).thread = thread


def install(patch: pytest.MonkeyPatch) -> None:
    for name in ("dsdbd.meta.identity._WRITING", "dsdbd.storage.catalog.series_catalog._index_build_lock"):
        patch.setattr(name, _ModuleLock())
    # The class is replaced only where it is instantiated at run time, because other modules subclass it.
    patch.setattr("dsdb_cli.exporting.exporter.threading", _ThreadingWithLocal())
    replace_in_fibers(patch, threading, "Lock", _Lock)
    replace_in_fibers(patch, threading, "_allocate_lock", _Lock)
    replace_in_fibers(patch, threading, "RLock", threading._PyRLock)
    replace_in_fibers(patch, threading, "current_thread", lambda: current().thread)
    replace_in_fibers(patch, threading.Thread, "start", _start)
    replace_in_fibers(patch, queue, "SimpleQueue", _Queue)
    patch.setattr(threading, "get_ident", lambda: id(fiber) if (fiber := current()) else _thread.get_ident())
