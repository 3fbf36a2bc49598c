"""Leases worker processes to statements, sharing ``[sql] max-concurrent-queries`` workers fairly."""

from __future__ import annotations

import asyncio
import contextlib
import functools
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec

from dsdbd.cluster.load.fair_slots import FairSlots
from dsdbd.errors import Unavailable
from dsdbd.limits import SQL_WORKER_BUFFER_BYTES
from dsdbd.sql.execution.worker_process import WorkerProcess
from dsdbd.sql.execution.worker_setup import WORKER_BYTES, WorkerSetups, hidden_paths, slot_count
from dsdbd.system.memory.memory_budget import MemoryBudget, Share
from dsdbd.system.process.run_queue import are_cpus_busy

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.config import Config
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.system.process.query_job import Tenant

_POLL_S = 0.02
_MEMORY_TIMEOUT_S = 20.0
"""How long a statement waits for the memory to start a worker while there is no worker that it could take over."""
_START_S = 0.5
"""About the time, and the CPU time, that the start of a worker takes."""
_BUSY_HOST_FACTOR = 10
"""How much longer a queue of short statements must last while the CPUs are busy, when a start only adds load."""
IDLE_TIMEOUT_S = 90.0
"""How long an idle worker is kept alive.

Starting a worker takes about 0.5 s, so this timeout is longer than typical dashboard refresh intervals.
"""


class Owner(NamedTuple):
    """The client that a worker serves."""

    tenant: Tenant
    dialect: str


def _distance(last: Owner | None, owner: Owner) -> int:
    """Rank an idle worker by its last owner. The lowest rank is the best."""
    if last is None:
        return 2
    if last.tenant.user != owner.tenant.user:
        return 4
    return 3 if last.dialect != owner.dialect else int(last != owner)


class _Idle(msgspec.Struct, frozen=True):
    worker: WorkerProcess
    owner: Owner | None
    timer: asyncio.TimerHandle


class Lease(msgspec.Struct, frozen=True):
    """A statement's exclusive use of a SQL worker process. Call either ``release`` or ``discard`` exactly once."""

    pool: WorkerPool
    worker: WorkerProcess
    owner: Owner

    @property
    def has_waiters(self) -> bool:
        """Whether other SQL statements are waiting for a worker process."""
        return self.pool.slots.has_waiting or bool(self.pool.waiting)

    def release(self) -> None:
        """Return the worker to the pool for reuse."""
        self.pool.release(self.worker, self.owner)

    def discard(self, in_use: asyncio.Future[Any] | None) -> None:
        """Kill the worker; see ``WorkerPool.discard``."""
        self.pool.discard(self.worker, self.owner, in_use)


