"""The daemon's side of the message exchange with a SQL worker during one statement."""

from __future__ import annotations

import time
from typing import TYPE_CHECKING, Any

import structlog

from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_SQL_OPEN_SCANS
from dsdbd.query import decode_plan, encode_partial
from dsdbd.sql import protocol
from dsdbd.sql.interface import SqlError

if TYPE_CHECKING:
    from collections.abc import Generator

    from dsdbd.query import SelectPlan
    from dsdbd.sql.execution.lookup import TableLookup
    from dsdbd.sql.execution.reads import Reads
    from dsdbd.sql.execution.worker_process import WorkerProcess

log = structlog.get_logger("sql")
_MAX_FAST_SCANS = 4
_SMALL_CHUNK_BYTES = 256 << 10
_INTERNAL_ERROR = "internal error; see the daemon log for details"


class Conversation:
    """Serves a SQL worker's requests until the result arrives. Methods block, so call them from a thread."""

    def __init__(self, worker: WorkerProcess, lookup: TableLookup, reads: Reads) -> None:
        self._worker = worker
        self._lookup = lookup
        self.reads = reads
        self._scans: dict[int, Generator[protocol.Frame, None, None]] = {}
        self._failure = DSDBError(_INTERNAL_ERROR)
        self.startup_s = 0.0
        """How long the statement has waited for its worker process to start."""
        self.is_complete = False
        """Whether the statement has finished and the worker is ready for the next statement."""

    def start(self, command: protocol.Command) -> protocol.Frame:
        """Send a statement to the worker process and return the first part of its result. Raises DSDBError."""
        began_s = time.monotonic()
        self._worker.wait_until_ready()
        self.startup_s = time.monotonic() - began_s
        self._worker.send(command)
        return self.next_result()

    def next_result(self) -> protocol.Frame:
        """Return the worker's next result message (``Rows`` or ``Described``) with its payload. Raises DSDBError."""
        while True:
            message, payload = self._worker.receive()
            if isinstance(message, protocol.Rows | protocol.Described):
                self.is_complete = isinstance(message, protocol.Described) or message.is_last
                return message, payload
            if isinstance(message, protocol.Failed):
                self.is_complete = not message.is_fatal
                raise self._error(message)
            try:
                response = self._respond(message)
            except DSDBError as error:
                self._failure, response = error, (protocol.RequestFailed(), b"")
            except Exception as error:
                log.exception("internal error in a statement")
                raise DSDBError(_INTERNAL_ERROR) from error
            self._worker.send(*response)

    def cancel(self) -> None:
        """Interrupt any read that a thread is blocked on. Must be called on the event loop."""
        self.reads.cancel()

    def close(self) -> None:
        """Stop the scans that the statement has not read to the end."""
        while self._scans:
            self._scans.popitem()[1].close()

    def _respond(self, request: protocol.Message) -> protocol.Frame:
        match request:
            case protocol.FindTables(paths, use):
                return protocol.Tables([self._lookup.find(path, use) for path in paths]), b""
            case protocol.ListCatalog(with_tables):
                return self._lookup.catalog(with_tables=with_tables), b""
            case protocol.OpenScan(scan, plan):
                return self._next_chunk(scan, self._open_scan(decode_plan(plan)))
            case protocol.ContinueScan(scan):
                return self._next_chunk(scan, self._scans.pop(scan))
            case protocol.ReadAggregates(plan):
                partial = self.reads.wait(self.reads.aggregate(decode_plan(plan)))
                return protocol.Aggregates(partial is not None), b"" if partial is None else encode_partial(partial)
            case protocol.ExplainScan(plan):
                return protocol.Explained(self.reads.explain(decode_plan(plan))), b""
        raise ValueError(f"unexpected {type(request).__name__} message from an SQL worker")

    def _open_scan(self, plan: SelectPlan) -> Generator[protocol.Frame, None, None]:
        """Start a scan.

        Many scans can be open at once, because DuckDB interleaves the branches of UNION ALL and abandons a scan when it
        reaches a LIMIT.
        """
        if len(self._scans) < _MAX_FAST_SCANS:
            return _chunks(self.reads.read(plan), protocol.CHUNK_BYTES)
        if len(self._scans) < MAX_SQL_OPEN_SCANS:
            return _chunks(self.reads.read_in_small_slices(plan), _SMALL_CHUNK_BYTES)
        raise SqlError(
            f"the statement exceeds the limit of {MAX_SQL_OPEN_SCANS} unfinished scans; split it", "Too Large"
        )

    def _next_chunk(self, scan: int, chunks: Generator[protocol.Frame, None, None]) -> protocol.Frame:
        frame = next(chunks)
        if frame[0] != protocol.Rows(is_last=True):
            self._scans[scan] = chunks
        return frame

    def _error(self, failed: protocol.Failed) -> DSDBError:
        if failed.is_from_request:
            return self._failure
        if failed.traceback:
            log.error("internal error in a statement", exception=failed.traceback)
            return DSDBError(_INTERNAL_ERROR)
        return SqlError(failed.message, failed.kind, failed.position)


def _chunks(batches: Generator[Any, None, None], max_bytes: int) -> Generator[protocol.Frame, None, None]:
    """Group the batches of a scan into messages of about ``max_bytes``."""
    chunk: list[Any] = []
    size_bytes = 0
    try:
        for batch in batches:
            for part in protocol.split_batch(batch):
                part_bytes = part.nbytes
                if chunk and (size_bytes + part_bytes > max_bytes or part.schema != chunk[0].schema):
                    yield protocol.Rows(is_last=False), _drain(chunk)
                    size_bytes = 0
                chunk.append(part)
                size_bytes += part_bytes
    finally:
        batches.close()
    yield protocol.Rows(is_last=True), _drain(chunk) if chunk else b""


def _drain(chunk: list[Any]) -> Any:
    """Encode a list of record batches and empty the list, so that a paused scan does not keep them in memory."""
    payload = protocol.encode_rows(chunk[0].schema, chunk)
    chunk.clear()
    return payload
