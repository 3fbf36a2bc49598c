"""The client side of repair: pulls the tombstones and rows that the local replica is missing from another node.

Tombstones are pulled first, because they determine which rows are live, followed by the rows of the cells that differ.
Rows received before a failure are retained, so the next attempt has less to pull.
"""

from __future__ import annotations

import asyncio
import copy
from typing import TYPE_CHECKING, Any, NamedTuple

import numpy as np

from dsdbd.cluster.load.batched import in_groups
from dsdbd.cluster.load.rate_limiter import RateLimiter
from dsdbd.cluster.rpc.client import error_from_body
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import CorruptData, DSDBError, Overloaded, ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.model.columns import Batch
from dsdbd.model.digest import Grid
from dsdbd.model.encoding.batch_codec import decode_batch
from dsdbd.model.point_sets import count_rows
from dsdbd.replication.repair.comparison import PulledCells, missing_tombstones, tombstone_id, tombstone_sum
from dsdbd.replication.repair.digest_server import ReplicaContent
from dsdbd.replication.repair.messages import (
    DIGESTS_PATH,
    EXPORT_PATH,
    FRAME_ALIVE,
    FRAME_END,
    FRAME_ERROR,
    FRAME_ROWS,
    DigestsRequest,
    DigestsResponse,
    ExportRequest,
    Range,
)
from dsdbd.storage.blocks.tombstone import NO_TOMBSTONES, by_measurement, decode_tombstones
from dsdbd.storage.quarantine import GapState

if TYPE_CHECKING:
    from collections.abc import AsyncGenerator, AsyncIterator, Sequence

    from dsdbd.cluster.clocks.version_clock import VersionClock
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.repair.digest_server import DigestServer
    from dsdbd.replication.repair.messages import WireGrid
    from dsdbd.replication.repair.progress import RepairProgress
    from dsdbd.replication.repair.tombstone_grace import TombstoneGrace
    from dsdbd.storage.blocks.tombstone import Tombstone
    from dsdbd.storage.shard.replica import Replica

_TIMEOUT_S = 10.0
"""The idle timeout for a peer, which sends keepalives while it computes a response."""
_MAX_CONCURRENT_MEASUREMENTS = 8
"""The number of measurements that a repair fetches concurrently.

Monitoring agents write hundreds of small measurements, so request latency dominates the duration of a repair.
"""
_CHUNK_BYTES = 1 << 20
_MAX_FRAME_BYTES = 64 << 20
_ROUNDS = 4
"""The maximum number of times that one repair compares two replicas.

A repair may need to compare again because the tombstones that it receives can change which rows differ.
"""
_MAX_OVERLOAD_ATTEMPTS = 20
_OVERLOAD_RETRY_DELAY_S = 0.5


class Pulled(NamedTuple):
    """The result of repairing a local replica from another node.

    ``equal`` is True if the final comparison found no differences. ``shared_tombstones`` holds the IDs of the local
    tombstones that the remote replica also has. ``took_s`` is the CPU time spent computing local digests.
    """

    equal: bool
    shared_tombstones: frozenset[int]
    took_s: float


