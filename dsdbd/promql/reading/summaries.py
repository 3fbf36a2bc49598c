"""Replaces downsampling summaries with evenly spaced samples, so that short windows and the lookback period find data.

An interval gets its original number of samples, of which the first and the last are real. The values in between depend
on the function that reads them, and are chosen so that the function's result for the whole interval is unchanged.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

import numpy as np

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summaries import read_float_sums, read_state
from dsdbd.promql.errors import EvaluationError
from dsdbd.promql.reading.runs import Floats

_COUNTERS = ("increase", "irate", "rate")
_TRENDS = ("delta", "deriv", "idelta", "predict_linear")
_EXTREMES = {"min_over_time": "min", "max_over_time": "max"}
_NEED_RAW_SAMPLES = ("changes", "quantile_over_time", "resets", "stddev_over_time", "stdvar_over_time")


def needed_states(function: str) -> tuple[str, ...]:
    """Return the states that ``expand`` reads for a function."""
    if function in _COUNTERS:
        return "first", "reset"
    return ("first", _EXTREMES[function]) if function in _EXTREMES else ("first", "sum", "wraps", "min", "max")


def expand(
    chunk: ScanChunk, field: str, function: str, times_ns: tuple[int, int], charge: Callable[[int], None]
) -> ScanChunk | None:
    """Return the samples of a field in an inclusive time range, or None. Every row must have a value for the field.

    ``charge`` is called with the number of samples before they are allocated. Raises EvaluationError.
    """
    counts, ages = (read_state(chunk.fields, field, state).values for state in ("count", "firstage"))
    first_ns, steps = chunk.time_ns - ages, np.maximum(counts - 1, 1)
    step_ns = np.maximum(ages / steps, 1)
    low, high = ((np.clip(bound, first_ns, chunk.time_ns) - first_ns) / step_ns for bound in times_ns)
    start = low.astype(np.int64)
    sizes = np.maximum(np.minimum(high.astype(np.int64) + 2, counts) - start, 1)
    charge(int(sizes.sum()))
    offsets, row = np.cumsum(sizes) - sizes, np.repeat(np.arange(len(chunk)), sizes)
    position = np.arange(len(row)) + (start - offsets)[row]
    is_last = position == (counts - 1)[row]
    time_ns = np.where(is_last, chunk.time_ns[row], first_ns[row] + (position * step_ns[row]).astype(np.int64))
    is_inside = (time_ns >= times_ns[0]) & (time_ns <= times_ns[1])
    if function in _NEED_RAW_SAMPLES and (is_inside & ~is_last).any():
        raise EvaluationError(
            f'{function}() needs raw samples, but "{chunk.series.measurement}" is downsampled in part of the time '
            "range; query a more recent time range, or use a function such as avg_over_time or max_over_time"
        )
    first, last = _floats(chunk.fields, field, "first")[row], _floats(chunk.fields, field, "last")[row]
    if function in _COUNTERS:
        values = _counter(first, last, _floats(chunk.fields, field, "reset")[row], position, steps[row])
    elif function in _TRENDS:
        values = first + (last - first) * (position / steps[row])
    else:
        values = np.where(position == 0, first, _inner_values(chunk.fields, field, function, counts)[row])
    fields = {field: Column(FieldType.FLOAT, np.where(is_last, last, values))}
    expanded = ScanChunk(chunk.series, chunk.run_series, offsets[chunk.run_starts], time_ns, fields)
    return expanded.where(is_inside) if is_inside.any() else None


def _floats(fields: Mapping[str, Column], field: str, state: str) -> Floats:
    values: Floats = read_state(fields, field, state).values.astype(np.float64, copy=False)
    return values


def _inner_values(fields: Mapping[str, Column], field: str, function: str, counts: Int64s) -> Floats:
    """Return one value per interval for the samples between its first and its last sample."""
    if function in _EXTREMES:
        return _floats(fields, field, _EXTREMES[function])
    first, last, low, high = (_floats(fields, field, state) for state in ("first", "last", "min", "max"))
    means: Floats = (read_float_sums(fields, field) - first - last) / np.maximum(counts - 2, 1)
    return np.clip(means, low, high)


def _counter(first: Floats, last: Floats, reset: Floats, position: Int64s, steps: Int64s) -> Floats:
    """Return the values of a counter that rises steadily, with one reset from the value ``reset`` if it had any."""
    has_reset = (reset > 0) & (reset >= first) & (last >= 0)
    peak = np.where(has_reset, reset, last)
    rise = peak - first + last
    share = np.divide(peak - first, rise, out=np.zeros(len(rise)), where=has_reset & (rise > 0))
    # The sample after the peak must be lower than the peak, or it would not count as a reset.
    peak_at = np.where(has_reset, np.clip(np.rint(share * steps), peak > first, steps - 1 - (last >= peak)), steps)
    before = np.where(position == peak_at, peak, first + (peak - first) * (position / np.maximum(peak_at, 1)))
    after = last * ((position - peak_at) / np.maximum(steps - peak_at, 1))
    return np.where(position <= peak_at, before, np.where((position == peak_at + 1) & (after >= peak), 0, after))
