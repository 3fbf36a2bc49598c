"""The import source for a running server.

The source yields databases and retention policies first, then points, and finally continuous queries and users.

Verification lists and counts the server's data independently of the copy, so that it can detect anything the copy
missed. Its counts do not depend on the shard list, and it takes measurements from both ``SHOW MEASUREMENTS`` and ``SHOW
FIELD KEYS``.
"""

from __future__ import annotations

import json
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from typing import NamedTuple

from dsdb_cli.errors import ShellError
from dsdb_cli.importing.names import recoding_note
from dsdb_cli.importing.options import SourceOptions
from dsdb_cli.importing.running_server.catalog import read_databases, read_measurements, read_users
from dsdb_cli.importing.running_server.connection import MAX_CONCURRENT_REQUESTS, QueryFailed, Server
from dsdb_cli.importing.running_server.counts import NUMBERS, count_values
from dsdb_cli.importing.running_server.parallel import read_jobs
from dsdb_cli.importing.running_server.plan import CopyProgress, Measurement, Request, Span, Stage, plan, stages
from dsdb_cli.importing.running_server.reader import PolicyReader
from dsdb_cli.importing.running_server.selects import is_quotable
from dsdb_cli.importing.schema import (
    Database,
    Policy,
    ShardDurations,
    define_databases,
    define_queries_and_users,
    describe_omissions,
    is_copied,
)
from dsdb_cli.importing.source import InputProblem, Item, Note, Points, SourceError, Total
from dsdb_cli.output.table import counted
from dsdb_cli.server.causes import Cause, has_cause
from dsdb_cli.server.rewrites import RewriteWatch
from dsdbd.model.field_type import TYPES, MixedTypes
from dsdbd.model.summary_fields import may_have_summaries
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

_EXPIRY_MARGIN_NS = 60_000_000_000
"""Points that expire within this margin are not copied, because the cluster would reject them on arrival."""
_CLOCK_MARGIN_NS = 60_000_000_000
"""The maximum assumed clock skew of the clients that write to the source server.

Verification ignores points up to this far in the future, because clients may still be writing them.
"""
_REWRITTEN = (
    "On the source, {} during the import. When that change has finished, import into an empty database, because the "
    "points that were already copied do not reflect it."
)


@dataclass(frozen=True, slots=True)
class _Content:
    """A retention policy to copy, with its database and its measurements."""

    database: str
    policy: Policy
    measurements: Sequence[Measurement]

    @property
    def target(self) -> tuple[str, str]:
        return self.database, self.policy.name

    @property
    def values(self) -> int:
        return sum(measurement.values for measurement in self.measurements)

    @property
    def has_changed_types(self) -> bool:
        return not all(measurement.has_one_type_each for measurement in self.measurements)

    @property
    def mixed_types(self) -> MixedTypes:
        return {
            one.name: {
                name: tuple(kind for kind in TYPES if kind in types)
                for name, types in one.types.items()
                if len(types) > 1
            }
            for one in self.measurements
            if not one.has_one_type_each and all(map(is_quotable, one.types))
        }


class _Position(NamedTuple):
    """The position at which an interrupted import from a running server resumes.

    Retention policies are copied in ``target`` order, and each is copied in stages that have one shard duration.
    ``finished`` contains the time ranges of the completed stages of the current retention policy. ``stage`` is the time
    range of the current stage, and ``done`` is the progress within it. ``marker`` is that of ``RewriteWatch``.
    """

    started_ns: int
    target: tuple[str, str]
    finished: tuple[Span, ...]
    stage: Span
    done: CopyProgress
    marker: str

    def text(self) -> str:
        return json.dumps([*self[:4], self.done.span, self.done.measurement, self.done.time_ns, self.marker])

    @staticmethod
    def parse(text: str) -> _Position:
        """Parse a saved resume position. Raise ValueError or TypeError if another DSDB version wrote it."""
        started_ns, (database, policy), finished, stage, span, name, time_ns, *marker = json.loads(text)
        spans = tuple(Span(*one) for one in finished)
        done = CopyProgress(Span(*span), name, time_ns)
        return _Position(started_ns, (database, policy), spans, Span(*stage), done, "".join(marker))

    def copied(self, measurement: str) -> list[Span]:
        """Return the time ranges that have already been copied for a measurement in the current retention policy."""
        done = self.done
        end_ns = done.span.end_ns if measurement < done.measurement else done.span.start_ns
        return [*self.finished, Span(self.stage.start_ns, done.time_ns if measurement == done.measurement else end_ns)]


