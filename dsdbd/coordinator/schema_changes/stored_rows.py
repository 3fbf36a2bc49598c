"""Reads and writes the rows of one shard group as they are stored, with all markers and all types of each field."""

from __future__ import annotations

import asyncio
import contextlib
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

import numpy as np
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.writes.consistency import Consistency
from dsdbd.coordinator.writes.replica_writer import ShardWrite
from dsdbd.coordinator.writes.shard_mapper import split_by_shard
from dsdbd.errors import DSDBError, NotOwner, OutcomeUnknown, ShardUnavailable, Unavailable
from dsdbd.meta.state import lookups
from dsdbd.model.digest import CELLS
from dsdbd.model.encoding.batch_codec import decode_batch, encode_batch
from dsdbd.model.point_sets import batch_of
from dsdbd.query import MAX_NS, MIN_NS
from dsdbd.replication.repair.messages import ABSENCE_PATH, EXPORT_PATH, AbsenceRequest, ExportRequest
from dsdbd.replication.repair.puller import frames

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Awaitable, Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.writes.replica_writer import ReplicaWriter
    from dsdbd.meta.state import RetentionPolicy, Shard, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.model.columns import Points
    from dsdbd.replication.repair.service import AntiEntropy

ALL_TIMES = MIN_NS, MAX_NS
_ALL_CELLS = np.arange(CELLS, dtype="<u2").tobytes()
_TIMEOUT_S = 10.0
_CHUNK_BYTES = 1 << 20
_RETRY_DELAYS_S = (0.1, 0.5, 2.0)
"""The delays before a failed write is retried. An owner rejects writes while it flushes to release memory."""


class Group(NamedTuple):
    """A shard group and its retention policy."""

    policy: RetentionPolicy
    group: ShardGroup


