"""The replicated metadata as one immutable value: nodes, databases, retention policies, shard groups, users.

No struct is changed in place. A command copies the path from the root to the changed object and shares the rest: the
dict of databases, the dict of one database's policies, and for a new shard group the tuple of references to that
policy's groups (about 0.2 ms for 10,000 groups in one policy). Field types are in a map whose copy costs √n.

Structs are encoded as MessagePack arrays, so a field may be added only at the end and with a default.
"""

from __future__ import annotations

import enum

import msgspec

from dsdbd.meta.state.descriptions import Descriptions
from dsdbd.meta.state.open_join import OpenJoin
from dsdbd.meta.state.persistent_map import PersistentMap
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions
from dsdbd.model.field_type import FieldType
from dsdbd.model.measurement_list import MeasurementList
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

FEATURE_LEVEL = 12
"""The highest version of the state machine's rules that this release supports.

A cluster adopts a level once all of its nodes support it. Level 0 is version 0.1.0. Level 2 adds zones, pauses and
non-voting meta nodes, and guarantees support for encryption, scheduled backups, secret renewal and address changes.
Level 3 adds downsampling, and guarantees support for calendar buckets and for changes to fields and tags.
Level 4 adds the read consistency of retention policies and the history of rewrites, and purges retained raw points
together with their database or retention policy.
Level 5 adds partition tags and fixed shard counts, and keeps the owners of shards the same from group to group.
Level 6 adds automatic balancing, and lets automatic replication factors follow a shrinking cluster.
Level 7 lets a shard group end before its newest point.
Level 8 adds exemptions from downsampling, raw points beside summaries, and renames onto existing series.
It also records expired time ranges, and the windows of continuous queries that need a backfill.
Level 9 adds hosts with several processes.
Level 10 adds database options and metric descriptions, and guarantees support for histograms in a single field.
Level 11 adds joins without a secret, and guarantees support for exact casts. It also records when a shard group ended
early, and up to which time the sources of continuous queries were deleted. A write can allow its owners a delay
or a deferred sync, and a retention policy can have a maximum size.
Level 12 adds API tokens, bucket names and DBRP mappings, and guarantees support for bcrypt password hashes.

Every node applies the log independently, so any new command, and any change to a command's effect, must be gated on
``MetaState.feature_level``. Otherwise the replicas of the metadata diverge.
"""
ROLE_SWITCHED_OFF = "[meta] enabled = false"
"""The removal reason recorded when a node disables one of its own roles.

From feature level 2, such a node may register in that role again.
"""
AUTOGEN = "autogen"
"""The name of the retention policy that is created automatically with a database."""
AUTOGEN_ALIAS = "default"
"""An alias of ``autogen``, accepted unless a retention policy actually has this name."""
INTERNAL_DATABASE = "_internal"
"""The database for DSDB's own metrics. At feature level 0, its automatic replication factor is 1."""

FieldTypes = dict[str, FieldType]
"""The field types of one measurement in one retention policy, keyed by field key."""


class Privilege(enum.IntEnum):
    """A user's privilege on one database, as a bit mask (read = 1, write = 2)."""

    NONE = 0
    READ = 1
    WRITE = 2
    ALL = 3


class SubscriptionMode(enum.Enum):
    """Whether a subscription sends every point to all destinations or distributes writes round-robin."""

    ALL = "ALL"
    ANY = "ANY"


class Role(enum.Enum):
    """The role in which a node is registered."""

    META = "meta"
    DATA = "data"
    QUERY = "query"
    """A query-only node; requires feature level 2."""

    def drop_statement(self, number: int) -> str:
        """Return the statement that removes a node in this role; query nodes use DROP DATA SERVER."""
        return f"DROP {'META' if self is Role.META else 'DATA'} SERVER {number}"