class Puller:
    """Repairs local replicas by fetching missing rows from other nodes, optionally with a rate limit.

    Must be used on the event loop.
    """

    def __init__(
        self,
        node: LocalNode,
        storage: LocalStore,
        digest_server: DigestServer,
        clock: VersionClock,
        grace: TombstoneGrace,
    ) -> None:
        self._node = node
        self._storage = storage
        self._grace = grace
        self._digest_server = digest_server
        self._clock = clock
        self._rate = RateLimiter(0)
        self._pulled_cells = PulledCells()
        self._last_resort = False

    def at_rate(self, rate: RateLimiter) -> Puller:
        """Return a copy of this object whose repairs share the given limit on bytes per second."""
        rated = copy.copy(self)
        rated._rate = rate
        return rated

    def for_reads(self) -> Puller:
        """Return a copy of this object for read repair, which also tries recently failed owners as a last resort."""
        puller = copy.copy(self)
        puller._last_resort = True
        return puller

    async def pull(self, place: ShardPlace, from_node: int, part: Range, progress: RepairProgress) -> Pulled:
        """Fetch the rows and tombstones that the local replica lacks in part of a shard from ``from_node``.

        Raises ShardUnavailable, PeerUnreachable or the remote node's error, or RequestError if a row is rejected
        locally.
        """
        if (unchanged := await self._compare_all_times(place, from_node, part)) is not None:
            return unchanged
        took_s = 0.0
        # Writes with a lower version can no longer arrive.
        horizon = self._node.clock.now_ns() - self._grace.grace_ns()
        for _ in range(_ROUNDS):
            own = await self._digest_server.content(place, part)
            took_s += own.took_s
            response = await self._fetch_digests(place, from_node, part, own, "")
            if response.gaps and self._node.data_id not in place.shard.owners:
                await self._inherit_gaps(place, response.gaps)
            theirs = own.tombstones
            if response.tombstones:
                theirs = decode_tombstones(response.tombstones)
                missing = missing_tombstones(own.tombstones, theirs, horizon, rows_differ=bool(response.grids))
                if missing:
                    await self._delete(place, missing, progress)
                    continue
            if not response.grids:
                shared_tombstones = _shared_tombstones(own.tombstones, theirs, horizon if part.is_all else 0)
                return Pulled(equal=True, shared_tombstones=shared_tombstones, took_s=took_s)
            took_s += await self._pull_grids(place, from_node, part, own, response, progress)
            return Pulled(equal=False, shared_tombstones=_shared_tombstones(own.tombstones, theirs, 0), took_s=took_s)
        raise ShardUnavailable(f"the tombstones of shard {place.shard.id} are changing faster than they can be pulled")

    async def _compare_all_times(self, place: ShardPlace, from_node: int, part: Range) -> Pulled | None:
        """Return a result if a time range need not be compared because the replicas are equal at all times.

        This avoids loading a shard, whose manifest has no digests for parts of its time range.
        """
        store = self._storage.opened
        shard = None if store is None else store.shard(place.shard.id)
        is_cut = part.min_ns > place.group.start_ns or part.max_ns < place.group.end_ns - 1
        if not is_cut or shard is None or not shard.prefers_whole_digests:
            return None
        wider = Range(measurements=part.measurements)
        own = await self._digest_server.content(place, wider)
        response = await self._fetch_digests(place, from_node, wider, own, "")
        if response.grids or response.tombstones or response.gaps:
            return None
        return Pulled(equal=True, shared_tombstones=frozenset(map(tombstone_id, own.tombstones)), took_s=own.took_s)

    async def fetch_gaps(self, place: ShardPlace, from_node: int) -> tuple[str, ...]:
        """Return the scopes of the unrepaired gaps in another node's replica. Raises the same errors as ``pull``."""
        nothing, own = Range(measurements=()), ReplicaContent({}, {}, ())
        return (await self._fetch_digests(place, from_node, nothing, own, "")).gaps

    async def _inherit_gaps(self, place: ShardPlace, scopes: Sequence[str]) -> None:
        """Record a source's gaps in a new replica, which would otherwise count as intact."""
        replica = self._storage.require().make_replica(key_of(place), *place.group.digest_range)
        try:
            for scope in scopes:
                await self._digest_server.run(replica.shard.state.directory.inherit_gap, scope)
        except OSError as error:
            raise ShardUnavailable(f"cannot write to the local replica of shard {place.shard.id}: {error}") from error

    async def _fetch_digests(
        self, place: ShardPlace, from_node: int, part: Range, own: ReplicaContent, after: str
    ) -> DigestsResponse:
        peer = self._address(from_node)
        request = DigestsRequest(
            self._node.metadata.state.index,
            place.shard.id,
            own.totals,
            tombstone_sum(own.tombstones),
            None if part.measurements is None else sorted(part.measurements),
            part.min_ns,
            part.max_ns,
            part.below,
            after,
            since=part.since,
            coordinator=part.coordinator,
        )
        raw = await self._node.peers.call(
            peer, "POST", DIGESTS_PATH, encode(request), timeout_s=_TIMEOUT_S, last_resort=self._last_resort
        )
        return decode_response(raw, DigestsResponse, peer)

    async def _delete(self, place: ShardPlace, missing: Sequence[Tombstone], progress: RepairProgress) -> None:
        self._clock.observe(max(one.version for one in missing))
        store = self._storage.opened
        assert store is not None, "the replica's content must be read first"
        await self._digest_server.run(store.delete, key_of(place), missing)
        progress.tombstones += len(missing)

    async def _pull_grids(
        self,
        place: ShardPlace,
        from_node: int,
        part: Range,
        own: ReplicaContent,
        response: DigestsResponse,
        progress: RepairProgress,
    ) -> float:
        """Pull the measurements that differ, and return the CPU time spent computing their local grids."""
        store, took_s = self._storage.opened, 0.0
        assert store is not None, "the replica's content must be read first"
        replica = store.make_replica(key_of(place), *place.group.digest_range)
        while True:
            names = [wire.measurement for wire in response.grids if wire.places]
            page = await self._digest_server.with_grids(place, part, own, names)
            took_s += page.took_s - own.took_s
            for some in in_groups(response.grids, _MAX_CONCURRENT_MEASUREMENTS):
                pulls = (self._pull_grid(place, from_node, part, page, wire, replica, progress) for wire in some)
                for failure in await asyncio.gather(*pulls, return_exceptions=True):
                    if failure is not None:
                        raise failure
            if not response.more:
                return took_s
            response = await self._fetch_digests(place, from_node, part, own, response.grids[-1].measurement)

    async def _pull_grid(
        self,
        place: ShardPlace,
        from_node: int,
        part: Range,
        own: ReplicaContent,
        wire: WireGrid,
        replica: Replica,
        progress: RepairProgress,
    ) -> None:
        """Fetch one measurement's rows in the buckets of time and series whose digests differ between replicas."""
        pair = place.shard.id, from_node
        theirs = _grid(wire.places, wire.sums)
        if any(gap.state is GapState.OPEN for gap in self._storage.require().quarantine.gaps(place.shard.id)):
            # If the file was lost during an earlier pull, its cells would count as pulled although they still differ.
            self._pulled_cells.forget(pair, wire.measurement)
        cells = self._pulled_cells.cells_to_pull(pair, wire.measurement, own.grids.get(wire.measurement), theirs)
        if not len(cells):
            return
        wanted = cells.astype("<u2").tobytes()
        await self._pull_cells(place, from_node, wire.measurement, wanted, part, replica, progress)
        if part.is_all and not part.below:
            one = Range(measurements=[wire.measurement])
            content = await self._digest_server.content(place, one)
            after = await self._digest_server.with_grids(place, one, content, [wire.measurement])
            self._pulled_cells.note_pulled(pair, wire.measurement, after.grids.get(wire.measurement), theirs)

    async def _pull_cells(
        self,
        place: ShardPlace,
        from_node: int,
        measurement: str,
        cells: bytes,
        part: Range,
        replica: Replica,
        progress: RepairProgress,
    ) -> None:
        peer = self._address(from_node)
        request = ExportRequest(
            self._node.metadata.state.index,
            place.shard.id,
            measurement,
            cells,
            part.min_ns,
            part.max_ns,
            part.below,
            since=part.since,
            coordinator=part.coordinator,
        )
        stream = self._node.peers.stream(
            peer,
            "POST",
            EXPORT_PATH,
            encode(request),
            timeout_s=_TIMEOUT_S,
            piece_bytes=_CHUNK_BYTES,
            last_resort=self._last_resort,
        )
        async with stream as pieces:
            async for body in frames(pieces, peer):
                await self._store_missing_rows(place, replica, body, progress)

    async def _store_missing_rows(
        self, place: ShardPlace, replica: Replica, body: bytes, progress: RepairProgress
    ) -> None:
        """Durably store the received rows that are missing from the local replica."""
        progress.bytes += len(body)
        batch = await self._digest_server.run(_missing_rows, replica, body)
        if batch is not None:
            self._clock.observe(batch.version)
            await self._submit(place, batch)
            progress.rows += count_rows(batch.points)
        await asyncio.sleep(self._rate.wait_s(len(body), asyncio.get_running_loop().time()))

    async def _submit(self, place: ShardPlace, batch: Batch) -> None:
        store = self._storage.opened
        assert store is not None, "the replica's content must be read first"
        for turn in range(_MAX_OVERLOAD_ATTEMPTS):
            try:
                stored = await self._digest_server.run(store.submit, key_of(place), batch)
            except Overloaded:
                # Back off, because client writes have priority.
                if turn + 1 == _MAX_OVERLOAD_ATTEMPTS:
                    raise
                await asyncio.sleep(_OVERLOAD_RETRY_DELAY_S)
            else:
                await asyncio.wrap_future(stored)
                return

    def _address(self, node_id: int) -> str:
        peer = lookups.data_node(self._node.metadata.state, node_id)
        if peer is None:
            raise ShardUnavailable(f"data node {node_id} is not registered")
        return peer.tcp_addr


