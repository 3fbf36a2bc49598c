"""Reduces long runs of samples to stretches, from which most range functions can be computed.

A stretch is a sequence of consecutive samples of one series that lies entirely inside or outside each window of a
query. A shard owner reduces the rows in the order of its files, so a long window needs one pass and little memory.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from itertools import accumulate, chain, compress
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Bools, Int64s
from dsdbd.promql import kernel
from dsdbd.promql.labels import Labels
from dsdbd.promql.reading.selection import NS_PER_MS, Grid
from dsdbd.system.memory.large_buffers import copied

Floats = npt.NDArray[np.float64]
STRETCHES_LEVEL = 11
STRETCH_COST = 4
"""The number of samples that take as much memory as a stretch."""
_MAX_GAP_NS = 600 * 10**9
"""A longer gap ends a stretch, because another file, shard or node may have the samples in between."""
_MAX_MAGNITUDE = 2.0**64
"""Beside larger values, even a sum in two parts could lose ordinary ones, or overflow although the mean does not."""


class Stretches(NamedTuple):
    """Arrays with one element per stretch, except for ``labels``.

    Attributes:
        series: An index into ``labels``.
        samples: The number of samples, without stale markers.
        first: The value of the first sample.
        inner: What the function needs to know about the samples, as ``INNER`` defines it.
        rest: The part of a sum that ``inner`` cannot represent.
    """

    labels: list[Labels]
    series: Int64s
    first_ms: Int64s
    last_ms: Int64s
    samples: Int64s
    first: Floats
    last: Floats
    inner: Floats
    rest: Floats

    def take(self, chosen: Int64s | Bools | slice) -> Stretches:
        """Return some of the stretches, with all labels."""
        return Stretches(self.labels, *[array[chosen] for array in self[1:]])  # type: ignore[arg-type]

    @staticmethod
    def joined(labels: list[Labels], parts: Sequence[Stretches]) -> Stretches:
        """Concatenate parts whose series refer to the same labels."""
        return Stretches(labels, *map(np.concatenate, zip(*[part[1:] for part in parts], strict=True)))

    @staticmethod
    def decode(labels: list[Labels], buffers: Sequence[memoryview]) -> Stretches:
        """Build stretches from the bytes of their arrays. Raises ValueError."""
        kinds = [np.int64] * 4 + [np.float64] * 4
        arrays: list[Any] = [np.frombuffer(copied(data), kind) for data, kind in zip(buffers, kinds, strict=True)]
        if len(set(map(len, arrays))) > 1 or ((arrays[0] < 0) | (arrays[0] >= len(labels))).any():
            raise ValueError("a stretch is out of range")
        return Stretches(labels, *arrays)


def differ(previous: Floats, current: Floats) -> Bools:
    """Compare values, and treat all NaNs as equal."""
    mask: Bools = (previous != current) & ~(np.isnan(previous) & np.isnan(current))
    return mask


def _pairs(holds: Bools, starts: Int64s) -> tuple[Int64s, Int64s]:
    """Return the first index and the stretch of the marked pairs of consecutive samples within a stretch."""
    holds[starts[1:] - 1] = False
    at = np.flatnonzero(holds)
    return at, starts.searchsorted(at, "right") - 1


def _before_resets(values: Floats, starts: Int64s) -> Floats:
    if kernel.IS_COMPILED:
        return kernel.compiled.before_resets(np.ascontiguousarray(values), starts)
    at, stretch = _pairs(values[1:] < values[:-1], starts)
    return np.bincount(stretch, values[at], len(starts)).astype(np.float64)


def _counting(holds: Callable[[Floats, Floats], Bools]) -> Callable[[Floats, Int64s], Floats]:
    def count(values: Floats, starts: Int64s) -> Floats:
        _, stretch = _pairs(holds(values[:-1], values[1:]), starts)
        return np.bincount(stretch, minlength=len(starts)).astype(np.float64)

    return count


def _nothing(_values: Floats, starts: Int64s) -> Floats:
    return np.zeros(len(starts))


INNER: dict[str, Callable[[Floats, Int64s], Floats] | None] = {
    **dict.fromkeys(("increase", "rate"), _before_resets),
    **dict.fromkeys(("avg_over_time", "sum_over_time"), None),
    **dict.fromkeys(("count_over_time", "delta", "first_over_time", "last_over_time", "present_over_time"), _nothing),
    "changes": _counting(differ),
    "max_over_time": np.fmax.reduceat,
    "min_over_time": np.fmin.reduceat,
    "resets": _counting(np.greater),
}
"""Computes ``Stretches.inner`` from the values and the start of each stretch, by function. None stands for the sum."""


def _sums(values: Floats, starts: Int64s, lengths: Int64s) -> tuple[Floats, Floats] | None:
    """Return each stretch's sum in two parts, so that small values survive if large ones cancel each other."""
    if kernel.IS_COMPILED:
        return kernel.compiled.stretch_sums(np.ascontiguousarray(values), starts, _MAX_MAGNITUDE)
    peaks = np.maximum(np.maximum.reduceat(values, starts), -np.minimum.reduceat(values, starts))
    is_finite = np.isfinite(peaks)
    if (peaks[is_finite] > _MAX_MAGNITUDE).any():
        return None
    # Adding a large power of two rounds the values to multiples of one unit, whose sum has no rounding error.
    shifts = np.repeat(np.ldexp(4.0, np.frexp(np.where(is_finite, peaks, 0) * lengths)[1]), lengths)
    high = values + shifts
    high -= shifts
    low = np.subtract(values, high, out=shifts)
    return np.add.reduceat(high, starts), np.where(is_finite, np.add.reduceat(low, starts), 0)


