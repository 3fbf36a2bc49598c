"""Decides whether downsampling changes the result of a query, and words the warning if it does."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.errors import NeedsRawPoints
from dsdbd.influxql.durations import format_duration
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.execution.summary_scan import EXACT_FUNCTIONS, needs_raw_points
from dsdbd.query.logical_plan import Expr, Lit, Op, SelectPlan, Slot
from dsdbd.query.plan.subqueries import NestedPlan
from dsdbd.query.plan.subquery_scope import read_range

_SAMPLED_BUCKETS = 64
"""The number of times in a downsampled range at which bucket boundaries are checked, because UTC offsets vary."""
_OUTER_FUNCTIONS: Mapping[tuple[str, ...], str] = {
    **{(name,): name for name in ("sum", "mean", "min", "max", "first", "last")},
    **dict.fromkeys((("count",), ("raw", "difference"), ("raw", "non_negative_difference")), "sum"),
}
"""For a function and its transformations, the aggregate that combines its results over time."""


class DownsampledRange(NamedTuple):
    """An inclusive time range in which a measurement is downsampled."""

    measurement: str
    min_ns: int
    max_ns: int
    interval_ns: int

    def cuts_interval(self, boundary_ns: int) -> bool:
        """Return True if the boundary just before a timestamp is inside one of the range's intervals."""
        return self.min_ns < boundary_ns <= self.max_ns and boundary_ns % self.interval_ns != 0


class Loss(NamedTuple):
    """The reason why a result differs from the result on raw points.

    ``omits_rows`` means that the result has fewer rows, and ``omits_points`` that these rows are not aggregates.
    ``outer_functions`` lists the aggregates of these rows that are nevertheless meaningful.
    """

    where: DownsampledRange
    omits_rows: bool
    omits_points: bool = False
    outer_functions: frozenset[str] = frozenset()

    def warning(self) -> str:
        """Return the warning for the client."""
        interval = format_duration(self.where.interval_ns)
        start = f'measurement "{self.where.measurement}" is downsampled to {interval} in part of the time range'
        if self.omits_points and "sum" in self.outer_functions:
            return f"{start}, where only the sum of each series' differences over whole intervals is exact"
        if self.omits_rows:
            return (
                f"{start}, where the result is based on one point per {interval}; for exact results, aggregate by a "
                f"multiple of {interval}"
            )
        return (
            f"{start}, and a time bound or bucket boundary is not a multiple of {interval} in UTC; an interval "
            "that it divides counts on only one side"
        )


def loss_of(plan: SelectPlan, ranges: Sequence[DownsampledRange], *, is_sql_aggregate: bool = False) -> Loss | None:
    """Return how downsampling changes the result of a plan, or None."""
    is_filtered = any(one.filter_fields for source in plan.sources for one in source.measurements)
    is_copy = not (plan.calls or is_filtered) and any(is_summary_field(ref.name) for ref in plan.refs)
    is_aggregate = (bool(plan.calls) or is_sql_aggregate) and all(one.function in EXACT_FUNCTIONS for one in plan.calls)
    has_other_fields = any(ref.type not in ("tag", "unknown") for ref in plan.refs)
    found, ranges_read = None, [*plan.ranges, *map(read_range, plan.by_time())]
    for one in ranges:
        read = [(low, high) for low, high in ranges_read if max(low, one.min_ns) <= min(high, one.max_ns)]
        if read and not is_copy and (not is_aggregate or has_other_fields or 0 < plan.interval_ns < one.interval_ns):
            return Loss(one, omits_rows=True, omits_points=not is_aggregate, outer_functions=_outer_functions(plan))
        if any(_cuts_intervals(plan, one, low, high) for low, high in read):
            found = Loss(one, omits_rows=False)
    return found


def _outer_functions(plan: SelectPlan) -> frozenset[str]:
    """Return the aggregates of a plan's rows that remain meaningful if there is only one row per interval."""
    if not plan.calls:
        return frozenset({"last"})
    if plan.fill not in ("null", "none") or not all(_is_scaled(column.expr) for column in plan.columns):
        return frozenset()
    names = {_OUTER_FUNCTIONS.get((call.function, *(one.name for one in call.transforms)), "") for call in plan.calls}
    return frozenset(names if len(names) == 1 else ())


