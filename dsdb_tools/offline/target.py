"""Maps imported rows to databases, retention policies and field keys in the cluster.

This module performs no I/O.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec import UNSET
from msgspec.structs import replace

from dsdb_cli.errors import ShellError
from dsdbd.coordinator.backup.manifest import DatabaseEntry, Policy
from dsdbd.meta.state import AUTOGEN, AUTOGEN_ALIAS
from dsdbd.model.database_options import NO_OPTIONS
from dsdbd.model.field_type import FieldType, field_of, key_for

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from dsdb_tools.offline.survey import SourceShard
    from dsdbd.coordinator.backup.manifest import Contents
    from dsdbd.meta.state import Database
    from dsdbd.model.columns import Points

Schema = dict[str, dict[str, FieldType]]
"""The type of each field key, by measurement."""
_WEEK_NS = 7 * 86_400 * 10**9
_MAX_AUTOMATIC_REPLICAS = 3
_MAX_SHOWN_CONFLICTS = 20


def find_policy(contents: Contents, database: str, name: str) -> Policy | None:
    """Return a retention policy of the cluster, or None if it does not exist."""
    policies = {policy.name: policy for one in contents.databases if one.name == database for policy in one.policies}
    return policies.get(name) or (policies.get(AUTOGEN) if name == AUTOGEN_ALIAS else None)


def plan_database(name: str, shards: Sequence[SourceShard], contents: Contents, data_nodes: int) -> DatabaseEntry:
    """Return the retention policies and field types that the imported shards need in the database ``name``.

    Existing retention policies keep their settings. When importing into the original database, a retention policy that
    has no shards in the import is not created, because it may have been dropped or renamed since.

    Raises ShellError if field types conflict.
    """
    wanted: dict[str, Policy] = {}
    for shard in shards:
        database = None if shard.metadata is None else shard.metadata.databases.get(shard.database)
        if database is not None:
            for one in database.policies.values():
                durations, is_default = (one.duration_ns, one.shard_group_duration_ns), one.name == database.default_rp
                settings = Policy(one.name, *durations, one.replica_n, one.replica_auto, is_default)
                settings = replace(settings, consistency=one.consistency, read_consistency=one.read_consistency)
                settings = replace(settings, partition_by=one.partition_by, shard_count=one.shard_count)
                wanted.setdefault(one.name, settings)
    by_policy: dict[str, list[SourceShard]] = {}
    for shard in shards:
        by_policy.setdefault(shard.policy, []).append(shard)
    default = "" if wanted else AUTOGEN if AUTOGEN in by_policy else shards[-1].policy
    for policy, own in by_policy.items():
        wanted.setdefault(policy, _policy_without_metadata(policy, own, data_nodes, is_default=policy == default))
    is_own_database = any(one.name == name for one in contents.databases) and any(
        shard.node.cluster_id == contents.cluster_id and shard.database == name for shard in shards
    )
    policies = []
    for policy, settings in wanted.items():
        existing = find_policy(contents, name, policy)
        if existing is None and is_own_database and policy not in by_policy:
            continue
        schemas = [shard.fields for shard in by_policy.get(policy, ())]
        fields = merge_schemas(f"{name}.{policy}", {} if existing is None else existing.fields, schemas)
        policies.append(replace(existing or settings, name=policy, fields=fields, subscriptions=[]))
    options = next((one.options for one in source_databases(shards)), NO_OPTIONS)
    return DatabaseEntry(name, policies, options=options or UNSET)


def source_databases(shards: Sequence[SourceShard]) -> list[Database]:
    """Return the metadata of the databases to which the shards belong, as far as it is known."""
    found = {
        id(one): one for shard in shards if shard.metadata and (one := shard.metadata.databases.get(shard.database))
    }
    return list(found.values())


def _policy_without_metadata(name: str, shards: Sequence[SourceShard], data_nodes: int, *, is_default: bool) -> Policy:
    """Return a retention policy for imported shards whose metadata is missing.

    Its points never expire, and its shard groups are at least as long as the original shard groups.
    """
    weeks = max(shard.max_ns - shard.min_ns for shard in shards) // _WEEK_NS + 1
    replicas = max(1, min(data_nodes, _MAX_AUTOMATIC_REPLICAS))
    return Policy(name, 0, min(weeks, 5_200) * _WEEK_NS, replicas, name == AUTOGEN, is_default)


def merge_schemas(policy: str, existing: Schema, schemas: Iterable[Schema]) -> Schema:
    """Choose the key under which the cluster stores each type of each imported field.

    ``schemas`` holds the imported field types, and ``existing`` the keys that the retention policy already has. The
    first type of a field is stored under the field's name, and each later type under a separate key. The cluster may
    have seen the types in a different order than the source did, so the keys are reassigned.

    Raises ShellError if the cluster and the source each have a type of a field that the other lacks, because a point
    could then get two values.
    """
    types: dict[tuple[str, str], list[FieldType]] = {}
    for schema in schemas:
        for measurement, keys in schema.items():
            for key, kind in keys.items():
                known = types.setdefault((measurement, field_of(key)), [])
                if kind not in known:
                    known.insert(0 if key == field_of(key) else len(known), kind)
    held: dict[tuple[str, str], set[FieldType]] = {}
    for measurement, keys in existing.items():
        for key, kind in keys.items():
            held.setdefault((measurement, field_of(key)), set()).add(kind)
    merged: Schema = {}
    conflicts = []
    for (measurement, field), kinds in types.items():
        there = held.get((measurement, field), set())
        if not there <= set(kinds) and not there >= set(kinds):
            conflicts.append(
                f'field "{field}" of "{measurement}" is {_names(there)} in the cluster '
                f"and {_names(kinds)} in the directory"
            )
        first = existing.get(measurement, {}).get(field, kinds[0])
        merged.setdefault(measurement, {}).update({key_for(field, kind, first): kind for kind in (first, *kinds)})
    if conflicts:
        raise ShellError(
            f"field types in {policy} differ from the directory: {'; '.join(conflicts[:_MAX_SHOWN_CONFLICTS])}. "
            "Nothing was imported. Import the database under another name with -database and -newdb"
        )
    return merged


def _names(kinds: Iterable[FieldType]) -> str:
    return "/".join(sorted(kind.value for kind in kinds))


def with_keys(points: Points, schema: Mapping[str, Mapping[str, FieldType]]) -> Points:
    """Return the rows with each field column renamed to the key under which the cluster stores that field and type.

    ``schema`` is the result of ``merge_schemas``.
    """
    first = schema[points.measurement]
    fields = {key_for(field_of(key), one.type, first[field_of(key)]): one for key, one in points.fields.items()}
    if len(fields) < len(points.fields):
        raise ShellError(f'measurement "{points.measurement}" has two columns for the same field and type')
    return replace(points, fields=fields)
