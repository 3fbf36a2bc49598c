"""Support for running small, memory-only reads directly on the event loop.

A small query costs less than a round trip to a worker thread, so the event loop executes it directly if possible. In a
``nonblocking`` context, any operation that would read a file, wait for a lock or take long raises WouldBlock, and the
caller hands the query to a worker thread.
"""

from __future__ import annotations

import threading

_LOCK_WAIT_S = 0.002
"""How long the event loop waits for a lock. Waiting releases the GIL, which is usually all that the holder needs."""


class WouldBlock(Exception):
    """Raised when a read would block the event loop. This error is never shown to users."""


class TemporarilyBlocked(WouldBlock):
    """A read is blocked by an uncached file or a held lock, and may succeed without blocking later."""


class _State(threading.local):
    values_left: int | None = None


_state = _State()


class nonblocking:  # noqa: N801 - it is used like a function
    """Context manager that limits the current thread to reading about ``values`` values, from memory only."""

    __slots__ = ("_values",)

    def __init__(self, values: int) -> None:
        self._values = values

    def __enter__(self) -> None:
        _state.values_left = self._values

    def __exit__(self, *_: object) -> None:
        _state.values_left = None


def must_not_block() -> bool:
    """Return True if the current thread is running a query on the event loop, in a ``nonblocking`` context."""
    return _state.values_left is not None


def check_may_scan(values: int) -> None:
    """Raise WouldBlock if reading ``values`` more values would exceed the limit for a query on the event loop.

    The values are deducted from the budget of the thread's ``nonblocking`` context.
    """
    if _state.values_left is not None:
        _state.values_left -= values
        if _state.values_left < 0:
            raise WouldBlock


def check_may_wait() -> None:
    """Raise WouldBlock if the query is running on the event loop (``nonblocking``). Call this before slow work."""
    if _state.values_left is not None:
        raise WouldBlock


def check_may_read() -> None:
    """Raise TemporarilyBlocked if the query is running on the event loop, in a ``nonblocking`` context.

    Call this before a file read or a large sort.
    """
    if _state.values_left is not None:
        raise TemporarilyBlocked


class locked:  # noqa: N801 - it is used like a function
    """Context manager that holds a lock. In a ``nonblocking`` context, contention raises TemporarilyBlocked."""

    __slots__ = ("_lock",)

    def __init__(self, lock: threading.RLock | threading.Lock) -> None:
        self._lock = lock

    def __enter__(self) -> None:
        if not self._lock.acquire(True, -1 if _state.values_left is None else _LOCK_WAIT_S):
            raise TemporarilyBlocked

    def __exit__(self, *_: object) -> None:
        self._lock.release()