def _is_scaled(expr: Expr) -> bool:
    """Return True if an expression is a column, multiplied or divided by positive constants."""
    match expr:
        case Op("*" | "/", inner, Lit(int(factor) | float(factor))) | Op("*", Lit(int(factor) | float(factor)), inner):
            return factor > 0 and _is_scaled(inner)
    return isinstance(expr, Slot)


def _cuts_intervals(plan: SelectPlan, where: DownsampledRange, low: int, high: int) -> bool:
    boundaries = [*([low] if low > MIN_TIME_NS else []), *([high + 1] if high < MAX_TIME_NS else [])]
    if plan.interval_ns:
        first, last = max(low, where.min_ns), min(high, where.max_ns)
        times = [first + (last - first) * number // _SAMPLED_BUCKETS for number in range(_SAMPLED_BUCKETS + 1)]
        boundaries += [one for one in np.unique(plan.bucket_bounds(np.array(times))).tolist() if first < one <= last]
    return any(map(where.cuts_interval, boundaries))


def statement_warning(
    plans: Sequence[NestedPlan], ranges_of: Callable[[SelectPlan], Sequence[DownsampledRange]], *, is_stored: bool
) -> str:
    """Return the warning for an InfluxQL statement, or an empty string if its result is exact.

    ``is_stored`` is true for SELECT INTO. Raises RequestError if the result would be misleading.
    """
    losses = [loss for nested in plans if (loss := _nested_loss(nested, ranges_of)) is not None]
    stores_points = is_stored and all(call.function == "raw" for nested in plans for call in nested.plan.calls)
    for loss in losses:
        if stores_points and loss.omits_points and "sum" not in loss.outer_functions:
            raise NeedsRawPoints(
                f'measurement "{loss.where.measurement}" is downsampled in part of the time range, so this statement '
                "would copy only the last point of each interval; use SELECT * INTO with GROUP BY * and without a "
                "condition on fields, or use aggregates"
            )
    return losses[0].warning() if losses else ""


def _nested_loss(nested: NestedPlan, ranges_of: Callable[[SelectPlan], Sequence[DownsampledRange]]) -> Loss | None:
    """Return how downsampling changes the result of a statement and its subqueries, or None.

    Raises RequestError if the statement aggregates the incomplete rows of a subquery in a misleading way.
    """
    plan = nested.stored()
    losses = [loss_of(plan, ranges_of(plan))]
    for number, inner in enumerate(nested.inner):
        loss = _nested_loss(inner, ranges_of) if nested.reads(number) else None
        losses.append(_through(nested.plan, inner, loss) if loss is not None and loss.omits_rows else loss)
    found = [loss for loss in losses if loss is not None]
    worst = max(found, key=lambda one: (one.omits_points, one.omits_rows), default=None)
    return worst if worst is None or len(found) == 1 else worst._replace(outer_functions=frozenset())


def _through(plan: SelectPlan, inner: NestedPlan, loss: Loss) -> Loss:
    """Return the loss of a statement whose subquery has too few rows. Raises NeedsRawPoints."""
    filtered = {name for source in plan.sources for one in source.measurements for name in one.filter_fields}
    allowed = loss.outer_functions if filtered.isdisjoint(inner.output_names) else frozenset()
    # With equal buckets, the statement combines only series, each of which has its row in the same bucket.
    combines_series = not loss.omits_points and 0 < plan.interval_ns == inner.plan.interval_ns
    for call in () if combines_series else plan.calls:
        if call.function not in (*allowed, "raw"):
            raise needs_raw_points(f"{call.function.removeprefix('count_')}() of this subquery", loss.where.measurement)
    is_linear = all(_is_scaled(one.expr) for one in plan.columns) and not any(one.transforms for one in plan.calls)
    return loss._replace(outer_functions=allowed if is_linear and not combines_series else frozenset())
