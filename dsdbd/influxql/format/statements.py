"""Formatters for all statements except SELECT. Importing this module registers them with ``to_text``."""

from __future__ import annotations

from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.durations import format_duration
from dsdbd.influxql.format.expressions import (
    REDACTED,
    group_by_clause,
    limit_clauses,
    order_by_clause,
    quote_identifier,
    quote_string,
    sources_clause,
    to_text,
    where_clause,
)
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.measurement_list import MeasurementList

# --- databases and retention policies


def _policy_attributes(node: ast.PolicyOptions | ast.CreateRetentionPolicy | ast.AlterRetentionPolicy) -> str:
    return (
        ("" if node.duration_ns is None else f" DURATION {format_duration(node.duration_ns)}")
        + ("" if node.replication is None else f" REPLICATION {node.replication}")
        + ("" if node.shard_duration_ns is None else f" SHARD DURATION {format_duration(node.shard_duration_ns)}")
        + ("" if node.consistency is None else f" CONSISTENCY {node.consistency.upper() or 'DEFAULT'}")
        + ("" if node.read_consistency is None else f" READ CONSISTENCY {node.read_consistency.upper() or 'DEFAULT'}")
        + ("" if node.partition_by is None else f" PARTITION {partition_text(node.partition_by)}")
        + ("" if node.shard_count is None else f" SHARDS {node.shard_count or 'AUTO'}")
    )


def partition_text(partition_by: str | bool) -> str:
    """Format the part of a PARTITION clause that follows the keyword."""
    if isinstance(partition_by, bool):
        return "AUTO" if partition_by else "OFF"
    return f'BY "{partition_by}"' if partition_by.upper() in ("AUTO", "OFF") else f"BY {quote_identifier(partition_by)}"


def _downsample_clause(clause: ast.Downsample | None) -> str:
    if clause is None:
        return ""
    if not clause.interval_ns:
        return " DOWNSAMPLE OFF"
    exempt = "" if clause.exempt is None else f" EXCEPT {exemptions_text(clause.exempt) or 'NONE'}"
    return f" DOWNSAMPLE TO {format_duration(clause.interval_ns)} AFTER {format_duration(clause.after_ns)}{exempt}"


def exemptions_text(exempt: MeasurementList) -> str:
    """Format the list that follows EXCEPT in a DOWNSAMPLE clause."""
    names = (f'"{name}"' if name.upper() == "NONE" else quote_identifier(name) for name in exempt.names)
    return ", ".join([*names, *(to_text(ast.RegexLiteral(pattern)) for pattern in exempt.patterns)])


@to_text.register
def _(node: ast.ExplainDelete | ast.ExplainDownsampling) -> str:
    return f"EXPLAIN {to_text(node.statement)}"


@to_text.register
def _(node: ast.CreateDatabase) -> str:
    text = f"CREATE DATABASE {quote_identifier(node.name)}"
    policy = node.policy
    if policy is None:
        return f"{text} WITH{_database_options(node.options)}" if node.options else text
    text += " WITH" + _policy_attributes(policy) + _database_options(node.options)
    return text if policy.name is None else f"{text} NAME {quote_identifier(policy.name)}"


@to_text.register
def _(node: ast.AlterDatabase) -> str:
    return f"ALTER DATABASE {quote_identifier(node.name)}{_database_options(node.options)}"


def _database_options(options: DatabaseOptions) -> str:
    text, label = "", options.replica_label
    if label is not None:
        quoted = f'"{label}"' if label.upper() == "OFF" else quote_identifier(label)
        text = f" REPLICA LABEL {quoted if label else 'OFF'}"
    if options.translates_otlp is not None:
        text += f" OTLP TRANSLATION {'PROMETHEUS' if options.translates_otlp else 'OFF'}"
    return text


@to_text.register
def _(node: ast.DropDatabase) -> str:
    return f"DROP DATABASE {quote_identifier(node.name)}{_now_clause(node.now)}"


@to_text.register
def _(node: ast.CreateRetentionPolicy) -> str:
    return (
        f"CREATE RETENTION POLICY {quote_identifier(node.name)} ON {quote_identifier(node.database)}"
        + _policy_attributes(node)
        + _downsample_clause(node.downsample)
        + (" DEFAULT" if node.default else "")
    )


