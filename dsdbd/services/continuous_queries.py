"""Runs continuous queries on the Raft leader, so that each run happens once per cluster.

``continuous.schedule.due_run`` decides whether a query is due, and for which time range.
"""

from __future__ import annotations

import asyncio
from functools import lru_cache, partial
from typing import TYPE_CHECKING, NamedTuple

import structlog

from dsdbd.cluster.clocks.agreed_time import CLOCK_SETTLE_S, StableClock
from dsdbd.cluster.load.backoff import Backoff
from dsdbd.cluster.statistics import StatisticsRow
from dsdbd.coordinator.continuous.definition import check_no_schema_change, definitions
from dsdbd.coordinator.continuous.recomputation import Step, unsafe_windows
from dsdbd.coordinator.continuous.schedule import (
    Run,
    due_run,
    is_far_from_last_run,
    parse_query,
    schedule_of,
    select_for_range,
)
from dsdbd.coordinator.continuous.time_ranges import intersect
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions, StaleRead
from dsdbd.coordinator.statements.calendar_support import check_calendar_support
from dsdbd.coordinator.statements.recomputing.steps import RemovalFailed
from dsdbd.coordinator.statements.select_into import SelectInto
from dsdbd.errors import DSDBError, NotFound, RequestError
from dsdbd.influxql.privileges import referenced_databases
from dsdbd.meta.commands import ContinuousQueryRun, RecordContinuousQueryRuns
from dsdbd.services.continuous_query_corrections import Correction, Corrections
from dsdbd.services.leader_job import LeaderJob
from dsdbd.services.monitor_database import MonitorDatabase
from dsdbd.system.clock import elapsed_s
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from collections.abc import Awaitable, Callable, Iterator

    from dsdbd.coordinator.services import Services
    from dsdbd.influxql import ast
    from dsdbd.meta.state import ContinuousQuery

log = structlog.get_logger("continuous-queries")
_RECORD_INTERVAL_S = 1.0
_MAX_RECORDED_RUNS = 200
"""The maximum number of continuous query runs recorded in one metadata command, which keeps the command small."""
_CHECKS_PER_POLL = 5
"""While no query is due, the data nodes are polled for late writes once in this many run intervals."""
_MAX_REMOVAL_RETRIES = 5
_BACKOFF = Backoff(1.0, 60.0)


class DueQuery(NamedTuple):
    """A continuous query that is due, with the run to execute.

    ``is_far_from_last_run`` is True if the gap since the last run suggests an outage or an incorrect clock.
    """

    database: str
    name: str
    text: str
    statement: ast.CreateContinuousQuery
    run: Run
    is_far_from_last_run: bool


class _Failures(NamedTuple):
    times: int
    not_before_s: float


