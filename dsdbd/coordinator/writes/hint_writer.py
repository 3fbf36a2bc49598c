"""Writes hints for owners that missed a batch, so that this node can deliver the batch when they recover."""

from __future__ import annotations

from typing import TYPE_CHECKING

import structlog

from dsdbd.errors import DSDBError, Unavailable
from dsdbd.meta.state import hosts

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.writes.replicated_batch import ReplicatedBatch
    from dsdbd.replication.handoff.service import HintedHandoff

log = structlog.get_logger("write")
_MAX_NODES_TRIED = 3


class HintWriter:
    """Writes hints for the batches that this node coordinates. Must be used on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector, handoff: HintedHandoff) -> None:
        self._node = node
        self._detector = detector
        self._handoff = handoff

    def is_durable(self) -> bool:
        """Return True if a hint stored on this node may count as an acknowledgement of a write.

        Returns False while this node is draining, because its disk is about to leave the cluster.
        """
        return self._handoff.is_open and not self._is_draining()

    async def write_for_owners(self, write: ReplicatedBatch) -> None:
        """Write a hint for each owner that may be missing the batch. Call after all owners have responded or failed."""
        count = write.count
        for owner in write.missed_by:
            if await self.write(owner, write):
                count.hints += 1
                if count.remote_hint_counts and count.confirmed == count.required - 1 and not count.has_remote_hint:
                    count.has_remote_hint = await self._ensure_remote_hint(owner, write)
            write.decide()
        if self._handoff.is_open and count.confirmed:
            for owner in write.refused_by:
                # An owner may reject a batch that others stored, for example if it has not yet applied a delete of the
                # field's old type. Repair applies the delete and the write in the right order.
                self._handoff.note_lost_hints(owner, [write.key])

    async def write(self, owner: int, write: ReplicatedBatch) -> bool:
        """Write a hint for a node that may be missing the batch, and return True if the hint was written.

        No hint is written if the batch is definitely not stored on any owner, because the client was told that nothing
        was stored. Internal metrics also get no hints, because they would displace hints for user data; anti-entropy
        repairs them instead.
        """
        if write.key.database == self._node.config.monitor.store_database:
            return False
        count = write.count
        may_be_stored = count.confirmed or count.unknown or count.older_version_stored
        if not self._handoff.is_open or not (may_be_stored or count.hints_count):
            return False
        try:
            await self._handoff.add_hint(owner, write.key, write.encoded)
        except Unavailable as error:
            log.warning("hint not written", owner=owner, shard=write.key.shard_id, reason=error.message)
            return False
        return True

    async def _ensure_remote_hint(self, owner: int, write: ReplicatedBatch) -> bool:
        """Ensure that a hint for the owner is stored on a host that has no replica, and return True on success.

        The local hint is sufficient if this host has no replica. Otherwise the hint is sent to another host.
        """
        node, state = self._node, self._node.metadata.state
        if hosts.process_ids(state, node.data_id).isdisjoint(write.confirmed_by):
            return not self._is_draining()
        down = self._detector.down()
        taken = {one.host for one in state.data_nodes if one.id in write.confirmed_by}
        others = [
            other for other in state.data_nodes if not (other.id in write.sent_to or other.id in down or other.draining)
        ]
        others = sorted((one for one in others if one.host not in taken), key=lambda one: one.process)
        path = f"/internal/shards/{write.key.shard_id}?index={state.index}&hint={owner}"
        timeout_s = node.config.cluster.shard_writer_timeout_s
        for other in others[:_MAX_NODES_TRIED]:
            try:
                await node.peers.call(other.tcp_addr, "POST", path, write.encoded, timeout_s=timeout_s)
            except DSDBError as error:
                log.info("hint refused by another node", node=other.id, owner=owner, reason=error.message)
            else:
                return True
        return False

    def _is_draining(self) -> bool:
        own = self._node.data_id
        return any(node.draining and node.id == own for node in self._node.metadata.state.data_nodes)
