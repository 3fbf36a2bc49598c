"""The replication state of one batch: which owners have acknowledged it, missed it or not yet responded."""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.writes.consistency import AckCount, Verdict

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.model.columns import Batch
    from dsdbd.storage import ShardKey


class ReplicatedBatch(msgspec.Struct, eq=False):
    """A batch and the result of writing it to each owner.

    ``sent_to`` holds every owner that the batch was or will be sent to. ``missed_by`` lists the owners that may be
    missing it, and ``refused_by`` lists the owners that rejected it permanently. ``missed_by_receivers`` lists the
    shard transfer targets that may be missing it.

    ``revision`` counts how often the batch's version was raised, and ``confirmed_by`` lists the owners that
    acknowledged the current version. ``version_checked`` holds the owners that have compared a version of the batch
    with the newest version they had seen. Any write that they saw later is concurrent with this write, so they do not
    need to check again. ``client_waits`` is True while the client is waiting for the outcome.

    ``waiting_for`` holds the owners that must respond before the write is acknowledged, or is None if the write waits
    only for its consistency level. ``slow`` holds the owners that did not respond in time. ``skipped`` holds the
    owners that were set aside, are not needed for the consistency level, and have not responded yet.

    ``unanswered`` is the number of attempts in progress. ``takes_hints`` is False if the coordinator is the only owner,
    because a local hint would be no safer than the WAL. ``on_decided`` is called once, when ``decided`` is done.
    """

    key: ShardKey
    batch: Batch
    encoded: bytes
    count: AckCount
    decided: asyncio.Future[None]
    sent_to: set[int]
    is_new: bool
    on_decided: Callable[[], None]
    rows: int
    takes_hints: bool
    unanswered: int
    is_retained: bool = False
    receivers: list[asyncio.Task[None]] = msgspec.field(default_factory=list)
    missed_by: list[int] = msgspec.field(default_factory=list)
    refused_by: list[int] = msgspec.field(default_factory=list)
    missed_by_receivers: list[int] = msgspec.field(default_factory=list)
    revision: int = 0
    confirmed_by: list[int] = msgspec.field(default_factory=list)
    version_checked: set[int] = msgspec.field(default_factory=set)
    client_waits: bool = True
    waiting_for: set[int] | None = None
    slow: set[int] = msgspec.field(default_factory=set)
    skipped: frozenset[int] = frozenset()
    version_lock: asyncio.Lock | None = None
    started_s: float = msgspec.field(default_factory=lambda: time.monotonic())

    def confirm(self, owner: int) -> None:
        """Record that an owner has stored the batch of points with its current write version."""
        self.confirmed_by.append(owner)
        self.count.confirm()

    def may_replace_version(self) -> bool:
        """Return True if the batch's write version can still be raised, because the client has no response yet."""
        return self.client_waits and not self.decided.done()

    def replace_version(self, batch: Batch, encoded: bytes) -> list[int]:
        """Replace the batch with a copy that has a higher write version, and return the owners that need it resent."""
        self.batch, self.encoded = batch, encoded
        self.revision += 1
        self.count.restart()
        resend_to, self.confirmed_by = self.confirmed_by, []
        if self.waiting_for is not None:
            self.waiting_for.update(resend_to)
        return resend_to

    def decide(self) -> None:
        """Complete the write if its outcome is known and there are no more owners to wait for."""
        if not self.waiting_for and self.count.verdict() is not Verdict.PENDING and not self.decided.done():
            self.decided.set_result(None)
            self.on_decided()
