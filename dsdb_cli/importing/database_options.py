"""Reads the options of databases, and copies them into databases that have no points yet."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.definitions import run
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.database_options import NO_OPTIONS, DatabaseOptions

ALTER_DATABASE = re.compile(r'ALTER DATABASE ("(?:\\.|[^"\\])+") (?:REPLICA LABEL "|OTLP TRANSLATION PROMETHEUS\Z)')
"""The statements of ``alter_database``. Other forms come from a user, and are run as they are."""


def read_options(client: Client) -> dict[str, DatabaseOptions]:
    """Return the options of the databases that have any. Raises ShellError."""
    response = retry(lambda: client.query("SHOW OPTIONS"))
    # InfluxDB and DSDB 0.3.0 have no such statement.
    if (error := response.first_error()) and not has_cause(error, Cause.UNKNOWN_STATEMENT):
        raise ShellError(f"SHOW OPTIONS: {error}")
    return {row["name"]: options for row in response.records() if (options := options_in(row))}


def options_in(row: Mapping[str, Any]) -> DatabaseOptions:
    """Convert a row of SHOW OPTIONS."""
    return DatabaseOptions(row["replicaLabel"] or None, row["otlpTranslation"] != "off" or None)


def options_left_on(client: Client, database: str, source: DatabaseOptions) -> Iterator[Note]:
    """Name the options that only the target has."""
    own, name = read_options(client).get(database, NO_OPTIONS), quote_identifier(database)
    for key, clause in (("replica_label", "REPLICA LABEL"), ("translates_otlp", "OTLP TRANSLATION")):
        if getattr(own, key) and not getattr(source, key):
            yield Note(
                f"Not copied: the options of {name}, which has one that is off in the source. To turn it off, run: "
                f"ALTER DATABASE {name} {clause} OFF"
            )


def alter_database(database: str, options: DatabaseOptions) -> str:
    """Return the statement that turns on the options of a database. At least one must be on."""
    statement = f"ALTER DATABASE {quote_identifier(database)}"
    if label := options.replica_label:
        statement += f" REPLICA LABEL {quote_identifier(label)}"
    return statement + (" OTLP TRANSLATION PROMETHEUS" if options.translates_otlp else "")


def copy_options(client: Client, statement: str) -> Note | InputProblem | None:
    """Run a statement from ``alter_database``, unless it would change a database that is already in use."""
    if statement in (alter_database(*entry) for entry in read_options(client).items()):
        return None
    parts = ALTER_DATABASE.match(statement)
    assert parts is not None
    listed = retry(lambda: client.query(f"SHOW MEASUREMENTS ON {parts[1]} LIMIT 1"))
    if listed.rows():
        return Note(
            f"Not copied: the options of {parts[1]}, because it already has points. To set them, run: {statement}"
        )
    error = run(client, statement)
    if has_cause(error, Cause.NEEDS_ADMIN):
        return Note(f"Skipped because it requires admin privileges: {statement}")
    return InputProblem(statement, error) if error else None
