"""Runs one SQL statement on a worker process and enforces its memory limit.

If the client stops reading, the remaining rows are spooled to a temporary file, so that another statement can use the
worker.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Any, TypeVar

import structlog

from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_SQL_SPOOL_BYTES
from dsdbd.sql import protocol
from dsdbd.sql.execution.worker_process import WorkerFailed
from dsdbd.sql.interface import memory_limit_error
from dsdbd.system.process.query_job import Step

if TYPE_CHECKING:
    from collections.abc import Callable, Collection
    from concurrent.futures import Executor

    from dsdbd.cluster.load.query_scheduler import QueryScheduler
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.sql.execution.conversation import Conversation
    from dsdbd.sql.execution.spool import Spool
    from dsdbd.sql.execution.worker_pool import Lease
    from dsdbd.system.memory.query_memory import Claim

log = structlog.get_logger("sql")
_Result = TypeVar("_Result")
_CHECK_INTERVAL_S = 0.02
_SMALL_STATEMENT_BYTES = 24 << 20
"""The amount of memory below which a SQL statement is not cancelled when the node's memory budget is exhausted.

Cancelling a statement that has allocated less would free too little memory.
"""
_SPOOL_AFTER_S = 1.0
_CANCEL_AFTER_S = 5.0
_PAUSED = (
    "the statement was cancelled because its client stopped reading while other statements were waiting, and the "
    "rest of its result is too large to buffer; read the result without pauses, or raise [sql] max-concurrent-queries"
)


class Execution:
    """A running SQL statement. Must be used on the event loop.

    ``spools`` contains the temporary files that hold the unread results of all statements, which share one size limit.
    """

    def __init__(
        self,
        lease: Lease,
        conversation: Conversation,
        cancelled: Cancellation,
        threads: Executor,
        spool: Spool,
        spools: Collection[Spool],
        scheduler: QueryScheduler,
        claim: Claim,
    ) -> None:
        self._scheduler, self._claim, self._job = scheduler, claim, claim.job
        self._job.on_pause = lease.worker.set_paused
        claim.memory.workers.add(claim)
        self._lease = lease
        self._conversation = conversation
        self._cancelled = cancelled
        self._threads = threads
        self._spool = spool
        self._spools = spools
        self._loop = asyncio.get_running_loop()
        self._work: asyncio.Future[Any] | None = None
        """The future of the blocking call that a thread is currently making for this statement, or None.

        The call may continue after the client has disconnected.
        """
        self._has_worker = True
        self.on_freed: Callable[[], None] = lambda: None
        """A callback that runs when the statement releases its worker.

        The client may still be reading buffered rows.
        """
        self._failure: DSDBError | None = None
        self._paused_since_s: float | None = None
        self._timer = self._loop.call_later(_CHECK_INTERVAL_S, self._check)

    @property
    def startup_s(self) -> float:
        """How long the statement has waited for its worker process to start."""
        return self._conversation.startup_s

    async def start(self, command: protocol.Command) -> protocol.Frame:
        """Send the statement to the worker process and return the first part of its result. Raises DSDBError."""
        frame = await self._wait(self._in_thread(self._conversation.start, command))
        self._paused_since_s = self._loop.time()
        return frame

    async def next_payload(self) -> Any:
        """Return the next rows as an Arrow IPC stream, or None if there are no more rows. Raises DSDBError."""
        self._paused_since_s = None
        if self._work is not None:
            await self._wait(self._work)
        if self._failure is not None:
            raise self._failure
        self._cancelled.check()
        if self._spool:
            payload = await self._wait(self._in_thread(self._spool.pop))
        elif self._has_worker:
            _, payload = await self._wait(self._in_thread(self._conversation.next_result))
        else:
            return None
        self._paused_since_s = self._loop.time()
        return payload

    def close(self) -> None:
        """Release the statement's worker process immediately, and its other resources once no thread is using them."""
        if self._has_worker or self._spool:
            self._cancelled.cancel("the client disconnected")
        self._free_worker()
        if self._work is None:
            self._spool.close()
        else:
            self._work.add_done_callback(lambda _: self._spool.close())

    def _in_thread(self, function: Callable[..., _Result], *arguments: Any) -> asyncio.Future[_Result]:
        def call() -> _Result:
            with Step(self._job):
                return function(*arguments)

        self._scheduler.note_work(self._job, 1)
        work = self._work = self._loop.run_in_executor(self._threads, call)
        work.add_done_callback(self._finish_work)
        return work

    def _finish_work(self, work: asyncio.Future[Any]) -> None:
        self._work = None
        self._scheduler.note_work(self._job, -1)
        error = work.exception()
        if error is not None and not self._cancelled():
            if isinstance(error, WorkerFailed):
                log.warning("SQL worker terminated", error=error.message, cause=repr(error.__cause__))
            self._failure = error if isinstance(error, DSDBError) else DSDBError(f"the result was lost: {error}")
        if error is not None or self._conversation.is_complete:
            self._free_worker()

    async def _wait(self, work: asyncio.Future[_Result]) -> _Result:
        """Wait for a call that runs in a thread. Cancellation interrupts the wait, but not the call."""
        try:
            return await self._cancelled.guard(asyncio.shield(work))
        except (DSDBError, OSError):
            if self._failure is not None:
                raise self._failure from None
            self._cancelled.check()
            raise

    def _free_worker(self) -> None:
        if not self._has_worker:
            return
        self._has_worker = False
        self._timer.cancel()
        self._claim.memory.workers.remove(self._claim)
        self._conversation.cancel()
        self._cancelled.has_failed = self._failure is not None
        self.on_freed()
        if self._work is not None:
            self._work.add_done_callback(lambda _: self._conversation.close())
            self._lease.discard(self._work)
            return
        self._conversation.close()
        if self._conversation.is_complete:
            self._lease.release()
        else:
            self._lease.discard(None)

    def _check(self) -> None:
        self._timer = self._loop.call_later(_CHECK_INTERVAL_S, self._check)
        worker = self._lease.worker
        failure = self._memory_failure()
        if failure is not None:
            self._failure = failure
            self._cancelled.cancel(self._failure.message)
            self.close()
        elif self._paused_since_s is not None and self._work is None and self._lease.has_waiters:
            paused_s = self._loop.time() - self._paused_since_s
            free_bytes = min(MAX_SQL_SPOOL_BYTES, worker.setup.limits.temp_bytes)
            free_bytes -= sum(spool.size_bytes for spool in self._spools)
            if paused_s > _SPOOL_AFTER_S and free_bytes > 0:
                _ = self._in_thread(self._fill_spool, free_bytes)
            elif paused_s > _CANCEL_AFTER_S:
                self._cancelled.cancel(_PAUSED)
                self.close()

    def _memory_failure(self) -> DSDBError | None:
        worker, budget = self._lease.worker, self._lease.pool.budget
        if worker.exceeds_memory_limit():
            return memory_limit_error(worker.setup.limits.memory_bytes)
        claim, grown_bytes = self._claim, worker.grown_bytes()
        claim.size_bytes = grown_bytes if grown_bytes > _SMALL_STATEMENT_BYTES else 0
        if claim.size_bytes and budget.is_exhausted():
            claim.memory.fail_larger_than(_SMALL_STATEMENT_BYTES)
        return None if claim.failure is None else claim.failure()

    def _fill_spool(self, free_bytes: int) -> None:
        """Move result rows from the worker to a temporary file until the client resumes reading. Runs in a thread."""
        goal_bytes = self._spool.size_bytes + min(free_bytes, 8 * protocol.CHUNK_BYTES)
        while self._paused_since_s is not None and self._spool.size_bytes < goal_bytes:
            self._spool.append(self._conversation.next_result()[1])
            if self._conversation.is_complete:
                return
