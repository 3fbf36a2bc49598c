"""Runs an import's SELECT statements on the source server, and returns the rows as batches of line protocol."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container, Iterator, Sequence

from dsdb_cli.importing.running_server.connection import Server
from dsdb_cli.importing.running_server.overlaps import Casts, Overlaps
from dsdb_cli.importing.running_server.plan import Measurement, Read
from dsdb_cli.importing.running_server.rows import Fields, Rows
from dsdb_cli.importing.running_server.selects import Failure, Select, is_quotable, run_selects
from dsdb_cli.importing.schema import Policy
from dsdb_cli.importing.source import InputProblem, Points
from dsdb_cli.shell.command_parser import quote_identifier
from dsdbd.model.field_type import TYPES, MixedTypes, exact_cast
from dsdbd.model.metric_storage import is_marker

ROWS_PER_BATCH = 20_000


class PolicyReader:
    """Reads the points of one retention policy from a source server. This class is thread-safe.

    ``mixed_types`` lists the fields whose types are read with exact casts, because they can share a shard group.
    """

    def __init__(self, server: Server, database: str, policy: Policy, mixed_types: MixedTypes) -> None:
        self._mixed_types = mixed_types
        self._server = server
        self._target = (database, policy.name)
        self._source = policy.queried_as(database)
        self._cuts_ns = policy.boundaries_ns
        self._overlaps = Overlaps(server, database, policy)

    def batches(self, reads: Sequence[Read]) -> Iterator[Points | InputProblem]:
        """Run the queries and yield their points in large batches, because each write has a per-shard overhead.

        The count of a batch excludes lines that are repeated because a query was retried. It has no position yet.
        """
        bodies: list[bytes] = []
        size = points = 0
        names = {read.measurement.name for read in reads}
        mixed = {name: self._mixed_types[name] for name in names & self._mixed_types.keys()} or None
        for item in self._rows(reads):
            if isinstance(item, InputProblem):
                yield item
            elif isinstance(item, int):
                points -= item
            else:
                body, count = item.lines()
                yield from (InputProblem(self._place(item.measurement), problem) for problem in sorted(item.problems))
                bodies.append(body)
                size, points = size + count, points + count
            if size >= ROWS_PER_BATCH:
                yield Points(*self._target, b"".join(bodies), max(points, 0), "", ordered=False, mixed_types=mixed)
                bodies, size, points = [], 0, min(points, 0)
        if size:
            yield Points(*self._target, b"".join(bodies), max(points, 0), "", ordered=False, mixed_types=mixed)

    def _rows(self, reads: Sequence[Read]) -> Iterator[Rows | InputProblem | int]:
        """Run the SELECT statements, and yield their rows and errors.

        If a statement fails and is retried, an integer is yielded: the number of its rows that will be yielded a second
        time.
        """
        casts = [self._casts(read) for read in reads]
        selects = [
            Select(
                number,
                *self._source,
                (read.measurement.name,),
                _columns(read.measurement, casts[number], self._mixed_types.get(read.measurement.name, ())),
                read.span,
                by_series=True,
            )
            for number, read in enumerate(reads)
        ]
        received: Counter[Select] = Counter()
        held: Rows | None = None
        header = None
        for event in run_selects(self._server, selects, self._cuts_ns):
            measurement = reads[event.select.number].measurement
            if isinstance(event, Failure):
                repeated = received.pop(event.select, 0)
                yield InputProblem(self._place(measurement.name), event.error) if event.error else repeated
                continue
            series = event.series
            if held is None or len(held.rows) >= ROWS_PER_BATCH or header != (event.select.number, series["columns"]):
                if held is not None:
                    yield held
                header = (event.select.number, series["columns"])
                fields = casts[event.select.number] or _fields(measurement, series["columns"])
                held = Rows(
                    measurement.name,
                    fields,
                    measurement.unsigned,
                    keeps_all_types=measurement.name in self._mixed_types,
                )
            received[event.select] += held.add(series.get("tags") or {}, series["values"])
        if held is not None:
            yield held

    def _casts(self, read: Read) -> Casts | None:
        measurement = read.measurement
        if measurement.name not in self._mixed_types:
            return self._overlaps.casts(measurement, read.span)
        return [(name, kind) for name, types in sorted(measurement.types.items()) for kind in TYPES if kind in types]

    def _place(self, measurement: str) -> str:
        return ".".join((*self._target, measurement))


def _columns(measurement: Measurement, casts: Casts | None, exact: Container[str]) -> str:
    if casts is None:
        # DSDB's wildcard excludes marker fields but InfluxDB's does not, so only a list of names suits both servers.
        if any(map(is_marker, measurement.types)) and all(map(is_quotable, measurement.types)):
            return ", ".join(f"{quote_identifier(name)}::field" for name in sorted(measurement.types))
        return "*::field"
    return ", ".join(
        f"{quote_identifier(name)}::{exact_cast(kind) if name in exact else kind.value} AS c{n}"
        for n, (name, kind) in enumerate(casts)
    )


def _fields(measurement: Measurement, columns: Sequence[str]) -> Fields:
    known = {name: next(iter(types)) for name, types in measurement.types.items() if len(types) == 1}
    return [(name, known.get(name)) for name in columns[1:]]
