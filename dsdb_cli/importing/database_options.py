"""Reads the options of databases, and copies them into databases that have no points yet."""

from __future__ import annotations

import re

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.definitions import run
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.database_options import DatabaseOptions

ALTER_DATABASE = re.compile(r'ALTER DATABASE ("(?:\\.|[^"\\])+") (?:REPLICA LABEL "|OTLP TRANSLATION PROMETHEUS\Z)')
"""The statements of ``alter_database``. Other forms come from a user, and are run as they are."""


def read_options(client: Client) -> dict[str, DatabaseOptions]:
    """Return the options of the databases that have any. Raises ShellError."""
    response = retry(lambda: client.query("SHOW OPTIONS"))
    # InfluxDB and DSDB 0.3.0 have no such statement.
    if (error := response.first_error()) and not has_cause(error, Cause.UNKNOWN_STATEMENT):
        raise ShellError(f"SHOW OPTIONS: {error}")
    rows = (row for result in response.results for series in result.series for row in series.values)
    found = {
        name: DatabaseOptions(label or None, translation != "off" or None) for name, label, translation, *_ in rows
    }
    return {name: options for name, options in found.items() if options}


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
    if any(result.series for result in listed.results):
        return Note(
            f"Not copied: the options of {parts[1]}, because it already has points. To set them, run: {statement}"
        )
    error = run(client, statement)
    if has_cause(error, Cause.NEEDS_ADMIN):
        return Note(f"Skipped because it requires admin privileges: {statement}")
    return InputProblem(statement, error) if error else None
