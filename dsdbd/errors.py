"""DSDB's exceptions. Each class has an HTTP status and a stable error code, or an exit code for the daemon.

::

    DSDBError                     500 internal
    ├── RequestError              400 invalid_request       the client must change the request
    │   ├── QueryParseError       400 parse_error
    │   ├── UnparsablePoints      400 unparsable_points     no line of the body could be parsed
    │   ├── PartialWrite          400 partial_write         valid points are stored, invalid points are listed
    │   ├── FieldTypeConflict     400 field_type_conflict
    │   ├── NeedsRawPoints        400 needs_raw_points      the time range is downsampled
    │   ├── NotFound              404 not_found             database, retention policy, shard, node …
    │   ├── BodyTooLarge          413 body_too_large
    │   ├── UnsupportedFormat     415 unsupported_format
    │   ├── Unauthenticated       401 unauthenticated
    │   └── Forbidden             403 forbidden
    ├── MetaRejected               400 meta_refused          the metadata state machine rejected a command
    ├── MembershipRejected         409 membership_refused    a node's join, leave or drop was rejected
    │   ├── ForeignCluster        409 foreign_cluster
    │   ├── WrongNode             421 wrong_node            a node-to-node request reached another member
    │   ├── SecretRejected         403 secret_refused
    │   └── NodeRemoved           410 node_removed
    ├── Unavailable               503 unavailable           nothing was stored; retrying is safe
    │   ├── NoLeader              503 no_leader
    │   ├── ShardUnavailable      503 shard_unavailable
    │   │   ├── NotOwner          503 not_owner
    │   │   ├── VersionBehind     503 version_behind
    │   │   ├── ReplicaCorrupt       503 replica_corrupt
    │   │   └── ReplicaBehind        503 copy_behind
    │   ├── DiskFull              503 disk_full
    │   └── Overloaded            503 overloaded
    ├── OutcomeUnknown            504 outcome_unknown       may have been stored; retrying is safe
    ├── CorruptData               500 corrupt_data
    └── StartError                —   exit_code             the daemon cannot start; printed without a traceback
        ├── ConfigError               exit 2
        ├── UsageError                exit 2                invalid command line
        ├── StorageFull               exit 10
        ├── StorageCorrupt            exit 11
        ├── StorageFailed             exit 16               an I/O error, which may be temporary
        ├── IdentityError             exit 12               foreign cluster, cloned or wiped identity
        ├── RemovedError              exit 13               this node was removed; do not restart
        │   └── ProcessRetired        exit 17               seen only by the supervisor of a surplus process
        ├── AddressError              exit 14               port in use, name that does not resolve
        └── SecretError               exit 15               the cluster secret is missing or differs

A message states what happened, to which object, why, and what to do.
"""

from __future__ import annotations

from typing import ClassVar

STALE_RESULT = "the result may be out of date"
"""The prefix of the warning that a replica may have missed writes. Clients match on this text."""
ESTIMATED_POINTS = "the rows include estimated points"
"""The end of the warning for points, as opposed to aggregates, of downsampled data. Clients match on this text."""


class DSDBError(Exception):
    """Base class for all exceptions that DSDB defines."""

    http_status: ClassVar[int] = 500
    code: ClassVar[str] = "internal"
    subcode: ClassVar[str] = ""
    """Identifies a subclass to peers. It cannot have its own code, which older peers would treat as Unavailable."""

    @property
    def message(self) -> str:
        """The error message shown to the user."""
        return str(self.args[0]) if self.args else self.code


class RequestError(DSDBError):
    """The client must change the request before it can succeed."""

    http_status = 400
    code = "invalid_request"


class QueryParseError(RequestError):
    """A statement is not valid InfluxQL. The message includes the line and character position."""

    code = "parse_error"


class UnparsablePoints(RequestError):
    """No line in the body of a write request could be parsed."""

    code = "unparsable_points"


class PartialWrite(RequestError):
    """Only some points of a write were stored. The message lists the rejected points and the reasons."""

    code = "partial_write"


class FieldTypeConflict(RequestError):
    """A written field's type differs from the type recorded in the metadata."""

    code = "field_type_conflict"


class NeedsRawPoints(RequestError):
    """A query cannot be computed from downsampled data."""

    code = "needs_raw_points"


class NotFound(RequestError):
    """A database, retention policy, shard or node does not exist."""

    http_status = 404
    code = "not_found"


TOO_LARGE = "Request Entity Too Large"
"""InfluxDB's message for BodyTooLarge."""


class BodyTooLarge(RequestError):
    """A request body exceeds its size limit."""

    http_status = 413
    code = "body_too_large"


class MaxBodySizeExceeded(BodyTooLarge):
    """A request body has more bytes than its route accepts, as opposed to, for example, too many series."""


class UnsupportedFormat(RequestError):
    """The endpoint does not support the format or encoding of the request body."""

    http_status = 415
    code = "unsupported_format"


class Unauthenticated(RequestError):
    """Credentials are missing or wrong."""

    http_status = 401
    code = "unauthenticated"


class Forbidden(RequestError):
    """The user is authenticated but does not have the required privilege."""

    http_status = 403
    code = "forbidden"


class ReadOnly(Forbidden):
    """A read-only request contains a statement that modifies data or metadata."""

    code = "read_only"