def _shared_tombstones(own: Sequence[Tombstone], theirs: Sequence[Tombstone], horizon: int) -> frozenset[int]:
    """Return the IDs of local tombstones that the remote replica has or that are too old to mask a late write."""
    known = by_measurement(theirs)
    return frozenset(
        tombstone_id(one)
        for one in own
        if one.version < horizon or known.get(one.measurement, NO_TOMBSTONES).covers(one)
    )


def _grid(places: bytes, sums: bytes) -> Grid:
    """Decode a measurement's digests from another node. Their total is not needed, so it is set to 0."""
    return Grid(np.frombuffer(places, "<u2").astype(np.uint16), np.frombuffer(sums, "<u8").astype(np.uint64), 0)


def _missing_rows(replica: Replica, body: bytes) -> Batch | None:
    """Return the rows of an encoded batch that the replica is missing, or None. Raises ShardUnavailable."""
    try:
        found = [missing for points in decode_batch(body).points if (missing := replica.missing(points)) is not None]
    except (OSError, CorruptData) as error:
        raise ShardUnavailable(f"cannot read the local replica of shard {replica.shard.shard_id}: {error}") from error
    found = [points for points in found if len(points)]
    if not found:
        return None
    versions: list[Any] = [points.versions.max() for points in found if points.versions is not None]
    return Batch(int(max(versions)), tuple(found))


async def frames(pieces: AsyncIterator[bytes], peer: str) -> AsyncGenerator[bytes, None]:
    """Yield the encoded batches of rows from a peer's repair response.

    Raises the remote node's error or ShardUnavailable.
    """
    buffer = bytearray()
    async for piece in pieces:
        buffer += piece
        at = 0
        while at < len(buffer):
            kind = buffer[at]
            if kind == FRAME_ALIVE:
                at += 1
                continue
            if kind == FRAME_END:
                return
            if at + 5 > len(buffer):
                break
            size = int.from_bytes(buffer[at + 1 : at + 5], "little")
            if kind not in (FRAME_ROWS, FRAME_ERROR) or size > _MAX_FRAME_BYTES:
                raise ShardUnavailable(f"{peer} sent an invalid repair frame; run the same version on all nodes")
            if at + 5 + size > len(buffer):
                break
            body = bytes(buffer[at + 5 : at + 5 + size])
            at += 5 + size
            if kind == FRAME_ERROR:
                raise _remote_error(body, peer)
            yield body
        del buffer[:at]
    raise ShardUnavailable(f"the stream of rows from {peer} ended unexpectedly")


def _remote_error(body: bytes, peer: str) -> DSDBError:
    return error_from_body(500, body, peer)
