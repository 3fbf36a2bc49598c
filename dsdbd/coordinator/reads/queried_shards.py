"""Determines from the metadata which shards a statement reads. This module performs no I/O."""

from __future__ import annotations

from operator import attrgetter
from typing import TYPE_CHECKING

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.read_kinds import read_kind
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.meta.state import lookups
from dsdbd.meta.state.downsampling import replaced_shards
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from collections.abc import Iterable, Mapping, Sequence

    from dsdbd.influxql import ast
    from dsdbd.influxql.where import TimePart
    from dsdbd.meta.state import MetaState, RetentionPolicy, ShardGroup
    from dsdbd.meta.state.lookups import ShardPlace

Source = tuple[str, str]
"""A database name and a retention policy name."""
WITH_MIXED_FIELDS = b"mixed_fields"
"""A flag in a schema request: the coordinator can handle fields that are stored with several types.

Such fields are reported in ``MeasurementSchema.mixed_fields``.
"""
_start, _partition = attrgetter("group.start_ns"), attrgetter("partition")


class SchemaAndSelect(msgspec.Struct, array_like=True):
    """The argument of a ``query`` request, which asks a shard owner for schemas and a SELECT result together.

    It holds the encoded plan and the inclusive time range that the schemas must cover.
    """

    plan: bytes
    min_ns: int
    max_ns: int


class SchemaAndResult(msgspec.Struct, array_like=True):
    """A shard owner's response to a ``query`` request: the encoded schemas and the partial SELECT result.

    ``partial`` is empty if the partial result exceeds the row limit.
    """

    schema: bytes
    partial: memoryview


def shards_between(
    state: MetaState, database: str, policy_name: str, min_ns: int, max_ns: int
) -> tuple[ShardPlace, ...]:
    """Return the shards of a retention policy that overlap an inclusive time range. Raises NotFound."""
    owner, policy = lookups.database(state, database), lookups.policy(state, database, policy_name)
    return lookups.shards_overlapping(owner, policy, min_ns, max_ns)


def are_partitioned(groups: Iterable[ShardGroup]) -> bool:
    """Return True if any of the shard groups has a partition tag."""
    return any(map(_partition, groups))


def is_covered(policy: RetentionPolicy, min_ns: int, max_ns: int) -> bool:
    """Return whether the known shard groups leave no room for another group in an inclusive time range."""
    if policy.pending_end is not None and max_ns >= policy.pending_end.from_ns:
        return False
    for group in lookups.groups_overlapping(policy, min_ns, max_ns):
        if group.start_ns > min_ns:
            return False
        min_ns = group.end_ns
    return min_ns > max_ns


def requested_shards(state: MetaState, by_id: Mapping[int, ShardPlace], request: ReadRequest) -> tuple[ShardPlace, ...]:
    """Return the shards listed in a remote coordinator's request, omitting those that ``by_id`` lacks.

    A delete by value also reads the schema and the rows of dropped shards that UNDROP can restore. A coordinator with
    older metadata may read shards that downsampling has just replaced.
    """
    wanted = set(request.shards)
    owner = state.databases.get(request.database)
    policy = None if owner is None else lookups.resolve_policy(owner, request.policy or None)
    found = (lookups.in_same_layout(state, by_id[one]) for one in dict.fromkeys(request.shards) if one in by_id)
    places = sorted([place for place in found if place.policy is policy], key=_start)
    if len(places) == len(wanted):
        return tuple(places)
    is_delete = not places and read_kind(request.kind).reads_dropped
    others = lookups.dropped_shards(state) if is_delete else replaced_shards(state)
    return (*places, *(place for place in others if place.shard.id in wanted))


def schema_requests(state: MetaState, statement: ast.Select) -> dict[Source, ReadRequest]:
    """Return a schema request for each retention policy that a statement reads. Raises NotFound."""
    wanted: dict[Source, ReadRequest] = {}
    for database, policy, name in query.sources_of(statement):
        assert database is not None
        assert policy is not None
        lookups.policy(state, database, policy)
        key = (database, policy)  # the names used in the statement and plan, which may be aliases
        request = wanted.setdefault(key, ReadRequest("schema", *key, [], WITH_MIXED_FIELDS))
        if isinstance(name, str):
            request.names.append(name)
        else:
            request.patterns.append(name.pattern)
    return wanted


def time_range(parts: Sequence[TimePart]) -> tuple[int, int]:
    """Return the earliest and latest timestamps covered by a statement's time ranges."""
    low, high = parts[0].times.min_ns, parts[-1].times.max_ns
    return MIN_TIME_NS if low is None else low, MAX_TIME_NS if high is None else high
