"""Repairs writes that reached only some owners, and have no hints, because their coordinator crashed.

A coordinator responds to its client when enough owners have acknowledged a write, and stores hints for the remaining
owners once it knows that they may have missed it. A crash between those steps leaves the replicas inconsistent, even
though no owner has failed. When a node becomes unreachable or restarts, every owner therefore asks its peers which
shards were written recently, and pulls the rows that the failed node coordinated in that period. These rows are few and
no longer change. Reads of the affected shards wait for the pull, because no owner knows which replica is incomplete. A
node that is only partitioned triggers the same repair, once.

A node that has itself crashed compares all of its replicas at startup.
"""

from __future__ import annotations

import asyncio
from collections import deque
from itertools import takewhile
from typing import TYPE_CHECKING, Protocol

import msgspec
import structlog

from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.rpc.channel import Lane
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.messages import RECENT_WRITES_PATH, Range, RecentWritesRequest, RecentWritesResponse
from dsdbd.system.clock import until_next_period_s

if TYPE_CHECKING:
    from collections.abc import Awaitable, Collection, Iterable, Mapping, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace

log = structlog.get_logger("repair")
_TICK_S = 1.0
_MARGIN_S = 3.0
"""The safety margin by which the repair after a coordinator's crash extends its search for recent writes.

It allows for the one-second check interval, clock propagation between nodes, and process pauses.
"""
_REMEMBERED_S = 120.0
"""How long a node remembers which shards were written, for the repair after a coordinator's crash.

If the coordinator was unreachable for longer, all replicas are compared instead.
"""
_MAX_FAST_PATH_SHARDS = 1024
"""The maximum number of shards to repair immediately after a coordinator crash, most recently written first.

The remaining shards are scheduled for a full comparison.
"""
_MAX_CONCURRENT_PULLS = 4
_REQUEST_TIMEOUT_S = 2.0
_METADATA_TIMEOUT_S = 2.0


class RecentWrites:
    """Tracks recent writes, so that they can be repaired if their coordinator crashes.

    It records when each local shard was last written, and a history of the newest write version. Times are monotonic.
    """

    def __init__(self) -> None:
        self._written_s: dict[int, float] = {}
        self._versions: deque[tuple[float, int]] = deque()

    def note_write(self, shard_id: int, now_s: float) -> None:
        """Record a write to a shard."""
        self._written_s.pop(shard_id, None)  # keeps the oldest write first
        self._written_s[shard_id] = now_s

    def record_version(self, newest_version: int, now_s: float) -> None:
        """Add the newest write version to the history, and discard old history. Call this once per second."""
        self._versions.append((now_s, newest_version))
        while self._versions[0][0] < now_s - 2 * _REMEMBERED_S:
            self._versions.popleft()
        for shard in list(takewhile(lambda one: self._written_s[one] < now_s - _REMEMBERED_S, self._written_s)):
            del self._written_s[shard]

    def shards(self, since_s: float) -> list[int]:
        """Return the shards written since ``since_s``, most recently written first."""
        found = [(at_s, shard) for shard, at_s in self._written_s.items() if at_s >= since_s]
        return [shard for _, shard in sorted(found, reverse=True)]

    def version(self, since_s: float) -> int:
        """Return a lower bound for the versions of the writes that started after the time ``since_s``.

        The bound covers all coordinators in contact with this node. It does not depend on wall clocks, because each
        node assigns versions higher than any it has seen. For times before the first recorded version, versions are
        assumed to increase with time.
        """
        first_s, first = self._versions[0] if self._versions else (since_s, 0)
        before = first - int((first_s - since_s) * 1e9)
        return max((version for seen_s, version in self._versions if seen_s <= since_s), default=before)


def nodes_by_shard(found: Mapping[int, Sequence[int]]) -> dict[int, list[int]]:
    """Invert a mapping from node IDs to their recently written shards, and return the nodes for each shard.

    The most recently written shards come first.
    """
    ranked: dict[int, list[int]] = {}
    for rank in range(max(map(len, found.values()), default=0)):
        for node_id, shards in found.items():
            if rank < len(shards):
                ranked.setdefault(shards[rank], []).append(node_id)
    return ranked


