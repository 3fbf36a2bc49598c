"""Handlers that create, alter and drop databases and retention policies with InfluxDB 1.x semantics."""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.limits import MAX_NAME_BYTES, MAX_SHARDS_PER_GROUP
from dsdbd.meta import commands
from dsdbd.meta.apply.buckets import require_unmapped, set_bucket
from dsdbd.meta.apply.downsampling import with_rule
from dsdbd.meta.apply.dropped import is_retained, retain_database, retain_policy
from dsdbd.meta.apply.handler import check_name, require_database, require_policy
from dsdbd.meta.apply.raw_points import without_parts
from dsdbd.meta.apply.tokens import without_scopes
from dsdbd.meta.refusals import Refusal, policy_named_by_alias, refusal
from dsdbd.meta.state import AUTOGEN, INTERNAL_DATABASE, Database, RetentionPolicy, ShortenedDuration, SizeLimit
from dsdbd.meta.state.changes import with_database, with_policy
from dsdbd.meta.state.lookups import replica_hosts, resolve_policy
from dsdbd.meta.state.shard_group_times import HOUR_NS, effective_shard_group_duration
from dsdbd.model.database_options import DatabaseOptions

if TYPE_CHECKING:
    from dsdbd.meta.apply.handler import Applied, Context
    from dsdbd.meta.commands import (
        CreateBucket,
        CreateDatabase,
        CreateRetentionPolicy,
        DropDatabase,
        DropRetentionPolicy,
        PolicySpec,
        RaiseReplication,
        SetDefaultRetentionPolicy,
        UpdateDatabase,
        UpdateRetentionPolicy,
    )
    from dsdbd.meta.state import MetaState

MIN_DURATION_NS = HOUR_NS
"""The shortest finite duration of a retention policy."""
SAME_CHANGE_NS = 24 * HOUR_NS
"""The interval within which a second change of a retention duration is treated as a correction of the first.

UNDROP then restores the duration from before the first change.
"""


def create_database(state: MetaState, command: CreateDatabase, _context: Context) -> Applied:
    """Create a database with its first retention policy, or check that the existing database matches the command."""
    created, _ = _create_database(state, command)
    for name in created.databases[command.name].policies:
        require_unmapped(state, command.name, name)
    changed = _with_database_options(created, command.name, command.options)
    if changed is not created and command.name in state.databases:
        raise Refusal("database_conflict", "the database exists with other options; change them with ALTER DATABASE")
    return changed, None


def create_bucket(state: MetaState, command: CreateBucket, context: Context) -> Applied:
    """Create a retention policy, and its database if necessary, with a bucket name."""
    creation, naming = command.creation, command.naming
    assert naming.bucket is not None
    owners: set[str] = set()
    if (existing := state.databases.get(naming.database)) is not None:
        owners = {one.bucket.organization_id if one.bucket else "" for one in existing.policies.values()}
        owners = owners or {existing.former_organization_id}
    if not command.is_admin and owners - {naming.bucket.organization_id}:
        raise Refusal("forbidden", f"only an administrator can add a bucket to the database {naming.database}")
    if isinstance(creation, commands.CreateDatabase):
        state, _ = create_database(state, creation, context)
    else:
        state, _ = create_retention_policy(state, creation, context)
    named = require_policy(state, naming.database, naming.policy)[1].bucket
    if named is not None and named.name != naming.bucket.name:
        raise Refusal("bucket_exists", f'"{naming.bucket.name}" already refers to another bucket; see SHOW BUCKETS')
    return set_bucket(state, naming, context) if named is None else (state, None)


def update_database(state: MetaState, command: UpdateDatabase, _context: Context) -> Applied:
    """Change the options of a database."""
    return _with_database_options(state, command.name, command.options), None


def _with_database_options(state: MetaState, name: str, changes: DatabaseOptions) -> MetaState:
    """Apply a command's database options. Return ``state`` itself if they change nothing."""
    database, label = require_database(state, name), changes.replica_label
    if label and (len(label.encode()) > MAX_NAME_BYTES or min(label) < " "):
        raise Refusal(
            "replica_label_invalid",
            f"the replica label must have at most {MAX_NAME_BYTES} bytes and no control characters",
        )
    if label in ("__name__", "le", "quantile"):
        raise Refusal(
            "replica_label_invalid",
            f"{label} cannot be the replica label; use the external label in which the Prometheus servers differ",
        )
    options = database.options.updated(changes)
    return state if options == database.options else with_database(state, replace(database, options=options))


