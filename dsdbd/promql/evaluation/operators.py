"""The binary operators, and the matching of series between two vectors."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.vector import Groups, Vector, grouping_keys, merged
from dsdbd.promql.labels import Labels, label_value, labels_text, with_labels, without_name
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.syntax.tree import TRIMS, Binary

_Compute = Callable[[str, Floats, Floats, Bools], tuple[Floats, Bools]]
_ARITHMETIC = {
    "+": np.add,
    "-": np.subtract,
    "*": np.multiply,
    "/": np.divide,
    "%": np.fmod,
    "^": np.power,
    "atan2": np.arctan2,
}
_COMPARISONS = {
    "==": np.equal,
    "!=": np.not_equal,
    "<": np.less,
    "<=": np.less_equal,
    ">": np.greater,
    ">=": np.greater_equal,
}


class _Side(NamedTuple):
    """An operand whose series are grouped by the labels that are matched."""

    vector: Vector
    groups: Groups

    @staticmethod
    def of(vector: Vector, node: Binary) -> _Side:
        return _Side(vector, Groups.of(grouping_keys(vector.labels, node.matching)))

    def partners(self, other: _Side) -> Int64s:
        """Return, for each series, the matching group of the other side, or -1 if there is none."""
        numbers = {labels: number for number, labels in enumerate(other.groups.labels)}
        return np.array([numbers.get(labels, -1) for labels in self.groups.labels], np.int64)[self.groups.of_series]

    def is_matched(self, other: _Side) -> Bools:
        """Return, for each series and step, whether the other side has a matching value."""
        counts = other.groups.counts(other.vector.present)
        matched: Bools = np.vstack([counts > 0, np.zeros(counts.shape[1], np.bool_)])[self.partners(other)]
        return matched


def of_floats(operator: str, left: Floats, right: Floats, present: Bools) -> tuple[Floats, Bools]:
    """Return the results of an arithmetic or comparison operator, and the mask of those that are defined."""
    if operator in TRIMS:
        return np.zeros(present.shape), np.zeros_like(present)
    operation = _ARITHMETIC.get(operator) or _COMPARISONS[operator]
    if operator == "^":
        # NumPy replaces a constant exponent of 0.5 with a square root, which differs for -Inf and -0.
        right = np.broadcast_to(right, np.broadcast_shapes(left.shape, right.shape)).copy()
        return np.where((left == -np.inf) & (right == 0.5), np.inf, operation(left, right)), present
    return operation(left, right), present


def apply(
    node: Binary, left: Vector | Floats, right: Vector | Floats, budget: Budget, compute: _Compute = of_floats
) -> Vector | Floats:
    """Apply a binary operator to vectors or scalars. Raises EvaluationError if series cannot be matched."""
    if isinstance(left, Vector) and isinstance(right, Vector):
        budget.allocate(len(left.labels) + len(right.labels), left.values.shape[1])
        sides = _Side.of(left, node), _Side.of(right, node)
        if node.operator in ("and", "or", "unless"):
            return _set_operation(node.operator, *sides)
        return _matched(node, *(sides[::-1] if node.many == "right" else sides), budget, compute)
    first, second = (one.values if isinstance(one, Vector) else one for one in (left, right))
    vector = left if isinstance(left, Vector) else right
    if not isinstance(vector, Vector):
        return of_floats(node.operator, first, second, np.ones(1, np.bool_))[0].astype(np.float64)
    results, present = compute(node.operator, first, second, vector.present)
    if _filters(node):
        return Vector(vector.labels, vector.values, present & results.astype(np.bool_))
    vector = Vector(vector.labels, results.astype(np.float64, copy=False), present)
    return vector if node.operator in TRIMS else vector.unnamed()


def _filters(node: Binary) -> bool:
    return node.operator in _COMPARISONS and not node.returns_bool


def _set_operation(operator: str, left: _Side, right: _Side) -> Vector:
    first, second = left.vector, right.vector
    if operator == "or":
        present = np.vstack([first.present, second.present & ~right.is_matched(left)])
        return merged(first.labels + second.labels, np.vstack([first.values, second.values]), present)
    return Vector(first.labels, first.values, first.present & (left.is_matched(right) == (operator == "and")))


def _matched(node: Binary, many: _Side, one: _Side, budget: Budget, compute: _Compute) -> Vector:
    """Apply an operator to the pairs of matching series. At each step, a group of ``one`` must have a single series."""
    _check_unique(node, many, one)
    order, starts = one.groups.order()
    partners = many.partners(one)
    sizes = np.append(np.diff(np.append(starts, len(order))), 0)[partners]
    budget.allocate(int(sizes.sum()), many.vector.values.shape[1])
    many_rows = np.repeat(np.arange(len(sizes)), sizes)
    one_rows = order[starts[partners[many_rows]] + np.arange(len(many_rows)) - (np.cumsum(sizes) - sizes)[many_rows]]
    present = many.vector.present[many_rows] & one.vector.present[one_rows]
    used = np.flatnonzero(present.any(axis=1))
    many_rows, one_rows, present = many_rows[used], one_rows[used], present[used]
    operands = many.vector.values[many_rows], one.vector.values[one_rows]
    left, right = operands[::-1] if node.many == "right" else operands
    results, present = compute(node.operator, left, right, present)
    labels = _result_labels(node, many, one, many_rows.tolist(), one_rows.tolist())
    if node.many is None:
        keys = [many.groups.labels[group] for group in many.groups.of_series[many_rows].tolist()]
        problem = "multiple matches for labels: many-to-one matching must be explicit (group_left/group_right)"
        merged(keys, left, present, problem)
    problem = "multiple matches for labels: grouping labels must ensure unique matches"
    if not _filters(node):
        return merged(labels, results.astype(np.float64, copy=False), present, problem)
    merged(labels, left, present, problem)
    return merged(labels, left, present & results.astype(np.bool_))


def _check_unique(node: Binary, many: _Side, one: _Side) -> None:
    """Raise EvaluationError if a group of ``one`` has several values at a step at which ``many`` has any."""
    if len(one.groups.labels) == len(one.vector.labels):
        return
    duplicates = np.argwhere((one.groups.counts(one.vector.present) > 1) & many.vector.present.any(axis=0))
    if len(duplicates):
        group, step = duplicates[0]
        rows = np.flatnonzero((one.groups.of_series == group) & one.vector.present[:, step])[:2]
        series = ", ".join(labels_text(one.vector.labels[row]) for row in rows)
        raise EvaluationError(
            f"found duplicate series for the match group {labels_text(one.groups.labels[group])} on the "
            f"{'left' if node.many == 'right' else 'right'} hand-side of the operation: [{series}];many-to-many "
            "matching not allowed: matching labels must be unique on one side"
        )


def _result_labels(node: Binary, many: _Side, one: _Side, many_rows: list[int], one_rows: list[int]) -> list[Labels]:
    labels = [many.vector.labels[row] for row in many_rows]
    if not _filters(node) and node.operator not in TRIMS:
        labels = list(map(without_name, labels))
    names, excludes = node.matching.names, node.matching.excludes
    if node.many is None and (names or not excludes):
        labels = [tuple([pair for pair in old if (pair[0] in names) != excludes]) for old in labels]
    if node.includes:
        labels = [
            with_labels(old, [(name, label_value(one.vector.labels[row], name)) for name in node.includes])
            for old, row in zip(labels, one_rows, strict=True)
        ]
    return list(map(without_name, labels)) if node.returns_bool and node.includes else labels
