"""Admits writes to time ranges that may have summaries, and writes that contain summaries.

The coordinator asks one current replica of each shard for collisions before it sends anything, so a rejected point
reaches no replica and no hint. While the raw points of a downsampled group are kept for UNDROP, they receive the write
too, as they receive deletes and schema changes. UNDROP and point-in-time restores can therefore use either group.
"""

from __future__ import annotations

import asyncio
import functools
import time
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import decode_response
from dsdbd.coordinator.metadata_propagation import propagate_metadata
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.writes.field_types import DropCause, DroppedPoints
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.shard_mapper import covered_rows, group_positions
from dsdbd.errors import ShardUnavailable, Unavailable
from dsdbd.meta.commands import AnnounceSummaries, FreeDropped
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import attempts, retained_groups
from dsdbd.meta.state.partitions import placement_hash
from dsdbd.model.columns import Column, non_empty_columns
from dsdbd.model.encoding.batch_codec import encode_batch
from dsdbd.model.field_type import field_of
from dsdbd.model.point_sets import batch_of, columns_of, count_parts, count_rows, filter_rows, times_of
from dsdbd.model.summary_fields import field_of_state, interval_of, may_have_summaries
from dsdbd.model.timestamps import format_rfc3339nano
from dsdbd.query.downsampling.collisions import Collision, colliding_rows, collisions_within, first_times
from dsdbd.query.summaries.stored_rows import interval_end

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.cluster.membership.detection.failure_detector import FailureDetector
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.writes.field_types import SentPoint
    from dsdbd.meta.state import Database, RetentionPolicy, SchemaChange, ShardGroup
    from dsdbd.model.columns import Bools, Points

_NEEDS_UPGRADE = (
    "nothing was stored, because a downsampled time range accepts points only if every node runs DSDB 0.4.0 or later; "
    "upgrade the remaining nodes, and retry"
)
_COLLIDES = (
    "the point is in a downsampled time range: its series would have both a summary and other values of a field, which "
    "could count points twice; write it to another series or retention policy"
)
_BOUNDARY = (
    "crosses the boundary between two shard groups; use a new retention policy whose shard duration is a multiple of "
    "the downsampling interval"
)
_CROSSES = f"the summary {_BOUNDARY}"


class Admitted(NamedTuple):
    """The points to store in the shard groups of ``policy``, and those to store in the retained raw groups as well."""

    policy: RetentionPolicy
    points: Sequence[Points]
    dropped: Sequence[DroppedPoints] = ()
    retained_groups: tuple[ShardGroup, ...] = ()
    retained_points: Sequence[Points] = ()


def has_summaries(points: Sequence[Points]) -> bool:
    """Return True if a write may contain summaries."""
    return may_have_summaries(key for _, key, _ in columns_of(points))


def are_late(points: Sequence[Points], policy: RetentionPolicy) -> bool:
    """Return True if any point is old enough to be in the span of a stored summary."""
    return policy.raw_from_ns is not None and bool((times_of(points) < policy.raw_from_ns).any())


