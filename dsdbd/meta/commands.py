"""The commands that change the metadata, encoded as MessagePack; ``envelope`` wraps them for proposal.

The proposer supplies every value that cannot be derived from the state (the time, a password hash, the nodes that are
down), so that a command has the same effect on every node. Commands that this version no longer proposes remain here,
because old Raft logs contain them.
"""

from __future__ import annotations

from typing import Annotated

import msgspec

from dsdbd.limits import MAX_ZONE_CHARACTERS
from dsdbd.meta.state import BackupRun, Bucket, Partition, Privilege, SchemaChange, Shard, SubscriptionMode, Token
from dsdbd.meta.state.open_join import JoinPolicy
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions
from dsdbd.model.field_type import FieldType
from dsdbd.model.measurement_list import MeasurementList
from dsdbd.model.metric_description import MetricDescription

Int64 = Annotated[int, msgspec.Meta(ge=-(2**63), le=2**63 - 1)]
Text = Annotated[str, msgspec.Meta(min_length=1, max_length=512)]
"""A short, non-empty string such as a UUID, an address or a request ID."""
ClusterId = Annotated[str, msgspec.Meta(pattern="^[0-9a-f]{32}$")]


class _Command(msgspec.Struct, frozen=True, array_like=True, tag=True):
    """The base class of commands, which are encoded as arrays that start with the class name."""


class _Registration(_Command, frozen=True):
    uuid: Text
    http_addr: Text
    tcp_addr: Text


class _ShardCopy(_Command, frozen=True):
    shard_id: Int64
    node_id: Int64


class _DatabasePrivilege(_Command, frozen=True):
    user: str
    database: str
    privilege: Privilege


class _NamedInDatabase(_Command, frozen=True):
    database: str
    name: str


class PolicySpec(msgspec.Struct, frozen=True, array_like=True):
    """The WITH clause of CREATE DATABASE, which describes the first retention policy.

    Omitted options are None. Durations are in nanoseconds, and 0 means infinite. In all commands, ``consistency`` is a
    consistency level, or "" if no level is set. It is always None below feature level 1. ``read_consistency`` is the
    corresponding level for reads, and is always None below feature level 4. ``partition_by`` and ``shard_count`` are
    described in ``RetentionPolicy``, and are always None below feature level 5.
    """

    name: str | None = None
    duration_ns: Int64 | None = None
    replica_n: Int64 | None = None
    shard_group_duration_ns: Int64 | None = None
    consistency: str | None = None
    read_consistency: str | None = None
    partition_by: str | bool | None = None
    shard_count: Int64 | None = None
    max_bytes: Int64 | None = None
    """The MAX SIZE, or 0 for none. In all commands, it is always None below feature level 11."""


# --- cluster and nodes
class InitCluster(_Command, frozen=True):
    """Set the cluster ID (32 hex digits) and return ClusterInitialized. Rejected if a different ID is set."""

    cluster_id: ClusterId
    join_policy: JoinPolicy = JoinPolicy.UPGRADED
    """Whether the new cluster admits nodes without a secret. No node of an earlier version can join such a cluster."""


class CloseOpenJoin(_Command, frozen=True):
    """Stop admitting nodes without a secret, permanently. Needs feature level 11."""

    reason: JoinPolicy


class RecordSecretRecipient(_Command, frozen=True):
    """Record a node that receives the secret without an invitation. Rejected in a closed cluster; feature level 11."""

    uuid: Text
    remote: Text


class RecordSecretRenewal(_Command, frozen=True):
    """Record that the renewal with the given ID has completed on the given nodes (UUIDs). Needs feature level 11."""

    renewal: Int64
    members: tuple[str, ...]


class RaiseFeatureLevel(_Command, frozen=True):
    """Raise the feature level (``state.FEATURE_LEVEL``), which selects the rules for applying later commands.

    The command is proposed only once every node supports the level, because version 0.1.0 cannot decode it. The level
    is never lowered.
    """

    level: Int64


class CreateMetaNode(_Registration, frozen=True):
    """Register a meta node or update its addresses. Returns NodeRegistered."""