class MetaRejected(DSDBError):
    """The metadata state machine rejected a command. The state is unchanged."""

    http_status = 400
    code = "meta_refused"

    def __init__(self, message: str, refusal: str = "") -> None:
        """Create the error. ``refusal`` is the state machine's code (``meta.refusals``), if this node proposed."""
        super().__init__(message)
        self.refusal = refusal


class MembershipRejected(DSDBError):
    """A request to join, remove or replace a node was rejected. The cluster membership is unchanged."""

    http_status = 409
    code = "membership_refused"


class ForeignCluster(MembershipRejected):
    """A node-to-node request carries a cluster ID that does not match this node's cluster."""

    code = "foreign_cluster"


class WrongNode(MembershipRejected):
    """A node-to-node request reached another member than intended, usually because a DNS record is outdated."""

    http_status = 421
    code = "wrong_node"


INVITATION_ADVICE = (
    'Run "dsdb node invite" on a member that has the current secret, and restart the node that has the wrong secret '
    "with the flags that the command prints. Copy the member's cluster.secret instead if that node sets [meta] "
    "cluster-secret-file. If the nodes use DSDB_CLUSTER_SECRET or its _FILE variant, give them all the same value"
)


class SecretRejected(MembershipRejected):
    """A node-to-node request is not signed with the cluster secret."""

    http_status = 403
    code = "secret_refused"

    def __init__(self, message: str, file: str = "") -> None:
        """Create the error.

        ``file`` is the path of the cluster secret file, which a local client may be able to read.
        """
        super().__init__(message)
        self.file = file


class NodeRemoved(MembershipRejected):
    """The requesting node has been removed from the cluster."""

    http_status = 410
    code = "node_removed"


class Unavailable(DSDBError):
    """The cluster cannot serve a request right now. Nothing was stored, and the same request may succeed later."""

    http_status = 503
    code = "unavailable"
    retry_after_s: ClassVar[int] = 1


class NothingChanged(Unavailable):
    """A request with several steps was refused before the first step that changes data."""


class NoLeader(Unavailable):
    """The meta nodes have no leader, so metadata cannot change."""

    code = "no_leader"


class ShardUnavailable(Unavailable):
    """No replica of a shard is reachable."""

    code = "shard_unavailable"


class NotOwner(ShardUnavailable):
    """The node is not, or is no longer, an owner of the shard. The sender's metadata is out of date."""

    code = "not_owner"


class VersionBehind(ShardUnavailable):
    """A replica rejected a write whose version is far older than the newest version that the replica has seen.

    Write versions order conflicting writes. The coordinator retries the write with a newer version.
    """

    code = "version_behind"

    def __init__(self, message: str, seen: int = 0) -> None:
        """Create the error. ``seen`` is the newest write version that the replica has seen."""
        super().__init__(message)
        self.seen = seen


class ReplicaBehind(ShardUnavailable):
    """The replica may be missing points, so the coordinator must read from another replica."""

    code = "copy_behind"


class ReplicaCorrupt(ShardUnavailable):
    """A replica may lack the rows of a corrupt file, so the coordinator must read another one, warn or fail."""

    code = "replica_corrupt"


class DiskFull(Unavailable):
    """The disk is full. Writes resume automatically when space is available."""

    code = "disk_full"
    retry_after_s = 5


class Overloaded(Unavailable):
    """A bounded queue or cache is full."""

    code = "overloaded"


class OutcomeUnknown(DSDBError):
    """A write or metadata change was not confirmed, so it may or may not have been applied. Retrying is safe."""

    http_status = 504
    code = "outcome_unknown"


class CorruptData(DSDBError):
    """Stored data failed its checksum. The message includes the file and the offset."""

    code = "corrupt_data"


class StartError(DSDBError):
    """The daemon cannot start or must stop. The message is printed without a traceback."""

    exit_code: ClassVar[int] = 1
    code = "start"


class ConfigError(StartError):
    """The configuration is invalid. The message lists every error, one per line."""

    exit_code = 2
    code = "config"


class UsageError(StartError):
    """The command line is invalid."""

    exit_code = 2
    code = "usage"


class StorageFull(StartError):
    """There is not enough disk space for the files that are written at startup."""

    exit_code = 10
    code = "storage_full"


class StorageCorrupt(StartError):
    """Metadata on disk fails its checksum and cannot be quarantined safely."""

    exit_code = 11
    code = "storage_corrupt"


class StorageFailed(StartError):
    """A disk reported an I/O error. The error may be temporary, so systemd restarts the daemon."""

    exit_code = 16
    code = "storage_failed"


class IdentityError(StartError):
    """The node's stored identity conflicts with the cluster that it contacted."""

    exit_code = 12
    code = "identity"


class RemovedError(StartError):
    """The cluster has removed this node."""

    exit_code = 13
    code = "removed"


class ProcessRetired(RemovedError):
    """A surplus process has no data left, so its supervisor may delete its directories."""

    exit_code = 17
    MESSAGE = "this process is no longer needed, and the other processes of its host have all its data"


def removal_error(message: str) -> RemovedError:
    """Return the error that stops a node, given the cluster's message about its removal."""
    return (ProcessRetired if ProcessRetired.MESSAGE in message else RemovedError)(message)


class AddressError(StartError):
    """An address cannot be bound or resolved."""

    exit_code = 14
    code = "address"


class SecretError(StartError):
    """The cluster secret is missing or unreadable, or differs from the secret that the other nodes use."""

    exit_code = 15
    code = "secret"
