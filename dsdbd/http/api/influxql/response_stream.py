"""Encodes and streams the results of a query, as a single document or as chunks.

An error that occurs before the first block is sent sets the HTTP status. A later error is written into the result of
the statement that failed. CSV and Arrow cannot represent such an error, so the connection is aborted instead.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterable, Iterator, Mapping
from typing import TYPE_CHECKING, Generic, TypeVar

import msgspec
import structlog

from dsdbd.errors import DSDBError, RequestError, ShardUnavailable
from dsdbd.http.api.block_response import BlockResponse, next_block
from dsdbd.http.api.influxql.result_events import NOT_EXECUTED, Chunking, ResultBegin, ResultEnd, ResultEvent
from dsdbd.http.server.request_params import epoch_problem, escapes_formulas
from dsdbd.http.server.responses import ARROW, CSV, JSON, MSGPACK, header_text
from dsdbd.limits import CLIENT_STALL_TIMEOUT_S, MAX_CHUNK_ROWS, SMALL_RESPONSE_CELLS
from dsdbd.query import (
    ArrowDocument,
    Chunker,
    CsvDocument,
    CsvWriter,
    JsonDocument,
    MsgpackDocument,
    QueryCancelled,
    ResultPart,
    StatementResult,
    encode_results_json,
    encode_results_msgpack,
    in_any_order,
)
from dsdbd.query.output.documents import IndentedJsonDocument
from dsdbd.query.tables.series_rows import iterate_series
from dsdbd.text.redaction import redact_error

if TYPE_CHECKING:
    from dsdbd.cluster.load.byte_budget import Hold
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.http.server.client import Client
    from dsdbd.query import SeriesBlock, SeriesRows

log = structlog.get_logger("query")
_Response = TypeVar("_Response")
_DEFAULT_CHUNK_ROWS = 10_000
PARTIAL_HEADER = "X-DSDB-Partial"
"""The header that marks a response as incomplete because some shards could not be read."""
WARNING_HEADER = "X-DSDB-Warning"
"""The header for warnings about request parameters, and about SQL, CSV or Arrow results."""
Document = JsonDocument | CsvDocument | MsgpackDocument | ArrowDocument


DOCUMENTS: Mapping[str, type[Document]] = {
    JSON: JsonDocument,
    CSV: CsvDocument,
    MSGPACK: MsgpackDocument,
    ARROW: ArrowDocument,
}


class StatementCancelled(RequestError):
    """A statement was killed or timed out. This is a client error, because a retry may fail in the same way."""

    code = "query_cancelled"


class WholeChunker:
    """Splits an in-memory statement result for a ``chunked=true`` response: one chunk in total, or one per series."""

    def __init__(self, begin: ResultBegin) -> None:
        self._begin = begin
        self._series: list[SeriesRows | SeriesBlock] = []
        self._has_series = False

    def part(self, part: ResultPart) -> Iterator[StatementResult]:
        """Add the next series of the statement's result, and yield the response chunks that are now complete."""
        if self._begin.chunking is Chunking.WHOLE:
            self._series += part.series
            return
        for rows in iterate_series(part.series):
            self._has_series = True
            yield StatementResult(self._begin.statement_id, (rows,), messages=self._begin.messages)

    def end(self) -> Iterator[StatementResult]:
        """Yield a final response chunk with all collected series, unless each series already had its own chunk."""
        if not self._has_series:
            yield StatementResult(self._begin.statement_id, self._series, messages=self._begin.messages)


def is_chunked(form: Mapping[str, str]) -> bool:
    """Return True if the request has ``chunked=true`` or a positive ``chunk_size``, which implies chunking."""
    return form.get("chunked") == "true" or ("chunk_size" in form and _chunk_rows(form) > 0)


def _chunk_rows(form: Mapping[str, str]) -> int:
    size = form.get("chunk_size", "")
    return int(size) if size.isdigit() else 0