class CreateDataNode(_Registration, frozen=True):
    """Register a data node or update its addresses. Returns NodeRegistered."""


class CreateProcess(_Registration, frozen=True):
    """Register a data node as a further process of a host. Returns NodeRegistered. Needs feature level 9."""

    first_uuid: Text
    process: Annotated[int, msgspec.Meta(ge=2, le=2**31)]


class SetProcesses(_Command, frozen=True):
    """Set the number of processes of a host, and drain the processes beyond it. Needs feature level 9."""

    first_uuid: Text
    count: Annotated[int, msgspec.Meta(ge=1, le=2**31)]


class CreateQueryNode(_Registration, frozen=True):
    """Register a query-only node or update its addresses. Returns NodeRegistered. Needs feature level 2."""


class UpdateMetaNode(_Registration, frozen=True):
    """Change the addresses of a registered meta node. Returns NodeRegistered."""


class UpdateDataNode(_Registration, frozen=True):
    """Change the addresses of a registered data node. Returns NodeRegistered."""


class DropMetaNode(_Command, frozen=True):
    """Remove a meta node and record its removal. Rejected for the last meta node."""

    id: Int64
    reason: str = ""


class DropDataNode(_Command, frozen=True):
    """Remove a data node or query node from the cluster and from all shard owners. Returns ShardsOrphaned.

    Without ``force``, the command is rejected for the last data node and for the last replica of a shard. With
    ``force``, a shard that loses its last replica restarts empty on the node given in ``orphan_owners`` (shard ID to
    node ID), or otherwise on the node with the fewest shards of the group. If no data node remains, the shard groups
    are deleted. The first process of a host is removed together with its siblings.
    """

    id: Int64
    force: bool = False
    orphan_owners: dict[int, int] = {}
    reason: str = ""


class SetDraining(_Command, frozen=True):
    """Start or stop draining the host of a data node. A draining node hands off its shards and receives no new ones.

    The command is rejected for the last node that is not draining. Starting cancels transfers to the node, and stopping
    cancels transfers that replace it. ``leaves`` removes the node once it is drained, and needs feature level 2.
    """

    node_id: Int64
    draining: bool
    leaves: bool = False
    lowers_replication: bool = False
    """Whether automatic replication factors are lowered to the number of remaining nodes. Needs feature level 6."""


class SetBalancing(_Command, frozen=True):
    """Turn automatic balancing on or off for a data node, or for the cluster (0). Needs feature level 6.

    Turning it off cancels the pending transfers of automatic balancing.
    """

    is_on: bool
    node_id: Int64 = 0


class SetZone(_Command, frozen=True):
    """Set the zone of a node in all its roles, or clear it with "". Needs feature level 2."""

    uuid: Text
    zone: Annotated[str, msgspec.Meta(max_length=MAX_ZONE_CHARACTERS)]


class PauseNode(_Command, frozen=True):
    """Pause a node for maintenance until ``until_ns``; 0 ends the pause. Needs feature level 2."""

    uuid: Text
    until_ns: Int64


# --- databases and retention policies
class CreateDatabase(_Command, frozen=True):
    """Create a database; repeating the command is not an error.

    ``policy`` becomes the default retention policy. Without it, ``autocreate`` creates the infinite retention policy
    ``autogen``. The replication factor defaults to the number of data nodes, up to ``max_replicas`` (0 means
    unlimited), and then grows as nodes join (RaiseReplication).
    """

    name: str
    policy: PolicySpec | None = None
    autocreate: bool = True
    max_replicas: Int64 = 3
    options: DatabaseOptions = NO_OPTIONS
    """Needs feature level 10."""


class UpdateDatabase(_Command, frozen=True):
    """Change the database options that are not None. Needs feature level 10."""

    name: str
    options: DatabaseOptions


class DropDatabase(_Command, frozen=True):
    """Drop a database, its shards and the privileges on it; an unknown name is not an error.

    In all drop commands, ``keep_ns`` is how long Undrop can restore the object; 0 deletes its files immediately.
    """

    name: str
    keep_ns: Int64 = 0


