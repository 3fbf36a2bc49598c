"""The final sync of a moved shard: an owner pulls the rows that a former owner still holds, and confirms that.

A former owner removes its files only after this confirmation, because a coordinator with old metadata may have written
to it until it learned that it is no longer an owner.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING

import msgspec
import structlog

from dsdbd.cluster.metadata_catch_up import reach_index
from dsdbd.cluster.rpc.message_codec import decode_answer, decode_request, encode
from dsdbd.errors import DSDBError, ShardUnavailable
from dsdbd.meta.state import lookups

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.failure_detector import FailureDetector
    from dsdbd.meta.state.meta_state import DataNode
    from dsdbd.replication.repair.shard_sync import ShardSync

log = structlog.get_logger("transfer")
ABSORB_PATH = "/internal/absorb"
ABSORB_OLDER_PATH = "/internal/absorb-older"
"""The same request for a shard of an older copy (``older_copies``). Releases before 0.3.0 do not have this route."""
_ANSWER_S = 2.0
"""The answer comes after this at the latest, so that no request stays open; the sync goes on, and is asked for
again."""
_ASK_TIMEOUT_S = 10.0
_METADATA_TIMEOUT_S = 5.0


class FinalSyncRequest(msgspec.Struct, frozen=True, array_like=True):
    """Body of ``POST /internal/absorb``: data node ``from_node`` has files of the shard but does not own it any more.

    ``index``: of the metadata by which it noticed. It has confirmed no writes of the shard since; one on its way to its
    log may still come. ``changes`` (``Shard.changes`` of the process that began at ``started_ns``) identifies the
    content, so that the result for an earlier content is no answer.
    """

    shard_id: int
    from_node: int
    index: int
    changes: int
    started_ns: int


class FinalSyncAnswer(msgspec.Struct, frozen=True, array_like=True):
    """Whether this owner holds all rows of the former owner."""

    holds_all: bool


class FinalSync:
    """Syncs the shards of one node with their former owners. Use it on the event loop."""

    def __init__(self, node: LocalNode, sync: ShardSync, since_version: Callable[[int], int] = lambda _: 0) -> None:
        """``since_version`` returns, for a shard ID, the lowest version of the rows to pull; 0 for all rows."""
        self._node = node
        self._sync = sync
        self._since_version = since_version
        self._pulls: dict[FinalSyncRequest, asyncio.Task[None]] = {}

    async def receive(self, body: bytes) -> bytes:
        """Answer a former owner. Raises ShardUnavailable where this node is no owner, and the error of the sync."""
        request = decode_request(body, FinalSyncRequest)
        metadata = self._node.metadata
        await reach_index(self._node, request.index, _METADATA_TIMEOUT_S)
        place = lookups.find_shard(metadata.state, request.shard_id)
        if place is None or self._node.data_id not in place.shard.owners:
            raise ShardUnavailable(f"this node is no owner of shard {request.shard_id}")
        task = self._pulls.get(request)
        if task is None:
            for ended in [one for one, pull in self._pulls.items() if pull.done()]:
                # It failed, or its answer was never asked for; a new request compares again.
                del self._pulls[ended]
            since, peer = self._since_version(request.shard_id), request.from_node
            pulling = self._sync.pull_since(place, peer, since) if since else self._sync.pull(place, peer)
            task = self._pulls[request] = asyncio.create_task(pulling)
            task.add_done_callback(lambda done: done.cancelled() or done.exception())
        await asyncio.wait({task}, timeout=_ANSWER_S)
        if not task.done():
            return encode(FinalSyncAnswer(holds_all=False))
        self._pulls.pop(request, None)
        task.result()
        return encode(FinalSyncAnswer(holds_all=True))


async def ask_for_final_sync(
    node: LocalNode, owner: DataNode, shard_id: int, index: int, changes: int, path: str = ABSORB_PATH
) -> bool:
    """Whether an owner holds all rows that this node has of a shard. Raises DSDBError where it cannot tell."""
    assert node.data_id is not None
    body = encode(FinalSyncRequest(shard_id, node.data_id, index, changes, node.started_ns))
    raw = await node.peers.call(owner.tcp_addr, "POST", path, body, timeout_s=_ASK_TIMEOUT_S)
    return decode_answer(raw, FinalSyncAnswer, owner.tcp_addr).holds_all


async def is_held_by_an_owner(
    node: LocalNode, detector: FailureDetector, shard_id: int, index: int, changes: int
) -> bool:
    """Whether an owner has confirmed that it holds all rows that this node, a former owner since ``index``, has.

    ``changes``: the shard's count of changes before the call; later changes are not confirmed.
    """
    place = lookups.find_shard(node.metadata.state, shard_id)
    if place is None or node.data_id is None or node.data_id in lookups.write_targets(place.shard):
        return False
    down = detector.down()
    for owner in sorted(place.shard.owners, key=lambda owner: owner in down):
        peer = lookups.data_node(node.metadata.state, owner)
        if peer is None:
            continue
        try:
            if await ask_for_final_sync(node, peer, shard_id, index, changes):
                return True
        except DSDBError as error:
            log.info("owner has not synced a moved shard yet", shard=shard_id, owner=owner, reason=error.message)
    return False
