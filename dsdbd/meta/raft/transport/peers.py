"""Assigns authenticated links to Raft peers, and passes messages between the links and pysyncobj.

This module performs no I/O and has no clock of its own.

A peer is a *voter* (in this node's configuration), a *learner* (it is joining, or was just removed) or *provisional*:
an authenticated node that claims to be a voter, but is not in this node's possibly stale configuration. Messages from a
provisional peer are accepted, because it may be the leader that sends the newer configuration; only a leader can
respond "not a member".

There is one link per pair of voters, normally opened by the node with the higher address. A node dials only the voters
in its own configuration, so a learner would never find a leader that was added after the learner last heard from the
cluster. ``reach`` connects the two nodes in that case.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, Protocol

from dsdbd import limits
from dsdbd.meta.raft.faults import RaftStopped
from dsdbd.meta.raft.library import Node, TCPNode, Transport, monotonic_s
from dsdbd.meta.raft.transport.handshake import PeerRole
from dsdbd.meta.raft.transport.messages import Message, check_message

_DUPLICATE_WINDOW_S: Final = 2.0
_REACH_S: Final = 3.0
"""How long this node keeps trying to connect to a Raft node outside its configuration after a call to ``reach``."""
_FROM_LEARNER_NODE: Final = frozenset(("next_node_idx", "apply_command", "apply_command_response"))

_HEARTBEAT: Final = frozenset(("append_entries", "next_node_idx"))


class Link(Protocol):
    """An authenticated, ordered stream of messages to one peer."""

    peer: str
    peer_role: PeerRole
    dialed: bool
    last_received_s: float

    def send_message(self, message: Message | None) -> bool:
        """Queue a message, or a keep-alive for None. Return False if the link is closed or its buffer is full."""
        ...

    def close(self) -> None:
        """Close the link; ``PeerTransport.lost`` is called immediately or later."""
        ...


class PeerTransport(Transport):  # type: ignore[misc]  # the library is untyped
    """The pysyncobj transport, running over links that are opened and authenticated elsewhere."""

    def __init__(self, self_address: str) -> None:
        super().__init__(None, None, None)
        self.self_address = self_address
        self.core: Any = None
        self.dials_all = False
        """Whether to dial every voter, because this node has moved and its peers do not know the new address."""
        self.open_for_messages = False
        """Whether to accept messages; False until the core has loaded and applied the log on disk."""
        self.nodes: set[Node] = set()
        self.links: dict[Node, Link] = {}
        self.learners: dict[str, Node] = {}
        self.last_contact_s: dict[str, float] = {}
        self.on_activity: Callable[[], None] = lambda: None
        self.on_wanted: Callable[[], None] = lambda: None
        self._node_of: dict[Link, Node] = {}
        self._reach_until_s: dict[str, float] = {}

    def attach(self, core: Any, others: list[Node]) -> None:
        """Attach the Raft core to the transport, and set the other voters as recovered from disk."""
        self.core = core
        self.nodes = set(others)

    def role(self) -> PeerRole:
        """Return the Raft role, voter or learner, that this node announces in a connection handshake.

        An uncommitted promotion does not count, because other nodes may not know of it, and only a learner receives the
        entries that roll it back.
        """
        return "voter" if self.core.vote_is_certain() else "joining"

    def reach(self, address: str) -> None:
        """Dial a node for the next few seconds, even if this node's configuration does not contain it.

        A leader calls this method for a learner that it is about to add. A node without a leader calls it for the
        leader that another member reports.
        """
        if address != self.self_address:
            self._reach_until_s[address] = monotonic_s() + _REACH_S
            self.on_wanted()

    def prepare_learner(self, address: str) -> tuple[str, ...]:
        """Return the initial voters for the new log of the node at ``address``. Called on the leader.

        The list excludes uncommitted changes, because a learner keeps each listed voter until a log entry removes it.
        Any link to an earlier learner at the same address is closed, so that its progress is not attributed to the new
        log.
        """
        self._drop_learner(address)
        voters: tuple[str, ...] = self.core.committed_voters()
        return voters

    def learner_lag(self, address: str) -> int | None:
        """Return how many entries a learner is behind, or None if this node is not replicating to it as the leader."""
        learner = self.learners.get(address)
        lag: int | None = None if learner is None else self.core.lag_of(learner)
        return lag

    # --- for the library

    @property
    def ready(self) -> bool:
        """Always True, because the dial loop opens connections independently of pysyncobj."""
        return True

    def addNode(self, node: Node) -> None:  # noqa: N802  the library's name
        """Treat ``node`` as a voter from now on, reusing any existing link to it."""
        self.nodes.add(node)
        learner = self.learners.pop(node.id, None)
        if learner is not None:
            link = self.links.pop(learner)
            self._onReadonlyNodeDisconnected(learner)
            self._bind(link, node)
        if node in self.links:
            self._onNodeConnected(node)
        self.on_wanted()

    def dropNode(self, node: Node) -> None:  # noqa: N802  the library's name
        """Treat ``node`` as a learner from now on, so that it receives the entry that removed it."""
        self.nodes.discard(node)
        self._reach_until_s.pop(node.id, None)
        link = self.links.pop(node, None)
        if link is not None:
            self._onNodeDisconnected(node)
            self._bind_learner(link)

    def send(self, node: Node, message: Message) -> bool:
        """Send a message from pysyncobj or from ``RaftCore`` to ``node``."""
        link = self._link_to(node)
        if link is not None and message.get("entries") and node not in self.nodes and self.core.is_removing(link.peer):
            # Withhold entries from a node whose removal is uncommitted. A node stops campaigning once it has its
            # removal entry, and if no other running node had that entry, its longer log would also make it reject every
            # candidate.
            message = {**message, "entries": []}
        outgoing = self.core.outgoing(message) if link is not None else None
        sent = link is not None and outgoing is not None and link.send_message(outgoing)
        if not sent and message["type"] == "apply_command" and "request_id" in message:
            # The library ignores a failed send, so fail the command here. Otherwise the proposer would wait forever.
            self.core.not_sent(message["request_id"])
        return sent

    def destroy(self) -> None:
        """Close every link."""
        self.open_for_messages = False
        for link in list(self._node_of):
            link.close()

    # --- for the links

    def opened(self, link: Link) -> None:
        """Start using a newly authenticated connection for its Raft peer, or close it if it is not wanted."""
        node = TCPNode(link.peer)
        if node in self.nodes or (link.peer_role == "voter" and not self.core.is_leader):
            self._serve_voter(link, node)
        elif link.peer_role == "joining" or link.dialed:
            # The accepting side of a link does not state its role; a leader dials only voters and learners.
            previous = self.links.get(self.learners.get(link.peer))
            if previous is not None and self._loses_to(link, previous):
                link.close()
                return
            self._drop_learner(link.peer)
            if len(self.learners) >= limits.MAX_RAFT_LEARNERS:
                link.close()
                return
            self._bind_learner(link)
        else:
            if not self.core.has_open_change():
                link.send_message({"type": "not_a_member"})
            link.close()
            return
        self.on_activity()

    def lost(self, link: Link) -> None:
        """Handle the loss of a link; idempotent."""
        node = self._node_of.pop(link, None)
        if node is None or self.links.get(node) is not link:
            return
        del self.links[node]
        self.core.store.cancelTransmisstion(node)
        if isinstance(node, TCPNode):
            if node in self.nodes:
                self._onNodeDisconnected(node)
            self.core.peer_lost(node)
        else:
            del self.learners[link.peer]
            self._onReadonlyNodeDisconnected(node)
        self.on_activity()

    def received(self, link: Link, value: object) -> None:
        """Validate a decoded message and pass it to the core. Raises ValueError if it is invalid."""
        node = self._node_of.get(link)
        message = check_message(value)
        self.last_contact_s[link.peer] = link.last_received_s
        if message["type"] == "not_a_member":
            self.core.told_not_a_member()
            return
        if node is None or not self.open_for_messages:
            return
        if not isinstance(node, TCPNode) and message["type"] not in _FROM_LEARNER_NODE:
            # The peer is a voter or the leader according to its own configuration, which is newer than this node's.
            node = TCPNode(link.peer)
        before = self.core.progress(node)
        try:
            if self.core.incoming(node, message):
                self._onMessageReceived(node, message)
        except OSError as error:
            self.core.storage_failed(error)
            link.close()
        except RaftStopped:
            link.close()
        if message["type"] not in _HEARTBEAT or before != self.core.progress(node):
            # A heartbeat that changes nothing does not trigger a tick, so that an idle node stays idle.
            self.on_activity()

    def dismiss_provisional(self) -> None:
        """After becoming leader, close the links to peers that are not in the Raft configuration.

        These provisional peers then reconnect and are told "not a member". A leader sends them nothing else, so they
        would otherwise wait on an idle link forever.
        """
        for link, node in list(self._node_of.items()):
            if isinstance(node, TCPNode) and node not in self.nodes:
                link.close()

    # --- for the dialer

    def wanted(self) -> list[str]:
        """Return the addresses that this node should dial and is not connected to."""
        now_s = monotonic_s()
        self._reach_until_s = {address: end_s for address, end_s in self._reach_until_s.items() if end_s > now_s}
        voters = [node.id for node in self.nodes if node not in self.links and self._should_dial(node)]
        return voters + [address for address in self._reach_until_s if self._link_to(TCPNode(address)) is None]

    def _should_dial(self, node: Node) -> bool:
        # Normally the node with the higher address dials. A leader dials every peer, because a peer may have been down
        # while the leader became a member. A node without a leader also dials every peer, because their configurations
        # may not include it.
        core = self.core
        larger = self.self_address > node.id or self.dials_all
        return larger or core.is_leader or core.is_isolated() or not core.vote_is_certain()

    # --- binding

    def _link_to(self, node: Node) -> Link | None:
        return self.links.get(node) or self.links.get(self.learners.get(node.id))

    def _loses_to(self, link: Link, previous: Link) -> bool:
        """Return True if a new link should be closed in favour of the existing link to the same peer.

        If two nodes dial each other simultaneously, both keep the link that the node with the higher address opened.
        """
        we_should_dial = self.self_address > link.peer
        crossed = previous.dialed != link.dialed and link.dialed != we_should_dial
        return crossed and monotonic_s() - previous.last_received_s < _DUPLICATE_WINDOW_S

    def _serve_voter(self, link: Link, node: Node) -> None:
        previous = self._link_to(node)
        if previous is not None:
            if self._loses_to(link, previous):
                link.close()
                return
            self._node_of.pop(previous, None)
            learner = self.learners.pop(node.id, None)
            if learner is not None:
                self.links.pop(learner, None)
                self._onReadonlyNodeDisconnected(learner)
            self.core.store.cancelTransmisstion(node)
            previous.close()
        self._bind(link, node)
        if node in self.nodes:
            self._onNodeConnected(node)
            # Repeat any pre-vote now, because a peer that has just started missed the previous round.
            self.core.prevote.ask_again()

    def _bind(self, link: Link, node: Node) -> None:
        self.links[node] = link
        self._node_of[link] = node

    def _drop_learner(self, address: str) -> None:
        link = self.links.get(self.learners.get(address))
        if link is not None:
            self.lost(link)
            link.close()

    def _bind_learner(self, link: Link) -> None:
        learner = Node("learner " + link.peer)
        self.learners[link.peer] = learner
        self._bind(link, learner)
        self._onReadonlyNodeConnected(learner)