class LatePoints(msgspec.Struct):
    """Checks the writes for which ``has_summaries`` or ``are_late`` is true."""

    node: LocalNode
    detector: FailureDetector
    cluster: ClusterReader
    backfills: dict[int, tuple[int, float]] = {}
    """The raw values written to each downsampled group since startup, and the time of the last, by first shard ID."""

    async def admit(
        self,
        database: str,
        policy: RetentionPolicy,
        points: Sequence[Points],
        *,
        is_restore: bool,
        is_trial: bool = False,
    ) -> Admitted:
        """Remove the points that collide. Raises Unavailable if that cannot be decided now.

        A trial only finds the dropped points. Its other points must be admitted again before they are stored.
        """
        groups = await run_or_offload(count_rows(points), _groups_of, points, policy)
        if not self.node.shards.closed().isdisjoint(group.shards[0].id for group in groups):
            policy = await self._cancel_attempt(database, policy, groups)
            groups = await run_or_offload(count_rows(points), _groups_of, points, policy)
        intervals = {group.downsampled_ns for group in groups} - {0}
        if self.node.metadata.state.feature_level < 8:
            if intervals:
                raise Unavailable(_NEEDS_UPGRADE)
            return Admitted(policy, points)
        if changes := lookups.database(self.node.metadata.state, database).schema_changes:
            await run_or_offload(count_parts(points), _check_not_altered, points, policy, changes)
        intervals |= await run_or_offload(count_parts(points), _copied_intervals, points, policy)
        if not intervals:
            return Admitted(policy, points)
        tables = await asyncio.to_thread(lambda: [table for table in points if len(table)])
        collisions = []
        if copies := [table for table in tables if may_have_summaries(table.fields)]:
            if not is_trial:
                await self._announce(database, policy, await asyncio.to_thread(_end_of_summaries, copies))
            collisions = await asyncio.to_thread(collisions_within, tables)
        collisions += await self._collisions(database, policy, tables, intervals, is_restore=is_restore)
        tables, dropped = await asyncio.to_thread(_without_rows, tables, collisions) if collisions else (tables, [])
        if copies:
            tables, crossing = await asyncio.to_thread(_within_groups, tables, policy)
            dropped += crossing
        if is_trial:
            return Admitted(policy, tables, dropped)
        for shard_id, values in (await run_or_offload(count_rows(tables), _raw_values, tables, policy)).items():
            self.backfills[shard_id] = self.backfills.get(shard_id, (0, 0))[0] + values, time.monotonic()
        retained = retained_groups(self.node.metadata.state, groups)
        again = await asyncio.to_thread(_rows_in, tables, retained) if retained else []
        if copies and again:
            # A repeated copy has summaries of the retained points themselves.
            raw = replace(policy, shard_groups=retained)
            collisions = await self._collisions(database, raw, again, intervals, is_restore=True)
            again = await asyncio.to_thread(_without_values, again, collisions)
        return Admitted(policy, tables, dropped, retained, again)

    async def _cancel_attempt(
        self, database: str, policy: RetentionPolicy, groups: list[ShardGroup]
    ) -> RetentionPolicy:
        """Reopen the groups that are being downsampled. If the write waited instead, its points could collide."""
        metadata, ids = self.node.metadata, {group.id for group in groups}
        if running := tuple(one.id for one in attempts(metadata.state) if one.source.id in ids):
            await metadata.propose(FreeDropped(running))
        return lookups.policy(metadata.state, database, policy.name)

    async def _announce(self, database: str, policy: RetentionPolicy, end_ns: int | None) -> None:
        """Make all coordinators check their writes before ``end_ns``."""
        if end_ns is not None and (policy.raw_from_ns is None or policy.raw_from_ns < end_ns):
            await self.node.metadata.propose(AnnounceSummaries(database, policy.name, end_ns))
            await propagate_metadata(self.node, self.detector)

    async def _collisions(
        self, database: str, policy: RetentionPolicy, tables: list[Points], intervals: set[int], *, is_restore: bool
    ) -> list[Collision]:
        owner = lookups.database(self.node.metadata.state, database)
        places, times = await asyncio.to_thread(_places, owner, policy, tables, intervals)
        if not places:
            return []
        argument = await asyncio.to_thread(encode_batch, batch_of(0, tables))
        names = sorted({table.measurement for table in tables})
        request = ReadRequest("collisions", database, policy.name, [], argument, names)
        options = ReadOptions(allows_stale=True)
        responses = await self.cluster.gather(request, None, times, Cancellation(options), places)
        # Lost files must not prevent the restore of their points, and a sole replica cannot be repaired by waiting.
        is_final = options.lacks_lost_points and (is_restore or all(len(one.shard.owners) == 1 for one in places))
        if options.unverified and not is_final:
            raise ShardUnavailable(
                f"nothing was stored: the points cannot be compared with downsampled data, because {options.unverified}"
                "; check the nodes with `dsdb status`, and retry"
            )
        found: list[Collision] = []
        for response in responses:
            assert isinstance(response, bytes)
            found += decode_response(response, list[Collision], "a shard owner")
        return found


