"""JSON bodies of the node-to-node requests about membership."""

from __future__ import annotations

import msgspec

from dsdbd.cluster.membership.join_decision import Hello

PROTOCOL = 1
"""The version of the node-to-node API. A node cannot join through a member that uses a different version."""


class Member(msgspec.Struct, frozen=True):
    """The identity and addresses of a registered node."""

    id: int
    uuid: str
    http_addr: str
    tcp_addr: str


class HelloResponse(msgspec.Struct, frozen=True):
    """The response to ``GET /cluster/hello``; ``removed`` is set if the requesting node has been removed."""

    protocol: int
    uuid: str
    version: str
    meta_addr: str
    tcp_addr: str
    cluster_id: str
    join: tuple[str, ...]
    heard: tuple[str, ...]
    can_found: bool
    ready: bool
    waiting: str
    applied_index: int
    leader: str
    meta_nodes: tuple[Member, ...]
    removed: str = ""
    feature_level: int = 0
    """The ``FEATURE_LEVEL`` that the node supports. Version 0.1.0 does not send it."""
    recovered_ns: int = 0
    """The time of the last metadata recovery known to the node (``MetaState.recovered_ns``)."""
    voters: tuple[str, ...] = ()
    """The Raft addresses of the voters; empty if the responding node is not a voter."""
    processes: int = 0
    """The registered number of processes of the node's host, or 0 while the cluster admits no further processes."""


class Offer(msgspec.Struct, frozen=True):
    """The response to ``GET /cluster/offer``: a node's identity, and the address of its client API."""

    hello: Hello
    api: str


class JoinRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The body of ``POST /cluster/prepare`` and ``POST /join``.

    ``meta_http_addr`` is empty for a node without the meta role, and ``data_http_addr`` for a node without the data
    role. ``former_addr`` is the previous address of a member that has moved and still votes under that address.
    ``replaces_lost_node`` asks the leader to drop the member at ``tcp_addr``; releases before 0.3.0 reject this field.
    ``first_uuid`` and ``process`` identify a further process of a host, and are sent only from feature level 9.
    """

    protocol: int
    uuid: str
    version: str
    tcp_addr: str
    meta_http_addr: str
    data_http_addr: str
    former_addr: str = ""
    replaces_lost_node: bool = False
    first_uuid: str = ""
    process: int = 1


class PrepareResponse(msgspec.Struct, frozen=True):
    """The response to ``POST /cluster/prepare``, which describes the cluster that a node may join.

    It holds the cluster ID, the voters' Raft addresses and the time of the last recovery from a lost quorum.
    """

    cluster_id: str
    voters: tuple[str, ...]
    recovered_ns: int = 0


class JoinResponse(msgspec.Struct, frozen=True):
    """The IDs assigned to a node (None for a role that it lacks), and whether it is now a voter."""

    cluster_id: str
    meta_id: int | None
    data_id: int | None
    votes: bool = True


class AddressChange(msgspec.Struct, frozen=True):
    """The body of ``POST /cluster/moved``, which announces that a member has moved to ``address``."""

    uuid: str
    former: tuple[str, ...]
    address: str
    generation: tuple[int, int] | None = None
    """The generation of the member's directories. If ``former`` is empty, the message only reports this value."""


class AddressChangeResponse(msgspec.Struct, frozen=True):
    """The response to an address change.

    ``known`` is True if the responder's metadata, as of ``applied_index``, has the new address.
    """

    known: bool
    applied_index: int
    addresses: tuple[str, ...] = ()
    """The addresses that other nodes have announced, through which moved nodes find each other."""


class VoteOffer(msgspec.Struct, frozen=True):
    """The body of ``POST /cluster/vote``, which tells a node that it is about to become a voter.

    ``voters`` holds the current voters' Raft addresses, and ``recovered_ns`` the time of their last metadata recovery.
    """

    voters: tuple[str, ...]
    recovered_ns: int = 0


class LeaveRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The body of ``POST /leave``, which removes the meta node or data node with the given ``id`` from the cluster.

    ``role`` is ``meta``, ``data``, or empty to match either. ``may_return`` lets the node register in this role again,
    because only its configuration has changed. Nodes at feature level 0 do not support that field.
    """

    id: int
    role: str = ""
    force: bool = False
    may_return: bool = False


class LeaveResponse(msgspec.Struct, frozen=True):
    """The response to ``POST /leave``; ``index`` is a metadata index that includes the node's removal."""

    index: int


class QueryActivity(msgspec.Struct, frozen=True):
    """A running query. ``killed`` is True if the query has been cancelled but has not stopped yet."""

    qid: int
    text: str
    database: str
    user: str
    address: str
    """The client's address; empty for a query that the node runs internally."""
    duration_s: float
    killed: bool
    databases: tuple[str, ...] | None = None
    """The databases that another user must be able to read to see the query. None restricts the query to its own user
    and administrators: it is SQL, requires an administrator, or runs on a node of version 0.2.0."""


class SlowQuery(msgspec.Struct, frozen=True):
    """A finished query in the slow query list, with the user and client address that issued it."""

    text: str
    database: str
    user: str
    address: str
    started_ns: int
    duration_s: float
    ended: str
    """How the query ended: ``done``, ``failed``, ``killed``, ``timed out`` or ``broken off``.

    ``broken off`` means that the client did not receive the whole response.
    """


class WriteRate(msgspec.Struct, frozen=True):
    """The write rate, in points per second, of a measurement or (if ``database`` is empty) of a client."""

    database: str
    name: str
    points: float


class NodeActivity(msgspec.Struct, frozen=True):
    """A node's current activity. Rates are per second, averaged over the last ten seconds."""

    uptime_s: float
    points: float
    """The number of points per second that clients sent to this node."""
    writes: float
    queries: float
    processor: float
    """The CPU usage of the process, in cores."""
    processors: int
    memory_bytes: int
    memory_total_bytes: int
    disk_free_bytes: int
    """The free space on the node's file system with the lowest percentage of free space."""
    disk_total_bytes: int
    running: int
    """The number of running queries; ``oldest_queries`` lists the oldest hundred."""
    oldest_queries: tuple[QueryActivity, ...]
    measurements: tuple[WriteRate, ...]
    senders: tuple[WriteRate, ...]
    slow_queries: tuple[SlowQuery, ...] = ()
    """The slowest queries that finished within the last hour, slowest first."""


class BalancingStatus(msgspec.Struct, frozen=True):
    """The progress of automatic balancing. ``state`` is balanced, planning, moving, limited, paused or off."""

    state: str
    message: str = ""
    moves_done: int = 0
    moves_total: int = 0
    bytes_left: int = 0


class StatusResponse(msgspec.Struct, frozen=True):
    """The response to ``GET /cluster/state``: the parts of ``/cluster/status`` that are local to one node."""

    uuid: str
    version: str
    applied_index: int
    commit_index: int
    term: int
    leader: str
    problems: tuple[str, ...]
    kept_bytes: int = 0
    """The total size of the hints queued on the node."""
    copied_bytes: int = 0
    """The bytes received so far by incoming shard transfers."""
    silent: tuple[str, ...] = ()
    """The addresses of the peers that the node considers down."""
    notices: tuple[str, ...] = ()
    """Informational messages for administrators that do not fail any health check."""
    activity: NodeActivity | None = None
    """The node's current queries and load, if requested with ``?activity=1``. Version 0.1.0 does not send them."""
    kept_for: dict[int, int] = {}
    """The size of the queued hints, keyed by target data node ID."""
    encrypts: bool | None = None
    """Whether the node encrypts connections to other nodes; None from version 0.1.0, which cannot."""
    voters: tuple[str, ...] = ()
    """The Raft addresses of the voters; empty if the responding node is not a voter."""
    balancing: BalancingStatus | None = None
    """Only the leader reports the progress of balancing."""
    slow: dict[str, str] = {}
    """A message about each peer that the node finds slow, keyed by address."""
    lacks_disk: bool = False
    """Whether the node cannot serve its shards because its data or WAL directory is unusable."""


def encode(message: msgspec.Struct) -> bytes:
    """Encode a message as JSON."""
    return msgspec.json.encode(message)
