"""Tracks whether the replicas that were lost with this node's previous disk have been restored.

The state is stored, so that it survives a restart, and it ends for good. Replicas that are missing later, for example
after a replication factor is raised, would otherwise make every node that was ever replaced unready at once.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from dsdbd.cluster.disks.identity import Restoration
from dsdbd.errors import DSDBError
from dsdbd.meta.refusals import named_shards
from dsdbd.meta.state import Role, hosts, lookups
from dsdbd.meta.state.layout import cached_per_layout

if TYPE_CHECKING:
    from collections.abc import Collection

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.state import MetaState
    from dsdbd.replication.takeovers import PendingTakeovers

_POLL_INTERVAL_S = 0.5
_BARRIER_TIMEOUT_S = 5.0


class LostReplicas:
    """Waits for the lost replicas, including those that the cluster restores on other nodes."""

    def __init__(self, node: LocalNode, marks: DiskMarks, takeovers: PendingTakeovers) -> None:
        self._node = node
        self._marks = marks
        self._takeovers = takeovers

    def why_not_restored(self) -> str:
        """Return the reason why no other node should be stopped yet, or "" if nothing is missing."""
        if self._marks.restoration is Restoration.DONE:
            return ""
        if missing := self._missing():
            return (
                f"this node replaces a lost disk, and the replicas of {named_shards(missing)} have not been restored "
                'yet: keep the other nodes running; "dsdb status" shows the progress'
            )
        return "this node has not confirmed yet that no replicas are missing"

    async def run(self) -> None:
        """Wait until no replica is missing according to the current metadata, and record that."""
        marks = self._marks
        while marks.restoration is not Restoration.DONE:
            if not marks.refill and not self._missing():
                # The health checks report a missing leader or an unwritable disk.
                with contextlib.suppress(DSDBError, OSError):
                    await self._node.metadata.barrier(_BARRIER_TIMEOUT_S)
                    if not self._missing():
                        await asyncio.to_thread(marks.restored)
            await asyncio.sleep(_POLL_INTERVAL_S)

    def _missing(self) -> list[int]:
        node, state = self._node, self._node.metadata.state
        has_predecessor = any(one.role is Role.DATA and one.tcp_addr == node.addresses.tcp for one in state.tombstones)
        if self._marks.restoration is Restoration.IF_REPLACEMENT and not has_predecessor:
            return []
        return sorted({*_short_of_replicas(state, node.paused_nodes()), *self._takeovers.by_shard})


@cached_per_layout
def _short_of_replicas(state: MetaState, paused: Collection[int]) -> list[int]:
    """Return the shards that have too few owners, unless no node could receive another replica."""
    host_of = hosts.by_id(state)
    receivers = {one.host for one in state.data_nodes if not one.draining and one.id not in paused}
    return [
        place.shard.id
        for place in lookups.all_shards(state)
        if len(place.shard.owners) < place.policy.replica_n
        and not receivers.issubset(map(host_of.get, place.shard.owners))
    ]