class StoredRows(NamedTuple):
    """Addresses shards by ID, so that rows never reach a shard that has replaced a dropped shard."""

    node: LocalNode
    repair: AntiEntropy
    replicas: ReplicaWriter

    async def shards_without(self, measurement: str, shards: Sequence[Shard]) -> set[int]:
        """Return the IDs of the shards for which every owner confirms that it has no rows of a measurement."""
        by_owner: dict[int, list[int]] = {}
        for shard in shards:
            for owner in self._place(shard).shard.owners:
                by_owner.setdefault(owner, []).append(shard.id)
        doubtful = await asyncio.gather(*(self._may_have(owner, measurement, ids) for owner, ids in by_owner.items()))
        return set[int]().union(*by_owner.values()).difference(*doubtful)

    async def _may_have(self, owner: int, measurement: str, shards: list[int]) -> set[int]:
        state, found = self.node.metadata.state, set(shards)
        request, locally = AbsenceRequest(state.index, measurement, shards), self.repair.digest_server.absence
        if state.feature_level >= 4:
            with contextlib.suppress(DSDBError):  # ``read`` reports an owner that remains unavailable.
                absent = await self.node.ask(owner, ABSENCE_PATH, request, list[int], locally, timeout_s=_TIMEOUT_S)
                found.difference_update(absent)
        return found

    async def read(
        self,
        group: ShardGroup,
        measurement: str,
        below: int,
        consume: Callable[[Points], Awaitable[None]],
        times: tuple[int, int] = ALL_TIMES,
        *,
        must_be_intact: bool = False,
    ) -> None:
        """Pass every row in ``times`` that any owner has with a version under ``below`` to ``consume``, in batches.

        Rows are passed again if a shard moves meanwhile. Raises ShardUnavailable, or more specifically NotOwner if
        shards keep moving or were removed. With ``must_be_intact``, a replica that is known to have lost rows counts as
        unavailable.
        """
        read = partial(self._read_once, group, measurement, below, consume, times, must_be_intact=must_be_intact)
        for _ in range(sum(len(shard.owners) for shard in group.shards)):  # A rebalance moves a replica at most once.
            try:
                return await read()
            except NotOwner:
                await self.node.metadata.barrier(_TIMEOUT_S)
        return await read()

    async def _read_once(
        self,
        group: ShardGroup,
        measurement: str,
        below: int,
        consume: Callable[[Points], Awaitable[None]],
        times: tuple[int, int],
        *,
        must_be_intact: bool,
    ) -> None:
        sources = []
        for shard in group.shards:
            place = self._place(shard)
            owners = place.shard.owners
            if not owners:
                raise ShardUnavailable(f"shard {shard.id} has no owner; add a data node")
            # Repair every replica, because an interrupted change may have sent its tombstones to only some owners.
            for owner in owners:
                await self.repair.read_repair.repair_from_all(owner, [place], [measurement])
            source = next((owner for owner in owners if owner == self.node.data_id), owners[0])
            request = ExportRequest(
                self.node.metadata.state.index,
                shard.id,
                measurement,
                _ALL_CELLS,
                min_ns=times[0],
                max_ns=min(times[1], group.end_ns - 1),
                below=below,
                must_be_intact=must_be_intact,
            )
            async with self._export(source, encode(request)) as chunks:
                async for body in frames(chunks, f"data node {source}"):
                    for points in (await asyncio.to_thread(decode_batch, body)).points:
                        await consume(points)
            sources.append(source)
        # A node that has given up its replica exports nothing, which must not be mistaken for an empty shard.
        await self.node.metadata.barrier(_TIMEOUT_S)
        for shard, source in zip(group.shards, sources, strict=True):
            if source not in self._place(shard).shard.owners:
                raise NotOwner(f"shard {shard.id} moved while it was being read")

    def _export(self, owner: int, body: bytes) -> contextlib.AbstractAsyncContextManager[AsyncIterator[bytes]]:
        if owner == self.node.data_id:
            return contextlib.aclosing(self.repair.digest_server.export(body))
        peer = lookups.data_node(self.node.metadata.state, owner)
        if peer is None:
            raise NotOwner(f"data node {owner} has left the cluster")
        return self.node.peers.stream(
            peer.tcp_addr, "POST", EXPORT_PATH, body, timeout_s=_TIMEOUT_S, piece_bytes=_CHUNK_BYTES, last_resort=True
        )

    async def write(
        self, group: ShardGroup, points: Sequence[Points], version: int, *, is_retained: bool = False
    ) -> None:
        """Store rows on all owners with the given version. Raises the errors of a write.

        Outside of a schema change, the raw points that downsampling keeps for UNDROP need ``is_retained``.
        """

        async def store() -> None:
            parts = await asyncio.to_thread(self._split, group, points, version)
            parts = [replace(part, is_retained=is_retained) for part in parts]
            await self.replicas.store(parts, Consistency.ALL, is_new=False)

        for delay_s in _RETRY_DELAYS_S:
            with contextlib.suppress(Unavailable, OutcomeUnknown):
                await store()
                return
            await asyncio.sleep(delay_s)
        await store()

    def _split(self, group: ShardGroup, points: Sequence[Points], version: int) -> list[ShardWrite]:
        dated = [replace(part, versions=np.full(len(part), version, dtype=np.int64)) for part in points]
        parts = []
        # A dropped group is passed without the shards that have no owners, but series are placed by position.
        # The current group can be the smaller one too, if its first shard was dropped during a repeated attempt.
        whole = self._place(group.shards[0]).group
        for shard, own in split_by_shard(dated, [max(group, whole, key=lambda one: len(one.shards))]):
            place, batch = self._place(shard), batch_of(version, own)
            parts.append(ShardWrite(key_of(place), place.shard, batch, encode_batch(batch)))
        return parts

    def _place(self, shard: Shard) -> ShardPlace:
        place = self.node.shards.get(shard.id)
        if place is None:
            raise NotOwner(f"shard {shard.id} was removed")
        return place
