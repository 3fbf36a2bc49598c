"""Stores the types, help texts and units that arrive with writes in the cluster metadata, in the background."""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING, NamedTuple

import structlog

from dsdbd.errors import DSDBError
from dsdbd.limits import MAX_CLUSTER_DESCRIPTION_BYTES, MAX_COMMAND_BYTES, MAX_DESCRIPTION_BYTES, MAX_HELP_BYTES
from dsdbd.meta.commands import DescribeMetrics
from dsdbd.meta.state.descriptions import Descriptions, size_of
from dsdbd.meta.state.lookups import room_for_descriptions
from dsdbd.model.metric_description import MetricDescription
from dsdbd.model.metric_storage import NATIVE_LEVEL

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("http")
_RETRY_S = 5.0
_MAX_WAIT_S = 2.0
_RECONSIDER_S = 3600.0
"""The time after which a description that was not accepted is examined again."""


class _Seen(NamedTuple):
    """The descriptions that need no further work for as long as the database has the same ``stored`` ones."""

    stored: Descriptions
    descriptions: set[MetricDescription]


class DescriptionRecorder:
    """Proposes the descriptions that the cluster lacks. Must be used on the event loop, and raises no errors."""

    def __init__(self, node: LocalNode) -> None:
        self._metadata, self._clock = node.metadata, node.clock
        self._seen: dict[str, _Seen] = {}
        self._seen_bytes, self._seen_until_s = 0, 0.0
        self._full: set[str] = set()
        self._pending: dict[str, dict[MetricDescription, int]] = {}
        self._pending_bytes = 0
        self._has_work, self._is_settled = asyncio.Event(), asyncio.Event()
        self._is_settled.set()

    def add(self, name: str, descriptions: Collection[MetricDescription]) -> None:
        """Queue the new descriptions for a database. Repeated ones cost a set lookup."""
        if (database := self._metadata.state.databases.get(name)) is None:
            return
        if time.monotonic() > self._seen_until_s or self._seen_bytes > MAX_CLUSTER_DESCRIPTION_BYTES:
            self._seen, self._full = {}, set()
            self._seen_bytes, self._seen_until_s = 0, time.monotonic() + _RECONSIDER_S
        seen = self._seen.get(name)
        if seen is None or seen.stored is not database.descriptions:
            seen = self._seen[name] = _Seen(database.descriptions, set())
        if not seen.descriptions.issuperset(descriptions):
            self._examine(name, seen, descriptions)

    def _examine(self, name: str, seen: _Seen, descriptions: Collection[MetricDescription]) -> None:
        room_bytes, now_ns = room_for_descriptions(self._metadata.state, name), self._clock.now_ns()
        last_bytes = self._seen_bytes + MAX_DESCRIPTION_BYTES
        for sent in descriptions:
            if sent in seen.descriptions:
                continue
            if self._pending_bytes > MAX_DESCRIPTION_BYTES or self._seen_bytes > last_bytes:
                return  # Senders repeat their descriptions.
            seen.descriptions.add(sent)
            self._seen_bytes += size_of(sent)
            one = MetricDescription(*map(_shortened, sent))
            if not one.name or one.name != sent.name or not seen.stored.of(one.name).accepts(one, now_ns):
                continue
            if size_of(one) <= room_bytes:
                self._queue(name, one)
            elif name not in self._full:
                self._full.add(name)
                log.warning("help texts of metrics have reached their size limit, new ones are ignored", database=name)

    def _queue(self, name: str, description: MetricDescription) -> None:
        pending = self._pending.setdefault(name, {})
        if description not in pending:
            pending[description] = size_of(description)
            self._pending_bytes += pending[description]
        if not self._has_work.is_set():
            self._has_work.set()
            self._is_settled.clear()

    async def settle(self) -> None:
        """Wait briefly for the queued descriptions to be stored, unless that has already failed."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_MAX_WAIT_S):
                await self._is_settled.wait()

    async def run(self) -> None:
        """Store the queued descriptions until the task is cancelled."""
        while await self._has_work.wait():
            while self._pending:
                if not await self._store_some(next(iter(self._pending))):
                    self._is_settled.set()
                    await asyncio.sleep(_RETRY_S)
            self._has_work.clear()
            self._is_settled.set()

    async def _store_some(self, name: str) -> bool:
        """Propose one command. Return False if the cluster cannot accept it at present."""
        pending, batch, size_bytes = self._pending[name], [], 0
        for one, size in pending.items():
            if size_bytes > MAX_COMMAND_BYTES // 2:
                break
            batch.append(one)
            size_bytes += size
        if name in self._metadata.state.databases:
            if self._metadata.state.feature_level < NATIVE_LEVEL:
                return False
            try:
                await self._metadata.propose(DescribeMetrics(name, tuple(batch)))
            except DSDBError:
                return False
        for one in batch:
            self._pending_bytes -= pending.pop(one)
        if not pending:
            del self._pending[name]
        self._seen.pop(name, None)  # A database that is created again has the same empty descriptions as before.
        return True


def _shortened(text: str) -> str:
    return text[:MAX_HELP_BYTES].encode(errors="replace")[:MAX_HELP_BYTES].decode(errors="ignore")
