"""Group commit: records that wait together are appended to the log with one fdatasync."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future

import msgspec

from dsdbd.errors import DiskFull, OutcomeUnknown, ShardUnavailable
from dsdbd.model.columns import Batch, Int64s
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.wal.format import Record
from dsdbd.storage.wal.log import SPACE_CHECK_S, LogWriter


class PendingRecord(msgspec.Struct):
    """A record on its way into the log.

    ``batch``: the points of a WRITE record; ``fields``: their numbers, where they are known. ``deleted_from``: the
    measurements of a DELETE record. ``done``: its result.
    """

    record: Record
    batch: Batch | None = None
    fields: Int64s | None = None
    deleted_from: frozenset[str] = frozenset()
    done: Future[None] = msgspec.field(default_factory=Future)


class GroupCommit:
    """Appends records to the log and applies them; ``run`` is a thread of the store, any thread may call the rest.

    ``accept`` gets a group of records before it is logged and returns those to log; it sets the result of the others.
    ``apply`` makes a logged record visible, given the number of its log file and the offset behind it. Then the callers
    get their results, and ``after_group`` is called. ``on_roll`` is called when a log file that ``roll_log`` wanted was
    begun, or with the error.

    After a failed fsync the content of the disk is unknown: ``report`` gets a sentence about it, ``on_failure`` the
    error, and no record is taken any more.

    ``queue_bytes``: size of the records that wait. ``groups``: number of groups appended. ``disk_full``: number of
    groups that did not fit on the disk. ``committing``: held from ``accept`` until the group is applied.
    """

    def __init__(
        self,
        log: LogWriter,
        settings: StoreSettings,
        *,
        accept: Callable[[Sequence[PendingRecord]], list[PendingRecord]],
        apply: Callable[[PendingRecord, int, int], None],
        after_group: Callable[[], None],
        on_roll: Callable[[Exception | None], None],
        report: Callable[[str], None],
        on_failure: Callable[[BaseException], None],
    ) -> None:
        self.queue_bytes = 0
        self.committing = threading.Lock()
        self.groups = 0
        self.disk_full = 0
        self._log = log
        self._settings = settings
        self._accept = accept
        self._apply = apply
        self._after_group = after_group
        self._on_roll = on_roll
        self._report = report
        self._on_failure = on_failure
        self._queue: deque[PendingRecord] = deque()
        self._work = threading.Condition(threading.Lock())
        self._failure: BaseException | None = None
        self._is_open = False
        self._roll_wanted = False

    def submit(self, pending: PendingRecord, head_bytes: int = 0) -> bool:
        """Queue a record. False, and nothing is queued, when it is a write and too many bytes wait already.

        ``head_bytes``: memory of rows that are not in segments; they count with the queue. Raises ShardUnavailable
        after a failure of the log, before ``open`` and after
        ``close``.
        """
        size = len(pending.record.payload)
        with self._work:
            if self._failure is not None or not self._is_open:
                reason = f"its log failed: {self._failure}" if self._failure is not None else "it is not open"
                raise ShardUnavailable(f"storage does not take writes: {reason}")
            if pending.batch is not None:
                too_many = self._queue and self.queue_bytes + size > self._settings.queue_max_bytes
                if too_many or (head_bytes and head_bytes + self.queue_bytes > self._settings.head_hard_bytes):
                    return False
            self._queue.append(pending)
            self.queue_bytes += size
            self._work.notify()
        return True

    def roll_log(self) -> None:
        """Have a new log file begun, because all rows of the others are in segments."""
        with self._work:
            self._roll_wanted = True
            self._work.notify_all()

    def open(self) -> None:
        """Take records from now on."""
        self._is_open = True

    def close(self) -> None:
        """Take no more records, and end ``run`` when the queue is empty."""
        with self._work:
            self._is_open = False
            self._work.notify_all()

    @property
    def failed(self) -> bool:
        """Whether the log failed."""
        return self._failure is not None

    def run(self) -> None:
        """Append groups until ``close``."""
        group: list[PendingRecord] | None = []
        try:
            while (group := self._next_group()) is not None:
                if self._roll_wanted:
                    self._roll()
                if group:
                    with self.committing:
                        self._commit(group)
                else:
                    self._log.check_space()
        except BaseException as error:
            # Whatever it is: no caller may wait for ever on a dead thread.
            self._fail(error, group or [])

    def _roll(self) -> None:
        self._roll_wanted = False
        try:
            self._log.roll()
        except (OSError, DiskFull) as error:
            self._on_roll(error)
        else:
            self._on_roll(None)

    def _next_group(self) -> list[PendingRecord] | None:
        """Records that share the next fdatasync, none after a look at a full disk; None when the store is closing."""
        with self._work:
            if not self._queue and self._is_open and not self._roll_wanted:
                self._work.wait(SPACE_CHECK_S if self._log.full else None)
            if not self._queue and not self._is_open:
                return None
            group: list[PendingRecord] = []
            size = 0
            while self._queue and size < self._settings.group_max_bytes:
                group.append(self._queue.popleft())
                size += len(group[-1].record.payload)
            self.queue_bytes -= size
        return [pending for pending in group if pending.done.set_running_or_notify_cancel()]

    def _commit(self, group: Sequence[PendingRecord]) -> None:
        """Log a group, make it visible, answer its callers; in this order."""
        accepted = self._accept(group)
        if not accepted:
            return
        try:
            sequence = self._log.append([pending.record for pending in accepted])
        except DiskFull as error:
            self.disk_full += 1
            for pending in accepted:
                pending.done.set_exception(error)
            return
        except OSError as error:
            self._fail(error, accepted)
            return
        for pending, end in zip(accepted, self._log.ends, strict=True):
            self._apply(pending, sequence, end)
        self.groups += 1
        for pending in accepted:
            pending.done.set_result(None)
        self._after_group()

    def _fail(self, error: BaseException, group: Sequence[PendingRecord]) -> None:
        with self._work:
            self._failure = error
            waiting = [*group, *self._queue]
            self._queue.clear()
            self.queue_bytes = 0
        self._report(f"write-ahead log in {self._log.directory} failed: {error}; the node must be restarted")
        for pending in waiting:
            if not pending.done.done():
                pending.done.set_exception(OutcomeUnknown(f"write-ahead log failed: {error}; the points may be stored"))
        self._on_failure(error)
