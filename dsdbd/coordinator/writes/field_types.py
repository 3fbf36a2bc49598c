"""Resolves field types before points are stored, and drops points with conflicting types.

A field's first type applies to the whole retention policy and is recorded in the replicated metadata. Values of any
other type are stored under a separate key (``model.field_type``), so replicas never disagree about a type, regardless
of the order in which batches arrive. As in InfluxDB 1.x, a field has one type within a shard group, because a different
type is usually a client error. Only concurrent writes and copies can give a field two types in a shard group, in which
case both are stored and returned.
"""

from __future__ import annotations

import asyncio
import enum
import time
from functools import partial
from itertools import takewhile
from typing import TYPE_CHECKING, NamedTuple

import msgspec
import numpy as np
from msgspec import structs

from dsdbd import limits
from dsdbd.coordinator.reads.cancellation import Cancellation
from dsdbd.coordinator.reads.read_options import ReadOptions
from dsdbd.coordinator.writes.offload import run_or_offload
from dsdbd.coordinator.writes.shard_mapper import group_positions, have_first_types
from dsdbd.errors import NotFound, Unavailable
from dsdbd.meta.commands import CreateFields
from dsdbd.meta.state import lookups
from dsdbd.model.field_keys import with_keys
from dsdbd.model.field_type import FieldType, field_of, key_for, may_coexist, type_conflict
from dsdbd.model.point_sets import columns_of, count_parts, count_rows, filter_rows
from dsdbd.model.samples import SampledField, Samples
from dsdbd.model.summary_fields import field_of_state

if TYPE_CHECKING:
    from collections.abc import Callable, Iterator, Mapping, Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.meta.state.meta_state import RetentionPolicy, ShardGroup
    from dsdbd.model.columns import Bools, Points
    from dsdbd.model.field_type import MixedTypes

_FIELD_BYTES = 32
"""The bytes that each field adds to a metadata command that registers fields, excluding the field's name."""
_TYPE_CACHE_TTL_S = 60.0
"""How long a shard group's field types are cached, in case this node misses a delete notification."""
_MAX_TYPE_CACHE_ENTRIES = 10_000
_TypesKey = tuple[tuple[int, ...], str]
"""The key of the field type cache: the shard IDs of a shard group, and a measurement name."""
_Conflicts = dict[SampledField, dict[tuple[int, int], FieldType]]
"""For each rejected type of a field, the time ranges of the shard groups that reject it, and the type that each has."""


class _ReadTypes(NamedTuple):
    """The field types that one write has read from the shards, together with the types that the write adds.

    The types of a trial are not cached, because its points may never be stored.
    """

    types: dict[_TypesKey, dict[str, FieldType]]
    mixed: MixedTypes | None
    is_trial: bool


class SentPoint(NamedTuple):
    """The properties of a point that determine whether it is dropped. ``types`` has the type of each field."""

    measurement: str
    series: bytes
    time_ns: int
    types: Mapping[str, FieldType]


class DropCause(enum.Enum):
    """The causes of dropped points that callers handle differently."""

    EXPIRED = enum.auto()
    DOWNSAMPLED = enum.auto()
    OTHER = enum.auto()


class DroppedPoints(msgspec.Struct, frozen=True):
    """The number of points that a write dropped, and the reason."""

    reason: str
    count: int
    limit: str = ""
    """The series limit or memory limit that caused the points to be dropped; empty for any other cause."""
    cause: DropCause = DropCause.OTHER
    stored: tuple[int, int] | None = None
    """In the last entry of a write with a ``KeepWhole`` function, the counts that this function has returned."""
    explain: Callable[[SentPoint], str] | None = None
    """Returns why a point of the write was dropped, or "" if it was not. Earlier entries of a write take precedence."""