class _Check(msgspec.Struct):
    """The state of the repair after one coordinator failed; its writes since ``since_s`` may be missing here.

    ``asked`` is set once the peers have reported which shards were written. Until then any shard may be affected;
    afterwards, only the shards in ``open`` are. Reads do not wait for the repair beyond ``until_s``.
    """

    number: int
    since_s: float
    until_s: float
    begun: bool = False
    asked: asyncio.Event = msgspec.field(default_factory=asyncio.Event)
    open: dict[int, asyncio.Event] = msgspec.field(default_factory=dict)

    def waits_for(self, shard_id: int) -> asyncio.Event | None:
        """Return the event that a read must wait for while a shard is repaired after a coordinator's crash.

        Returns None if the read need not wait. Thread-safe.
        """
        return self.open.get(shard_id) if self.asked.is_set() else self.asked

    def end(self) -> None:
        self.asked.set()
        for event in self.open.values():
            event.set()
        self.open = {}


class Pull(Protocol):
    """A callable that pulls part of a shard from another node into the local replica."""

    def __call__(self, place: ShardPlace, from_node: int, part: Range) -> Awaitable[object]:
        """Fetch the rows in ``part`` of a shard that the local replica lacks from ``from_node``. Raises DSDBError."""


class Suspect(Protocol):
    """A callable that schedules an early, full comparison of replicas."""

    def __call__(self, *, node: int | None = None, shards: Collection[int] | None = None) -> None:
        """Schedule an anti-entropy comparison of ``shards`` with ``node``. None means all shards or all nodes."""


