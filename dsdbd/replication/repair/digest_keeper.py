"""Hashes new files soon after they are written, so that neither a restart nor a comparison has to catch up."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

import structlog

from dsdbd.errors import DSDBError

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.replication.repair.digest_server import DigestServer

log = structlog.get_logger("repair")
_POLL_S = 0.5
_WRITTEN_COST_SHARE, _FLUSHED_COST_SHARE = 50, 5
"""The pause before a shard is hashed again as a multiple of the last CPU time, with and without unflushed rows."""


class _Visit(NamedTuple):
    files: int | bytes = 0
    """The shard's count of file changes if it had unflushed rows, and otherwise its fingerprint."""
    ended_s: float = 0.0
    took_s: float = 0.0


class DigestKeeper:
    """Keeps the digests in the manifests of replicated shards up to date. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, server: DigestServer) -> None:
        self._node = node
        self._storage = storage
        self._server = server
        self._pending: set[int] = set()
        self._has_work = asyncio.Event()
        self._visits: dict[int, _Visit] = {}

    def note_change(self, shard_id: int) -> None:
        """Record that a local shard has changed or was removed."""
        self._pending.add(shard_id)
        self._has_work.set()

    async def run(self) -> None:
        """Visit the changed shards, until cancelled."""
        while await self._has_work.wait():
            self._has_work.clear()
            pending, self._pending = self._pending, set()
            for shard_id in sorted(pending, reverse=True):
                try:
                    await self._visit(shard_id)
                except (DSDBError, OSError):
                    continue  # The next comparison fails in the same way, and reports it.
                except Exception:
                    log.exception("internal error in anti-entropy", shard=shard_id)
            await asyncio.sleep(_POLL_S)

    async def _visit(self, shard_id: int) -> None:
        shard, place = self._storage.require().shard(shard_id), self._node.shards.get(shard_id)
        if (
            shard is None
            or place is None
            or len(place.shard.owners) < 2
            or self._node.data_id not in place.shard.owners
        ):
            self._visits.pop(shard_id, None)
            return
        last, now_s = self._visits.get(shard_id, _Visit()), self._node.clock.monotonic_s
        is_written = bool(shard.head_bytes)
        # The fingerprint ignores loading and unloading, which hashing itself can cause.
        files = (
            shard.state.file_changes if is_written else (await asyncio.to_thread(shard.manifest.current)).fingerprint
        )
        if files == last.files:
            return
        if now_s() < last.ended_s + last.took_s * (_WRITTEN_COST_SHARE if is_written else _FLUSHED_COST_SHARE):
            self.note_change(shard_id)
            return
        took_s = await self._server.store_digests(place)
        self._visits[shard_id] = _Visit(files, now_s(), took_s)
