"""The state of one batch on its way to the owners of its shard: who confirmed it, who missed it, who is waited for."""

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
    """A batch and what became of it at each owner.

    ``sent_to``: every owner it was or will be sent to. ``missed_by``: those that may miss it. ``refused_by``: those
    that will not take it. ``missed_by_receivers``: nodes that are receiving a copy of the shard and may miss the batch.

    ``revision`` counts the versions that the batch has had; ``confirmed_by``: owners of the present one.
    ``version_checked``: owners that have compared a version of it with the newest they had seen. What they saw after
    that was confirmed, if at all, while this write was under way, so they need not compare again. ``client_waits``: for
    the outcome.

    ``waiting_for``: owners that are to answer before the client is told that enough have the batch; None where it does
    not wait for more than these. ``slow``: those that did not answer in time.

    ``unanswered``: the number of attempts that are in progress. ``takes_hints``: False if the coordinator is the only
    owner, because its hint would be no safer than its WAL. ``on_decided`` is called once, when ``decided`` is done.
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
    version_lock: asyncio.Lock | None = None
    started_s: float = msgspec.field(default_factory=time.monotonic)

    def confirm(self, owner: int) -> None:
        """An owner has the batch with its present version."""
        self.confirmed_by.append(owner)
        self.count.confirm()

    def may_replace_version(self) -> bool:
        """Whether no client was told anything of this write: later writes may count on its version from then on."""
        return self.client_waits and not self.decided.done()

    def replace_version(self, batch: Batch, encoded: bytes) -> list[int]:
        """Replace the batch by the same with a higher version; returns the owners that need it once more."""
        self.batch, self.encoded = batch, encoded
        self.revision += 1
        self.count.restart()
        resend_to, self.confirmed_by = self.confirmed_by, []
        if self.waiting_for is not None:
            self.waiting_for.update(resend_to)
        return resend_to

    def decide(self) -> None:
        """Answer the client, if enough is known."""
        if not self.waiting_for and self.count.verdict() is not Verdict.PENDING and not self.decided.done():
            self.decided.set_result(None)
            self.on_decided()
