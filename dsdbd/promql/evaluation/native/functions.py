"""The functions that compute a float from each native histogram."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.promql.evaluation.native.context import Context, histogram_cells
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.histograms import estimates
from dsdbd.promql.histograms.estimates import estimate
from dsdbd.promql.histograms.references import Floats, rows_of
from dsdbd.promql.histograms.table import Table


def statistic(table: Table, name: str, vector: Vector) -> Vector:
    """Apply one of the ``HISTOGRAM_STATISTICS``. The series keep their names."""
    cells, values = histogram_cells(vector), np.zeros(vector.values.shape)
    values[cells] = _statistic(table, name.removeprefix("histogram_"), rows_of(vector.values[cells]))
    return Vector(vector.labels, values, cells)


def _statistic(table: Table, name: str, rows: Int64s) -> Floats:
    if name in ("stddev", "stdvar"):
        variances = estimate(table, rows, estimates.variance)
        return variances if name == "stdvar" else np.sqrt(variances)
    heads = table.heads
    values = heads["sum"][rows] / heads["count"][rows] if name == "avg" else heads[name][rows]
    return np.where(np.isnan(values), np.nan, values)  # A sender's NaN must not look like a reference.


def with_estimates(context: Context, classic: Vector, vector: Vector, parameters: Sequence[Floats]) -> Vector:
    """Add a quantile, or the fraction between two limits, of each native histogram to the results for classic ones."""
    table, cells, values = context.table, histogram_cells(vector), np.zeros(vector.values.shape)
    rows, step = rows_of(vector.values[cells]), np.nonzero(cells)[1]
    function = estimates.quantile if len(parameters) == 1 else estimates.fraction
    values[cells] = results = estimate(table, rows, function, *(one[step] for one in parameters))
    suspects = np.flatnonzero(np.isnan(table.heads["sum"][rows]))
    for is_nan in set(np.isnan(results[suspects[estimate(table, rows[suspects], estimates.unplaced) > 0]]).tolist()):
        effect = f"result is {'NaN' if is_nan else 'skewed higher'}"
        effect = effect if function is estimates.quantile else "which are excluded from all fractions"
        context.inform(f"input to histogram_{function.__name__} has NaN observations, {effect}")
    both = Vector.stacked([Vector(vector.labels, values, cells), classic])
    if classic.labels:
        groups = Groups.of(both.labels)
        if (is_mixed := (groups.counts(both.present) > 1)[groups.of_series]).any():
            context.warn("vector contains a mix of classic and native histograms")
            return both._replace(present=both.present & ~is_mixed)
    return both
