"""The server side of repair, which serves the digests of local replicas and the rows that differ."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, ParamSpec, TypeVar

import msgspec
import numpy as np
import structlog

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.client import ErrorBody
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import CorruptData, DSDBError, ShardUnavailable
from dsdbd.model.columns import Batch
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.replication.repair.comparison import tombstone_id, tombstone_sum, total_of
from dsdbd.replication.repair.doubts import Purpose
from dsdbd.replication.repair.messages import (
    FRAME_ALIVE,
    FRAME_END,
    FRAME_ERROR,
    FRAME_ROWS,
    AbsenceRequest,
    DigestsRequest,
    DigestsResponse,
    ExportRequest,
    Range,
    SummariesRequest,
    SummariesResponse,
    Summary,
    WireGrid,
    decode_digest_request,
)
from dsdbd.storage.blocks.tombstone import encode_tombstones

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import AsyncGenerator, Callable, Collection, Iterator, Mapping

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.columns import Points
    from dsdbd.model.digest import Grid
    from dsdbd.replication.handoff.service import HintedHandoff
    from dsdbd.replication.repair.verdict import Verdict
    from dsdbd.replication.takeovers import PendingTakeovers
    from dsdbd.storage import Shard
    from dsdbd.storage.blocks.tombstone import Tombstone
    from dsdbd.storage.quarantine import Gap
    from dsdbd.storage.shard.replica import Replica

log = structlog.get_logger("repair")
_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")
_MAX_GRIDS_PER_RESPONSE = 64
"""The maximum number of measurements in one anti-entropy digest response. Each takes at most 8 kB."""
_KEEPALIVE_INTERVAL_S = 1.0
_METADATA_TIMEOUT_S = 5.0


class ReplicaContent(NamedTuple):
    """The digests and tombstones for part of a replica. ``took_s`` is the CPU time spent computing them.

    ``totals`` has the digest of each measurement with rows, and ``grids`` has those grids that are already known.
    """

    totals: dict[str, int]
    grids: Mapping[str, Grid]
    tombstones: tuple[Tombstone, ...]
    took_s: float = 0.0


class ReplicaTotals(NamedTuple):
    """The digests of all values and all tombstones in a replica, with its tombstone IDs and the CPU time spent."""

    total: int
    tombstones: int
    tombstone_ids: frozenset[int]
    took_s: float = 0.0


class _CachedTotals(NamedTuple):
    """The cached digests of a whole replica, for anti-entropy comparisons.

    The digests cover write versions lower than ``below`` (0 for all versions). They are valid while the shard's change
    count for those versions and its tombstone count are unchanged.
    """

    shard: Shard
    below: int
    changes: int
    tombstones: int
    totals: ReplicaTotals


class DigestServer:
    """Computes digests of local replicas, for this node and its peers. Must be used on the event loop.

    One thread computes digests for background comparisons, and two threads compute digests that a client or peer is
    waiting for.
    """

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        handoff: HintedHandoff,
        takeovers: PendingTakeovers,
        verdict: Verdict,
    ) -> None:
        self._node = node
        self._storage = storage
        self._handoff = handoff
        self._takeovers = takeovers
        self._verdict = verdict
        self._background = ThreadPoolExecutor(1, thread_name_prefix="dsdb-repair")
        self._foreground = ThreadPoolExecutor(2, thread_name_prefix="dsdb-repair")
        self._is_closed = False
        self.on_difference: Callable[[int], None] = lambda _: None
        """Called with the ID of a shard in which a peer's replica has turned out to differ."""
        self._cached: dict[int, _CachedTotals] = {}
        self._totals_locks: defaultdict[int, asyncio.Lock] = defaultdict(asyncio.Lock)
        """Per-shard locks, so that concurrent comparisons with several nodes compute a shard's digests only once."""

    def run(self, function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs) -> Future[_Result]:
        """Run a function in a thread that is reserved for repairs for which a client or peer is waiting.

        Raises ShardUnavailable after ``close``.
        """
        return self._submit(self._foreground, partial(function, *args, **kwargs))

    def _submit(self, threads: ThreadPoolExecutor, work: Callable[[], _Result]) -> Future[_Result]:
        if self._is_closed:
            raise ShardUnavailable(f"data node {self._node.data_id} is shutting down")
        return asyncio.get_running_loop().run_in_executor(threads, work)

    def close(self) -> None:
        """Stop accepting work and cancel queued work. Functions that are already running are allowed to finish."""
        self._is_closed = True
        self._background.shutdown(wait=False, cancel_futures=True)
        self._foreground.shutdown(wait=False, cancel_futures=True)

    def replica(self, place: ShardPlace) -> Replica | None:
        """Return the local replica of a shard, or None if this node has no data for it. Raises ShardUnavailable."""
        store = self._storage.opened
        if store is None:
            raise ShardUnavailable(self._storage.refusal)
        if store.shard(place.shard.id) is None:
            return None
        return store.make_replica(key_of(place), *place.group.digest_range)

    async def content(self, place: ShardPlace, part: Range, *, background: bool = False) -> ReplicaContent:
        """Return the digests and tombstones for part of the local replica. Raises ShardUnavailable."""
        replica = self.replica(place)
        if replica is None:
            return ReplicaContent({}, {}, ())
        threads = self._background if background else self._foreground
        return await self._read(place, threads, partial(_content, replica, part))

    async def with_grids(
        self, place: ShardPlace, part: Range, content: ReplicaContent, names: Collection[str]
    ) -> ReplicaContent:
        """Add the grids of some measurements to the ``content`` of ``part``. Raises ShardUnavailable."""
        missing = [name for name in names if name in content.totals and name not in content.grids]
        if not missing or (replica := self.replica(place)) is None:
            return content
        return await self._read(place, self._foreground, partial(_with_grids, replica, part, content, missing))

    async def store_digests(self, place: ShardPlace) -> float:
        """Store the digests of a replica's new files, and return the CPU time spent. Raises ShardUnavailable."""
        replica = self.replica(place)
        return 0.0 if replica is None else await self._read(place, self._background, partial(_store_digests, replica))

    async def _read(self, place: ShardPlace, threads: ThreadPoolExecutor, work: Callable[[], _Result]) -> _Result:
        try:
            return await self._submit(threads, work)
        except (OSError, CorruptData) as error:
            raise ShardUnavailable(f"cannot read the local replica of shard {place.shard.id}: {error}") from error

    async def totals(self, place: ShardPlace, below: int) -> ReplicaTotals:
        """Return one digest of the local replica's values and one of its tombstones. Raises ShardUnavailable.

        A nonzero ``below`` limits the digests to lower write versions. The result is cached while the replica is
        unchanged. A cached result reports no CPU time (``took_s``) unless ``below`` is nonzero.
        """
        shard_id = place.shard.id
        async with self._totals_locks[shard_id]:
            store = self._storage.opened
            shard = None if store is None else store.shard(shard_id)
            if shard is None:
                self._cached.pop(shard_id, None)
            else:
                changes, tombstones = shard.changes_below(below), shard.tombstone_count
                cached = self._cached.get(shard_id)
                if cached is not None and cached[:4] == (shard, below, changes, tombstones):
                    return cached.totals
            content = await self.content(place, Range(below=below), background=True)
            tombstone_ids = frozenset(map(tombstone_id, content.tombstones))
            total, tombstone_total = total_of(content.totals), tombstone_sum(content.tombstones)
            found = ReplicaTotals(total, tombstone_total, tombstone_ids, content.took_s)
            if shard is not None:
                known = found if below else found._replace(took_s=0.0)
                self._cached[shard_id] = _CachedTotals(shard, below, changes, tombstones, known)
            return found

    def forget_except(self, shards: Collection[int]) -> None:
        """Discard the cached digests of all shards that are not in ``shards``."""
        self._cached = {shard_id: cached for shard_id, cached in self._cached.items() if shard_id in shards}
        for shard_id in self._totals_locks.keys() - shards:
            if not self._totals_locks[shard_id].locked():
                del self._totals_locks[shard_id]

    async def summaries(self, body: bytes) -> bytes:
        """Return the digests of the shards in a peer's SummariesRequest, omitting unknown or unreadable shards."""
        request = decode_digest_request(body, SummariesRequest)
        await reach_index(self._node, request.metadata_index, _METADATA_TIMEOUT_S)
        found = []
        for shard_id, below in request.shards:
            place = self._node.shards.get(shard_id)
            earlier = self._gaps(shard_id)
            # Until the shards of a corrupt WAL file are known, the peer could wrongly conclude that its rows are lost.
            if place is None or any(gap.shard_id is None for gap in earlier):
                continue
            try:
                totals = await self.totals(place, below)
            except DSDBError as error:
                log.info("replica comparison failed", shard=shard_id, node=request.data_id, reason=error.message)
                continue
            scopes = _scopes([*earlier, *self._gaps(shard_id)])
            found.append(Summary(shard_id, totals.total, totals.tombstones, scopes))
        return encode(SummariesResponse(found, self._handoff.queued_bytes(request.data_id)))

    async def digests(self, body: bytes) -> bytes:
        """Return the detailed digests of the measurements in which a peer's replica differs from the local one.

        Raises ShardUnavailable.
        """
        request = decode_digest_request(body, DigestsRequest)
        place = await self._place(request.shard_id, request.metadata_index)
        content = await self.content(place, request.part)
        names = sorted(
            name for name, total in content.totals.items() if name > request.after and total != request.totals.get(name)
        )
        page = names[:_MAX_GRIDS_PER_RESPONSE]
        content = await self.with_grids(place, request.part, content, page)
        grids = [_wire(name, content.grids.get(name)) for name in page]
        if not names and not request.after:
            # If only the requester has some values, there is nothing to pull, but it may be missing one of this
            # replica's tombstones.
            only_there = [name for name in request.totals if name not in content.totals]
            grids = [WireGrid(min(only_there), b"", b"")] if only_there else []
        same = tombstone_sum(content.tombstones) == request.tombstones
        if grids or not same:
            self.on_difference(request.shard_id)
        tombstones = b"" if same else encode_tombstones(content.tombstones)
        scopes = _scopes(self._gaps(request.shard_id))
        return encode(DigestsResponse(grids, tombstones, more=len(names) > len(grids), gaps=scopes))

    async def absence(self, body: bytes) -> bytes:
        """Return the shards of an AbsenceRequest whose local replicas are intact and lack the measurement."""
        request, found = decode_request(body, AbsenceRequest), []
        await reach_index(self._node, request.metadata_index, _METADATA_TIMEOUT_S)
        part = Range(measurements=[request.measurement])
        for shard_id in request.shards:
            with contextlib.suppress(ShardUnavailable):
                if (place := self._served(shard_id)) and not (await self.content(place, part)).totals:
                    self._verdict.require(Purpose.REWRITE, place, [request.measurement])
                    if self._served(shard_id):  # A replica that has just moved away also appears to be empty.
                        found.append(shard_id)
        return encode(found)

    def _served(self, shard_id: int) -> ShardPlace | None:
        place = self._node.shards.get(shard_id)
        is_owner = place is not None and self._node.data_id in place.shard.owners
        return place if is_owner and not self._takeovers.is_pending(shard_id) else None

    def _gaps(self, shard_id: int) -> list[Gap]:
        store = self._storage.opened
        return [] if store is None else store.quarantine.gaps(shard_id)

    async def export(self, body: bytes) -> AsyncGenerator[bytes, None]:
        """Stream the rows that a peer requests to repair its replica, as response frames.

        Raises ShardUnavailable only before the first frame.
        """
        request = decode_digest_request(body, ExportRequest)
        place = await self._place(request.shard_id, request.metadata_index)
        replica = self.replica(place)
        cells = np.frombuffer(request.cells, "<u2").tolist()
        rows: Iterator[Points] = iter(())
        if replica is not None:
            rows = replica.export(
                request.measurement,
                cells,
                min_ns=request.min_ns,
                max_ns=request.max_ns,
                below=request.below or None,
                since=request.since or None,
                coordinator=request.coordinator,
            )
        making: Future[bytes | None] | None = None
        try:
            while True:
                making = self.run(_next_frame, rows)
                while not making.done():
                    await asyncio.wait({making}, timeout=_KEEPALIVE_INTERVAL_S)
                    if not making.done():
                        yield bytes([FRAME_ALIVE])
                frame = making.result()
                if frame is None:
                    break
                yield frame
            if request.must_be_intact:
                self._verdict.require(Purpose.REWRITE, place, [request.measurement])
        except (DSDBError, OSError) as error:
            code = error.code if isinstance(error, DSDBError) else ShardUnavailable.code
            yield _frame(FRAME_ERROR, msgspec.json.encode(ErrorBody(str(error), code)))
            return
        finally:
            # Release the files when the reader stops, but only after the worker thread has finished with them.
            if making is not None:
                await asyncio.wait({making})
            if not self._is_closed:
                await self.run(_close, rows)
        yield bytes([FRAME_END])

    async def _place(self, shard_id: int, metadata_index: int) -> ShardPlace:
        await reach_index(self._node, metadata_index, _METADATA_TIMEOUT_S)
        place = self._node.shards.get(shard_id)
        if place is None:
            raise ShardUnavailable(
                f"shard {shard_id} is not in this node's metadata: it was either dropped or created very recently"
            )
        # Wait for any takeover to finish, because the requester may count this replica towards a majority.
        await self._takeovers.wait_for([place], _METADATA_TIMEOUT_S)
        return place


