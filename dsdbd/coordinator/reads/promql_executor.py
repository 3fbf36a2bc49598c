"""Executes PromQL queries: reads the samples of each selector from one owner of each shard, and evaluates them.

A range query that has too many samples is executed in slices of consecutive steps, so that its memory usage does not
grow with the time range. The steps of a query are independent of each other.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from dsdbd.cluster.rpc.message_codec import encode
from dsdbd.coordinator.reads.owner_response import lacks_result
from dsdbd.coordinator.reads.pruning import predicates
from dsdbd.coordinator.reads.scatter_gather import ReadRequest
from dsdbd.limits import MAX_INTERNAL_BODY_BYTES, MAX_PROMQL_SAMPLES, SMALL_QUERY_VALUES
from dsdbd.promql.errors import TooLarge
from dsdbd.promql.execution import SlicedResult, evaluate, too_many_samples
from dsdbd.promql.labels import BOUND_LABEL
from dsdbd.promql.reading.listing import merge_lists
from dsdbd.promql.reading.metric_names import candidate_measurements
from dsdbd.promql.reading.runs import SAMPLE_BYTES, FoundSamples
from dsdbd.promql.reading.selection import NS_PER_MS
from dsdbd.promql.reading.sparse_buckets import needs_all_bounds

if TYPE_CHECKING:
    from dsdbd.coordinator.reads.cancellation import Cancellation
    from dsdbd.coordinator.reads.cluster_reader import ClusterReader
    from dsdbd.coordinator.reads.queried_shards import Source
    from dsdbd.coordinator.reads.query_threads import QueryThreads
    from dsdbd.promql.evaluation.steps import Query, Steps
    from dsdbd.promql.execution import Result
    from dsdbd.promql.labels import Labels
    from dsdbd.promql.reading.listing import ListRequest
    from dsdbd.promql.reading.selection import Selection

_MAX_RESPONSE_SAMPLES = MAX_INTERNAL_BODY_BYTES // SAMPLE_BYTES * 3 // 4
"""The maximum number of samples in the response of one owner. More samples are requested in several time ranges."""
_SELECTIONS_PER_TURN = 4
_SHRINK, _GROW = 4, 2
"""The factors by which the number of steps per slice changes after a slice was too large or needlessly small."""


class PromqlExecutor:
    """Executes PromQL for one node.

    Its methods raise RequestError, NotFound, Unavailable and QueryCancelled.
    """

    def __init__(self, cluster: ClusterReader, threads: QueryThreads) -> None:
        self._cluster = cluster
        self._threads = threads

    async def run(self, query: Query, source: Source, cancelled: Cancellation) -> Result:
        """Return the result of a query."""
        steps, slice_samples = query.steps(), self._threads.slice_bytes // SAMPLE_BYTES
        sliced, done, size, min_size = SlicedResult(), 0, steps.size, 1
        while done < steps.size:
            await self._threads.wait_for_turn(cancelled)
            part, points = steps.part(done, size), cancelled.points.used
            limit = slice_samples if part.size > min_size else MAX_PROMQL_SAMPLES
            try:
                result, used = await self._run_slice(query, part, source, limit, cancelled)
            except TooLarge:
                if part.size <= min_size:
                    raise
                min_size = _min_slice_size(query)
                size, cancelled.points.used = max(part.size // _SHRINK, min_size), points
                continue
            if part.size == steps.size:
                return result
            sliced.add(result)
            done += part.size
            size *= _GROW if used * (_GROW + 1) < slice_samples else 1
        return await self._threads.step(sliced.finish, cancelled, may_be_small=False)

    async def _run_slice(
        self, query: Query, steps: Steps, source: Source, limit: int, cancelled: Cancellation
    ) -> tuple[Result, int]:
        """Evaluate some steps, and also return the number of samples. Raises TooLarge if that exceeds ``limit``."""
        found: dict[Selection, FoundSamples] = {}
        used = 0
        for number, selection in enumerate(query.selections(steps), 1):
            if number % _SELECTIONS_PER_TURN == 0:
                await self._threads.wait_for_turn(cancelled)
            samples = await self._read(selection, source, limit - used, cancelled)
            if needs_all_bounds(samples, selection):
                samples = await self._read(selection.without(BOUND_LABEL), source, limit - used, cancelled)
            found[selection] = samples
            used += samples.cost()
        call = partial(evaluate, query, steps, found, limit, cancelled)
        return await self._threads.step(call, cancelled, may_be_small=used <= SMALL_QUERY_VALUES), used

    async def _read(self, selection: Selection, source: Source, limit: int, cancelled: Cancellation) -> FoundSamples:
        """Read the samples of a selection. Raises TooLarge if there are more than ``limit``."""
        names, times_ns = candidate_measurements(selection.exact_names()) or [], selection.times_ns()
        most = max(min(limit, _MAX_RESPONSE_SAMPLES), 1)
        request, points = (
            ReadRequest("samples", *source, [], encode(selection), names, most_rows=most),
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
            parts = [await self._read(selection._replace(max_ms=middle_ms), source, limit, cancelled)]
            limit_left = limit - parts[0].cost()
            parts.append(await self._read(selection._replace(min_ms=middle_ms + 1), source, limit_left, cancelled))
        else:
            raise too_many_samples()
        found = FoundSamples.joined(parts)
        if found.cost() > limit:
            raise too_many_samples()
        return found

    async def labels(self, request: ListRequest, source: Source, cancelled: Cancellation) -> list[Labels] | list[str]:
        """Return the sorted series, label names or label values of a request whose selections share a time range."""
        await self._threads.wait_for_turn(cancelled)
        read = ReadRequest("labels", *source, [], encode(request))
        wanted = partial(predicates.of_selections, request.selections)
        responses = await self._cluster.gather(read, None, request.selections[0].times_ns(), cancelled, wanted=wanted)
        merge = partial(merge_lists, [one for one in responses if isinstance(one, bytes)])
        return await self._threads.step(merge, cancelled, may_be_small=False)


def _min_slice_size(query: Query) -> int:
    """Return the number of steps that the longest window spans. Shorter slices would mostly read the same samples."""
    window_ms = max((one.max_ms - one.min_ms for one in query.selections(query.steps().part(0, 1))), default=0)
    return max(window_ms // query.step_ms, 1)