class CreateRetentionPolicy(_NamedInDatabase, frozen=True):
    """Create a retention policy; repeating the command is not an error.

    Durations are in nanoseconds. A shard group duration of 0 is derived from the retention duration.
    """

    duration_ns: Int64
    replica_n: Int64
    shard_group_duration_ns: Int64 = 0
    default: bool = False
    consistency: str | None = None
    downsample: tuple[Int64, Int64] | None = None
    """The interval and the age of a DOWNSAMPLE clause. An interval of 0 turns downsampling off."""
    read_consistency: str | None = None
    partition_by: str | bool | None = None
    shard_count: Int64 | None = None
    exempt: MeasurementList | None = None
    """The EXCEPT list of the DOWNSAMPLE clause. Needs feature level 8."""
    max_bytes: Int64 | None = None


class UpdateRetentionPolicy(_NamedInDatabase, frozen=True):
    """Change the retention policy options that are not None; existing shard groups are unaffected."""

    duration_ns: Int64 | None = None
    replica_n: Int64 | None = None
    shard_group_duration_ns: Int64 | None = None
    default: bool = False
    consistency: str | None = None
    downsample: tuple[Int64, Int64] | None = None
    read_consistency: str | None = None
    partition_by: str | bool | None = None
    shard_count: Int64 | None = None
    exempt: MeasurementList | None = None
    max_bytes: Int64 | None = None


class RaiseReplication(_Command, frozen=True):
    """Raise the replication factor of each retention policy that uses the default, as data nodes are added.

    The new factor is the number of data nodes, up to ``cap`` (0 means unlimited). A replication factor is never
    lowered. Existing shard groups get their additional replicas through BeginMoves.
    """

    cap: Int64


class SetDefaultRetentionPolicy(_NamedInDatabase, frozen=True):
    """Make a retention policy the default for writes and queries that do not specify one."""


class DropRetentionPolicy(_NamedInDatabase, frozen=True):
    """Drop a retention policy and its shards. An unknown name is ignored; the ``autogen`` alias is rejected."""

    keep_ns: Int64 = 0


class SetBucket(_Command, frozen=True):
    """Set the names of a bucket, or remove them with None. Needs feature level 12."""

    database: str
    policy: str
    bucket: Bucket | None


class CreateBucket(_Command, frozen=True):
    """Create a retention policy and name it as a bucket. Repeating this is not an error. Needs feature level 12.

    Unless ``is_admin`` is set, all retention policies of the database must belong to the bucket's organization.
    """

    creation: CreateDatabase | CreateRetentionPolicy
    naming: SetBucket
    is_admin: bool


# --- shard groups
class CreateShardGroups(_Command, frozen=True):
    """Create any shard groups needed to cover ``times_ns``. Returns CoveringShardGroups, without duplicates.

    ``avoid`` lists the data nodes that the proposer considers down; they get shards only if there are too few other
    nodes. From feature level 5, the new groups get ``partition`` unless the retention policy overrides it, and a new
    group for a time before ``until_ns`` ends no later than that.
    """

    database: str
    policy: str
    times_ns: tuple[Int64, ...]
    avoid: tuple[int, ...] = ()
    partition: Partition | None = None
    until_ns: Int64 | None = None


class PrepareSuccessor(_Command, frozen=True):
    """Create the group that EndShardGroup will make live, from the only time of ``successor``. Needs level 7."""

    successor: CreateShardGroups


class HoldWrites(_Command, frozen=True):
    """Cancel the early ends of shard groups. Only logs from feature level 6 announce an end by setting ``from_ns``.

    ``policies`` lists pairs of a database name and a retention policy name.
    """

    policies: tuple[tuple[str, str], ...]
    from_ns: Int64 | None


class EndShardGroup(_Command, frozen=True):
    """End the group of ``shards`` at the only time of ``successor``, which becomes live. Needs feature level 6.

    The command is rejected unless the announcement at the Raft index ``held_index`` is still in effect.
    """

    held_index: Int64
    shards: tuple[Shard, ...]
    successor: CreateShardGroups


