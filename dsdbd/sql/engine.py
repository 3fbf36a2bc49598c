"""Runs the SQL statements of a node's clients in worker processes."""

from __future__ import annotations

import asyncio
import contextlib
import shutil
import weakref
from concurrent.futures import ThreadPoolExecutor
from typing import TYPE_CHECKING, Any

from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.cluster_reader import ScanInterrupted
from dsdbd.coordinator.reads.queried_shards import are_partitioned
from dsdbd.errors import DSDBError, RequestError
from dsdbd.limits import MAX_QUERY_CHARS, MAX_SHOWN_QUERY_CHARS
from dsdbd.meta.state import lookups
from dsdbd.query_tracking.query_watch import QueryWatch
from dsdbd.sql import protocol
from dsdbd.sql.catalog import session_view
from dsdbd.sql.execution.conversation import Conversation
from dsdbd.sql.execution.counting import counted
from dsdbd.sql.execution.execution import Execution
from dsdbd.sql.execution.known_panels import KnownPanel, KnownPanels, PanelRequest, panel_request
from dsdbd.sql.execution.lookup import TableLookup, whole_system_table
from dsdbd.sql.execution.reads import Reads
from dsdbd.sql.execution.spool import Spool
from dsdbd.sql.execution.worker_pool import Owner, WorkerPool
from dsdbd.sql.execution.worker_process import WorkerGone
from dsdbd.sql.execution.worker_setup import temp_root
from dsdbd.sql.interface import Description, SqlError, SqlResult
from dsdbd.sql.parameter_codec import encode_value
from dsdbd.sql.system_tables import SystemTables
from dsdbd.system.memory.query_memory import Claim
from dsdbd.system.process.query_job import current_job

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, Callable, Iterator, Mapping, Sequence

    from dsdbd.coordinator.reads.read_options import ReadOptions
    from dsdbd.coordinator.services import Services
    from dsdbd.query_tracking.query_stats import Call
    from dsdbd.sql.interface import SqlSession

_BATCH_ROWS = 2_048
_THREADS_PER_SLOT = 4
"""The number of threads reserved for each SQL statement that may run concurrently.

One thread is not enough, because the thread of a cancelled statement may still be scanning when the next statement
starts.
"""


