"""Reads the options that only DSDB has, and adds them to the statements that create the databases of an import."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

from dsdb_cli.importing.database_options import alter_database
from dsdb_cli.importing.definitions import clauses_turned_off
from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.schema import Database, define_databases
from dsdb_cli.importing.source import Definition, Note
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.database_options import DatabaseOptions

_CLAUSES = {
    "consistency": "CONSISTENCY",
    "readConsistency": "READ CONSISTENCY",
    "partition": "PARTITION",
    "shards": "SHARDS",
}
"""The clause for each optional column of SHOW RETENTION POLICIES."""


def define_with_options(server: Server, databases: Sequence[Database]) -> Iterator[Definition | Note]:
    """Yield the statements that create the databases and retention policies with the options that they have."""
    options = {row["name"]: row for _, row in server.show_if_supported("SHOW OPTIONS")}
    for database in databases:
        listed = server.show(f"SHOW RETENTION POLICIES ON {quote_identifier(database.name)}")
        rows = {row["name"]: row for _, row in listed}
        others = [policy.name for policy in database.policies if policy.name != database.default_policy]
        first, *rest = define_databases([database])
        statement = first.statement
        if len(others) < len(database.policies):
            name = f" NAME {quote_identifier(database.default_policy)}"
            statement = statement.removesuffix(name) + _clauses(rows.get(database.default_policy, {})) + name
        yield replace(first, statement=statement)
        for policy, definition in zip(others, rest, strict=True):
            yield Definition(definition.statement + _clauses(rows.get(policy, {})))
        if database.name in options:
            yield from _database_options(options[database.name])
        for row in (rows.get(policy.name, {}) for policy in database.policies):
            if row.get("downsampleTo"):
                yield _downsampling_note(database.name, row)


def _database_options(row: Mapping[str, Any]) -> Iterator[Definition]:
    if options := DatabaseOptions(row["replicaLabel"] or None, row["otlpTranslation"] != "off" or None):
        yield Definition(alter_database(row["name"], options))
    for clause in clauses_turned_off(row):
        yield Definition(f"CREATE DATABASE {quote_identifier(row['name'])} WITH {clause}")


def _clauses(row: Mapping[str, Any]) -> str:
    return "".join(f" {clause} {row[column]}" for column, clause in _CLAUSES.items() if row.get(column))


def _downsampling_note(database: str, row: Mapping[str, Any]) -> Note:
    """Name a rule instead of copying it, because the summaries would reject the points of a later import."""
    exempt = f" EXCEPT {row['downsampleExcept']}" if row.get("downsampleExcept") else ""
    return Note(
        f"Not copied: the downsampling rule of {database}.{row['name']}. To replace old points with summaries, run "
        f"this after the last import: ALTER RETENTION POLICY {quote_identifier(row['name'])} ON "
        f"{quote_identifier(database)} DOWNSAMPLE TO {row['downsampleTo']} AFTER {row['downsampleAfter']}{exempt}"
    )
