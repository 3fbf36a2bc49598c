"""Runs the DDL statements of an import on a cluster in which some of the objects may already exist."""

from __future__ import annotations

import re
import sys
from collections.abc import Mapping
from typing import Any

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.source import InputProblem, Note
from dsdb_cli.output.results import Response
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.server.retry import retry
from dsdb_cli.shell.command_parser import quote_identifier
from dsdb_cli.shell.history import holds_secret
from dsdb_cli.terminal import shown_lines

_CLAUSES = {
    "consistency": "CONSISTENCY",
    "readConsistency": "READ CONSISTENCY",
    "partition": "PARTITION",
    "shards": "SHARDS",
}
_NAME = r'("(?:\\.|[^"\\])+"|[^\s";]+)'
_OWN_OPTION = r'(?:(?:READ\s+)?CONSISTENCY|PARTITION(?:\s+BY)?|SHARDS)\s+(?:\w+|"(?:\\.|[^"\\])+")'
_NEWER_OPTION = re.compile(rf'("(?:\\.|[^"\\])*")| (?!CONSISTENCY){_OWN_OPTION}')
"""Matches a quoted name, which is kept, or a clause that DSDB 0.3.0 does not know."""
_WITH_POLICY = re.compile(
    rf"\s*CREATE\s+DATABASE\s+{_NAME}\s+WITH(?:\s+DURATION\s+(\w+))?(?:\s+REPLICATION\s+(\d+))?"
    rf"(?:\s+SHARD\s+DURATION\s+(\w+))?((?:\s+{_OWN_OPTION}){{0,4}})\s+NAME\s+{_NAME}\s*+;?\s*",
    re.IGNORECASE,
)
_POLICY = re.compile(
    rf"(CREATE RETENTION POLICY {_NAME} ON {_NAME} DURATION \w+)((?: SHARD DURATION \w+)?(?: {_OWN_OPTION})*)"
)
_ANY_POLICY = re.compile(rf"\s*CREATE\s+RETENTION\s+POLICY\s+{_NAME}\s+ON\s+{_NAME}", re.IGNORECASE)
_USER = re.compile(rf"\s*CREATE\s+USER\s+{_NAME}(?=\s+WITH\s+PASSWORD\s)", re.IGNORECASE)
_IMPORTED = re.compile(r"(CREATE (?:TOKEN|USER) .*) WITH (?:PASSWORD )?HASH '[^']*'([^']*)")


def define(client: Client, statement: str) -> Note | InputProblem | None:
    """Run a DDL statement. If the object already exists, leave it unchanged and report any differences.

    An export can contain ``CREATE DATABASE d WITH NAME p`` once for each retention policy. If the database exists, the
    retention policy is added to it. If a retention policy's database does not exist, the database is created. A
    retention policy without a REPLICATION clause inherits the replication factor of the default retention policy.
    """
    error = run(client, _with_replication(client, statement))
    if has_cause(error, Cause.NO_DATABASE) and (parts := _ANY_POLICY.match(statement)):
        error = run(client, f"CREATE DATABASE {parts[2]}") or run(client, _with_replication(client, statement))
    if has_cause(error, Cause.POLICY_CONFLICT) and (parts := _WITH_POLICY.fullmatch(statement)):
        database, duration, replicas, shards, own_options, policy = parts.groups()
        added = f"CREATE RETENTION POLICY {policy} ON {database} DURATION {duration or 'INF'}"
        added += (f" REPLICATION {replicas}" if replicas else "") + (f" SHARD DURATION {shards}" if shards else "")
        error = run(client, _with_replication(client, added + own_options))
    if has_cause(error, Cause.UNKNOWN_POLICY_OPTION) and (older := _NEWER_OPTION.sub(r"\1", statement)) != statement:
        return define(client, older) or Note(
            f"Not copied: READ CONSISTENCY, PARTITION and SHARDS, which need DSDB 0.4.0 or later, in: {statement}"
        )
    if not error:
        return None
    shown = without_password(statement)
    if has_cause(error, Cause.ALREADY_EXISTS):
        return Note(f"{error} and was left unchanged: {shown}")
    if has_cause(error, Cause.NEEDS_ADMIN) and (_WITH_POLICY.fullmatch(statement) or _ANY_POLICY.match(statement)):
        # A user with only the WRITE privilege can import into existing retention policies. Writes to a missing policy
        # fail.
        return Note(f"Skipped because it requires admin privileges: {shown}")
    return InputProblem(shown, error)


def policy_clauses(row: Mapping[str, Any]) -> str:
    """Return the clauses for the optional columns in a row of SHOW RETENTION POLICIES, except for downsampling."""
    values = {clause: str(row.get(column, "")) for column, clause in _CLAUSES.items()}
    return "".join(f" {clause} {value}" for clause, value in values.items() if value not in ("", "0"))


def without_password(statement: str) -> str:
    """Return a statement in a form that is safe to display because it contains no password."""
    if imported := _IMPORTED.fullmatch(statement):
        return imported[1] + imported[2]
    if not holds_secret(statement) or statement.startswith("SET BUCKET FOR "):
        return statement
    user = _USER.match(statement)
    return user[0].strip() if user else "a statement with a password"


def check_default_policy(client: Client, statement: str) -> Note | None:
    """Return a warning if the retention policy in ``CREATE DATABASE … WITH`` is not the database's default."""
    parts = _WITH_POLICY.fullmatch(statement)
    default = find_policy(client, parts[1]) if parts else {}
    if not parts or not default or parts[6] in (default["name"], quote_identifier(default["name"])):
        return None
    return Note(
        f"Not copied: the default retention policy of {parts[1]}, because the database already exists and its "
        f"default is {quote_identifier(default['name'])}. To query the imported points without specifying a "
        f"retention policy, run: ALTER RETENTION POLICY {parts[6]} ON {parts[1]} DEFAULT"
    )


def alter_shard_duration(database: str, policy: str, duration: str) -> str:
    """Return the statement that sets the duration of a retention policy's new shard groups."""
    return (
        f"ALTER RETENTION POLICY {quote_identifier(policy)} ON {quote_identifier(database)} SHARD DURATION {duration}"
    )


def run(client: Client, statement: str) -> str:
    """Run an idempotent statement with retries. Return the error message, or an empty string on success."""
    return response_to(client, statement).first_error() or ""


def records_of(client: Client, statement: str) -> list[dict[str, Any]]:
    """Return the rows of a SHOW statement. There are none if the cluster is too old, or the user may not run it."""
    return list(response_to(client, statement).records())


def response_to(client: Client, statement: str) -> Response:
    """Run an idempotent statement with retries."""

    def report(error: ShellError) -> None:
        print(shown_lines(f"{error.message.splitlines()[0]}; retrying: {without_password(statement)}"), file=sys.stderr)

    return retry(lambda: client.query(statement), report)


def _with_replication(client: Client, statement: str) -> str:
    """Add the default retention policy's replication factor to a CREATE RETENTION POLICY statement that has none."""
    parts = _POLICY.fullmatch(statement)
    if parts is None:
        return statement
    prefix, _, database, clauses = parts.groups()
    return f"{prefix} REPLICATION {find_policy(client, database).get('replicaN', 1)}{clauses}"


def find_policy(client: Client, quoted_database: str, name: str = "") -> dict[str, Any]:
    """Return the SHOW RETENTION POLICIES row of the named or else the default policy, or {} if there is none."""
    rows = retry(lambda: client.query(f"SHOW RETENTION POLICIES ON {quoted_database}")).records()
    return next((row for row in rows if (row["name"] == name if name else row.get("default") is True)), {})
