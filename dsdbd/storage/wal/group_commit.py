"""Group commit, which appends all pending records to the WAL with a single fdatasync."""

from __future__ import annotations

import math
import threading
import time
from collections import deque
from collections.abc import Callable, Sequence
from concurrent.futures import Future

import msgspec

from dsdbd.errors import DiskFull, OutcomeUnknown, ShardUnavailable
from dsdbd.model.columns import Batch, Int64s
from dsdbd.storage.settings import StoreSettings
from dsdbd.storage.wal.format import Record
from dsdbd.storage.wal.log import SPACE_CHECK_S, Durability, LogWriter

_EXPENDABLE_SYNC_S = 120.0
"""How long expendable records stay in memory if no other record is written."""


class PendingRecord(msgspec.Struct):
    """A record that is queued for the WAL.

    Attributes:
        batch: The points of a WRITE record.
        fields: The field IDs of the batch, if known.
        deleted_from: The measurements affected by a DELETE record.
        durability: The least that the record needs before it is applied.
        done: Completes when the record has been applied or has failed.
    """

    record: Record
    batch: Batch | None = None
    fields: Int64s | None = None
    deleted_from: frozenset[str] = frozenset()
    durability: Durability = Durability.SYNCED
    done: Future[None] = msgspec.field(default_factory=Future)


class GroupCommit:
    """Appends queued records to the WAL in groups and then applies them.

    ``run`` executes in a dedicated thread, and the other methods are thread-safe. After a failed fsync, the state of
    the disk is unknown, so no more records are accepted.

    Args:
        accept: Validates a group before it is written, fails the rejected records, and returns the rest.
        apply: Makes a written record visible, given its WAL file number and end offset.
        after_group: Called after the futures of a group have been completed.
        on_roll: Called after a rotation requested by ``roll_log``, with the error if it failed.
        report: Called with a message for the operator if the WAL fails.
        on_failure: Called with the error if the WAL fails.

    Attributes:
        queue_bytes: The total size of the queued records.
        groups: The number of groups appended.
        disk_full: The number of groups that failed because the disk was full.
        committing: A lock that is held from ``accept`` until the group has been applied.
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
        self._sync_due_s = math.inf

    def submit(self, pending: PendingRecord, head_bytes: int = 0) -> bool:
        """Queue a record. Return False without queuing it if it is a write and a size limit is exceeded.

        ``head_bytes`` is the size of the unflushed rows, which counts towards the limit together with the queue. Raises
        ShardUnavailable before ``open``, after ``close``, or after a WAL failure.
        """
        size = len(pending.record.payload)
        with self._work:
            if self._failure is not None or not self._is_open:
                reason = f"the WAL failed: {self._failure}" if self._failure is not None else "it is not open"
                raise ShardUnavailable(f"storage cannot accept writes: {reason}")
            if pending.batch is not None:
                too_many = self._queue and self.queue_bytes + size > self._settings.queue_max_bytes
                if too_many or (head_bytes and head_bytes + self.queue_bytes > self._settings.head_hard_bytes):
                    return False
            self._queue.append(pending)
            self.queue_bytes += size
            self._work.notify()
        return True

    def roll_log(self) -> None:
        """Request rotation to a new WAL file, so that the fully flushed older files can be removed."""
        with self._work:
            self._roll_wanted = True
            self._work.notify_all()

    def open(self) -> None:
        """Start accepting records."""
        self._is_open = True

    def close(self) -> None:
        """Stop accepting records, and make ``run`` return once the queue is empty."""
        with self._work:
            self._is_open = False
            self._work.notify_all()

    @property
    def failed(self) -> bool:
        """Whether the WAL has failed and no longer accepts records."""
        return self._failure is not None

    def run(self) -> None:
        """Run the commit loop until ``close`` is called and the queue is empty."""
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
                if self._log.is_synced or time.monotonic() >= self._sync_due_s:
                    self._sync()
            self._sync()
        except BaseException as error:
            # Catch everything, so that no caller waits indefinitely on a dead thread.
            self._fail(error, group or [])

    def _sync(self) -> None:
        self._sync_due_s = math.inf
        try:
            self._log.sync()
        except DiskFull:  # The rows are in memory, and will be flushed when there is space.
            self.disk_full += 1

    def _roll(self) -> None:
        self._roll_wanted = False
        self._sync()  # A failed sync is fatal, whereas a failed rotation is not.
        try:
            self._log.roll()
        except (OSError, DiskFull) as error:
            self._on_roll(error)
        else:
            self._on_roll(None)

    def _next_group(self) -> list[PendingRecord] | None:
        """Wait for and return the next WAL records to commit together, or None if the store is closing.

        The list is empty if the thread woke only to sync or rotate the WAL, or to recheck a full disk.
        """
        with self._work:
            if not self._queue and self._is_open and not self._roll_wanted:
                wait_s = min(SPACE_CHECK_S if self._log.full else math.inf, self._sync_due_s - time.monotonic())
                self._work.wait(None if wait_s == math.inf else max(wait_s, 0.0))
            if self._settings.sync_delay_s and any(one.durability is Durability.SYNCED for one in self._queue):
                self._await_more_records(time.monotonic() + self._settings.sync_delay_s)
            if not self._queue and not self._is_open:
                return None
            group: list[PendingRecord] = []
            size = 0
            while self._queue and size < self._settings.group_max_bytes:
                group.append(self._queue.popleft())
                size += len(group[-1].record.payload)
            self.queue_bytes -= size
        return [pending for pending in group if pending.done.set_running_or_notify_cancel()]

    def _await_more_records(self, until_s: float) -> None:
        while self._is_open and self.queue_bytes < self._settings.group_max_bytes:
            if (left_s := until_s - time.monotonic()) <= 0 or not self._work.wait(left_s):
                return

    def _commit(self, group: Sequence[PendingRecord]) -> None:
        """Write a group of records to the WAL with one sync, apply the records, and then complete their futures."""
        accepted = self._accept(group)
        if not accepted:
            return
        durability = min([pending.durability for pending in accepted])
        delay_s = _EXPENDABLE_SYNC_S if durability is Durability.EXPENDABLE else self._settings.sync_interval_s
        self._sync_due_s = min(self._sync_due_s, time.monotonic() + delay_s)
        try:
            sequence = self._log.append([pending.record for pending in accepted], durability)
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
                pending.done.set_exception(
                    OutcomeUnknown(f"write-ahead log failed: {error}; the points may or may not have been stored")
                )
        self._on_failure(error)
