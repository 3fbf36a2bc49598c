"""EXPLAIN, which shows a SELECT's plan and the nodes to read, and EXPLAIN ANALYZE, which adds timings and sizes."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING

import msgspec
import pyarrow as pa

from dsdbd import query
from dsdbd.coordinator.reads import subqueries as nested_reads
from dsdbd.coordinator.reads.explained_shards import node_text, shard_lines
from dsdbd.coordinator.reads.owner_response import OwnerResponse
from dsdbd.coordinator.reads.pruning.subqueries import narrowed
from dsdbd.influxql import ast
from dsdbd.influxql.format.expressions import to_text
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query import NestedPlan, PartialResult, SelectPlan, SeriesBlock, SeriesRows
from dsdbd.text.counts import quantity

if TYPE_CHECKING:
    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.select_executor import SelectExecutor
    from dsdbd.meta.state.lookups import ShardPlace
    from dsdbd.query.schema import Schemas


class _RequestStats(msgspec.Struct):
    """Statistics for the read requests of one kind that were sent to one owner."""

    times: int = 0
    shards: set[int] = msgspec.field(default_factory=set)
    rows: int = 0
    size_bytes: int = 0
    waited_s: float = 0.0


class _RequestTimer:
    """Measures the read requests of one query, by owner and kind."""

    def __init__(self, node: LocalNode) -> None:
        self._clock = node.clock
        self.requests: dict[tuple[int, str], _RequestStats] = {}

    async def __call__(
        self, owner: int, kind: str, places: Sequence[ShardPlace], requests: Awaitable[OwnerResponse]
    ) -> OwnerResponse:
        start_s = self._clock.monotonic_s()
        result = await requests
        entry = self.requests.setdefault((owner, kind), _RequestStats())
        entry.times += 1
        entry.waited_s += self._clock.monotonic_s() - start_s
        entry.shards.update(place.shard.id for place in places)
        if isinstance(result, bytes):
            entry.size_bytes += len(result)
        elif isinstance(result, PartialResult):
            entry.rows += (0 if result.states is None else len(result.states)) + sum(
                len(table) for table in result.tables if table is not None
            )
        return result


async def explain(
    node: LocalNode,
    reads: SelectExecutor,
    statement: ast.Select,
    now_ns: int,
    cancelled: Cancellation,
    *,
    analyze: bool,
) -> SeriesRows:
    """Return the EXPLAIN output for a SELECT whose sources are fully qualified.

    No points are written, even if there is an INTO clause. Raises the same errors as ``SelectExecutor.select``.
    """
    clock, timer = node.clock, _RequestTimer(node)
    started_s = clock.monotonic_s()
    if analyze:
        cancelled.observer = timer
    lines = [to_text(statement)]
    if cancelled.options.prunes:
        statement = narrowed(statement, node.metadata.state)
    schemas = await reads.schemas(statement, now_ns, cancelled)
    schemas_s = clock.monotonic_s()
    plans, _, _ = await cancelled.guard(reads.work(query.plan_by_types, statement, schemas, now_ns))
    planned_s = clock.monotonic_s()
    plan_lines: list[str] = []
    for nested in plans:
        shards = {
            source: shard_lines(node, reads.cluster.owners(*source, read, cancelled))
            for source, read in _plans_by_source(nested).items()
        }
        plan_lines += query.explain_plan(nested, schemas, shards)
    if not analyze:
        lines += ["  " + line for line in plan_lines]
        return _text_rows("QUERY PLAN", lines)
    series, rows, parts = await _run(reads, plans, schemas, cancelled)
    ended_s = clock.monotonic_s()
    lines += [
        f"  total: {_milliseconds(ended_s - started_s)}",
        f"  schema lookup: {_milliseconds(schemas_s - started_s)}",
        f"  planning: {_milliseconds(planned_s - schemas_s)}",
        f"  execution: {_milliseconds(ended_s - planned_s)}",
        f"  result: {quantity(rows, 'row')} of {series} series in {quantity(parts, 'part')}",
    ]
    lines += [
        f"  {_request_text(node, owner, kind, requests)}" for (owner, kind), requests in sorted(timer.requests.items())
    ]
    lines.append("  plan")
    lines += ["    " + line for line in plan_lines]
    return _text_rows("EXPLAIN ANALYZE", lines)


async def _run(
    reads: SelectExecutor, plans: Sequence[NestedPlan], schemas: Schemas, cancelled: Cancellation
) -> tuple[int, int, int]:
    """Execute the plans for EXPLAIN ANALYZE, and return the number of series, rows and result chunks.

    The result itself is discarded.
    """
    series = rows = parts = 0
    for nested in plans:
        async with contextlib.aclosing(nested_reads.parts(reads, nested, schemas, cancelled)) as found:
            async for part in found:
                parts += 1
                rows += len(part)
                series += sum(len(one.starts) for one in part.series if isinstance(one, SeriesBlock)) - part.continues
    return series, rows, parts


def _plans_by_source(nested: NestedPlan) -> dict[tuple[str, str], list[SelectPlan]]:
    """Return the plans of a statement and its subqueries that read each retention policy."""
    found = {(one.database, one.policy): nested.plan.by_time() for one in nested.stored().sources}
    for inner in nested.inner:
        for source, plans in _plans_by_source(inner).items():
            found.setdefault(source, []).extend(plans)
    return found


def _request_text(node: LocalNode, owner: int, kind: str, requests: _RequestStats) -> str:
    came = f"{requests.size_bytes} bytes received" if requests.size_bytes else quantity(requests.rows, "partial row")
    return (
        f"{node_text(node, owner)}: {quantity(requests.times, f'{kind} request')} "
        f"for {quantity(len(requests.shards), 'shard')}, {_milliseconds(requests.waited_s)} in total, {came}"
    )


def _milliseconds(seconds: float) -> str:
    return f"{seconds * 1e3:.3f}ms"


def _text_rows(title: str, lines: list[str]) -> SeriesRows:
    return SeriesRows("", None, (title,), (Column(FieldType.STRING, pa.array(lines, pa.string())),), time_column=None)
