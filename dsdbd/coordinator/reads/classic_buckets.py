"""Tells the owners of native histograms which of their buckets are also stored as classic series in other shards.

This is necessary only for series that are placed by their whole key, because a partition tag keeps buckets together.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, TypeVar

from msgspec.structs import replace

from dsdbd import query
from dsdbd.cluster.rpc.message_codec import decode_request, decode_response, encode
from dsdbd.coordinator.reads.queried_shards import SchemaAndSelect, shards_between
from dsdbd.coordinator.reads.read_kinds import read_kind
from dsdbd.coordinator.reads.scatter_gather import ReadRequest, ShardsRequest
from dsdbd.meta.state import lookups
from dsdbd.model.metric_storage import BOUND_TAG, NATIVE, NATIVE_LEVEL, VALUE
from dsdbd.model.predicate import EVERY_SERIES, AnyOf, TagEquals, TagPredicate, required_values
from dsdbd.query.histograms.predicates import allows_finite_bounds
from dsdbd.query.histograms.view import named_fields
from dsdbd.query.logical_plan import MeasurementPlan, SelectPlan, SourcePlan, predicate_from_wire, predicate_to_wire

if TYPE_CHECKING:
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.scatter_gather import ScatterGather
    from dsdbd.meta.state import MetaState, Partition

_Item = TypeVar("_Item")


def native_measurements(state: MetaState, request: ReadRequest, plan: SelectPlan) -> list[MeasurementPlan]:
    """Return the measurements for which a read may derive buckets from native histograms."""
    policy = lookups.find_policy(state, request.database, request.policy)
    if policy is None or state.feature_level < NATIVE_LEVEL or not read_kind(request.kind).derives_buckets:
        return []
    found = [
        one
        for source in plan.sources
        if source.database == request.database and source.policy == request.policy
        for one in source.measurements
        if NATIVE in (fields := policy.schema.get(one.name) or ())
        and VALUE in fields
        and allows_finite_bounds(predicate_from_wire(one.predicate))
    ]
    return found if found and NATIVE not in named_fields(plan) else []


async def with_classic_points(
    read: ShardsRequest, native: list[MeasurementPlan], state: MetaState, owners: ScatterGather, cancelled: Cancellation
) -> ShardsRequest:
    """Return the read with ``classic_points`` in its plan. ``native`` is the result of ``native_measurements``."""
    request, plan = read.request, read.plan
    assert plan is not None
    wanted = predicate_from_wire(["or", *(one.predicate for one in native)])
    partitions = {place.group.partition for place in read.places if len(place.group.shards) > 1}
    scattered = {one: found for one in partitions if (found := _scattered_series(one, wanted)) is not None}
    groups = {one.group.id for one in read.places if len(one.group.shards) > 1 and one.group.partition in scattered}
    series = predicate_to_wire(AnyOf(tuple(scattered.values())))
    parts = [MeasurementPlan(one.name, ["and", one.predicate, series]) for one in native]
    source = request.database, request.policy

    async def ask(kind: str, low: int, high: int, result: type[list[_Item]]) -> list[_Item]:
        if not (places := tuple(one for one in shards_between(state, *source, low, high) if one.group.id in groups)):
            return []
        question = SelectPlan(low, high, [SourcePlan(*source, parts)], [], [], [])
        asked = ShardsRequest(ReadRequest(kind, *source, []), places, question, low, high)
        answers = [one for one in await owners.gather(asked, cancelled) if isinstance(one, bytes)]
        return [item for one in answers for item in decode_response(one, result, "a shard owner")]

    if not (times := await ask("native times", *query.read_range(plan), list[int])):
        return read
    points = await ask("classic points", min(times), max(times), list[tuple[bytes, list[bytes]]])
    plan = replace(plan, classic_points=points)
    if request.kind == "query":
        argument = replace(decode_request(request.argument, SchemaAndSelect), plan=query.encode_plan(plan.for_owners()))
        request = replace(request, argument=encode(argument))
    return replace(read, request=request, plan=plan)


def _scattered_series(partition: Partition | None, wanted: TagPredicate) -> TagPredicate | None:
    """Return the series whose buckets can be in different shards, or None if no such series is wanted."""
    if partition is None or partition.tag == BOUND_TAG:
        return EVERY_SERIES
    spread, values = ("", *partition.spread), required_values(wanted, partition.tag)
    if values is not None and values.isdisjoint(spread):
        return None
    return AnyOf(tuple([TagEquals(partition.tag, value) for value in spread]))