def _create_database(state: MetaState, command: CreateDatabase) -> Applied:
    check_name(command.name)
    existing = state.databases.get(command.name)
    if command.policy is None:
        if existing is not None:
            return state, None
        return with_database(state, _with_autogen(state, command)), None
    policy = _policy_of_spec(command.policy, _automatic_replication(state, command.name, command.max_replicas))
    if existing is None or not existing.policies:
        _check_durations(policy.duration_ns, policy.shard_group_duration_ns)
        database = with_policy(existing or Database(command.name), policy)
        return with_database(state, replace(database, default_rp=policy.name)), None
    if not _matches(command.policy, policy, existing):
        raise refusal("retention_policy_conflict")
    return state, None


def drop_database(state: MetaState, command: DropDatabase, context: Context) -> Applied:
    """Drop a database and every privilege on it."""
    dropped = state.databases.get(command.name)
    if dropped is None:
        return state, None
    if is_retained(state, command.keep_ns):
        held = {
            name: user.privileges[command.name] for name, user in state.users.items() if command.name in user.privileges
        }
        state = retain_database(state, context, command.keep_ns, dropped, held)
    databases = {name: database for name, database in state.databases.items() if name != command.name}
    users = {
        name: replace(user, privileges={db: held for db, held in user.privileges.items() if db != command.name})
        if command.name in user.privileges
        else user
        for name, user in state.users.items()
    }
    state = without_scopes(replace(state, databases=databases, users=users), context.index, command.name)
    return (state if is_retained(state, command.keep_ns) else without_parts(state, command.name)), None


def create_retention_policy(state: MetaState, command: CreateRetentionPolicy, context: Context) -> Applied:
    """Add a retention policy to a database."""
    check_name(command.name)
    if command.replica_n < 1:
        raise refusal("replication_too_low")
    _check_minimum(command.duration_ns)
    shard_ns = effective_shard_group_duration(command.shard_group_duration_ns, command.duration_ns)
    _check_durations(command.duration_ns, shard_ns)
    database = require_database(state, command.database)
    require_unmapped(state, command.database, command.name)
    policy = _with_options(RetentionPolicy(command.name, command.duration_ns, shard_ns, command.replica_n), command)
    policy = with_rule(policy, command, context.now_ns)
    existing = database.policies.get(command.name)
    if existing is not None:
        is_same = _terms(existing) == _terms(policy) and _with_options(existing, command) is existing
        if not is_same or with_rule(existing, command, context.now_ns) is not existing:
            raise refusal("retention_policy_exists")
        if command.default and database.default_rp != command.name:
            raise refusal("retention_policy_conflict")
        return state, None
    database = with_policy(database, policy)
    if command.default:
        database = replace(database, default_rp=command.name)
    return with_database(state, database), None


def update_retention_policy(state: MetaState, command: UpdateRetentionPolicy, context: Context) -> Applied:
    """Alter a retention policy. The shard group duration changes only if the command specifies it."""
    database, policy = require_policy(state, command.database, command.name)
    duration_ns = policy.duration_ns if command.duration_ns is None else command.duration_ns
    asked_ns = command.shard_group_duration_ns
    if command.duration_ns is not None:
        _check_minimum(command.duration_ns)
    if command.replica_n is not None and command.replica_n < 1:
        raise refusal("replication_too_low")
    shard_ns = policy.shard_group_duration_ns
    if asked_ns is not None:
        shard_ns = effective_shard_group_duration(asked_ns, duration_ns)
    if command.duration_ns is not None or asked_ns is not None:
        _check_durations(duration_ns, shard_ns)
    changed = replace(
        _with_limit_history(state, policy, _with_options(policy, command), context.now_ns),
        duration_ns=duration_ns,
        shard_group_duration_ns=shard_ns,
        replica_n=policy.replica_n if command.replica_n is None else command.replica_n,
        replica_auto=policy.replica_auto and command.replica_n is None,
        shortened=_shortened(state, policy, duration_ns, context.now_ns),
    )
    database = with_policy(database, with_rule(changed, command, context.now_ns))
    if command.default:
        database = replace(database, default_rp=policy.name)
    return with_database(state, database), None


