"""Maps retention policies to InfluxDB 2.x buckets, and bucket requests to statements. Performs no I/O."""

from __future__ import annotations

import itertools
from typing import TYPE_CHECKING

import msgspec

from dsdbd.http.api.bucket_name import split_bucket
from dsdbd.influxql import ast
from dsdbd.meta.state import AUTOGEN, Privilege, buckets, meta_state
from dsdbd.meta.state.lookups import has_privilege, resolve_policy
from dsdbd.meta.state.tokens import LEVEL, parts_of, scope_of, token_of

if TYPE_CHECKING:
    from dsdbd.meta.state.meta_state import MetaState, RetentionPolicy

ORGANIZATION_ID = "0000000000000001"
"""A placeholder for buckets without an organization, because clients need an organization ID to create a bucket."""
_READ_OR_WRITE = Privilege.READ, Privilege.WRITE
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
    org_id: str | None = msgspec.field(default=None, name="orgID")

    @property
    def rule(self) -> RetentionRule:
        """The first retention rule, or infinite retention if there are no rules."""
        return self.retention_rules[0] if self.retention_rules else RetentionRule()


def bucket_of(database: str, policy: RetentionPolicy, name: str = "") -> Bucket:
    """Return the bucket for a retention policy, under ``name``, or else its own name, or else ``database/policy``."""
    path = f"{database}/{policy.name}"
    own = policy.bucket or meta_state.Bucket(path)
    rule = RetentionRule(policy.duration_ns // _SECOND_NS, policy.shard_group_duration_ns // _SECOND_NS)
    return Bucket(own.id or path, name or own.name, policy.name, (rule,), own.organization_id or ORGANIZATION_ID)


def organizations(state: MetaState, user: str | None) -> dict[str, str]:
    """Return the names of the organizations in which a user has access to a bucket, by ID. A name may be unknown."""
    names = {one.organization_id: one.organization for _, one in buckets.all_buckets(state) if one.organization}
    token = token_of(state, user)
    ids = [parts_of(scope)[2] for scope in (() if token is None else token.privileges)]
    ids += [
        one.organization_id
        for (database, policy), one in buckets.all_buckets(state)
        if one.organization
        and (user is None or any(has_privilege(state, user, database, held, policy) for held in _READ_OR_WRITE))
    ]
    return {one: names.get(one, "") for one in ids if one}


def held_in_organization(state: MetaState, user: str | None, organization_id: str) -> Privilege:
    """Return a token's privilege on all present and future buckets of an organization."""
    token = token_of(state, user)
    if token is None or token.is_disabled or not organization_id:
        return Privilege.NONE
    return token.privileges.get(scope_of("", "", organization_id), Privilege.NONE)


def creation(request: BucketRequest, state: MetaState) -> ast.CreateDatabase | ast.CreateRetentionPolicy:
    """Return the statement that creates a bucket: a new database, or a new retention policy in an existing one.

    A new retention policy inherits the replication factor of the database's default retention policy. It becomes the
    default if the database has none, or if the bucket has the name of the database. Raises NotFound.
    """
    database, policy, is_default = _new_place(state, request.name)
    existing = state.databases.get(database)
    duration_ns, shard_ns = (
        request.rule.every_seconds * _SECOND_NS,
        request.rule.shard_group_duration_seconds * _SECOND_NS,
    )
    if existing is None or not existing.policies:
        return ast.CreateDatabase(database, ast.PolicyOptions(duration_ns, None, shard_ns or None, policy or None))
    default = resolve_policy(existing, None)
    copies = (default or next(iter(existing.policies.values()))).replica_n
    name = policy or existing.default_rp
    return ast.CreateRetentionPolicy(
        name, database, duration_ns, copies, shard_ns or None, default=is_default or default is None
    )


def _new_place(state: MetaState, name: str) -> tuple[str, str, bool]:
    """Return the database and retention policy for a new bucket, and whether it must replace the default."""
    if place := buckets.find_bucket(state, name):
        return *place, False
    database, wanted = split_bucket(name)
    owner = state.databases.get(database) or meta_state.Database(database)
    default = resolve_policy(owner, None)
    # "home/month" is the default only because it was created before "home".
    is_displaced = bool(not wanted and default and default.bucket and default.bucket.name.startswith(f"{database}/"))
    if state.feature_level < LEVEL or not (is_displaced or "/" in wanted):
        return database, wanted, False
    base, taken = wanted.replace("/", "_") or AUTOGEN, buckets.places_in(state, database)
    candidates = (f"{base}_{number}" if number > 1 else base for number in itertools.count(1))
    return database, next(one for one in candidates if one not in taken), is_displaced


def change(request: BucketRequest, database: str, policy: str) -> ast.AlterRetentionPolicy:
    """Return the statement that changes a bucket's retention period."""
    shard_ns = request.rule.shard_group_duration_seconds * _SECOND_NS
    return ast.AlterRetentionPolicy(policy, database, request.rule.every_seconds * _SECOND_NS, None, shard_ns)
