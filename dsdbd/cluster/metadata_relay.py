"""Fetches the metadata through other nodes while this node has a broken link, is set aside or has no leader.

Such a node may not receive changes from the leader, and coordinators do not wait for it to learn of new shards. Its
reads would silently omit those shards. A peer with intact links knows every shard that has an acknowledged write
(``coordinator.metadata_propagation``), and its metadata contains only committed changes.

No fetch helps if the nodes' metadata has diverged (``meta.state.lineage``), so reads then warn or fail.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from dsdbd.cluster.membership.detection.peer_state import PROBE_PERIOD_S
from dsdbd.cluster.metadata_catch_up import MetadataCatchUp
from dsdbd.cluster.metadata_follower import LONG_POLL_S
from dsdbd.cluster.rpc.outcomes import polled_metadata
from dsdbd.errors import DSDBError
from dsdbd.meta.state import decode_state, hosts

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector

_TIMEOUT_S = 1.0
_ELECTION_S = 3.0
_RETRY_S = 0.05


class MetadataRelay:
    """Keeps the local metadata current during a partial partition. Use it on the event loop."""

    def __init__(self, node: LocalNode, detector: FailureDetector) -> None:
        self._node = node
        self._detector = detector
        self.catch_up = MetadataCatchUp(node, detector)
        self._awaits_leader = False
        """Whether the leader has yet to confirm the metadata after a broken link. Raft reconnects after the probes."""
        node.health.register_warnings("diverged", self._problems)

    def _divergence(self) -> str:
        peers = ", ".join(sorted(self._detector.diverged_peers))
        return peers and f"the metadata of this node has diverged from the metadata of {peers}"

    def _problems(self) -> list[str]:
        advice = (
            "which happens if a restored snapshot votes; stop all writers, keep the directories of every node, "
            "and follow the troubleshooting guide"
        )
        return [f"{problem}, {advice}"] if (problem := self._divergence()) else []

    @property
    def _is_bypassed(self) -> bool:
        return self._detector.has_broken_link or self._detector.slowness.is_set_aside

    @property
    def is_needed(self) -> bool:
        """Whether a read must call ``refresh`` first."""
        return self._is_bypassed or self._awaits_leader or bool(self._detector.diverged_peers)

    async def refresh(self) -> str:
        """Fetch the newest metadata. Return the reason if it may still be outdated, and otherwise an empty string."""
        if problem := self._divergence():
            return problem
        sources = self._detector.metadata_sources()
        if not sources and not self._is_bypassed:
            return ""  # As far as this node can tell, no other node is running.
        if any(await asyncio.gather(*map(self._fetch, sources))) or await self._reaches_leader():
            return ""
        cause = "this node is slow" if self._detector.slowness.is_set_aside else "a network link of this node is broken"
        return f"{cause}, and no other node has confirmed its list of shards"

    async def confirm(self, tolerated: int) -> int:
        """Bring the metadata up to date, and return the number of hosts that may still have newer metadata.

        This does not rely on the failure detector, which may notice a partition only after a write has succeeded.
        If the number would exceed ``tolerated``, the call waits for an election.
        """
        metadata = self._node.metadata
        if all(one.uuid == self._node.uuid for one in metadata.state.nodes):
            return 0
        if metadata.has_leader() and await self._reaches_leader():
            return 0
        unconfirmed = await self.unconfirmed_nodes()
        return 0 if unconfirmed > tolerated and await self._reaches_next_leader() else unconfirmed

    async def _reaches_next_leader(self) -> bool:
        """Retry ``_reaches_leader`` for the length of an election, which takes at least two reachable meta nodes."""
        loop, meta_nodes = asyncio.get_running_loop(), self._node.metadata.state.meta_nodes
        deadline_s = loop.time() + _ELECTION_S
        while loop.time() < deadline_s and sum(one.uuid not in self._detector.silent_peers() for one in meta_nodes) > 1:
            if await self._reaches_leader():
                return True
            await asyncio.sleep(_RETRY_S)
        return False

    async def unconfirmed_nodes(self) -> int:
        """Fetch the metadata from the other data nodes, and return on how many hosts one did not respond."""
        peers = [one for one in self._node.metadata.state.data_nodes if one.uuid != self._node.uuid]
        reachable = [one.tcp_addr for one in peers if one.uuid not in self._detector.silent_peers()]
        reachable = [address for address in reachable if address not in self._detector.diverged_peers]
        fetched = dict(zip(reachable, await asyncio.gather(*map(self._fetch, reachable)), strict=True))
        return hosts.count(one for one in peers if not fetched.get(one.tcp_addr))

    async def run(self) -> None:
        """Follow a peer's metadata while a link is broken, so that peers can use new shards here; until cancelled."""
        while True:
            if self._is_bypassed or self._awaits_leader:
                self._awaits_leader = is_broken = self._is_bypassed or not await self._reaches_leader()
                sources = self._detector.metadata_sources()
                if is_broken and sources and await self._fetch(sources[0], wait=True):
                    continue
            elif (
                self._detector.absence() is not None
                and not self.catch_up.caught_up
                and self._node.metadata.has_leader()
            ):
                with contextlib.suppress(DSDBError):  # The first request may arrive after the leader has failed.
                    await self.catch_up.catch_up()
            await self._node.solitude.pause(PROBE_PERIOD_S)

    async def _reaches_leader(self) -> bool:
        """Apply every committed change through the usual route, and return True on success."""
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await self._node.metadata.barrier(_TIMEOUT_S)
        except (DSDBError, TimeoutError):
            return False
        return True

    async def _fetch(self, address: str, *, wait: bool = False) -> bool:
        """Adopt a peer's metadata if it is newer, and return True if the peer responded. ``wait`` makes a long poll."""
        metadata = self._node.metadata
        path = f"/?index={metadata.state.index}&relay=1" + ("" if wait else "&leader=")
        timeout_s = _TIMEOUT_S + wait * LONG_POLL_S + self._node.peers.patience_s(address)
        try:
            raw = await self._node.peers.call(address, "GET", path, timeout_s=timeout_s)
            if (blob := polled_metadata(raw)[1]) is not None:
                metadata.adopt(await asyncio.to_thread(decode_state, blob))
        except DSDBError:
            return False
        return True
