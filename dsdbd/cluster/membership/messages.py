"""JSON bodies of the node-to-node requests about membership."""

from __future__ import annotations

import msgspec

from dsdbd.cluster.membership.link_reports import LinkReport
from dsdbd.cluster.membership.slowness import Latency
from dsdbd.meta.state.lineage import Lineage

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


class JoinRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """The body of ``POST /cluster/prepare`` and ``POST /join``.

    ``meta_http_addr`` is empty for a node without the meta role, and ``data_http_addr`` for a node without the data
    role. ``former_addr`` is the previous address of a member that has moved and still votes under that address.
    ``replaces_lost_node`` asks the leader to drop the member at ``tcp_addr``; releases before 0.3.0 reject this field.
    """

    protocol: int
    uuid: str
    version: str
    tcp_addr: str
    meta_http_addr: str
    data_http_addr: str
    former_addr: str = ""
    replaces_lost_node: bool = False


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
    """How the query ended: ``done``, ``killed``, ``timed out`` or ``broken off``.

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


class ProbeResponse(msgspec.Struct, frozen=True):
    """The response to ``GET /cluster/pulse``: the responder's identity, clock and state.

    - ``serves``: whether its storage is open.
    - ``settled``: whether its replicas matched those on all other owners at the last comparison.
    - ``clear_index``: the metadata index at which it held no stale replica (``StaleReplicas.clear_index``).
    - ``kept_for_s``: the maximum age of a hint that it still delivers.
    - ``version``: the newest write or delete version that it has issued or seen.
    - ``started_ns``: the start time of its process, by its own clock.
    - ``feature_level``: the feature level that it supports.
    - ``disk_number``: the generation number of its directories (``DiskMarks.number``).
    - ``remembered``: the generation number that it remembers for the probing node.
    - ``left_out``: whether it considers the probing node down.
    - ``owes``: whether it accepted writes that the probing node may be missing; None if it stores no hints.
    - ``cluster_file``: the digest of its cluster file.
    - ``recovered_ns``: the time of the last recovery in its metadata.
    - ``full``: whether its disks are too full to accept points.
    - ``known_at``: the address that it has for the probing node.
    - ``restricts_series``: whether it can currently reject new series; None from versions without a series check.
    """

    uuid: str
    now_ns: int
    serves: bool
    settled: bool = True
    clear_index: int = -1
    kept_for_s: float = -1.0
    version: int = 0
    started_ns: int = 0
    feature_level: int = 0
    disk_number: int = 0
    remembered: int = 0
    remembered_generation: tuple[int, int] = (0, 0)
    """The generation that the probing node has last reported."""
    is_witness: bool = True
    """Whether the node has a leader, or has received a generation from the probing node since its own startup."""
    left_out: bool = False
    owes: bool | None = None
    cluster_file: str = ""
    recovered_ns: int = 0
    full: bool = False
    known_at: str = ""
    restricts_series: bool | None = None
    expects_leader: bool = True
    """Whether the node is a Raft voter that has a leader or expects one shortly. Earlier releases omit this field."""
    protections: dict[str, bool] = {}
    """The node's encryption settings, as returned by ``own_protections``."""
    accepts_batch_lists: bool = False
    """Whether the node accepts the points of several shards and writes in a single request.

    Earlier releases do not.
    """
    links: list[LinkReport] | None = None
    """The node's own and relayed reports of broken links. Releases before 0.4.0 omit this field."""
    lineage: Lineage | None = None
    series_epoch: int | None = None
    """A number that changes when the node may have lost series. Releases before 0.4.0 omit this field."""
    generation: tuple[int, int] | None = None
    """The responder's ``DiskMarks.last_step``. Releases before 0.4.0 omit this field."""
    lag_s: float | None = None
    """The recent lag of the node's event loop. Releases before 0.4.0 omit this field, and cannot be set aside."""
    sync: Latency | None = None
    """The latency of the node's disk, if it is being measured."""
    sets_aside: bool = False
    """Whether the node's writes may not wait for the probing node, because that node is slow."""
    is_set_aside: bool = False
    """Whether any peer has set the node aside."""
    behind: frozenset[int] | None = None
    """The shards whose replicas on the node may be missing writes, or None if any of them may."""
    testimony: dict[str, frozenset[int]] = {}
    """The node's ``outages.Testimony`` about the probing node."""
    lost_data: bool = False
    """The responder's ``DiskMarks.may_have_lost_data``."""


def encode(message: msgspec.Struct) -> bytes:
    """Encode a message as JSON."""
    return msgspec.json.encode(message)
