"""Lists the databases, shard groups, measurements and users of a running server."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Any, TypeVar

from dsdb_cli.importing.database_options import options_in
from dsdb_cli.importing.definitions import policy_clauses
from dsdb_cli.importing.names import Recoded
from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.plan import Measurement
from dsdb_cli.importing.schema import Database, Policy, ShardGroup, User
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MAX_TIME_NS, PRECISION_NS, parse_time

_Value = TypeVar("_Value")


def read_databases(server: Server) -> list[Database]:
    """Return the databases with their retention policies, shard groups, subscriptions and continuous queries."""
    queries = server.show("SHOW CONTINUOUS QUERIES")
    subscriptions = server.show("SHOW SUBSCRIPTIONS")
    options = {row["name"]: options_in(row) for _, row in server.show_if_supported("SHOW OPTIONS")}
    groups: dict[tuple[str, str], set[ShardGroup]] = {}
    for _, row in server.show("SHOW SHARDS"):
        end_ns = parse_time(row["end_time"])
        # SHOW SHARDS rounds the end of the last possible shard group down to a second.
        end_ns = MAX_TIME_NS + 1 if end_ns > MAX_TIME_NS - 10**9 else end_ns
        group = ShardGroup(row["shard_group"], parse_time(row["start_time"]), end_ns)
        groups.setdefault((row["database"], row["retention_policy"]), set()).add(group)
    databases = []
    for name in (row["name"] for _, row in server.show("SHOW DATABASES")):
        rows = [row for _, row in server.show(f"SHOW RETENTION POLICIES ON {quote_identifier(name)}")]
        policies = tuple(
            Policy(
                row["name"],
                duration_ns(row["duration"]),
                duration_ns(row["shardGroupDuration"]),
                row["replicaN"],
                tuple(sorted(groups.get((name, row["name"]), ()))),
                tuple(one["name"] for of, one in subscriptions if (of, one["retention_policy"]) == (name, row["name"])),
                clauses=policy_clauses(row),
                downsampling=_downsampling_clause(row),
                max_size=row.get("maxSize", ""),
            )
            for row in rows
        )
        default = next((row["name"] for row in rows if row["default"]), "")
        own_queries = tuple(row["query"] for of, row in queries if of == name)
        databases.append(Database(name, default, policies, own_queries, options.get(name)))
    return databases


def _downsampling_clause(row: dict[str, Any]) -> str:
    exempt = f" EXCEPT {row['downsampleExcept']}" if row.get("downsampleExcept") else ""
    interval = row.get("downsampleTo")
    return f"DOWNSAMPLE TO {interval} AFTER {row['downsampleAfter']}{exempt}" if interval else ""


def read_users(server: Server) -> list[User]:
    """Return the users of the source server with their privileges."""
    users = []
    for _, row in server.show("SHOW USERS"):
        grants = server.show(f"SHOW GRANTS FOR {quote_identifier(row['user'])}")
        privileges = {grant["database"]: grant["privilege"].removesuffix(" PRIVILEGES") for _, grant in grants}
        kept = {database: privilege for database, privilege in privileges.items() if privilege != "NO"}
        users.append(User(row["user"], bool(row["admin"]), kept))
    return users


def read_measurements(server: Server, database: str, policy: str) -> list[Measurement]:
    """Return the measurements of a retention policy with the types of their fields."""
    found: dict[str, dict[str, frozenset[str]]] = {}
    # Omit the FROM clause: with a regular expression, InfluxDB takes minutes for hundreds of measurements in many
    # shards.
    for name, row in server.show("SHOW FIELD KEYS", database, policy):
        types = found[name] = _take(found, name) or {}
        types[row["fieldKey"]] = (_take(types, row["fieldKey"]) or frozenset()) | {row["fieldType"]}
    return [_measurement(name, types) for name, types in found.items()]


def _measurement(name: str, listed: dict[str, frozenset[str]]) -> Measurement:
    types = {
        key: frozenset(FieldType.INTEGER if kind == "unsigned" else FieldType(kind) for kind in kinds)
        for key, kinds in listed.items()
    }
    unsigned = frozenset(key for key, kinds in listed.items() if "unsigned" in kinds)
    return Measurement(name, types, unsigned=unsigned, mixes_integers=any("integer" in listed[key] for key in unsigned))


def _take(found: dict[str, _Value], name: str) -> _Value | None:
    """Look up a name in a mapping, and remove its entry if ``name`` was converted to UTF-8 from another encoding.

    The caller then stores the entry under the converted name. If a name exists both in UTF-8 and in another encoding,
    the converted name must be the key, because queries select it with a regular expression that matches both forms.
    """
    return found.pop(name, None) if isinstance(name, Recoded) else found.get(name)


def duration_ns(text: str) -> int:
    """Convert a duration of SHOW RETENTION POLICIES, such as ``168h0m0.5s``, to nanoseconds."""
    return int(sum(Decimal(number) * PRECISION_NS[unit] for number, unit in re.findall(r"([\d.]+)([hms])", text)))
