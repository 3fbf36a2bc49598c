"""Runs statements with subqueries over in-memory shards as a cluster does; partial results are encoded and decoded."""

from __future__ import annotations

from collections.abc import Sequence

from dsdbd.query import (
    NestedPlan,
    PartialCollector,
    PartialResult,
    SelectPlan,
    SeriesBlock,
    ShardReader,
    decode_partial,
    decode_plan,
    encode_partial,
    encode_plan,
    finish,
    row_ranges,
    run_partial,
    subquery_shards,
    subquery_source,
)

PIECE_ROWS = 3
"""The chunk size for subquery results, small enough that every query reads several chunks."""


def blocks_of(nested: NestedPlan, nodes: Sequence[Sequence[ShardReader]]) -> list[SeriesBlock]:
    plan = decode_plan(encode_plan(nested.plan))
    collected = PartialCollector(plan)
    for partial in partials(plan, nodes):
        collected.add(partial.states, partial.tables)
    for number, inner in enumerate(nested.inner):
        blocks = blocks_of(inner, nodes)
        for part, times in zip(plan.by_time(), row_ranges(plan, inner.plan), strict=True):
            for shard in subquery_shards(blocks, inner, number, PIECE_ROWS, times):
                partial = run_partial(part, subquery_source(number), [shard], lambda: False)
                collected.add(partial.states, partial.tables)
    return list(finish(plan, collected.result()))


def partials(plan: SelectPlan, nodes: Sequence[Sequence[ShardReader]]) -> list[PartialResult]:
    """Return the partial results of all nodes, querying one time range at a time."""
    return [
        decode_partial(plan, encode_partial(run_partial(asked, ("d", "autogen"), shards, lambda: False)))
        for asked in (decode_plan(encode_plan(part.for_owners())) for part in plan.by_time())
        for shards in nodes
    ]
