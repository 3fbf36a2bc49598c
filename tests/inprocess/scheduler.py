"""Runs the threads of simulated processes one at a time, on a clock that advances only when all of them wait.

Each simulated thread is a fiber (a greenlet). All fibers share one background thread, and a fiber runs until it waits
for a lock, a socket or a timer. The test stays on its own thread, so it can also use real clients and programs.
"""

from __future__ import annotations

import asyncio
import contextlib
import heapq
import itertools
import math
import os
import select
import sys
import threading
from collections import deque
from concurrent.futures import Future
from dataclasses import dataclass, field
from time import monotonic as real_monotonic
from typing import TYPE_CHECKING, Any

from greenlet import enable_optional_cleanup, getcurrent, greenlet

if TYPE_CHECKING:
    from collections.abc import Callable

_STEP_S = 20e-6
"""The time that each step of a fiber takes, so that a loop that never sleeps still reaches its deadline."""
_MAX_BUSY_ROUNDS = 500
"""The number of rounds after which the test gets a result even if the fibers have not become idle."""


class Killed(SystemExit):
    """Unwinds a fiber of a dead process. Event loops do not catch subclasses of SystemExit."""


@dataclass(eq=False)
class Process:
    """The fibers and resources of one simulated process. ``host`` is the node that it belongs to, if any."""

    host: Any = None
    returncode: int | None = None
    is_frozen: bool = False
    fibers: dict[Fiber, None] = field(default_factory=dict)
    woken_while_frozen: list[Fiber] = field(default_factory=list)
    signal_handlers: dict[int, Callable[[], object]] = field(default_factory=dict)
    singletons: list[tuple[object, dict[str, Any]]] = field(default_factory=list)
    """Module-level objects, each with the attributes that it has in this process."""
    on_exit: dict[object, Callable[[], object]] = field(default_factory=dict)
    """Releases each resource that the kernel would release if a real process died."""
    on_unwind: list[Callable[[], object]] = field(default_factory=list)

    def exit(self, code: int) -> None:
        """Stop all fibers where they are, without running their cleanup code."""
        if self.returncode is None:
            self.returncode = code
            for release in list(self.on_exit.values()):
                release()


class Fiber(greenlet):
    """A simulated thread."""

    def __init__(self, scheduler: Scheduler, process: Process, function: Callable[[], object]) -> None:
        super().__init__(parent=scheduler.hub)
        self.scheduler, self.process, self._function = scheduler, process, function
        self.thread = scheduler.thread
        self.is_waiting = True
        self.waits = 0
        process.fibers[self] = None

    def run(self) -> None:
        try:
            self._function()
        except BaseException as error:
            if self.process.returncode is None:
                self.scheduler.errors.append(error)
        finally:
            del self.process.fibers[self], self._function
            self.thread = None
            asyncio._set_running_loop(None)
            for variables in self.scheduler.thread_locals:
                variables.clear()

    def wake(self) -> None:
        """End the current wait."""
        if self.is_waiting:
            self.is_waiting = False
            self.scheduler.ready.append(self)

    def wait(self, deadline_s: float = math.inf) -> None:
        """Let other fibers run until ``wake`` is called or the clock reaches the deadline."""
        scheduler = self.scheduler
        if scheduler.is_unwinding:
            raise Killed
        self.is_waiting = True
        if deadline_s <= scheduler.now_s:
            self.wake()
        elif deadline_s < math.inf:
            heapq.heappush(scheduler.timers, (deadline_s, next(scheduler.order), self, self.waits))
        loop, hooks = asyncio._get_running_loop(), sys.get_asyncgen_hooks()
        saved = [(variables, variables.copy()) for variables in scheduler.thread_locals if variables]
        for variables, _ in saved:
            variables.clear()
        # Since Python 3.14, the current task belongs to the thread instead of the loop.
        if task := loop and asyncio.current_task(loop):
            asyncio._leave_task(loop, task)
        asyncio._set_running_loop(None)
        try:
            scheduler.hub.switch()
        finally:
            self.waits += 1
            asyncio._set_running_loop(loop)
            if task:
                asyncio._enter_task(loop, task)
            sys.set_asyncgen_hooks(*hooks)
            for variables, values in saved:
                variables.update(values)

    def deadline(self, timeout_s: float | None) -> float:
        return math.inf if timeout_s is None else self.scheduler.now_s + timeout_s

    def sleep(self, seconds: float) -> None:
        deadline_s = self.deadline(seconds)
        self.wait(deadline_s)
        while self.scheduler.now_s < deadline_s:
            self.wait(deadline_s)


def current() -> Fiber | None:
    """Return the running fiber, or None on a real thread."""
    running = getcurrent()
    return running if type(running) is Fiber else None


