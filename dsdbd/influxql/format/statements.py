"""Formatters for all statements except SELECT. Importing this module registers them with ``to_text``.

``_SYNTAX`` has a template for each statement. ``{name}`` stands for an attribute, and ``{name:style}`` formats it with
one of ``_STYLES``. A part in brackets has one attribute, and is omitted if that attribute has its default value.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Any

import msgspec

from dsdbd.influxql import ast, ast_show
from dsdbd.influxql.durations import format_duration
from dsdbd.influxql.format.expressions import REDACTED, quote_identifier, quote_string, to_text
from dsdbd.model.database_options import DatabaseOptions
from dsdbd.model.measurement_list import MeasurementList
from dsdbd.text.sizes import size_literal

_POLICY = (
    "[ DURATION {duration_ns:duration}][ REPLICATION {replication}][ SHARD DURATION {shard_duration_ns:duration}]"
    "[ CONSISTENCY {consistency:level}][ READ CONSISTENCY {read_consistency:level}]"
    "[ PARTITION {partition_by:partition}][ SHARDS {shard_count:count}][ MAX SIZE {max_bytes:size}]"
)
_NAMED_POLICY = "RETENTION POLICY {name} ON {database}" + _POLICY + "[ {downsample}][ DEFAULT{default:flag}]"
_FROM = "[ ON {database}][ FROM {sources}]"
_KEY = " WITH KEY {op:plain} {key:key}"
_LIMITS = "[ LIMIT {limit}][ OFFSET {offset}]"
_LISTING = "[ WHERE {condition}][ ORDER BY {sort}]" + _LIMITS
_CARDINALITY = "[ EXACT{exact:flag}] CARDINALITY" + _FROM
_GROUPING = "[ WHERE {condition}][ GROUP BY {dimensions}]" + _LIMITS

_SYNTAX: dict[type[msgspec.Struct], str] = {
    # databases and retention policies
    ast.PolicyOptions: _POLICY,
    ast.AlterDatabase: "ALTER DATABASE {name}{options:options}",
    ast.DropDatabase: "DROP DATABASE {name}[ NOW{now:flag}]",
    ast.CreateRetentionPolicy: "CREATE " + _NAMED_POLICY,
    ast.AlterRetentionPolicy: "ALTER " + _NAMED_POLICY,
    ast.DropRetentionPolicy: "DROP RETENTION POLICY {name} ON {database}[ NOW{now:flag}]",
    ast.Undrop: "UNDROP {dropped_id}[ AS {target}]",
    ast.UndropDatabase: "UNDROP DATABASE {name}[ AS {target}]",
    ast.UndropRetentionPolicy: "UNDROP RETENTION POLICY {name} ON {database}[ AS {target}]",
    ast.UndropShard: "UNDROP SHARD {shard_id}[ AS {target}]",
    # deletion, shards, nodes
    ast.Delete: "DELETE[ FROM {sources}][ WHERE {condition}]",
    ast.DropSeries: "DROP SERIES[ FROM {sources}][ WHERE {condition}]",
    ast.DropMeasurement: "DROP MEASUREMENT {name}",
    ast.AlterMeasurement: "ALTER MEASUREMENT {name} RENAME TO {new_name}",
    ast.DropField: "ALTER MEASUREMENT {name} DROP FIELD {field}",
    ast.RenameField: "ALTER MEASUREMENT {name} RENAME FIELD {field} TO {new_field}",
    ast.RenameTagKey: "ALTER MEASUREMENT {name} RENAME TAG {key} TO {new_key}",
    ast.RenameTagValue: "ALTER MEASUREMENT {name} RENAME TAG {key} VALUE {value:string} TO {new_value:string}",
    ast.DropShard: "DROP SHARD {shard_id}[ NOW{now:flag}]",
    ast.DropDropped: "DROP DROPPED {dropped_id}",
    ast.DropServer: "DROP[ {role:plain}] SERVER {node_id}[ FORCE{force:flag}]",
    # users
    ast.CreateUser: (
        "CREATE USER {name} WITH PASSWORD[ HASH{is_hash:flag}] {password:secret}[ WITH ALL PRIVILEGES{admin:flag}]"
    ),
    ast.DropUser: "DROP USER {name}",
    ast.SetPassword: "SET PASSWORD FOR {name} = {password:secret}",
    ast.Grant: "GRANT {privilege:plain} ON {database} TO {user}",
    ast.GrantAdmin: "GRANT ALL PRIVILEGES TO {user}",
    ast.Revoke: "REVOKE {privilege:plain} ON {database} FROM {user}",
    ast.RevokeAdmin: "REVOKE ALL PRIVILEGES FROM {user}",
    # tokens and buckets
    ast.Access: "{privilege:plain} ON[ {database}][.{policy}][ ORGANIZATION {organization:string}]",
    ast.CreateToken: (
        "CREATE TOKEN {name}[ DESCRIPTION {description:string}][ EXPIRES {expires_at:string}]"
        "[ EXPIRES IN {expires_in_ns:duration}][ DISABLED{is_disabled:flag}][ GRANT {access}]"
        "[ WITH {source:plain}][ {secret:secret}]"
    ),
    ast.AlterToken: "ALTER TOKEN {name} {is_disabled:switch}",
    ast.DropToken: "DROP TOKEN {name}",
    ast.GrantToken: "GRANT {access} TO TOKEN {name}",
    ast.RevokeToken: "REVOKE {access} FROM TOKEN {name}",
    ast.BucketMapping: "{database}.{policy}[ DEFAULT{is_default:flag}]",
    ast.SetBucket: (
        "SET BUCKET FOR {database}.{policy} = {name:bucket}[ ID {id:string}][ ORGANIZATION {organization_id:string}]"
        "[ NAME {organization:string}][ MAPPING {mappings}]"
    ),
    # continuous queries, subscriptions, running queries
    ast.BackfillContinuousQuery: (
        "BACKFILL CONTINUOUS QUERY {name} ON {database} FROM {start}[ TO {end}][ REMOVE ORPHANS{removes_orphans:flag}]"
    ),
    ast.DropContinuousQuery: "DROP CONTINUOUS QUERY {name} ON {database}",
    ast.CreateSubscription: (
        "CREATE SUBSCRIPTION {name} ON {database}.{retention_policy} DESTINATIONS {mode:plain} {destinations:string}"
    ),
    ast.DropSubscription: "DROP SUBSCRIPTION {name} ON {database}.{retention_policy}",
    ast.KillQuery: "KILL QUERY {query_id}[ ON {host}]",
    ast.Explain: "EXPLAIN[ ANALYZE{analyze:flag}] {statement}",
    ast.ExplainDelete: "EXPLAIN {statement}",
    ast.ExplainDownsampling: "EXPLAIN {statement}",
    ast.ExplainSize: "EXPLAIN {statement}",
    # SHOW
    ast_show.ShowDatabases: "SHOW DATABASES",
    ast_show.ShowOptions: "SHOW OPTIONS",
    ast_show.ShowServers: "SHOW SERVERS",
    ast_show.ShowShards: "SHOW SHARDS",
    ast_show.ShowShardGroups: "SHOW SHARD GROUPS",
    ast_show.ShowTokens: "SHOW TOKENS",
    ast_show.ShowBuckets: "SHOW BUCKETS",
    ast_show.ShowUsers: "SHOW USERS",
    ast_show.ShowQueries: "SHOW QUERIES",
    ast_show.ShowRepairs: "SHOW REPAIRS",
    ast_show.ShowDropped: "SHOW DROPPED",
    ast_show.ShowContinuousQueries: "SHOW CONTINUOUS QUERIES",
    ast_show.ShowSubscriptions: "SHOW SUBSCRIPTIONS",
    ast_show.ShowGrants: "SHOW GRANTS FOR {user}",
    ast_show.ShowStats: "SHOW STATS[ FOR {module:string}]",
    ast_show.ShowDiagnostics: "SHOW DIAGNOSTICS[ FOR {module:string}]",
    ast_show.ShowRetentionPolicies: "SHOW RETENTION POLICIES[ ON {database}]",
    ast_show.ShowMeasurements: "SHOW MEASUREMENTS[ ON {database}][ WITH MEASUREMENT {source:match}]" + _LISTING,
    ast_show.ShowSeries: "SHOW SERIES" + _FROM + _LISTING,
    ast_show.ShowTagKeys: "SHOW TAG KEYS" + _FROM + _LISTING + "[ SLIMIT {slimit}][ SOFFSET {soffset}]",
    ast_show.ShowTagValues: "SHOW TAG VALUES" + _FROM + _KEY + _LISTING,
    ast_show.ShowFieldKeys: "SHOW FIELD KEYS" + _FROM + "[ ORDER BY {sort}]" + _LIMITS,
    ast_show.ShowSeriesCardinality: "SHOW SERIES" + _CARDINALITY + _GROUPING,
    ast_show.ShowMeasurementCardinality: "SHOW MEASUREMENT" + _CARDINALITY + _GROUPING,
    ast_show.ShowTagKeyCardinality: "SHOW TAG KEY" + _CARDINALITY + _GROUPING,
    ast_show.ShowFieldKeyCardinality: "SHOW FIELD KEY" + _CARDINALITY + _GROUPING,
    ast_show.ShowTagValuesCardinality: "SHOW TAG VALUES" + _CARDINALITY + _KEY + _GROUPING,
}


def partition_text(partition_by: str | bool) -> str:
    """Format the part of a PARTITION clause that follows the keyword."""
    if isinstance(partition_by, bool):
        return "AUTO" if partition_by else "OFF"
    return f'BY "{partition_by}"' if partition_by.upper() in ("AUTO", "OFF") else f"BY {quote_identifier(partition_by)}"


def exemptions_text(exempt: MeasurementList) -> str:
    """Format the list that follows EXCEPT in a DOWNSAMPLE clause."""
    names = (f'"{name}"' if name.upper() == "NONE" else quote_identifier(name) for name in exempt.names)
    return ", ".join([*names, *(to_text(ast.RegexLiteral(pattern)) for pattern in exempt.patterns)])


def _database_options(options: DatabaseOptions) -> str:
    text, label = "", options.replica_label
    if label is not None:
        quoted = f'"{label}"' if label.upper() == "OFF" else quote_identifier(label)
        text = f" REPLICA LABEL {quoted if label else 'OFF'}"
    if options.translates_otlp is not None:
        text += f" OTLP TRANSLATION {'PROMETHEUS' if options.translates_otlp else 'OFF'}"
    return text


@to_text.register
def _(clause: ast.Downsample) -> str:
    if not clause.interval_ns:
        return "DOWNSAMPLE OFF"
    exempt = "" if clause.exempt is None else f" EXCEPT {exemptions_text(clause.exempt) or 'NONE'}"
    return f"DOWNSAMPLE TO {format_duration(clause.interval_ns)} AFTER {format_duration(clause.after_ns)}{exempt}"


@to_text.register
def _(node: ast.CreateDatabase) -> str:
    text = f"CREATE DATABASE {quote_identifier(node.name)}"
    policy = node.policy
    if policy is None:
        return f"{text} WITH{_database_options(node.options)}" if node.options else text
    text += " WITH" + to_text(policy) + _database_options(node.options)
    return text if policy.name is None else f"{text} NAME {quote_identifier(policy.name)}"


@to_text.register
def _(node: ast.CreateContinuousQuery) -> str:
    every = f"EVERY {format_duration(node.resample_every_ns)} " if node.resample_every_ns else ""
    until = f"FOR {format_duration(node.resample_for_ns)} " if node.resample_for_ns else ""
    resample = f"RESAMPLE {every}{until}" if every or until else ""
    name, database = quote_identifier(node.name), quote_identifier(node.database)
    return f"CREATE CONTINUOUS QUERY {name} ON {database} {resample}BEGIN {to_text(node.source)} END"


def _by_type(value: object) -> str:
    if isinstance(value, str):
        return quote_identifier(value)
    return str(value) if isinstance(value, int) else to_text(value)


_STYLES: dict[str, Callable[[Any], str]] = {
    "": _by_type,
    "plain": str,
    "string": quote_string,
    "duration": format_duration,
    "partition": partition_text,
    "options": _database_options,
    "flag": lambda _: "",
    "secret": lambda _: REDACTED,
    "switch": lambda is_disabled: "DISABLE" if is_disabled else "ENABLE",
    "bucket": lambda name: "OFF" if name is None else quote_string(name),
    "level": lambda level: level.upper() or "DEFAULT",
    "count": lambda count: str(count or "AUTO"),
    "size": lambda size_bytes: size_literal(size_bytes) if size_bytes else "OFF",
    "key": lambda key: quote_identifier(key.value) if isinstance(key, ast.StringLiteral) else to_text(key),
    "match": lambda source: f"{'=' if source.regex is None else '=~'} {to_text(source)}",
}
_PART = re.compile(r"([^[{]*)(?:\[([^{]+))?\{(\w+):?(\w*)}]?")
"""Fixed text, the text of an optional part, an attribute and its style."""


def _formatter(kind: type[msgspec.Struct], template: str) -> Callable[[Any], str]:
    defaults = dict(zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__), strict=False))
    parts, ending = _PART.findall(template), _PART.sub("", template)

    def format_node(node: Any) -> str:
        text = ""
        for fixed, optional, name, style in parts:
            text, value = text + fixed, getattr(node, name)
            if not optional or value != defaults.get(name):
                text += optional + ", ".join(map(_STYLES[style], value if type(value) is tuple else (value,)))
        return text + ending

    return format_node


for _kind, _template in _SYNTAX.items():
    to_text.register(_kind, _formatter(_kind, _template))
