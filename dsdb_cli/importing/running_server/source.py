"""The source for a running server: its databases and policies, then all points, then continuous queries and users."""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from functools import partial
from typing import Any

from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.catalog import read_databases, read_measurements, read_shards, read_users
from dsdb_cli.importing.running_server.connection import REQUESTS_AT_ONCE, OldServer
from dsdb_cli.importing.running_server.parallel import read_jobs
from dsdb_cli.importing.running_server.plan import Done, Measurement, Read, Request, Span, plan, spans_of_shards
from dsdb_cli.importing.running_server.rows import Rows, lines_of
from dsdb_cli.importing.schema import Database, define_databases, define_queries_and_users, is_copied
from dsdb_cli.importing.source import Item, Mistake, Note, Points, SourceError, Total
from dsdb_cli.importing.totals import add_up, source_text, statements
from dsdb_cli.output.results import Result
from dsdb_cli.server.client import Credentials
from dsdb_cli.server.connect import connect
from dsdb_cli.server.endpoint import split_address
from dsdbd.model.field_type import FieldType
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

ROWS_PER_BATCH = 20_000
_EXPIRY_MARGIN_NS = 60_000_000_000
"""Points that expire within this time are left: the cluster would refuse them before they arrive."""
_CLOCK_MARGIN_NS = 60_000_000_000
"""So far may the clocks of clients be ahead."""


@dataclass(frozen=True, slots=True)
class _Policy:
    """A retention policy to copy, with what it holds."""

    database: str
    name: str
    duration_ns: int
    shards: Sequence[Span]
    measurements: Sequence[Measurement]

    @property
    def values(self) -> int:
        return sum(measurement.values for measurement in self.measurements)


def connect_source(location: str, options: SourceOptions) -> RunningServer:
    """The source for the server at an address such as ``http://old:8086``."""
    scheme, _, rest = location.partition("://")
    login, at, address = rest.rstrip("/").rpartition("@")
    username, _, password = login.partition(":")
    try:
        host, port = split_address(address)
    except ValueError as error:
        raise SourceError(f"{address} is no address of a server: the port is a number from 1 to 65535.") from error
    credentials = Credentials(username, password) if at else options.credentials
    client, _ = connect(host, port, use_ssl=scheme == "https", unsafe_ssl=options.unsafe_ssl, credentials=credentials)
    client.close()
    return RunningServer(OldServer(client), options)


