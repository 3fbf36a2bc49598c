"""Executes PromQL queries: reads the samples of each selector from one owner of each shard, and evaluates them.

A query that has too many samples is executed in slices of consecutive steps, which are independent of each other, and
in batches of series. Its memory usage therefore grows neither with the time range nor with the number of series.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.owner_response import lacks_result
from dsdbd.coordinator.reads.promql_batches import BatchedExecution
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.read_options import SummaryUse
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.coordinator.reads.summary_review import (
    DEMANDS_LEVEL,
    EXACT_ADVICE,
    STORED_LEVEL,
    STORED_NEEDS_UPGRADE,
    known_demands,
)
from dsdbd.errors import DSDBError, NeedsRawPoints, ShardUnavailable
from dsdbd.limits import MAX_INTERNAL_BODY_BYTES, SMALL_QUERY_VALUES
from dsdbd.promql.batching.slices import Slicer
from dsdbd.promql.errors import SampleLimitExceeded, TooLarge
from dsdbd.promql.evaluation.budget import Limits
from dsdbd.promql.execution import SlicedResult, Usage, evaluate
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import BOUND_LABEL, without_label
from dsdbd.promql.reading.condensing import as_stretches
from dsdbd.promql.reading.examples import EXAMPLES, MAX_EXAMPLES
from dsdbd.promql.reading.listing import ListRequest, merge_lists
from dsdbd.promql.reading.metric_names import candidate_measurements
from dsdbd.promql.reading.replicas import deduplicated, deduplicated_list, with_context
from dsdbd.promql.reading.runs import SAMPLE_BYTES, SERIES_COST, FoundSamples
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.promql.reading.sparse_buckets import needs_all_bounds
from dsdbd.promql.reading.stretches import STRETCHES_LEVEL
from dsdbd.promql.reading.unpacking import unpacked
from dsdbd.promql.summary_demands import SelectorDemands, function_demands, selector_demands
from dsdbd.promql.syntax.tree import RangeSelector

if TYPE_CHECKING:
    from collections.abc import Sequence

    from dsdbd.cluster.local_node import LocalNode
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.promql.evaluation.steps import Query, Steps
    from dsdbd.promql.execution import Result
    from dsdbd.promql.labels import Labels, Matcher
    from dsdbd.promql.reading.selection import Selection

_MAX_RESPONSE_SAMPLES = MAX_INTERNAL_BODY_BYTES // SAMPLE_BYTES * 3 // 4
"""The maximum number of samples in the response of one owner. More samples are requested in several time ranges."""
_SELECTIONS_PER_TURN = 4
_SLICES_PER_BATCH = 3
"""The size of a batch relative to that of a slice. Batches are larger, because each searches all series again."""


class PromqlExecutor:
    """Executes PromQL for one node.

    Its methods raise RequestError, NotFound, Unavailable and QueryCancelled.
    """

    def __init__(self, cluster: ClusterReader, threads: QueryThreads, node: LocalNode) -> None:
        self._metadata = node.metadata
        self._cluster = cluster
        self._threads = threads
        self._most = Limits.of_node(threads.max_result_bytes, str(threads.budget))
        samples = threads.slice_bytes // SAMPLE_BYTES
        self._batch = self._most.at_most(samples * _SLICES_PER_BATCH, samples * _SLICES_PER_BATCH)
        self._slice = self._batch.at_most(samples, self._batch.cells)

    async def run(self, query: Query, source: Source, cancelled: Cancellation) -> Result:
        """Return the result of a query."""
        reader, steps = self._reader(source, cancelled), query.steps()
        if (state := self._metadata.state).feature_level >= STORED_LEVEL:
            reader.demands = selector_demands(query.expression)
        elif state.feature_level >= DEMANDS_LEVEL:
            reader.demands = {key: known_demands(state, one) for key, one in selector_demands(query.expression).items()}
        is_divisible = not isinstance(query.expression, RangeSelector)
        points, limits = cancelled.points.used, self._slice if steps.size > 1 else self._batch
        try:
            return await self._run_at_once(query, steps, reader, limits if is_divisible else self._most, cancelled)
        except TooLarge as error:
            # The frames of a traceback would hold the samples until the next garbage collection.
            error.__traceback__, cancelled.points.used = None, points
            if not is_divisible:
                raise
        try:
            return await self._run_divided(query, reader, cancelled)
        except DSDBError as error:
            error.__traceback__ = None
            raise

    async def _run_divided(self, query: Query, reader: _Reader, cancelled: Cancellation) -> Result:
        steps, slicer, sliced, done = query.steps(), Slicer(query, self._slice.samples), SlicedResult(self._most), 0
        batched = BatchedExecution(reader, self._threads, self._batch, self._most, cancelled)
        slicer.failed(steps.size, by_samples=True)
        while done < steps.size:
            part, points, usage = steps.part(done, slicer.size), cancelled.points.used, Usage()
            try:
                if slicer.in_batches:
                    result = await batched.run(query, part, usage)
                else:
                    result = await self._run_at_once(query, part, reader, self._slice, cancelled, usage)
            except TooLarge as error:
                error.__traceback__, cancelled.points.used = None, points
                if not slicer.failed(part.size, by_samples=isinstance(error, SampleLimitExceeded)):
                    raise
                continue
            if part.size == steps.size:
                return result
            await self._threads.step(partial(sliced.add, result), cancelled, may_be_small=False)
            done += part.size
            slicer.succeeded(part.size, usage)
        return await self._threads.step(sliced.finish, cancelled, may_be_small=False)

    async def _run_at_once(
        self,
        query: Query,
        steps: Steps,
        reader: _Reader,
        limits: Limits,
        cancelled: Cancellation,
        usage: Usage | None = None,
    ) -> Result:
        """Evaluate some steps for all series. Raises TooLarge."""
        await self._threads.wait_for_turn(cancelled)
        found = await reader.samples(query.selections(steps), limits, ())
        call = partial(evaluate, query, steps, found, limits, cancelled, usage)
        return await self._threads.step(call, cancelled, may_be_small=reader.last_cost <= SMALL_QUERY_VALUES)

    async def labels(self, request: ListRequest, source: Source, cancelled: Cancellation) -> list[Labels] | list[str]:
        """Return the sorted series, label names or label values of a request whose selections share a time range."""
        return await self._reader(source, cancelled).labels(request)

    def _reader(self, source: Source, cancelled: Cancellation) -> _Reader:
        reader = _Reader(self._cluster, self._threads, source, cancelled)
        reader.replica_label = cancelled.options.replica_label(self._metadata.state, source[0])
        reader.supports_stored = self._metadata.state.feature_level >= STORED_LEVEL
        reader.condenses = self._metadata.state.feature_level >= STRETCHES_LEVEL and not reader.replica_label
        return reader


class _Reader:
    """Sends the requests of one query to the shard owners. ``last_cost`` is the cost of the latest ``samples``."""

    def __init__(self, cluster: ClusterReader, threads: QueryThreads, source: Source, cancelled: Cancellation) -> None:
        self._cluster, self._threads, self._source, self._cancelled = cluster, threads, source, cancelled
        self.last_cost = 0
        self.replica_label = ""
        self.supports_stored = True
        self.condenses = False
        """Whether owners may return stretches. It is cleared once the query proves to need the samples."""
        self.demands: SelectorDemands = {}

    async def samples(
        self, selections: Sequence[Selection], limits: Limits, batch: tuple[Matcher, ...]
    ) -> dict[Selection, FoundSamples]:
        """Return the samples of the series that also satisfy the matchers of a batch. Raises TooLarge."""
        points = self._cancelled.points.used
        while (found := await self._samples(selections, limits, batch)) is None:
            self.condenses, self._cancelled.points.used = False, points
        return found

    async def _samples(
        self, selections: Sequence[Selection], limits: Limits, batch: tuple[Matcher, ...]
    ) -> dict[Selection, FoundSamples] | None:
        """Read the selections. Return None if an owner has returned stretches that cannot replace the samples."""
        found: dict[Selection, FoundSamples] = {}
        table: Table | None = None
        used, on_bounds = 0, [one for one in batch if one.name == BOUND_LABEL]
        for number, selection in enumerate(selections, 1):
            if number % _SELECTIONS_PER_TURN == 0:
                await self._threads.wait_for_turn(self._cancelled)
            demands = self.demands.get((selection.matchers, selection.function))
            if self._cancelled.options.summaries is SummaryUse.STORED and self.supports_stored:
                demands = demands or function_demands(selection.function, selection.max_ms - selection.min_ms + 1)
                demands = replace(demands, reads_stored=True)
            wanted = selection if demands is None else selection._replace(demands=demands)
            if self.replica_label:
                demands = demands or function_demands(selection.function, selection.max_ms - selection.min_ms + 1)
                wanted = with_context(wanted)._replace(demands=demands)
            if wanted.grid is not None and (on_bounds or not self.condenses):
                wanted = wanted._replace(grid=None)
            samples = await self._read(wanted.within(batch), limits, used)
            if samples.stretches:
                convert = partial(as_stretches, samples, selection, limits.samples - used)
                is_small = samples.cost() <= SMALL_QUERY_VALUES
                if (ordered := await self._threads.step(convert, self._cancelled, may_be_small=is_small)) is None:
                    return None
                samples = ordered
            if samples.downsampled_ns:
                self._check_option()
            if on_bounds:
                if samples.histograms or self.replica_label:  # These buckets depend on each other.
                    raise limits.too_many_samples()
                samples.runs = [runs.matching(on_bounds) for runs in samples.runs]  # Owners always add le="+Inf".
            elif needs_all_bounds(samples, selection):
                samples = await self._read(wanted.without(BOUND_LABEL).within(batch)._replace(grid=None), limits, used)
            if samples.packed:
                unpack = partial(unpacked, samples, selection, table := table or Table())
                samples = await self._threads.step(
                    unpack, self._cancelled, may_be_small=samples.cost() <= SMALL_QUERY_VALUES
                )
            if self.replica_label:
                merge, is_small = (
                    partial(deduplicated, samples, selection, self.replica_label),
                    samples.cost() <= SMALL_QUERY_VALUES,
                )
                samples = await self._threads.step(merge, self._cancelled, may_be_small=is_small)
            found[selection] = samples
            used += samples.cost()
        if any(one.stretches for one in found.values()) and any(one.histograms for one in found.values()):
            return None  # Sparse histograms are compared with the buckets of all other selections.
        self.last_cost = used
        return found

    def _check_option(self) -> None:
        """Fail if the read option ``downsampled`` does not allow samples from summaries."""
        if (use := self._cancelled.options.summaries) is SummaryUse.EXACT:
            raise NeedsRawPoints(f"part of the time range is downsampled, and {EXACT_ADVICE}")
        if use is SummaryUse.STORED and not self.supports_stored:
            raise ShardUnavailable(STORED_NEEDS_UPGRADE)

    async def examples(self, selection: Selection, batch: tuple[Matcher, ...]) -> list[Labels]:
        """Return the labels of some of the series that ``samples`` would read."""
        try:
            wanted = selection.within(batch)._replace(function=EXAMPLES, grid=None)
            found = await self._read(wanted, Limits(samples=1), 0)
        except TooLarge:  # An owner runs version 0.3.0, which can only list its first series.
            all_bounds = selection.without(BOUND_LABEL).within(batch)._replace(grid=None)
            listed = await self.labels(ListRequest("series", (all_bounds,), limit=MAX_EXAMPLES))
            return [one for one in listed[:: len(listed) // MAX_EXAMPLES + 1] if isinstance(one, tuple)]
        # A batch must have all replicas of its series.
        return [without_label(labels, self.replica_label) for runs in found.runs for labels in runs.labels]

    async def _read(self, selection: Selection, limits: Limits, used: int) -> FoundSamples:
        """Read the samples of a selection. Raises TooLarge if they exceed the limit together with ``used``."""
        source, cancelled, limit = self._source, self._cancelled, limits.samples - used
        names, times_ns = candidate_measurements(selection.exact_names()) or [], selection.times_ns()
        most = max(min(limit, _MAX_RESPONSE_SAMPLES), 1)
        request, points = (
            ReadRequest("samples", *source, [], encode(selection.for_owners()), names, most_rows=most),
            cancelled.points.used,
        )
        wanted = partial(predicates.of_selections, [selection])
        responses = await self._cluster.gather(request, None, times_ns, cancelled, wanted=wanted)
        if len(responses) == 1 and isinstance(responses[0], FoundSamples):
            return responses[0]
        if not lacks_result(responses):
            parts = [one for one in responses if isinstance(one, FoundSamples)]
            for data in (one for one in responses if isinstance(one, bytes)):
                is_small = len(data) <= SMALL_QUERY_VALUES * SAMPLE_BYTES // 4
                parts.append(
                    await self._threads.step(partial(FoundSamples.decode, data), cancelled, may_be_small=is_small)
                )
        elif most < limit and (first_ms := times_ns[0] // NS_PER_MS) < (last_ms := times_ns[1] // NS_PER_MS):
            del responses
            middle_ms, cancelled.points.used = (first_ms + last_ms) // 2, points
            parts = [await self._read(selection._replace(max_ms=middle_ms), limits, used)]
            parts.append(await self._read(selection._replace(min_ms=middle_ms + 1), limits, used + parts[0].cost()))
        else:
            raise limits.too_many_samples()
        found = FoundSamples.joined(parts)
        if found.cost() > limit and selection.function != EXAMPLES:
            raise limits.too_many_samples()
        return found

    async def labels(self, request: ListRequest) -> list[Labels] | list[str]:
        """Return the sorted series, label names or label values of a request whose selections share a time range."""
        label, limit = self.replica_label, request.limit
        if not label or request.kind == "values":
            return [] if label and label == request.label else await self._stored_labels(request)
        while True:
            stored = await self._stored_labels(request := request._replace(limit=request.limit * 2))
            is_small = len(stored) * SERIES_COST <= SMALL_QUERY_VALUES
            entries = await self._threads.step(
                partial(deduplicated_list, stored, label), self._cancelled, may_be_small=is_small
            )
            if len(entries) > limit or not 0 < request.limit < len(stored):
                return entries

    async def _stored_labels(self, request: ListRequest) -> list[Labels] | list[str]:
        source, cancelled = self._source, self._cancelled
        await self._threads.wait_for_turn(cancelled)
        selections = [one.for_owners() for one in request.selections]
        read = ReadRequest("labels", *source, [], encode((request.kind, selections, request.label, request.limit)))
        wanted = partial(predicates.of_selections, request.selections)
        responses = await self._cluster.gather(read, None, request.selections[0].times_ns(), cancelled, wanted=wanted)
        parts = [one for one in responses if isinstance(one, bytes)]
        is_small = sum(map(len, parts)) <= SMALL_QUERY_VALUES
        return await self._threads.step(partial(merge_lists, parts), cancelled, may_be_small=is_small)
