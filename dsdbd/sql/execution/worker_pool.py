"""Leases worker processes to statements, at most ``[sql] max-concurrent-queries`` at a time."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from collections import deque
from typing import TYPE_CHECKING, Any

import msgspec

from dsdbd.errors import Unavailable
from dsdbd.limits import SQL_WORKER_BUFFER_BYTES
from dsdbd.sql.execution.worker_process import WorkerProcess
from dsdbd.sql.execution.worker_setup import WORKER_BYTES, WorkerSetups, hidden_paths, slot_count
from dsdbd.system.memory.memory_budget import MemoryBudget, Share

if TYPE_CHECKING:
    from collections.abc import Callable, Hashable

    from dsdbd.config import Config
    from dsdbd.coordinator.reads.cancellation import Cancellation

IDLE_TIMEOUT_S = 90.0
"""How long an idle worker is kept alive.

Starting a worker takes about 0.5 s, so this timeout is longer than typical dashboard refresh intervals.
"""


class Slots:
    """A semaphore that limits the number of concurrent SQL statements.

    Each client has its own wait queue, so that a client with many statements cannot starve the other clients.
    """

    def __init__(self, count: int) -> None:
        self._free = count
        self._queues: dict[Hashable, deque[asyncio.Future[None]]] = {}
        """The waiting statements of each client. The first client in the dictionary is served next."""

    @property
    def has_waiting(self) -> bool:
        """Whether any SQL statement is queued because the limit on concurrent statements has been reached."""
        return bool(self._queues)

    async def acquire(self, client: Hashable, cancelled: Cancellation) -> None:
        """Wait until the limit on concurrent statements allows another statement to run. Raises QueryCancelled."""
        if self._free:
            self._free -= 1
            return
        turn = asyncio.get_running_loop().create_future()
        self._queues.setdefault(client, deque()).append(turn)
        try:
            await cancelled.guard(turn)
            cancelled.check()
        except BaseException:
            if not turn.cancelled():
                self.release()  # the wait was cancelled just as the slot was granted
            elif turn in (queue := self._queues.get(client, deque())):
                queue.remove(turn)
                if not queue:
                    del self._queues[client]
            raise

    def release(self) -> None:
        """Release one permit of the semaphore, and pass it to the next waiting client if there is one."""
        while self._queues:
            client = next(iter(self._queues))
            queue = self._queues.pop(client)
            turn = queue.popleft()
            if queue:
                self._queues[client] = queue
            if not turn.cancelled():
                turn.set_result(None)
                return
        self._free += 1


class _Idle(msgspec.Struct, frozen=True):
    worker: WorkerProcess
    owner: object
    timer: asyncio.TimerHandle


class Lease(msgspec.Struct, frozen=True):
    """A statement's exclusive use of a SQL worker process. Call either ``release`` or ``discard`` exactly once."""

    pool: WorkerPool
    worker: WorkerProcess
    owner: object

    @property
    def has_waiters(self) -> bool:
        """Whether other SQL statements are waiting for a worker process."""
        return self.pool.slots.has_waiting

    def release(self) -> None:
        """Return the worker to the pool for reuse."""
        self.pool.release(self.worker, self.owner)

    def discard(self, in_use: asyncio.Future[Any] | None) -> None:
        """Kill the worker; see ``WorkerPool.discard``."""
        self.pool.discard(self.worker, in_use)