def _groups_of(points: Sequence[Points], policy: RetentionPolicy) -> list[ShardGroup]:
    positions = np.unique(group_positions(times_of(points), policy.shard_groups)).tolist()
    if positions[0] < 0:
        raise Unavailable("nothing was stored, because a shard group was dropped during the write; retry")
    return [policy.shard_groups[position] for position in positions]


def _check_not_altered(points: Sequence[Points], policy: RetentionPolicy, changes: Sequence[SchemaChange]) -> None:
    """Raise Unavailable if the points could collide with rows that a schema change has not copied yet."""
    for change in changes:
        own = [table for table in points if table.measurement in change.measurements]
        if own and (has_summaries(own) or are_late(own, policy)):
            raise Unavailable(
                "nothing was stored: the points cannot be compared with downsampled data while ALTER MEASUREMENT "
                f'changes "{own[0].measurement}"; retry when it has finished'
            )


def _copied_intervals(points: Sequence[Points], policy: RetentionPolicy) -> set[int]:
    """Return the intervals of the summaries that this write or earlier writes have copied to its measurements."""
    keys = {key for _, key, _ in columns_of(points)}
    for name in {name for name, _, _ in columns_of(points)}:
        keys.update(policy.schema.get(name) or ())
    return set(map(interval_of, keys)) - {0}


def _raw_values(tables: Sequence[Points], policy: RetentionPolicy) -> dict[int, int]:
    """Estimate the values that could be summarized in each downsampled group, by the ID of its first shard."""
    rule, groups = policy.downsampling, policy.shard_groups
    raw = [one for one in tables if rule and not rule.exempts(one.measurement) and not may_have_summaries(one.fields)]
    if not raw:
        return {}
    widths = np.repeat([len(one.fields) for one in raw], list(map(len, raw)))
    counts = np.bincount(group_positions(times_of(raw), groups), widths)
    return {groups[at].shards[0].id: int(counts[at]) for at in np.flatnonzero(counts) if groups[at].downsampled_ns}


def _end_of_summaries(tables: Sequence[Points]) -> int | None:
    times = np.concatenate([table.time_ns[first_times(table) < table.time_ns] for table in tables])
    return int(times.max()) + 1 if len(times) else None


def _places(
    owner: Database, policy: RetentionPolicy, tables: Sequence[Points], intervals: set[int]
) -> tuple[tuple[lookups.ShardPlace, ...], tuple[int, int]]:
    """Return the shards and the time range that can have colliding rows. A copied summary can span several groups."""
    first_ns, last_ns = np.concatenate(list(map(first_times, tables))), times_of(tables)
    times = int(first_ns.min()), interval_end(int(last_ns.max()), intervals)
    keys, places = {key for table in tables for key in table.series}, []
    raw_from_ns = None if has_summaries(tables) else policy.raw_from_ns
    for group in lookups.groups_overlapping(policy, *times):
        earlier = last_ns[first_ns < group.end_ns]
        is_raw = raw_from_ns is not None and group.start_ns >= raw_from_ns
        if not is_raw and len(earlier) and interval_end(int(earlier.max()), intervals) >= group.start_ns:
            count = len(group.shards)
            positions = {one % count for one in map(placement_hash(group.partition), keys)} if count > 1 else {0}
            places += [lookups.ShardPlace(owner, policy, group, group.shards[one]) for one in sorted(positions)]
    return tuple(places), times


def _masks(tables: Sequence[Points], collisions: Sequence[Collision]) -> list[Bools]:
    """Return the mask of each table's rows that have none of the collisions."""
    return np.split(~colliding_rows(collisions, count_rows(tables)), np.cumsum(list(map(len, tables)))[:-1])