@to_text.register
def _(node: ast.AlterRetentionPolicy) -> str:
    return (
        f"ALTER RETENTION POLICY {quote_identifier(node.name)} ON {quote_identifier(node.database)}"
        + _policy_attributes(node)
        + _downsample_clause(node.downsample)
        + (" DEFAULT" if node.default else "")
    )


@to_text.register
def _(node: ast.DropRetentionPolicy) -> str:
    policy = f"{quote_identifier(node.name)} ON {quote_identifier(node.database)}"
    return f"DROP RETENTION POLICY {policy}{_now_clause(node.now)}"


def _now_clause(now: bool) -> str:
    return " NOW" if now else ""


def _as_clause(target: str | None) -> str:
    return "" if target is None else f" AS {quote_identifier(target)}"


@to_text.register
def _(node: ast.Undrop) -> str:
    return f"UNDROP {node.dropped_id}{_as_clause(node.target)}"


@to_text.register
def _(node: ast.UndropDatabase) -> str:
    return f"UNDROP DATABASE {quote_identifier(node.name)}{_as_clause(node.target)}"


@to_text.register
def _(node: ast.UndropRetentionPolicy) -> str:
    policy = f"{quote_identifier(node.name)} ON {quote_identifier(node.database)}"
    return f"UNDROP RETENTION POLICY {policy}{_as_clause(node.target)}"


@to_text.register
def _(node: ast.UndropShard) -> str:
    return f"UNDROP SHARD {node.shard_id}{_as_clause(node.target)}"


# --- deletion, shards, nodes


@to_text.register
def _(node: ast.Delete) -> str:
    return "DELETE" + sources_clause(node.sources) + where_clause(node.condition)


@to_text.register
def _(node: ast.DropSeries) -> str:
    return "DROP SERIES" + sources_clause(node.sources) + where_clause(node.condition)


@to_text.register
def _(node: ast.DropMeasurement) -> str:
    return f"DROP MEASUREMENT {quote_identifier(node.name)}"


@to_text.register
def _(node: ast.AlterMeasurement) -> str:
    return f"ALTER MEASUREMENT {quote_identifier(node.name)} RENAME TO {quote_identifier(node.new_name)}"


@to_text.register
def _(node: ast.DropField) -> str:
    return f"ALTER MEASUREMENT {quote_identifier(node.name)} DROP FIELD {quote_identifier(node.field)}"


@to_text.register
def _(node: ast.RenameField) -> str:
    change = f"{quote_identifier(node.field)} TO {quote_identifier(node.new_field)}"
    return f"ALTER MEASUREMENT {quote_identifier(node.name)} RENAME FIELD {change}"


@to_text.register
def _(node: ast.RenameTagKey) -> str:
    change = f"{quote_identifier(node.key)} TO {quote_identifier(node.new_key)}"
    return f"ALTER MEASUREMENT {quote_identifier(node.name)} RENAME TAG {change}"


@to_text.register
def _(node: ast.RenameTagValue) -> str:
    change = f"{quote_identifier(node.key)} VALUE {quote_string(node.value)} TO {quote_string(node.new_value)}"
    return f"ALTER MEASUREMENT {quote_identifier(node.name)} RENAME TAG {change}"


@to_text.register
def _(node: ast.DropShard) -> str:
    return f"DROP SHARD {node.shard_id}{_now_clause(node.now)}"


@to_text.register
def _(node: ast.DropDropped) -> str:
    return f"DROP DROPPED {node.dropped_id}"


@to_text.register
def _(node: ast.DropServer) -> str:
    role = f"{node.role} " if node.role else ""
    return f"DROP {role}SERVER {node.node_id}{' FORCE' if node.force else ''}"


# --- users


@to_text.register
def _(node: ast.CreateUser) -> str:
    admin = " WITH ALL PRIVILEGES" if node.admin else ""
    return f"CREATE USER {quote_identifier(node.name)} WITH PASSWORD {REDACTED}{admin}"


@to_text.register
def _(node: ast.DropUser) -> str:
    return f"DROP USER {quote_identifier(node.name)}"


