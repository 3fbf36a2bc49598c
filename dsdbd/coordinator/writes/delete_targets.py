"""Finds the measurements that a delete applies to and, for a condition on field values, the matching points."""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, NamedTuple

from dsdbd import query
from dsdbd.coordinator.reads.read_options import ReadLevel, ReadOptions
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.writes.matching_points import MatchingPoints, PointCount
from dsdbd.coordinator.writes.partial_summaries import SummaryCheck, ranges_to_check
from dsdbd.influxql import ast
from dsdbd.influxql.where import split_condition
from dsdbd.meta.state import lookups
from dsdbd.model.field_type import field_of
from dsdbd.model.metric_storage import NATIVE, is_marker
from dsdbd.model.predicate import EVERY_SERIES
from dsdbd.model.summary_fields import interval_of
from dsdbd.query.histograms.predicates import tests_bound
from dsdbd.query.logical_plan import MeasurementPlan, Ref, SelectPlan, SourcePlan, predicate_to_wire
from dsdbd.query.plan.conditions import RowCondition

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.meta.state import Database, RetentionPolicy
    from dsdbd.query import Deletion, MeasurementSchema, ValueDeletion

_MAX_SINGLE_POINTS = 10_000
"""The maximum number of points that a DELETE with a field condition masks with individual tombstones.

Above this limit, consecutive points share a tombstone.
"""
_NO_SCHEMA = query.MeasurementSchema({}, frozenset())


