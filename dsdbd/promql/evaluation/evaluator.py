"""Evaluates the nodes of a syntax tree."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from functools import partial
from typing import Any

import numpy as np

from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.evaluation import aggregations, histograms, label_functions, operators, range_functions
from dsdbd.promql.evaluation.budget import Budget
from dsdbd.promql.evaluation.range_functions import KEEP_NAME, LAST, LAST_TIMESTAMP, OF_DELTAS, RANGE_FUNCTIONS
from dsdbd.promql.evaluation.replica_windows import without_switches
from dsdbd.promql.evaluation.steps import Query, Steps
from dsdbd.promql.evaluation.stretch_functions import over_stretches
from dsdbd.promql.evaluation.value_functions import VALUE_FUNCTIONS
from dsdbd.promql.evaluation.vector import Groups, Vector
from dsdbd.promql.evaluation.windows import Apply, WindowFunction, over_windows
from dsdbd.promql.labels import DELTA
from dsdbd.promql.reading.runs import Floats
from dsdbd.promql.reading.samples import Samples, SeriesRuns, is_stale
from dsdbd.promql.reading.selection import Selection
from dsdbd.promql.syntax import tree

Value = Vector | Floats | Samples | str
"""An instant vector, a scalar with one value per step, a range vector at a single step, or a string."""
HISTOGRAM_STATISTICS = frozenset(f"histogram_{name}" for name in ("avg", "count", "stddev", "stdvar", "sum"))
"""The functions that ignore everything but native histograms."""
_OTHER_RANGE_FUNCTIONS = frozenset(("absent_over_time", "predict_linear", "quantile_over_time"))
_INEFFECTIVE_SORT = "PromQL warning: sort is ineffective for range queries since results are always ordered by labels"
FUNCTIONS = frozenset(
    (
        *(*RANGE_FUNCTIONS, *_OTHER_RANGE_FUNCTIONS, *VALUE_FUNCTIONS, *HISTOGRAM_STATISTICS),
        *("absent", "histogram_fraction", "histogram_quantile", "label_join", "label_replace", "pi", "scalar"),
        *("sort", "sort_desc", "time", "timestamp", "vector"),
    )
)


class Evaluator:
    """Evaluates a query, given the samples of its ``Query.selections``. ``notes`` collects warnings.

    The parser has checked the types of all operands and arguments. ``known`` holds values that have been computed in
    batches, by the ID of the node and its steps. The selectors in these nodes need no samples.
    """

    def __init__(
        self,
        query: Query,
        samples: Mapping[Selection, SeriesRuns],
        budget: Budget,
        known: Mapping[tuple[int, Steps], Vector],
    ) -> None:
        self._known = known
        self._query = query
        self._samples = samples
        self._budget = budget
        self.notes: set[str] = set()
        self.known_deltas: set[Selection] = set()
        """The selections within the ``known`` values that have read series with delta temporality."""

    def run(self, node: tree.Node, steps: Steps) -> Value:
        """Return the value of a node. Raises EvaluationError and the errors of ``Budget``."""
        with np.errstate(all="ignore"):
            if isinstance(node, tree.RangeSelector):
                samples = self._samples[self._query.selection(node, steps)].joined()
                return samples if node.keeps_stale_markers else samples.without_stale_markers()
            if isinstance(node, tree.Subquery):
                return self._subquery(node, steps)
            value: Value = self._value(node, steps)
            return value

    def parameter(self, node: tree.Aggregation, steps: Steps) -> Any:
        """Return the value of an aggregation's parameter, or None if it has none."""
        value: Any = None if node.parameter is None else self.run(node.parameter, steps)
        return self._fractions(value) if node.name == "quantile" else value

    def _value(self, node: tree.Node, steps: Steps) -> Any:
        if self._known and (id(node), steps) in self._known:
            return self._known[id(node), steps]
        if isinstance(node, str):
            return node
        if isinstance(node, tree.Selector):
            return self._latest(node, steps).pruned()
        self._budget.allocate(1, steps.size)
        value: Vector | Floats
        if isinstance(node, float):
            value = np.full(steps.size, node)
        elif isinstance(node, tree.Call):
            value = self._call(node, steps)
        elif isinstance(node, tree.Aggregation):
            *parameters, operand = self._values(tree.children(node), steps)
            value = self._aggregate(node, operand, parameters)
        elif isinstance(node, tree.Binary):
            value = self._binary(node, *self._values((node.left, node.right), steps))
        else:
            assert isinstance(node, tree.Negation), "only functions accept range vectors"
            value = self._value(node.operand, steps)
            value = self._negated(value).unnamed() if isinstance(value, Vector) else -value
        return value.pruned() if isinstance(value, Vector) else value

    def _values(self, nodes: tuple[tree.Node, ...], steps: Steps) -> list[Any]:
        """Evaluate several operands, accounting for the earlier results while the later ones are computed."""
        values, held = [], self._budget.held_cells
        for node in nodes:
            values.append(value := self._value(node, steps))
            self._budget.held_cells += value.values.size if isinstance(value, Vector) else steps.size
        self._budget.held_cells = held
        for value in values:
            if isinstance(value, Vector):
                self._budget.allocate(*value.values.shape)
        return values

    def _binary(self, node: tree.Binary, left: Vector | Floats, right: Vector | Floats) -> Vector | Floats:
        return operators.apply(node, left, right, self._budget)

    def _negated(self, vector: Vector) -> Vector:
        return vector._replace(values=-vector.values)

    # --- selectors and subqueries

    def _latest(self, node: tree.Selector, steps: Steps, function: WindowFunction = LAST) -> Vector:
        """Return a function of each series' latest sample within the lookback period, unless the series has ended."""
        runs = self._samples[self._query.selection(node, steps)]
        windows = self._query.window_ends(node.shift, steps), self._query.lookback_ms
        self._budget.allocate(len(runs.labels), steps.size)
        latest = over_windows(runs.blocks(), *windows, LAST, self._budget)
        result = latest if function is LAST else over_windows(runs.blocks(), *windows, function, self._budget)
        return Vector(result.labels, result.values, latest.present & ~is_stale(latest.values))

    def _subquery(self, node: tree.Subquery, steps: Steps) -> Samples:
        """Return the samples in any window of a subquery."""
        inner = self._query.inner_steps(node, steps)
        if not inner.size:
            return SeriesRuns([]).joined()
        vector: Vector = self._value(node.inner, inner)
        return vector.samples(inner.times_ms())

    def _over_ranges(
        self, node: tree.RangeSelector | tree.Subquery, steps: Steps, size: int, name: str, function: WindowFunction
    ) -> Vector:
        """Apply a function to the windows of a range selector or subquery, at the first ``size`` steps."""
        source: SeriesRuns | Samples
        if isinstance(node, tree.RangeSelector):
            source = runs = self._samples[self._query.selection(node, steps)]
            blocks: Iterable[Samples] = map(Samples.without_stale_markers, runs.blocks())
        else:
            source = samples = self._subquery(node, steps)
            blocks = [samples]
            if name in OF_DELTAS:
                self._reject_deltas(name, node, steps, samples)
        self._budget.allocate(len(source.labels), size)
        ends = self._query.window_ends(node.shift, steps.part(0, size))

        def apply(chosen: Iterable[Samples], applied: WindowFunction) -> Vector:
            return over_windows(chosen, ends, node.range_ms, applied, self._budget)

        if isinstance(source, SeriesRuns) and source.stretches is not None:
            return over_stretches(name, source.stretches, apply).pruned()
        if name not in OF_DELTAS or not any(is_delta := [DELTA in labels for labels in source.labels]):
            vector = self._over_blocks(name, function, blocks, apply)
            if isinstance(source, SeriesRuns) and source.outages:
                compute = partial(self._over_blocks, name, function, apply=apply)
                vector = without_switches(vector, source.outages, apply, compute)
            return vector.pruned()
        samples = runs.joined().without_stale_markers()
        mask = np.repeat(is_delta, np.diff(samples.offsets))
        totals = self._over_blocks(name, function, [samples.where(~mask).pruned()], apply)
        deltas = self._over_blocks(f"delta {name}", OF_DELTAS[name], [samples.where(mask).pruned()], apply)
        return Vector.stacked([totals, deltas]).pruned()

    def _over_blocks(self, _name: str, function: WindowFunction, blocks: Iterable[Samples], apply: Apply) -> Vector:
        return apply(blocks, function)

    def _reject_deltas(self, name: str, node: tree.Subquery, steps: Steps, result: Samples) -> None:
        """Raise EvaluationError if a subquery has read increments, which its steps repeat or skip."""
        selections = self._query._replace(expression=node).selections(steps)
        read = [self._samples[one].labels for one in selections if one in self._samples]
        has_deltas = any(DELTA in labels for series in (result.labels, *read) for labels in series)
        if has_deltas or not self.known_deltas.isdisjoint(selections):
            raise EvaluationError(
                f'{name}() cannot use a subquery of series with temporality="delta", because a subquery repeats or '
                f"skips their increments; apply the function to the series first, as in sum({name}(x[5m]))"
            )

    def _range_call(self, node: tree.Call, steps: Steps) -> Vector:
        is_quantile = node.name == "quantile_over_time"
        source = node.arguments[is_quantile]
        assert isinstance(source, tree.RangeSelector | tree.Subquery)
        is_constant = source.shift.at is not None
        if is_quantile:
            fractions = self._fractions(self._value(node.arguments[0], steps))
            function = range_functions.quantile_over_time(fractions)
            is_constant = is_constant and bool((fractions == fractions[0]).all())
        elif node.name == "predict_linear":
            seconds = self._value(node.arguments[1], steps)
            function, is_constant = range_functions.predict_linear(steps.times_ms().astype(np.float64), seconds), False
        else:
            function = RANGE_FUNCTIONS.get(node.name, LAST)
        vector = self._over_ranges(source, steps, 1 if is_constant else steps.size, node.name, function)
        if is_constant:
            self._budget.allocate(len(vector.labels), steps.size)
            vector = Vector(vector.labels, vector.values.repeat(steps.size, 1), vector.present.repeat(steps.size, 1))
        if node.name == "absent_over_time":
            return label_functions.absent(vector, source.matchers if isinstance(source, tree.RangeSelector) else ())
        return vector if node.name in KEEP_NAME else vector.distinct_unnamed()

    # --- functions and aggregations

    def _call(self, node: tree.Call, steps: Steps) -> Vector | Floats:
        name = node.name
        if name in RANGE_FUNCTIONS or name in _OTHER_RANGE_FUNCTIONS:
            return self._range_call(node, steps)
        if name == "timestamp" and isinstance(node.arguments[0], tree.Selector):
            return self._latest(node.arguments[0], steps, LAST_TIMESTAMP).unnamed()
        if name in ("time", "pi"):
            return steps.times_ms() / 1000 if name == "time" else np.full(steps.size, np.pi)
        # The date functions default to the evaluation time.
        arguments = self._values(node.arguments, steps) or [scalar_vector(steps.times_ms() / 1000)]
        return self._of_values(node, arguments, steps)

    def _of_values(self, node: tree.Call, arguments: list[Any], steps: Steps) -> Vector | Floats:
        name = node.name
        if name in HISTOGRAM_STATISTICS:
            return Vector.empty(steps.size)
        if name in VALUE_FUNCTIONS:
            labels, values, present = arguments[0]
            if name == "clamp":
                present = present & ~(arguments[2] < arguments[1])
            return Vector(labels, VALUE_FUNCTIONS[name](values, *arguments[1:]), present).unnamed()
        return self._other_call(node, arguments, steps)

    def _other_call(self, node: tree.Call, arguments: list[Any], steps: Steps) -> Vector | Floats:
        first = arguments[0]
        match node.name:
            case "absent":
                operand = node.arguments[0]
                return label_functions.absent(first, operand.matchers if isinstance(operand, tree.Selector) else ())
            case "histogram_fraction" | "histogram_quantile":
                return self._estimates(arguments[-1], arguments[:-1]).unnamed()
            case "label_join":
                return label_functions.label_join(first, self._budget, *arguments[1:])
            case "label_replace":
                return label_functions.label_replace(first, self._budget, *arguments[1:])
            case "scalar":
                return np.where(first.present.sum(axis=0) == 1, first.values.sum(axis=0, where=first.present), np.nan)
            case "sort" | "sort_desc":
                if steps.size > 1:
                    self.notes.add(_INEFFECTIVE_SORT)
                keys = first.values[:, 0]
                ordered: Vector = first.take(np.argsort(keys if node.name == "sort" else -keys, kind="stable"))
                return ordered
            case "timestamp":
                seconds = np.tile(steps.times_ms() / 1000, (len(first.labels), 1))
                return Vector(first.labels, seconds, first.present).unnamed()
        assert node.name == "vector", "the parser accepts only the FUNCTIONS"
        return scalar_vector(first)

    def _estimates(self, vector: Vector, parameters: list[Floats]) -> Vector:
        """Return a quantile of each histogram, or the fraction between two limits."""
        if len(parameters) == 1:
            return histograms.histogram_quantile(vector, self._fractions(parameters[0]), self.notes)
        return histograms.histogram_fraction(vector, parameters[0], parameters[1], self.notes)

    def _aggregate(self, node: tree.Aggregation, vector: Vector, parameters: list[Any]) -> Vector:
        if node.name == "count_values":
            return aggregations.count_values(vector, node.grouping, parameters[0], self._budget)
        if node.name == "quantile":
            return aggregations.quantile(vector, node.grouping, self._fractions(parameters[0]))
        if parameters:
            return aggregations.extremes(vector, node.grouping, parameters[0], largest=node.name == "topk")
        return aggregations.reduce(node.name, vector, Groups.by(vector.labels, node.grouping))

    def _fractions(self, fractions: Floats) -> Floats:
        """Return the parameter of a quantile function, adding a warning if it is out of range."""
        for value in fractions[~((fractions >= 0) & (fractions <= 1))][:1].tolist():
            shown = "NaN" if np.isnan(value) else f"{value:g}"
            self.notes.add(f"PromQL warning: quantile value should be between 0 and 1, got {shown}")
        return fractions


def scalar_vector(values: Floats) -> Vector:
    """Convert a scalar to a vector that has one series without labels."""
    return Vector([()], values[None], np.ones((1, len(values)), np.bool_))