class FieldTypes:
    """Resolves and registers the field types of the points that a coordinator writes."""

    def __init__(self, node: LocalNode, reader: SelectExecutor) -> None:
        self._node = node
        self._reader = reader
        self._type_cache: dict[_TypesKey, tuple[float, dict[str, FieldType]]] = {}
        """Cached field types with their expiry times. The cache is used to accept values, but never to reject them."""
        self._first_writes: dict[asyncio.Future[None], tuple[str, set[str]]] = {}
        """In-flight writes that register new fields, in order, each with its database and measurements."""

    def forget(self) -> None:
        """Clear the cached field types, because a delete may have removed the last value of a field."""
        self._type_cache = {}

    async def settle(
        self,
        database: str,
        policy: RetentionPolicy,
        points: Sequence[Points],
        finished: asyncio.Future[None],
        *,
        is_copy: bool,
        mixed: MixedTypes | None = None,
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        """Register the field types of a write, and return the points to store and those dropped for a type conflict.

        In the returned points, each field has the storage key for its type. A shard group must already exist for every
        timestamp. ``is_copy`` means that the rows come from a backup or from a shard that the metadata lost, so they
        are retained even if their type conflicts with the shard group. The caller must complete ``finished`` when the
        write has succeeded or failed. The types that ``mixed`` lists for a field do not conflict with each other.
        """
        if is_copy:
            return await self.register_copies(database, policy.name, points), []
        policy = await self._register(database, policy, points, _first_types, finished)
        if await run_or_offload(count_parts(points), have_first_types, points, policy):
            return points, []
        await self._wait_for_first_writes(database, points, finished)
        points, dropped = await self._without_conflicts(database, policy, points, _ReadTypes({}, mixed, is_trial=False))
        points = await run_or_offload(count_parts(points), _with_keys, points, policy)
        await self._register(database, policy, points, _every_key)
        return points, dropped

    async def check(
        self,
        database: str,
        policy: RetentionPolicy,
        points: Sequence[Points],
        finished: asyncio.Future[None],
        mixed: MixedTypes | None,
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        """Return the points that ``settle`` would retain and those that it would drop, without any side effects."""
        await self._wait_for_first_writes(database, points, finished)
        return await self._without_conflicts(database, policy, points, _ReadTypes({}, mixed, is_trial=True))

    async def register_copies(self, database: str, policy_name: str, points: Sequence[Points]) -> Sequence[Points]:
        """Register the fields of rows from another shard or measurement, and return them with their storage keys."""
        policy = lookups.policy(self._node.metadata.state, database, policy_name)
        if self._node.metadata.state.feature_level >= 1:
            policy = await self._register(database, policy, points, _first_types)
            points = await run_or_offload(count_parts(points), _copies_with_keys, points, policy)
        await self._register(database, policy, points, _every_key)
        return points

    async def _wait_for_first_writes(self, database: str, points: Sequence[Points], own: asyncio.Future[None]) -> None:
        """Wait for earlier writes that add fields to the same measurements, until the shards know those field types."""
        earlier = list(takewhile(lambda write: write[0] is not own, self._first_writes.items()))
        if earlier:
            sent = await run_or_offload(count_parts(points), _first_types, points)
            for finished, (name, measurements) in earlier:
                if name == database and not measurements.isdisjoint(sent):
                    await asyncio.wait([finished])

    async def _without_conflicts(
        self, database: str, policy: RetentionPolicy, points: Sequence[Points], read: _ReadTypes
    ) -> tuple[Sequence[Points], list[DroppedPoints]]:
        """Drop the points that have a value whose type conflicts with their shard group or with another point."""
        contested = await run_or_offload(count_parts(points), _contested, points, policy)
        if not contested:
            return points, []
        conflicts: _Conflicts = {}
        remaining: Sequence[Points]
        if type(points) is Samples:
            remaining = points.without(await self._mark_samples(database, policy, points, contested, read, conflicts))
        else:
            masks = [
                await self._mask_rows(database, policy, part, contested.get(part.measurement, set()), read, conflicts)
                for part in points
            ]
            remaining = filter_rows(points, masks)[0] if conflicts else points
        if not conflicts:
            return points, []
        (measurement, field, kind), held = next(iter(conflicts.items()))
        reason = type_conflict(measurement, field, kind, next(iter(held.values())))
        count = count_rows(points) - count_rows(remaining)
        return remaining, [DroppedPoints(reason, count, explain=partial(_conflict_of, conflicts))]

    async def _mark_samples(
        self,
        database: str,
        policy: RetentionPolicy,
        samples: Samples,
        contested: Mapping[str, set[str]],
        read: _ReadTypes,
        conflicts: _Conflicts,
    ) -> Bools:
        """Return the mask of the samples whose type conflicts with their shard group, and add to ``conflicts``."""
        groups = policy.shard_groups
        is_contested = [field_of(one.key) in contested.get(one.measurement, ()) for one in samples.fields]
        at = np.flatnonzero(np.array(is_contested, np.bool_)[samples.field_of])
        in_groups = samples.field_of[at] * np.int64(len(groups)) + group_positions(samples.time_ns[at], groups)
        numbers = np.unique(in_groups).tolist()
        sent: dict[int, list[SampledField]] = {}
        for number in numbers:
            place, position = divmod(number, len(groups))
            sent.setdefault(position, []).append(samples.fields[place])
        types = {
            position: await self._types_in(database, policy, groups[position], fields, read)
            for position, fields in sent.items()
        }
        refused = []
        for number in numbers:
            place, position = divmod(number, len(groups))
            if not _accept(samples.fields[place], groups[position], types[position], read.mixed, conflicts):
                refused.append(number)
        marked: Bools = np.zeros(len(samples.words), dtype=np.bool_)
        marked[at[np.isin(in_groups, refused)]] = True
        return marked

    async def _register(
        self,
        database: str,
        policy: RetentionPolicy,
        points: Sequence[Points],
        requested: Callable[[Sequence[Points]], dict[str, dict[str, FieldType]]],
        finished: asyncio.Future[None] | None = None,
    ) -> RetentionPolicy:
        """Register the points' new fields in the metadata, and return the updated retention policy.

        ``requested`` is a function that extracts the field types from the points.
        """
        commands = await run_or_offload(count_parts(points), lambda: _new_fields(policy, requested(points)))
        if commands and finished is not None:
            self._first_writes[finished] = database, {name for fields in commands for name in fields}
            finished.add_done_callback(self._first_writes.pop)
        for fields in commands:
            await self._node.metadata.propose(CreateFields(database, policy.name, fields))
        return lookups.policy(self._node.metadata.state, database, policy.name)

    async def _mask_rows(
        self,
        database: str,
        policy: RetentionPolicy,
        part: Points,
        contested: set[str],
        read: _ReadTypes,
        conflicts: _Conflicts,
    ) -> Bools:
        """Return the mask of the rows whose field types agree with their shard group, and add to ``conflicts``."""
        mask: Bools = np.ones(len(part), dtype=np.bool_)
        columns = [(field_of(key), column) for key, column in part.fields.items() if field_of(key) in contested]
        if not columns:
            return mask
        groups = policy.shard_groups
        positions = group_positions(part.time_ns, groups)
        for position in np.unique(positions).tolist():
            rows: Bools = positions == position
            sent: dict[SampledField, Bools] = {}
            for field, column in columns:
                with_value = rows if column.valid is None else rows & column.valid
                if with_value.any():
                    sent[SampledField(part.measurement, field, column.type)] = with_value
            types = await self._types_in(database, policy, groups[position], list(sent), read)
            for one, with_value in sent.items():
                if not _accept(one, groups[position], types, read.mixed, conflicts):
                    mask &= ~with_value
        return mask

    async def _types_in(
        self, database: str, policy: RetentionPolicy, group: ShardGroup, sent: Sequence[SampledField], read: _ReadTypes
    ) -> dict[str, dict[str, FieldType]]:
        """Return the type of each field in a shard group, by measurement. The caller adds any new fields.

        The types are read from the shards, unless the cached types match all fields in ``sent`` or this write already
        has them in ``read``.
        """
        state, names = self._node.metadata.state, {field.measurement for field in sent}
        if state.feature_level < 1:
            # Nodes running version 0.1.0 can read only one type per field.
            return {name: dict(policy.schema.get(name) or {}) for name in names}
        now_s, cache, shards = time.monotonic(), self._type_cache, tuple(shard.id for shard in group.shards)
        types: dict[str, dict[str, FieldType]] = {}
        for name in names:
            until_s, cached = cache.get((shards, name), (0.0, {}))
            types[name] = read.types.get((shards, name), cached if until_s > now_s else {})
        doubtful = {name for name, key, kind in sent if types[name].get(field_of(key)) is not kind}
        unknown = [name for name in doubtful if (shards, name) not in read.types]
        if not unknown:
            return types
        try:
            # One request covers all measurements, because each request goes to every shard of the group.
            owner = lookups.database(state, database)
            places = tuple(lookups.ShardPlace(owner, policy, group, shard) for shard in group.shards)
            found = await self._reader.shard_schemas(places, unknown, Cancellation(ReadOptions(skips_slow_repair=True)))
        except (Unavailable, NotFound):
            # The types cannot be read, so accept the write. If a field ends up with two types, both are stored and
            # returned.
            return types | {name: {} for name in unknown}
        if len(cache) + len(unknown) > _MAX_TYPE_CACHE_ENTRIES:
            cache.clear()
        for name in unknown:
            types[name] = read.types[shards, name] = dict(found[name].fields) if name in found else {}
            if not read.is_trial:
                cache[shards, name] = now_s + _TYPE_CACHE_TTL_S, types[name]
        return types


def _new_fields(
    policy: RetentionPolicy, requested: dict[str, dict[str, FieldType]]
) -> list[dict[str, dict[str, FieldType]]]:
    """Return the fields to register, in one group per command.

    Downsampling states are never registered. Their row count is, so that reads know where summaries were copied to.
    """
    unknown = {
        measurement: {key: kind for key, kind in fields.items() if field_of_state(key) is None}
        for measurement, fields in lookups.unknown_fields(policy, requested).items()
    }
    return list(split_fields(unknown))


def _first_types(points: Sequence[Points]) -> dict[str, dict[str, FieldType]]:
    """Return the first type that each field has in the points, by measurement and field name."""
    requested: dict[str, dict[str, FieldType]] = {}
    for measurement, key, kind in columns_of(points):
        requested.setdefault(measurement, {}).setdefault(field_of(key), kind)
    return requested


async def has_mixed_types(points: Sequence[Points]) -> bool:
    """Return whether some field has values of several types in these points."""
    return await run_or_offload(count_parts(points), _has_mixed_types, points)


def _has_mixed_types(points: Sequence[Points]) -> bool:
    first = _first_types(points)
    return any(first[measurement][field_of(key)] is not kind for measurement, key, kind in columns_of(points))


def _every_key(points: Sequence[Points]) -> dict[str, dict[str, FieldType]]:
    """Return the type of each field in the points, by measurement and storage key.

    A field that has values of several types has one storage key per type.
    """
    requested: dict[str, dict[str, FieldType]] = {}
    for measurement, key, kind in columns_of(points):
        requested.setdefault(measurement, {})[key] = kind
    return requested


def _with_key(field: SampledField, known: Mapping[str, FieldType]) -> SampledField:
    """Return the field under its storage key, which differs from its name unless it has its first registered type."""
    name = field_of(field.key)
    return field._replace(key=key_for(name, field.type, known.get(name, field.type)))


def _contested(points: Sequence[Points], policy: RetentionPolicy) -> dict[str, set[str]]:
    """Return the fields that may have several types, in these points or in earlier writes, by measurement.

    The fields need not be registered. The states of summaries never are, so they always qualify.
    """
    contested: dict[str, set[str]] = {}
    first = _first_types(points)
    known = {name: policy.schema.get(name) or {} for name in first}
    changed = {name: {field_of(key) for key in keys if field_of(key) != key} for name, keys in known.items()}
    for measurement, key, kind in columns_of(points):
        field = field_of(key)
        is_first = known[measurement].get(field, first[measurement][field]) is kind
        if not is_first or field in changed[measurement] or field_of_state(key) is not None:
            contested.setdefault(measurement, set()).add(field)
    return contested


def _accept(
    sent: SampledField,
    group: ShardGroup,
    types: Mapping[str, dict[str, FieldType]],
    mixed: MixedTypes | None,
    conflicts: _Conflicts,
) -> bool:
    """Add a field to the ``types`` of a shard group. If it has another type, record the conflict and return False."""
    field = field_of(sent.key)
    held = types[sent.measurement].setdefault(field, sent.type)
    if may_coexist(mixed, sent.measurement, field, sent.type, held):
        return True
    conflicts.setdefault(sent._replace(key=field), {})[group.start_ns, group.end_ns] = held
    return False


def _conflict_of(conflicts: _Conflicts, point: SentPoint) -> str:
    for field, kind in point.types.items():
        for (start_ns, end_ns), held in conflicts.get(SampledField(point.measurement, field, kind), {}).items():
            if start_ns <= point.time_ns < end_ns:
                return type_conflict(point.measurement, field, kind, held)
    return ""


def _with_keys(points: Sequence[Points], policy: RetentionPolicy) -> Sequence[Points]:
    """Return the points with each field renamed to its storage key.

    The key differs from the field name if the column's type is not the field's first registered type.
    """
    if type(points) is Samples:
        return points.with_fields([_with_key(one, policy.schema.get(one.measurement) or {}) for one in points.fields])
    tables = []
    for part in points:
        known, fields = policy.schema.get(part.measurement) or {}, {}
        for key, column in part.fields.items():
            field = field_of(key)
            fields[key_for(field, column.type, known.get(field, column.type))] = column
        tables.append(structs.replace(part, fields=fields))
    return tables


def _copies_with_keys(points: Sequence[Points], policy: RetentionPolicy) -> list[Points]:
    """Convert the field keys of copied rows for the target retention policy.

    A field's storage key depends on its first registered type, which may differ between the source and the target.
    """
    tables: list[Points] = []
    for part in points:
        known = policy.schema.get(part.measurement) or {}
        fields = (SampledField(part.measurement, key, column.type) for key, column in part.fields.items())
        tables += with_keys(part, [_with_key(field, known).key for field in fields])
    return tables


def split_fields(
    fields: Mapping[str, Mapping[str, FieldType]],
) -> Iterator[dict[str, dict[str, FieldType]]]:
    """Split new fields into groups that each fit in one metadata command, even if their names need escaping."""
    chunk: dict[str, dict[str, FieldType]] = {}
    size_bytes = 0
    for measurement, types in fields.items():
        for key, kind in types.items():
            cost_bytes = _FIELD_BYTES + len(key.encode()) + (0 if measurement in chunk else len(measurement.encode()))
            if chunk and size_bytes + cost_bytes > limits.MAX_COMMAND_BYTES // 2:
                yield chunk
                chunk, size_bytes = {}, 0
            chunk.setdefault(measurement, {})[key] = kind
            size_bytes += cost_bytes
    if chunk:
        yield chunk