@to_text.register
def _(node: ast.SetPassword) -> str:
    return f"SET PASSWORD FOR {quote_identifier(node.name)} = {REDACTED}"


@to_text.register
def _(node: ast.Grant) -> str:
    return f"GRANT {node.privilege} ON {quote_identifier(node.database)} TO {quote_identifier(node.user)}"


@to_text.register
def _(node: ast.GrantAdmin) -> str:
    return f"GRANT ALL PRIVILEGES TO {quote_identifier(node.user)}"


@to_text.register
def _(node: ast.Revoke) -> str:
    return f"REVOKE {node.privilege} ON {quote_identifier(node.database)} FROM {quote_identifier(node.user)}"


@to_text.register
def _(node: ast.RevokeAdmin) -> str:
    return f"REVOKE ALL PRIVILEGES FROM {quote_identifier(node.user)}"


# --- continuous queries, subscriptions, running queries


@to_text.register
def _(node: ast.CreateContinuousQuery) -> str:
    every = f"EVERY {format_duration(node.resample_every_ns)} " if node.resample_every_ns else ""
    until = f"FOR {format_duration(node.resample_for_ns)} " if node.resample_for_ns else ""
    resample = f"RESAMPLE {every}{until}" if every or until else ""
    name, database = quote_identifier(node.name), quote_identifier(node.database)
    return f"CREATE CONTINUOUS QUERY {name} ON {database} {resample}BEGIN {to_text(node.source)} END"


@to_text.register
def _(node: ast.BackfillContinuousQuery) -> str:
    times = f"FROM {to_text(node.start)}" + ("" if node.end is None else f" TO {to_text(node.end)}")
    query = f"{quote_identifier(node.name)} ON {quote_identifier(node.database)}"
    return f"BACKFILL CONTINUOUS QUERY {query} {times}" + (" REMOVE ORPHANS" if node.removes_orphans else "")


@to_text.register
def _(node: ast.DropContinuousQuery) -> str:
    return f"DROP CONTINUOUS QUERY {quote_identifier(node.name)} ON {quote_identifier(node.database)}"


@to_text.register
def _(node: ast.CreateSubscription) -> str:
    place = f"{quote_identifier(node.database)}.{quote_identifier(node.retention_policy)}"
    destinations = ", ".join(map(quote_string, node.destinations))
    return f"CREATE SUBSCRIPTION {quote_identifier(node.name)} ON {place} DESTINATIONS {node.mode} {destinations}"


@to_text.register
def _(node: ast.DropSubscription) -> str:
    place = f"{quote_identifier(node.database)}.{quote_identifier(node.retention_policy)}"
    return f"DROP SUBSCRIPTION {quote_identifier(node.name)} ON {place}"


@to_text.register
def _(node: ast.KillQuery) -> str:
    return f"KILL QUERY {node.query_id}" + ("" if node.host is None else f" ON {quote_identifier(node.host)}")


@to_text.register
def _(node: ast.Explain) -> str:
    return f"EXPLAIN {'ANALYZE ' if node.analyze else ''}{to_text(node.statement)}"


# --- SHOW


def _on_clause(database: str | None) -> str:
    return "" if database is None else f" ON {quote_identifier(database)}"


def _with_key_clause(node: ast_show.ShowTagValues | ast_show.ShowTagValuesCardinality) -> str:
    key = node.key
    shown = quote_identifier(key.value) if isinstance(key, ast.StringLiteral) else to_text(key)
    return f" WITH KEY {node.op} {shown}"