def raise_replication(state: MetaState, command: RaiseReplication, _context: Context) -> Applied:
    """Raise the replication factor of each retention policy that uses the default, as data nodes are added.

    The new factor is the number of data nodes, up to the maximum given in the command.
    """
    for database in state.databases.values():
        changed = database
        for policy in database.policies.values():
            copies = _automatic_replication(state, database.name, command.cap)
            if policy.replica_auto and policy.replica_n < copies:
                changed = with_policy(changed, replace(policy, replica_n=copies))
        if changed is not database:
            state = with_database(state, changed)
    return state, None


def with_lowered_replication(state: MetaState, copies: int) -> MetaState:
    """Return the state with all automatic replication factors lowered to at most ``copies``."""
    for name, database in state.databases.items():
        for policy in database.policies.values():
            if policy.replica_auto and policy.replica_n > copies:
                state = with_database(state, with_policy(state.databases[name], replace(policy, replica_n=copies)))
    return state


def set_default_retention_policy(state: MetaState, command: SetDefaultRetentionPolicy, _context: Context) -> Applied:
    """Make a retention policy the default for its database."""
    database, policy = require_policy(state, command.database, command.name)
    return with_database(state, replace(database, default_rp=policy.name)), None


def drop_retention_policy(state: MetaState, command: DropRetentionPolicy, context: Context) -> Applied:
    """Drop a retention policy. If it was the default, a new policy with the same name becomes the default."""
    database = state.databases.get(command.database)
    policy = None if database is None else resolve_policy(database, command.name)
    if database is None or policy is None:
        return state, None
    if policy.name != command.name and state.feature_level >= 1:
        raise policy_named_by_alias(command.name, policy.name)
    if is_retained(state, command.keep_ns):
        state = retain_policy(state, context, command.keep_ns, database, policy)
    policies = {name: other for name, other in database.policies.items() if name != policy.name}
    former = policy.bucket.organization_id if policy.bucket else ""
    state = with_database(state, replace(database, policies=policies, former_organization_id=former))
    state = without_scopes(state, context.index, database.name, policy.name)
    return (state if is_retained(state, command.keep_ns) else without_parts(state, database.name, policy.name)), None


def _shortened(state: MetaState, policy: RetentionPolicy, duration_ns: int, now_ns: int) -> ShortenedDuration | None:
    """Return the previous duration of a shortened retention policy, for UNDROP; None at feature level 0."""
    before_ns, known = policy.duration_ns, policy.shortened
    if state.feature_level < 1 or duration_ns == before_ns:
        return known
    if known is not None and abs(now_ns - known.at_ns) < SAME_CHANGE_NS:
        # After several consecutive corrections, UNDROP restores the duration from before the first one.
        before_ns = 0 if 0 in (before_ns, known.from_ns) else max(before_ns, known.from_ns)
    if duration_ns == 0 or 0 < before_ns <= duration_ns:
        return None
    return ShortenedDuration(now_ns, before_ns)


def _with_autogen(state: MetaState, command: CreateDatabase) -> Database:
    database = Database(command.name)
    if not command.autocreate:
        return database
    copies = _automatic_replication(state, command.name, command.max_replicas)
    policy = RetentionPolicy(AUTOGEN, 0, effective_shard_group_duration(0, 0), copies, replica_auto=True)
    return replace(with_policy(database, policy), default_rp=AUTOGEN)


def _automatic_replication(state: MetaState, database_name: str, cap: int) -> int:
    if database_name == INTERNAL_DATABASE and state.feature_level < 1:
        return 1
    copies = max(1, replica_hosts(state))
    return min(copies, cap) if cap > 0 else copies


