"""Executes a SELECT with subqueries: inner statements run on the shard owners and feed the outer statement.

Subquery rows arrive in parts, and each part is folded into the outer statement's partial result, so an aggregate over
many rows holds only a few of them in memory.
"""

from __future__ import annotations

import contextlib
from typing import TYPE_CHECKING, Any, Protocol

from dsdbd import query
from dsdbd.limits import SLICE_ROWS
from dsdbd.query import NestedPlan, PartialCollector, ResultPart, SeriesBlock
from dsdbd.query.summaries.reading_plans import reading_subquery

if TYPE_CHECKING:
    from asyncio import Future
    from collections.abc import AsyncGenerator, Callable, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.query.schema import Schemas


class PlanRunner(Protocol):
    """The operations of a SELECT executor that are needed to evaluate subqueries."""

    @property
    def work(self) -> Callable[..., Future[Any]]:
        """A callable that runs a function with the given arguments in a query thread."""

    async def run(self, steps: query.Steps, cancelled: Cancellation) -> AsyncGenerator[ResultPart, None]:
        """Execute the steps of a paginated query plan, and return a generator that yields the result in chunks."""

    async def fetch(self, step: query.Fetch, cancelled: Cancellation) -> query.PartialResult | None:
        """Run one page of a query on all its shards, and return the merged partial result.

        Returns None if a node exceeded the page's row limit.
        """


async def parts(
    reads: PlanRunner, nested: NestedPlan, schemas: Schemas, cancelled: Cancellation
) -> AsyncGenerator[ResultPart, None]:
    """Yield the result of a plan in parts. Raises RequestError if it needs too many rows in memory."""
    if not nested.inner:
        async with contextlib.aclosing(await reads.run(query.paginate(nested.plan, schemas), cancelled)) as found:
            async for part in found:
                yield part
        return
    collected = PartialCollector(nested.plan)
    stored = nested.stored()
    for plan in stored.by_time() if stored.sources else ():
        partial = await reads.fetch(query.Fetch(plan), cancelled)
        assert partial is not None
        collected.add(partial.states, partial.tables)
    for number, inner in enumerate(nested.inner):
        if not nested.reads(number):
            continue
        async with contextlib.aclosing(parts(reads, inner, schemas, cancelled)) as found:
            async for part in found:
                blocks = [rows for rows in part.series if isinstance(rows, SeriesBlock)]
                await cancelled.guard(reads.work(fold, collected, number, inner, blocks, cancelled))
    yield ResultPart(await cancelled.guard(reads.work(_finished, collected, cancelled)))


def fold(
    collected: PartialCollector, number: int, inner: NestedPlan, blocks: Sequence[SeriesBlock], cancelled: Cancellation
) -> None:
    """Fold subquery rows into the outer statement's partial result. Blocks, so call it from a worker thread."""
    plans = reading_subquery(collected.plan, inner).by_time()
    for plan, times in zip(plans, query.row_ranges(collected.plan, inner.plan), strict=True):
        for shard in query.subquery_shards(blocks, inner, number, SLICE_ROWS, times):
            partial = query.run_partial(plan, query.subquery_source(number), [shard], cancelled)
            collected.add(partial.states, partial.tables)


def _finished(collected: PartialCollector, cancelled: Cancellation) -> list[SeriesBlock]:
    return list(query.finish(collected.plan, collected.result(), cancelled))