def _without_rows(tables: list[Points], collisions: Sequence[Collision]) -> tuple[list[Points], list[DroppedPoints]]:
    masks = _masks(tables, collisions)
    remaining, count = filter_rows(tables, masks)
    one = collisions[0]
    reason = (
        f"points are in a downsampled time range: series {one.series.decode()} would have both a summary "
        f'and other values of field "{one.field}" from {format_rfc3339nano(one.first_ns)} to '
        f"{format_rfc3339nano(one.last_ns)}, which could count points twice; write them to another series or "
        "retention policy"
    )
    explain = _explanation(tables, masks, _COLLIDES)
    return remaining, [DroppedPoints(reason, count, cause=DropCause.DOWNSAMPLED, explain=explain)]


def _explanation(tables: Sequence[Points], masks: Sequence[Bools], reason: str) -> Callable[[SentPoint], str]:
    """Return a function that gives ``reason`` for the rows whose mask is False."""
    rejected, _ = filter_rows(tables, [~mask for mask in masks])

    @functools.cache
    def rows() -> set[tuple[bytes, int, frozenset[str]]]:
        return {
            (table.series[series], time_ns, _fields_in(table, row))
            for table in rejected
            for row, (series, time_ns) in enumerate(np.stack([table.series_index, table.time_ns], 1).tolist())
        }

    return lambda point: reason if (point.series, point.time_ns, frozenset(point.types)) in rows() else ""


def _fields_in(table: Points, row: int) -> frozenset[str]:
    return frozenset(field_of(key) for key, one in table.fields.items() if one.valid is None or one.valid[row])


def _within_groups(tables: list[Points], policy: RetentionPolicy) -> tuple[list[Points], list[DroppedPoints]]:
    """Remove the summaries that start before their shard group, because queries of that time would not find them."""
    starts = np.array([group.start_ns for group in policy.shard_groups])
    masks = [first_times(one) >= starts[group_positions(one.time_ns, policy.shard_groups)] for one in tables]
    for table, mask in zip(tables, masks, strict=True):
        if not mask.all():
            row, (remaining, count) = int(mask.argmin()), filter_rows(tables, masks)
            first, last = (format_rfc3339nano(int(times[row])) for times in (first_times(table), table.time_ns))
            reason = (
                f"the summary of series {table.series[table.series_index[row]].decode()} from {first} to {last} "
                f"{_BOUNDARY}"
            )
            explain = _explanation(tables, masks, _CROSSES)
            return remaining, [DroppedPoints(reason, count, cause=DropCause.DOWNSAMPLED, explain=explain)]
    return tables, []


def _rows_in(tables: Sequence[Points], groups: Sequence[ShardGroup]) -> list[Points]:
    return filter_rows(tables, [covered_rows(table, groups) for table in tables])[0]


def _without_values(tables: Sequence[Points], collisions: Sequence[Collision]) -> list[Points]:
    """Remove the colliding fields from their rows. Only rows that remain whole summaries keep their row count."""
    fields = {one.field for one in collisions}
    by_field = {name: _masks(tables, [one for one in collisions if one.field == name]) for name in fields}
    remaining = []
    for number, (table, is_whole) in enumerate(zip(tables, _masks(tables, collisions), strict=True)):
        columns, has_value = {}, np.zeros(len(table), np.bool_)
        for key, column in table.fields.items():
            valid = np.ones(len(table), np.bool_) if column.valid is None else column.valid
            if interval_of(key):
                valid = valid & is_whole & (first_times(table) < table.time_ns)
            elif masks := by_field.get(field_of_state(key) or field_of(key)):
                valid = valid & masks[number]
            columns[key] = Column(column.type, column.values, valid)
            has_value |= valid
        remaining += filter_rows([replace(table, fields=non_empty_columns(columns))], [has_value])[0]
    return remaining
