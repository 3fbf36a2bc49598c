"""Rejects a query if summaries do not meet its requirements."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import combinations
from typing import Any

import numpy as np

from dsdbd.errors import NeedsRawPoints
from dsdbd.model.scan import ScanChunk
from dsdbd.query.logical_plan import Demands, Expr, Requirement, Shape
from dsdbd.query.summaries.conditions import undecided
from dsdbd.query.summaries.field import FieldSummaries
from dsdbd.query.summaries.stored_rows import row_ages, row_counts

FAILING_QUERIES = (
    "these kinds of query will fail on summarized fields that are not states: (1) percentile, median, mode, distinct, "
    "top, bottom, sample and other functions of the distribution; (2) conditions on values, such as watts > 500, "
    "unless the limit is 0 or outside the range of each summary; (3) aggregates of relations between varying fields, "
    "such as max(a + b), or of nonlinear expressions, such as the mean of a * b; use EXCEPT to keep the raw points of "
    "a measurement"
)
"""The warning of EXPLAIN, which lists what ``check_requirements`` rejects."""
_MAX_ERROR = 0.05
_ADVICE = {
    "reading": "finish the upgrade from 0.4.0",
    "times": "round the timestamps to buckets that are longer than the distance between the points",
    "decided": "compare with 0 or with a limit outside the range of the values",
    "direction": "use time buckets that are multiples of the downsampling interval",
}
_USE_AGGREGATES = "use an aggregate such as the mean, minimum or maximum directly on the field"


def needs_raw_points(subject: str, measurement: str, advice: str = _USE_AGGREGATES, where: str = "") -> NeedsRawPoints:
    """Return the error for a part of a query whose result on downsampled data would be misleading."""
    return NeedsRawPoints(
        f'{subject} needs raw points, but measurement "{measurement}" is downsampled in part of the time range{where}; '
        f"query a more recent time range, or {advice}"
    )


def check_requirements(
    demands: Demands,
    chunk: ScanChunk,
    fields: Mapping[str, FieldSummaries],
    holds: Callable[[Expr], Any] | None = None,
) -> None:
    """Raise NeedsRawPoints if a summary does not meet a requirement. ``fields`` holds all fields that are read."""
    ages = row_ages(chunk)
    for one in demands.requirements:
        with np.errstate(all="ignore"):
            failures = _failures(one, fields, holds) & (ages >= one.bucket_ns)
        if one.condition is not None and demands.filters_states and failures.any():
            used = [fields[name] for name in one.fields if name in fields]
            has_estimates = np.any([field.is_lossy & ~field.hides_state for field in used], axis=0)
            if all(demands.shapes.get(name, Shape()).states_ns == 1 for name in one.fields):
                failures &= has_estimates | ~np.any([field.hides_state for field in used], axis=0)
        if failures.any():
            raise _failure(one.kind, one.subject, chunk, failures)


def check_reading(chunk: ScanChunk, fields: Mapping[str, FieldSummaries], bound_ns: int, *, is_start: bool) -> None:
    """Raise NeedsRawPoints, as 0.4.0 does, if the point next to a time bound is an estimate of a fluctuating field."""
    ages = row_ages(chunk)
    before_ns, spacing_ns = bound_ns - (chunk.time_ns - ages), ages // np.maximum(row_counts(chunk) - 1, 1)
    # If the time range has only the first or the last point of a summary, that point is real.
    is_divided = (before_ns > 0) & ((ages - before_ns + 1 if is_start else before_ns) > spacing_ns)
    with np.errstate(all="ignore"):
        failures = is_divided & np.any([_fluctuates(field) for field in fields.values() if field.is_number], axis=0)
    if failures.any():
        raise _failure("reading", "a single reading of a field that fluctuates", chunk, failures)


def _fluctuates(field: FieldSummaries) -> Any:
    is_wide = np.sqrt(field["m2"] * field.counts) > _MAX_ERROR * np.abs(field.floats("sum"))
    return field.is_lossy & is_wide & ~field.has_one_direction & ~field.has_one_reset


def _failure(kind: str, subject: str, chunk: ScanChunk, failures: Any) -> NeedsRawPoints:
    where = f", for example at {np.datetime64(int((chunk.time_ns - row_ages(chunk))[failures][0]) // 10**9, 's')}Z"
    return needs_raw_points(subject, chunk.series.measurement, _ADVICE.get(kind, _USE_AGGREGATES), where)


def _failures(one: Requirement, fields: Mapping[str, FieldSummaries], holds: Callable[[Expr], Any] | None) -> Any:
    used = [fields[name] for name in one.fields if name in fields]
    numbers = [field for field in used if field.is_number]
    if one.condition is not None:
        varies, is_unknown = undecided(one.condition, fields, holds)
        # A summary does not tell which values of one field belong to the points that another field selects.
        selected = fields.keys() if one.selected is None else fields.keys() & set(one.selected)
        others = np.any([fields[name].is_lossy for name in selected if name not in one.fields], axis=0)
        return is_unknown | (varies & (others | (sum(field.is_lossy for field in used) > int(one.kind == "decided"))))
    if one.kind in ("direction", "order"):
        return np.any([_turns(field, may_rise=one.kind == "direction") for field in used], axis=0)
    if one.kind == "times":
        return np.any([(field["area"] != 0) & ~field.runs("spacing")[0] for field in fields.values()], axis=0)
    if one.kind == "steady":
        return np.any([_may_correlate(field, field, one.bucket_ns) for field in numbers], axis=0)
    if one.kind == "product":
        return np.any([_may_correlate(*pair, one.bucket_ns) for pair in combinations(numbers, 2)], axis=0)
    is_lossy = np.any([field.is_lossy for field in used], axis=0)
    is_lossy &= one.kind != "rows"
    return is_lossy & (sum(field.varies for field in used) > 1) if one.kind == "pairs" else is_lossy


def _may_correlate(first: FieldSummaries, second: FieldSummaries, bucket_ns: int) -> Any:
    """Return the summaries in which the sum of two fields' products is uncertain, if that matters for the total."""
    both = first.valid & second.valid
    errors = np.where(
        both & (first.is_lossy | second.is_lossy), np.sqrt(first.variation(bucket_ns) * second.variation(bucket_ns)), 0
    )
    allowed = np.where(both, _MAX_ERROR * np.abs(first.floats("sum") * second.floats("sum")) / first.counts, 0)
    return (errors > allowed) & (errors.sum() > allowed.sum())


def _turns(field: FieldSummaries, *, may_rise: bool) -> Any:
    """Return the summaries whose values may rise and fall in an unknown order."""
    if not field.is_number:
        return field.is_lossy
    is_unknown_state = field.hides_state & ((field["fall"] > 0) | (not may_rise))
    return is_unknown_state | (field.is_lossy & ~field.has_one_direction & ~field.has_one_reset)
