"""Executes slices of a PromQL query in batches of series, whose size adapts to the samples that are found."""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING, Protocol, TypeVar

from dsdbd.model.metric_storage import NAME_LABEL
from dsdbd.promql.batching.evaluation import BatchedEvaluation, NeedsSurvey
from dsdbd.promql.batching.partition import Batch
from dsdbd.promql.batching.plan import parts
from dsdbd.promql.errors import TooLarge
from dsdbd.promql.labels import BOUND_LABEL

if TYPE_CHECKING:
    from collections.abc import Callable, Sequence

    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.promql.batching.plan import Part
    from dsdbd.promql.evaluation.budget import Limits
    from dsdbd.promql.evaluation.steps import Query, Steps
    from dsdbd.promql.execution import Result, Usage
    from dsdbd.promql.labels import Labels, Matcher
    from dsdbd.promql.reading.runs import FoundSamples
    from dsdbd.promql.reading.selection import Selection

_Value = TypeVar("_Value")
_FILL = 0.7
"""The fraction of its limit that a batch should reach. A batch that exceeds the limit has been read in vain."""
_SHRINK, _MAX_GROWTH = 8, 8


class SeriesReader(Protocol):
    """Reads the series of selections that also satisfy the matchers of a batch."""

    async def samples(
        self, selections: Sequence[Selection], limits: Limits, batch: tuple[Matcher, ...]
    ) -> dict[Selection, FoundSamples]:
        """Return the samples. Raises TooLarge."""

    async def examples(self, selection: Selection, batch: tuple[Matcher, ...]) -> list[Labels]:
        """Return the labels of some of the series."""


class BatchedExecution:
    """Executes the slices of one query. A batch stays within ``usual``, or within ``most`` if it cannot be divided."""

    def __init__(
        self, reader: SeriesReader, threads: QueryThreads, usual: Limits, most: Limits, cancelled: Cancellation
    ) -> None:
        self._reader, self._threads, self._cancelled = reader, threads, cancelled
        self._usual, self._most = usual, most
        self._shares: dict[int, float] = {}
        """The fraction of the series that fits in a batch, by the ID of a part's node, as of the previous slice."""
        self._roots: dict[int, Batch] = {}
        """The examples for all series of each part. Later slices use them until a batch is too large."""

    async def run(self, query: Query, steps: Steps, usage: Usage) -> Result:
        """Evaluate some steps. Raises TooLarge if a single series or an intermediate result does not fit."""
        evaluation = BatchedEvaluation(query, steps, self._most, self._cancelled, usage)
        planned = await self._step(lambda: list(parts(query, query.expression, steps)))
        if len(planned) == query.steps().size == 1:  # All series of this part have already proved too many.
            self._shares[id(planned[0].node)] = 1 / _SHRINK
        for part in planned:
            points = self._cancelled.points.used
            if not await self._evaluate(evaluation, part):
                for other in planned:
                    self._cancelled.points.used = 0
                    await self._each_batch(other, evaluation.survey, None)
                self._cancelled.points.used = points
                await self._evaluate(evaluation, part)
        return await self._step(evaluation.result)

    async def _evaluate(self, evaluation: BatchedEvaluation, part: Part) -> bool:
        """Compute the value of a part. Return False if the bounds of the histograms must be surveyed first."""
        merger = await self._step(partial(evaluation.begin, part))
        try:
            await self._each_batch(part, partial(evaluation.compute, part), partial(evaluation.merge, merger))
        except NeedsSurvey:
            return False
        await self._step(partial(evaluation.end, part, merger))
        return True

    async def _each_batch(
        self,
        part: Part,
        compute: Callable[[dict[Selection, FoundSamples], Limits], tuple[_Value, int]],
        merge: Callable[[_Value], None] | None,
    ) -> None:
        """Compute and merge a value for each batch. ``compute`` also returns the batch's size, or raises TooLarge."""
        key, total = id(part.node), 0
        pending, share = [self._roots.get(key, Batch({}))], self._shares.get(key, 1.0)
        is_reused = key in self._roots
        while pending:
            await self._threads.wait_for_turn(self._cancelled)
            batch, points = pending.pop(), self._cancelled.points.used
            if batch.share > share and batch.examples is None:
                batch = await self._with_examples(part, batch, divides_histograms=False)
                if not batch.conditions and batch.is_divisible():
                    self._roots[key] = batch
            if (is_divisible := batch.is_divisible()) and batch.share > share:
                pending += reversed(await self._step(partial(batch.split, share)))
                continue
            limits = self._usual if is_divisible else self._most
            try:
                reading = self._reader.samples(part.selections, limits, batch.matchers)
                value, size = await self._step(partial(compute, await reading, limits))
            except TooLarge as error:
                error.__traceback__ = None  # Its frames hold the samples.
                self._cancelled.points.used, share = points, batch.share / _SHRINK
                if not is_divisible:
                    batch = await self._with_examples(part, batch, divides_histograms=True)
                elif is_reused:
                    batch, is_reused = batch._replace(examples=None), False
                    del self._roots[key]
                if not batch.is_divisible():
                    raise
                pending.append(batch)
                continue
            if merge is not None:
                await self._step(partial(merge, value))
            del value
            total += size
            share = min(batch.share * self._fitting(size), max(share, batch.share * _MAX_GROWTH))
        self._shares[key] = 1.0 if total <= self._usual.samples else self._fitting(total)

    def _fitting(self, size: int) -> float:
        return _FILL * self._usual.samples / max(size, 1)

    async def _with_examples(self, part: Part, batch: Batch, *, divides_histograms: bool) -> Batch:
        """Draw examples for a batch. The buckets of a histogram are divided only if nothing else can be."""
        points, series = self._cancelled.points.used, []
        for selection in part.selections:
            series += await self._reader.examples(selection, batch.matchers)
            self._cancelled.points.used = points
        ignored = [] if part.keeps_names else [NAME_LABEL]
        batch = await self._step(partial(batch.with_examples, series, [*ignored, BOUND_LABEL]))
        if divides_histograms and not batch.is_divisible():
            return await self._step(partial(batch.with_examples, series, ignored))
        return batch

    async def _step(self, call: Callable[[], _Value]) -> _Value:
        return await self._threads.step(call, self._cancelled, may_be_small=False)
