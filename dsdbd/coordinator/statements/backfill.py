"""BACKFILL CONTINUOUS QUERY: runs a stored continuous query over past windows, in steps of bounded size."""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

from msgspec.structs import replace

from dsdbd.coordinator.continuous.definition import Definition, definitions, policy_key
from dsdbd.coordinator.continuous.recomputation import Recomputation, Step, next_step_windows, unsafe_windows
from dsdbd.coordinator.continuous.time_ranges import intersect, subtract, union
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.rewrite_guard import scope_of
from dsdbd.coordinator.statements.calendar_support import check_calendar_support
from dsdbd.coordinator.statements.recomputing.steps import StepRunner
from dsdbd.errors import DSDBError, Forbidden, NotFound, RequestError
from dsdbd.influxql.privileges import required_privileges
from dsdbd.influxql.where import time_value
from dsdbd.limits import MAX_CONTINUOUS_QUERY_WINDOWS
from dsdbd.meta.commands import RecordBackfill
from dsdbd.meta.state import Privilege, lookups
from dsdbd.text.counts import quantity
from dsdbd.text.times import time_text

if TYPE_CHECKING:
    from dsdbd.coordinator.continuous.time_ranges import Range
    from dsdbd.coordinator.statements.context import StatementContext
    from dsdbd.influxql import ast


async def backfill(statement: ast.BackfillContinuousQuery, context: StatementContext) -> int:
    """Compute the finished windows that overlap the statement's time range, and return the number of points written.

    Raises Forbidden, or the errors of ``SelectInto.run``. The results of completed steps remain stored.
    """
    node, cancelled, options = context.node, context.cancelled, context.cancelled.options
    definition = _definition(statement, context)
    start_ns, end_ns = _windows(statement, definition, context.now_ns)
    work = Recomputation(definition, [(start_ns, end_ns)])
    runner = StepRunner(context.services, definition, removes_orphans=statement.removes_orphans)
    await context.services.late_writes.publish_everywhere(context.services.detector.down())
    options.first_index = node.metadata.state.index
    done = RecordBackfill(statement.database, statement.name, start_ns, end_ns, options.first_index)
    options.stores_result, total = True, 0
    while (step := work.next_step(node.metadata.state, node.clock.now_ns())) is not None:
        try:
            written = await _run_step(runner, step, cancelled)
        except DSDBError as error:
            if not cancelled() and work.recover(step, error):
                continue
            if node.metadata.has_leader():
                with contextlib.suppress(DSDBError):
                    await _record(replace(done, end_ns=step.windows[0][0]), context)
            reason = cancelled.reason if cancelled() else error.message
            message = (
                f"{reason}; the backfill stopped after writing {total} points; to continue, repeat it with "
                f"FROM '{time_text(step.windows[0][0])}'"
            )
            error.args = (message,)
            if cancelled():
                cancelled.reason = message  # The client receives this text for a cancelled statement.
            raise
        work.complete(step, written + runner.unreturned)
        total += written
    # The steps omit time ranges without shards, so no read may have noticed a drop.
    for source in definition.sources:
        scope = scope_of(*policy_key(source), [source], (start_ns, end_ns - 1))
        await context.services.reader.cluster.rewrites.wait(scope, cancelled)
    await _record(done, context)
    skipped = await _finish_other_windows(work, runner, context)
    options.warning = "; ".join(filter(None, [options.warning, *runner.warnings(), skipped]))
    return total


async def _finish_other_windows(work: Recomputation, runner: StepRunner, context: StatementContext) -> str:
    """Handle the results in the windows that no step has computed, and return a warning if some were skipped."""
    definition, state, start = work.definition, context.node.metadata.state, work.definition.schedule.window_start
    groups = lookups.policy(state, *policy_key(definition.target)).shard_groups
    stored = [(start(group.start_ns), start(group.end_ns - 1, 1)) for group in groups]
    unsafe = unsafe_windows(definition, state, context.node.clock.now_ns(), needs_raw=False)
    without_source = intersect(work.without_source, stored)
    for start_ns, end_ns in subtract(without_source, unsafe):
        next_ns, count = start_ns, 1
        while next_ns < end_ns:
            windows = [(next_ns, min(start(next_ns, count), end_ns))]
            await _run_step(runner, Step(*windows[0], windows, windows), context.cancelled)
            next_ns, count = windows[0][1], next_step_windows(count, runner.unreturned, MAX_CONTINUOUS_QUERY_WINDOWS)
    skipped = union([*work.skipped, *intersect(without_source, unsafe)])
    kept = await runner.count_results(skipped, context.cancelled)
    if not kept and not work.skipped:
        return ""
    return (
        f"windows between {time_text(skipped[0][0])} and {time_text(skipped[-1][1])} were skipped, because the source "
        "or the target has expired, or the query is not exact on the downsampled source; existing results are "
        f"unchanged ({quantity(kept, 'value')})"
    )


async def _record(done: RecordBackfill, context: StatementContext) -> None:
    """Clear the notice about the windows that were missed before the backfill began."""
    metadata = context.node.metadata
    query = lookups.database(metadata.state, done.database).continuous_queries.get(done.name)
    if query is not None and query.missed and not context.cancelled.options.unverified:
        await metadata.propose(done)


async def _run_step(runner: StepRunner, step: Step, cancelled: Cancellation) -> int:
    cancelled.check()
    # A failed read cancels its query, so each step needs its own cancellation for the backfill to continue.
    step_cancelled = Cancellation(cancelled.options)
    running = asyncio.create_task(runner.run(step, step_cancelled))
    try:
        return await cancelled.guard(asyncio.shield(running))
    finally:
        step_cancelled.cancel()
        await asyncio.gather(running, return_exceptions=True)
        cancelled.options.repaired, cancelled.options.downsampled = {}, ""


def _definition(statement: ast.BackfillContinuousQuery, context: StatementContext) -> Definition:
    """Return the query to backfill, after checking that it can run and that the user could have created it."""
    state, name = context.node.metadata.state, statement.name
    if name not in lookups.database(state, statement.database).continuous_queries:
        raise NotFound(f"continuous query not found: {name}; list the queries with SHOW CONTINUOUS QUERIES")
    definition = definitions(state).get((statement.database, name))
    if definition is None:
        raise RequestError(f"continuous query {name} cannot be backfilled, because it has no valid GROUP BY time")
    if context.user is not None and not all(
        lookups.has_privilege(state, context.user, one.database or statement.database, Privilege[one.privilege.name])
        for one in required_privileges(definition.statement)
    ):
        raise Forbidden(
            f"{context.user} not authorized to backfill continuous query {name}, requires READ on the databases that "
            "it reads and WRITE on the database that it writes"
        )
    if definition.problem:
        raise RequestError(
            f"continuous query {name} cannot be backfilled, because {definition.problem}, so past windows would get "
            "incorrect results"
        )
    check_calendar_support(state, definition.statement.source)
    return definition


def _windows(statement: ast.BackfillContinuousQuery, definition: Definition, now_ns: int) -> Range:
    schedule = definition.schedule
    zone = ZoneInfo(schedule.zone) if schedule.zone else None
    start_ns = time_value(statement.start, now_ns, zone)
    end_ns = now_ns if statement.end is None else time_value(statement.end, now_ns, zone)
    if start_ns >= end_ns:
        raise RequestError("the time range of the backfill is empty: FROM must be before TO, which defaults to now()")
    return schedule.window_start(start_ns), min(schedule.window_start(end_ns - 1, 1), schedule.window_start(now_ns))
