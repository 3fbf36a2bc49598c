"""Keeps the event history in a file, and records this node's starts and stops."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.event_history import Event
from dsdbd.decoding import decode_json
from dsdbd.system.disk.durable_files import write_atomic
from dsdbd.version import VERSION

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("events")
EVENTS_FILE = "events.json"
_SAVE_INTERVAL_S = 1.0


class _Stored(msgspec.Struct, frozen=True):
    cluster_id: str
    is_running: bool
    """Whether the node had not shut down yet. At startup, this reveals a crash."""
    events: list[Event]


class EventJournal:
    """Saves the history in the background whenever it changes. A failure only causes a warning."""

    def __init__(self, node: LocalNode) -> None:
        self._node = node
        self._path = node.config.meta.dir / EVENTS_FILE
        self._opened = asyncio.Event()
        self._saving: asyncio.Task[None] | None = None
        self._is_failing = False

    async def open(self) -> None:
        """Load the history and record the start. Call this once the node knows its cluster."""
        node, stored = self._node, await asyncio.to_thread(self._read)
        address = node.addresses.tcp
        kind, started = ("node_restart", "restarted") if node.is_member else ("node_start", "started")
        if stored is not None and stored.cluster_id == node.cluster_id:
            node.events.merge(stored.events)
            cause = "a crash, kill or power failure" if stored.is_running else "a shutdown"
            kind, started = "node_restart", f"restarted after {cause}"
        message = f"Node {address} {started} (version {VERSION})."
        node.events.record(kind, message, time_ns=node.started_ns, node=address)
        self._opened.set()

    async def run(self) -> None:
        """Save the history after each change, until cancelled."""
        await self._opened.wait()
        while True:
            await self._node.events.changed.wait()
            self._node.events.changed.clear()
            self._saving = asyncio.create_task(self._save(is_running=True))
            await asyncio.shield(self._saving)
            await asyncio.sleep(_SAVE_INTERVAL_S)

    def record_stop(self, error: BaseException | None) -> None:
        """Record that the node is shutting down, on request or because of an error."""
        if self._opened.is_set():
            address = self._node.addresses.tcp
            ending = "was shut down." if error is None else f"stopped because of an error: {error}"
            self._node.events.record("node_stop", f"Node {address} {ending}", node=address)

    async def close(self) -> None:
        """Save the history for the last time, after ``run`` has been cancelled."""
        if self._saving is not None:
            await self._saving
        if self._opened.is_set():
            await self._save(is_running=False)

    def _read(self) -> _Stored | None:
        try:
            return decode_json(self._path.read_bytes(), _Stored)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            log.warning("event history not loaded", path=str(self._path), reason=str(error))
            return None

    async def _save(self, *, is_running: bool) -> None:
        stored = _Stored(self._node.cluster_id, is_running, self._node.events.since())
        try:
            await asyncio.to_thread(lambda: write_atomic(self._path, msgspec.json.encode(stored)))
        except OSError as error:
            if not self._is_failing:
                log.warning("event history not saved", path=str(self._path), reason=str(error))
            self._is_failing = True
            self._node.events.changed.set()
        else:
            self._is_failing = False
