"""Derives from the hints of a remote read query what Prometheus demands of downsampling summaries.

A hint names only the function or aggregation that directly encloses the selector. The demands are those of the same
expression in DSDB's PromQL, so both refuse the same functions and estimate the same samples.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from msgspec.structs import replace

from dsdbd.model.metric_storage import VALUE
from dsdbd.promql.evaluation.aggregations import AGGREGATIONS
from dsdbd.promql.evaluation.range_functions import RANGE_FUNCTIONS
from dsdbd.promql.summary_demands import COUNTERS, SAMPLE, selector_demands
from dsdbd.promql.syntax import tree
from dsdbd.query.logical_plan import Demands, Shape

if TYPE_CHECKING:
    from dsdbd.inputs.prometheus.read_request import Hints

_OF_RANGES = frozenset({*RANGE_FUNCTIONS, "double_exponential_smoothing", "holt_winters", "predict_linear"})


def hinted_demands(hints: Hints, span_ms: int) -> Demands:
    """Return the demands on the field ``value``. ``span_ms`` is the length of the query's time range."""
    demands = next(iter(selector_demands(_expression(hints, span_ms)).values()), Demands())
    shape = Shape(increase="reset") if hints.function in COUNTERS else demands.shapes.get(SAMPLE, Shape())
    # Hints have no constants, so no requirement has a condition that names the field.
    requirements = [replace(one, fields=[VALUE]) for one in demands.requirements if one.condition is None]
    return Demands(requirements, {VALUE: shape})


def _expression(hints: Hints, span_ms: int) -> tree.Node:
    name, selector = hints.function, tree.Selector((), tree.Shift())
    if name in AGGREGATIONS:
        return tree.Aggregation(name, selector, None, tree.Grouping(frozenset(), excludes=False))
    if name and (hints.range_ms > 0 or name in _OF_RANGES or name.endswith("_over_time")):
        # The range of a subquery is not sent, but it is no longer than the time range.
        range_ms = hints.range_ms if hints.range_ms > 0 else max(span_ms, 1)
        return tree.Call(name, (tree.RangeSelector((), tree.Shift(), range_ms, name),))
    return tree.Call(name, (selector,)) if name else selector