class CrashedCoordinators:
    """Repairs writes that crashed coordinators left incomplete. Must be used on the event loop, except where noted."""

    def __init__(
        self, node: LocalNode, detector: FailureDetector, clock: VersionClock, pull: Pull, suspect: Suspect
    ) -> None:
        self._node = node
        self._detector = detector
        self._clock = clock
        self._pull = pull
        self._suspect = suspect
        self._recent_writes = RecentWrites()
        self._checks: list[_Check] = []
        self._changed = asyncio.Event()
        self.counters = dict.fromkeys(("nodes", "shards"), 0)
        detector.on_process_lost.append(self._on_lost)

    # --- for reads and writes

    def note_write(self, shard_id: int) -> None:
        """Record that a client write is being stored in a shard."""
        self._recent_writes.note_write(shard_id, self._now_s())

    def may_miss_writes(self, shard_id: int) -> bool:
        """Return True if the local replica may still be missing writes from a crashed coordinator. Thread-safe."""
        return bool(self._checks) and any(one.waits_for(shard_id) is not None for one in tuple(self._checks))

    async def wait_for(self, places: Iterable[ShardPlace]) -> None:
        """Wait, for a bounded time, until this node has pulled the unfinished writes of crashed coordinators."""
        checks = tuple(self._checks)
        if not checks:
            return
        shared = [place.shard.id for place in places if len(place.shard.owners) > 1]
        for check in checks:
            try:
                async with asyncio.timeout(max(0.0, check.until_s - self._now_s())):
                    for shard_id in shared:
                        while (event := check.waits_for(shard_id)) is not None:
                            await event.wait()
            except TimeoutError:
                log.info("read stops waiting for writes of a lost coordinator", node=check.number)

    # --- for other nodes

    async def serve_recent_writes(self, body: bytes) -> bytes:
        """Tell a peer which shards were written recently, so that it can repair them after a coordinator's crash."""
        request = decode_request(body, RecentWritesRequest)
        places = self._node.shards.all()
        touched = self._recent_writes.shards(self._now_s() - request.ago_s)
        shared = [one for one in touched if one in places and request.data_id in places[one].shard.owners]
        return encode(RecentWritesResponse(self._node.metadata.state.index, shared))

    # --- background repair

    def _on_lost(self, number: int, silent_s: float) -> None:
        if any(one.number == number and not one.begun for one in self._checks):
            return
        now_s, config = self._now_s(), self._node.config.cluster
        since_s = now_s - silent_s - config.write_timeout_s - config.shard_writer_timeout_s - _MARGIN_S
        self._checks.append(_Check(number, since_s, now_s + config.shard_mapper_timeout_s / 2))
        self._changed.set()

    async def run(self) -> None:
        """Repair recent writes whenever a node fails, until cancelled."""
        while True:
            self._recent_writes.record_version(self._clock.last, self._now_s())
            while self._checks:
                await self._run_check(self._checks[0])
            self._changed.clear()
            if self._node.solitude.is_dormant:
                await self._node.solitude.doze()
                continue
            try:
                async with asyncio.timeout(until_next_period_s(_TICK_S)):
                    await self._changed.wait()
            except TimeoutError:
                pass

    async def _run_check(self, check: _Check) -> None:
        check.begun = True
        self.counters["nodes"] += 1
        try:
            await self._pull_recent_writes(check)
        except Exception:
            log.exception("internal error in repair after a lost coordinator", node=check.number)
            self._suspect()
        finally:
            self._checks.remove(check)
            check.end()

    async def _pull_recent_writes(self, check: _Check) -> None:
        since_s, ago_s = check.since_s, self._now_s() - check.since_s
        if ago_s > _REMEMBERED_S:
            self._suspect()
            return
        found = await self._recently_written_shards(self._co_owners() - {check.number}, ago_s)
        turns = nodes_by_shard(found)
        late = list(turns)[_MAX_FAST_PATH_SHARDS:]
        if late:
            self._suspect(shards=late)
        check.open = {shard_id: asyncio.Event() for shard_id in list(turns)[:_MAX_FAST_PATH_SHARDS]}
        check.asked.set()
        part = Range(since=max(1, self._recent_writes.version(since_s)), coordinator=check.number)
        for some in in_groups(list(check.open), _MAX_CONCURRENT_PULLS):
            await asyncio.gather(*(self._pull_shard(check, shard_id, turns[shard_id], part) for shard_id in some))

    async def _pull_shard(self, check: _Check, shard_id: int, nodes: Iterable[int], part: Range) -> None:
        try:
            for node_id in nodes:
                place = self._node.shards.get(shard_id)
                if place is None or not {self._node.data_id, node_id} <= set(place.shard.owners):
                    continue
                try:
                    await self._pull(place, node_id, part)
                except DSDBError as error:
                    log.info(
                        "cannot pull writes of a lost coordinator", node=node_id, shard=shard_id, reason=error.message
                    )
                    self._suspect(node=node_id, shards={shard_id})
        finally:
            self.counters["shards"] += 1
            check.open.pop(shard_id).set()

    def _co_owners(self) -> set[int]:
        """Return the reachable peers that share at least one shard with this node."""
        own = self._node.data_id
        shared = [place.shard.owners for place in self._node.shards.all().values() if own in place.shard.owners]
        return {owner for owners in shared for owner in owners} - self._detector.down() - {own}

    async def _recently_written_shards(self, nodes: Iterable[int], ago_s: float) -> dict[int, Sequence[int]]:
        """Return, for each peer, the recently written shards that it shares with this node.

        If a peer is unreachable, a full comparison with that peer is scheduled instead.
        """
        asked = sorted(nodes)
        results = await asyncio.gather(
            *(self._fetch_recent_writes(node_id, ago_s) for node_id in asked), return_exceptions=True
        )
        found: dict[int, Sequence[int]] = {}
        for node_id, result in zip(asked, results, strict=True):
            if isinstance(result, DSDBError | TimeoutError):
                log.info("owner does not report its recent writes", node=node_id, reason=str(result))
                self._suspect(node=node_id)
            elif isinstance(result, BaseException):
                raise result
            else:
                found[node_id] = result.shards
        index = max((result.index for result in results if isinstance(result, RecentWritesResponse)), default=0)
        # A shard may be too new to appear in this node's metadata.
        await self._node.metadata.wait_index(index, _METADATA_TIMEOUT_S)
        return found

    async def _fetch_recent_writes(self, node_id: int, ago_s: float) -> RecentWritesResponse:
        peer = lookups.data_node(self._node.metadata.state, node_id)
        assert peer is not None, "the node ID must exist in the metadata"
        body = encode(RecentWritesRequest(self._node.data_id or 0, ago_s))
        async with asyncio.timeout(_REQUEST_TIMEOUT_S):
            # Reads wait for this response, so the request must not queue behind shard transfers.
            raw = await self._node.peers.call(
                peer.tcp_addr, "POST", RECENT_WRITES_PATH, body, timeout_s=_REQUEST_TIMEOUT_S, lane=Lane.CONTROL
            )
        return decode_response(raw, RecentWritesResponse, peer.tcp_addr)

    def _now_s(self) -> float:
        return self._node.clock.monotonic_s()
