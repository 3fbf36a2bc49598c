"""Computes the result of a query from the samples that the shard owners have read, in one or more slices of steps."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

import numpy as np

from dsdbd.influxql.durations import format_duration
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.bucket_scopes import bucket_scopes
from dsdbd.promql.evaluation.budget import Budget, Limits
from dsdbd.promql.evaluation.evaluator import Evaluator, Value, scalar_vector
from dsdbd.promql.evaluation.native.evaluator import HistogramEvaluator
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import Labels
from dsdbd.promql.reading.runs import SAMPLE_BYTES, FoundSamples, Runs
from dsdbd.promql.reading.samples import Samples, SeriesRuns
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.reading.sparse_buckets import selected_samples
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory


class Usage:
    """Counts the data that a slice has read. ``cost`` is the sum of ``FoundSamples.cost``."""

    cost = samples = series = 0

    def add(self, cost: int, selected: Iterable[SeriesRuns]) -> None:
        """Count the samples of some selections."""
        self.cost += cost
        for runs in selected:
            self.samples += runs.size
            self.series += len(runs.labels)


class Result(NamedTuple):
    """The value of a query and its warnings. The value of a range query is a range vector, sorted by labels."""

    value: Value
    notes: set[str]
    table: Table | None = None
    """The native histograms to which the value refers."""


def evaluate(
    query: Query,
    steps: Steps,
    found: Mapping[Selection, FoundSamples],
    limits: Limits,
    cancelled: Callable[[], bool],
    usage: Usage | None = None,
) -> Result:
    """Evaluate some steps of a query for all series at once. Raises EvaluationError and QueryCancelled."""
    notes: set[str] = set()
    used = sum([runs.cost() for runs in found.values()])
    charge(limits, 0, used)
    if any(runs.downsampled_ns for runs in found.values()):
        notes.add(downsampling_note(found))
    scopes = bucket_scopes(query, steps) if any(runs.histograms for runs in found.values()) else {}
    samples = selected_samples(found, scopes, partial(charge, limits, used), notes)
    evaluator = evaluator_for(query, samples, Budget(cancelled, limits), {}, table := table_of(found))
    value = evaluator.run(query.expression, steps)
    for selection, runs in found.items():
        if runs.native_histograms and not has_floats(runs, samples[selection]):
            notes.update(histogram_notes(runs))
    if usage is not None:
        usage.add(used, samples.values())
    return Result(shaped(value, steps), notes | evaluator.notes, table)


def table_of(found: Mapping[Selection, FoundSamples]) -> Table | None:
    """Return the table that all selections with native histograms share."""
    for one in found.values():
        if one.table is not None:
            return one.table
    return None


def evaluator_for(
    query: Query,
    samples: Mapping[Selection, SeriesRuns],
    budget: Budget,
    known: Mapping[tuple[int, Steps], Vector],
    table: Table | None,
) -> Evaluator:
    """Return an evaluator, which looks for native histograms only if there are any."""
    return (
        HistogramEvaluator(query, samples, budget, known, table) if table else Evaluator(query, samples, budget, known)
    )


def has_floats(found: FoundSamples, samples: SeriesRuns) -> bool:
    """Return True if a selection has series but no native histograms."""
    return bool(samples.labels) and found.table is None


def shaped(value: Value, steps: Steps) -> Value:
    """Convert the value of a range query to a range vector. The value of an instant query is returned unchanged."""
    if not steps.step_ms:
        return value
    vector = scalar_vector(value) if isinstance(value, np.ndarray) else value
    assert isinstance(vector, Vector), "a range query is a scalar or an instant vector"
    return vector.by_labels().samples(steps.times_ms())


def histogram_notes(found: FoundSamples) -> list[str]:
    """Return the warnings for a selection that may have missed classic histograms, unless ``has_floats``."""
    return [
        f'PromQL warning: the histogram "{name}" is stored as a classic histogram in all or part of the time range; '
        f"query {name}_bucket, {name}_count or {name}_sum"
        for name in found.native_histograms
    ]


def downsampling_note(found: Mapping[Selection, FoundSamples]) -> str:
    """Return the warning about downsampled data."""
    interval = format_duration(max(runs.downsampled_ns for runs in found.values()))
    return (
        f"PromQL warning: part of the time range is downsampled to {interval}, so the result does not show changes "
        f"within {interval}"
    )


def charge(limits: Limits, others: int, samples: int) -> None:
    """Account for samples in addition to ``others``. Raises TooLarge, WouldBlock and the errors of ``reserve``."""
    if others + samples > limits.samples:
        raise limits.too_many_samples()
    check_may_scan(samples // 2)
    query_memory.reserve((others + samples) * SAMPLE_BYTES // 2)


class SlicedResult:
    """Collects the results of the consecutive slices of a range query."""

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._labels: dict[Labels, Labels] = {}
        self._parts: list[Runs] = []
        self._notes: set[str] = set()
        self._table = Table()
        self._size = 0

    def add(self, result: Result) -> None:
        """Add the next slice. Raises EvaluationError if the result becomes too large."""
        assert isinstance(result.value, Samples), "only range queries are sliced"
        labels, offsets, time_ms, values = result.value
        cells, values = self._table.cells, self._table.adopt(values, result.table)
        self._size += len(values) + self._table.cells - cells
        labels = list(map(self._labels.setdefault, labels, labels))  # The slices share one copy of each label set.
        if self._size + self._limits.label_cells(len(self._labels)) > self._limits.cells:
            raise EvaluationError(
                f"the result has too many values: the limit is {self._limits.cells_text()}; select fewer series, "
                "aggregate them, or use a larger step"
            )
        self._parts.append(Runs(labels, offsets[:-1], offsets[1:], time_ms, values))
        self._notes |= result.notes

    def finish(self) -> Result:
        """Return the result of the whole query."""
        query_memory.reserve(self._size * SAMPLE_BYTES // 2)
        return Result(SeriesRuns(self._parts, are_ms=True).joined(), self._notes, self._table)