class DeleteShardGroup(_Command, frozen=True):
    """Mark a shard group as deleted, so that its owners delete the shards. Idempotent."""

    database: str
    policy: str
    id: Int64
    keep_ns: Int64 = 0
    max_bytes: Int64 = 0
    """The size limit that the deletion enforces, or 0. The command is rejected if the limit has changed."""


class StartDownsampling(_Command, frozen=True):
    """Close a shard group to writes, and create a hidden shard group with the same owners for its summaries.

    The hidden group is a dropped object whose ID is the command's Raft index. FreeDropped cancels the attempt.
    """

    database: str
    policy: str
    id: Int64


class FinishDownsampling(_Command, frozen=True):
    """Replace a shard group with its summaries, unless its shards or their owners differ from ``verified``.

    ``id`` is the Raft index of StartDownsampling. With ``keeps_shards``, which needs feature level 8, the summaries are
    discarded instead, and the group is only marked as downsampled.
    """

    id: Int64
    verified: tuple[Shard, ...]
    keep_ns: Int64
    keeps_shards: bool = False


class CreateDownsampledGroup(_Command, frozen=True):
    """Create an empty, downsampled shard group for a restore, unless another shard group overlaps its time range."""

    database: str
    policy: str
    start_ns: Int64
    end_ns: Int64
    interval_ns: Int64
    partition: Partition | None = None


class AnnounceSummaries(_Command, frozen=True):
    """Record that summaries are being copied to times before ``end_ns``. Needs feature level 8."""

    database: str
    policy: str
    end_ns: Int64


class RevertDownsampling(_Command, frozen=True):
    """Replace the downsampled group ``id`` with its retained raw points, and keep the rule. Needs feature level 8.

    With ``keeps_shards``, a group whose raw points are gone becomes an ordinary group that contains summaries.
    """

    database: str
    policy: str
    id: Int64
    keeps_shards: bool = False


class PruneShardGroups(_Command, frozen=True):
    """Remove the shard groups that were deleted before ``deleted_before_ns`` from the metadata."""

    deleted_before_ns: Int64


class DropShard(_Command, frozen=True):
    """Drop a shard's points by replacing it with a new, empty shard that has the same owners.

    If the group has only one shard, the group is deleted instead. An unknown ID is not an error.
    """

    id: Int64
    keep_ns: Int64 = 0


class Undrop(_Command, frozen=True):
    """Restore a dropped database, retention policy, shard or shard groups. Returns Undropped.

    ``name`` is a new name for the database or retention policy, or "" to keep the original name. If an object with
    points has since been created under that name, it is renamed to ``beside``, which must be an unused name; otherwise
    the command is rejected.
    """

    id: Int64
    name: str = ""
    beside: str = ""


class FreeDropped(_Command, frozen=True):
    """Permanently delete the files of dropped objects; an unknown ID is not an error."""

    ids: tuple[Int64, ...]


class AddShardOwner(_ShardCopy, frozen=True):
    """Add a data node to the owners of a shard. Propose this only once the node's replica is complete."""


class RemoveShardOwner(_ShardCopy, frozen=True):
    """Remove a data node from the owners of a shard. Rejected for the last owner."""


class ShardMove(msgspec.Struct, frozen=True, array_like=True):
    """A transfer of a shard to a data node, which replaces the owner ``replaces`` or (if 0) adds a replica."""

    shard_id: Int64
    node_id: Int64
    replaces: Int64 = 0


class BeginMoves(_Command, frozen=True):
    """Start shard transfers, which remain pending until CompleteMove or CancelMoves.

    The command is atomic. It is rejected if a shard or node does not exist, if a target already owns or is receiving
    the shard, if a target is draining, or if a replaced node is not an owner or is already being replaced.
    """

    moves: tuple[ShardMove, ...]
    is_automatic: bool = False
    """Whether automatic balancing starts the transfers, which requires that it is on. Needs feature level 6."""


