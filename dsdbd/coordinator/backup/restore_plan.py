"""Plans the commands that create missing databases, retention policies, field types and users for a restore.

Existing objects are left unchanged, so a restore can be repeated and never removes anything. This module performs no
I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import msgspec

from dsdbd.coordinator.backup.access import Access
from dsdbd.coordinator.backup.manifest import DatabaseEntry, UserEntry
from dsdbd.errors import RequestError
from dsdbd.meta import commands
from dsdbd.meta.state import AUTOGEN
from dsdbd.meta.state.lookups import find_policy
from dsdbd.model.database_options import NO_OPTIONS

if TYPE_CHECKING:
    from collections.abc import Iterator

    from dsdbd.coordinator.backup.manifest import Policy
    from dsdbd.meta.state import MetaState, RetentionPolicy

OTHER_RESOLUTION = "their time range already has data at another resolution; restore them to a new database with -newdb"
"""The start of the reason for rejecting rows that collide with a summary. Released restore tools look for it."""


class Preparation(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The body of ``POST /cluster/restore``: the metadata that must exist before points are sent.

    ``new_database`` is the name under which a single database is restored, or empty to keep the original name.
    Continuous queries and subscriptions refer to databases by name, so they are restored only if the name is kept.
    """

    databases: list[DatabaseEntry]
    users: list[UserEntry] = []
    new_database: str = ""
    access: Access | msgspec.UnsetType = msgspec.UNSET


class Prepared(msgspec.Struct, frozen=True):
    """The response to ``POST /cluster/restore``: messages about created objects and objects left unchanged."""

    made: list[str]
    kept: list[str]


class Compared(msgspec.Struct, frozen=True):
    """The number of backup rows that are missing from the cluster, and the number masked by a newer tombstone."""

    missing: int = 0
    deleted: int = 0


def target_name(wanted: Preparation, database: DatabaseEntry) -> str:
    """Return the name under which a database from the backup is restored. Raises RequestError."""
    if not wanted.new_database:
        return database.name
    if len(wanted.databases) != 1:
        raise RequestError(
            "a new name can be used only when restoring a single database; specify the database to restore"
        )
    return wanted.new_database


def needed_database(
    state: MetaState, name: str, database: DatabaseEntry, max_replicas: int
) -> commands.CreateDatabase | None:
    """Return the command that creates a database, or None if the database exists.

    An automatically created ``autogen`` retention policy is created again with the database, so that its replication
    factor depends on the size of this cluster instead of the source cluster.
    """
    if name in state.databases:
        return None
    automatic = any(_is_automatic(policy) for policy in database.policies)
    options = database.options if database.options and state.feature_level >= 10 else NO_OPTIONS
    return commands.CreateDatabase(name, None, automatic, max_replicas, options)


def needed_policy(
    state: MetaState, name: str, policy: Policy, *, fresh: bool
) -> commands.CreateRetentionPolicy | commands.UpdateRetentionPolicy | None:
    """Return the command that restores a retention policy in database ``name``, or None if none is needed.

    ``fresh`` means that this restore created the database. In that case the automatically created retention policy gets
    the durations from the backup, and the backup's default retention policy becomes the default.
    """
    found = find_policy(state, name, policy.name)
    level = policy.consistency if state.feature_level >= 1 else None
    read_level = policy.read_consistency if state.feature_level >= 4 else None
    has_layout = state.feature_level >= 5 and (policy.partition_by is not True or policy.shard_count != 0)
    partition_by, shard_count = (policy.partition_by, policy.shard_count) if has_layout else (None, None)
    if found is None:
        return commands.CreateRetentionPolicy(
            name,
            policy.name,
            policy.duration_ns,
            policy.replica_n,
            policy.shard_group_duration_ns,
            policy.default and fresh,
            level,
            read_consistency=read_level,
            partition_by=partition_by,
            shard_count=shard_count,
        )
    if fresh and (differs(found, policy) or level or read_level or has_layout):
        return commands.UpdateRetentionPolicy(
            name,
            found.name,
            policy.duration_ns,
            None,
            policy.shard_group_duration_ns,
            policy.default,
            level,
            read_consistency=read_level,
            partition_by=partition_by,
            shard_count=shard_count,
        )
    return None


def differs(found: RetentionPolicy, policy: Policy) -> bool:
    """Return True if a retention policy's duration or shard group duration differs from the backup."""
    return (found.duration_ns, found.shard_group_duration_ns) != (policy.duration_ns, policy.shard_group_duration_ns)


def field_conflicts(state: MetaState, name: str, policy: Policy) -> list[str]:
    """Return a message for each field that cannot be restored because it has a different type in the cluster."""
    found = find_policy(state, name, policy.name)
    if found is None:
        return []
    conflicts = []
    for measurement, fields in policy.fields.items():
        known = found.schema.get(measurement) or {}
        conflicts += [
            (
                f'field "{field}" of measurement "{measurement}" is {known[field].value} in {name}.{found.name} '
                f"but {kind.value} in the backup"
            )
            for field, kind in fields.items()
            if known.get(field, kind) is not kind
        ]
    return conflicts


def missing_queries_and_subscriptions(
    state: MetaState, database: DatabaseEntry
) -> Iterator[tuple[commands.CreateContinuousQuery | commands.CreateSubscription, str]]:
    """Yield a command and a description for each missing continuous query and subscription."""
    found = state.databases.get(database.name)
    if found is None:
        return
    for query in database.continuous_queries:
        if query.name not in found.continuous_queries:
            command = commands.CreateContinuousQuery(database.name, query.name, query.query)
            yield command, f"continuous query {query.name} on {database.name}"
    for policy in database.policies:
        existing = find_policy(state, database.name, policy.name)
        names = set() if existing is None else {subscription.name for subscription in existing.subscriptions}
        for subscription in policy.subscriptions:
            if subscription.name not in names:
                yield (
                    commands.CreateSubscription(
                        database.name,
                        policy.name,
                        subscription.name,
                        subscription.mode,
                        tuple(subscription.destinations),
                    ),
                    f"subscription {subscription.name} on {database.name}.{policy.name}",
                )


def user_commands(state: MetaState, user: UserEntry) -> list[commands.CreateUser | commands.SetPrivilege]:
    """Return the commands that recreate a user's password and privileges, or an empty list if the user exists."""
    if user.name in state.users:
        return []
    made: list[commands.CreateUser | commands.SetPrivilege] = [commands.CreateUser(user.name, user.hash, user.admin)]
    made += [
        commands.SetPrivilege(user.name, database, privilege)
        for database, privilege in user.privileges.items()
        if database in state.databases
    ]
    return made


def _is_automatic(policy: Policy) -> bool:
    return policy.name == AUTOGEN and policy.replica_auto