class RunningServer:
    """An import source that reads from a running InfluxDB 1.x or DSDB server."""

    def __init__(self, server: Server, options: SourceOptions) -> None:
        self._server = server
        self._options = options
        self._started_ns = time.time_ns()
        self._watch = RewriteWatch(server.client, options.since_ns, options.to_ns + 1, _REWRITTEN)
        self._selection = options.database, options.retention_policy
        self._reported: set[InputProblem] = set()
        self._unreadable: dict[tuple[str, str], InputProblem] = {}

    def read(self, after: str = "") -> Iterator[Item]:
        """Read everything that was written until now, including points with future timestamps."""
        try:
            yield from self._read(_Position.parse(after) if after else None)
        except ShellError:
            self._watch.check_once(*self._selection)
            raise
        finally:
            self._server.close()

    def totals(self) -> Iterator[Total]:
        """List and count the data on the source server again, to verify the import independently of what it read.

        Timestamps between the start of the import and now are excluded, because clients may still be writing.
        """
        spans = (Span(MIN_TIME_NS, self._started_ns), Span(time.time_ns() + _CLOCK_MARGIN_NS, MAX_TIME_NS + 1))
        with closing(self._server):
            for database, policy in self._policies(self._selected(self._databases())):
                yield from self._totals(database, policy, lambda _: spans)

    def totals_before(self, position: str) -> Iterator[Total]:
        """Return the counts and sums of the values that an interrupted import had copied when it saved ``position``."""
        end = _Position.parse(position)
        replace(self._watch, marker=end.marker).check(*self._selection)
        old = Span(MIN_TIME_NS, end.started_ns)
        with closing(self._server):
            for database, policy in self._policies(self._selected(self._databases())):
                if (database, policy.name) < end.target:
                    yield from self._totals(database, policy, lambda _: [old])
                elif (database, policy.name) == end.target:
                    yield from self._totals(database, policy, lambda name: map(old.within, end.copied(name)))

    def _totals(self, database: str, policy: Policy, spans_of: Callable[[str], Iterable[Span]]) -> Iterator[Total]:
        """Query the server for the value counts and sums of each measurement in a retention policy.

        ``spans_of`` returns the time ranges to count for a measurement. They are limited to the range that is copied.
        """
        if (database, policy.name) in self._unreadable:
            return
        source, copied = policy.queried_as(database), self._wanted(policy)
        try:
            rows = self._server.show("SHOW MEASUREMENTS", source[0])
        except QueryFailed:
            if not policy.alias:
                raise
            # InfluxDB 2.0 lists only the database's default bucket, and fails if the token cannot read that.
            rows = []
        measurements = {row["name"]: Measurement(row["name"], {}) for _, row in rows}
        measurements |= {one.name: one for one in read_measurements(self._server, *source)}
        wanted = [
            (one, [span for span in map(copied.within, spans_of(name)) if not span.is_empty])
            for name, one in sorted(measurements.items())
        ]
        counts = count_values(self._server, source, wanted, cuts_ns=policy.boundaries_ns)
        for (measurement, spans), result in zip(wanted, counts, strict=True):
            if result.fields or result.error:
                yield result.total(database, policy.name, measurement.name, spans)

    def _read(self, after: _Position | None) -> Iterator[Item]:
        self._started_ns = after.started_ns if after else time.time_ns()
        if marker := (after.marker if after else self._watch.marker):
            self._watch = replace(self._watch, marker=marker)
        else:
            self._watch = self._watch.started(*self._selection)
        listed = self._databases()
        self._watch.check(*self._selection)
        databases = self._selected(listed)
        yield from define_databases(databases)
        yield Note(f"Counting the values on {self._server.url} …")
        contents = [self._measure_or_skip(database, policy) for database, policy in self._policies(databases)]
        yield from self._unreadable.values()
        total = sum(content.values for content in contents)
        measurements = sum(len(content.measurements) for content in contents)
        yield Note(f"{counted(total, 'value')} in {counted(measurements, 'measurement')}")
        before = 0
        for content in contents:
            if after is None or content.target >= after.target:
                resumed = after if after and content.target == after.target else None
                for item in self._policy(content, resumed):
                    yield replace(item, read=(before + item.read) / total) if isinstance(item, Points) else item
                self._watch.check(*content.target)
            before += content.values
        yield from self._conclusion(databases, listed)
        if self._server.recoded:
            yield recoding_note(self._server.recoded)

    def _databases(self) -> list[Database]:
        return read_databases(self._server)

    def _policies(self, databases: Sequence[Database]) -> list[tuple[str, Policy]]:
        """Return the retention policies to query, in the order in which they are copied."""
        found = [(database.name, policy) for database in databases for policy in database.policies]
        return sorted(found, key=lambda one: (one[0], one[1].name))

    def _conclusion(self, copied: Sequence[Database], listed: Sequence[Database], /) -> Iterator[Item]:
        """Yield the statements and messages that follow the points."""
        users = [] if self._options.database else read_users(self._server)
        yield from define_queries_and_users(copied, users)
        yield from describe_omissions(copied, [database.name for database in listed], bool(self._options.database))
        buckets = (row for _, row in self._server.show_if_supported("SHOW BUCKETS"))
        names = {database.name for database in copied}
        if any(row["database"] in names and row["name"] != row["id"] for row in buckets) or (
            not self._options.database and self._server.show_if_supported("SHOW TOKENS")
        ):
            yield Note("Not copied: tokens, and the names of buckets. To copy them, use dsdb backup and dsdb restore.")

    def _selected(self, listed: Sequence[Database]) -> list[Database]:
        wanted = self._options.database
        databases = [database for database in listed if is_copied(database.name)]
        chosen = [database for database in databases if wanted in ("", database.name)]
        if wanted and not chosen:
            names = ", ".join(database.name for database in databases) or "none"
            raise SourceError(f'{self._server.url} has no database "{wanted}"; it has {names}.')
        policy = self._options.retention_policy
        if not policy:
            return chosen
        chosen = [replace(one, policies=tuple(p for p in one.policies if p.name == policy)) for one in chosen]
        if not any(database.policies for database in chosen):
            raise SourceError(f'{self._server.url} has no retention policy "{policy}".')
        return chosen

    def _wanted(self, policy: Policy) -> Span:
        """Return the time range to copy for a retention policy, excluding points that are about to expire."""
        start_ns = self._options.since_ns
        if policy.duration_ns:
            start_ns = max(start_ns, time.time_ns() - policy.duration_ns + _EXPIRY_MARGIN_NS)
        return Span(start_ns, self._options.to_ns + 1)

    def _measure_or_skip(self, database: str, policy: Policy) -> _Content:
        """Count the values of a retention policy. A bucket that InfluxQL cannot read is recorded and left empty."""
        try:
            return self._measure(database, policy)
        except QueryFailed as error:
            if not policy.alias or has_cause(error.cause, Cause.ACCESS_DENIED):
                raise
            self._unreadable[database, policy.name] = InputProblem(
                f'the bucket with the DBRP mapping "{policy.alias[0]}"."{policy.alias[1]}"',
                f"its points are not copied, because InfluxDB rejected a query: {error.cause}. Import the output of "
                "'influx backup' instead",
            )
            return _Content(database, policy, [])

    def _measure(self, database: str, policy: Policy) -> _Content:
        span = self._wanted(policy)
        if span.is_empty or not (policy.groups or policy.alias):
            return _Content(database, policy, [])
        source, cuts_ns = policy.queried_as(database), policy.boundaries_ns
        wanted = [(one, [span]) for one in read_measurements(self._server, *source)]
        # InfluxDB 2.x does not list its shard groups, so they are inferred from the intervals that have values.
        interval_ns = policy.shard_duration_ns if policy.alias else 0
        counts = count_values(self._server, source, wanted, cuts_ns=cuts_ns, sums="none", interval_ns=interval_ns)
        if interval_ns:
            policy = policy.with_groups_at(time_ns for count in counts for time_ns in count.times_ns)
        # A measurement that cannot be counted is still read.
        sizes = [count.fields.total() + bool(count.error) for count in counts]
        found = [replace(one, values=size) for (one, _), size in zip(wanted, sizes, strict=True) if size]
        return _Content(database, policy, found)

    def _policy(self, content: _Content, after: _Position | None) -> Iterator[Item]:
        """Yield the points of a retention policy. ``Points.read`` is the number of values read so far."""
        policy, wanted = content.policy, self._wanted(content.policy)
        if self._options.since_ns < wanted.start_ns and any(one.start_ns < wanted.start_ns for one in policy.groups):
            yield policy.expiry_note(content.database)
        is_exact = content.has_changed_types and not policy.alias and self._server.has_exact_casts(*content.target)
        if not is_exact:
            yield from _ambiguous_numbers(content, self._server)
        # A summary cannot be stored across the boundary of a shard group.
        has_summaries = any(may_have_summaries(one.types) for one in content.measurements)
        durations = ShardDurations(content.database, policy, content.has_changed_types or has_summaries)
        todo = stages(policy.groups, durations.of_groups, wanted)
        reader = PolicyReader(self._server, content.database, policy, content.mixed_types if is_exact else {})
        finished: tuple[Span, ...] = ()
        values = 0.0
        for stage in todo:
            share = len(stage.spans) / sum(len(one.spans) for one in todo)
            if after is None or not any(stage.span.within(span) == stage.span for span in after.finished):
                # Resume from the saved position, unless the server has gained shard groups before the time range in
                # which the import was interrupted.
                resumes = after and after.stage.start_ns <= stage.span.start_ns < after.stage.end_ns
                done = after.done if after and resumes else None
                start = _Position(
                    self._started_ns, content.target, finished, stage.span, CopyProgress(stage.span), self._watch.marker
                )
                yield from durations.switch_to(stage.shard_duration_ns)
                yield from self._stage(content, reader, stage, start, share, values, done)
            finished += (stage.span,)
            values += share * content.values
        yield from durations.restore()

    def _stage(
        self,
        content: _Content,
        reader: PolicyReader,
        stage: Stage,
        start: _Position,
        share: float,
        values: float,
        done: CopyProgress | None,
    ) -> Iterator[Points | InputProblem]:
        """Yield the points in the time ranges of ``stage``, which are imported with one shard duration.

        ``share`` is the estimated fraction of the retention policy's values that lie in these ranges. ``values`` is
        the number of values in the earlier stages.
        """
        measurements = [replace(one, values=max(1, int(one.values * share))) for one in content.measurements]
        requests = list(plan(measurements, stage.spans, done))

        def batches(request: Request) -> Iterator[Points | InputProblem]:
            wanted = self._wanted(content.policy)
            reads = [replace(read, span=read.span.within(wanted)) for read in request.reads]
            return reader.batches([read for read in reads if not read.span.is_empty])

        position = start._replace(done=done or start.done).text()
        complete, finished = 0, set()
        given: Counter[int] = Counter()
        for number, item in read_jobs(requests, batches, MAX_CONCURRENT_REQUESTS):
            if item is None:
                finished.add(number)
                values += requests[number].values
                while complete in finished:
                    position = start._replace(done=requests[complete].done).text()
                    del given[complete]
                    complete += 1
            elif isinstance(item, Points):
                given[number] += item.count
                yield replace(item, position=position, read=min(values, content.values), read_again=given.total())
            elif item not in self._reported:
                self._reported.add(item)
                yield item


def _ambiguous_numbers(content: _Content, server: Server) -> Iterator[Note]:
    mixed = [(one.name, name) for one in content.measurements for name, types in one.types.items() if types >= NUMBERS]
    # Of the servers without exact casts, only DSDB knows this statement.
    if mixed and not content.policy.alias and server.show_if_supported("SHOW SERVERS"):
        fields = [f'"{name}" of {measurement}' for measurement, name in mixed]
        yield Note(
            f"{'.'.join(content.target)}: where these fields have floats and integers in one shard group, the integers "
            f"are copied as floats: {', '.join(fields)}. To keep them, upgrade the source to DSDB 0.5.0 first."
        )
    where = "shard groups of an earlier duration" if content.policy.alias else "overlapping shard groups"
    for measurement, name in mixed if content.policy.overlaps or content.policy.alias else ():
        yield Note(
            f'{".".join(content.target)}.{measurement}: the field "{name}" has floats and integers, which '
            f"InfluxDB does not distinguish in {where}. Whole numbers in these groups may be "
            "stored with the other type. To keep the exact types, import a backup instead."
        )
