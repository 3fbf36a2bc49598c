"""Writes the points of a source to the cluster, with rate limiting, row counts and checkpoints."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Generator
from concurrent.futures import Future, ThreadPoolExecutor
from dataclasses import dataclass, replace

from dsdb_cli.errors import ConnectionFailed, RequestRejected, ShellError
from dsdb_cli.importing.access.definitions import AccessDefinitions
from dsdb_cli.importing.database_options import ALTER_DATABASE, copy_options, options_left_on
from dsdb_cli.importing.definitions import check_default_policy, define, run
from dsdb_cli.importing.metrics.batches import MetricPoints
from dsdb_cli.importing.metrics.writer import write_metrics
from dsdb_cli.importing.pace import RateLimiter
from dsdb_cli.importing.reconciling.ledger import Ledger
from dsdb_cli.importing.report import Report
from dsdb_cli.importing.saved_position import Progress, SavedPosition
from dsdb_cli.importing.schema import LostPasswords
from dsdb_cli.importing.source import Checkpoint, Definition, InputProblem, Note, Points, Skipped, Source, Windowed
from dsdb_cli.importing.writes import WriteResult, error_text, with_remedy, write_lines
from dsdb_cli.server.client import Client
from dsdb_cli.server.pool import ClientPool
from dsdb_cli.server.retry import retry_wait_s
from dsdb_cli.shell.command_parser import quote_identifier

WRITES_IN_FLIGHT = 4
_RETRY_REPORT_INTERVAL_S = 30.0


@dataclass(frozen=True, slots=True)
class CopyOptions:
    """The write settings of an import. A ``points_per_second`` of 0 means no rate limit."""

    consistency: str = "any"
    points_per_second: int = 0


@dataclass(frozen=True, slots=True)
class _Write:
    """A write in flight. ``malformed`` is the number of its lines that are not valid line protocol."""

    points: Points
    malformed: int
    future: Future[WriteResult]


class Copier:
    """Writes the points of one import source to the cluster.

    If a ``ledger`` is given, every sent point is recorded in it, so that the import can be verified afterwards.
    """

    def __init__(
        self, client: Client, options: CopyOptions, saved: SavedPosition, report: Report, ledger: Ledger | None
    ) -> None:
        self._client = client
        self._access = AccessDefinitions(client)
        self._clients = ClientPool(client)
        self._options = options
        self._saved = saved
        self._report = report
        self._ledger = ledger
        self._pending: deque[_Write] = deque()
        self._databases: set[str] = set()
        self._pace = RateLimiter(options.points_per_second)
        self._share_at_start = -1.0
        self._next_retry_report_s = 0.0
        self.progress = Progress()
        self._checkpoint = Progress()
        """The progress from which an interrupted import resumes.

        Its counts exclude the rows that the source will read a second time after resuming.
        """
        self.unconfirmed = 0
        """The number of rows in failed write requests, which may or may not be stored."""

    def copy(self, source: Source, start: Progress) -> None:
        """Write the source's points to the cluster, resuming at ``start`` and reconnecting after connection failures.

        If an error stops the import, the resume position is saved and ``progress`` counts every acknowledged row.
        """
        self._checkpoint = start
        tries = 0
        while True:
            self.progress, self.unconfirmed = replace(self._checkpoint), 0
            if self._ledger and isinstance(source, Windowed):
                self._ledger.clear()
            start_position = self.progress.position
            try:
                self._copy_from(source, start_position)
                break
            except ConnectionFailed as error:
                tries = 1 if self.progress.position != start_position else tries + 1
                wait_s = retry_wait_s(tries, None)
                if wait_s is None:
                    raise
                self._report_retry(error)
            time.sleep(wait_s)
        self._saved.clear()

    def _copy_from(self, source: Source, position: str) -> None:
        pool = ThreadPoolExecutor(WRITES_IN_FLIGHT, thread_name_prefix="dsdb-import")
        items = source.read(position)
        try:
            for item in items:
                if isinstance(item, Points):
                    for batch in self._pace.pieces(item):
                        self._submit(pool, batch)
                else:
                    self._wait_for(0)
                    self._handle_item(item)
            self._wait_for(0)
        except BaseException:
            pool.shutdown(cancel_futures=True)
            self._count_finished_writes()
            raise
        finally:
            if isinstance(items, Generator):
                items.close()  # Stop any read-ahead threads of the source.
            pool.shutdown()
            self._clients.close()

    def _count_finished_writes(self) -> None:
        """Add the results of the in-flight writes to the import's row counts.

        The saved resume position does not advance past the first failed write.
        """
        while self._pending and _succeeded(self._pending[0].future):
            self._wait_for(len(self._pending) - 1)
        if self._checkpoint.position:
            self._saved.save(self._checkpoint, at_once=True)
        for write in self._pending:
            if _succeeded(write.future):
                self._count(write)
            elif not write.future.cancelled():
                self.unconfirmed += write.points.count
        self._pending.clear()

    def _handle_item(self, item: Definition | Note | InputProblem | Skipped | Checkpoint) -> None:
        if isinstance(item, Note):
            if note := self._access.without_imported_users(item) if isinstance(item, LostPasswords) else item:
                self._report.say(note.text)
        elif isinstance(item, Checkpoint):
            assert self._ledger is not None
            if stale := self._ledger.verify(self._client, self._checkpoint, self.progress):
                self._report.say(f"warning: {stale}.")
            self.progress.position = item.position
            self._checkpoint = replace(self.progress)
            self._saved.save(self._checkpoint, at_once=True)
        elif isinstance(item, Skipped):
            self.progress.skip(item.reason, item.rows)
        elif isinstance(item, InputProblem):
            self.progress.reject(item.rows)
            self._report.print_error(item.place, item.cause, item.text, max(1, item.rows))
        elif item.fallback:
            for following in self._access.define(item):
                self._handle_item(following)
        else:
            if item.names_default:
                self._access.before_creating_a_database()
            result = (copy_options if ALTER_DATABASE.match(item.statement) else define)(self._client, item.statement)
            warning = check_default_policy(self._client, item.statement) if item.names_default else None
            left_on = options_left_on(self._client, *item.source_options) if item.source_options else ()
            for remark in (result, warning, *left_on):
                if remark is not None:
                    self._handle_item(remark)

    def _submit(self, pool: ThreadPoolExecutor, points: Points) -> None:
        valid = self._ledger.add(points) if self._ledger else points.count
        points = replace(points, parsed=None)
        self._wait_for(0 if points.ordered else WRITES_IN_FLIGHT - 1)
        if points.database not in self._databases:
            self._wait_for(0)
            run(self._client, f"CREATE DATABASE {quote_identifier(points.database)}")
            self._databases.add(points.database)
        self._pending.append(_Write(points, points.count - valid, pool.submit(self._write, points)))

    def _write(self, points: Points) -> WriteResult:
        with self._clients.client() as client:
            try:
                if isinstance(points, MetricPoints):
                    return write_metrics(client, points, self._options.consistency, self._report_retry)
                return write_lines(client, points, self._options.consistency, self._report_retry)
            except RequestRejected as rejection:
                raise with_remedy(rejection, points) from rejection

    def _report_retry(self, error: ShellError) -> None:
        """Report why writes are being retried, at most twice a minute."""
        if time.monotonic() >= self._next_retry_report_s:
            self._next_retry_report_s = time.monotonic() + _RETRY_REPORT_INTERVAL_S
            cause = error_text(error) if isinstance(error, RequestRejected) else error.message.partition("\n")[0]
            self._report.say(f"{cause.rstrip('.')}. Retrying; press Ctrl-C to stop, and run the same command later.")

    def _wait_for(self, left: int) -> None:
        """Wait until at most ``left`` writes are in flight, and count the completed writes, oldest first."""
        while len(self._pending) > left or (self._pending and _succeeded(self._pending[0].future)):
            self._pending[0].future.result()
            write = self._pending.popleft()
            self._count(write)
            points = write.points
            if points.position:
                self.progress.position = points.position
                self._checkpoint = replace(self.progress, accepted=self.progress.accepted - points.read_again)
                self._saved.save(self._checkpoint)
            if self._share_at_start < 0 and points.count:
                self._share_at_start = points.read
            self._report.progress(self.progress.accepted, points.read, self._share_at_start)

    def _count(self, write: _Write) -> None:
        written = write.future.result()
        self.progress.accepted += written.stored
        self.progress.rejected += written.refused
        self.progress.rejected_points += max(0, written.refused - write.malformed)
        for line in written.lines:
            self._report.print_error(line.place, line.cause, line.text.decode("utf-8", errors="replace"))
        if written.refused > len(written.lines):
            self._report.print_error("rejected", written.lines[-1].cause, count=written.refused - len(written.lines))


def _succeeded(future: Future[WriteResult]) -> bool:
    return future.done() and not future.cancelled() and future.exception() is None