def _has_long_gap(time_ns: Int64s, run_starts: Int64s) -> bool | None:
    """Return whether a gap divides a run, or None if two samples are so close that only one of them may count."""
    if kernel.IS_COMPILED:
        return kernel.compiled.has_long_gap(np.ascontiguousarray(time_ns), run_starts, NS_PER_MS, _MAX_GAP_NS)
    gaps_ns = time_ns[1:] - time_ns[:-1]
    gaps_ns[run_starts[1:] - 1] = NS_PER_MS
    return None if gaps_ns.min(initial=NS_PER_MS) < NS_PER_MS else bool(gaps_ns.max(initial=0) > _MAX_GAP_NS)


def condensed(
    run_series: Int64s, run_starts: Int64s, time_ns: Int64s, values: Floats, function: str, grid: Grid
) -> Stretches | None:
    """Reduce runs without stale markers. Return None if that saves little, or if only the samples give the result."""
    starts = run_starts = np.ascontiguousarray(run_starts, np.int64)
    if (has_long_gap := _has_long_gap(time_ns, run_starts)) is None:
        return None
    if grid.step_ms or has_long_gap:
        begins = np.append(True, np.diff(time_ns) > _MAX_GAP_NS) if has_long_gap else np.zeros(len(time_ns), np.bool_)
        begins[run_starts] = True
        time_ms = time_ns // NS_PER_MS
        for phase_ms in {grid.start_phase_ms, grid.end_phase_ms} if grid.step_ms else ():
            cells = (time_ms - (phase_ms + 1)) // grid.step_ms
            begins[1:] |= cells[1:] != cells[:-1]
        starts = np.flatnonzero(begins)
    if len(starts) * STRETCH_COST > len(values):
        return None
    lengths, inner = np.diff(starts, append=len(values)), INNER[function]
    with np.errstate(all="ignore"):
        inners = _sums(values, starts, lengths) if inner is None else (inner(values, starts), np.zeros(len(starts)))
    if inners is None:
        return None
    series, lasts = run_series[run_starts.searchsorted(starts, "right") - 1], starts + lengths - 1
    first_ms, last_ms = time_ns[starts] // NS_PER_MS, time_ns[lasts] // NS_PER_MS
    return Stretches([], series, first_ms, last_ms, lengths, values[starts], values[lasts], *inners)


def of_samples(labels: list[Labels], series: Int64s, time_ns: Int64s, values: Floats, function: str) -> Stretches:
    """Return a stretch for each sample."""
    inner, time_ms = INNER[function], time_ns // NS_PER_MS
    inners = values if inner is None or not len(values) else inner(values, np.arange(len(values)))
    ones = np.ones(len(values), np.int64)
    return Stretches(labels, series, time_ms, time_ms, ones, values, values, inners, np.zeros(len(values)))


def in_order(parts: Sequence[Stretches], is_selected: Callable[[Labels], bool] | None) -> Stretches | None:
    """Sort stretches by their labels and times. Return None if the stretches of a series overlap."""
    every = list(chain.from_iterable(part.labels for part in parts))
    kept = [at for at, labels in enumerate(every) if is_selected(labels)] if is_selected else list(range(len(every)))
    kept.sort(key=every.__getitem__)
    ordered, rows = list(map(every.__getitem__, kept)), np.full(len(every), -1)
    is_new = list(map(operator.ne, ordered, [None, *ordered]))
    ordered, rows[kept] = list(compress(ordered, is_new)), np.cumsum(np.array(is_new, np.bool_)) - 1
    offsets = accumulate((len(part.labels) for part in parts), initial=0)
    renumbered = [part._replace(series=rows[part.series + at]) for part, at in zip(parts, offsets, strict=False)]
    found = Stretches.joined(ordered, renumbered)
    order = np.lexsort((found.first_ms, found.series))
    found = found.take(order[np.count_nonzero(found.series < 0) :])
    overlaps = (found.series[1:] == found.series[:-1]) & (found.first_ms[1:] <= found.last_ms[:-1])
    return None if overlaps.any() else found