def _content(replica: Replica, part: Range) -> ReplicaContent:
    begun_s = time.thread_time()
    found = replica.sums(part.measurements, part.rows)
    return ReplicaContent(found.totals(), found.grids, replica.tombstones(), time.thread_time() - begun_s)


def _with_grids(replica: Replica, part: Range, content: ReplicaContent, names: Collection[str]) -> ReplicaContent:
    begun_s = time.thread_time()
    grids = {**content.grids, **replica.grids(names, part.rows)}
    return content._replace(grids=grids, took_s=content.took_s + time.thread_time() - begun_s)


def _store_digests(replica: Replica) -> float:
    begun_s = time.thread_time()
    replica.store_digests()
    return time.thread_time() - begun_s


def _scopes(gaps: Collection[Gap]) -> tuple[str, ...]:
    return tuple({gap.scope for gap in gaps})


def _wire(name: str, grid: Grid | None) -> WireGrid:
    if grid is None:
        return WireGrid(name, b"", b"")  # the rows have just been deleted
    return WireGrid(name, grid.places.astype("<u2").tobytes(), grid.sums.astype("<u8").tobytes())


def _next_frame(rows: Iterator[Points]) -> bytes | None:
    points = next(rows, None)
    if points is None:
        return None
    version = int(points.versions.max()) if points.versions is not None and len(points) else 0
    return _frame(FRAME_ROWS, encode_batch(Batch(version, (points,))))


def _close(rows: Iterator[Points]) -> None:
    close = getattr(rows, "close", None)
    if close is not None:
        close()


def _frame(kind: int, body: bytes) -> bytes:
    return bytes([kind]) + len(body).to_bytes(4, "little") + body
