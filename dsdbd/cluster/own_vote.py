"""Manages this node's Raft role: voter, learner or metadata follower.

The leader decides which meta nodes vote. It sends an offer, the node starts Raft as a learner, and the leader promotes
it once it has caught up. A non-voter has no Raft log and follows the metadata like a data node. ``Identity.follows``
records the role across restarts.

A node that becomes a follower deletes its Raft log. After a recovery (``dsdbd.meta.recovery``) the log is renamed
instead, because it may be the only record of the changes that the recovery discarded.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from typing import TYPE_CHECKING, Protocol

import msgspec
import structlog

from dsdbd.cluster.metadata_follower import MetadataFollower, save_cache
from dsdbd.errors import DSDBError, MembershipRejected, StartError, StorageCorrupt
from dsdbd.meta.identity import Phase, replace_member
from dsdbd.meta.raft import RaftNode, RaftTimings
from dsdbd.meta.raft_backend import MetadataStateMachine, RaftBackend, creates_objects
from dsdbd.meta.stored_metadata import CACHE_NAME, read_cache, read_metadata, write_cache
from dsdbd.system.disk.durable_files import fsync_dir, remove_tree

if TYPE_CHECKING:
    from pathlib import Path

    from dsdbd.cluster.disks.marks import DiskMarks
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.meta.identity import Identity
    from dsdbd.meta.metadata import Backend
    from dsdbd.meta.state import MetaState

log = structlog.get_logger("daemon")
_CATCH_UP_S = 30.0
"""How long an offer of promotion to voter remains valid. It exceeds the leader's wait for the node to catch up."""


class RaftListener(Protocol):
    """Accepts Raft connections for this node."""

    def open_raft(self, raft: RaftNode) -> None:
        """Route incoming Raft connections to ``raft``."""
        ...

    def close_raft(self) -> None:
        """Stop accepting Raft connections."""
        ...


