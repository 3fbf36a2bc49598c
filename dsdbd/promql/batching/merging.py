"""Combines the values that an expression has for each batch of series, and keeps only what its parent needs."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any

import numpy as np

from dsdbd.promql.batching.histogram_sums import HistogramSums, adopted
from dsdbd.promql.batching.plan import Part
from dsdbd.promql.evaluation import aggregations, label_functions
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.native.aggregations import ADDITIVE, operand
from dsdbd.promql.evaluation.native.context import Context, floats_of, histogram_cells
from dsdbd.promql.evaluation.reducers import SCALE
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.syntax import tree

_ONE_GROUP = tree.Grouping(frozenset(), excludes=False)


class Merger:
    """Computes the value of a part from the values of its operand. ``parameter`` is that of the part's aggregation.

    The histograms of the result are added to the table of ``context``.
    """

    def __init__(self, part: Part, parameter: Any, context: Context) -> None:
        self._node, self._parameter, self._context = part.node, parameter, context
        self._histograms = HistogramSums(part.steps.size)
        self._name, self._grouping = "" if part.node is part.operand else "group", _ONE_GROUP
        if isinstance(part.node, tree.Aggregation):
            self._name, self._grouping = part.node.name, part.node.grouping
        self._piles = [_Pile(compact, part.steps.size) for compact in self._compactions()]

    def _compactions(self) -> list[Callable[[Vector], Vector] | None]:
        match self._name:
            case "sum":
                return [_sums_and_errors]
            case "avg":
                return [_sums_and_errors, _sums_and_errors, partial(_reduced, "sum")]
            case "count" | "count_values":
                return [partial(_reduced, "sum")]
            case "group" | "max" | "min":
                return [partial(_reduced, self._name)]
            case "bottomk" | "topk":
                return [self._extremes]
        return [None]

    def _extremes(self, vector: Vector) -> Vector:
        largest = self._name == "topk"
        return aggregations.extremes(vector.by_labels(), self._grouping, self._parameter, largest=largest).pruned()

    def add(self, vector: Vector, table: Table, budget: Budget) -> None:
        """Add the operand's value for one batch. Raises EvaluationError and the errors of ``Budget``."""
        new_labels, context = len(vector.labels), self._context._replace(table=table)
        table.charge = lambda _added, processed: budget.work(processed)
        if table:
            vector = operand(context, self._name, vector) if self._name else adopted(vector, self._context.table, table)
        if self._name == "count_values":
            vector = aggregations.count_values(vector, self._grouping, self._parameter, budget)
        elif self._name not in ("", "bottomk", "topk"):
            labels, of_series = Groups.by(vector.labels, self._grouping)
            vector, new_labels = vector._replace(labels=[labels[one] for one in of_series.tolist()]), len(labels)
        if table and self._name in ADDITIVE and histogram_cells(vector).any():
            self._histograms.add(vector, context)
            vector = floats_of(vector)
            new_labels = min(new_labels, len(vector.labels))
        columns = [vector.present.astype(np.float64) if self._name == "count" else vector.values]
        if self._name == "avg":
            columns += [vector.values / SCALE, vector.present.astype(np.float64)]
        for pile, values in zip(self._piles, columns, strict=True):
            pile.add(vector._replace(values=values), new_labels)
        first, sums = self._piles[0], len(self._histograms.sums.labels)
        others = budget.limits.label_cells(first.label_sets + sums) + self._histograms.table.cells
        budget.allocate(sum(pile.rows for pile in self._piles) + sums, first.steps, others)

    def finish(self) -> Vector:
        """Return the value of the part."""
        vector = self._of_piles()
        return self._histograms.finish(self._name, vector, self._context) if self._histograms.sums.labels else vector

    def _of_piles(self) -> Vector:
        vector, *others = [pile.joined() for pile in self._piles]
        if not self._name:
            return vector.by_labels()
        if isinstance(self._node, tree.Call):
            source = self._node.arguments[0]
            matchers = source.matchers if isinstance(source, tree.Selector | tree.RangeSelector) else ()
            return label_functions.absent(vector, matchers)
        if self._name == "quantile":
            return aggregations.quantile(vector, self._grouping, self._parameter)
        if self._name == "avg":
            sums, scaled, counts = _reduced("sum", vector), _reduced("sum", others[0]).values, others[1].values
            return sums._replace(
                values=np.where(np.isfinite(sums.values), sums.values / counts, scaled / counts * SCALE)
            )
        return _reduced(self._name, vector) if self._name in ("stddev", "stdvar", "sum") else vector


class _Pile:
    """Collects rows, whose labels may repeat, and compacts them whenever their number has doubled."""

    def __init__(self, compact: Callable[[Vector], Vector] | None, steps: int) -> None:
        self._compact = compact
        self._vectors = [Vector.empty(steps)]
        self.steps = steps
        self.rows = self.label_sets = 0

    def add(self, vector: Vector, label_sets: int) -> None:
        self._vectors.append(vector)
        self.rows += len(vector.labels)
        self.label_sets += label_sets
        if self._compact is not None and self.rows > 2 * len(self._vectors[0].labels):
            self._vectors = [vector := self.joined()]
            self.rows, self.label_sets = len(vector.labels), len(set(vector.labels))

    def joined(self) -> Vector:
        vector = Vector.stacked(self._vectors)
        return vector if self._compact is None else self._compact(vector)


def _reduced(name: str, vector: Vector) -> Vector:
    return aggregations.reduce(name, vector, Groups.of(vector.labels))


def _sums_and_errors(vector: Vector) -> Vector:
    """Return the sums of the rows with equal labels, and their rounding errors, which matter if later values cancel."""
    sums = _reduced("sum", vector)
    labels, errors, present = _reduced("sum", Vector.stacked([vector, sums._replace(values=-sums.values)]))
    return Vector.stacked([sums, Vector(labels, errors, present & np.isfinite(errors) & (errors != 0)).pruned()])