class RunningServer:
    """A running InfluxDB 1.x or DSDB."""

    def __init__(self, server: OldServer, options: SourceOptions) -> None:
        self._server = server
        self._options = options
        self._policies: list[_Policy] = []
        self._begun_ns = 0

    def read(self, after: str = "") -> Iterator[Item]:
        """Read everything that was written until now, also points of the future."""
        try:
            yield from self._read(after)
        finally:
            self._server.close()

    def _read(self, after: str) -> Iterator[Item]:
        begun: Mapping[str, Any] = json.loads(after) if after else {}
        self._begun_ns = int(begun.get("end", time.time_ns()))
        databases = self._databases()
        if not begun:
            yield from define_databases(databases)
        yield Note(f"Counting what {self._server.url} has …")
        self._policies = [policy for database in databases for policy in self._measure(database)]
        total = sum(policy.values for policy in self._policies)
        yield Note(f"{total:,} values in {sum(len(policy.measurements) for policy in self._policies):,} measurements")
        before = 0
        names = [(policy.database, policy.name) for policy in self._policies]
        first = names.index(tuple(begun["policy"])) if begun and tuple(begun["policy"]) in names else 0
        for number, policy in enumerate(self._policies):
            if number >= first:
                done = Done(Span(*begun["span"]), *begun["done"]) if begun and number == first else None
                yield from self._points(policy, done, before, max(total, 1))
            before += policy.values
        users = [] if self._options.database else read_users(self._server)
        yield from define_queries_and_users(databases, users)

    def totals(self) -> Iterator[Total]:
        """Count once more: points may have been written or deleted since.

        Clients that went on writing do not count: their points are those between the begin of the import and now.
        """
        before, after = Span(MIN_TIME_NS, self._begun_ns), Span(time.time_ns() + _CLOCK_MARGIN_NS, MAX_TIME_NS)
        with ThreadPoolExecutor(REQUESTS_AT_ONCE) as pool:
            asked = []
            for policy in self._policies:
                wanted = self._wanted(policy.duration_ns)
                parts = [spans_of_shards(policy.shards, wanted.within(part)) for part in (before, after)]
                for measurement in policy.measurements if any(parts) else ():
                    spans = [span for shards in parts if shards for span in _spans(measurement, shards)]
                    count = partial(self._count, policy, measurement)
                    asked.append((policy, measurement, spans, [pool.submit(count, span) for span in spans]))
            for policy, measurement, spans, answers in asked:
                count_there, total = add_up(result for answer in answers for result in answer.result())
                yield Total(policy.database, policy.name, measurement.name, count_there, total, tuple(spans))
        self._server.close()

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the totals of the values that an import has copied when it reaches ``position``."""
        begun = json.loads(position)
        span, (name, time_ns) = Span(*begun["span"]), begun["done"]
        for database in self._databases():
            for policy in self._measure(database):
                is_last = [policy.database, policy.name] == begun["policy"]
                for measurement in policy.measurements:
                    end_ns = span.end_ns if measurement.name < name else time_ns
                    end_ns = span.start_ns if measurement.name > name else end_ns
                    wanted = Span(MIN_TIME_NS, min(begun["end"], end_ns if is_last else MAX_TIME_NS))
                    if shards := spans_of_shards(policy.shards, wanted):
                        spans = tuple(_spans(measurement, shards))
                        count, total = add_up(one for part in spans for one in self._count(policy, measurement, part))
                        yield Total(policy.database, policy.name, measurement.name, count, total, spans)
                if is_last:
                    return

    def _count(self, policy: _Policy, measurement: Measurement, span: Span) -> list[Result]:
        return self._server.ask(statements(policy.database, policy.name, [measurement.name], [span]))

    def _databases(self) -> list[Database]:
        wanted = self._options.database
        databases = [database for database in read_databases(self._server) if is_copied(database.name)]
        chosen = [database for database in databases if wanted in ("", database.name)]
        if wanted and not chosen:
            names = ", ".join(database.name for database in databases) or "none"
            raise SourceError(f'{self._server.url} has no database "{wanted}"; it has {names}.')
        policy = self._options.retention_policy
        if not policy:
            return chosen
        return [
            replace(database, policies=tuple(one for one in database.policies if one.name == policy))
            for database in chosen
        ]

    def _wanted(self, duration_ns: int) -> Span:
        """The range of time to copy of a policy with that duration."""
        start_ns = self._options.since_ns
        if duration_ns:
            start_ns = max(start_ns, time.time_ns() - duration_ns + _EXPIRY_MARGIN_NS)
        return Span(start_ns, min(self._options.to_ns + 1, MAX_TIME_NS))

    def _measure(self, database: Database) -> Iterator[_Policy]:
        for policy in database.policies:
            wanted = self._wanted(policy.duration_ns)
            shards = spans_of_shards(read_shards(self._server, database.name, policy.name), wanted)
            measurements = read_measurements(self._server, database.name, policy.name, shards) if shards else []
            yield _Policy(database.name, policy.name, policy.duration_ns, shards, measurements)

    def _points(self, policy: _Policy, done: Done | None, before: int, total: int) -> Iterator[Item]:
        """The points of a policy; ``before`` of the ``total`` values are in policies before it."""
        requests: list[Request] = []

        def planned() -> Iterator[Request]:
            for request in plan(policy.measurements, policy.shards, done):
                requests.append(request)
                yield request

        position, values = "", 0
        complete, finished = 0, set()
        given: Counter[int] = Counter()
        for number, item in read_jobs(
            planned(), lambda request: _joined(self._answers(policy, request)), REQUESTS_AT_ONCE
        ):
            if item is None:
                finished.add(number)
                values += requests[number].values
                while complete in finished:
                    position = self._position(policy, requests[complete].done)
                    del given[complete]
                    complete += 1
            elif isinstance(item, Mistake):
                yield item
            else:
                body, count = item
                given[number] += count
                yield Points(
                    policy.database,
                    policy.name,
                    body,
                    count,
                    position,
                    read=min(1.0, (before + min(values, policy.values)) / total),
                    ordered=False,
                    read_again=given.total(),
                )

    def _position(self, policy: _Policy, done: Done) -> str:
        return json.dumps(
            {
                "end": self._begun_ns,
                "policy": [policy.database, policy.name],
                "span": done.span,
                "done": [done.measurement, done.time_ns],
            }
        )

    def _answers(self, policy: _Policy, request: Request) -> Iterator[tuple[bytes, int] | Mistake]:
        """The lines that answer a request, in batches."""
        wanted = self._wanted(policy.duration_ns)
        reads = [replace(read, span=read.span.within(wanted)) for read in request.reads]
        reads = [read for read in reads if not read.span.is_empty]
        held: Rows | None = None
        for result in self._server.stream(_select(policy, read) for read in reads) if reads else ():
            read = reads[result.get("statement_id", 0)]
            if "error" in result:
                yield Mistake(f"{policy.database}.{policy.name}.{read.measurement.name}", str(result["error"]))
            for series in result.get("series") or ():
                if held is not None and not held.takes(read, series["name"], series["columns"]):
                    yield lines_of(held)
                    held = None
                if held is None:
                    held = Rows(read, series["name"], series["columns"], _known_types(read.measurement))
                held.add(series.get("tags") or {}, series["values"])
                if held.count >= ROWS_PER_BATCH:
                    yield lines_of(held)
                    held = None
        if held is not None:
            yield lines_of(held)


def _spans(measurement: Measurement, shards: Sequence[Span]) -> list[Span]:
    """The times of some shards, at least one, as they are good for counting a measurement."""
    whole = Span(shards[0].start_ns, shards[-1].end_ns)
    return whole.parts(measurement.values) if measurement.has_one_type_each else list(shards)


def _joined(batches: Iterator[tuple[bytes, int] | Mistake]) -> Iterator[tuple[bytes, int] | Mistake]:
    """The same lines in fewer batches: the cluster pays for each shard that a body touches."""
    bodies: list[bytes] = []
    rows = 0
    for batch in batches:
        if isinstance(batch, Mistake):
            yield batch
            continue
        bodies.append(batch[0])
        rows += batch[1]
        if rows >= ROWS_PER_BATCH:
            yield b"".join(bodies), rows
            bodies, rows = [], 0
    if bodies:
        yield b"".join(bodies), rows


def _select(policy: _Policy, read: Read) -> str:
    source = source_text(policy.database, policy.name, read.measurement.name)
    span = f"time >= {read.span.start_ns} AND time < {read.span.end_ns}"
    return f"SELECT *::field FROM {source} WHERE {span} GROUP BY *"  # noqa: S608 - names are quoted


def _known_types(measurement: Measurement) -> dict[str, FieldType]:
    return {name: next(iter(types)) for name, types in measurement.types.items() if len(types) == 1}