class SqlEngine:
    """A node's SQL engine.

    Each running statement has its own worker process. Additional statements wait until a worker is available.
    """

    def __init__(self, services: Services) -> None:
        self._node = node = services.node
        self._reader = services.reader
        self._queries = services.queries
        self._stats = services.query_stats
        self._system = SystemTables(services)
        self._cleanup: asyncio.Future[None] | None = None
        self._pool = WorkerPool(lambda: node.config, node.memory)
        self._panels = KnownPanels()
        self._counters = {"panels": 0}
        node.statistics.register("sql", self._counters)
        self._spools: weakref.WeakSet[Spool] = weakref.WeakSet()
        threads = node.config.sql.max_concurrent_queries * _THREADS_PER_SLOT
        self._threads = ThreadPoolExecutor(threads, thread_name_prefix="dsdb-sql")

    async def run(
        self, text: str, session: SqlSession, parameters: Sequence[object] | Mapping[str, object] = ()
    ) -> SqlResult:
        """Run a statement, computing its rows lazily as they are read.

        Raises SqlError, QueryCancelled, Forbidden, NotFound or Unavailable.
        """
        call = self._stats.begin("sql", text, session.database, session.user)
        return await counted(call, self._start(call, text, session, parameters))

    async def _start(
        self, call: Call, text: str, session: SqlSession, parameters: Sequence[object] | Mapping[str, object]
    ) -> SqlResult:
        options = await self._reader.cluster.begin(session.read_options, can_warn=True)
        if not parameters and (name := whole_system_table(self._node.metadata.state, session, text)):
            return await self._read_system_table(name, text, session, options)
        request = None
        if not parameters:
            request = panel_request(text, session, self._node.config, is_partitioned=self._is_partitioned(session))
        if request is not None and (panel := self._panels.get(request)) is not None:
            if (result := await self._refresh(panel, request.literals, text, session, options)) is not None:
                return result
            options.begin_statement(stores_result=False)
        try:
            literals = None if request is None else request.literals
            command = protocol.Run(text, self._client(session), encode_value(parameters), literals)
        except RecursionError as error:
            raise SqlError("a parameter is nested too deeply", "Too Deep") from error
        try:
            return await self._run(call, command, session, options, request, is_lazy=True)
        except (ScanInterrupted, WorkerGone):
            # The client has not received any rows, so the statement can start again with other replicas or workers.
            options.begin_statement(stores_result=False)
        return await self._run(call, command, session, options, request, is_lazy=False)

    async def _refresh(
        self, panel: KnownPanel, literals: list[str], text: str, session: SqlSession, options: ReadOptions
    ) -> SqlResult | None:
        """Return the result of a known panel, or None if a worker has to run the statement after all."""
        cancelled = Cancellation()

        def stop(reason: str) -> None:
            cancelled.cancel(reason)
            reads.cancel(reason)

        with self._tracked(text, session, cancelled, stop):
            scheduler = self._node.scheduler
            reads = Reads(self._reader.rows, scheduler, session.shards, options, is_lazy=False, may_scan=False)
            if (turn := scheduler.turns.request()) is not None:
                await cancelled.guard(turn)
            lookup = TableLookup(self._node.metadata.state, session, reads, self._system)
            try:
                batch = await panel.rows(literals, session, lookup, reads)
            except asyncio.CancelledError:
                stop("the client disconnected")  # This also stops the threads and the requests to other nodes.
                raise
        if batch is None:
            return None
        self._counters["panels"] += 1
        batches = _batches([batch], None)
        return SqlResult(panel.schema, batches, _nothing, options.message(), is_partial=bool(options.missing))

    async def _read_system_table(self, name: str, text: str, session: SqlSession, options: ReadOptions) -> SqlResult:
        """Return a table without a worker, because workers start slowly, and a busy node may have none to spare."""
        self._require_enabled()
        if session.database:
            lookups.database(self._node.metadata.state, session.database)
        cancelled = Cancellation()
        with self._tracked(text, session, cancelled, cancelled.cancel):
            table = await cancelled.guard(asyncio.ensure_future(self._system.table(name, session)))
        return SqlResult(table.schema, _batches(table.to_batches(_BATCH_ROWS), None), _nothing, options.message())

    def _require_enabled(self) -> None:
        if not self._node.config.sql.enabled:
            raise RequestError("SQL is disabled on this node: [sql] enabled is false")

    async def _run(
        self,
        call: Call,
        command: protocol.Run,
        session: SqlSession,
        options: ReadOptions,
        request: PanelRequest | None,
        *,
        is_lazy: bool,
    ) -> SqlResult:
        with contextlib.ExitStack() as stack:
            execution = await self._start_execution(command.text, session, options, stack, is_lazy=is_lazy)
            try:
                rows, payload = await execution.start(command)
            finally:
                call.started_s += execution.startup_s  # Otherwise, every occasional statement would look expensive.
            assert isinstance(rows, protocol.Rows), "the result of Run"
            schema, first_batches = protocol.decode_rows(payload)
            if request is not None:
                self._panels.note(request, rows.panel)
            cleanup = stack.pop_all()

        async def end() -> None:
            cleanup.close()

        options.answer_begun = True
        warning = "; ".join(filter(None, (options.message(), rows.warning)))
        return SqlResult(schema, _batches(first_batches, execution), end, warning, is_partial=bool(options.missing))

    async def describe(self, text: str, session: SqlSession) -> Description:
        """Return the parameter types and result columns of a statement without running it.

        Raises the same errors as ``run``.
        """
        options = await self._reader.cluster.begin(session.read_options, can_warn=True)
        command = protocol.Describe(text, self._client(session))
        try:
            with contextlib.suppress(WorkerGone):
                return await self._describe(command, session, options)
            return await self._describe(command, session, options)
        except DSDBError:
            self._stats.reject("sql", text, session.database, session.user)
            raise

    async def _describe(self, command: protocol.Describe, session: SqlSession, options: ReadOptions) -> Description:
        with contextlib.ExitStack() as stack:
            execution = await self._start_execution(command.text, session, options, stack, is_lazy=False)
            described, payload = await execution.start(command)
        assert isinstance(described, protocol.Described), "the result of Describe"
        return protocol.decode_description(described, payload)

    def close(self) -> None:
        """Kill the worker processes."""
        self._pool.close()

    def _client(self, session: SqlSession) -> protocol.Client:
        """Return the session state that a worker needs. Raises NotFound if the database does not exist."""
        owner = lookups.database(self._node.metadata.state, session.database) if session.database else None
        view = (
            session_view(session, (), "") if owner is None else session_view(session, owner.policies, owner.default_rp)
        )
        return protocol.Client(
            session.database,
            session.user,
            session.time_zone,
            session.dialect,
            view,
            session.parameter_types,
            session.transaction_start_us,
            self._is_partitioned(session),
        )

    def _is_partitioned(self, session: SqlSession) -> bool:
        """Return True if the session's database has partitioned shard groups. Raises NotFound."""
        policies = lookups.database(self._node.metadata.state, session.database).policies if session.database else {}
        return any(are_partitioned(one.shard_groups) for one in policies.values())

    async def _remove_old_files(self, cancelled: Cancellation) -> None:
        """Before the first statement, remove the temporary files that a killed daemon has left behind."""
        if self._cleanup is None:
            removal = self._threads.submit(shutil.rmtree, temp_root(self._node.config), ignore_errors=True)
            self._cleanup = asyncio.wrap_future(removal)
        if not self._cleanup.done():
            await cancelled.guard(asyncio.shield(self._cleanup))

    async def _start_execution(
        self, text: str, session: SqlSession, options: ReadOptions, stack: contextlib.ExitStack, *, is_lazy: bool
    ) -> Execution:
        """Wait for a free worker process, and return the ``Execution`` that runs the statement on it.

        Closing the exit stack ``stack`` stops the statement.
        """
        config = self._node.config
        self._require_enabled()
        if len(text) > MAX_QUERY_CHARS:
            raise SqlError(f"the statement is longer than the limit of {MAX_QUERY_CHARS} characters", "Too Large")
        cancelled = Cancellation()
        execution: Execution | None = None

        def stop(reason: str) -> None:
            cancelled.cancel(reason)
            if execution is not None:
                execution.close()

        tracking = stack.enter_context(contextlib.ExitStack())
        tracking.enter_context(self._tracked(text, session, cancelled, stop))
        job = current_job.get()
        await self._remove_old_files(cancelled)
        lease = await self._pool.acquire(Owner(job.tenant, session.dialect), cancelled)
        reads = Reads(self._reader.rows, self._node.scheduler, session.shards, options, is_lazy=is_lazy)
        lookup = TableLookup(self._node.metadata.state, session, reads, self._system)
        spool = Spool(temp_root(config))
        self._spools.add(spool)
        conversation = Conversation(lease.worker, lookup, reads)
        claim = Claim(self._reader.memory, job)
        execution = Execution(
            lease, conversation, cancelled, self._threads, spool, self._spools, self._node.scheduler, claim
        )
        execution.on_freed = tracking.close
        stack.callback(execution.close)
        return execution

    @contextlib.contextmanager
    def _tracked(
        self, text: str, session: SqlSession, cancelled: Cancellation, stop: Callable[[str], None]
    ) -> Iterator[None]:
        """Register the statement as a running query, which KILL QUERY and ``query-timeout`` can cancel."""
        shown = text if len(text) <= MAX_SHOWN_QUERY_CHARS else text[:MAX_SHOWN_QUERY_CHARS] + "…"
        running = self._queries.begin(
            lambda: shown,
            session.database,
            self._node.clock.monotonic_s(),
            stop,
            most=self._node.config.cluster.max_concurrent_queries,
            user=session.user or "",
            address=session.address,
        )
        with QueryWatch(self._node, self._queries, running, cancelled):
            yield


async def _nothing() -> None:
    """End a statement that holds no resources."""


async def _batches(batches: list[Any], execution: Execution | None) -> AsyncGenerator[Any, None]:
    while True:
        while batches:
            if (batch := batches.pop(0)).num_rows:
                yield batch
        payload = None if execution is None else await execution.next_payload()
        if payload is None:
            return
        _, batches = protocol.decode_rows(payload)