class WorkerPool:
    """Starts workers on demand and stops them after an idle timeout. Must be used on the event loop."""

    def __init__(
        self, config: Callable[[], Config], budget: MemoryBudget, idle_timeout_s: float = IDLE_TIMEOUT_S
    ) -> None:
        self.budget = budget
        self._config = config
        self._idle_timeout_s = idle_timeout_s
        self.slots = Slots(slot_count(config(), budget))
        self._setups = WorkerSetups(budget)
        self._configs: dict[WorkerProcess, Config] = {}
        """The configuration with which each running worker was started."""
        self._idle: list[_Idle] = []
        self._is_closed = False
        self._loop = asyncio.get_running_loop()
        budget.track(Share.SQL, lambda: sum(worker.used_bytes() for worker in list(self._configs)))
        budget.on_pressure(self._on_pressure)

    async def acquire(self, owner: object, client: Hashable, cancelled: Cancellation) -> Lease:
        """Wait until a statement may run, and lease a worker process to it. Raises QueryCancelled or Unavailable.

        A worker that last served the same ``owner`` (user and SQL dialect) is preferred, because it does not need a new
        DuckDB instance. Waiting statements are served round-robin by ``client``.
        """
        await self.slots.acquire(client, cancelled)
        try:
            worker = self._take_idle(owner)
            if worker is None and not self.budget.has_room(WORKER_BYTES):
                self.slots.release()
                raise self.budget.rejection("an SQL worker process cannot be started")
            return Lease(self, worker or self._start(), owner)
        except OSError as error:
            self.slots.release()
            raise Unavailable(f"an SQL worker process cannot be started: {error}") from error

    def release(self, worker: WorkerProcess, owner: object) -> None:
        """Return a worker that has completed its statement to the pool, and let the next waiting statement run."""
        # Memory that the allocators retain would count against the limit of the next statement.
        if self._is_closed or worker.grown_bytes() > SQL_WORKER_BUFFER_BYTES // 2:
            self.discard(worker)
            return
        self._add_idle(worker, owner)
        self.slots.release()

    def discard(self, worker: WorkerProcess, in_use: asyncio.Future[Any] | None = None) -> None:
        """Kill a worker process, and let the next waiting statement run.

        ``in_use`` is a future that completes once no thread is using the worker.
        """
        self._retire(worker, in_use)
        if not self._idle and not self._is_closed and self.budget.has_room(2 * WORKER_BYTES):
            with contextlib.suppress(OSError):  # the next statement tries again and reports the error
                self._add_idle(self._start(), None)
        self.slots.release()

    def close(self) -> None:
        """Kill all workers."""
        self._is_closed = True
        for worker in self._configs:
            worker.kill()
        while self._idle:
            worker = self._idle[0].worker
            self._remove_idle(worker)
            worker.clean_up()

    def _on_pressure(self) -> None:
        if self._idle:
            self._loop.call_soon_threadsafe(self._retire_all_idle)

    def _retire_all_idle(self) -> None:
        while self._idle:
            self._retire_idle(self._idle[0].worker)

    def _start(self) -> WorkerProcess:
        config = self._config()
        setup = self._setups.next_setup(config)
        worker = WorkerProcess(setup, hidden_paths(config), functools.partial(self._setups.note_ready, setup))
        self._configs[worker] = config
        return worker

    def _take_idle(self, owner: object) -> WorkerProcess | None:
        for idle in list(self._idle):
            if self._configs[idle.worker] is not self._config() or not idle.worker.is_alive:
                self._retire_idle(idle.worker)
        if not self._idle:
            return None
        found = next((idle for idle in reversed(self._idle) if idle.owner == owner), self._idle[0])
        self._remove_idle(found.worker)
        return found.worker

    def _add_idle(self, worker: WorkerProcess, owner: object) -> None:
        timer = asyncio.get_running_loop().call_later(self._idle_timeout_s, self._retire_idle, worker)
        self._idle.append(_Idle(worker, owner, timer))

    def _remove_idle(self, worker: WorkerProcess) -> None:
        position = next(position for position, idle in enumerate(self._idle) if idle.worker is worker)
        self._idle.pop(position).timer.cancel()

    def _retire_idle(self, worker: WorkerProcess) -> None:
        self._remove_idle(worker)
        self._retire(worker)

    def _retire(self, worker: WorkerProcess, in_use: asyncio.Future[Any] | None = None) -> None:
        del self._configs[worker]
        worker.kill()
        loop = asyncio.get_running_loop()
        if in_use is None:
            _ = loop.run_in_executor(None, worker.clean_up)
        else:
            in_use.add_done_callback(lambda _: loop.run_in_executor(None, worker.clean_up))
