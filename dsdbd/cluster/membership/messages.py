"""JSON bodies of the node-to-node requests about membership."""

from __future__ import annotations

import msgspec

PROTOCOL = 1
"""Version of the node-to-node API; a node refuses to join through a member that speaks another one."""


class Member(msgspec.Struct, frozen=True):
    """One registered node as others address it."""

    id: int
    uuid: str
    http_addr: str
    tcp_addr: str


class HelloAnswer(msgspec.Struct, frozen=True):
    """Answer of ``GET /cluster/hello``; ``removed`` tells the asking node that it was dropped, and why."""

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
    """``FEATURE_LEVEL`` of its version; the first release does not send it."""
    recovered_ns: int = 0
    """As in its metadata (``MetaState.recovered_ns``)."""
    voters: tuple[str, ...] = ()
    """Raft addresses of the voters; empty on a node that has no vote."""


class JoinRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Body of ``POST /cluster/prepare`` and ``POST /join``.

    ``meta_http_addr`` is empty for a node without the meta role, ``data_http_addr`` for one without the data role.
    ``former_addr``: the address to which the vote of a member belongs that has another one now.
    """

    protocol: int
    uuid: str
    version: str
    tcp_addr: str
    meta_http_addr: str
    data_http_addr: str
    former_addr: str = ""


class PrepareAnswer(msgspec.Struct, frozen=True):
    """The cluster a node may join, its present voters (Raft addresses), and ``Identity.recovered_ns`` of these."""

    cluster_id: str
    voters: tuple[str, ...]
    recovered_ns: int = 0


class JoinAnswer(msgspec.Struct, frozen=True):
    """The ids a node was given; None for a role it does not have. ``votes``: whether it has a vote now."""

    cluster_id: str
    meta_id: int | None
    data_id: int | None
    votes: bool = True


class AddressChange(msgspec.Struct, frozen=True):
    """Body of ``POST /cluster/moved``: a member answers at ``address``, and no longer at the former ones."""

    uuid: str
    former: tuple[str, ...]
    address: str


class AddressChangeAnswer(msgspec.Struct, frozen=True):
    """``known``: the metadata of the answering node have the address. ``applied_index``: how new they are."""

    known: bool
    applied_index: int


class VoteOffer(msgspec.Struct, frozen=True):
    """Body of ``POST /cluster/vote``: the voters (Raft addresses) who are about to give the node a vote.

    ``recovered_ns``: as in PrepareAnswer.
    """

    voters: tuple[str, ...]
    recovered_ns: int = 0


class LeaveRequest(msgspec.Struct, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """Body of ``POST /leave``: drop registration ``id``; ``role`` is ``meta``, ``data`` or empty for either.

    ``may_return``: the node may register in this role again, because only its configuration has changed. Nodes of
    feature level 0 do not know it.
    """

    id: int
    role: str = ""
    force: bool = False
    may_return: bool = False


class LeaveAnswer(msgspec.Struct, frozen=True):
    """Answer of ``POST /leave``: metadata from this index on do not hold the registration."""

    index: int


class QueryActivity(msgspec.Struct, frozen=True):
    """A running query. ``killed``: it was told to end and has not done so yet."""

    qid: int
    text: str
    database: str
    user: str
    address: str
    """The client's; empty for a query that the node runs by itself."""
    duration_s: float
    killed: bool
    databases: tuple[str, ...] | None = None
    """The databases that another user must be able to read to see the query. None restricts the query to its own user
    and administrators: it is SQL, requires an administrator, or runs on a node of version 0.2.0."""


class SlowQuery(msgspec.Struct, frozen=True):
    """A query that has ended; ``user`` and ``address`` are as in QueryActivity."""

    text: str
    database: str
    user: str
    address: str
    started_ns: int
    duration_s: float
    ended: str
    """``done``, ``killed``, ``timed out``, or ``broken off`` where the client did not get the whole answer."""


class WriteRate(msgspec.Struct, frozen=True):
    """Points per second of a measurement, or of a sender (then ``database`` is empty)."""

    database: str
    name: str
    points: float


class NodeActivity(msgspec.Struct, frozen=True):
    """What a node does now. Rates are per second, over the last ten seconds."""

    uptime_s: float
    points: float
    """Points that clients sent to this node."""
    writes: float
    queries: float
    processor: float
    """Cores that the process keeps busy: 1.5 is one and a half."""
    processors: int
    memory_bytes: int
    memory_total_bytes: int
    disk_free_bytes: int
    """Of the file system of the node that has the smallest part of its space free."""
    disk_total_bytes: int
    running: int
    """Running queries; ``oldest_queries`` has the first hundred."""
    oldest_queries: tuple[QueryActivity, ...]
    measurements: tuple[WriteRate, ...]
    senders: tuple[WriteRate, ...]
    slow_queries: tuple[SlowQuery, ...] = ()
    """The slowest that ended within the last hour, the slowest first."""


class StatusAnswer(msgspec.Struct, frozen=True):
    """Answer of ``GET /cluster/state``: the parts of ``/cluster/status`` that only the node itself knows."""

    uuid: str
    version: str
    applied_index: int
    commit_index: int
    term: int
    leader: str
    problems: tuple[str, ...]
    kept_bytes: int = 0
    """Size of the hints it keeps."""
    copied_bytes: int = 0
    """Received bytes of the shard copies that are under way to it."""
    silent: tuple[str, ...] = ()
    """Addresses of the nodes that are down for it."""
    notices: tuple[str, ...] = ()
    """Notices for administrators about which no check fails."""
    activity: NodeActivity | None = None
    """With ``?activity=1``; the first release does not send it."""
    kept_for: dict[int, int] = {}
    """Size of the hints that it keeps, by the data node they are for."""
    encrypts: bool | None = None
    """Whether it encrypts connections to other nodes; the first release, which does not know how, sends nothing."""
    voters: tuple[str, ...] = ()
    """As in HelloAnswer."""


class ProbeAnswer(msgspec.Struct, frozen=True):
    """Answer of ``GET /cluster/pulse``: who answers, the time of its clock, and whether its storage is open.

    ``settled``: its replicas were equal to those of all other owners when they were last compared. ``clear_index``:
    index of the metadata by which it held no stale replica (``StaleReplicas.clear_index``). ``kept_for_s``: the
    greatest age at which it delivers a hint. ``version``: the newest version of a write or delete that it has given or
    seen. ``started_ns``: start of its process, by its clock. ``feature_level``: as in HelloAnswer. ``disk_number``: of
    its directories (``DiskMarks.number``); ``remembered``: the number that it remembers of the probing node.
    ``left_out``: the probing node counts as down for it. ``owes``: it took writes that the probing node may miss; None
    where it keeps no hints, so that it cannot tell. ``cluster_file``: digest of the file that it was started with.
    ``recovered_ns``: as in its metadata.
    ``full``: its disks have no room for points. ``known_at``: where it knows the probing node.
    ``restricts_series``: whether it can reject new series now; None from a version that has no series check.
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
    left_out: bool = False
    owes: bool | None = None
    cluster_file: str = ""
    recovered_ns: int = 0
    full: bool = False
    known_at: str = ""
    restricts_series: bool | None = None
    expects_leader: bool = True
    """Whether it votes, and has a leader or expects one within seconds. Earlier versions do not send this."""
    protections: dict[str, bool] = {}
    """As returned by ``own_protections``."""
    accepts_batch_lists: bool = False
    """Whether it accepts the batches of several shards and writes in one request. Earlier versions do not."""


def encode(message: msgspec.Struct) -> bytes:
    """JSON bytes of a message."""
    return msgspec.json.encode(message)