class ContinuousQueries(LeaderJob):
    """The ``[continuous_queries]`` job, which runs queries sequentially, by database and in order of creation.

    A query that reads the results of an earlier query therefore sees the new points. The time of the last run is stored
    in the metadata afterwards, so a crash in between repeats the run, which rewrites the same points. A run is also
    retried if nodes are unreachable. Any other failure is logged and counted, and the query continues with its next
    run.

    Corrections for late points run between the scheduled runs, so that an older result never overwrites a newer result.
    """

    name = "cq"
    _counters = ("queryFail", "queryOk", "corrections")

    def __init__(self, services: Services) -> None:
        node = services.node
        super().__init__(node, services.detector, node.config.continuous_queries.run_interval_s)
        self._running = services.queries
        self._query_stats = services.query_stats
        self._monitor = MonitorDatabase(node, services.writer)
        self._into = SelectInto(node, services.reader, services.writer)
        self._corrections = Corrections(services)
        self._missed = services.late_writes.missed
        self._next_poll_s = 0.0
        self._failures: dict[tuple[str, str], _Failures] = {}
        self._stable_clock = StableClock()
        self._waits = False

    async def _pause(self, pause_s: float) -> None:
        """Wait for the next check, and then poll for late writes, which needs no Raft barrier.

        Polling just before a run prevents corrections for the points that the run includes.
        """
        await super()._pause(pause_s)
        now_s = self._node.clock.monotonic_s()
        if not self._is_leader() or not any(self._queries()):
            return
        if now_s >= self._next_poll_s or self._is_any_due():
            self._next_poll_s = now_s + _CHECKS_PER_POLL * self._interval_s
            await self._corrections.poll()

    def _may_doze(self) -> bool:
        return not any(self._queries())

    def has_work(self) -> bool:
        """Return True if a run or a correction is due according to the local metadata and clock."""
        return self._corrections.has_work() or self._is_any_due()

    def _is_any_due(self) -> bool:
        return next(self._due(self._node.clock.now_ns()), None) is not None

    async def run_once(self) -> None:
        """Run the queries that are due, and record the completed runs every second and at the end.

        A run based on a wrong clock could overwrite earlier results whose source points have expired, and would skip
        the correct time range. If the current time is far from a query's last run, the clock must therefore be stable
        for a while first.
        """
        now_ns = self.agreed_now_ns(certain=True)
        self._corrections.plan(now_ns)
        finished: list[ContinuousQueryRun] = []
        clock = self._node.clock
        recorded_s = clock.monotonic_s()
        found = self._without_clock_jumps(list(self._due(now_ns)), now_ns)
        try:
            for due in found:
                if await self._run_query(self._without_expired_windows(due, now_ns)):
                    finished.append(ContinuousQueryRun(due.database, due.name, due.run.last_run_ns))
                if len(finished) >= _MAX_RECORDED_RUNS or clock.monotonic_s() > recorded_s + _RECORD_INTERVAL_S:
                    await self._record(finished)
                    recorded_s = clock.monotonic_s()
        finally:
            if finished:
                await self._record(finished)
        existing = {(database, query.name) for database, query in self._queries()}
        self._failures = {key: failure for key, failure in self._failures.items() if key in existing}
        deadline_s = clock.monotonic_s() + self._interval_s
        while clock.monotonic_s() < deadline_s and (correction := self._corrections.next()) is not None:
            await self._correct(correction)
            await asyncio.sleep(0)  # A step without points may never yield to the event loop.

    async def _correct(self, correction: Correction) -> None:
        """Run the next step of a correction, or finish the correction if no step remains."""
        (database, name), work, clock = correction.query, correction.work, self._node.clock
        try:
            step = work.next_step(self._node.metadata.state, self.agreed_now_ns())
        except NotFound:
            step = None  # A retention policy was dropped, which the scheduled runs report.
        if step is None:
            self._corrections.finish(correction)
            for reason in correction.runner.warnings():
                log.warning("continuous query partly corrected", database=database, name=name, reason=reason)
            for start_ns, end_ns in work.skipped:
                log.warning(
                    "continuous query not corrected: data has expired or has been downsampled",
                    database=database,
                    name=name,
                    start=time_text(start_ns),
                    end=time_text(end_ns),
                )
            return
        run = Run(step.start_ns, step.end_ns, 0)
        due = DueQuery(database, name, work.definition.text, work.definition.statement, run, False)
        started_s = clock.monotonic_s()
        try:
            written = await self._select_into(due, partial(correction.runner.run, step))
        except DSDBError as error:
            await self._note_failed_correction(correction, step, due, error)
        except Exception:  # a failed query must not stop the daemon or the other queries
            log.exception("internal error in a continuous query", **_log_fields(due))
            self._corrections.finish(correction)
        else:
            work.complete(step, written)
            correction.failures = 0
            correction.took_s += clock.monotonic_s() - started_s
            self.counters["corrections"] += 1
            if self._node.config.continuous_queries.log_enabled:
                log.info("continuous query corrected", **_log_fields(due), written=written)

    async def _note_failed_correction(
        self, correction: Correction, step: Step, due: DueQuery, error: DSDBError
    ) -> None:
        """Retry a step of a correction with fewer windows or after a delay, or leave it to a backfill."""
        if correction.work.recover(step, error):
            return
        # A removal can need every node, and must not hold up the query's other corrections for long.
        is_stuck = isinstance(error, RemovalFailed) and correction.failures >= _MAX_REMOVAL_RETRIES
        again = error.http_status >= 500 and not is_stuck
        self.counters["queryFail"] += 1
        log.warning("continuous query failed", **_log_fields(due), reason=error.message, again=again)
        correction.failures += 1
        correction.not_before_s = self._node.clock.monotonic_s() + _BACKOFF.pause_s(correction.failures)
        if not again:
            await asyncio.to_thread(self._missed.add, correction.query, step.windows[0][0], step.windows[-1][1])
            correction.work.abandon(step)

    def _without_expired_windows(self, due: DueQuery, now_ns: int) -> DueQuery:
        """Shorten a run, so that RESAMPLE does not recompute windows whose data has partly expired."""
        state = self._node.metadata.state
        definition = definitions(state).get((due.database, due.name))
        if definition is None:
            return due
        last_run_ns = state.databases[due.database].continuous_queries[due.name].last_run_ns
        # A new query may replace a dropped query, which has computed the finished windows.
        computed_ns = definition.schedule.window_start(now_ns if last_run_ns is None else min(last_run_ns, now_ns))
        if computed_ns <= due.run.start_ns:
            return due
        try:
            unsafe = intersect([(due.run.start_ns, computed_ns)], unsafe_windows(definition, state, now_ns))
        except NotFound:
            return due  # The run reports the error.
        return due._replace(run=due.run._replace(start_ns=unsafe[-1][1])) if unsafe else due

    def _without_clock_jumps(self, found: list[DueQuery], now_ns: int) -> list[DueQuery]:
        """Skip continuous queries whose last run is far from now, until the clock has been stable for ten minutes."""
        stands = self._stable_clock.look(now_ns, elapsed_s()) >= CLOCK_SETTLE_S
        left = [due for due in found if stands or not due.is_far_from_last_run]
        waits = len(left) < len(found)
        if waits and not self._waits:
            log.warning(
                "continuous queries paused for ten minutes: the clock is far from their last runs",
                now=time_text(now_ns),
                queries=len(found) - len(left),
            )
        self._waits = waits
        return left

    async def _record(self, finished: list[ContinuousQueryRun]) -> None:
        if finished:
            runs = tuple(finished)
            finished.clear()
            await self.propose(RecordContinuousQueryRuns(runs))

    def _queries(self) -> Iterator[tuple[str, ContinuousQuery]]:
        for database in self._node.metadata.state.databases.values():
            for query in database.continuous_queries.values():
                yield database.name, query

    def _due(self, now_ns: int) -> Iterator[DueQuery]:
        """Yield the continuous queries that are due, except those that are backing off after a failure."""
        now_s = self._node.clock.monotonic_s()
        for database, query in self._queries():
            statement = _statement(query.query)
            failure = self._failures.get((database, query.name))
            if statement is None or (failure is not None and now_s < failure.not_before_s):
                continue
            schedule = schedule_of(statement, now_ns)
            run = None if schedule is None else due_run(schedule, query.last_run_ns, now_ns)
            if schedule is not None and run is not None:
                odd = is_far_from_last_run(schedule, query.last_run_ns, now_ns)
                yield DueQuery(database, query.name, query.query, statement, run, odd)

    async def _run_query(self, due: DueQuery) -> bool:
        """Run a continuous query once, and return False if the same time range must be retried."""
        if due.run.start_ns >= due.run.end_ns:
            return True
        key, clock = (due.database, due.name), self._node.clock
        begun_s = clock.monotonic_s()
        try:
            written = await self._select_into(due)
        except DSDBError as error:
            return self._note_failure(due, error.message, again=error.http_status >= 500)
        except Exception as error:  # a failed query must not stop the daemon or the other queries
            log.exception("internal error in a continuous query", **_log_fields(due))
            return self._note_failure(due, type(error).__name__, again=False)
        took_s = clock.monotonic_s() - begun_s
        self._failures.pop(key, None)
        self.counters["queryOk"] += 1
        if self._node.config.continuous_queries.log_enabled:
            log.info("continuous query executed", **_log_fields(due), written=written, duration_s=round(took_s, 6))
        if self._node.config.continuous_queries.query_stats_enabled:
            await self._write_stats(due, written, took_s)
        return True

    def _note_failure(self, due: DueQuery, reason: str, *, again: bool) -> bool:
        """Count and log a failed continuous query run, and return True if the query should proceed to its next run."""
        key = (due.database, due.name)
        self.counters["queryFail"] += 1
        log.warning("continuous query failed", **_log_fields(due), reason=reason, again=again)
        if again:
            times = self._failures.get(key, _Failures(0, 0.0)).times + 1
            self._failures[key] = _Failures(times, self._node.clock.monotonic_s() + _BACKOFF.pause_s(times))
        else:
            self._failures.pop(key, None)
        return not again

    async def _select_into(self, due: DueQuery, step: Callable[[Cancellation], Awaitable[int]] | None = None) -> int:
        """Execute a scheduled run or a correction step, and return the number of points written. Raises DSDBError."""
        node, queries = self._node, self._running
        cancelled = Cancellation(ReadOptions(level=None, stores_result=True))
        now_ns = node.clock.now_ns()
        select = select_for_range(due.statement.source, due.run.start_ns, due.run.end_ns, now_ns)
        check_calendar_support(node.metadata.state, select)
        check_no_schema_change(node.metadata.state, select)
        running = queries.begin(
            lambda: due.text,
            due.database,
            node.clock.monotonic_s(),
            cancelled.cancel,
            databases=lambda: referenced_databases([due.statement], due.database),
        )
        timeout_s = node.config.cluster.query_timeout_s
        timer = asyncio.get_running_loop().call_later(timeout_s, queries.time_out, running) if timeout_s else None
        job = node.scheduler.begin(running.tenant)
        try:
            with self._query_stats.begin("influxql", due.text, due.database, None):
                if step is not None:
                    return await step(cancelled)
                written = await self._into.run(select, database=due.database, now_ns=now_ns, cancelled=cancelled)
        except StaleRead as error:
            log.warning("continuous query result may be out of date", **_log_fields(due), reason=error.message)
            raise
        finally:
            if timer is not None:
                timer.cancel()
            node.scheduler.end(job)
            queries.end(running, node.clock.monotonic_s(), node.clock.now_ns())
        check_no_schema_change(node.metadata.state, select)  # It may have started during the run.
        if reason := cancelled.options.downsampled:
            log.warning("continuous query result is approximate", **_log_fields(due), reason=reason)
        return written

    async def _write_stats(self, due: DueQuery, written: int, took_s: float) -> None:
        """Write a point with the statistics of a continuous query run.

        An error is logged and does not fail the query.
        """
        values = {
            "durationNs": round(took_s * 1e9),
            "pointsWrittenOK": written,
            "startTime": due.run.start_ns,
            "endTime": due.run.end_ns,
        }
        figures = StatisticsRow("cq_query", {"cq": due.name, "db": due.database}, values)
        try:
            await self._monitor.store([figures], self._node.clock.now_ns())
        except DSDBError as error:
            log.warning("statistics of a continuous query not written", database=due.database, reason=error.message)


@lru_cache(maxsize=1024)
def _statement(text: str) -> ast.CreateContinuousQuery | None:
    """Parse a stored continuous query. Logs a warning and returns None if this version cannot run it."""
    try:
        found = parse_query(text)
        schedule_of(found, 0)
    except RequestError as error:
        log.warning("stored continuous query is invalid", query=text, reason=error.message)
        return None
    return found


def _log_fields(due: DueQuery) -> dict[str, object]:
    """Return the log fields that identify a continuous query run."""
    start, end = time_text(due.run.start_ns), time_text(due.run.end_ns)
    return {"database": due.database, "name": due.name, "start": start, "end": end}
