"""Derives what an expression demands of downsampling summaries (see ``query.summaries``)."""

from __future__ import annotations

from itertools import pairwise
from typing import TypeAlias

from msgspec.structs import replace

from dsdbd.limits import MAX_STATEMENT_CACHE_BYTES
from dsdbd.model.memo import Memo, MemoLimit
from dsdbd.model.timestamps import MAX_TIME_NS
from dsdbd.promql.labels import Matcher
from dsdbd.promql.syntax import tree
from dsdbd.query.logical_plan import Demands, Expr, Lit, Op, Shape
from dsdbd.query.summaries.demands import DemandBuilder, Value

SAMPLE = "sample"
COUNTERS = ("increase", "irate", "rate")
_CHANGES = (*COUNTERS, "delta", "deriv", "idelta", "predict_linear")
_AGGREGATES = {"avg": "mean", "stdvar": "stddev", "present": "count", "absent": "count"}
_COMPARISONS = ("==", "!=", "<", "<=", ">", ">=")
_SELECT_SAMPLES = ("min_over_time", "max_over_time", "first_over_time", "last_over_time")
SelectorDemands: TypeAlias = dict[tuple[tuple[Matcher, ...], str], Demands]


def function_demands(function: str, range_ms: int) -> Demands:
    """Return the demands of a single function, for a coordinator that has not sent those of the whole expression."""
    builder = DemandBuilder()
    _over_time(builder, function, Value.of_field(SAMPLE), range_ms)
    return _demands(builder, function, shows_samples=False)


def _demands(builder: DemandBuilder, function: str, *, shows_samples: bool) -> Demands:
    """Return the demands of a selector. Gaps would change any result that combines samples, so these keep estimates."""
    demands = builder.demands()
    shape, times = demands.shapes.get(SAMPLE, Shape()), "" if function or not shows_samples else "value"
    shape = replace(shape, states_ns=int(shows_samples), totals=False, times=times)
    return replace(demands, shapes={SAMPLE: shape}, filters_states=shows_samples)


def _keeps_samples(node: tree.Node, operand: tree.Node) -> bool:
    """Return True if each result of a node depends on a single sample of the operand."""
    if isinstance(node, tree.Call):
        is_range = isinstance(operand, tree.RangeSelector | tree.Subquery)
        return node.name in _SELECT_SAMPLES if is_range else node.name not in ("absent", "scalar", "histogram_quantile")
    if isinstance(node, tree.Binary):
        return _constant(node.right if operand is node.left else node.left) is not None
    return not isinstance(node, tree.Aggregation)


def _selector_demands(expression: tree.Node) -> SelectorDemands:
    """Return the demands of the selectors, by their matchers and their ``Selection.function``."""
    builders: dict[tuple[tuple[Matcher, ...], str], DemandBuilder] = {}
    combined = set()
    paths: list[tuple[tree.Node, ...]] = [(expression,)]
    while paths:
        node = (path := paths.pop())[0]
        paths += [(child, *path) for child in tree.children(node)]
        if isinstance(node, tree.Selector | tree.RangeSelector):
            function = "last_over_time" if isinstance(node, tree.Selector) else node.function
            builder, value = builders.setdefault((node.matchers, function), DemandBuilder()), Value.of_field(SAMPLE)
            for operand, parent in pairwise(path):
                value = _apply(builder, parent, operand, value) if value.fields else value
                if not _keeps_samples(parent, operand):
                    combined.add((node.matchers, function))
    return {key: _demands(builder, key[1], shows_samples=key not in combined) for key, builder in builders.items()}


selector_demands = Memo(
    _selector_demands, lambda expression, _: 4 * len(repr(expression)), MemoLimit(MAX_STATEMENT_CACHE_BYTES // 4)
).__getitem__
"""The cache is bounded by size, because a selector can list megabytes of values."""


def _apply(builder: DemandBuilder, node: tree.Node, operand: tree.Node, value: Value) -> Value:
    """Return the value of a node, given the value of one of its operands."""
    if isinstance(node, tree.Call):
        return _call(builder, node, operand, value)
    if isinstance(node, tree.Negation):
        return builder.operate("-", Value(expr=Lit(0)), value)
    if isinstance(node, tree.Aggregation):
        if node.name == "count_values":
            builder.require("values", value, f"{node.name}()")
        if node.name in ("count", "count_values", "group"):
            return Value()
        return value._replace(origin=value.origin or "series") if node.name in ("sum", "stddev", "stdvar") else value
    if not isinstance(node, tree.Binary) or node.operator in ("and", "or", "unless", *tree.TRIMS):
        return value
    if (other := _constant(node.right if operand is node.left else node.left)) is None:
        return value._replace(origin=value.origin or "series")
    operands = (value, Value(expr=other))[:: 1 if operand is node.left else -1]
    result = builder.operate("=" if node.operator == "==" else node.operator, *operands)
    if node.operator not in _COMPARISONS:
        return result
    if value.origin != "series":  # One series' extremes do not bound a combination of series.
        builder.select(result, None, "this comparison")
    return Value() if node.returns_bool else value


def _constant(node: tree.Node) -> Expr | None:
    if isinstance(node, tree.Binary) and (left := _constant(node.left)) and (right := _constant(node.right)):
        return Op(node.operator, left, right)
    return Lit(node) if isinstance(node, float) else None


def _call(builder: DemandBuilder, node: tree.Call, operand: tree.Node, value: Value) -> Value:
    if isinstance(operand, tree.RangeSelector | tree.Subquery):
        return _over_time(builder, node.name, value, operand.range_ms)
    if node.name in ("timestamp", "absent"):
        return Value()
    return value if node.name.startswith(("label_", "sort", "clamp", "round")) else builder.operate(node.name, value)


def _over_time(builder: DemandBuilder, function: str, value: Value, range_ms: int) -> Value:
    range_ns, name = min(range_ms * 10**6, MAX_TIME_NS), function.removesuffix("_over_time") or "last"
    if function in _CHANGES:
        # A counter rises at a steady rate, whatever its resets, so a condition applies to that rate.
        return builder.change(value)._replace(bucket_ns=range_ns, origin="series" if function in COUNTERS else "change")
    if function == "resets":
        builder.require("direction", value, "resets() of values that both rise and fall")
        return Value()
    builder.forget_arithmetic()
    return builder.aggregate(_AGGREGATES.get(name, name), value, range_ns, f"{function}()")