class CompleteMove(_ShardCopy, frozen=True):
    """Complete a shard transfer: atomically make the target an owner and remove the owner that it replaces.

    The command is idempotent, and is rejected if the transfer was cancelled.
    """


class CancelMoves(_Command, frozen=True):
    """Cancel the shard transfers that match the target node, shard and replaced owner (0 matches any).

    It is not an error if no transfer matches.
    """

    node_id: Int64 = 0
    shard_id: Int64 = 0
    replaces: Int64 = 0
    only_automatic: bool = False
    """Whether only the transfers of automatic balancing match. Needs feature level 6."""


# --- field types
class CreateFields(_Command, frozen=True):
    """Record the types of new fields, keyed by measurement and field key. Returns FixedFieldTypes.

    An existing field with a different type keeps its type and is reported as a conflict; the command still succeeds.
    """

    database: str
    policy: str
    fields: dict[str, dict[str, FieldType]]


class DropMeasurementSchema(_Command, frozen=True):
    """Remove a measurement's field types from all retention policies of a database."""

    database: str
    measurement: str


class RecordSchemaChange(_Command, frozen=True):
    """Replace the record ``previous`` (None to add a record) with ``change`` (None to remove it); feature level 3."""

    database: str
    previous: SchemaChange | None
    change: SchemaChange | None


class RecordDrop(_Command, frozen=True):
    """Log that series of the given measurements (empty for all) are being dropped; feature level 4."""

    database: str
    measurements: tuple[str, ...]


# --- users
class CreateUser(_Command, frozen=True):
    """Create a user; repeating the command with the same name, hash and admin flag is not an error.

    ``first`` means that the client sent no credentials, so the command is rejected once an administrator exists.
    ``imported_hash`` is as in ``CreateToken``, and needs feature level 12.
    """

    name: str
    hash: str
    admin: bool = False
    first: bool = False
    imported_hash: str = ""


class UpdateUser(_Command, frozen=True):
    """Replace a user's password hash."""

    name: str
    hash: str


class DropUser(_Command, frozen=True):
    """Remove a user."""

    name: str


class SetPrivilege(_DatabasePrivilege, frozen=True):
    """Replace a user's privilege on a database (GRANT … ON)."""


class RevokePrivilege(_DatabasePrivilege, frozen=True):
    """Remove the bits of ``privilege`` from a user's privilege on a database (REVOKE … ON)."""


class SetAdminPrivilege(_Command, frozen=True):
    """Grant or revoke a user's administrator privilege."""

    user: str
    admin: bool


class ReplaceHash(_Command, frozen=True):
    """Replace the password hash of a user or token, unless it has changed. Needs feature level 12."""

    user: str
    previous: str
    hash: str


class CreateToken(_Command, frozen=True):
    """Create an API token. All commands for tokens need feature level 12."""

    token: Token
    imported_hash: str = ""
    """The hash that an import has sent. It differs from the token's hash once that has been replaced."""


class SetTokenDisabled(_Command, frozen=True):
    """Disable a token, or enable it again."""

    name: str
    is_disabled: bool


class ChangeTokenPrivilege(_Command, frozen=True):
    """Add the bits of ``privilege`` to a token's privilege on a scope, or remove them."""

    name: str
    scope: str
    privilege: Privilege
    is_granted: bool


class DropToken(_Command, frozen=True):
    """Remove a token."""

    name: str


class RememberImports(_Command, frozen=True):
    """Add the ``MetaState.import_digests`` of a backup. Needs feature level 12."""

    digests: tuple[bytes, ...]


class DeclareAuthentication(_Command, frozen=True):
    """Report one node's ``[http] auth-enabled`` setting. Needs feature level 1.

    Once all nodes have enabled it, every node requires authentication. The requirement is lifted only when the last
    node that has it enabled disables it, not when a node joins without it or leaves the cluster.
    """

    uuid: Text
    enabled: bool


# --- continuous queries and subscriptions
class CreateContinuousQuery(_NamedInDatabase, frozen=True):
    """Store a continuous query; repeating the same query (ignoring case) is not an error."""

    query: str


