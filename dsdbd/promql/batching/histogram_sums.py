"""Adds the native histograms of successive batches, and keeps only the sums."""

from __future__ import annotations

import numpy as np

from dsdbd.promql.evaluation.aggregations import reduce
from dsdbd.promql.evaluation.native.aggregations import add
from dsdbd.promql.evaluation.native.context import Context, defined, histogram_cells
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.histograms.arithmetic import scaled
from dsdbd.promql.histograms.references import references, rows_of
from dsdbd.promql.histograms.table import Table


class HistogramSums:
    """The sum and the number of the histograms in each group. An undefined sum is a float, so it stays undefined."""

    def __init__(self, steps: int) -> None:
        self.table = Table()
        self.sums = self._counts = Vector.empty(steps)

    def add(self, vector: Vector, context: Context) -> None:
        """Add the histograms of a vector whose labels are those of their groups."""
        vector = vector._replace(present=histogram_cells(vector)).pruned()
        both = Vector.stacked([adopted(self.sums, context.table, self.table), vector])
        groups, self.table = Groups.of(both.labels), Table()
        self.sums = adopted(add(context, "sum", both, groups), self.table, context.table)
        ones = vector._replace(values=vector.present.astype(np.float64))
        self._counts = reduce("sum", Vector.stacked([self._counts, ones]), groups)

    def finish(self, name: str, of_floats: Vector, context: Context) -> Vector:
        """Return the result of ``sum`` or ``avg``, given its result for the floats."""
        sums = adopted(self.sums, context.table, self.table)
        cells = histogram_cells(sums)
        if name == "avg":
            rows = scaled(context.table, rows_of(sums.values[cells]), np.divide, self._counts.values[cells])
            sums.values[cells] = references(rows)
        both = Vector.stacked([sums, of_floats])
        result = defined(add(context, "sum", both, Groups.of(both.labels)))
        result.present[: len(cells)] &= cells | ~sums.present
        return result


def adopted(vector: Vector, table: Table, source: Table | None) -> Vector:
    """Return a vector with its histograms copied from ``source`` to ``table``."""
    return vector._replace(values=table.adopt(vector.values, source, vector.present))
