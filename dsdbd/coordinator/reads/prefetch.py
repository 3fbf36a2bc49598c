"""Reads the schema and the result of a SELECT in a single request to each owner.

A plan depends on the schemas, which only the owners know. The coordinator therefore plans with the schemas that the
previous query of these measurements returned, and each owner responds with its schemas and its partial result. The
result is used only if the actual schemas produce the same plan, so an outdated guess only costs another request.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import msgspec

from dsdbd import query
from dsdbd.cluster.rpc.message_codec import decode_response, encode
from dsdbd.cluster.rpc.outcomes import NoResult, read_result
from dsdbd.coordinator.reads.queried_shards import SchemaAndResult, SchemaAndSelect
from dsdbd.limits import MAX_STATEMENT_CACHE_BYTES
from dsdbd.meta.state import lookups
from dsdbd.model.sized_cache import SizedCache
from dsdbd.query.paging.pager import is_unpaged
from dsdbd.query.schema import with_fields
from dsdbd.system.memory.large_buffers import copied

if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from dsdbd.coordinator.reads.owner_response import OwnerResponse
    from dsdbd.coordinator.reads.scatter_gather import ReadRequest
    from dsdbd.meta.state import MetaState
    from dsdbd.query import MeasurementSchema, SelectPlan
    from dsdbd.query.schema import Schemas

_ENTRY_BYTES, _NAME_BYTES, _EXTENT_BYTES = 1_000, 150, 150
_UNKNOWN = query.MeasurementSchema({}, frozenset())


class Prefetched(NamedTuple):
    """The partial results that shard owners returned for a query that was planned with cached schemas.

    ``typed`` holds that speculative plan, and ``guessed`` holds the cached schemas. ``points_before`` is the number of
    points that the query had read before these results.
    """

    guessed: Schemas
    typed: query.TypedPlans
    answers: list[OwnerResponse]
    points_before: int


class RecentSchemas:
    """A cache of the measurement schemas that recent queries received, used to plan queries speculatively."""

    def __init__(self) -> None:
        self._cache = SizedCache(MAX_STATEMENT_CACHE_BYTES, min_entries=16)

    def get(self, request: ReadRequest) -> Mapping[str, MeasurementSchema] | None:
        """Return the cached schemas for the measurements in a schema request, or None."""
        key = request.database, request.policy, *request.names
        found: Mapping[str, MeasurementSchema] | None = self._cache.get(key)
        return found

    def put(self, request: ReadRequest, schemas: Mapping[str, MeasurementSchema]) -> None:
        """Cache the measurement schemas that were returned for a schema request."""
        key = request.database, request.policy, *request.names
        if self._cache.get(key) == schemas:
            return
        names = [*key, *(name for one in schemas.values() for name in (*one.fields, *one.tags))]
        extents = sum(len(one.extents) for one in schemas.values())
        size_bytes = _ENTRY_BYTES + _NAME_BYTES * len(names) + sum(map(len, names)) + _EXTENT_BYTES * extents
        self._cache.put(key, schemas, size_bytes)


def with_registered_fields(
    recent: Mapping[str, MeasurementSchema], request: ReadRequest, state: MetaState
) -> dict[str, MeasurementSchema]:
    """Return the guess for a pruned lookup, whose shards may have other fields than those of the previous query."""
    registered = lookups.policy(state, request.database, request.policy).schema
    return {
        name: with_fields(recent.get(name, _UNKNOWN), fields)
        for name in request.names
        if (fields := registered.get(name))
    }


def with_guessed_tags(
    found: Mapping[str, MeasurementSchema], guessed: Mapping[str, MeasurementSchema]
) -> dict[str, MeasurementSchema]:
    """Add the guessed tag keys to schemas, so that a guess with extra keys suits a caller that ignores empty tags."""
    return {
        name: msgspec.structs.replace(one, tags=one.tags | guessed.get(name, _UNKNOWN).tags)
        for name, one in found.items()
    }


def have_same_columns(first: Schemas, second: Schemas) -> bool:
    """Return whether two sets of schemas for the same sources have the same columns.

    The row counts and time ranges of the stored data are ignored, because they do not affect the query plan.
    """
    for source, schemas in first.items():
        others = second[source]
        if schemas.keys() != others.keys():
            return False
        for name, one in schemas.items():
            other = others[name]
            if one.fields != other.fields or one.tags != other.tags or one.mixed_fields != other.mixed_fields:
                return False
    return True


def whole_fetch(plan: SelectPlan, schemas: Schemas) -> query.Fetch | None:
    """Return the step that fetches a plan's complete result, or None if the result is likely to need paging."""
    step = query.Fetch(plan) if is_unpaged(plan) else next(query.paginate(plan, schemas), None)
    return step if isinstance(step, query.Fetch) and step.plan is plan and plan.sources and not step.groups else None


def combined_request(request: ReadRequest, times: tuple[int, int], step: query.Fetch) -> ReadRequest:
    """Return one request that asks a shard owner for both the schemas and the result of a query plan.

    ``times`` is the inclusive time range that the schemas must cover.
    """
    argument = encode(SchemaAndSelect(query.encode_plan(step.plan.for_owners()), *times))
    return msgspec.structs.replace(request, kind="query", argument=argument, most_rows=step.most_rows)


def split_responses(
    responses: Sequence[OwnerResponse],
) -> tuple[dict[str, MeasurementSchema], list[OwnerResponse]] | None:
    """Split the owners' responses to a combined request into the merged schemas and the partial results.

    Returns None if an owner does not support requests that combine a schema lookup with a SELECT.
    """
    schemas, partials = [], list["OwnerResponse"]()
    for response in responses:
        if isinstance(response, query.SchemaAndPartial):
            schemas.append(response.schema)
            partials.append(NoResult.DECLINED if response.partial is None else response.partial)
        elif isinstance(response, bytes):
            decoded = decode_response(response, SchemaAndResult, "a shard owner")
            schemas.append(query.decode_schema(decoded.schema))
            partials.append(read_result(copied(decoded.partial)))
        else:
            return None
    return query.merge_schemas(schemas), partials
