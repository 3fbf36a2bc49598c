"""The aggregation operators for vectors that contain native histograms."""

from __future__ import annotations

import numpy as np

from dsdbd.model.metric_storage import INFINITE_BOUND, NAME_LABEL
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.aggregations import Members, reduce
from dsdbd.promql.evaluation.native.context import UNDEFINED, Context, floats_of, histogram_cells
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.histograms import arithmetic
from dsdbd.promql.histograms.references import rows_of
from dsdbd.promql.labels import BOUND_LABEL
from dsdbd.promql.syntax import tree

ADDITIVE = ("avg", "sum")
_IGNORE_VALUES = ("count", "group")


def check_classic_series(node: tree.Aggregation, vector: Vector) -> None:
    """Raise EvaluationError if a selector without a name lets an operator mix the buckets of a histogram with its sum.

    Such a selector returns native histograms as classic series, whereas Prometheus returns only the histograms.
    """
    names, source = node.grouping.names, node.operand
    if node.parameter is not None or node.name in _IGNORE_VALUES or not isinstance(source, tree.Selector):
        return
    if (BOUND_LABEL in names) != node.grouping.excludes or (NAME_LABEL in names and not node.grouping.excludes):
        return
    is_unnamed = all(one.name not in (NAME_LABEL, BOUND_LABEL) for one in source.matchers)
    if is_unnamed and any((BOUND_LABEL, INFINITE_BOUND) in labels for labels in vector.labels):
        raise EvaluationError(
            f"{node.name} would combine the buckets, the count and the sum of a histogram, because its selector has no "
            "metric name; name the metric, or group by __name__"
        )


def operand(context: Context, name: str, vector: Vector) -> Vector:
    """Return the values that an operator uses. Raises EvaluationError."""
    if name in ADDITIVE or name in _IGNORE_VALUES or not histogram_cells(vector).any():
        return vector
    if name == "count_values":
        raise EvaluationError("count_values does not support native histograms; apply histogram_count to them first")
    context.inform(f"ignored histogram in {name} aggregation")
    return floats_of(vector)


def add(context: Context, name: str, vector: Vector, groups: Groups) -> Vector:
    """Apply an ``ADDITIVE`` operator. The result is ``UNDEFINED`` where a group has different kinds of values."""
    cells = histogram_cells(vector)
    floats = reduce(name, vector._replace(present=vector.present & ~cells), groups)
    if not cells.any():
        return floats
    members = Members.of(vector._replace(present=cells), groups)
    values, first, end = members.ranges
    sums = (arithmetic.means if name == "avg" else arithmetic.sums)(context.table, rows_of(values), end - first)
    context = context if sums.exists.all() else context.about(vector.labels)
    labels, results, present = members.vector(context.values(sums, "aggregation"), cells.shape[1])
    if (is_mixed := present & floats.present).any():
        context.warn("encountered a mix of histograms and floats for aggregation")
        results[is_mixed] = UNDEFINED
    return Vector(labels, np.where(present, results, floats.values), present | floats.present)
