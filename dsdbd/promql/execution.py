"""Computes the result of a query from the samples that the shard owners have read, in one or more slices of steps."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import NamedTuple

import numpy as np

from dsdbd.influxql.durations import format_duration
from dsdbd.limits import MAX_PROMQL_CELLS, MAX_PROMQL_SAMPLES
from dsdbd.promql.errors import EvaluationError, TooLarge
from dsdbd.promql.evaluation.bucket_scopes import bucket_scopes
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.evaluator import Evaluator, Value, scalar_vector
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.reading.runs import SAMPLE_BYTES, FoundSamples, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns
from dsdbd.promql.reading.selection import NS_PER_MS, Selection
from dsdbd.promql.reading.sparse_buckets import selected_samples
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory


class Result(NamedTuple):
    """The value of a query and its warnings. The value of a range query is a range vector, sorted by labels."""

    value: Value
    notes: set[str]


def too_many_samples() -> TooLarge:
    """Return the error for a query that needs too many samples at once."""
    return TooLarge(
        f"query processing would load too many samples into memory: the limit is {MAX_PROMQL_SAMPLES} "
        "(MAX_PROMQL_SAMPLES); select fewer series, or use a shorter range in the selector"
    )


def evaluate(
    query: Query, steps: Steps, found: Mapping[Selection, FoundSamples], limit: int, cancelled: Callable[[], bool]
) -> Result:
    """Evaluate some steps of a query, holding at most ``limit`` samples. Raises EvaluationError and QueryCancelled."""
    notes: set[str] = set()
    used = sum([runs.cost() for runs in found.values()])
    _charge(limit, 0, used)
    if any(runs.downsampled_ns for runs in found.values()):
        notes.add(_downsampling_note(query, steps, found))
    scopes = bucket_scopes(query, steps) if any(runs.histograms for runs in found.values()) else {}
    samples = selected_samples(found, scopes, partial(_charge, limit, used), notes)
    evaluator = Evaluator(query, samples, Budget(cancelled))
    value = evaluator.run(steps)
    for selection, runs in found.items():
        for name in () if samples[selection].labels else runs.native_histograms:
            notes.add(
                f'PromQL warning: the histogram "{name}" is stored as a classic histogram; query {name}_bucket, '
                f"{name}_count or {name}_sum"
            )
    if query.step_ms:
        vector = scalar_vector(value) if isinstance(value, np.ndarray) else value
        assert isinstance(vector, Vector), "a range query is a scalar or an instant vector"
        if len(vector.labels) > 1:
            vector = vector.take(np.array(sorted(range(len(vector.labels)), key=vector.labels.__getitem__)))
        value = vector.samples(steps.times_ms())
    return Result(value, notes | evaluator.notes)


def _downsampling_note(query: Query, steps: Steps, found: Mapping[Selection, FoundSamples]) -> str:
    """Return the warning about downsampled data. Raises EvaluationError for a subquery with a finer resolution."""
    interval = format_duration(max(runs.downsampled_ns for runs in found.values()))
    for selection, step_ms in query.subquery_selections(query.expression, steps):
        if step_ms * NS_PER_MS < found[selection].downsampled_ns:
            raise EvaluationError(
                f"the subquery needs raw samples, but part of the time range is downsampled to {interval}; query a "
                f"more recent time range, or use a resolution of at least {interval}"
            )
    return (
        f"PromQL warning: part of the time range is downsampled to {interval}, so the result does not show changes "
        f"within {interval}"
    )


def _charge(limit: int, others: int, samples: int) -> None:
    if others + samples > limit:
        raise too_many_samples()
    check_may_scan(samples // 2)
    query_memory.reserve((others + samples) * SAMPLE_BYTES // 2)


class SlicedResult:
    """Collects the results of the consecutive slices of a range query."""

    def __init__(self) -> None:
        self._parts: list[Runs] = []
        self._notes: set[str] = set()
        self._size = 0

    def add(self, result: Result) -> None:
        """Add the next slice. Raises EvaluationError if the result becomes too large."""
        assert isinstance(result.value, Samples), "only range queries are sliced"
        labels, offsets, time_ms, values = result.value
        self._size += len(values)
        if self._size > MAX_PROMQL_CELLS:
            raise EvaluationError(
                f"the result has more than {MAX_PROMQL_CELLS} values (MAX_PROMQL_CELLS); select fewer series, "
                "aggregate them, or use a larger step"
            )
        self._parts.append(Runs(labels, offsets[:-1], offsets[1:], time_ms, values))
        self._notes |= result.notes

    def finish(self) -> Result:
        """Return the result of the whole query."""
        query_memory.reserve(self._size * SAMPLE_BYTES // 2)
        return Result(SeriesRuns(self._parts, are_ms=True).joined(), self._notes)