class DeleteTargets(NamedTuple):
    """Finds the targets of one delete by reading the shards of a database.

    Each ``RetentionPolicy`` argument comes from ``lookups.policies_with_dropped``, and holds either the live shards of
    a retention policy or dropped shards that UNDROP can restore.
    """

    reader: SelectExecutor
    database: Database
    cancelled: Cancellation

    async def find(
        self, policies: Sequence[RetentionPolicy], statement: ast.Delete | ast.DropSeries, now_ns: int
    ) -> list[tuple[RetentionPolicy, list[Deletion]]]:
        """Return the series and time ranges that a DELETE or DROP SERIES removes from each retention policy.

        Raises RequestError or any error of a SELECT.
        """
        targets = []
        with self.cancelled.reading(ReadOptions(ReadLevel.QUORUM, allows_stale=True)):
            for policy, found, plan in await self._plan(policies, statement, now_ns):
                await self._check_summaries(policy, plan)
                deletions = []
                for one in plan:
                    await self._check_histograms(policy, one)
                    if isinstance(one, query.ValueDeletion):
                        deletions += await self._look_up(policy, found[one.measurement], one)
                    else:
                        deletions.append(one)
                targets.append((policy, deletions))
        return targets

    async def count_points(
        self, policies: Sequence[RetentionPolicy], statement: ast.Delete | ast.DropSeries, now_ns: int
    ) -> list[tuple[RetentionPolicy, PointCount]]:
        """Count what a delete would remove from each measurement, using the read options of the request."""
        counted = []
        for policy, _, plan in await self._plan(policies, statement, now_ns):
            if not plan:
                continue
            low, high = min(one.min_ns for one in plan), max(one.max_ns for one in plan)
            schemas = await self._schemas(policy, sorted({one.measurement for one in plan}), low, high)
            counts = {name: PointCount(name, schemas[name]) for name in sorted(schemas)}
            for one in (one for one in plan if one.measurement in schemas):
                await self._check_histograms(policy, one)
                schema, count = schemas[one.measurement], counts[one.measurement]
                if isinstance(one, query.ValueDeletion):
                    rows = one.condition
                else:
                    rows = RowCondition(one.predicate or EVERY_SERIES, None, tuple(schema.fields))
                wanted = query.ValueDeletion(one.measurement, rows, one.min_ns, one.max_ns)
                await self._scan(policy, schema, wanted, count.add, count.row_counts)
            counted += [(policy, count) for count in counts.values() if count.series]
        return counted

    async def _plan(
        self, policies: Sequence[RetentionPolicy], statement: ast.Delete | ast.DropSeries, now_ns: int
    ) -> list[tuple[RetentionPolicy, dict[str, MeasurementSchema], list[Deletion | ValueDeletion]]]:
        _, span = split_condition(statement.condition, now_ns)
        low = query.MIN_NS if span.min_ns is None else span.min_ns
        high = query.MAX_NS if span.max_ns is None else span.max_ns
        schemas, field_names = await self._measurements(policies, statement.sources, low, high)
        # Use a quorum read, so that every point acknowledged at quorum is found regardless of which owner is read.
        with self.cancelled.reading(ReadOptions(ReadLevel.QUORUM, allows_stale=True)):
            if query.depends_on_fields(statement, field_names, now_ns):
                for policy, found in zip(policies, schemas, strict=True):
                    found.update(await self._schemas(policy, list(found), low, high))
                    field_names.update(name for schema in found.values() for name in schema.fields)
        plans = [query.plan_deletions(statement, found, field_names, now_ns) for found in schemas]
        return list(zip(policies, schemas, plans, strict=True))

    async def _check_summaries(self, policy: RetentionPolicy, plan: Sequence[Deletion | ValueDeletion]) -> None:
        """Raise RequestError if a delete could apply to only some of the points that a downsampled row stands for."""
        by_range: dict[tuple[int, int], list[Deletion | ValueDeletion]] = {}
        for one in plan:
            for times in ranges_to_check(policy, one):
                by_range.setdefault(times, []).append(one)
        for times, deletions in by_range.items():
            schemas = await self._schemas(policy, sorted({one.measurement for one in deletions}), *times)
            for one in deletions:
                schema = schemas.get(one.measurement, _NO_SCHEMA)
                if any(map(interval_of, schema.fields)):
                    check = SummaryCheck(one, schema)
                    for rows, verify in check.scans():
                        wanted = query.ValueDeletion(one.measurement, rows, *times)
                        await self._scan(policy, schema, wanted, verify, check.columns)

    async def _check_histograms(self, policy: RetentionPolicy, one: Deletion | ValueDeletion) -> None:
        """Raise RequestError if a delete selects only some buckets of a native histogram."""
        rows = one.condition if isinstance(one, query.ValueDeletion) else RowCondition(one.predicate or EVERY_SERIES)
        if NATIVE in rows.fields or (rows.filter is None and not tests_bound(rows.predicate)):
            return
        name, times = one.measurement, (one.min_ns, one.max_ns)
        # The metadata may not list the measurements of dropped or restored shards.
        fields = policy.schema.get(name) or (await self._schemas(policy, [name], *times)).get(name, _NO_SCHEMA).fields
        if NATIVE in fields and (places := lookups.shards_overlapping(self.database, policy, *times)):
            measurement = MeasurementPlan(name, predicate_to_wire(rows.predicate), rows.filter, list(rows.fields))
            plan = SelectPlan(*times, [SourcePlan(self.database.name, policy.name, [measurement])], [], [], [])
            request = ReadRequest("whole histograms", self.database.name, policy.name, [])
            await self.reader.cluster.gather(request, plan, times, self.cancelled, places)

    async def policies_with(self, measurement: str, policies: Sequence[RetentionPolicy]) -> list[RetentionPolicy]:
        """Return the retention policies that may hold points of a measurement."""
        found, _ = await self._measurements(policies, [ast.Measurement(measurement)], query.MIN_NS, query.MAX_NS)
        return [policy for policy, names in zip(policies, found, strict=True) if names]

    async def _measurements(
        self, policies: Sequence[RetentionPolicy], sources: Sequence[ast.Source], min_ns: int, max_ns: int
    ) -> tuple[list[dict[str, MeasurementSchema]], set[str]]:
        """Return the measurements that a delete selects in each retention policy, and all their field names.

        Previous field names are included. Both results come from the metadata, and the returned schemas are empty. The
        shards are searched only for explicitly named measurements that the metadata does not list, because shards may
        have been restored after the measurement was removed from the metadata.
        """
        listed = [query.select_measurements(sources, dict(policy.schema.items())) for policy in policies]
        everywhere = sorted({name for names in listed for name in names})
        named = [one.name for one in sources if isinstance(one, ast.Measurement) and one.regex is None]
        schemas: list[dict[str, MeasurementSchema]] = []
        field_names: set[str] = set()
        for policy, names in zip(policies, listed, strict=True):
            field_names.update(field_of(key) for name in names for key in policy.schema.get(name) or ())
            # The metadata does not record the measurements of dropped shards.
            is_live = policy is self.database.policies.get(policy.name)
            found = dict.fromkeys(names if is_live else everywhere, _NO_SCHEMA)
            with self.cancelled.reading(ReadOptions(allows_partial=True)):
                unlisted = await self._schemas(policy, [name for name in named if name not in found], min_ns, max_ns)
            field_names.update(name for schema in unlisted.values() for name in schema.fields)
            schemas.append(found | dict.fromkeys(unlisted, _NO_SCHEMA))
        return schemas, field_names

    async def _schemas(
        self, policy: RetentionPolicy, names: Sequence[str], min_ns: int, max_ns: int
    ) -> dict[str, MeasurementSchema]:
        places = lookups.shards_overlapping(self.database, policy, min_ns, max_ns) if names else ()
        return await self.reader.shard_schemas(places, names, self.cancelled, min_ns, max_ns)

    async def _look_up(
        self, policy: RetentionPolicy, schema: MeasurementSchema, wanted: ValueDeletion
    ) -> list[Deletion]:
        """Return deletions for the points that match a row filter, regardless of their field types."""
        points = MatchingPoints(wanted.measurement, sorted(schema.tags))
        await self._scan(policy, schema, wanted, points.add)
        if points.count > _MAX_SINGLE_POINTS:
            points.coalesce()
            # Read all fields, because a node running version 0.2.0 may omit rows that lack the requested fields.
            everything = RowCondition(wanted.condition.predicate, None, tuple(schema.fields))
            between = query.ValueDeletion(wanted.measurement, everything, *points.bounds())
            await self._scan(policy, schema, between, points.add_existing)
        return points.deletions()

    async def _scan(
        self,
        policy: RetentionPolicy,
        schema: MeasurementSchema,
        wanted: ValueDeletion,
        consume: Callable[[Sequence[Any]], None],
        integers: Sequence[str] = (),
    ) -> None:
        """Pass the timestamps, tags and ``integers`` fields of matching points to ``consume``, in a query thread."""
        rows = wanted.condition
        # A point that has only markers can match the tags in a condition, but is read only if its markers are named.
        fields = sorted({*rows.fields, *filter(is_marker, schema.fields)})
        measurement = MeasurementPlan(wanted.measurement, predicate_to_wire(rows.predicate), rows.filter, fields)
        plan = SelectPlan(
            min_ns=wanted.min_ns,
            max_ns=wanted.max_ns,
            sources=[SourcePlan(self.database.name, policy.name, [measurement])],
            columns=[],
            refs=[Ref(key, "tag") for key in sorted(schema.tags)] + [Ref(key, "integer") for key in integers],
            calls=[],
        )
        places = lookups.shards_overlapping(self.database, policy, wanted.min_ns, wanted.max_ns)
        slices = self.reader.rows.read_shards(plan, schema.extents, places, self.cancelled)
        async with contextlib.aclosing(slices):
            async for batches in slices:
                await self.cancelled.guard(self.reader.work(consume, batches))
