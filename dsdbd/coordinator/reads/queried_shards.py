"""Which shards a statement reads, by the metadata. Pure."""

from __future__ import annotations

from typing import TYPE_CHECKING
from zoneinfo import ZoneInfo

import msgspec

from dsdbd import query
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.errors import NotFound
from dsdbd.influxql.where import split_condition
from dsdbd.meta.state import lookups
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS

if TYPE_CHECKING:
    from dsdbd.influxql import ast
    from dsdbd.meta.state import MetaState
    from dsdbd.meta.state.lookups import ShardPlace

Source = tuple[str, str]
"""Database and retention policy."""
WITH_MIXED_FIELDS = b"mixed_fields"
"""Argument of a schema request from a coordinator that can decode ``MeasurementSchema.mixed_fields``."""


class SchemaAndSelect(msgspec.Struct, array_like=True):
    """The argument of a ``query`` request: an encoded plan, and the inclusive time range of the schemas."""

    plan: bytes
    min_ns: int
    max_ns: int


class SchemaAndResult(msgspec.Struct, array_like=True):
    """The response to a ``query`` request. ``partial`` is empty if it has too many rows."""

    schema: bytes
    partial: bytes


def shards_between(
    state: MetaState, database: str, policy_name: str, min_ns: int, max_ns: int
) -> tuple[ShardPlace, ...]:
    """The shards of a policy with times of an inclusive range. Raises NotFound."""
    owner, policy = lookups.database(state, database), lookups.policy(state, database, policy_name)
    return lookups.shards_overlapping(owner, policy, min_ns, max_ns)


def requested_shards(state: MetaState, request: ReadRequest) -> tuple[ShardPlace, ...]:
    """Return the shards that another coordinator names, as far as they are known.

    A delete by value also reads the schema and the rows of dropped shards that UNDROP can restore.
    """
    wanted = set(request.shards)
    try:
        owner, policy = (
            lookups.database(state, request.database),
            lookups.policy(state, request.database, request.policy),
        )
        shards = ((group, shard) for group in policy.shard_groups for shard in group.shards if shard.id in wanted)
        places = tuple([lookups.ShardPlace(owner, policy, group, shard) for group, shard in shards])
    except NotFound:
        places = ()
    if places or request.kind not in ("schema", "rows"):
        return places
    return tuple(place for place in lookups.dropped_shards(state) if place.shard.id in wanted)


def schema_requests(state: MetaState, statement: ast.Select) -> dict[Source, ReadRequest]:
    """Return a schema request for each retention policy that a statement reads. Raises NotFound."""
    wanted: dict[Source, ReadRequest] = {}
    for database, policy, name in query.sources_of(statement):
        assert database is not None
        assert policy is not None
        lookups.policy(state, database, policy)
        key = (database, policy)  # as the statement and so its plan have it: a policy may have another name
        request = wanted.setdefault(key, ReadRequest("schema", *key, [], WITH_MIXED_FIELDS))
        if isinstance(name, str):
            request.names.append(name)
        else:
            request.patterns.append(name.pattern)
    return wanted


def time_range(statement: ast.Select, now_ns: int) -> tuple[int, int]:
    """The first and the last time that a statement reads."""
    zone = ZoneInfo(statement.timezone) if statement.timezone else None
    _, span = split_condition(statement.condition, now_ns, zone)
    low = MIN_TIME_NS if span.min_ns is None else span.min_ns
    return low, MAX_TIME_NS if span.max_ns is None else span.max_ns
