"""Finds the parts of an expression that can be evaluated for one batch of series at a time."""

from __future__ import annotations

from collections.abc import Iterator
from typing import NamedTuple

from dsdbd.promql.evaluation.evaluator import HISTOGRAM_STATISTICS
from dsdbd.promql.evaluation.range_functions import KEEP_NAME, RANGE_FUNCTIONS
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.value_functions import VALUE_FUNCTIONS
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.syntax import tree

_PER_SERIES = frozenset(
    (*RANGE_FUNCTIONS, *VALUE_FUNCTIONS, *HISTOGRAM_STATISTICS, "predict_linear", "quantile_over_time", "timestamp")
)
_ALL_LABELS = tree.Grouping(frozenset(), excludes=True)


class Part(NamedTuple):
    """A node whose value is computed in batches.

    Attributes:
        node: The operand itself, or an aggregation or a test for absence that is applied to it.
        operand: An expression in which series affect each other only if they differ in nothing but the metric name.
        selections: The selections of the operand, except for those in scalars, which belong to earlier parts.
    """

    node: tree.Node
    operand: tree.Node
    steps: Steps
    selections: list[Selection]

    @property
    def keeps_names(self) -> bool:
        """True if series with different metric names cannot affect each other either."""
        node = self.operand
        if isinstance(node, tree.Call) and node.name in KEEP_NAME:
            node = node.arguments[0]
        return isinstance(node, tree.Selector | tree.RangeSelector)


def parts(query: Query, node: tree.Node, steps: Steps) -> Iterator[Part]:
    """Yield parts that contain all selectors of a node. A part follows the parts whose values it needs."""
    operand = _operand(node)
    if isinstance(node, tree.Subquery):
        steps = query.inner_steps(node, steps)
    elif _is_per_series(operand):
        if isinstance(node, tree.Aggregation) and node.parameter is not None:
            yield from parts(query, node.parameter, steps)
        yield from parts_in_scalars(query, operand, steps)
        selections = [
            query.selection(leaf, own_steps)
            for leaf, own_steps in _leaves(query, operand, steps)
            if isinstance(leaf, tree.Selector | tree.RangeSelector)
        ]
        yield Part(node, operand, steps, list(dict.fromkeys(selections)))
        return
    for child in tree.children(node) if steps.size else ():
        yield from parts(query, child, steps)


def parts_in_scalars(query: Query, operand: tree.Node, steps: Steps) -> Iterator[Part]:
    """Yield the parts whose values the operand of another part needs."""
    for leaf, own_steps in _leaves(query, operand, steps):
        if _is_scalar(leaf):
            yield from parts(query, leaf, own_steps)


def _operand(node: tree.Node) -> tree.Node:
    match node:
        case tree.Aggregation(operand=operand) | tree.Call("absent", (operand,)):
            return operand
        case tree.Call("absent_over_time", arguments):
            return tree.Call("last_over_time", arguments)
    return node


def _leaves(query: Query, node: tree.Node, steps: Steps) -> Iterator[tuple[tree.Node, Steps]]:
    """Yield the outermost scalars, and the selectors outside of them."""
    if isinstance(node, tree.Selector | tree.RangeSelector) or _is_scalar(node):
        yield node, steps
        return
    if isinstance(node, tree.Subquery):
        steps = query.inner_steps(node, steps)
    for child in tree.children(node) if steps.size else ():
        yield from _leaves(query, child, steps)


def _is_per_series(node: tree.Node, *, is_matched: bool = False) -> bool:
    if isinstance(node, tree.Selector | tree.RangeSelector):
        # Whether several metrics on one side of an operator are an error depends on all series of the other side.
        return not is_matched or len(Selection(node.matchers, 0, 0).exact_names() or ()) == 1
    if isinstance(node, tree.Aggregation) or (isinstance(node, tree.Call) and node.name not in _PER_SERIES):
        return False
    if isinstance(node, tree.Binary) and (node.matching != _ALL_LABELS or node.many):
        return False
    vectors = [child for child in tree.children(node) if not _is_scalar(child)]
    return bool(vectors) and all(_is_per_series(one, is_matched=is_matched or len(vectors) > 1) for one in vectors)


def _is_scalar(node: tree.Node) -> bool:
    if isinstance(node, tree.Binary | tree.Negation):
        return all(map(_is_scalar, tree.children(node)))
    return isinstance(node, float) or (isinstance(node, tree.Call) and node.name in ("pi", "scalar", "time"))
