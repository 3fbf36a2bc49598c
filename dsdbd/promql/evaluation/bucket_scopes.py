"""Finds the series whose histogram buckets a query may combine. Only these series need common bounds."""

from __future__ import annotations

from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.labels import BOUND_LABEL
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.reading.sparse_buckets import Scope
from dsdbd.promql.syntax import tree

_HISTOGRAM_FUNCTIONS = ("histogram_fraction", "histogram_quantile")


def bucket_scopes(query: Query, steps: Steps) -> dict[Selection, Scope]:
    """Return the scope of each selection that a query needs at the given steps."""
    groups: dict[Scope, list[Selection]] = {Scope(): []}

    def visit(node: tree.Node, steps: Steps, scope: Scope) -> None:
        if isinstance(node, tree.Selector | tree.RangeSelector):
            groups[scope].append(query.selection(node, steps))
        elif isinstance(node, tree.Subquery):
            steps = query.inner_steps(node, steps)
        for position, child in enumerate(tree.children(node) if steps.size else ()):
            own = scope if _passes_buckets(node, position) else _new_scope(len(groups), child)
            groups.setdefault(own, [])
            visit(child, steps, own)

    visit(query.expression, steps, Scope())
    scopes: dict[Selection, Scope] = {}
    for scope, selections in groups.items():
        # A selector that occurs several times is read once, so its scopes are merged.
        joined = {scopes[one] for one in selections if one in scopes}
        merged = scope if all(one._replace(number=scope.number) == scope for one in joined) else Scope(scope.number)
        scopes.update(dict.fromkeys([*selections, *(one for one in scopes if scopes[one] in joined)], merged))
    return scopes


def _passes_buckets(node: tree.Node, position: int) -> bool:
    """Return True if the values of ``le`` in an operand can affect which values of ``le`` the result has."""
    if isinstance(node, tree.Call):
        return node.name not in _HISTOGRAM_FUNCTIONS
    if isinstance(node, tree.Binary) and node.operator != "or":
        is_matched_by_bound = (BOUND_LABEL in node.matching.names) != node.matching.excludes
        return is_matched_by_bound or position == (node.many == "right")
    return True


def _new_scope(number: int, node: tree.Node) -> Scope:
    """Return the scope of an operand. Series are kept apart only in forms such as ``sum by (le, job) (rate(…))``."""
    scope = Scope(number, excludes=True)
    if isinstance(node, tree.Aggregation) and node.parameter is None:
        scope, node = Scope(number, node.grouping.names, node.grouping.excludes), node.operand
    if isinstance(node, tree.Call) and len(node.arguments) == 1:
        node = node.arguments[0]
    return scope if isinstance(node, tree.Selector | tree.RangeSelector) else Scope(number)
