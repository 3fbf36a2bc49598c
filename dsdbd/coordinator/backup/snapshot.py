"""The server side of a backup: lists and streams one up-to-date replica of each shard from a reachable owner.

The node that receives the client's request proxies all files from the owners, so a backup needs the address of only one
node, which does not have to own any shards. docs/format/backup.md describes the files of a backup.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections import Counter
from typing import TYPE_CHECKING

import msgspec
from msgspec.structs import replace

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.coordinator.backup.discard_entries import UNKNOWN, discard_of, entry_of
from dsdbd.coordinator.backup.manifest import DeleteEntry, ListedFile, OpenedShard, digest_text
from dsdbd.errors import DSDBError, NotFound, ShardUnavailable, Unavailable
from dsdbd.meta.state import lookups
from dsdbd.replication.repair.doubts import Doubt, Purpose, intolerable
from dsdbd.replication.repair.messages import COMPLETE_PATH, CompleteRequest
from dsdbd.replication.transfer.messages import Listing, ListRequest
from dsdbd.storage.blocks.tombstone import encode_tombstones
from dsdbd.storage.segment.file_digest import FILE_CHUNK_BYTES
from dsdbd.storage.shard.discards import stored_discards
from dsdbd.storage.shard.replica import Replica

if TYPE_CHECKING:
    from collections.abc import AsyncIterator, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import DataNode
    from dsdbd.replication.repair.verdict import Verdict
    from dsdbd.storage import Store

_TIMEOUT_S = 600.0
"""The timeout for requests to an owner, which sends nothing while it flushes a shard or computes digests."""
_DELETES_TIMEOUT_S = 30.0
_MAX_LISTING_ATTEMPTS = 3
"""The maximum number of attempts to list a shard's files without a concurrent write changing its digests."""


class DigestsRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for the digests of a shard's points (``POST /internal/backup/digests``).

    ``index`` is the Raft log index of the caller's metadata, which the receiving node must reach first. With
    ``verifies``, the node first reads all files of the shard; releases before 0.4.0 ignore it.
    """

    shard_id: int
    index: int
    verifies: bool = False


class DigestsResponse(msgspec.Struct, frozen=True, array_like=True):
    """The per-measurement digests of one replica of a shard, and its doubts. 0.4.0 sends only ``has_gaps``."""

    digests: dict[str, str]
    has_gaps: bool = False
    doubts: list[str] = []


class DeletesRequest(msgspec.Struct, frozen=True, array_like=True):
    """A request for the recorded deletes of a shard (``POST /internal/backup/deletes``).

    With ``is_spare``, another replica was copied, which may have missed values that are overwritten in this one.
    """

    shard_id: int
    is_spare: bool = False


class DeletesResponse(msgspec.Struct, frozen=True, array_like=True):
    """The recorded deletes of one replica of a shard."""

    deletes: list[DeleteEntry]
    discards: list[DeleteEntry] | None = None
    """The summaries of discarded values, or None before version 0.5.0."""


class BackupSource:
    """Opens shards for a backup and proxies their files. Each node has one instance, used on the event loop."""

    def __init__(self, node: LocalNode, storage: LocalStore, verdict: Verdict) -> None:
        self._node = node
        self._storage = storage
        self._verdict = verdict

    # --- client requests

    async def open_shard(self, shard_id: int, prefer: int, suspect: int = 0) -> OpenedShard:
        """List the files of one replica of a shard, with the digests of the points in those files.

        The chosen owner first repairs its replica from a majority of the owners, so that it has every point
        acknowledged at quorum. If no majority is reachable, a replica is used without repair. The owner ``prefer`` is
        tried first (0 means no preference), and a replica with ``has_gaps`` is the last resort. The owner
        ``suspect``, which has supplied a corrupt copy, checks its files and is tried last.
        Raises NotFound, or ShardUnavailable if all owners are unreachable.
        """
        place = self._node.shards.get(shard_id)
        if place is None:
            raise NotFound(f"shard not found: {shard_id}")
        owners = self._in_order(place, prefer)
        if suspect in owners:
            owners.sort(key=lambda owner: owner == suspect)
            with contextlib.suppress(Unavailable):
                await self.digests_at(suspect, shard_id, verifies=True)
        reason = "it has no owner"
        corrupt: list[int] = []
        for clean in (True, False):
            for owner in (one for one in owners if one not in corrupt):
                try:
                    if clean and len(owners) > 1:
                        await self._complete(owner, shard_id)
                    opened = await self._open_at(owner, shard_id, clean=clean)
                    if not opened.has_gaps:
                        return replace(opened, deletes=await self._deletes(owners, owner, shard_id))
                    await self.close_shard(owner, opened.token)
                    corrupt.append(owner)
                except Unavailable as error:
                    reason = error.message
        if corrupt:
            return await self._open_at(corrupt[0], shard_id, clean=False)
        raise ShardUnavailable(f"shard {shard_id} of {place.database.name} cannot be backed up: {reason}")

    async def close_shard(self, owner: int, token: str) -> None:
        """Release the files of a shard opened for backup. If the owner is unreachable, its lease expires instead."""
        if token:
            with contextlib.suppress(DSDBError):
                address = self._peer(owner).tcp_addr
                await self._node.peers.call(address, "DELETE", f"/internal/files/{token}", timeout_s=_TIMEOUT_S)

    @contextlib.asynccontextmanager
    async def file(self, owner: int, token: str, index: int, offset: int) -> AsyncIterator[AsyncIterator[bytes]]:
        """Stream a file of an open shard in chunks, starting at ``offset``, followed by the whole file's digest."""
        async with self._node.peers.stream(
            self._peer(owner).tcp_addr,
            "GET",
            f"/internal/files/{token}/{index}?offset={offset}",
            timeout_s=_TIMEOUT_S,
            piece_bytes=FILE_CHUNK_BYTES,
            last_resort=True,
        ) as pieces:
            yield pieces

    # --- digests

    async def digests_at(self, owner: int, shard_id: int, *, verifies: bool = False) -> DigestsResponse:
        """Return the digests of an owner's replica of a shard. Raises Unavailable."""
        path, request = "/internal/backup/digests", DigestsRequest(shard_id, self._node.metadata.state.index, verifies)
        return await self._node.ask(
            owner, path, request, DigestsResponse, self.serve_digests, timeout_s=_TIMEOUT_S, last_resort=True
        )

    async def serve_digests(self, body: bytes) -> bytes:
        """Return the per-measurement digests of a local replica, for ``POST /internal/backup/digests``.

        Raises ShardUnavailable if this node does not own the shard or cannot read it.
        """
        node = self._node
        wanted = decode_request(body, DigestsRequest)
        await reach_index(node, wanted.index, node.config.cluster.shard_mapper_timeout_s / 2)
        place = node.shards.get(wanted.shard_id)
        if place is None or node.data_id not in place.shard.owners:
            raise ShardUnavailable(f"this node is not an owner of shard {wanted.shard_id}")
        store = self._storage.require()
        await self._verdict.wait_for(Purpose.QUORUM_READ, [place])  # The caller decides about a backup's other doubts.
        try:
            if wanted.verifies and (shard := store.shard(wanted.shard_id)) is not None:
                await asyncio.to_thread(shard.files.verify)
            digests = await asyncio.to_thread(_digests, store, place)
        except OSError as error:
            raise ShardUnavailable(f"shard {wanted.shard_id} cannot be read: {error.strerror}") from error
        doubts = self._verdict.doubts(place)
        return encode(DigestsResponse(digests, Doubt.CORRUPT in doubts, [*doubts]))

    # --- deletes

    async def _deletes(self, owners: list[int], copied: int, shard_id: int) -> list[DeleteEntry]:
        """Return the owners' records of what deletes and overwrites have removed from a shard."""
        if self._node.metadata.state.feature_level < 4:
            return []  # older nodes could not read the manifest
        answers = await asyncio.gather(
            *(self._deletes_at(one, DeletesRequest(shard_id, one != copied)) for one in owners)
        )
        known = {owner: one.discards for owner, one in zip(owners, answers, strict=True) if one.discards is not None}
        if copied not in known or 2 * len(known) < len(owners):
            known[copied] = [*known.get(copied, ()), entry_of(shard_id, UNKNOWN, is_copied=True)]
        return combine_deletes([*(one.deletes for one in answers), *known.values()], len(owners))

    async def _deletes_at(self, owner: int, request: DeletesRequest) -> DeletesResponse:
        path, locally = "/internal/backup/deletes", self.serve_deletes
        with contextlib.suppress(DSDBError):
            return await self._node.ask(owner, path, request, DeletesResponse, locally, timeout_s=_DELETES_TIMEOUT_S)
        return DeletesResponse([])

    async def serve_deletes(self, body: bytes) -> bytes:
        """Return the recorded deletes of a local replica, for ``POST /internal/backup/deletes``."""
        wanted = decode_request(body, DeletesRequest)
        place = self._node.shards.get(wanted.shard_id) if wanted.is_spare else None
        return encode(await asyncio.to_thread(_removals, self._storage.require(), wanted.shard_id, place))

    # --- requests to the owners

    async def _complete(self, owner: int, shard_id: int) -> None:
        """Make an owner repair its replica from a majority of the owners. Raises Unavailable."""
        body = encode(CompleteRequest(self._node.metadata.state.index, [shard_id]))
        address = self._peer(owner).tcp_addr
        await self._node.peers.call(address, "POST", COMPLETE_PATH, body, timeout_s=_TIMEOUT_S, last_resort=True)

    async def _open_at(self, owner: int, shard_id: int, *, clean: bool) -> OpenedShard:
        """Open one owner's replica of a shard for backup, and list its files. Raises Unavailable.

        ``clean`` means that the replica has just been repaired from a majority of the owners. The digests of the
        shard's points are computed before and after the files are listed. If both results match, they describe the
        listed files.
        """
        before = await self.digests_at(owner, shard_id)
        peer = self._peer(owner)
        for turn in range(_MAX_LISTING_ATTEMPTS):
            listing = await self._node.ask(
                owner, "/internal/files", ListRequest(shard_id), Listing, timeout_s=_TIMEOUT_S, last_resort=True
            )
            after = await self.digests_at(owner, shard_id)
            if after.digests == before.digests or turn == _MAX_LISTING_ATTEMPTS - 1:
                break
            await self.close_shard(owner, listing.token)
            before = after
        doubts = intolerable(Purpose.BACKUP, after.doubts or [Doubt.CORRUPT] * after.has_gaps)
        return OpenedShard(
            owner,
            peer.uuid,
            listing.token,
            clean and not doubts,
            [
                ListedFile(file.measurement, file.name, file.size_bytes, file.rows, file.modified_ns)
                for file in listing.files
            ],
            msgspec.Raw(listing.tombstones),
            after.digests if after.digests == before.digests else None,
            has_gaps=any(one != Doubt.LOST for one in doubts),
            doubts=doubts,
        )

    def _in_order(self, place: ShardPlace, prefer: int) -> list[int]:
        """Return a shard's owners in the order to try: ``prefer`` and this node first, unreachable nodes last."""
        node = self._node

        def rank(owner: int) -> tuple[bool, bool, bool]:
            peer = lookups.data_node(node.metadata.state, owner)
            away = peer is None or (owner != node.data_id and node.peers.recently_unreachable(peer.tcp_addr))
            return away, owner != prefer, owner != node.data_id

        return sorted(place.shard.owners, key=rank)

    def _peer(self, owner: int) -> DataNode:
        return lookups.registered_node(self._node.metadata.state, owner)