class OwnVote:
    """Starts either Raft or a metadata follower, and switches between them. Use it on the event loop."""

    def __init__(self, node: LocalNode, marks: DiskMarks) -> None:
        self._node = node
        self._marks = marks
        self._listener: RaftListener | None = None
        self._changing = asyncio.Lock()
        self._started = asyncio.Event()
        self._offered_s = float("-inf")

    async def start(self, listener: RaftListener) -> None:
        """Start as a Raft voter, learner or metadata follower, as recorded in this node's identity file.

        The stored metadata is loaded when this method returns. Raises StorageCorrupt and StartError.
        """
        self._listener = listener
        identity, is_member = self._identity, self._identity.phase is Phase.MEMBER
        if identity.follows or (identity.meta_id is None if is_member else not self._node.config.meta.enabled):
            await self._make_follower(identity.voters).start()
        else:
            self._check_raft_log_exists(identity)
            await self._start_raft()
            self._check_recovery_complete(identity)
            # The cache is newer than the log if the node stopped before it had caught up as a learner.
            if cached := await asyncio.to_thread(read_cache, self._node.config.meta.dir / CACHE_NAME):
                self._node.metadata.adopt(cached)
        self._started.set()

    async def take(self, voters: tuple[str, ...], recovered_ns: int) -> None:
        """Start Raft as a learner of ``voters``, which are about to promote this node; idempotent.

        Raises MembershipRejected if this node may not vote, and any error that ``start`` raises.
        """
        # The node serves requests while it starts, and an offer at that time would start a second Raft instance.
        await self._started.wait()
        # The offer may arrive before a probe has reported the recovery.
        await self.yield_to_recovery(recovered_ns)
        async with self._changing:
            node, raft = self._node, self._node.metadata.raft
            if recovered_ns < self._identity.recovered_ns:
                raise MembershipRejected(f"{node.addresses.tcp} already uses metadata from a later recovery")
            if not node.config.meta.enabled or self._identity.meta_id is None:
                raise MembershipRejected(f"{node.addresses.tcp} cannot vote: [meta] enabled is false on that node")
            if raft is not None and not raft.status().removed:
                # A node that is changing its address is already a learner, and must now keep its Raft log.
                self._offered_s = time.monotonic()
                return
            if raft is not None:
                await self._cache_metadata()
            await node.update_identity(
                follows=True, voters=voters, recovered_ns=recovered_ns, tcp_addr=node.addresses.tcp
            )
            await self._end_backend(node.metadata.backend)
            await asyncio.to_thread(self._archive_raft_log)
            await self._start_raft()
            # From now on, a missing Raft log is an error, because the log will record this node's votes.
            await node.update_identity(follows=False)
            self._offered_s = time.monotonic()
        log.info("vote offered, catching up with the voters", voters=list(voters))

    async def change_address(self, voters: tuple[str, ...]) -> Identity:
        """Restart Raft under this node's new address, after the voter at the previous address was removed.

        Stores and returns an identity in the phase ``joining``, so that the node is still promoted after a crash.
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
        """Become a metadata follower after this node was removed from the voters.

        ``may_return`` means that the node may become a voter again. The identity is stored before the Raft log is
        deleted, so a crash in between only leaves an unused directory.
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
                # A recent offer of promotion overrides an earlier demotion, or a join response that did not make this
                # node a voter.
                if self._identity.follows:
                    await node.update_identity(follows=False)
                return
            if may_return:
                log.info("vote given to another node, following the metadata")
            else:
                log.warning("meta role removed, continuing as a data node", meta_id=self._identity.meta_id)
            ended = node.metadata.backend
            await self._cache_metadata()
            follower = self._make_follower(voters)
            await node.update_identity(follows=may_return, voters=voters, meta_id=meta_id, tcp_addr=node.addresses.tcp)
            await self._end_backend(ended)
            try:
                await asyncio.to_thread(remove_tree, node.config.meta.dir / "raft")
            except OSError as error:
                log.warning("old Raft data cannot be removed; it is not used any more", reason=error.strerror)
            await follower.start()

    async def yield_to_recovery(self, recovered_ns: int) -> None:
        """Move this node's Raft log aside and stop voting if ``dsdbd recover`` was run on another node.

        The node then follows the recovered metadata. This check also runs before Raft starts, so that the previous
        voters do not elect a separate leader.
        """
        async with self._changing:
            identity, node = self._identity, self._node
            has_log = identity.phase is Phase.MEMBER and identity.meta_id is not None and not identity.follows
            if recovered_ns <= identity.recovered_ns or not has_log:
                return
            ended, directory = node.metadata.backend, node.config.meta.dir
            state = node.metadata.state if ended else (await asyncio.to_thread(read_metadata, directory)).state
            # The cached state lists the nodes to follow, and is served until one of them responds.
            await asyncio.to_thread(write_cache, directory / CACHE_NAME, state)
            await node.update_identity(follows=True, recovered_ns=recovered_ns)
            follower = None if ended is None else self._make_follower(identity.voters)
            await self._end_backend(ended)
            place = await asyncio.to_thread(self._archive_raft_log)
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
            is_stopping=node.fatal.done,
        )
        return follower

    async def _cache_metadata(self) -> None:
        """Cache the metadata before the Raft log is discarded, so that a stopped node always has a copy."""
        path, state = self._node.config.meta.dir / CACHE_NAME, self._node.metadata.state
        await asyncio.to_thread(save_cache, path, state)

    async def _end_backend(self, backend: Backend | None) -> None:
        if backend is not None and backend.raft is not None and self._listener is not None:
            self._listener.close_raft()
        if backend is not None:
            await backend.stop()

    def _archive_raft_log(self) -> Path | None:
        """Rename the obsolete Raft directory and return its new path, or None if there is no journal."""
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

        # Raft calls these three callbacks on its own thread.
        def publish(state: MetaState) -> None:
            # Do not publish an older state while a learner replays entries that this node has already seen as a
            # follower.
            if state.index >= known:
                node.metadata.publish(state)

        def fatal(error: DSDBError) -> None:
            loop.call_soon_threadsafe(node.fail, error)

        def refused(peer: str, sentence: str) -> None:
            if node.peers.current(peer) != peer:
                return  # the peer has moved, and its voter address is about to be updated
            log.warning("peer refused", peer=peer, reason=sentence)
            loop.call_soon_threadsafe(node.refused_peers.note, peer, sentence)

        if identity.tcp_addr != node.addresses.tcp:
            # The node votes under its previous address until the leader updates it (``membership.renaming``).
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
                # More than ten heartbeats per election timeout bring no benefit, because writes never wait for a
                # heartbeat.
                append_period_s=max(config.meta.commit_timeout_s, config.meta.election_timeout_s / 10),
            ),
            on_fatal=fatal,
            on_refused=refused,
            creates=creates_objects,
            abstains=self._marks.has_old_metadata,
            locate=node.peers.current,
            security=node.peers.security,
        )
        await _start_shielded(raft)
        node.metadata.backend = RaftBackend(raft)
        assert self._listener is not None
        self._listener.open_raft(raft)

    def _check_raft_log_exists(self, identity: Identity) -> None:
        """Raise StorageCorrupt if a voter's Raft log is missing, because it could vote twice in one term."""
        directory = self._node.config.meta.dir / "raft"
        if identity.phase is Phase.MEMBER and not (directory / "raft.journal").exists():
            raise StorageCorrupt(
                f"the Raft journal in {directory} is missing, but this node is a meta node of cluster "
                f"{identity.cluster_id}. Restore the directory; if there is no copy, "
                f"{replace_member(identity.meta_id, identity.data_id)}."
            )

    def _check_recovery_complete(self, identity: Identity) -> None:
        """Raise StartError if ``dsdbd recover`` was interrupted before it replaced the Raft log.

        In that case the identity file records a recovery that the Raft log does not reflect.
        """
        raft, state = self._node.metadata.raft, self._node.metadata.state
        votes = raft is not None and identity.tcp_addr in raft.status().voters
        if votes and state.recovered_ns < identity.recovered_ns:
            raise StartError("the recovery of this node was interrupted: run dsdbd recover again, then start the node")


async def _start_shielded(raft: RaftNode) -> None:
    """Start a Raft node; if cancelled, let the startup finish and then stop the node.

    An interrupted startup would leave connections attached to a thread that no longer exists.
    """
    starting = asyncio.ensure_future(raft.start())
    try:
        await asyncio.shield(starting)
    except asyncio.CancelledError:
        with contextlib.suppress(DSDBError):
            await starting
            await raft.stop()
        raise
