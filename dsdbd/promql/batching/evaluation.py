"""Evaluates one slice of a query from batches of series."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

import numpy as np

from dsdbd.promql.batching.histogram_sums import adopted
from dsdbd.promql.batching.merging import Merger
from dsdbd.promql.batching.plan import Part, parts_in_scalars
from dsdbd.promql.evaluation.bucket_scopes import bucket_scopes
from dsdbd.promql.evaluation.budget import Budget, Limits
from dsdbd.promql.evaluation.native.aggregations import check_classic_series
from dsdbd.promql.evaluation.native.context import Context
from dsdbd.promql.evaluation.native.evaluator import HistogramEvaluator
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.execution import (
    Result,
    Usage,
    charge,
    downsampling_note,
    evaluator_for,
    has_floats,
    histogram_notes,
    shaped,
    table_of,
)
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import DELTA
from dsdbd.promql.reading.runs import FoundSamples
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.reading.sparse_buckets import BoundSurvey, selected_samples
from dsdbd.promql.syntax import tree


class NeedsSurvey(Exception):
    """A batch has sparse histograms, whose bounds depend on the other batches. ``survey`` must see all series first."""


class BatchedEvaluation:
    """The state of a slice. For each part, call ``begin``, then ``compute`` and ``merge`` per batch, and ``end``.

    The methods must run in a query thread. They raise EvaluationError and the errors of ``Budget``.
    """

    def __init__(self, query: Query, steps: Steps, limits: Limits, cancelled: Callable[[], bool], usage: Usage) -> None:
        self._query, self._steps, self._cancelled = query, steps, cancelled
        self._budget = Budget(cancelled, limits)
        self._known: dict[tuple[int, Steps], Vector] = {}
        self._table = Table()
        self._rest = HistogramEvaluator(query, {}, self._budget, self._known, self._table)
        self._scopes = bucket_scopes(query, steps)
        self._bounds: BoundSurvey | None = None
        self._seen = {selection: FoundSamples() for selection in query.selections(steps)}
        """The attributes of each selection that cause warnings, without the samples."""
        self._with_series: set[Selection] = set()
        self._usage = usage

    def survey(self, found: Mapping[Selection, FoundSamples], limits: Limits) -> tuple[None, int]:
        """Record the bounds of a batch's histograms, and return the size of the batch like ``compute``."""
        charge(limits, 0, used := sum(one.cost() for one in found.values()))
        self._bounds = self._bounds or BoundSurvey(self._scopes)
        self._bounds.add(found, partial(charge, self._budget.limits, used))
        return None, used

    def begin(self, part: Part) -> Merger:
        """Return the merger for the batches of a part."""
        node = part.node
        parameter = self._rest.parameter(node, part.steps) if isinstance(node, tree.Aggregation) else None
        return Merger(part, parameter, Context(self._table, self._rest.notes))

    def compute(
        self, part: Part, found: Mapping[Selection, FoundSamples], limits: Limits
    ) -> tuple[tuple[Vector, Table], int]:
        """Return the value of a part's operand for a batch, and the most samples or values that it needed at once.

        After TooLarge, the series can be passed again in smaller batches. Also raises NeedsSurvey.
        """
        if self._bounds is None and any(one.has_sparse_buckets() for one in found.values()):
            raise NeedsSurvey
        peak = used = sum(one.cost() for one in found.values())

        def complete(samples: int) -> None:
            nonlocal peak
            peak = used + samples
            charge(limits, used, samples)

        complete(0)
        samples = selected_samples(found, self._scopes, complete, self._rest.notes, survey=self._bounds)
        table, budget = table_of(found) or Table(), Budget(self._cancelled, limits)
        known = self._known
        if self._table and (scalars := list(parts_in_scalars(self._query, part.operand, part.steps))):
            keys = [(id(one.node), one.steps) for one in scalars]
            known = {key: adopted(known[key], table, self._table) for key in keys}
        evaluator = evaluator_for(self._query, samples, budget, known, table)
        vector = evaluator.run(part.operand, part.steps)
        assert isinstance(vector, Vector), "the operand of a part is an instant vector"
        if table and isinstance(part.node, tree.Aggregation):
            check_classic_series(part.node, vector)
        self._rest.known_deltas.update(one for one in found if any(DELTA in labels for labels in samples[one].labels))
        self._rest.notes |= evaluator.notes
        self._usage.add(used, samples.values())
        self._with_series.update(selection for selection in found if has_floats(found[selection], samples[selection]))
        for selection, read in found.items():
            seen = self._seen[selection]
            seen.native_histograms = seen.native_histograms or read.native_histograms
            seen.downsampled_ns = max(seen.downsampled_ns, read.downsampled_ns)
        return (vector, table), max(peak, budget.peak_cells)

    def merge(self, merger: Merger, value: tuple[Vector, Table]) -> None:
        """Add a result of ``compute`` to its part."""
        with np.errstate(all="ignore"):
            merger.add(*value, self._budget)

    def end(self, part: Part, merger: Merger) -> None:
        """Store the value of a part."""
        with np.errstate(all="ignore"):
            vector = self._known[id(part.node), part.steps] = merger.finish().pruned()
        self._budget.held_cells += vector.values.size + self._budget.limits.label_cells(len(vector.labels))

    def result(self) -> Result:
        """Evaluate the expression from the values of its parts."""
        self._budget.held_cells = 0  # The evaluator accounts for each value when it uses it.
        value, notes = self._rest.run(self._query.expression, self._steps), self._rest.notes
        if any(one.downsampled_ns for one in self._seen.values()):
            notes.add(downsampling_note(self._seen))
        for selection in self._seen.keys() - self._with_series:
            notes.update(histogram_notes(self._seen[selection]))
        return Result(shaped(value, self._steps), notes, self._table)