def combine_deletes(answers: Sequence[list[DeleteEntry]], owners: int) -> list[DeleteEntry]:
    """Combine the recorded deletes of some of a shard's ``owners``."""
    witnesses = Counter(text for answer in answers for text in {one.tombstone for one in answer})
    # Fewer than half of the owners may all have missed a write that a majority acknowledged.
    entries = (
        one
        if 2 * witnesses[one.tombstone] >= owners or discard_of(one)
        else replace(one, written=((0, one.version),), values=None)
        for answer in answers
        for one in answer
    )
    return list(dict.fromkeys(entries))


def recorded_deletes(store: Store, shard_id: int) -> list[DeleteEntry]:
    """Return what deletes and overwrites have removed from a local replica. Blocks while reading a file."""
    found = _removals(store, shard_id, None)
    return [*found.deletes, *(found.discards or ())]


def _removals(store: Store, shard_id: int, spare: ShardPlace | None) -> DeletesResponse:
    """Return the records of a local replica. ``spare`` is its place if another replica is being copied."""
    deletes = [
        DeleteEntry(shard_id, tombstone.version, encode_tombstones([tombstone]).decode(), written, values)
        for tombstone, written, values in store.delete_log.of(shard_id)
    ]
    if (shard := store.shard(shard_id)) is None:
        return DeletesResponse(deletes, [])
    try:
        found = (
            stored_discards(shard.state) if spare is None else Replica(shard, *spare.group.digest_range).overwrites()
        )
    except (OSError, DSDBError):
        return DeletesResponse(deletes)
    return DeletesResponse(deletes, [entry_of(shard_id, one, is_copied=spare is None) for one in found])


def _digests(store: Store, place: ShardPlace) -> dict[str, str]:
    """Return the digest of each measurement in a local shard. Blocks while reading files."""
    if store.shard(place.shard.id) is None:
        return {}
    return replica_digests(store.make_replica(key_of(place), *place.group.digest_range))


def replica_digests(replica: Replica) -> dict[str, str]:
    """Return the digests of a replica as a backup records them. Blocks while reading files."""
    return {name: digest_text(total) for name, total in replica.sums().sums.items()}
