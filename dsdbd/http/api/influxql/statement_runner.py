"""Executes the statements of a request in order, and yields their results as events."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TYPE_CHECKING, Any

from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.statements import Series, StatementContext, execute, needs_post
from dsdbd.errors import DSDBError, NotFound
from dsdbd.http.api.influxql.result_events import NOT_EXECUTED, Chunking, ResultBegin, ResultEnd, ResultEvent
from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.format.expressions import to_text
from dsdbd.query import QueryCancelled, ResultPart
from dsdbd.text.typed_text import visible_in_json

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator

    from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.coordinator.services import Services
    from dsdbd.http.api.influxql.statement_audit import Audit
    from dsdbd.query_tracking.query_stats import Call

_CHUNKED_BY_ROWS = (
    ast.Select,
    ast_show.ShowSeries,
    ast_show.ShowFieldKeys,
    ast_show.ShowCardinality,
    ast_show.ShowTagValuesCardinality,
)
_CHUNKED_BY_SERIES = (ast_show.ShowTagKeys, ast_show.ShowTagValues)


class StatementRunner:
    """Executes InfluxQL statements for all requests on a node."""

    def __init__(self, services: Services, catch_up: MetadataCatchUp) -> None:
        self._services = services
        self._metadata = services.node.metadata
        self._catch_up = catch_up

    async def run(
        self,
        statements: tuple[ast.Statement, ...],
        context: StatementContext,
        call: Call,
        method: str,
        audit: Audit | None,
        *,
        can_tell_errors: bool = True,
    ) -> AsyncGenerator[ResultEvent, None]:
        """Yield the results of each statement in turn. As in InfluxDB 1.x, statements after an error are skipped.

        In a GET request, a statement that makes changes produces a warning, because it should be sent with POST.
        ``audit`` returns the context in which to execute a statement, given the database. If the request has
        only one statement, or its response format cannot hold errors, a server error is raised instead of yielded.
        """
        failed, options = False, context.cancelled.options
        for number, statement in enumerate(statements):
            if failed:
                yield ResultBegin(number)
                yield ResultEnd(number, NOT_EXECUTED, is_skipped=True)
                continue
            begun, reason = False, None
            stores_result = isinstance(statement, ast.Select) and statement.target is not None
            if number or stores_result:
                options.begin_statement(stores_result=stores_result)
            try:
                context.cancelled.check()
                if audit is None:
                    series = await self.execute(statement, context)
                else:
                    async with audit(statement, context.database):
                        series = await self.execute(statement, context)
                deprecated = needs_post(statement, context) if method == "GET" else None
                warning = options.message()
                messages: tuple[tuple[str, str], ...] = (("warning", warning),) if warning else ()
                if deprecated is not None:
                    messages += (("warning", _deprecation(deprecated)),)
                begun = options.answer_begun = True
                is_stale = bool(options.unverified) or options.omits_stale
                yield ResultBegin(number, messages, _chunking(statement), bool(options.missing), warning, is_stale)
                if isinstance(series, Iterator):
                    yield ResultPart(await _collect(series, self._services.reader, context.cancelled))
                else:
                    try:
                        async for part in series:
                            yield part
                    finally:
                        await series.aclose()
            except DSDBError as error:
                failed, context.cancelled.has_failed = True, not context.cancelled()
                if (len(statements) == 1 or not can_tell_errors) and error.http_status >= 500:
                    # Report the failure as the HTTP status, so that load balancers and clients notice it.
                    raise
                reason = _reason(error, context.cancelled)
            finally:
                call.end_statement(failed=failed or not begun or context.cancelled())
            if not begun:
                yield ResultBegin(number)
            yield ResultEnd(number, reason)

    async def execute(self, statement: ast.Statement, context: StatementContext) -> Series:
        """Execute a statement. If it references an unknown object, refresh the metadata and retry once.

        A metadata change is propagated to the other nodes before the client receives the response.
        """
        before = self._metadata.state
        try:
            series = await execute(statement, context)
        except NotFound:
            if not await self._catch_up.newer():
                raise
            series = await execute(statement, context)
        if not isinstance(statement, ast.Select) and self._metadata.state is not before:
            await propagate_metadata(self._services.node, self._services.detector)
        return series


def _reason(error: DSDBError, cancelled: Cancellation) -> str:
    return str(cancelled.reason) if isinstance(error, QueryCancelled) else visible_in_json(error.message)


def _chunking(statement: ast.Statement) -> Chunking:
    if isinstance(statement, _CHUNKED_BY_ROWS):
        return Chunking.ROWS
    return Chunking.SERIES if isinstance(statement, _CHUNKED_BY_SERIES) else Chunking.WHOLE


def _deprecation(statement: ast.Statement) -> str:
    return f"deprecated use of '{to_text(statement)}' in a read only context, please use a POST request instead"


async def _collect(series: Iterator[Any], reader: SelectExecutor, cancelled: Cancellation) -> list[Any]:
    """Return all series of a SHOW statement, computing them in a worker thread unless they are already in memory."""
    if hasattr(series, "__length_hint__"):
        return list(series)

    def collect() -> list[Any]:
        collected = []
        for one in series:
            cancelled.check()
            collected.append(one)
        return collected

    return await cancelled.guard(reader.work(collect))
