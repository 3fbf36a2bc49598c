"""Runs the statements that copy tokens, passwords and bucket names, on a cluster that may not accept them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

from dsdb_cli.importing.definitions import response_to, without_password
from dsdb_cli.importing.source import Definition, InputProblem, Note
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier, quote_string

_UPGRADE = (
    "Tokens, passwords and bucket names are copied only if every node of the cluster runs DSDB 0.5.0 or later. Upgrade "
    "it, and repeat the import."
)
_LOG_IN = "Tokens, passwords and bucket names are copied only if an administrator runs the import."
_ID = re.compile("[0-9a-f]{16}")


class AccessDefinitions:
    """Runs the definitions that have a fallback, and reports each warning of the cluster once."""

    def __init__(self, client: Client) -> None:
        self._client = client
        self._reported: set[str] = set()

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
        if not error:
            yield from self._once(*(f"warning: {text}." for text in response.warnings()))
        elif has_cause(error, Cause.ALREADY_EXISTS):
            yield Note(f"{error} and was left unchanged: {shown}")
            yield from (Note(f"The existing user gets this privilege: {one.statement}") for one in definition.if_exists)
            yield from definition.if_exists
        elif has_cause(error, Cause.IMPORTED_BEFORE):
            yield Note(f"Imported before, and not created again: {shown}")
        elif has_cause(error, Cause.UNKNOWN_STATEMENT, Cause.NO_TOKENS, Cause.NEEDS_ADMIN, Cause.NAME_TAKEN):
            reason = _LOG_IN if has_cause(error, Cause.NEEDS_ADMIN) else _UPGRADE
            yield from self._once(f"warning: {error}." if has_cause(error, Cause.NAME_TAKEN) else reason)
            yield from definition.fallback
        else:
            yield InputProblem(shown, error)
            yield from definition.fallback

    def _once(self, *texts: str) -> Iterator[Note]:
        yield from (Note(text) for text in texts if text not in self._reported)
        self._reported.update(texts)

    def _imported_bucket(self, statement: str) -> Mapping[str, Any] | None:
        """Return the bucket from an earlier import that SET BUCKET would replace."""
        for row in imported_buckets(self._client):
            place = ".".join(quote_identifier(row[key]) for key in ("database", "retentionPolicy"))
            if statement.startswith(f"SET BUCKET FOR {place} = "):
                return row
        return None


def imported_buckets(client: Client) -> list[dict[str, Any]]:
    """Return the rows of SHOW BUCKETS that have an ID from InfluxDB. A cluster before 0.5.0 has none."""
    return [row for row in response_to(client, "SHOW BUCKETS").records() if _ID.fullmatch(str(row["id"]))]


def _has_same_names(row: Mapping[str, Any], statement: str) -> bool:
    mappings = statement.partition("' MAPPING ")[2]
    is_same = f" = {quote_string(row['name'])} ID '{row['id']}'" in statement
    return is_same and mappings.replace('"', "") == row["mappings"].replace('"', "")
