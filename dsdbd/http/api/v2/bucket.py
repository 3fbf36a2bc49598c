"""Maps retention policies to InfluxDB 2.x buckets, and bucket requests to statements. Performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.influxql import ast
from dsdbd.meta.state.lookups import resolve_policy

if TYPE_CHECKING:
    from dsdbd.meta.state.meta_state import Database, RetentionPolicy

ORGANIZATION_ID = "0000000000000001"
"""A placeholder: DSDB has no organizations, but clients need an organization ID to create a bucket."""
_SECOND_NS = 10**9


class RetentionRule(msgspec.Struct, frozen=True, rename="camel"):
    """How long a bucket retains points; 0 seconds means forever."""

    every_seconds: int = 0
    shard_group_duration_seconds: int = 0
    """If 0, the shard group duration is derived from the retention period."""
    type: str = "expire"


class Bucket(msgspec.Struct, frozen=True, rename="camel"):
    """A bucket as it appears in a response."""

    id: str
    name: str
    rp: str
    retention_rules: tuple[RetentionRule, ...]
    org_id: str = msgspec.field(default=ORGANIZATION_ID, name="orgID")
    type: str = "user"
    labels: tuple[str, ...] = ()


class BucketRequest(msgspec.Struct, frozen=True, rename="camel"):
    """A request to create or update a bucket. ``retention_rules`` is None if the client did not specify any.

    Clients also send ``rp``, which is always "0" and is ignored.
    """

    name: str = ""
    retention_rules: tuple[RetentionRule, ...] | None = None

    @property
    def rule(self) -> RetentionRule:
        """The first retention rule, or infinite retention if there are no rules."""
        return self.retention_rules[0] if self.retention_rules else RetentionRule()


def bucket_of(database: str, policy: RetentionPolicy, name: str = "") -> Bucket:
    """Return the bucket for a retention policy, named ``name`` or, by default, ``database/policy``."""
    bucket_id = f"{database}/{policy.name}"
    seconds = (policy.duration_ns // _SECOND_NS, policy.shard_group_duration_ns // _SECOND_NS)
    return Bucket(bucket_id, name or bucket_id, policy.name, (RetentionRule(*seconds),))


def creation(
    request: BucketRequest, database: str, policy: str, existing: Database | None
) -> ast.CreateDatabase | ast.CreateRetentionPolicy:
    """Return the statement that creates a bucket: a new database, or a new retention policy in an existing one.

    A new retention policy inherits the replication factor of the database's default retention policy. It becomes the
    default if the database has none.
    """
    duration_ns, shard_ns = (
        request.rule.every_seconds * _SECOND_NS,
        request.rule.shard_group_duration_seconds * _SECOND_NS,
    )
    if existing is None or not existing.policies:
        return ast.CreateDatabase(database, ast.PolicyOptions(duration_ns, None, shard_ns or None, policy or None))
    default = resolve_policy(existing, None)
    copies = (default or next(iter(existing.policies.values()))).replica_n
    name = policy or existing.default_rp
    return ast.CreateRetentionPolicy(name, database, duration_ns, copies, shard_ns or None, default=default is None)


def change(request: BucketRequest, database: str, policy: str) -> ast.AlterRetentionPolicy:
    """Return the statement that changes a bucket's retention period."""
    shard_ns = request.rule.shard_group_duration_seconds * _SECOND_NS
    return ast.AlterRetentionPolicy(policy, database, request.rule.every_seconds * _SECOND_NS, None, shard_ns)
