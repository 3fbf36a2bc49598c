"""Runs the statements that copy tokens, passwords and bucket names, on a cluster that may not accept them."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from dsdb_cli.importing.definitions import records_of, response_to, without_password
from dsdb_cli.importing.options import INFLUXDB_ID
from dsdb_cli.importing.schema import LostPasswords
from dsdb_cli.importing.source import Definition, InputProblem, Note
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier, quote_string

_UPGRADE = (
    "Tokens, passwords and bucket names are copied only if every node of the cluster runs DSDB 0.5.0 or later. Upgrade "
    "it, and repeat the import."
)
_LOG_IN = "Tokens, passwords and bucket names are copied only if an administrator runs the import."


class AccessDefinitions:
    """Runs the definitions that have a fallback, and reports each warning of the cluster once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._reported: set[str] = set()
        self._old_databases: set[str] | None = None
        self._imported_users: set[str] = set()

    def without_imported_users(self, note: LostPasswords) -> Note | None:
        """Return the message for only those users whose passwords no earlier import has copied, if there are any."""
        names = [name for name in note.names if name not in self._imported_users]
        return LostPasswords.of(names) if names else None

    def before_creating_a_database(self) -> None:
        """Record which databases exist, so that those that the import creates can be told apart."""
        if self._old_databases is None:
            self._old_databases = {row["name"] for row in records_of(self._client, "SHOW DATABASES")}

    def define(self, definition: Definition) -> Iterator[Definition | Note | InputProblem]:
        """Run a statement, and yield the messages and statements that follow from its outcome."""
        statement = definition.statement
        if statement.startswith("SET BUCKET") and (named := self._imported_bucket(statement)):
            if not _has_same_names(named, statement):
                yield Note(
                    f'Already the bucket "{named["name"]}" with the ID {named["id"]}, and left unchanged: {statement}'
                )
            return
        response = response_to(self._client, statement)
        error, shown = response.first_error() or "", without_password(statement)
        if definition.is_check and not has_cause(error, Cause.IMPORTED_BEFORE):
            yield from definition.fallback
        elif not error:
            yield from self._once(*(f"warning: {text}." for text in response.warnings()))
        elif has_cause(error, Cause.ALREADY_EXISTS):
            yield Note(f"{error} and was left unchanged: {shown}")
            for _, grant in definition.grants if definition.extends_user else ():
                yield from (Note(f"The existing user gets this privilege: {grant.statement}"), grant)
        elif has_cause(error, Cause.IMPORTED_BEFORE):
            yield from self._define_user_again(definition, shown)
        elif has_cause(error, Cause.UNKNOWN_STATEMENT, Cause.NO_TOKENS, Cause.NEEDS_ADMIN, Cause.NAME_TAKEN):
            reason = _LOG_IN if has_cause(error, Cause.NEEDS_ADMIN) else _UPGRADE
            yield from self._once(f"warning: {error}." if has_cause(error, Cause.NAME_TAKEN) else reason)
            yield from definition.fallback
        else:
            yield InputProblem(shown, error)
            yield from definition.fallback

    def _define_user_again(self, definition: Definition, shown: str) -> Iterator[Definition | Note]:
        """Handle a user whom an earlier import has created with a password."""
        if definition.user not in {quote_identifier(row["user"]) for row in records_of(self._client, "SHOW USERS")}:
            yield Note(f"The user {definition.user} was imported before and then dropped, and gets a random password.")
            yield from definition.fallback
            return
        self._imported_users.add(definition.user)
        yield Note(f"Imported before, and not created again: {shown}")
        for database, grant in definition.grants:
            # No privilege on a new database can have been revoked.
            if self._old_databases is not None and database not in self._old_databases:
                yield from (Note(f"The existing user gets this privilege: {grant.statement}"), grant)

    def _once(self, *texts: str) -> Iterator[Note]:
        yield from (Note(text) for text in texts if text not in self._reported)
        self._reported.update(texts)

    def _imported_bucket(self, statement: str) -> Mapping[str, Any] | None:
        """Return the bucket from an earlier import that SET BUCKET would replace."""
        for row in records_of(self._client, "SHOW BUCKETS"):
            place = ".".join(quote_identifier(row[key]) for key in ("database", "retentionPolicy"))
            if INFLUXDB_ID.fullmatch(row["id"]) and statement.startswith(f"SET BUCKET FOR {place} = "):
                return row
        return None


def _has_same_names(row: Mapping[str, Any], statement: str) -> bool:
    mappings = statement.partition("' MAPPING ")[2]
    is_same = f" = {quote_string(row['name'])} ID '{row['id']}'" in statement
    return is_same and mappings.replace('"', "") == row["mappings"].replace('"', "")
