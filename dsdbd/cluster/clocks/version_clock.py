"""Issues versions for writes and deletes from a hybrid logical clock that never goes back after a restart.

An upper bound on the versions, the ceiling, is written to a small file before the versions are used, so after a crash
it is above every version issued. The file has two checksummed slots that are written alternately, so a torn write
leaves one slot intact.
"""

from __future__ import annotations

import asyncio
import os
import struct
import zlib
from typing import TYPE_CHECKING, Protocol

import structlog

from dsdbd.cluster.clocks.agreed_time import CLOCK_SETTLE_S
from dsdbd.cluster.clocks.hybrid_logical_clock import (
    AHEAD_NS,
    BEHIND_NS,
    FAR_NS,
    NO_VERSION,
    HybridLogicalClock,
    VersionFloor,
    is_far_ahead,
)
from dsdbd.errors import Unavailable
from dsdbd.model.versions import NODES
from dsdbd.system.disk import durable_files

if TYPE_CHECKING:
    from collections.abc import Callable
    from pathlib import Path

    from dsdbd.cluster.local_node import LocalNode

log = structlog.get_logger("write")
_FILE = "versions"
_SLOT = struct.Struct("<QI")
_SLOT_BYTES = 512
"""The size of each of the two slots in the file that stores the upper bound on write versions.

Each slot has its own sector, so a torn write cannot corrupt both.
"""
_MAX_LEAD_S = 30.0
"""With ``wal-sync-interval``, the upper bound on write versions is synced equally rarely, up to this interval."""
_WAIT_S = 1.0
"""How long a write waits for the clock to store a new upper bound on write versions on disk.

After this timeout the write proceeds anyway, which matters only if the host clock is set back while the daemon is down.
"""
_CLOCK_AHEAD_MESSAGE = (
    "this host's clock is more than a day ahead of all reachable nodes: writes are rejected, because every later "
    "write would inherit the wrong time; correct the clock, and until then send writes to another node"
)


class PeerClocks(Protocol):
    """The interface through which this node learns the wall-clock times and newest write versions of its peers."""

    def clock_readings(self) -> list[tuple[float, float]]:
        """Return, for each peer, when its clock was last read (monotonic) and how many seconds it is ahead."""

    def on_version(self, callback: Callable[[int], None]) -> None:
        """Register a callback that receives the newest write version reported by a peer."""


