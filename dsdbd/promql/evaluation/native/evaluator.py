"""Extends the evaluator for a query that has read native histograms."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

import numpy as np

from dsdbd.promql.evaluation import operators
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.evaluator import HISTOGRAM_STATISTICS, Evaluator
from dsdbd.promql.evaluation.native import aggregations, functions
from dsdbd.promql.evaluation.native.context import Context, defined, floats_of
from dsdbd.promql.evaluation.native.operators import compute
from dsdbd.promql.evaluation.native.range_functions import over_samples
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.evaluation.windows import Apply, WindowFunction
from dsdbd.promql.histograms.references import Floats
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.reading.samples import Samples, SeriesRuns
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.syntax import tree

_ACCEPT_HISTOGRAMS = ("absent", "histogram_fraction", "histogram_quantile", "label_join", "label_replace", "timestamp")


class HistogramEvaluator(Evaluator):
    """Evaluates a query whose samples may refer to the histograms in ``table``, to which it adds its results."""

    def __init__(
        self,
        query: Query,
        samples: Mapping[Selection, SeriesRuns],
        budget: Budget,
        known: Mapping[tuple[int, Steps], Vector],
        table: Table,
    ) -> None:
        super().__init__(query, samples, budget, known)
        self._context = Context(table, self.notes)
        table.charge = budget.add_buckets

    def _binary(self, node: tree.Binary, left: Vector | Floats, right: Vector | Floats) -> Vector | Floats:
        return operators.apply(node, left, right, self._budget, partial(compute, self._context))

    def _negated(self, vector: Vector) -> Vector:
        return Vector(vector.labels, *compute(self._context, "*", vector.values, np.array([-1.0]), vector.present))

    def _over_blocks(self, name: str, function: WindowFunction, blocks: Iterable[Samples], apply: Apply) -> Vector:
        results = [over_samples(self._context, name, function, samples, apply) for samples in blocks]
        return Vector.stacked(results) if results else apply((), function)

    def _of_values(self, node: tree.Call, arguments: list[Any], steps: Steps) -> Vector | Floats:
        if node.name in HISTOGRAM_STATISTICS:
            return functions.statistic(self._context.table, node.name, arguments[0]).unnamed()
        if node.name not in _ACCEPT_HISTOGRAMS:
            arguments = [floats_of(one) if isinstance(one, Vector) else one for one in arguments]
        return super()._of_values(node, arguments, steps)

    def _estimates(self, vector: Vector, parameters: list[Floats]) -> Vector:
        classic = super()._estimates(floats_of(vector), parameters)
        return functions.with_estimates(self._context, classic, vector, parameters)

    def _aggregate(self, node: tree.Aggregation, vector: Vector, parameters: list[Any]) -> Vector:
        aggregations.check_classic_series(node, vector)
        if node.name in aggregations.ADDITIVE:
            return defined(aggregations.add(self._context, node.name, vector, Groups.by(vector.labels, node.grouping)))
        return super()._aggregate(node, aggregations.operand(self._context, node.name, vector), parameters)
