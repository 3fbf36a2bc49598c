"""The final sync of a moved shard, in which a current owner pulls the remaining rows from a previous owner.

The previous owner removes its files only after the current owner confirms the sync, because a coordinator with stale
metadata may have written to the previous owner until that node learned about the move. The current owner
first checks its files, because its stored digests would still match after a file has decayed.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.cluster.shard_map import key_of
from dsdbd.errors import DSDBError, ShardUnavailable
from dsdbd.meta.state import lookups
from dsdbd.storage.quarantine import GapState

if TYPE_CHECKING:
    from collections.abc import Callable, Collection

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.local_store import LocalStore
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.meta.state.meta_state import DataNode
    from dsdbd.replication.repair.shard_sync import ShardSync

log = structlog.get_logger("transfer")
ABSORB_PATH = "/internal/absorb"
ABSORB_OLDER_PATH = "/internal/absorb-older"
"""The endpoint that asks a shard's owner to fetch rows from an outdated data directory. Added in 0.3.0.

See ``older_copies``.
"""
_MAX_RESPONSE_DELAY_S = 2.0
"""How long a shard's owner waits before responding to a previous owner's request to fetch its remaining rows.

If fetching takes longer, it continues in the background and the requester polls again.
"""
_REQUEST_TIMEOUT_S = 10.0
_METADATA_TIMEOUT_S = 5.0
_TRUSTED_S = 3600.0
"""How long a file that was received or checked is assumed to stay intact."""


class FinalSyncRequest(msgspec.Struct, frozen=True, array_like=True):
    """The body of ``POST /internal/absorb``, which asks a shard's owner to fetch a previous owner's remaining rows.

    ``from_node`` is the previous owner's data node ID. ``index`` is the metadata index at which it learned that the
    shard had moved. It has acknowledged no writes to the shard since then, although a write that was in flight to its
    WAL may still arrive. ``changes`` (``Shard.changes`` in the process that started at ``started_ns``) identifies the
    shard's contents, so that a sync of earlier contents does not count.
    """

    shard_id: int
    from_node: int
    index: int
    changes: int
    started_ns: int


class FinalSyncResponse(msgspec.Struct, frozen=True, array_like=True):
    """The response to a final sync request. ``holds_all`` is True if the owner has all of the requester's rows."""

    holds_all: bool


class FinalSync:
    """Pulls the remaining rows of local shards from their previous owners. Must be used on the event loop."""

    def __init__(
        self, node: LocalNode, storage: LocalStore, sync: ShardSync, since_version: Callable[[int], int] = lambda _: 0
    ) -> None:
        """Initialize the handler.

        ``since_version`` maps a shard ID to the lowest row version to pull, or to 0 to pull all rows.
        """
        self._node = node
        self._storage = storage
        self._verifying = asyncio.Lock()
        self._sync = sync
        self._since_version = since_version
        self._pulls: dict[FinalSyncRequest, asyncio.Task[None]] = {}

    async def receive(self, body: bytes) -> bytes:
        """Handle a previous owner's request that this node fetch the remaining rows of a shard from it.

        Raises ShardUnavailable if this node does not own the shard, or the error that made the sync fail.
        """
        request = decode_request(body, FinalSyncRequest)
        await reach_index(self._node, request.index, _METADATA_TIMEOUT_S)
        place = self._node.shards.get(request.shard_id)
        if place is None or self._node.data_id not in place.shard.owners:
            raise ShardUnavailable(f"this node is not an owner of shard {request.shard_id}")
        task = self._pulls.get(request)
        if task is None:
            for ended in [one for one, pull in self._pulls.items() if pull.done()]:
                # The pull failed or its result was never collected. A new request starts a new comparison.
                del self._pulls[ended]
            since, peer = self._since_version(request.shard_id), request.from_node
            pulling = self._sync.pull_since(place, peer, since) if since else self._verify_and_pull(place, peer)
            task = self._pulls[request] = asyncio.create_task(pulling)
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.wait({task}, timeout=_MAX_RESPONSE_DELAY_S)
        if not task.done():
            return encode(FinalSyncResponse(holds_all=False))
        self._pulls.pop(request, None)
        task.result()
        return encode(FinalSyncResponse(holds_all=True))

    async def _verify_and_pull(self, place: ShardPlace, peer: int) -> None:
        """Quarantine the corrupt local files, and pull all missing rows. Raises DSDBError."""
        store, shard_id = self._storage.require(), place.shard.id
        if store.shard(shard_id) is None:
            await self._sync.pull(place, peer)
            return
        replica = store.make_replica(key_of(place), *place.group.digest_range)
        try:
            async with self._verifying:
                before = await asyncio.to_thread(replica.sums)
                had_gaps = bool(store.quarantine.gaps(shard_id))
                steps = replica.shard.files.verify_unless_recent(_TRUSTED_S)
                while await asyncio.to_thread(next, steps, None) is not None:
                    pass
            gaps = [] if had_gaps else store.quarantine.gaps(shard_id)
            await self._sync.pull(place, peer)
            # A previous owner may have missed writes, so only the earlier digests prove that all rows are back.
            if gaps and (await asyncio.to_thread(replica.sums)).sums == before.sums:
                for gap in gaps:
                    await asyncio.to_thread(store.quarantine.settle, gap, GapState.REPAIRED)
        except OSError as error:
            raise ShardUnavailable(f"cannot read the local replica of shard {shard_id}: {error}") from error


async def request_final_sync(
    node: LocalNode, owner: DataNode, shard_id: int, index: int, changes: int, path: str = ABSORB_PATH
) -> bool:
    """Ask an owner to pull a shard from this node, and return True once it has all rows. Raises DSDBError."""
    assert node.data_id is not None
    body = encode(FinalSyncRequest(shard_id, node.data_id, index, changes, node.started_ns))
    raw = await node.peers.call(owner.tcp_addr, "POST", path, body, timeout_s=_REQUEST_TIMEOUT_S)
    return decode_response(raw, FinalSyncResponse, owner.tcp_addr).holds_all


async def is_held_by_an_owner(
    node: LocalNode, detector: FailureDetector, shard_id: int, index: int, changes: int, earlier: Collection[int] = ()
) -> bool:
    """Return True if an owner confirms that it has all of this node's rows for a shard that has moved away.

    ``index`` is the metadata index at which this node learned about the move. ``changes`` is the shard's change count
    before the call; the confirmation does not cover later changes. The ``earlier`` owners are asked last, because a new
    owner has already checked its files.
    """
    place = node.shards.get(shard_id)
    if place is None or node.data_id is None or node.data_id in lookups.write_targets(place.shard):
        return False
    down = detector.down()
    for owner in sorted(place.shard.owners, key=lambda owner: (owner in down, owner in earlier)):
        peer = lookups.data_node(node.metadata.state, owner)
        if peer is None:
            continue
        try:
            if await request_final_sync(node, peer, shard_id, index, changes):
                return True
        except DSDBError as error:
            log.info("owner has not synced a moved shard yet", shard=shard_id, owner=owner, reason=error.message)
    return False
