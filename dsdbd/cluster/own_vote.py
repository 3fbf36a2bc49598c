"""The part of this node in Raft: it votes, is about to, or follows the nodes that do.

A meta node may vote. Whether it does is for the leader to decide: it offers a vote, the node starts Raft as a learner,
and gets the vote when it has caught up. A node without a vote keeps no Raft log; it follows the metadata like a data
node. ``Identity.follows`` says which of the two a node was when it stopped.

The log of a node that begins to follow goes, except after a recovery (``dsdbd.meta.recovery``): then it is laid aside,
because it may hold the only trace of what the recovery gave up.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING, Protocol

import msgspec
import structlog

from dsdbd.cluster.metadata_follower import MetadataFollower
from dsdbd.errors import DSDBError, MembershipRefused, StartError, StorageCorrupt
from dsdbd.meta.identity import Phase, replace_member
from dsdbd.meta.raft import RaftNode, RaftTimings
from dsdbd.meta.raft_backend import MetadataStateMachine, RaftBackend, creates_objects
from dsdbd.meta.stored_metadata import CACHE_NAME, read_metadata, write_cache
from dsdbd.system.durable_files import fsync_dir, remove_tree

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.metadata import Backend
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("daemon")
_CATCH_UP_S = 30.0
"""The leader waits less for a node to which it has offered a vote."""


class RaftListener(Protocol):
    """Accepts Raft connections for this node."""

    def open_raft(self, raft: RaftNode) -> None:
        """Pass them to this Raft node."""
        ...

    def close_raft(self) -> None:
        """Refuse them."""
        ...


class OwnVote:
    """Starts Raft or a follower of the metadata, and changes between the two; to be used on the event loop."""

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self._listener: RaftListener | None = None
        self._changing = asyncio.Lock()
        self._started = asyncio.Event()
        self._offered_s = float("-inf")

    async def start(self, listener: RaftListener) -> None:
        """Continue as the node that the identity describes; the stored metadata is there on return.

        Raises StorageCorrupt, StartError.
        """
        self._listener = listener
        identity, is_member = self._identity, self._identity.phase is Phase.MEMBER
        if identity.follows or (identity.meta_id is None if is_member else not self._node.config.meta.enabled):
            await self._make_follower(identity.voters).start()
        else:
            self._refuse_lost_log(identity)
            await self._start_raft()
            self._refuse_half_recovery(identity)
        self._started.set()

    async def take(self, voters: tuple[str, ...], recovered_ns: int) -> None:
        """Start Raft as a learner of these voters, who are about to give this node a vote; idempotent.

        Raises MembershipRefused where this node may not vote, and the errors of a start.
        """
        # The node serves requests while it starts, and an offer at that time would start a second Raft instance.
        await self._started.wait()
        # The offer may come before a probe has told of the recovery.
        await self.yield_to_recovery(recovered_ns)
        async with self._changing:
            node, raft = self._node, self._node.metadata.raft
            if recovered_ns < self._identity.recovered_ns:
                raise MembershipRefused(f"{node.addresses.tcp} follows metadata that were recovered since")
            if not node.config.meta.enabled or self._identity.meta_id is None:
                raise MembershipRefused(f"{node.addresses.tcp} may not vote: [meta] enabled is false there")
            if raft is not None and not raft.status().removed:
                # A node that is changing its address is a learner already, and must now keep its log.
                self._offered_s = time.monotonic()
                return
            await node.update_identity(
                follows=True, voters=voters, recovered_ns=recovered_ns, tcp_addr=node.addresses.tcp
            )
            await self._end_backend(node.metadata.backend)
            await asyncio.to_thread(self._lay_aside)
            await self._start_raft()
            # From here on a missing log is an error, because it will hold votes.
            await node.update_identity(follows=False)
            self._offered_s = time.monotonic()
        log.info("vote offered, catching up with the voters", voters=list(voters))

    async def change_address(self, voters: tuple[str, ...]) -> Identity:
        """Start Raft again under this node's new address: the voters have ended the vote of the former one.

        The stored identity, which is returned, is that of a node that joins: a crash leaves one that gets a vote.
        """
        async with self._changing:
            node = self._node
            # The phase is ``joining`` on disk only: the running node remains a member and keeps serving requests.
            node.identity = msgspec.structs.replace(self._identity, tcp_addr=node.addresses.tcp, voters=voters)
            joining = msgspec.structs.replace(node.identity, phase=Phase.JOINING)
            await node.save_identity(phase=Phase.JOINING)
            await self._end_backend(node.metadata.backend)
            await self._start_raft()
            return joining

    async def give_up(self, voters: tuple[str, ...], *, may_return: bool) -> None:
        """Follow the voters: the cluster has taken this node's vote; ``may_return``: it may get one again.

        The identity is stored before the log goes, so a crash between leaves a directory nobody reads.
        """
        async with self._changing:
            node = self._node
            meta_id = self._identity.meta_id if may_return else None
            if node.metadata.raft is None:
                if meta_id != self._identity.meta_id:
                    log.warning("meta role removed, continuing as a data node", meta_id=self._identity.meta_id)
                    await node.update_identity(follows=False, meta_id=None)
                return
            if may_return and time.monotonic() - self._offered_s < _CATCH_UP_S:
                # The offer is newer than the end of an earlier vote, and than a join response that gave no vote.
                if self._identity.follows:
                    await node.update_identity(follows=False)
                return
            if may_return:
                log.info("vote given to another node, following the metadata")
            else:
                log.warning("meta role removed, continuing as a data node", meta_id=self._identity.meta_id)
            ended = node.metadata.backend
            follower = self._make_follower(voters)
            await node.update_identity(follows=may_return, voters=voters, meta_id=meta_id, tcp_addr=node.addresses.tcp)
            await self._end_backend(ended)
            try:
                await asyncio.to_thread(remove_tree, node.config.meta.dir / "raft")
            except OSError as error:
                log.warning("old Raft data cannot be removed; it is not used any more", reason=error.strerror)
            await follower.start()

    async def yield_to_recovery(self, recovered_ns: int) -> None:
        """Follow metadata that were recovered since this node's Raft log was written, which is laid aside.

        Before the start, too, so that former voters do not elect a leader of their own.
        """
        async with self._changing:
            identity, node = self._identity, self._node
            has_log = identity.phase is Phase.MEMBER and identity.meta_id is not None and not identity.follows
            if recovered_ns <= identity.recovered_ns or not has_log:
                return
            ended, directory = node.metadata.backend, node.config.meta.dir
            state = node.metadata.state if ended else (await asyncio.to_thread(read_metadata, directory)).state
            # It names the nodes to follow, and serves until one of them answers.
            await asyncio.to_thread(write_cache, directory / CACHE_NAME, state)
            await node.update_identity(follows=True, recovered_ns=recovered_ns)
            follower = None if ended is None else self._make_follower(identity.voters)
            await self._end_backend(ended)
            place = await asyncio.to_thread(self._lay_aside)
            log.warning("metadata were recovered at another node, following that", former_log=str(place))
            if follower is not None:
                await follower.start()

    # --- steps

    @property
    def _identity(self) -> Identity:
        assert self._node.identity is not None
        return self._node.identity

    def _make_follower(self, first_nodes: tuple[str, ...]) -> MetadataFollower:
        node = self._node
        node.metadata.backend = follower = MetadataFollower(
            metadata=node.metadata,
            peers=node.peers,
            meta_dir=node.config.meta.dir,
            own_address=node.addresses.tcp,
            first_nodes=first_nodes,
            join=node.join,
            on_fatal=node.fail,
        )
        return follower

    async def _end_backend(self, backend: Backend | None) -> None:
        if backend is not None and backend.raft is not None and self._listener is not None:
            self._listener.close_raft()
        if backend is not None:
            await backend.stop()

    def _lay_aside(self) -> Path | None:
        """Move a Raft log that does not count any more to another name."""
        directory = self._node.config.meta.dir / "raft"
        if not (directory / "raft.journal").exists():
            return None
        place = directory.with_name(f"raft.before-{time.time_ns()}")
        directory.rename(place)
        fsync_dir(place.parent)
        return place

    async def _start_raft(self) -> None:
        node, identity, loop = self._node, self._identity, asyncio.get_running_loop()
        config = node.config
        known = node.metadata.state.index

        # Raft calls these three on its own thread.
        def publish(state: MetaState) -> None:
            # A learner applies what this node has followed before.
            if state.index >= known:
                node.metadata.publish(state)

        def fatal(error: DSDBError) -> None:
            loop.call_soon_threadsafe(node.fail, error)

        def refused(peer: str, sentence: str) -> None:
            if node.peers.current(peer) != peer:
                return  # the peer has a new address, and its vote is about to follow
            log.warning("peer refused", peer=peer, reason=sentence)
            loop.call_soon_threadsafe(node.refused_peers.note, peer, sentence)

        if identity.tcp_addr != node.addresses.tcp:
            # Its vote belongs to the former address until the leader has changed that (``membership.renaming``).
            node.peers.follow(identity.tcp_addr, node.addresses.tcp)
        raft = RaftNode(
            self_address=identity.tcp_addr,
            data_dir=config.meta.dir / "raft",
            bootstrap=identity.voters,
            machine=MetadataStateMachine(publish),
            cluster_id=identity.raft_cluster,
            timings=RaftTimings(
                election_timeout_s=max(config.meta.election_timeout_s, config.meta.heartbeat_timeout_s),
                leader_lease_s=config.meta.leader_lease_timeout_s,
                # More than ten heartbeats in an election timeout are of no use: no write waits for one.
                append_period_s=max(config.meta.commit_timeout_s, config.meta.election_timeout_s / 10),
            ),
            on_fatal=fatal,
            on_refused=refused,
            creates=creates_objects,
            abstains=self._marks.has_old_metadata,
            locate=node.peers.current,
            security=node.peers.security,
        )
        await _start_whole(raft)
        node.metadata.backend = RaftBackend(raft)
        assert self._listener is not None
        self._listener.open_raft(raft)

    def _refuse_lost_log(self, identity: Identity) -> None:
        """Without its log the node would not know its votes, and could vote twice in the same term."""
        directory = self._node.config.meta.dir / "raft"
        if identity.phase is Phase.MEMBER and not (directory / "raft.journal").exists():
            raise StorageCorrupt(
                f"the Raft journal in {directory} is gone, but this node is a meta node of cluster "
                f"{identity.cluster_id}. Restore the directory; if there is no copy, "
                f"{replace_member(identity.meta_id, identity.data_id)}."
            )

    def _refuse_half_recovery(self, identity: Identity) -> None:
        """By its log this node has a vote from before a recovery, by its identity it was recovered."""
        raft, state = self._node.metadata.raft, self._node.metadata.state
        votes = raft is not None and identity.tcp_addr in raft.status().voters
        if votes and state.recovered_ns < identity.recovered_ns:
            raise StartError("the recovery of this node was interrupted: run dsdbd recover once more, then start it")


async def _start_whole(raft: RaftNode) -> None:
    """Start a Raft node; a daemon that is told to stop meanwhile lets the start end first and then stops the node.

    A start broken off in the middle would leave its connections to a thread that is gone.
    """
    starting = asyncio.ensure_future(raft.start())
    try:
        await asyncio.shield(starting)
    except asyncio.CancelledError:
        with contextlib.suppress(DSDBError):
            await starting
            await raft.stop()
        raise