class Scheduler:
    """Runs fibers and keeps their clock.

    When all fibers wait, the clock jumps to the next timer if the test is waiting for a fiber, and otherwise stands
    still. It follows real time instead while something outside the simulation takes part; see ``_pace``.
    """

    def __init__(self, thread_locals: list[threading.local]) -> None:
        self.now_s = 1_080_000.0
        self.ready: deque[Fiber] = deque()
        self.timers: list[tuple[float, int, Fiber, int]] = []
        self.order = itertools.count()
        self.errors: list[BaseException] = []
        """The exceptions that ended fibers."""
        self.outside_work: set[object] = set()
        """The reasons why the clock must not jump, such as a node that waits for a SQL worker."""
        self.outside_clients: set[object] = set()
        """The open connections from real threads and processes, whose requests may need timers."""
        self.is_unwinding = False
        self.test_process = Process()
        self._locals = thread_locals
        self._calls: deque[Callable[[], object]] = deque()
        self._results: list[Callable[[], object]] = []
        self._awaited: dict[Future, bool] = {}
        self._watchers: dict[int, Callable[[], object]] = {}
        self._epoll = select.epoll()
        self._bell, self._ring = os.pipe()
        self._epoll.register(self._bell, select.EPOLLIN)
        self._is_stopping = False
        self.thread = threading.Thread(target=self._run, name="simulation", daemon=True)
        self.thread.start()
        self._known_threads = set(threading.enumerate())

    # --- on any thread

    def run(self, function: Callable[[], Any], *, jumps: bool = False) -> Any:
        """Run a function in a fiber, and return its result once the other fibers have nothing left to do right now.

        With ``jumps``, the clock jumps even if the test has started real threads.
        """
        if current():
            return function()
        future: Future = Future()

        def work() -> None:
            self._awaited[future] = jumps
            try:
                result = function()
                self._results.append(lambda: future.set_result(result))
            except BaseException as error:
                self._results.append(lambda error=error: future.set_exception(error))
            finally:
                del self._awaited[future]

        self._call(lambda: self.spawn(self.test_process, work))
        return future.result()

    def unwind(self, processes: list[Process]) -> None:
        """Kill processes and free their stacks. This runs their cleanup code, so their files must be disposable."""
        self._call(lambda: [self._unwind(process) for process in processes])
        self.run(lambda: None)

    def stop(self) -> None:
        self._call(lambda: (self._unwind(self.test_process), setattr(self, "_is_stopping", True)))
        self.thread.join()
        self.timers.clear()
        self.ready.clear()
        self._watchers.clear()
        self._epoll.close()
        os.close(self._bell)
        os.close(self._ring)

    def _call(self, function: Callable[[], object]) -> None:
        assert self.thread.is_alive(), "the simulation has stopped"
        self._calls.append(function)
        os.write(self._ring, b"!")

    # --- on the simulation's thread

    def spawn(self, process: Process, function: Callable[[], object]) -> Fiber:
        fiber = Fiber(self, process, function)
        fiber.wake()
        return fiber

    def thaw(self, process: Process) -> None:
        process.is_frozen = False
        self.ready.extend(process.woken_while_frozen)
        process.woken_while_frozen.clear()

    def watch(self, fd: int, events: int, callback: Callable[[], object]) -> None:
        """Call ``callback`` once when a descriptor becomes ready."""
        self._watchers[fd] = callback
        try:
            self._epoll.modify(fd, events | select.EPOLLONESHOT)
        except FileNotFoundError:
            self._epoll.register(fd, events | select.EPOLLONESHOT)

    def _unwind(self, process: Process) -> None:
        process.exit(-9)
        self.is_unwinding = True
        for fiber in list(process.fibers):
            with contextlib.suppress(Killed):
                fiber.throw(Killed)
        while process.on_unwind:
            Fiber(self, process, process.on_unwind.pop()).switch()
        self.is_unwinding = False
        for held in (process.fibers, process.signal_handlers, process.on_exit):
            held.clear()

    def _run(self) -> None:
        # When a thread ends, greenlet frees its main greenlet if gc.get_referrers() finds no owner. That search misses
        # frozen objects, which would be left with a dangling pointer.
        enable_optional_cleanup(False)
        self.hub = getcurrent()
        self.thread_locals = [vars(one) for one in self._locals]
        busy_rounds = 0
        while not self._is_stopping:
            self._step()
            self._poll(0)
            self._fire_timers()
            busy_rounds += 1
            if self.ready and busy_rounds < _MAX_BUSY_ROUNDS:
                continue
            busy_rounds = 0
            self._deliver_results()
            if not self.ready and not self._is_stopping:
                self._pass_time()
        self._deliver_results()

    def _deliver_results(self) -> None:
        while self._results:
            self._results.pop()()

    def _step(self) -> None:
        for _ in range(len(self.ready)):
            fiber = self.ready.popleft()
            process = fiber.process
            if process.is_frozen:
                process.woken_while_frozen.append(fiber)
            elif process.returncode is None:
                for singleton, attributes in process.singletons:
                    singleton.__dict__ = attributes
                self.now_s += _STEP_S
                fiber.switch()

    def _poll(self, timeout_s: float | None) -> None:
        for fd, _ in self._epoll.poll(timeout_s, 64):
            if fd == self._bell:
                os.read(fd, 4096)
            elif callback := self._watchers.pop(fd, None):
                callback()
        while self._calls:
            self._calls.popleft()()

    def _fire_timers(self) -> None:
        while self.timers:
            deadline_s, _, fiber, waits = self.timers[0]
            if fiber.waits == waits:
                if deadline_s > self.now_s:
                    return
                fiber.wake()
            heapq.heappop(self.timers)

    def _pace(self) -> float:
        """Return the simulated seconds that pass per real second while all fibers wait."""
        if self.outside_work:
            return 1
        if not any(self._awaited.values()) and self._has_new_threads():
            return 1
        if self._awaited:
            return math.inf
        return 1 if self.outside_clients else 0

    def _has_new_threads(self) -> bool:
        # Python also lists the native threads of libraries, even after they have ended. Timers enforce test timeouts.
        ignored = (threading._DummyThread, threading.Timer)
        return any(one not in self._known_threads and not isinstance(one, ignored) for one in threading.enumerate())

    def _pass_time(self) -> None:
        pace = self._pace() if self.timers else 0
        if pace == 0:
            self._poll(None)
        elif pace == 1:
            left_s, started_s = max(0.0, self.timers[0][0] - self.now_s), real_monotonic()
            self._poll(left_s)
            self.now_s += min(left_s, real_monotonic() - started_s)
        else:
            self.now_s = self.timers[0][0]
        self._fire_timers()