class WorkerPool:
    """Starts workers on demand and stops them after an idle timeout. Must be used on the event loop."""

    def __init__(
        self,
        config: Callable[[], Config],
        budget: MemoryBudget,
        idle_timeout_s: float = IDLE_TIMEOUT_S,
        memory_timeout_s: float = _MEMORY_TIMEOUT_S,
    ) -> None:
        self.budget = budget
        self._config = config
        self._idle_timeout_s = idle_timeout_s
        self._memory_timeout_s = memory_timeout_s
        self._retired_s = 0.0
        count = slot_count(config(), budget)
        self.slots = FairSlots(count, spare=1, is_generous=count < config().sql.max_concurrent_queries)
        self.waiting: list[Cancellation] = []
        """The statements that have a slot but no worker yet, oldest first."""
        self._setups = WorkerSetups(budget)
        self._configs: dict[WorkerProcess, Config] = {}
        """The configuration with which each running worker was started."""
        self._idle: list[_Idle] = []
        self._leased_s: dict[WorkerProcess, float] = {}
        """When each busy worker got its statement."""
        self._queued_since_s: float | None = None
        """Since when statements have been waiting for busy workers without a break."""
        self._changed = asyncio.Event()
        self._is_closed = False
        self._loop = asyncio.get_running_loop()
        budget.track(Share.SQL, lambda: sum(worker.used_bytes() for worker in list(self._configs)))
        budget.on_pressure(self._on_pressure)

    async def acquire(self, owner: Owner, cancelled: Cancellation) -> Lease:
        """Wait until a statement may run, and lease a worker process to it. Raises QueryCancelled or Unavailable."""
        began_s = self._loop.time()
        await self.slots.acquire(owner.tenant, cancelled.guard)
        self.waiting.append(cancelled)
        try:
            cancelled.check()
            while self.waiting[0] is not cancelled or (worker := self._find_worker(owner)) is None:
                if not self._configs and self._loop.time() > max(began_s, self._retired_s) + self._memory_timeout_s:
                    raise self.budget.rejection("an SQL worker process cannot be started")
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(_POLL_S):
                        await self._changed.wait()
                cancelled.check()
            self._leased_s[worker] = self._loop.time()
            return Lease(self, worker, owner)
        except BaseException as error:
            self.slots.release(owner.tenant)
            if isinstance(error, OSError):
                raise Unavailable(f"an SQL worker process cannot be started: {error}") from error
            raise
        finally:
            self.waiting.remove(cancelled)
            self._wake_waiters()

    def release(self, worker: WorkerProcess, owner: Owner) -> None:
        """Return a worker that has completed its statement to the pool, and let the next waiting statement run."""
        # Memory that the allocators retain would count against the limit of the next statement.
        if self._is_closed or worker.grown_bytes() > SQL_WORKER_BUFFER_BYTES // 2:
            self.discard(worker, owner)
            return
        self._add_idle(worker, owner)
        self._end_lease(worker, owner)

    def discard(self, worker: WorkerProcess, owner: Owner, in_use: asyncio.Future[Any] | None = None) -> None:
        """Kill a worker process, and let the next waiting statement run.

        ``in_use`` is a future that completes once no thread is using the worker.
        """
        self._retire(worker, in_use)
        if not self._idle and not self._is_closed and self._has_spare_memory():
            with contextlib.suppress(OSError):  # the next statement tries again and reports the error
                self._add_idle(self._start(), None)
        self._end_lease(worker, owner)

    def _end_lease(self, worker: WorkerProcess, owner: Owner) -> None:
        del self._leased_s[worker]
        if not self.waiting:
            self._queued_since_s = None
        self.slots.release(owner.tenant)
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        self._changed.set()
        self._changed.clear()

    def _expects_worker(self, tenant: Tenant) -> bool:
        """Return True if a busy worker will probably be free sooner than a new one could start.

        A start costs as much as dozens of short statements, so a burst of them shares the running workers. The pool
        grows for long statements, for a lasting queue, and for a second tenant.
        """
        now_s, held = self._loop.time(), self.slots.held
        if self._queued_since_s is None:
            self._queued_since_s = now_s
        queued_s = now_s - self._queued_since_s
        if held.total > held.of(tenant)[1] or queued_s >= _BUSY_HOST_FACTOR * _START_S:
            return False
        if queued_s >= _START_S and not are_cpus_busy():
            return False
        return any(worker.is_ready and now_s - since_s < _START_S for worker, since_s in self._leased_s.items())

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
        self._queued_since_s = None
        return worker

    def _has_spare_memory(self) -> bool:
        """Return True if an optional worker fits. Asking the budget to make room would stop the idle workers."""
        return self.budget.free_bytes() >= 2 * WORKER_BYTES

    def _find_worker(self, owner: Owner) -> WorkerProcess | None:
        """Return the best idle worker or a new one, or None if the statement has to wait for a worker or for memory.

        A worker needs a new DuckDB instance when its user or dialect changes. A dashboard also keeps its worker between
        refreshes, because it would have to wait for a new process if a report took it.
        """
        for idle in list(self._idle):
            if self._configs[idle.worker] is not self._config() or not idle.worker.is_alive:
                self._retire_idle(idle.worker)
        if not self._idle:
            if self._expects_worker(owner.tenant):
                return None
            # The additional worker must leave memory for the statements that are already running.
            needed_bytes = WORKER_BYTES if len(self._configs) < self.slots.count else 2 * WORKER_BYTES
            return self._start() if self.budget.has_room(needed_bytes) else None
        found = min(reversed(self._idle), key=lambda idle: _distance(idle.owner, owner))
        if found.owner is not None and found.owner.tenant != owner.tenant:
            is_kept = found.owner.tenant.user != owner.tenant.user or self.slots.held.of(owner.tenant)[1] > 1
            may_grow = self._config().sql.max_concurrent_queries > 1 and len(self._configs) <= self.slots.count
            if is_kept and may_grow and self._has_spare_memory():
                return self._start()
        self._remove_idle(found.worker)
        return found.worker

    def _add_idle(self, worker: WorkerProcess, owner: Owner | None) -> None:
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
        self._retired_s = self._loop.time()
        worker.kill()
        loop = asyncio.get_running_loop()
        if in_use is None:
            _ = loop.run_in_executor(None, worker.clean_up)
        else:
            in_use.add_done_callback(lambda _: loop.run_in_executor(None, worker.clean_up))