class ResponseStream(Generic[_Response]):
    """The response to one query request."""

    _csv: CsvWriter | None = None
    _escaped = _has_stale_header = False
    _warning = ""

    def __init__(
        self,
        client: Client[_Response],
        form: Mapping[str, str],
        reader: SelectExecutor,
        cancelled: Cancellation,
        statement_count: int,
        *,
        stall_timeout_s: float = CLIENT_STALL_TIMEOUT_S,
        hold: Hold | None = None,
    ) -> None:
        self._form = form
        self._reader = reader
        self._cancelled = cancelled
        self._statement_count = statement_count
        self._hold = hold
        self._content_type = client.content_type
        self._body = BlockResponse(client, self._content_type, stall_timeout_s=stall_timeout_s)
        self._pretty = self._content_type == JSON and form.get("pretty") == "true"
        self._epoch = form.get("epoch") or None
        if self._content_type == CSV:
            self._escaped = escapes_formulas(form)
            self._csv = CsvWriter(self._epoch, escape_formulas=self._escaped)
        if problem := epoch_problem(form):
            self._warning = self._body.headers[WARNING_HEADER] = header_text(f"{problem}: using nanoseconds")

    def _messages(self, begin: ResultBegin) -> tuple[tuple[str, str], ...]:
        """Return a result's messages. The first statement also gets the warning about an invalid request parameter.

        Only JSON responses get the message: hand-written MessagePack decoders cannot be relied on to skip an unexpected
        key.
        """
        if self._warning and self._content_type == JSON and begin.statement_id == 0:
            return (*begin.messages, ("warning", self._warning))
        return begin.messages

    # --- one document

    def _new_document(self) -> Document:
        if self._pretty:
            return IndentedJsonDocument(epoch=self._epoch)
        if self._escaped:
            return CsvDocument(epoch=self._epoch, escape_formulas=True)
        return DOCUMENTS[self._content_type](epoch=self._epoch)

    async def send_document(self, events: AsyncIterator[ResultEvent]) -> _Response:
        """Send all results as one document. Raises DSDBError if the query fails before any data has been sent."""
        document = self._new_document()
        statement_id = mark = 0
        partial = False
        try:
            async for event in events:
                if isinstance(event, ResultBegin):
                    statement_id, partial = event.statement_id, event.partial
                    if partial or event.warning:
                        self._add_headers(event)
                    self._body.hold(document.begin(statement_id, self._messages(event)))
                    document.mark()  # If the statement fails, its rows are removed unless they have been sent.
                    mark = -1 if self._body.is_begun else self._body.held_bytes
                elif isinstance(event, ResultPart):
                    await self._add_part(document.part(event), event.series)
                    if self._hold is not None:
                        self._hold_document(document)
                else:
                    if event.error is not None:
                        self._drop_rows(document, mark, event.error)
                        self._add_error_header(event.error, is_skipped=event.is_skipped)
                    await self._body.add(document.end(event.error, partial=partial))
                    self._end_statement()
        except DSDBError as error:
            if not self._body.is_begun or not document.can_tell_errors:
                raise
            reason = self._late_error(error)
            ends = [document.end(reason)]
            for later in range(statement_id + 1, self._statement_count):
                ends += [document.begin(later), document.end(NOT_EXECUTED)]
            await self._body.add(b"".join(ends))
        for piece in document.pieces():
            await self._body.add(piece)
        return await self._body.finish()

    def _add_headers(self, begin: ResultBegin) -> None:
        """Add the response headers that flag an incomplete query result.

        Raises ShardUnavailable if the result contains stale data and it is too late to warn the client.
        """
        headers = self._body.headers
        if begin.partial:
            headers[PARTIAL_HEADER] = "true"
        if not begin.warning or self._content_type not in (CSV, ARROW):
            return
        earlier = headers.get(WARNING_HEADER, "")
        if self._has_stale_header or begin.warning in earlier:
            return
        if not self._body.is_begun:
            # The header has a size limit, so the warning about a stale result has to be first.
            headers[WARNING_HEADER] = header_text("; ".join(filter(None, (begin.warning, earlier))))
            self._has_stale_header = begin.is_stale
        elif begin.is_stale:
            raise ShardUnavailable(begin.warning)

    def _end_statement(self) -> None:
        """Make later statements wait for slow read repairs if it is too late for a warning header."""
        if self._content_type in (CSV, ARROW) and self._body.is_begun and not self._has_stale_header:
            self._cancelled.options.skips_slow_repair = False

    def _add_error_header(self, error: str, *, is_skipped: bool) -> None:
        """Report a rejected statement in a header, because its CSV result is empty, as in InfluxDB 1.x.

        Raises DSDBError if the headers have already been sent.
        """
        if self._content_type == CSV and not is_skipped:
            if self._body.is_begun:
                raise DSDBError(error)
            headers = self._body.headers
            headers[WARNING_HEADER] = header_text("; ".join(filter(None, (headers.get(WARNING_HEADER), error))))

    def _hold_document(self, document: Document) -> None:
        """Charge a buffered MessagePack response to the memory budget. Raises Overloaded if the budget is exhausted."""
        if isinstance(document, MsgpackDocument) and self._hold is not None:
            self._hold.grow(document.size_bytes - self._hold.size_bytes)

    async def _add_part(self, pieces: Iterator[bytes], series: Iterable[SeriesRows | SeriesBlock]) -> None:
        if _is_small(series):
            await self._body.add(b"".join(pieces))
            return
        while block := await self._reader.work(next_block, pieces):
            # Send the block before checking for cancellation, because the document cannot be closed while encoded
            # output is unsent.
            await self._body.add(block)
            if self._body.is_begun:
                self._cancelled.check()

    def _drop_rows(self, document: Document, mark: int, error: str) -> None:
        """Remove the rows of a failed statement from the response, unless some of them have already been sent."""
        if not self._body.is_begun and mark >= 0:
            self._body.cut(mark)
            document.back()
        elif not document.can_tell_errors:
            raise DSDBError(error)
        else:
            self._log_failure(error)

    def _late_error(self, error: DSDBError) -> str:
        """Log an error that occurred after the HTTP status was sent, and return its message."""
        reason = str(self._cancelled.reason) if isinstance(error, QueryCancelled) else error.message
        self._log_failure(reason)
        return reason

    def _log_failure(self, message: str) -> None:
        error = redact_error(message, self._form.get("params", ""))
        log.warning("query failed while its answer was being sent", error=error)

    # --- chunks

    async def send_chunks(self, events: AsyncIterator[ResultEvent]) -> _Response:
        """Send the results in chunks, each of which is a document that contains rows from one series.

        Raises the same errors as ``send_document``. An Arrow stream already consists of record batches, so it is not
        split further.
        """
        if self._content_type == ARROW:
            return await self.send_document(events)
        rows = min(_chunk_rows(self._form) or _DEFAULT_CHUNK_ROWS, MAX_CHUNK_ROWS)
        chunker: Chunker | WholeChunker = WholeChunker(ResultBegin(0))
        statement_id = 0
        try:
            async for event in events:
                match event:
                    case ResultBegin(statement_id, _, Chunking.ROWS):
                        self._add_headers(event)
                        chunker = Chunker(statement_id, self._messages(event), rows)
                    case ResultBegin(statement_id):
                        self._add_headers(event)
                        chunker = WholeChunker(msgspec.structs.replace(event, messages=self._messages(event)))
                    case ResultPart():
                        await self._add_chunks(chunker.part(event), event.series)
                    case ResultEnd(error=None):
                        await self._add_chunks(chunker.end(), ())
                        self._end_statement()
                    case ResultEnd(error=str(error)):
                        self._add_error_header(error, is_skipped=event.is_skipped)
                        await self._add_chunk(StatementResult(statement_id, error=error))
        except DSDBError as error:
            if not self._body.is_begun:
                raise
            reason = self._late_error(error)
            if self._content_type == CSV:
                raise
            # The earlier chunks are complete documents, so the error is sent as a final chunk.
            await self._add_chunk(StatementResult(statement_id, error=reason))
        return await self._body.finish()

    async def _add_chunks(self, chunks: Iterator[StatementResult], series: Iterable[SeriesRows | SeriesBlock]) -> None:
        is_small = _is_small(series)
        while True:
            chunk = next(chunks, None) if is_small else await self._reader.work(next, chunks, None)
            if chunk is None:
                return
            if self._body.is_begun:
                self._cancelled.check()
            await self._add_chunk(chunk)

    async def _add_chunk(self, chunk: StatementResult) -> None:
        pieces = self._encode(chunk)
        if _is_small(chunk.series):
            await self._body.write(b"".join(pieces))
            return
        while block := await self._reader.work(next_block, pieces):
            await self._body.write(block)

    def _encode(self, chunk: StatementResult) -> Iterator[bytes]:
        if self._csv is not None:
            return self._csv.series(chunk.statement_id, chunk.series)
        if self._content_type == MSGPACK:
            return encode_results_msgpack([chunk], epoch=self._epoch)
        return encode_results_json([chunk], pretty=self._pretty, epoch=self._epoch)


def _is_small(series: Iterable[SeriesRows | SeriesBlock]) -> bool:
    """Return True if encoding the rows on the event loop is faster than handing them to a thread."""
    cells = 0
    for one in in_any_order(series):
        cells += len(one) * len(one.columns)
    return cells <= SMALL_RESPONSE_CELLS