def _policy_of_spec(spec: PolicySpec, automatic_copies: int) -> RetentionPolicy:
    name = AUTOGEN if spec.name is None else spec.name
    check_name(name)
    duration_ns = spec.duration_ns or 0
    _check_minimum(duration_ns)
    replica_n = automatic_copies if spec.replica_n is None else spec.replica_n
    if replica_n < 1:
        raise refusal("replication_too_low")
    shard_ns = effective_shard_group_duration(spec.shard_group_duration_ns or 0, duration_ns)
    policy = RetentionPolicy(name, duration_ns, shard_ns, replica_n, replica_auto=spec.replica_n is None)
    return _with_options(policy, spec)


def _matches(spec: PolicySpec, wanted: RetentionPolicy, database: Database) -> bool:
    """Return True if the default retention policy matches ``spec``; omitted options are not compared."""
    existing = resolve_policy(database, wanted.name)
    if existing is None or existing.name != database.default_rp:
        return False
    if spec.duration_ns is not None and spec.duration_ns != existing.duration_ns:
        return False
    if spec.replica_n is not None and spec.replica_n != existing.replica_n:
        return False
    if _with_options(existing, spec) is not existing:
        return False
    asked_ns = spec.shard_group_duration_ns or 0
    return effective_shard_group_duration(asked_ns, existing.duration_ns) == existing.shard_group_duration_ns


def _terms(policy: RetentionPolicy) -> tuple[int, int, int]:
    return policy.duration_ns, policy.replica_n, policy.shard_group_duration_ns


def _with_options(
    policy: RetentionPolicy, options: PolicySpec | CreateRetentionPolicy | UpdateRetentionPolicy
) -> RetentionPolicy:
    """Apply a command's consistency levels, shard layout and size. Return ``policy`` itself if they change nothing."""
    writes = policy.consistency if options.consistency is None else options.consistency or None
    reads = policy.read_consistency if options.read_consistency is None else options.read_consistency or None
    tag = policy.partition_by if options.partition_by is None else options.partition_by
    shards = policy.shard_count if options.shard_count is None else options.shard_count
    if isinstance(tag, str):
        _check_partition_tag(tag)
    if not 0 <= shards <= MAX_SHARDS_PER_GROUP:
        raise Refusal("shard_count_invalid", f"the number of shards must be between 1 and {MAX_SHARDS_PER_GROUP}")
    changed = replace(policy, consistency=writes, read_consistency=reads, partition_by=tag, shard_count=shards)
    if options.max_bytes not in (None, _max_bytes(policy)):
        changed = replace(changed, size_limit=SizeLimit(options.max_bytes) if options.max_bytes else None)
    return policy if changed == policy else changed


def _max_bytes(policy: RetentionPolicy) -> int:
    return 0 if policy.size_limit is None else policy.size_limit.max_bytes


def _with_limit_history(
    state: MetaState, before: RetentionPolicy, after: RetentionPolicy, now_ns: int
) -> RetentionPolicy:
    """Record when a size limit was changed, and which limit UNDROP restores."""
    old, new = before.size_limit, after.size_limit
    if new is None or new == old:
        return after
    previous_bytes = _max_bytes(before)
    if old is not None and old.set_ns and abs(now_ns - old.set_ns) < SAME_CHANGE_NS:
        previous_bytes = old.previous_bytes and max(old.previous_bytes, previous_bytes)
    return replace(after, size_limit=SizeLimit(new.max_bytes, now_ns, state.max_shard_group_id, previous_bytes))


def _check_partition_tag(tag: str) -> None:
    if not 1 <= len(tag.encode()) <= MAX_NAME_BYTES:
        raise Refusal("partition_tag_invalid", f"the partition tag must be 1 to {MAX_NAME_BYTES} bytes long")
    if min(tag) < " ":
        raise Refusal("partition_tag_invalid", "the partition tag must not contain control characters")
    if tag.lower() == "time":
        raise Refusal("partition_tag_invalid", "time is not a tag; use SHARD DURATION to divide the data by time")


def _check_minimum(duration_ns: int) -> None:
    if duration_ns != 0 and duration_ns < MIN_DURATION_NS:
        raise refusal("retention_policy_too_short")


def _check_durations(duration_ns: int, shard_group_duration_ns: int) -> None:
    if 0 < duration_ns < shard_group_duration_ns:
        raise refusal("shard_duration_too_long")
