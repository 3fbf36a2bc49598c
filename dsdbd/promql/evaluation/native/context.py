"""The state that the operations on native histograms share."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.metric_storage import NAME_LABEL, STALE_NAN_BITS
from dsdbd.promql.errors import Info
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.histograms.arithmetic import Sums
from dsdbd.promql.histograms.references import Floats, is_histogram, references
from dsdbd.promql.histograms.table import Table
from dsdbd.promql.labels import Labels, label_value
from dsdbd.promql.reading.samples import is_stale

UNDEFINED = np.int64(STALE_NAN_BITS).view(np.float64)
"""The result of an operation that is not defined for its operands. ``defined`` removes it."""


class Context(NamedTuple):
    """The histograms and the notes of a query. ``metric`` is the quoted name that the notes mention."""

    table: Table
    notes: set[str]
    metric: str = '""'

    def about(self, series: list[Labels]) -> Context:
        """Return the context for an operation on some series."""
        names = {label_value(labels, NAME_LABEL) for labels in series}
        return self._replace(metric=f'"{names.pop() if len(names) == 1 else ""}"')

    def warn(self, text: str) -> None:
        """Add a warning."""
        self.notes.add(f"PromQL warning: {text}")

    def inform(self, text: str) -> None:
        """Add an informational note."""
        self.notes.add(Info(f"PromQL info: {text}"))

    def values(self, sums: Sums, operation: str, warning: str = "") -> Floats:
        """Return a value for each group of a sum, and add notes about the groups whose layouts differ."""
        if sums.has_lost_custom_bounds:
            self.inform(f"mismatched custom buckets were reconciled during {operation}")
        if not sums.exists.all():
            kinds = "exponential and custom buckets schemas"
            self.warn(warning or f"vector contains a mix of histograms with {kinds} for metric name {self.metric}")
        values = np.full(len(sums.exists), UNDEFINED)
        values[sums.exists] = references(sums.rows)
        return values


def histogram_cells(vector: Vector) -> Bools:
    """Return the mask of a vector's histograms."""
    return vector.present & is_histogram(vector.values)


def floats_of(vector: Vector) -> Vector:
    """Return a vector without its histograms."""
    return vector._replace(present=vector.present & ~is_histogram(vector.values)).pruned()


def defined(vector: Vector) -> Vector:
    """Return a vector without the values that are ``UNDEFINED``."""
    return vector._replace(present=vector.present & ~is_stale(vector.values))