class MetaNode(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A node that is eligible to vote. Its ``host:port`` addresses are for the metadata HTTP API and Raft."""

    id: int
    uuid: str
    http_addr: str
    tcp_addr: str
    zone: str = ""
    """The node's configured rack, room or data centre (SetZone), or "" if it has none."""
    paused_until_ns: int = 0
    """The time until which the node is paused for maintenance (PauseNode)."""


class DataNode(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A node that stores points. Its ``host:port`` addresses are for the public API and node-to-node traffic."""

    id: int
    uuid: str
    http_addr: str
    tcp_addr: str
    draining: bool = False
    """Whether the node is being drained. It receives new shards only if there are too few other nodes."""
    zone: str = ""
    paused_until_ns: int = 0
    leaves: bool = False
    """Whether the node is removed from the cluster, with all its roles, once it has been drained."""
    pinned: bool = False
    """Whether an operator has excluded the node from automatic balancing (``dsdb node cancel``)."""
    first_uuid: str = ""
    """The UUID of the first process of the node's host (see ``hosts``), or "" if this is the first process."""
    process: int = 1
    processes: int = 1
    """The number of processes that the host should have."""

    @property
    def host(self) -> str:
        """The identity of the node's host, which is the UUID of its first process."""
        return self.first_uuid or self.uuid

    @property
    def is_surplus(self) -> bool:
        """Whether the node is draining into its siblings, because the number of processes was lowered."""
        return self.process > self.processes


class QueryNode(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A node that neither votes nor stores points; it serves queries and forwards writes to data nodes."""

    id: int
    uuid: str
    http_addr: str
    tcp_addr: str
    zone: str = ""
    paused_until_ns: int = 0


Node = MetaNode | DataNode | QueryNode


class Tombstone(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The record of a removed node, which prevents its UUID from registering in that role again."""

    id: int
    uuid: str
    role: Role
    http_addr: str
    tcp_addr: str
    removed_at_ns: int
    reason: str


class IncomingCopy(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A pending shard transfer to a data node.

    The target node receives the shard's writes, but serves no reads and does not count towards quorums. ``replaces`` is
    the owner that loses the shard when the transfer completes, or 0 for an additional replica. ``begun_ns`` is the time
    at which the transfer was assigned. ``is_automatic`` marks the transfers of automatic balancing.
    """

    node: int
    replaces: int = 0
    begun_ns: int = 0
    is_automatic: bool = False


class Shard(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A partition of a shard group. ``owners`` holds data node IDs, with the preferred owner first.

    ``incoming`` lists the pending transfers, whose targets are distinct non-owners. Transfers have no other state.
    """

    id: int
    owners: tuple[int, ...]
    incoming: tuple[IncomingCopy, ...] = ()
    former_owners: tuple[int, ...] = ()
    """The nodes from which the shard has moved since feature level 6. Balancing does not move it back to them."""


class Partition(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The tag whose value selects the shard of a series within a shard group (see ``partitions``).

    ``spread`` lists the tag values that are too busy for one shard, in ascending order.
    """

    tag: str
    spread: tuple[str, ...] = ()
    salt: int = 0
    """Selects another distribution of the tag values over the shards. Needs feature level 6."""


class ShardGroup(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The shards that cover the time range ``start_ns`` <= t < ``end_ns``.

    A hash selects the position of a series' shard, so ``partition`` and the number and order of ``shards`` never
    change. ``deleted_at_ns`` is None if and only if the group is live.
    """

    id: int
    start_ns: int
    end_ns: int
    shards: tuple[Shard, ...]
    deleted_at_ns: int | None = None
    downsampled_ns: int = 0
    """The interval to which the group's points were downsampled, or 0 if it has raw points."""
    source_id: int = 0
    """The ID of the shard group that this group summarizes, or 0."""
    partition: Partition | None = None
    original_end_ns: int | None = None
    """The end with which the group was created, if it was ended early."""
    ended_index: int = 0
    """The Raft index at which the group was ended early, or 0. Needs feature level 11."""

    @property
    def digest_range(self) -> tuple[int, int]:
        """The time range that the digests of the shards divide. It never changes, so that all replicas agree on it."""
        return self.start_ns, self.end_ns if self.original_end_ns is None else self.original_end_ns

    @property
    def last_visible_ns(self) -> int | None:
        """The time after which readers must ignore the stored rows (see ``group_ends``), or None."""
        return None if self.original_end_ns is None or self.downsampled_ns else self.end_ns - 1


class PendingEnd(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The announcement, at the Raft index ``index``, that a shard group may end at ``from_ns``."""

    from_ns: int
    index: int
    successor: ShardGroup | None = None
    """The hidden group that also receives the points from that time on. Needs feature level 7."""


class Subscription(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A subscription that forwards a retention policy's accepted writes to a list of URLs."""

    name: str
    mode: SubscriptionMode
    destinations: tuple[str, ...]


class ShortenedDuration(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The time at which a retention policy's duration was last shortened, and the previous duration."""

    at_ns: int
    from_ns: int


class SizeLimit(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A retention policy's MAX SIZE, with the time at which it was set and the highest shard group ID at that time."""

    max_bytes: int
    set_ns: int = 0
    last_group_id: int = 0
    previous_bytes: int = 0
    """The limit that UNDROP restores together with the shard groups that this limit has deleted, or 0 for none."""
    expired_before_ns: int | None = None
    """The end of the newest shard group that this limit has deleted. Older points are rejected."""


class DownsamplingRule(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A retention policy's DOWNSAMPLE clause, and the time at which it was set."""

    interval_ns: int
    after_ns: int
    set_ns: int = 0
    exempt: MeasurementList = MeasurementList()

    def exempts(self, measurement: str) -> bool:
        """Return whether the EXCEPT list keeps the raw points of a measurement."""
        return measurement in self.exempt


class DbrpMapping(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Further names by which InfluxDB 1.x clients reach a bucket. A default mapping needs only the database name."""

    database: str
    policy: str
    is_default: bool = False


class Bucket(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The names by which InfluxDB 2.x clients know a retention policy (see ``buckets``). Only ``name`` is required."""

    name: str
    id: str = ""
    organization_id: str = ""
    organization: str = ""
    mappings: tuple[DbrpMapping, ...] = ()


class RetentionPolicy(msgspec.Struct, frozen=True, array_like=True):
    """A retention policy: its duration, replication factor and shard groups.

    ``shard_groups`` holds the live groups, disjoint and sorted by start. ``deleted_groups`` holds the groups whose
    shards the nodes delete from disk, oldest first, until PruneShardGroups removes them. ``schema`` maps measurements
    to their field types.
    """

    name: str
    duration_ns: int
    """The retention period; 0 means that points never expire."""
    shard_group_duration_ns: int
    replica_n: int
    """The replication factor. A shard group that is created with fewer data nodes has fewer replicas."""
    shard_groups: tuple[ShardGroup, ...] = ()
    deleted_groups: tuple[ShardGroup, ...] = ()
    subscriptions: tuple[Subscription, ...] = ()
    schema: PersistentMap[FieldTypes] = PersistentMap()
    replica_auto: bool = False
    """Whether the replication factor is automatic, so that RaiseReplication raises it as data nodes join."""
    stored_as: tuple[str, str] | None = None
    """The original database and retention policy names, still used in shard paths after UNDROP … AS, or None."""
    shortened: ShortenedDuration | None = None
    consistency: str | None = None
    """The default write consistency level (``coordinator.writes.consistency``); None means all live owners."""
    downsampling: DownsamplingRule | None = None
    raw_from_ns: int | None = None
    """A time from which there are no summaries and no group is being downsampled; None if there never were any."""
    read_consistency: str | None = None
    """The consistency level of queries that specify none: one or quorum. None means one."""
    partition_by: str | bool = True
    """The partition tag of new shard groups. True lets DSDB choose the tag, and False disables partitioning."""
    shard_count: int = 0
    """The number of shards in new shard groups, or 0 to derive it from the number of data nodes."""
    pending_end: PendingEnd | None = None
    expired_before_ns: int | None = None
    """The end of the oldest shard groups that were deleted and have left ``deleted_groups``. Needs feature level 8."""
    size_limit: SizeLimit | None = None
    """Needs feature level 11."""
    bucket: Bucket | None = None
    """Needs feature level 12."""


class MissedRange(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Windows of a continuous query that need a backfill, and the Raft index at which this was last recorded."""

    start_ns: int
    end_ns: int
    index: int


class ContinuousQuery(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A continuous query; ``query`` is the full, normalized CREATE CONTINUOUS QUERY statement."""

    name: str
    query: str
    last_run_ns: int | None = None
    """The end of the last time interval that the continuous query has computed, or None before its first run.

    See ``dsdbd.coordinator.continuous.schedule``.
    """
    missed: tuple[MissedRange, ...] = ()
    """Disjoint and sorted by time. Needs feature level 8."""
    pruned_ns: int = 0
    """The latest time up to which a delete has removed all points of a source, or 0. Needs feature level 11."""


class SchemaChange(msgspec.Struct, frozen=True, array_like=True):
    """An ALTER MEASUREMENT statement, which the node with the UUID ``node`` has started."""

    id: str
    statement: str
    measurements: tuple[str, ...]
    node: str
    version: int = 0
    """The write version of the rewritten points, or 0 while the statement is being checked and has changed nothing."""
    newest_copied: int = 0
    """The newest version with which a client wrote any of the rewritten rows; 0 before feature level 4."""
    newest_dropped: int = 0
    """The newest version with which a client wrote a value that DROP FIELD removes."""
    newest_summary: int = 0
    """The newest version with which downsampling wrote any of the rewritten rows."""
    is_merge: bool = False
    """Whether some rows already had the new measurement name or tag value. Needs feature level 8."""


class Database(msgspec.Struct, frozen=True, array_like=True):
    """A database; ``policies`` and ``continuous_queries`` keep the order of creation."""

    name: str
    default_rp: str = ""
    """The name of the default retention policy, or "" if the database has none."""
    policies: dict[str, RetentionPolicy] = {}
    continuous_queries: dict[str, ContinuousQuery] = {}
    schema_changes: tuple[SchemaChange, ...] = ()
    finished_changes: tuple[SchemaChange, ...] = ()
    """The most recently completed schema changes, oldest first, which backups record for point-in-time restores."""
    descriptions: Descriptions = Descriptions()
    """The types, help texts and units of metrics. Needs feature level 10."""
    options: DatabaseOptions = NO_OPTIONS
    former_organization_id: str = ""
    """The organization of the last dropped bucket, whose users keep their privileges. Needs feature level 12."""


class DroppedKind(enum.Enum):
    """The kind of a dropped object."""

    DATABASE = "database"
    POLICY = "retention policy"
    SHARD = "shard"
    GROUPS = "shard groups"
    RAW_POINTS = "raw points"
    """Shard groups that downsampling has replaced."""
    SUMMARIES = "summaries"
    """Downsampled shard groups that are not live yet, or that UNDROP has replaced."""
    SUCCESSOR = "successor"
    """A shard group that is not live yet, and will follow a group that ends early."""

    @property
    def is_hidden(self) -> bool:
        """Whether users can neither see nor restore objects of this kind."""
        return self in (DroppedKind.SUMMARIES, DroppedKind.SUCCESSOR)


class DroppedObject(msgspec.Struct, frozen=True, array_like=True):
    """A dropped object that UNDROP can restore until ``until_ns``; its shards remain on disk until then.

    ``content`` is a database that contains only the dropped object. ``id`` is the Raft index of the drop. ``position``
    is a dropped shard's index in its group, or -1 if it was the only shard.
    """

    id: int
    kind: DroppedKind
    content: Database
    dropped_ns: int
    until_ns: int
    privileges: dict[str, Privilege] = {}
    """The privileges on a dropped database, keyed by user name."""
    position: int = -1
    items: int = 0
    """The number of measurements, fields and shards in the object, used to limit the size of the metadata."""
    replaces: int = 0
    """The ID of the live shard group that is being downsampled into this object, or 0."""
    token_privileges: dict[str, dict[str, Privilege]] = {}
    """The privileges on a dropped database or retention policy, keyed by token name and scope."""


class RewriteKind(enum.Enum):
    """The cause of a rewrite."""

    DOWNSAMPLING = "downsampling"
    SCHEMA_CHANGE = "schema_change"
    DROP = "drop"
    UNDROP = "undrop"
    SEVERAL = "several"
    """Old entries that were merged to limit the size of the log."""


class Rewrite(msgspec.Struct, frozen=True, array_like=True):
    """A change that replaced, removed or restored stored points in an inclusive time range.

    An empty ``database``, ``policy`` or ``measurements`` stands for all of them. ``index`` is the Raft index of the
    change, or 0 while it is running.
    """

    kind: RewriteKind
    database: str
    policy: str = ""
    measurements: tuple[str, ...] = ()
    min_ns: int = MIN_TIME_NS
    max_ns: int = MAX_TIME_NS
    index: int = 0
    statement: str = ""
    """The text of a schema change."""


class UndropMove(msgspec.Struct, frozen=True, array_like=True):
    """Shards that an UNDROP revived or renamed. ``source`` and ``target`` name a database and a retention policy.

    An entry without shards stands for all forgotten moves up to ``at_ns``. Backup manifests contain these entries.
    """

    at_ns: int
    source: tuple[str, str]
    target: tuple[str, str]
    shards: tuple[int, ...] = ()
    live_from_ns: int = 0
    """A time before which the shards were not live in ``source``."""
    live_until_ns: int | None = None
    """The time at which the shards left ``source``, or None for raw points that downsampling had replaced."""


class User(msgspec.Struct, frozen=True, array_like=True):
    """A user account. ``hash`` is opaque to the state machine, and ``privileges`` is in insertion order."""

    name: str
    hash: str
    admin: bool = False
    privileges: dict[str, Privilege] = {}


class Token(msgspec.Struct, frozen=True, array_like=True):
    """An API token. ``hash`` is opaque to the state machine, and ``privileges`` is keyed by scope (see ``tokens``)."""

    name: str
    hash: str
    privileges: dict[str, Privilege] = {}
    description: str = ""
    expires_ns: int | None = None
    is_disabled: bool = False
    created_ns: int = 0


class Authentication(msgspec.Struct, frozen=True, array_like=True):
    """The cluster-wide authentication requirement, and the nodes that have authentication enabled."""

    required: bool = False
    """Whether every node requires authentication, even if its own configuration disables it."""
    nodes: tuple[str, ...] = ()
    """The sorted UUIDs of the nodes with ``[http] auth-enabled = true``, which each node reports at startup."""


class Recovery(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The record of a recovery from a lost quorum, performed with ``dsdbd recover`` on the node ``tcp_addr``.

    ``given_up`` holds the addresses of the unreachable voters. They may have created shards with IDs in the range
    ``first_shard`` <= n < ``end_shard`` that this metadata lacks, so those IDs are never assigned again.
    """

    at_ns: int
    tcp_addr: str
    given_up: tuple[str, ...]
    first_shard: int
    end_shard: int


class BackupRun(msgspec.Struct, frozen=True, array_like=True):
    """The status of the latest scheduled backup (``[backup]`` settings) and of the latest successful one."""

    node: str
    """The UUID of the node that ran the backup."""
    destination: str
    """The backup's destination directory or bucket, formatted for display."""
    interval_ns: int
    begun_ns: int
    ended_ns: int = 0
    """The end time of the backup, or 0 while it is running."""
    problem: str = ""
    """The reason why the backup failed, or "" if it succeeded."""
    good_ns: int = 0
    """The start time of the last successful backup, which contains all earlier points; 0 if there is none."""
    read_ns: int = 0
    """The start time of the last successful backup that verified all files, including those of earlier backups."""


class RecentResults(msgspec.Struct, frozen=True, array_like=True):
    """The encoded results of recent requests by request ID, so that a retried request is applied only once.

    Results are grouped in chunks, so that an update copies only the newest chunk and the oldest is evicted as a whole.
    ``newest_bytes`` is the size of the results in the newest chunk.
    """

    chunks: tuple[dict[str, bytes], ...] = ()
    newest_bytes: int = 0
    checksum: int = 0
    """The checksum of the IDs of all requests since feature level 4, including the evicted ones (see ``lineage``)."""

    def get(self, request_id: str) -> bytes | None:
        """Return the stored result of a request, or None."""
        for chunk in reversed(self.chunks):
            if (found := chunk.get(request_id)) is not None:
                return found
        return None


class MetaState(msgspec.Struct, frozen=True, array_like=True):
    """The root of the metadata. Nodes are sorted by ID, and databases and users are in order of creation."""

    cluster_id: str = ""
    """The cluster ID: 32 hex digits that InitCluster sets once, or "" before that."""
    index: int = 0
    """The Raft index of the last applied entry, even if that entry changed nothing."""
    max_node_id: int = 0
    """The highest ID assigned to any node; IDs are never reused."""
    max_shard_group_id: int = 0
    max_shard_id: int = 0
    meta_nodes: tuple[MetaNode, ...] = ()
    data_nodes: tuple[DataNode, ...] = ()
    tombstones: tuple[Tombstone, ...] = ()
    """The nodes that were removed from the cluster, oldest first; at most limits.MAX_TOMBSTONES are kept."""
    databases: dict[str, Database] = {}
    users: dict[str, User] = {}
    recent_results: RecentResults = RecentResults()
    feature_level: int = 0
    """The cluster's feature level: the version of the rules by which metadata commands are applied.

    RaiseFeatureLevel raises it after an upgrade.
    """
    authentication: Authentication = Authentication()
    dropped: tuple[DroppedObject, ...] = ()
    """Objects that UNDROP can restore, oldest drop first; bounded by limits.MAX_DROPPED_OBJECTS and
    MAX_DROPPED_OBJECT_ITEMS."""
    recoveries: tuple[Recovery, ...] = ()
    """The recoveries from a lost Raft quorum (``dsdbd recover``), oldest first.

    Nodes compare the time of the last recovery to recognize voters whose Raft log predates it.
    """
    query_nodes: tuple[QueryNode, ...] = ()
    backup: BackupRun | None = None
    """The latest scheduled backup, or None until a node with ``[backup] destination`` has started one."""
    rewrites: tuple[Rewrite, ...] = ()
    """The rewrites since feature level 4, oldest first, by which a running copy or query notices them."""
    undrops: tuple[UndropMove, ...] = ()
    """The effects of UNDROP since feature level 4, oldest first; bounded by limits.MAX_UNDROP_MOVES."""
    balancing: bool = True
    """Whether automatic balancing is turned on."""
    open_join: OpenJoin = OpenJoin()
    """Whether nodes may join without a secret. Needs feature level 11."""
    tokens: dict[str, Token] = {}
    """The API tokens by name, in order of creation. Needs feature level 12."""
    import_digests: tuple[bytes, ...] = ()
    """What a repeated import must not bring back (see ``meta.apply.imports``). Needs feature level 12."""

    @property
    def nodes(self) -> tuple[Node, ...]:
        """All node registrations; a node with two roles appears twice."""
        return (*self.meta_nodes, *self.data_nodes, *self.query_nodes)

    @property
    def nodes_by_role(self) -> dict[Role, tuple[Node, ...]]:
        """The node registrations, grouped by role."""
        return {Role.META: self.meta_nodes, Role.DATA: self.data_nodes, Role.QUERY: self.query_nodes}

    @property
    def recovered_ns(self) -> int:
        """The time of the last quorum recovery, or 0 if there has been none."""
        return self.recoveries[-1].at_ns if self.recoveries else 0
