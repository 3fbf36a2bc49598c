"""Finds the shards whose copies in an earlier backup are still current, with one request per owner for many shards.

Any doubt leaves a shard out of the result, in which case the backup opens and repairs the shard as usual.
"""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
from collections import defaultdict
from typing import TYPE_CHECKING

import msgspec

from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.coordinator.backup.manifest import DeleteEntry, ListedFile, copy_fingerprint
from dsdbd.coordinator.backup.snapshot import combine_deletes, recorded_deletes, replica_digests
from dsdbd.errors import DSDBError
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.doubts import Purpose
from dsdbd.storage.blocks.tombstone import encode_tombstones
from dsdbd.storage.shard.replica import Replica

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.replication.repair.verdict import Verdict
    from dsdbd.storage import Store
    from dsdbd.storage.blocks.tombstone import Tombstone

PATH = "/internal/backup/summaries"
_TIMEOUT_S = 5.0


class SummariesRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for the summaries of a node's replicas."""

    shards: list[int]


class Summary(msgspec.Struct, frozen=True, array_like=True):
    """A flushed, intact replica.

    ``copy`` is its ``copy_fingerprint``. ``contents`` is equal on replicas with equal points and tombstones.
    """

    copy: str
    contents: bytes
    deletes: list[DeleteEntry]


class SummariesResponse(msgspec.Struct, frozen=True, array_like=True):
    """The available summaries, by shard ID."""

    summaries: dict[int, Summary]


class UnchangedShards:
    """Compares the fingerprints of copied shards with their replicas. Use it on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, verdict: Verdict) -> None:
        self._node = node
        self._storage = storage
        self._verdict = verdict

    async def among(self, fingerprints: Mapping[int, str]) -> dict[int, list[DeleteEntry]]:
        """Return the recorded deletes of each unchanged shard.

        A shard is unchanged if one replica matches the fingerprint, a majority of the owners responds, and all of
        those owners have the contents of that replica.
        """
        if self._node.metadata.state.feature_level < 4:
            return {}
        shards = [place.shard for place in map(self._node.shards.get, fingerprints) if place is not None]
        owned: dict[int, list[int]] = defaultdict(list)
        for shard in shards:
            for owner in shard.owners:
                owned[owner].append(shard.id)
        responses = await asyncio.gather(*(self._summaries_at(*one) for one in owned.items()))
        by_owner = {owner: found for owner, found in zip(owned, responses, strict=True) if found is not None}
        unchanged = {}
        for shard in shards:
            reachable = [by_owner[owner] for owner in shard.owners if owner in by_owner]
            summaries = [found[shard.id] for found in reachable if shard.id in found]
            if (
                len(summaries) == len(reachable) > len(shard.owners) / 2
                and len({one.contents for one in summaries}) == 1
                and any(one.copy == fingerprints[shard.id] for one in summaries)
            ):
                unchanged[shard.id] = combine_deletes([one.deletes for one in summaries], len(shard.owners))
        return unchanged

    async def _summaries_at(self, owner: int, shard_ids: list[int]) -> dict[int, Summary] | None:
        request, locally = SummariesRequest(shard_ids), self.serve_summaries
        with contextlib.suppress(DSDBError):
            response = await self._node.ask(owner, PATH, request, SummariesResponse, locally, timeout_s=_TIMEOUT_S)
            return response.summaries
        return None

    async def serve_summaries(self, body: bytes) -> bytes:
        """Respond to a ``SummariesRequest``. Raises Unavailable if the storage is not open."""
        node, store = self._node, self._storage.require()
        if (own := lookups.data_node(node.metadata.state, node.data_id or 0)) is None:
            return encode(SummariesResponse({}))
        places = map(node.shards.get, decode_request(body, SummariesRequest).shards)
        owned = [place for place in places if place is not None and own.id in place.shard.owners]
        return encode(SummariesResponse(await asyncio.to_thread(_summaries, store, self._verdict, own.uuid, owned)))


def _summaries(store: Store, verdict: Verdict, uuid: str, places: Sequence[ShardPlace]) -> dict[int, Summary]:
    found = {}
    for place in places:
        with contextlib.suppress(OSError, DSDBError):
            if (summary := _summary(store, uuid, place)) is not None and not verdict.obstacles(Purpose.BACKUP, place):
                found[place.shard.id] = summary
    return found


def _summary(store: Store, uuid: str, place: ShardPlace) -> Summary | None:
    files: list[ListedFile] = []
    digests: dict[str, str] = {}
    tombstones: Sequence[Tombstone] = ()
    if (shard := store.shard(place.shard.id)) is not None:
        if shard.oldest_wal() is not None:
            return None
        replica = Replica(shard, *place.group.digest_range)
        digests = replica_digests(replica)
        with replica.files() as pinned:
            tombstones = pinned.tombstones
            files = [
                ListedFile(one.measurement, one.path.name, one.size_bytes, one.rows, one.path.stat().st_mtime_ns)
                for one in pinned.files
            ]
    contents = sorted(digests.items()), sorted(encode_tombstones([one]) for one in tombstones)
    return Summary(
        copy_fingerprint(uuid, files, encode_tombstones(tombstones), digests),
        hashlib.sha256(msgspec.msgpack.encode(contents)).digest(),
        recorded_deletes(store, place.shard.id),
    )
