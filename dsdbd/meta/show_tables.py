"""Builds the result tables of the metadata SHOW statements, in InfluxDB 1.x format."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from dsdbd.influxql import ast
from dsdbd.influxql.format.statements import exemptions_text, partition_text
from dsdbd.meta.state import lookups
from dsdbd.meta.state.tokens import token_of
from dsdbd.text.sizes import size_literal
from dsdbd.text.times import duration_text, time_text

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.meta.state import Database, MetaState, Node, RetentionPolicy, ShardGroup

Cell = str | int | bool | list[str]


class Table(NamedTuple):
    """One series of a result: its name (empty for none), columns and rows."""

    name: str
    columns: tuple[str, ...]
    rows: list[tuple[Cell, ...]]


def show_databases(names: Sequence[str]) -> Table:
    """Return the names of some databases."""
    return Table("databases", ("name",), [(name,) for name in names])


def show_options(state: MetaState, names: Sequence[str]) -> Table:
    """Return the options of some databases."""
    rows: list[tuple[Cell, ...]] = []
    for name in names:
        options = state.databases[name].options
        rows.append((name, options.replica_label or "", "prometheus" if options.translates_otlp else "off"))
    return Table("databases", ("name", "replicaLabel", "otlpTranslation"), rows)


def show_retention_policies(owner: Database) -> Table:
    """Return a database's retention policies, in order of creation.

    Clients address columns by position, so an optional column is included only if a retention policy has a value for
    that column or for a later column.
    """
    required = ("name", "duration", "shardGroupDuration", "replicaN", "default")
    columns = (
        *required,
        "consistency",
        "downsampleTo",
        "downsampleAfter",
        "readConsistency",
        "partition",
        "shards",
        "downsampleExcept",
        "maxSize",
    )
    rows = [
        (
            policy.name,
            duration_text(policy.duration_ns),
            duration_text(policy.shard_group_duration_ns),
            policy.replica_n,
            policy.name == owner.default_rp,
            policy.consistency or "",
            *_downsampling_cells(policy),
            policy.read_consistency or "",
            "" if policy.partition_by is True else partition_text(policy.partition_by),
            policy.shard_count,
            "" if policy.downsampling is None else exemptions_text(policy.downsampling.exempt),
            "" if policy.size_limit is None else size_literal(policy.size_limit.max_bytes),
        )
        for policy in owner.policies.values()
    ]
    width = max([len(required), *(number for row in rows for number, cell in enumerate(row, 1) if cell)])
    return Table("", columns[:width], [row[:width] for row in rows])


def _downsampling_cells(policy: RetentionPolicy) -> tuple[str, str]:
    rule = policy.downsampling
    return ("", "") if rule is None else (duration_text(rule.interval_ns), duration_text(rule.after_ns))


def show_servers(state: MetaState) -> list[Table]:
    """Return tables of the data nodes, the meta nodes and any query nodes, sorted by ID."""
    columns = ("id", "http_addr", "tcp_addr")
    lists: list[tuple[str, Sequence[Node]]] = [("data_nodes", state.data_nodes), ("meta_nodes", state.meta_nodes)]
    lists += [("query_nodes", state.query_nodes)] if state.query_nodes else []
    return [Table(name, columns, [(one.id, one.http_addr, one.tcp_addr) for one in nodes]) for name, nodes in lists]


def show_shards(state: MetaState) -> list[Table]:
    """Return one table of shards per database, with owners as comma-separated data node IDs."""
    columns = ("id", "database", "retention_policy", "shard_group", "start_time", "end_time", "expiry_time", "owners")
    tables = {name: Table(name, columns, []) for name in state.databases}
    for place in lookups.all_shards(state):
        owners = ",".join(str(owner) for owner in place.shard.owners)
        where = (place.shard.id, place.database.name, place.policy.name, place.group.id)
        tables[place.database.name].rows.append((*where, *_span(place.policy, place.group), owners))
    return list(tables.values())


def show_shard_groups(state: MetaState) -> Table:
    """Return the live shard groups of all databases, with their downsampling intervals if any group has one."""
    columns = ("id", "database", "retention_policy", "start_time", "end_time", "expiry_time", "downsampled_to")
    rows: list[tuple[Cell, ...]] = [
        (
            group.id,
            owner.name,
            policy.name,
            *_span(policy, group),
            duration_text(group.downsampled_ns) if group.downsampled_ns else "",
        )
        for owner in state.databases.values()
        for policy in owner.policies.values()
        for group in policy.shard_groups
    ]
    end = None if any(row[-1] for row in rows) else -1
    return Table("shard groups", columns[:end], [row[:end] for row in rows])


def show_dropped(state: MetaState, sizes: Mapping[int, int]) -> Table:
    """Return the objects that UNDROP can restore, oldest first; ``sizes`` has each shard's total bytes."""
    rows: list[tuple[Cell, ...]] = []
    for entry in lookups.restorable_objects(state):
        shards = [place.shard.id for place in lookups.shards_of(entry.content)]
        size_bytes = sum(sizes.get(shard_id, 0) for shard_id in shards)
        times = time_text(entry.dropped_ns), time_text(entry.until_ns)
        rows.append((entry.id, entry.kind.value, lookups.dropped_name(entry), *times, size_bytes))
    return Table("dropped", ("id", "kind", "name", "dropped", "kept_until", "bytes"), rows)


def show_users(state: MetaState) -> Table:
    """Return all users, in order of creation."""
    return Table("", ("user", "admin"), [(user.name, user.admin) for user in state.users.values()])


def show_grants(state: MetaState, user_name: str) -> Table:
    """Return a user's privileges, sorted by database, or a token's privileges by scope. Raises NotFound."""
    held = sorted((token_of(state, user_name) or lookups.user(state, user_name)).privileges.items())
    return Table(
        "", ("database", "privilege"), [(name, ast.Privilege[str(privilege.name)].value) for name, privilege in held]
    )


def show_continuous_queries(state: MetaState) -> list[Table]:
    """Return one table of continuous queries per database, including databases that have none."""
    return [
        Table(owner.name, ("name", "query"), [(query.name, query.query) for query in owner.continuous_queries.values()])
        for owner in state.databases.values()
    ]


def show_subscriptions(state: MetaState) -> list[Table]:
    """Return one table for each database that has subscriptions."""
    tables = []
    for owner in state.databases.values():
        rows: list[tuple[Cell, ...]] = [
            (policy.name, subscription.name, subscription.mode.value, list(subscription.destinations))
            for policy in owner.policies.values()
            for subscription in policy.subscriptions
        ]
        if rows:
            tables.append(Table(owner.name, ("retention_policy", "name", "mode", "destinations"), rows))
    return tables


def _span(policy: RetentionPolicy, group: ShardGroup) -> tuple[str, str, str]:
    expiry_ns = group.end_ns + policy.duration_ns
    return time_text(group.start_ns), time_text(group.end_ns), time_text(expiry_ns)
