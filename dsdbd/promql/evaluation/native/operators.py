"""The arithmetic and comparison operators for operands that contain native histograms."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.promql.evaluation.native.context import UNDEFINED, Context
from dsdbd.promql.evaluation.operators import of_floats
from dsdbd.promql.histograms import arithmetic
from dsdbd.promql.histograms.references import Floats, is_histogram, references, rows_of
from dsdbd.promql.histograms.trimming import trimmed
from dsdbd.promql.reading.samples import is_stale

_FLOAT, _HISTOGRAM = "float", "histogram"


def compute(context: Context, operator: str, left: Floats, right: Floats, present: Bools) -> tuple[Floats, Bools]:
    """Return the results of an operator, and the mask of those that are defined."""
    results, is_defined = of_floats(operator, left, right, present)
    results = np.where(is_defined, results, UNDEFINED)
    left, right = np.broadcast_arrays(left, right)
    on_left, on_right = is_histogram(left) & present, is_histogram(right) & present
    for kinds, cells in (
        ((_HISTOGRAM, _FLOAT), on_left & ~on_right),
        ((_FLOAT, _HISTOGRAM), on_right & ~on_left),
        ((_HISTOGRAM, _HISTOGRAM), on_left & on_right),
    ):
        if cells.any():
            results[cells] = _apply(context, operator, kinds, left[cells], right[cells])
    return results, present & ~is_stale(results)


def _apply(context: Context, operator: str, kinds: tuple[str, str], left: Floats, right: Floats) -> Floats:
    table = context.table
    match kinds[0], operator, kinds[1]:
        case "float", "*", "histogram":
            return references(arithmetic.scaled(table, rows_of(right), np.multiply, left))
        case "histogram", "*" | "/", "float":
            operation = np.multiply if operator == "*" else np.divide
            return references(arithmetic.scaled(table, rows_of(left), operation, right))
        case "histogram", "</" | ">/", "float":
            return references(trimmed(table, rows_of(left), right, keeps_lower=operator == "</"))
        case "histogram", "==" | "!=", "histogram":
            return np.where(arithmetic.are_equal(table, rows_of(left), rows_of(right)) == (operator == "=="), 1.0, 0.0)
        case "histogram", "+" | "-", "histogram":
            sign, name = (1.0, "addition") if operator == "+" else (-1.0, "subtraction")
            rows, weights = rows_of(np.column_stack([left, right]).ravel()), np.tile([1.0, sign], len(left))
            sums = arithmetic.sums(table, rows, np.full(len(left), 2), weights)
            return context.values(sums, name, f"incompatible bucket layout encountered for binary operator {operator}")
    shown = f"{kinds[0]} {operator} {kinds[1]}"
    context.inform(f'incompatible sample types encountered for binary operator "{operator}": {shown}')
    return np.full(len(left), UNDEFINED)