class CeilingFile:
    """The file that stores the ceiling, an upper bound on the write versions issued so far. Not thread-safe."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._turn = 0

    def load(self) -> int:
        """Return the stored upper bound on write versions, or 0 if there is none. Raises OSError.

        Of the file's two slots, the higher value with a valid checksum is used.
        """
        try:
            data = self._path.read_bytes()
        except FileNotFoundError:
            return 0
        found = [0]
        for place in (0, 1):
            raw = data[place * _SLOT_BYTES :][: _SLOT.size]
            if len(raw) == _SLOT.size:
                value, check = _SLOT.unpack(raw)
                if check == zlib.crc32(raw[:8]):
                    found.append(value)
                    if value == max(found):
                        self._turn = 1 - place
        return max(found)

    def store(self, ceiling: int) -> None:
        """Durably store a new upper bound on write versions. Raises OSError.

        A crash leaves either the new or the old value.
        """
        raw = ceiling.to_bytes(8, "little")
        record = raw + zlib.crc32(raw).to_bytes(4, "little")
        if not self._path.exists():
            durable_files.write_atomic(self._path, record.ljust(_SLOT_BYTES, b"\0") * 2)
            return
        fd = os.open(self._path, os.O_WRONLY)
        try:
            # Overwrite in place, which also works on a full disk.
            os.pwrite(fd, record, self._turn * _SLOT_BYTES)
            os.fdatasync(fd)
        finally:
            os.close(fd)
        self._turn = 1 - self._turn


class VersionClock:
    """Issues write versions for this node. Use it only on the event loop."""

    def __init__(self, node: LocalNode, peers: PeerClocks) -> None:
        self._node = node
        self._peers = peers
        self._file = CeilingFile(node.config.meta.dir / _FILE)
        try:
            ceiling = self._file.load()
        except OSError as error:
            log.warning("version ceiling cannot be read", reason=error.strerror)
            ceiling = 0
        lead_ns = int(min(node.config.data.wal_sync_interval_s, _MAX_LEAD_S) * 1e9)
        self._clock, self._floor = HybridLogicalClock(ceiling, lead_ns), VersionFloor(ceiling)
        self._storing: asyncio.Task[None] | None = None
        self._offset_s = self._wall_offset_s(node.clock.now_ns())
        is_far = ceiling and abs(node.clock.now_ns() - ceiling) > FAR_NS
        self._jumped_s = node.clock.monotonic_s() if is_far else float("-inf")
        self._log_if_ahead(ceiling, 0)
        peers.on_version(self._on_probe)
        node.health.register_warnings("clock", self.problems)

    @property
    def last(self) -> int:
        """The newest write version that this node has issued or received from another node."""
        return self._clock.last

    @property
    def last_kept(self) -> int:
        """A value that changes with every write version, except those from ``next_unreserved``."""
        return min(self._clock.last, self._clock.ceiling) if self._node.is_alone else self._clock.last

    def floor(self) -> int:
        """Return the lowest version that this node accepts for a new write from another coordinator."""
        return self._floor.look(self._node.clock.monotonic_s())

    def next(self) -> int:
        """Return a version (hybrid logical timestamp) for a new write.

        Send the version only once ``is_reserved`` confirms that the clock's upper bound on disk covers it. If this
        host's clock is far ahead of all peers, the result is the sentinel UNGIVEN, for which ``is_reserved`` is never
        True.
        """
        now_ns = self._node.clock.now_ns()
        if now_ns - self._clock.last > FAR_NS and self._is_clock_far_ahead(now_ns):
            return NO_VERSION
        version = self._clock.next(now_ns, self._node_id())
        self._floor.note(self._node.clock.monotonic_s(), version)
        if self._clock.wanted_ceiling() is not None:
            _ = self._start_storing()
        return version

    async def next_reserved(self) -> int:
        """Return a new write version, waiting until the clock's upper bound on disk covers it. Raises Unavailable."""
        version = self.next()
        if version == NO_VERSION:
            raise Unavailable(_CLOCK_AHEAD_MESSAGE)
        if not self._clock.is_reserved(version):
            waiting = self._start_storing()
            done, _ = await asyncio.wait({waiting}, timeout=_WAIT_S)
            if not done:
                log.warning("version ceiling not stored in time, continuing without it", waited_s=_WAIT_S)
            self._clock.reserve(version)
        return version

    def next_unreserved(self) -> int:
        """Return a version without raising the upper bound on disk, for expendable points of a single node."""
        return self._clock.next(self._node.clock.now_ns(), self._node_id())

    def is_reserved(self, version: int) -> bool:
        """Return True if a write version is within the upper bound stored on disk, and so can be sent now."""
        return self._clock.is_reserved(version)

    def observe(self, version: int) -> None:
        """Advance the clock to a version issued by another coordinator."""
        if version > self._clock.last:
            self._log_if_ahead(version, self._clock.last)
            self._clock.observe(version)
            self._floor.note(self._node.clock.monotonic_s(), version)

    def _on_probe(self, version: int) -> None:
        # Only later probes can confirm a jump, so a jump that is first noticed by a write would reject that write.
        self._look_for_jump(self._node.clock.now_ns())
        self.observe(version)

    async def keep(self, version: int) -> None:
        """Raise the clock's upper bound on disk to about ``version``, a write version from another coordinator.

        This lets the node keep rejecting much older writes after a crash. The call waits for the disk only if the
        version is far ahead of the wall clock; otherwise the wall clock is a sufficient lower bound after a restart.
        """
        if self._clock.wanted_ceiling() is None:
            return
        waiting = self._start_storing()
        if version - self._node.clock.now_ns() > BEHIND_NS and not self._clock.is_reserved(version):
            await asyncio.wait({waiting}, timeout=_WAIT_S)

    def problems(self) -> list[str]:
        """Return a /health warning if this host's clock is so far ahead that the node cannot version new writes."""
        now_ns = self._node.clock.now_ns()
        return [_CLOCK_AHEAD_MESSAGE] if now_ns - self._clock.last > FAR_NS and self._is_clock_far_ahead(now_ns) else []

    def _log_if_ahead(self, version: int, before: int) -> None:
        """Log a warning when write versions start to run ahead of the wall clock."""
        ahead_ns = version - self._node.clock.now_ns()
        if ahead_ns > AHEAD_NS and ahead_ns - (version - before) <= AHEAD_NS:
            log.warning(
                "versions of writes are ahead of the clock; later writes still get newer ones",
                ahead_s=round(ahead_ns / 1e9),
                given_by_node=version % NODES,
            )

    def has_jumped(self) -> bool:
        """Return True if the host clock jumped recently.

        A recent startup also counts as a jump if the host clock was far from the time that the previous run stored on
        disk.
        """
        self._look_for_jump(self._node.clock.now_ns())
        return self._node.clock.monotonic_s() - self._jumped_s < CLOCK_SETTLE_S

    def _look_for_jump(self, now_ns: int) -> None:
        offset_s = self._wall_offset_s(now_ns)
        if abs(offset_s - self._offset_s) * 1e9 > FAR_NS / 2:
            self._offset_s, self._jumped_s = offset_s, self._node.clock.monotonic_s()

    def _is_clock_far_ahead(self, now_ns: int) -> bool:
        self._look_for_jump(now_ns)
        return is_far_ahead(self._peers.clock_readings(), self._jumped_s)

    def _wall_offset_s(self, now_ns: int) -> float:
        return now_ns / 1e9 - self._node.clock.monotonic_s()

    def _node_id(self) -> int:
        identity = self._node.identity
        if identity is None:
            return 0
        number = identity.data_id if identity.data_id is not None else identity.meta_id
        if number is None:
            nodes = self._node.metadata.state.query_nodes
            return next((one.id for one in nodes if one.uuid == identity.uuid), 0)
        return number

    def _start_storing(self) -> asyncio.Task[None]:
        if self._storing is None or self._storing.done():
            self._storing = asyncio.create_task(self._store())
        return self._storing

    async def _store(self) -> None:
        """Write the upper bound on write versions to disk. After a failure, the next version issued retries."""
        while (ceiling := self._clock.wanted_ceiling()) is not None:
            try:
                await asyncio.to_thread(self._file.store, ceiling)
            except OSError as error:
                log.warning("version ceiling cannot be stored", reason=error.strerror)
                return
            self._clock.reserve(ceiling)

    async def close(self) -> None:
        """Store the newest write version exactly, so that the clock does not skip seconds ahead after a restart."""
        if self._storing is None:
            return
        await asyncio.wait({self._storing})
        try:
            for _ in range(2):  # the higher of the two slots counts
                await asyncio.to_thread(self._file.store, self._clock.last)
        except OSError as error:
            log.warning("version ceiling cannot be stored", reason=error.strerror)
