"""Decides whether downsampling changes the result of a query, and words the warning if it does."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.influxql.durations import format_duration
from dsdbd.model.summary_fields import is_summary_field
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.execution.summary_scan import EXACT_FUNCTIONS, needs_raw_points
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.plan.subqueries import NestedPlan

_SAMPLED_BUCKETS = 64
"""The number of times in a downsampled range at which bucket boundaries are checked, because UTC offsets vary."""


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
    ``keeps_sums`` means that the rows are differences whose sum is nevertheless correct.
    """

    where: DownsampledRange
    omits_rows: bool
    omits_points: bool = False
    keeps_sums: bool = False

    def warning(self) -> str:
        """Return the warning for the client."""
        interval = format_duration(self.where.interval_ns)
        start = f'measurement "{self.where.measurement}" is downsampled to {interval} in part of the time range'
        if self.omits_rows:
            return (
                f"{start}, where the result is based on one point per {interval}; for exact results, aggregate by a "
                f"multiple of {interval}"
            )
        return (
            f"{start}, and a time bound or bucket boundary is not a multiple of {interval} in UTC; each interval "
            "counts as a whole at the time of its last point"
        )


def loss_of(plan: SelectPlan, ranges: Sequence[DownsampledRange], *, is_sql_aggregate: bool = False) -> Loss | None:
    """Return how downsampling changes the result of a plan, or None."""
    is_filtered = any(one.filter_fields for source in plan.sources for one in source.measurements)
    if not (plan.calls or is_filtered) and any(is_summary_field(ref.name) for ref in plan.refs):
        return None  # The query copies the summaries.
    losses = []
    for one in ranges:
        read = [(low, high) for low, high in plan.ranges if max(low, one.min_ns) <= min(high, one.max_ns)]
        if not read:
            continue
        if not (plan.calls or is_sql_aggregate) or any(call.function not in EXACT_FUNCTIONS for call in plan.calls):
            names = [[step.name for step in call.transforms] for call in plan.calls if call.function == "raw"]
            keeps_sums = bool(names) and all(each in (["difference"], ["non_negative_difference"]) for each in names)
            return Loss(one, omits_rows=True, omits_points=True, keeps_sums=keeps_sums)
        if 0 < plan.interval_ns < one.interval_ns or any(ref.type not in ("tag", "unknown") for ref in plan.refs):
            return Loss(one, omits_rows=True)
        if any(_cuts_intervals(plan, one, low, high) for low, high in read):
            losses.append(Loss(one, omits_rows=False))
    return losses[0] if losses else None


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
    for loss in losses:
        if is_stored and loss.omits_points and not loss.keeps_sums:
            raise RequestError(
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
        if loss is not None and loss.omits_rows and plan.calls:
            allowed = (
                {"last", *(["sum"] if loss.keeps_sums else [])}
                if loss.omits_points
                else EXACT_FUNCTIONS.keys() - {"count"}
            )
            for name in (call.function for call in plan.calls if call.function not in (*allowed, "raw")):
                raise needs_raw_points(f"{name.removeprefix('count_')}() of this subquery", loss.where.measurement)
            loss = Loss(loss.where, True, loss.omits_points and plan.calls[0].function == "raw")
        losses.append(loss)
    return max(filter(None, losses), key=lambda one: (one.omits_points, one.omits_rows), default=None)
