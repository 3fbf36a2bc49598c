"""The synchronous client: runs SQL and InfluxQL, writes rows, and lists databases and measurements."""

from __future__ import annotations

import copy
import datetime
import json
import re
import time as clock
import warnings
from collections.abc import Sequence
from typing import TYPE_CHECKING
from urllib.parse import urlencode

from dsdb.connection import form
from dsdb.errors import AccessDenied, Error, StatementError
from dsdb.line_protocol import Layout
from dsdb.result import Result, is_estimate
from dsdb.tables import read_table, resolve_index
from dsdb.writing import TableWriter

if TYPE_CHECKING:
    from types import TracebackType

    from dsdb.nodes import Nodes

_ARROW = "application/vnd.apache.arrow.stream"
_MONITOR = "_internal"
"""The database in which the nodes store their statistics."""


class Client:
    """A thread-safe client for a cluster.

    ``database`` is the database to query and write to. If it is empty and the cluster has exactly one database, that
    database is used. ``time_zone`` is the SQL time zone, which applies to day boundaries and to timestamps without an
    offset. Any method may raise ``dsdb.Error``.
    """

    def __init__(self, nodes: Nodes, database: str = "", time_zone: str = "") -> None:
        self.database = database
        self.time_zone = time_zone
        self._nodes = nodes
        self._only: list[str] = []
        self._shard = ""

    def sql(self, text: str, /, *parameters: object, **named: object) -> Result:
        """Run a SQL statement. Positional arguments bind to ``$1``, ``$2`` …, and keyword arguments to ``$name``.

        ``consistency``, ``allow_stale`` and ``downsampled`` are request options, unless the statement has a parameter
        of that name.
        """
        options = _take_options(text, named)
        if parameters and named:
            raise TypeError("parameters must be either all positional ($1) or all named ($host)")
        fields = {"q": text, "db": self._database(), "tz": self.time_zone, "params": _json(parameters or named)}
        fields["shards"] = self._shard
        return self._result("/sql", fields | options, is_repeatable=True)

    def influxql(self, text: str, /, **named: object) -> Result:
        """Run InfluxQL statements, binding keyword arguments to ``$name``. Their rows are concatenated in order.

        The request options are those of ``sql``. The consistency level also applies to deletes.
        """
        return self._influxql(text, self._database(), named)

    def write(
        self,
        data: object,
        measurement: str,
        *,
        tags: str | Sequence[str] = (),
        time: str = "",
        policy: str = "",
        consistency: str = "",
    ) -> None:
        """Write the rows of a data frame, an Arrow table, a dictionary or a list of dictionaries.

        ``tags`` lists the tag columns; all other columns are fields. ``time`` is the timestamp column. It defaults to
        the column named ``time``, or to a pandas index of timestamps. Integers are nanoseconds since 1970. Without a
        timestamp column, all rows get the current time. A pandas index without a name is never stored as a field.
        ``consistency`` is the consistency level, for example ``quorum``.

        Writing the same rows twice is harmless. Raises WriteError if any rows are rejected; the remaining rows are
        stored.
        """
        table = read_table(data)
        if not len(table):
            return
        database = self._chosen_database()
        names = [tags] if isinstance(tags, str) else list(tags)
        table, time_column = resolve_index(table, time, names)
        layout = Layout(measurement, names, time_column, clock.time_ns())
        TableWriter(self._nodes, database, policy, consistency).write(table, layout)

    def databases(self) -> list[str]:
        """Return the names of the databases."""
        return _names(self._influxql("SHOW DATABASES", "", {}))

    def tables(self) -> list[str]:
        """Return the names of the measurements, which SQL treats as tables."""
        database = self._chosen_database()
        found = _names(self.influxql("SHOW MEASUREMENTS"))
        if not found and database not in self.databases():
            raise Error(f'database "{database}" does not exist; {self._choice()}')
        return found

    def check_unchanged(self, since: str = "", **scope: str | int) -> str:
        """Raise Error if data was downsampled, altered or dropped after the marker ``since``. Return a new marker.

        ``scope`` has further parameters of ``/rewrites``. The marker is empty if the cluster is older than 0.4.0.
        """
        target = "/rewrites?" + urlencode({"since": since, "db": self._chosen_database(), **scope})
        answer = self._nodes.ask(form(target, {}, "application/json", is_repeatable=True))
        document = answer.document("marker")
        if "marker" not in document:
            if answer.status in (404, 405) and not since:
                return ""
            raise (AccessDenied if answer.status in (401, 403) else Error)(document["error"])
        for rewrite in document["rewrites"]:
            raise Error(
                f"the rows may be incomplete, because {rewrite['message']} during the read; load the data again when "
                "that change has finished"
            )
        return str(document["marker"])

    def twin(self) -> Client:
        """Return a copy of this client whose ``interrupt`` cancels only the copy's requests."""
        made = copy.copy(self)
        made._nodes = self._nodes.twin()
        return made

    def of_shard(self, number: int, owners: Sequence[str]) -> Client:
        """Return a client whose ``sql`` reads only one shard, preferably from one of its ``owners`` (``host:port``)."""
        made = self.twin()
        made._shard = str(number)
        made._nodes.prefer(owners)
        return made

    def interrupt(self) -> None:
        """Cancel the requests that other threads are waiting for."""
        self._nodes.interrupt()

    def close(self) -> None:
        """Close the connections."""
        self._nodes.close()

    def __enter__(self) -> Client:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def _influxql(self, text: str, database: str, named: dict[str, object]) -> Result:
        options = _take_options(text, named)
        fields = {"q": text, "db": database, "params": _json(named), **options}
        # Never resend the request: InfluxQL statements may modify the cluster, so a second execution could fail.
        return self._result("/query", fields, is_repeatable=False)

    def _result(self, path: str, fields: dict[str, str], *, is_repeatable: bool) -> Result:
        answer = self._nodes.ask(form(path, fields, _ARROW, is_repeatable=is_repeatable))
        if answer.status < 300:
            if is_estimate(answer) and fields.get("downsampled") in ("stored", "exact"):
                answer.close()
                raise StatementError(
                    "part of the time range is downsampled, and the node returned an estimate because its version "
                    "ignores the option downsampled; upgrade the node, or select a later time range"
                )
            if answer.warning:
                warnings.warn(answer.warning, stacklevel=3)
            return Result(answer, allows_estimates=fields.get("downsampled") == "estimates")
        document = answer.document()
        if answer.status in (401, 403):
            raise AccessDenied(document["error"])
        raise StatementError(document["error"], fields["q"], document.get("position") or 0)

    def _database(self) -> str:
        if not self.database and not self._only:
            names = [name for name in self.databases() if name != _MONITOR]
            self._only += names if len(names) == 1 else []
        return self.database or "".join(self._only[:1])

    def _chosen_database(self) -> str:
        if database := self._database():
            return database
        raise Error(f"no database is selected; {self._choice()}")

    def _choice(self) -> str:
        names = [name for name in self.databases() if name != _MONITOR]
        if names:
            return f"pass one of these to connect(…, database=…): {', '.join(names)}"
        return 'create one with influxql("CREATE DATABASE weather")'


def _take_options(text: str, named: dict[str, object]) -> dict[str, str]:
    """Remove the request options from the keyword arguments of a statement, and return them as form fields."""
    names = [name for name in ("consistency", "allow_stale", "downsampled") if name in named]
    options = {name: named.pop(name) for name in names if not re.search(rf'\$"?{name}\b', text, re.IGNORECASE)}
    return {name: str(value).lower() for name, value in options.items() if value is not None}


def _names(result: Result) -> list[str]:
    return [str(list(row.values())[-1]) for row in result.rows()]


def _json(parameters: Sequence[object] | dict[str, object]) -> str:
    return json.dumps(parameters, default=_plain, ensure_ascii=False) if parameters else ""


def _plain(value: object) -> object:
    """Convert a value for JSON: dates become ISO strings, and NumPy scalars become Python values."""
    if isinstance(value, datetime.date):
        return value.isoformat()
    return value.item() if hasattr(value, "item") else str(value)
