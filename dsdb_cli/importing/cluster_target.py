"""Looks up the fields and the retention policy that an import writes to."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import Any

from dsdb_cli.errors import RequestRejected, ShellError
from dsdb_cli.importing.definitions import find_policy
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.readings import Reading, load_readings, save_readings
from dsdb_cli.importing.running_server.catalog import duration_ns
from dsdb_cli.importing.schema import YEAR_ONE_NS
from dsdb_cli.importing.state_file import state_file
from dsdb_cli.server.arrow_query import query_batches
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.client import Client
from dsdb_cli.shell.command_parser import quote_identifier
from dsdb_cli.terminal import shown_lines
from dsdbd.model.summary_fields import intervals_in
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

_SAMPLE_VALUES = 1_000
_STATEMENTS_PER_REQUEST = 100
_FIELD_TYPES = {"double": "float", "int64": "integer", "bool": "boolean"}


def policy_duration_ns(client: Client, options: SourceOptions, column: str) -> int:
    """Return the ``duration`` or ``shardGroupDuration`` of the target retention policy, or 0 if it is unknown."""
    policy = find_policy(client, quote_identifier(options.database), options.retention_policy)
    return duration_ns(str(policy.get(column, "0s")))


class ClusterTarget:
    """The ``Target`` for a cluster. ``connect`` returns None if there is no cluster.

    A lookup that fails prints a warning and finds nothing, because an import needs only the WRITE privilege.
    """

    def __init__(self, connect: Callable[[], Client | None], options: SourceOptions) -> None:
        self._connect = connect
        self._tags: dict[str, set[str]] = {}
        self._options = options
        self._types: dict[str, dict[str, set[str]]] = {}
        self._readings: dict[tuple[str, str], Reading] = {}
        self._has_failed = False

    def source_options(self) -> SourceOptions:
        """Return the options with which tables continue the fields of this target."""
        return replace(self._options, table=replace(self._options.table, target=self))

    def types(self, measurement: str, key: str) -> set[str]:
        """See ``Target``."""
        if measurement not in self._types:
            found = self._types[measurement] = {}
            for name, kind in self._rows(f"SHOW FIELD KEYS FROM {self._source(measurement)}"):
                found.setdefault(name, set()).add(kind)
        return self._types[measurement].get(key, set())

    def tag_keys(self, measurement: str) -> set[str]:
        """See ``Target``."""
        if measurement not in self._tags:
            self._tags[measurement] = {key for (key,) in self._rows(f"SHOW TAG KEYS FROM {self._source(measurement)}")}
        return self._tags[measurement]

    def types_at(self, measurement: str, key: str, times_ns: Iterable[int]) -> set[str]:
        """See ``Target``."""
        client = self._connect()
        found: set[str] = set()
        try:
            if client is None or not (group_ns := self.shard_duration_ns()):
                return self.types(measurement, key)
            statements = [
                f"SELECT {quote_identifier(key)}::field FROM {self._source(measurement)} WHERE "  # noqa: S608 - names are quoted
                f"time >= {max(start, MIN_TIME_NS)} AND time <= {min(start + group_ns - 1, MAX_TIME_NS)} LIMIT 1"
                for start in {time_ns - (time_ns - YEAR_ONE_NS) % group_ns for time_ns in times_ns}
            ]
            for at in range(0, len(statements), _STATEMENTS_PER_REQUEST):
                # Unlike JSON, Arrow distinguishes a whole float from an integer.
                _, batches = query_batches(client, ";".join(statements[at : at + _STATEMENTS_PER_REQUEST]))
                found |= {_FIELD_TYPES.get(str(batch.schema.types[-1]), "string") for batch in batches if len(batch)}
        except ShellError:
            return self.types(measurement, key)
        return found

    def latest(self, measurement: str, key: str, kind: str) -> list[str]:
        """See ``Target``."""
        field = f"{quote_identifier(key)}::{kind}"
        condition = "" if kind == "string" else f" WHERE {field} != 0"
        select = f"SELECT {field} FROM {self._source(measurement)}{condition}"  # noqa: S608 - names are quoted
        rows = self._rows(f"{select} ORDER BY time DESC LIMIT {_SAMPLE_VALUES}")
        return [value for _, value in rows if value is not None]

    def shard_duration_ns(self) -> int:
        """See ``Target``."""
        client = self._connect()
        try:
            return policy_duration_ns(client, self._options, "shardGroupDuration") if client else 0
        except ShellError:
            return 0

    def points(self, measurement: str, first_ns: int, last_ns: int) -> Iterable[Any] | None:
        """See ``Target``."""
        client, times = self._connect(), f"time >= {first_ns} AND time <= {last_ns}"
        statement = f"SELECT * FROM {self._source(measurement)} WHERE {times} GROUP BY *"  # noqa: S608 - names are quoted
        try:
            return query_batches(client, statement)[1] if client else ()
        except RequestRejected as error:
            if has_cause(error.message, Cause.NO_DATABASE, Cause.NO_POLICY):
                return ()
            if error.status == 403:
                return None
            raise

    def reading(self, measurement: str, key: str) -> Reading:
        """See ``Target``. The saved reading of a field that has been dropped is ignored."""
        may_exist = self.types(measurement, key) or (key == "time" and self._types[measurement]) or self._has_failed
        earlier = self._earlier_readings.get((measurement, key)) if may_exist else None
        return self._readings.setdefault((measurement, key), earlier or Reading())

    def save_readings(self) -> None:
        """Save the readings for later imports, once the points have been written."""
        if self._readings:
            save_readings(self._readings_file(), self._readings)

    @cached_property
    def _earlier_readings(self) -> dict[tuple[str, str], Reading]:
        return load_readings(self._readings_file())

    def _readings_file(self) -> Path:
        client, options = self._connect(), self._options
        hosts = sorted(endpoint.url for endpoint in client.endpoints) if client else []
        policy = options.retention_policy
        with suppress(ShellError):
            if client and policy and find_policy(client, quote_identifier(options.database), policy).get("default"):
                policy = ""
        return state_file((*hosts, options.database, policy), ".fields")

    def convertible_policies(self, measurement: str, key: str) -> list[str]:
        """See ``Target``."""
        found = []
        for policy, *_ in self._rows("SHOW RETENTION POLICIES"):
            fields = self._rows(f"SHOW FIELD KEYS FROM {self._source(measurement, policy)}", markers=True)
            if kinds := {kind for name, kind in fields if name == key}:
                if kinds - {"integer", "float"} or intervals_in([name for name, _ in fields]):
                    return []
                found.append(policy)
        return [] if self._has_failed else found

    def _source(self, measurement: str, policy: str = "") -> str:
        names = (self._options.database, policy or self._options.retention_policy, measurement)
        return ".".join(name and quote_identifier(name) for name in names)

    def _rows(self, statement: str, *, markers: bool = False) -> list[Any]:
        if (client := self._connect()) is None:
            return []
        try:
            response = client.query(statement, database=self._options.database, markers=markers)
        except ShellError as error:
            self._fail(error.message)
            return []
        for message in filter(None, (response.error, *(result.error for result in response.results))):
            if not has_cause(message, Cause.NO_DATABASE, Cause.NO_POLICY):
                self._fail(message)
        return response.rows()

    def _fail(self, reason: str) -> None:
        if not self._has_failed:
            warning = (
                f"warning: the existing fields and tags could not be read ({reason}), so they are treated as new. "
                "Use -types, -units and -tags to keep them consistent."
            )
            print(shown_lines(warning), file=sys.stderr)
        self._has_failed = True