class DropContinuousQuery(_NamedInDatabase, frozen=True):
    """Remove a continuous query; an unknown name is not an error."""


class ContinuousQueryRun(msgspec.Struct, frozen=True, array_like=True):
    """The end of the last interval that a continuous query has computed."""

    database: str
    name: str
    last_run_ns: Int64


class RecordContinuousQueryRuns(_Command, frozen=True):
    """Store the progress of continuous queries, skipping any that have since been dropped."""

    runs: tuple[ContinuousQueryRun, ...]


class RecordMissedWindows(_NamedInDatabase, frozen=True):
    """Record that a time range of a continuous query needs a backfill. Needs feature level 8."""

    start_ns: Int64
    end_ns: Int64


class DescribeMetrics(_Command, frozen=True):
    """Add types, help texts and units of metrics, as far as the limits allow. Needs feature level 10."""

    database: str
    descriptions: tuple[MetricDescription, ...]


class RecordBackfill(_NamedInDatabase, frozen=True):
    """Forget the missed windows in a time range that were recorded up to a Raft index. Needs feature level 8."""

    start_ns: Int64
    end_ns: Int64
    index: Int64


class RecordPruning(_NamedInDatabase, frozen=True):
    """Record that a source of a continuous query loses all points up to ``max_ns``. Needs feature level 11."""

    max_ns: Int64


class CreateSubscription(_Command, frozen=True):
    """Forward a retention policy's writes to ``destinations``, which are http, https or udp URLs with a port."""

    database: str
    policy: str
    name: str
    mode: SubscriptionMode
    destinations: tuple[str, ...]


class DropSubscription(_Command, frozen=True):
    """Remove a subscription."""

    database: str
    policy: str
    name: str


class RecordBackup(_Command, frozen=True):
    """Record the start or end of a backup, or clear the last backup if ``run`` is None.

    The command is rejected unless the latest backup started at ``previous_ns`` (0 if there is none), which prevents two
    nodes from starting a backup concurrently.
    """

    run: BackupRun | None
    previous_ns: Int64


Command = (
    InitCluster
    | CreateMetaNode
    | CreateDataNode
    | CreateProcess
    | SetProcesses
    | UpdateMetaNode
    | UpdateDataNode
    | DropMetaNode
    | DropDataNode
    | SetDraining
    | SetBalancing
    | SetZone
    | PauseNode
    | CreateQueryNode
    | CreateDatabase
    | UpdateDatabase
    | DropDatabase
    | CreateRetentionPolicy
    | UpdateRetentionPolicy
    | RaiseReplication
    | SetDefaultRetentionPolicy
    | DropRetentionPolicy
    | CreateShardGroups
    | HoldWrites
    | EndShardGroup
    | PrepareSuccessor
    | DeleteShardGroup
    | StartDownsampling
    | FinishDownsampling
    | CreateDownsampledGroup
    | AnnounceSummaries
    | RevertDownsampling
    | PruneShardGroups
    | DropShard
    | Undrop
    | FreeDropped
    | AddShardOwner
    | RemoveShardOwner
    | BeginMoves
    | CompleteMove
    | CancelMoves
    | CreateFields
    | DescribeMetrics
    | DropMeasurementSchema
    | RecordSchemaChange
    | RecordDrop
    | CreateUser
    | UpdateUser
    | DropUser
    | SetPrivilege
    | RevokePrivilege
    | SetAdminPrivilege
    | CreateContinuousQuery
    | DropContinuousQuery
    | CreateSubscription
    | DropSubscription
    | RecordContinuousQueryRuns
    | RecordMissedWindows
    | RecordBackfill
    | RaiseFeatureLevel
    | DeclareAuthentication
    | RecordBackup
    | CloseOpenJoin
    | RecordSecretRecipient
    | RecordSecretRenewal
    | RecordPruning
    | SetBucket
    | CreateBucket
    | ReplaceHash
    | CreateToken
    | SetTokenDisabled
    | ChangeTokenPrivilege
    | DropToken
    | RememberImports
)
