"""The functions of range vectors that contain native histograms."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql.evaluation.native.context import UNDEFINED, Context, defined
from dsdbd.promql.evaluation.range_functions import LAST, extrapolation
from dsdbd.promql.evaluation.reducers import Ranges
from dsdbd.promql.evaluation.vector import Vector
from dsdbd.promql.evaluation.windows import Apply, WindowFunction, Windows
from dsdbd.promql.histograms import arithmetic
from dsdbd.promql.histograms.references import Floats, is_histogram, references, rows_of
from dsdbd.promql.histograms.table import spread, starts_of
from dsdbd.promql.reading.samples import Samples
from dsdbd.promql.reading.stretches import differ

_IGNORE_VALUES = frozenset(f"{name}_over_time" for name in ("absent", "count", "first", "last", "present"))


def over_samples(
    context: Context,
    name: str,
    of_floats: WindowFunction,
    samples: Samples,
    apply: Apply,
) -> Vector:
    """Compute a function, given its implementation for floats. ``apply`` finds the windows."""
    mask = is_histogram(samples.values)
    if name in _IGNORE_VALUES or not mask.any():
        return apply([samples], of_floats)
    context = context.about(samples.labels)
    if name in ("changes", "resets"):
        return apply([samples], WindowFunction(partial(_count_pairs, context, name)))
    if name in _OF_HISTOGRAMS:
        compute = partial(_by_kind, context, name, of_floats)
        return defined(apply([samples], of_floats._replace(compute=compute, natively=None)))
    floats = samples.where(~mask)
    if (apply([floats], LAST).present & apply([samples.where(mask)], LAST).present).any():
        kinds = "both floats and histograms"
        context.inform(f"ignored histograms in a range containing {kinds} for metric name {context.metric}")
    return apply([floats], of_floats)


def _by_kind(context: Context, name: str, of_floats: WindowFunction, windows: Windows) -> Floats:
    """Compute the windows that have only floats and those that have only histograms."""
    values, first, end = windows.ranges
    if name.endswith(("idelta", "irate")):
        first = end - 2
    histograms, results = _within(is_histogram(values), first, end), np.full(len(end), UNDEFINED)
    if (histograms % (end - first)).any():
        context.warn(f"encountered a mix of histograms and floats for metric name {context.metric}")
    for chosen, compute in (
        (histograms == 0, of_floats.compute),
        (histograms == end - first, partial(_OF_HISTOGRAMS[name], context)),
    ):
        if chosen.any():
            ranges = Ranges(values, first[chosen], end[chosen])
            results[chosen] = compute(windows._replace(ranges=ranges, step=windows.step[chosen]))
    return results


def _within(mask: Bools, first: Int64s, end: Int64s) -> Int64s:
    totals: Int64s = np.append(0, np.cumsum(mask))
    return totals[end] - totals[first]


def _histogram_pairs(values: Floats) -> tuple[Int64s, Int64s, Int64s]:
    """Return the positions of the histograms that are followed by a histogram, and the rows of both."""
    mask = is_histogram(values)
    at = np.flatnonzero(mask[:-1] & mask[1:])
    return at, rows_of(values[at]), rows_of(values[at + 1])


def _count_pairs(context: Context, name: str, windows: Windows) -> Floats:
    values, first, end = windows.ranges
    at, previous, current = _histogram_pairs(values)
    holds = np.diff(is_histogram(values)) | (differ if name == "changes" else np.greater)(values[:-1], values[1:])
    if name == "changes":
        holds[at] = ~arithmetic.are_equal(context.table, previous, current)
    else:
        holds[at] = arithmetic.are_resets(context.table, previous, current)
    return _within(holds, first, end - 1).astype(np.float64)


def _change(context: Context, ranges: Ranges, is_counter: bool) -> arithmetic.Sums:
    """Subtract the first histogram of each window from the last, and add the histogram before each counter reset."""
    table, (values, first, end) = context.table, ranges
    at, previous, current = _histogram_pairs(values)
    is_gauge = np.zeros(len(values), np.bool_)
    is_gauge[at], is_gauge[at + 1] = table.heads["is_gauge"][previous], table.heads["is_gauge"][current]
    if _within(is_gauge, first, end).any() if is_counter else not (is_gauge[first] & is_gauge[end - 1]).all():
        context.warn(f"this native histogram metric is not a {'counter' if is_counter else 'gauge'}: {context.metric}")
    before = at[arithmetic.are_resets(table, previous, current)] if is_counter else at[:0]
    # A first histogram that precedes a reset cancels out, so its layout must not affect the result.
    low = before.searchsorted(first + 1)
    resets, has_first = before.searchsorted(end - 1) - low, before.searchsorted(first) == low
    sizes = 1 + has_first + resets
    starts, members, weights = starts_of(sizes), np.repeat(end - 1, sizes), np.ones(int(sizes.sum()))
    members[starts[has_first] + 1], weights[starts[has_first] + 1] = first[has_first], -1.0
    members[spread(starts + 1 + has_first, resets)] = before[spread(low, resets)]
    change = arithmetic.sums(table, rows_of(values[members]), sizes, weights)
    table.heads["is_gauge"][change.rows] = True
    return change


def _extrapolated(context: Context, windows: Windows, *, is_counter: bool, per_second: bool) -> Floats:
    table, change = context.table, _change(context, windows.ranges, is_counter)
    results = context.values(change, "subtraction")
    counts = table.magnitudes(windows.ranges.values[windows.ranges.first]), table.magnitudes(results)
    factors = extrapolation(windows, *counts, is_counter=is_counter, per_second=per_second)
    arithmetic.rescale(table, change, np.multiply, factors[change.exists])
    return results


def _instant(context: Context, windows: Windows, *, is_counter: bool) -> Floats:
    change = _change(context, windows.ranges, is_counter)
    if is_counter:
        arithmetic.rescale(context.table, change, np.divide, windows.last_interval_s()[change.exists])
    return context.values(change, "subtraction")


def _total(context: Context, windows: Windows, *, is_mean: bool = False, per_second: bool = False) -> Floats:
    values, first, end = windows.ranges
    add = arithmetic.means if is_mean else arithmetic.sums
    total = add(context.table, rows_of(values[spread(first, end - first)]), end - first)
    if per_second:
        arithmetic.rescale(context.table, total, np.divide, np.full(len(total.rows), windows.range_ms / 1000))
    return context.values(total, "aggregation")


def _last_per_second(context: Context, windows: Windows) -> Floats:
    rows = rows_of(LAST.compute(windows))
    return references(arithmetic.scaled(context.table, rows, np.divide, windows.last_interval_s()))


_OF_HISTOGRAMS: dict[str, Callable[[Context, Windows], Floats]] = {
    "avg_over_time": partial(_total, is_mean=True),
    "delta": partial(_extrapolated, is_counter=False, per_second=False),
    "idelta": partial(_instant, is_counter=False),
    "increase": partial(_extrapolated, is_counter=True, per_second=False),
    "irate": partial(_instant, is_counter=True),
    "rate": partial(_extrapolated, is_counter=True, per_second=True),
    "sum_over_time": _total,
    "delta increase": _total,
    "delta irate": _last_per_second,
    "delta rate": partial(_total, per_second=True),
    "delta resets": lambda _, windows: np.zeros(len(windows.step)),
}
"""The names that start with "delta " are the functions of ``OF_DELTAS``."""
