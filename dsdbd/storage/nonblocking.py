"""Reads on the event loop: only from memory, only a few values, never waiting.

A small query costs less than handing it to a worker thread and back, so the event loop answers it itself where it can.
Inside ``nonblocking`` whatever would read a file, wait for a lock or take long raises WouldBlock instead, and the
caller hands the query to a worker thread.
"""

from __future__ import annotations

import threading

_LOCK_WAIT_S = 0.002
"""A thread that holds a lock usually needs only the GIL, which waiting for the lock releases."""


class WouldBlock(Exception):
    """The read would block the event loop. Never shown to a user."""


class TemporarilyBlocked(WouldBlock):
    """A file must be read first, or another thread holds the lock: the same read may succeed without blocking later."""


class _State(threading.local):
    values_left: int | None = None


_state = _State()


class nonblocking:  # noqa: N801 - it is used like a function
    """Inside the block this thread reads at most about ``values`` values, only from memory, and hardly waits."""

    __slots__ = ("_values",)

    def __init__(self, values: int) -> None:
        self._values = values

    def __enter__(self) -> None:
        _state.values_left = self._values

    def __exit__(self, *_: object) -> None:
        _state.values_left = None


def must_not_block() -> bool:
    """Whether this thread is inside ``nonblocking``."""
    return _state.values_left is not None


def check_may_scan(values: int) -> None:
    """Called before values are read. Raises WouldBlock when this thread may not read so many."""
    if _state.values_left is not None:
        _state.values_left -= values
        if _state.values_left < 0:
            raise WouldBlock


def check_may_wait() -> None:
    """Called before slow work. Raises WouldBlock inside ``nonblocking``."""
    if _state.values_left is not None:
        raise WouldBlock


def check_may_read() -> None:
    """Called before a file is read, or many rows are sorted. Raises TemporarilyBlocked inside ``nonblocking``."""
    if _state.values_left is not None:
        raise TemporarilyBlocked


class locked:  # noqa: N801 - it is used like a function
    """Hold a lock. Raises TemporarilyBlocked inside ``nonblocking`` if another thread does not release it soon."""

    __slots__ = ("_lock",)

    def __init__(self, lock: threading.RLock | threading.Lock) -> None:
        self._lock = lock

    def __enter__(self) -> None:
        if not self._lock.acquire(True, -1 if _state.values_left is None else _LOCK_WAIT_S):
            raise TemporarilyBlocked

    def __exit__(self, *_: object) -> None:
        self._lock.release()
