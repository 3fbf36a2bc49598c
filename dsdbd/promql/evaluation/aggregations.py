"""The aggregation operators, which combine the series of each group at each step."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql import kernel
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation import reducers
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.label_functions import check_label_name
from dsdbd.promql.evaluation.reducers import Ranges
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.labels import Labels, with_labels
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.syntax.tree import Grouping

REDUCERS: dict[str, Callable[[Ranges], Floats]] = {
    "avg": reducers.mean,
    "count": reducers.count,
    "group": reducers.one,
    "max": reducers.maximum,
    "min": reducers.minimum,
    "stddev": reducers.deviation,
    "stdvar": reducers.variance,
    "sum": reducers.total,
}
"""The operators without a parameter."""
AGGREGATIONS = frozenset((*REDUCERS, "bottomk", "count_values", "quantile", "topk"))


class Members(NamedTuple):
    """The values of each group at each step, as ranges that are ordered by step and group.

    ``order`` lists the series by group. ``group`` and ``step`` identify each range.
    """

    groups: Groups
    order: Int64s
    ranges: Ranges
    group: Int64s
    step: Int64s

    @staticmethod
    def of(vector: Vector, groups: Groups) -> Members:
        """Collect the values that are present."""
        order, starts = groups.order()
        present = np.ascontiguousarray(vector.present[order].T)
        counts = np.add.reduceat(present, starts, axis=1, dtype=np.int64)
        step, group = np.nonzero(counts)
        sizes = counts[step, group]
        end = np.cumsum(sizes)
        return Members(groups, order, Ranges(vector.values[order].T[present], end - sizes, end), group, step)

    def vector(self, results: Floats, steps: int) -> Vector:
        """Return a series for each group, given a result for each range."""
        shape = len(self.groups.labels), steps
        values, present = np.zeros(shape), np.zeros(shape, np.bool_)
        values[self.group, self.step], present[self.group, self.step] = results, True
        return Vector(self.groups.labels, values, present)


def reduce(name: str, vector: Vector, groups: Groups) -> Vector:
    """Apply one of the ``REDUCERS`` to each group."""
    if name == "sum" and kernel.IS_COMPILED:
        labels, of_series = groups
        cells = np.ascontiguousarray(vector.values), np.ascontiguousarray(vector.present)
        return Vector(labels, *kernel.compiled.group_sums(*cells, of_series, len(labels)))
    members = Members.of(vector, groups)
    return members.vector(REDUCERS[name](members.ranges), vector.values.shape[1])


def quantile(vector: Vector, grouping: Grouping, fractions: Floats) -> Vector:
    """Return a quantile of each group."""
    members = Members.of(vector, Groups.by(vector.labels, grouping))
    return members.vector(reducers.quantile(members.ranges, fractions[members.step]), len(fractions))


def extremes(vector: Vector, grouping: Grouping, counts: Floats, *, largest: bool) -> Vector:
    """Return the values that are among the largest or smallest ``counts`` of their group. NaN is chosen last."""
    if np.isnan(counts).any():
        raise EvaluationError("Parameter value is NaN")
    if counts.max() >= 2.0**63:
        raise EvaluationError(f"Scalar value {counts.max():g} overflows int64")
    members = Members.of(vector, Groups.by(vector.labels, grouping))
    keys = -members.ranges.values if largest else members.ranges.values
    is_chosen = np.zeros(len(keys), np.bool_)
    for chosen, indices in members.ranges.by_length():
        ranked = np.take_along_axis(indices, np.argsort(keys[indices], axis=1, kind="stable"), axis=1)
        is_chosen[ranked] = np.arange(1, indices.shape[1] + 1) <= counts[members.step[chosen], None]
    vector = vector.take(members.order)
    vector.present.T[vector.present.T.copy()] = is_chosen
    if len(counts) > 1:
        return vector
    first = vector.values[:, 0]
    return vector.take(np.lexsort((-first if largest else first, members.groups.of_series[members.order])))


def count_values(vector: Vector, grouping: Grouping, label: str, budget: Budget) -> Vector:
    """Count the series of each group that have each value, which becomes the value of ``label``."""
    check_label_name(label, "label name in count_values()")
    steps = vector.values.shape[1]
    groups = Groups.by(vector.labels, grouping)
    row, step = np.nonzero(vector.present)
    bits, value = np.unique(vector.values[row, step].view(np.int64), return_inverse=True)
    pairs, pair = np.unique(groups.of_series[row] * len(bits) + value, return_inverse=True)
    budget.allocate(len(pairs), steps)
    texts = [_plain_number(number) for number in bits.view(np.float64).tolist()]
    if grouping.excludes and label in grouping.names:
        texts = [""] * len(texts)
    labels: list[Labels] = [
        with_labels(groups.labels[one // len(bits)], [(label, texts[one % len(bits)])]) for one in pairs.tolist()
    ]
    results = Groups.of(labels)
    counts = np.bincount(results.of_series[pair] * steps + step, minlength=len(results.labels) * steps)
    return Vector(results.labels, counts.reshape(-1, steps).astype(np.float64), counts.reshape(-1, steps) > 0)


def _plain_number(value: float) -> str:
    text = np.format_float_positional(value, trim="-")
    return {"nan": "NaN", "inf": "+Inf", "-inf": "-Inf"}.get(text, text)
