"""The event loop of a fiber: asyncio's own loop, which waits in the scheduler instead of in the kernel."""

from __future__ import annotations

import asyncio
import contextlib
import select
import selectors
from typing import TYPE_CHECKING, Any

import uvloop

from tests.inprocess.scheduler import Fiber, Killed, current
from tests.inprocess.threads import replace_in_fibers

if TYPE_CHECKING:
    from collections.abc import Callable

    import pytest

_MAX_CLEANUP_STEPS = 100


class _Selector(selectors.EpollSelector):
    _waiter: Fiber | None = None
    _is_watched = False

    def select(self, timeout: float | None = None) -> list[Any]:
        fiber = self._waiter = current()
        if not self._is_watched:
            self._is_watched = True
            fiber.scheduler.watch(self.fileno(), select.EPOLLIN, self._on_ready)
        fiber.wait(fiber.deadline(timeout))
        self._waiter = None
        return [] if self._is_watched else super().select(0)

    def _on_ready(self) -> None:
        self._is_watched = False
        self.wake()

    def wake(self) -> None:
        if self._waiter is not None:
            self._waiter.wake()


class _Loop(asyncio.SelectorEventLoop):
    def __init__(self) -> None:
        self._process, self._scheduler = current().process, current().scheduler
        selector = _Selector()
        super().__init__(selector)
        self._write_to_self = selector.wake
        self._process.on_unwind.append(self._unwind)

    def time(self) -> float:
        return self._scheduler.now_s

    def add_signal_handler(self, sig: int, callback: Callable[..., object], *args: Any) -> None:
        self._process.signal_handlers[sig] = lambda: self.call_soon_threadsafe(callback, *args)

    async def sock_connect(self, sock: Any, address: Any) -> None:
        await sock.wait_for_link(address)
        await super().sock_connect(sock, address)

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        if self._process.returncode is None:
            super().call_exception_handler(context)

    def _make_self_pipe(self) -> None:
        """Create no pipe, because other fibers wake this loop directly."""

    _close_self_pipe = _make_self_pipe

    def _unwind(self) -> None:
        """End the tasks of a dead process now, so that the garbage collector does not run them in a later test."""
        asyncio._set_running_loop(self)
        for _ in range(2):  # cleanup code may create tasks
            for task in asyncio.all_tasks(self):
                with contextlib.suppress(BaseException):
                    for _ in range(_MAX_CLEANUP_STEPS):
                        task.get_coro().throw(Killed())
        for transport in list(self._transports.values()):
            transport._sock = None
        self.close()


def install(patch: pytest.MonkeyPatch) -> None:
    replace_in_fibers(patch, uvloop, "new_event_loop", _Loop)
    replace_in_fibers(patch, asyncio, "SelectorEventLoop", _Loop)