@to_text.register(ast_show.ShowDatabases)
@to_text.register(ast_show.ShowOptions)
@to_text.register(ast_show.ShowServers)
@to_text.register(ast_show.ShowShards)
@to_text.register(ast_show.ShowShardGroups)
@to_text.register(ast_show.ShowUsers)
@to_text.register(ast_show.ShowQueries)
@to_text.register(ast_show.ShowRepairs)
@to_text.register(ast_show.ShowDropped)
@to_text.register(ast_show.ShowContinuousQueries)
@to_text.register(ast_show.ShowSubscriptions)
def _(node: ast.Statement) -> str:
    words = {
        ast_show.ShowDatabases: "DATABASES",
        ast_show.ShowOptions: "OPTIONS",
        ast_show.ShowServers: "SERVERS",
        ast_show.ShowShards: "SHARDS",
        ast_show.ShowShardGroups: "SHARD GROUPS",
        ast_show.ShowUsers: "USERS",
        ast_show.ShowQueries: "QUERIES",
        ast_show.ShowRepairs: "REPAIRS",
        ast_show.ShowDropped: "DROPPED",
        ast_show.ShowContinuousQueries: "CONTINUOUS QUERIES",
        ast_show.ShowSubscriptions: "SUBSCRIPTIONS",
    }
    return f"SHOW {words[type(node)]}"


@to_text.register
def _(node: ast_show.ShowGrants) -> str:
    return f"SHOW GRANTS FOR {quote_identifier(node.user)}"


@to_text.register
def _(node: ast_show.ShowStats) -> str:
    return "SHOW STATS" + ("" if node.module is None else f" FOR {quote_string(node.module)}")


@to_text.register
def _(node: ast_show.ShowDiagnostics) -> str:
    return "SHOW DIAGNOSTICS" + ("" if node.module is None else f" FOR {quote_string(node.module)}")


@to_text.register
def _(node: ast_show.ShowRetentionPolicies) -> str:
    return "SHOW RETENTION POLICIES" + _on_clause(node.database)


@to_text.register
def _(node: ast_show.ShowMeasurements) -> str:
    source = ""
    if node.source is not None:
        source = f" WITH MEASUREMENT {'=' if node.source.regex is None else '=~'} {to_text(node.source)}"
    return (
        f"SHOW MEASUREMENTS{_on_clause(node.database)}{source}"
        + where_clause(node.condition)
        + order_by_clause(node.sort)
        + limit_clauses(node.limit, node.offset)
    )


@to_text.register(ast_show.ShowSeries)
@to_text.register(ast_show.ShowTagKeys)
@to_text.register(ast_show.ShowTagValues)
@to_text.register(ast_show.ShowFieldKeys)
def _(node: ast_show.ShowSeries | ast_show.ShowTagKeys | ast_show.ShowTagValues | ast_show.ShowFieldKeys) -> str:
    names = {
        ast_show.ShowSeries: "SERIES",
        ast_show.ShowTagKeys: "TAG KEYS",
        ast_show.ShowTagValues: "TAG VALUES",
        ast_show.ShowFieldKeys: "FIELD KEYS",
    }
    return (
        f"SHOW {names[type(node)]}{_on_clause(node.database)}{sources_clause(node.sources)}"
        + (_with_key_clause(node) if isinstance(node, ast_show.ShowTagValues) else "")
        + ("" if isinstance(node, ast_show.ShowFieldKeys) else where_clause(node.condition))
        + order_by_clause(node.sort)
        + limit_clauses(node.limit, node.offset)
        + (limit_clauses(0, 0, node.slimit, node.soffset) if isinstance(node, ast_show.ShowTagKeys) else "")
    )


@to_text.register(ast_show.ShowCardinality)
@to_text.register(ast_show.ShowTagValuesCardinality)
def _(node: ast_show.ShowCardinality | ast_show.ShowTagValuesCardinality) -> str:
    names: dict[type[ast.Statement], str] = {
        ast_show.ShowSeriesCardinality: "SERIES",
        ast_show.ShowMeasurementCardinality: "MEASUREMENT",
        ast_show.ShowTagKeyCardinality: "TAG KEY",
        ast_show.ShowFieldKeyCardinality: "FIELD KEY",
        ast_show.ShowTagValuesCardinality: "TAG VALUES",
    }
    exact = " EXACT" if node.exact else ""
    return (
        f"SHOW {names[type(node)]}{exact} CARDINALITY{_on_clause(node.database)}{sources_clause(node.sources)}"
        + (_with_key_clause(node) if isinstance(node, ast_show.ShowTagValuesCardinality) else "")
        + where_clause(node.condition)
        + group_by_clause(node.dimensions)
        + limit_clauses(node.limit, node.offset)
    )
