"""Inspects, summarizes and verifies the local replica of a shard.

No step changes the raw points. A crash leaves at most a partial hidden shard, which the leader discards.
"""

from __future__ import annotations

import asyncio
import time
from typing import TYPE_CHECKING

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.downsampling.estimate import size_afterwards
from dsdbd.coordinator.downsampling.requests import StepRequest, StepResult
from dsdbd.errors import CorruptData, ShardUnavailable, Unavailable
from dsdbd.meta.state.downsampling import find_attempt
from dsdbd.model.columns import Batch
from dsdbd.query.downsampling.summarize import Summarizer, in_batches
from dsdbd.query.downsampling.verify import find_difference
from dsdbd.replication.repair.doubts import Purpose
from dsdbd.replication.transfer.file_server import tree_bytes
from dsdbd.storage import StoredReader, bulk_reader

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.services import Services
    from dsdbd.meta.state import DownsamplingRule
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.storage.shard.replica import Replica

_METADATA_TIMEOUT_S = 5.0
_MEMORY_POLL_S = 0.05


async def serve_step(services: Services, body: bytes) -> bytes:
    """Run a ``StepRequest`` and return its encoded ``StepResult``. Raises DSDBError."""
    request, node = decode_request(body, StepRequest), services.node
    await reach_index(node, request.metadata_index, _METADATA_TIMEOUT_S)
    place = node.shards.get(request.shard)
    if place is None or node.data_id not in place.shard.owners:
        raise node.shards.not_owner(request.shard)
    try:
        return encode(await _LocalStep(services, place, request).run())
    except OSError as error:
        raise ShardUnavailable(f"data node {node.data_id} cannot downsample shard {request.shard}: {error}") from error


class _LocalStep:
    def __init__(self, services: Services, source: ShardPlace, request: StepRequest) -> None:
        self._services = services
        self._node = services.node
        self._store = services.storage.require()
        self._source = source
        self._request = request

    async def run(self) -> StepResult:
        step, services = self._request.step, self._services
        if step == "estimate":
            return StepResult(size_ratio=await asyncio.to_thread(self._estimate))
        if step == "flush":
            if self._store.shard(self._request.shard) in self._store.unflushed_shards():
                await asyncio.to_thread(self._store.flush, self._request.shard)
            return StepResult()
        if step == "inspect":
            await self._require_complete()
            return StepResult(idle_s=services.writer.idle_s(self._source.shard.id))
        target, own = self._target(), self._node.data_id
        assert own is not None, "this node owns the shard"
        if step == "summarize":
            await services.repair.read_repair.repair_from_all(own, [self._source])
            await asyncio.to_thread(self._summarize, target, await services.versions.next_reserved())
            return StepResult()
        await services.repair.read_repair.repair_from_all(own, [self._source, target])
        digests = await asyncio.to_thread(self._verify, target)
        await self._require_complete()
        before, after = [await asyncio.to_thread(self._flushed_bytes, one) for one in (self._source, target)]
        return StepResult(digests=digests, growth_bytes=after - before)

    async def _require_complete(self) -> None:
        """Raise ShardUnavailable if the raw points may be incomplete, because points cannot be added later."""
        if (stored := self._store.shard(self._source.shard.id)) is not None:
            await asyncio.to_thread(stored.load)  # Loading finds the quarantined files.
        self._services.repair.verdict.require(Purpose.DOWNSAMPLING, self._source)

    def _target(self) -> ShardPlace:
        """Return the hidden shard for the summaries. Raises Unavailable if the attempt was cancelled."""
        attempt = find_attempt(self._node.metadata.state, self._request.attempt)
        if attempt is not None:
            for source, target in zip(attempt.source.shards, attempt.target.shards, strict=True):
                if source.id == self._source.shard.id:
                    return self._source._replace(group=attempt.target, shard=target)
        raise Unavailable("a concurrent change cancelled the attempt")

    def _check(self) -> bool:
        """Raise Unavailable if the work must stop, and otherwise return False."""
        if self._node.fatal.done():
            raise Unavailable("the node is stopping")
        if self._request.attempt:
            self._target()
        return False

    def _replica(self, place: ShardPlace) -> Replica:
        return self._store.make_replica(key_of(place), *place.group.digest_range)

    def _reader(self, place: ShardPlace) -> StoredReader:
        return bulk_reader(self._replica(place).shard, *place.group.digest_range, place.group.last_visible_ns)

    def _summarizers(self, interval_ns: int, rule: DownsamplingRule | None) -> Iterator[Summarizer]:
        reader, schema = self._reader(self._source), self._source.policy.schema
        for name in reader.measurements():
            is_exempt = rule is not None and rule.exempts(name)
            yield Summarizer(reader, name, schema.get(name) or {}, 0 if is_exempt else interval_ns, self._check)

    def _flushed_bytes(self, place: ShardPlace) -> int:
        self._store.flush(place.shard.id)
        return tree_bytes(self._replica(place).shard.directory)

    def _compact(self) -> None:
        """Give each series its longest runs of rows, because a summary cannot span two runs."""
        self._store.flush(self._source.shard.id)
        self._replica(self._source).shard.merge(full=True)

    def _estimate(self) -> float:
        size_bytes, request = self._flushed_bytes(self._source), self._request
        self._compact()
        return min(size_afterwards(list(self._summarizers(request.interval_ns, request.rule))) / size_bytes, 1.0)

    def _summarize(self, target: ShardPlace, version: int) -> None:
        self._compact()
        summarizers = self._summarizers(target.group.downsampled_ns, self._source.policy.downsampling)
        for tables in in_batches(table for one in summarizers for table in one.rows()):
            self._write(target, Batch(version, tables))

    def _write(self, target: ShardPlace, batch: Batch) -> None:
        while not self._check() and self._store.is_catching_up():
            time.sleep(_MEMORY_POLL_S)
        self._store.submit(key_of(target), batch).result()

    def _verify(self, target: ShardPlace) -> tuple[int, ...]:
        """Compare the summaries in their final files with the raw points, and return the digests of both."""
        raw, summaries = self._replica(self._source), self._replica(target)
        self._store.flush(target.shard.id)
        summaries.shard.merge(full=True)
        digests = _digest(raw), _digest(summaries)
        difference = find_difference(
            self._reader(self._source), self._reader(target), target.group.downsampled_ns, self._check
        )
        if self._check() or digests != (_digest(raw), _digest(summaries)):
            raise Unavailable(f"shard {self._source.shard.id} changed during verification")
        if difference is not None:
            raise CorruptData(
                f"the summaries of {difference} do not match shard {self._source.shard.id} on data node "
                f"{self._node.data_id}; the raw points are kept"
            )
        return digests


def _digest(replica: Replica) -> int:
    return sum(grid.total for grid in replica.digests().values()) % (1 << 64)
