"""Estimates the values of the points that summaries of numbers stand for.

The estimate has the true first value, last value, extremes, signs and sum. The other values follow a straight line, so
every part of a summary gets a proportional share. A ``Shape`` adds the property that a function measures.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import MAX_EXACT_SUM
from dsdbd.model.summary_details import SWING_POINTS, decode_runs, decode_swing, sign_edges
from dsdbd.query.logical_plan import Shape
from dsdbd.query.summaries.field import NOISE_STEP, FieldSummaries
from dsdbd.query.summaries.integer_variance import restore_variance
from dsdbd.query.summaries.switches import restore_switches

_MAX_INTEGER = 2.0**63 - 1024
_CORRECTIONS = 4
_ROUNDING_PHASE = 0.4142135
"""An offset that no simple fraction ties with, so that floating-point errors do not change how integers round."""


def estimate_values(summaries: FieldSummaries, time_ns: Int64s, shape: Shape) -> Any:
    """Return a value for each timestamp. Every summary must have at least two points."""
    with np.errstate(all="ignore"):
        values = _Estimate(summaries).run(time_ns, shape)
        if not shape.increase:
            restore_switches(summaries, values)
        return values


def _ratio(dividend: Any, divisor: Any) -> Any:
    return np.where(divisor != 0, dividend / divisor, 0.0)


class _Estimate:
    """Computes with floats. Integers are relative to their minimum, which keeps large counters exact."""

    def __init__(self, summaries: FieldSummaries) -> None:
        self._summaries, self._counts = summaries, summaries.counts
        self._starts = np.cumsum(self._counts) - self._counts
        self._position = np.arange(self._counts.sum(), dtype=np.float64) - self._each(self._starts)
        self._is_float = summaries.last.type is FieldType.FLOAT
        self._origin, self._sum = np.zeros_like(self._counts), summaries.floats("sum")
        if not self._is_float:
            is_small = (summaries.floats("max") - summaries.floats("min")) * self._counts < MAX_EXACT_SUM
            self._origin = summaries["min"].astype(np.int64) * is_small
            self._sum = np.where(is_small, summaries["sum"] - self._origin * self._counts, self._sum)
        known = {one: (summaries[one] - self._origin).astype(np.float64) for one in ("first", "last", "min", "max")}
        self._known, self._at = known, self._known_positions()
        self._mean, self._deviation = self._sum / self._counts, np.sqrt(summaries["m2"] / (self._counts - 1))
        self._mean_step = (2 * summaries.floats("fall") + known["last"] - known["first"]) / (self._counts - 1)
        # Every step keeps each value between its bounds, which are equal if the value is known.
        self._low, self._high = self._each(known["min"]), self._each(known["max"])
        self._is_negative: Any = None

    def _each(self, values: Any) -> Any:
        return np.repeat(values, self._counts)

    def _known_positions(self) -> dict[str, Any]:
        last, ages = self._counts - 1, self._summaries.ages
        at = {"first": np.zeros_like(last), "last": last}
        for name in ("min", "max"):
            age = self._summaries[f"{name}age"]
            inner = np.clip(np.rint(last * (1 - age / ages)).astype(np.int64), 1, last - 1)
            at[name] = np.select([age == ages, age == 0], [0, last], inner)
        at["max"] += (at["max"] == at["min"]) * np.where(at["max"] < last - 1, 1, -1)
        return at

    def run(self, time_ns: Int64s, shape: Shape) -> Any:
        summaries = self._summaries
        is_divided = (shape.bucket_ns > 0) & (shape.bucket_ns <= summaries.ages)
        is_flat = ~is_divided & shape.variance
        values = self._with_signs(self._trend(is_flat))
        for name, at in self._at.items():
            self._low[self._starts + at] = self._high[self._starts + at] = self._known[name]
        values = self._with_sums(values, shape)
        if shape.area and self._is_negative is not None:
            values = self._with_edges(values, shape)
        is_steady = summaries.has_one_direction & ~is_flat & summaries.is_number
        if shape.variance or (shape.peaks and (is_divided & ~is_steady).any()):
            varied = self._with_variation(values, time_ns, is_divided, shape)
            values = np.where(self._each(is_steady), values, varied)
        if not self._is_float:
            values = self._rounded(values, is_flat)
        for name, at in self._at.items():
            values[self._starts + at] = summaries[name]
        self._sort(values, is_steady & (summaries["fall"] == 0))
        if shape.increase and (has_fallen := summaries["fall"] > 0).any():
            values = values.astype(np.float64) if shape.increase == "reset" else values
            is_inner = (self._position > 0) & (self._position < self._each((self._counts - 1) * has_fallen))
            values[is_inner] = (self._counter() if shape.increase == "reset" else self._climb())[is_inner]
        return values

    # --- levels

    def _trend(self, is_flat: Any) -> Any:
        """Return a line through the mean, which is flat for noise. A counter connects its true ends."""
        known, summaries, steps = self._known, self._summaries, self._counts - 1
        smoothness = np.clip(1 - _ratio(self._mean_step, NOISE_STEP * self._deviation), 0, 1)
        room = 2 * np.minimum(np.minimum(known["max"] - self._mean, self._mean - known["min"]), 1.7 * self._deviation)
        change = np.clip((known["last"] - known["first"]) * smoothness, -room, room) * ~is_flat
        values = self._each(self._mean - change / 2) + self._each(change / steps) * self._position
        if summaries.is_number and (chosen := summaries.has_one_direction & ~is_flat).any():
            values = np.where(self._each(chosen), self._two_rates(), values)
        if (chosen := summaries.has_one_reset & ~is_flat).any():
            at, peak = self._at["min"], summaries["reset"] - self._origin
            before = self._line(np.zeros(len(at)), known["first"], at - 1, peak)
            after = self._line(at, known["min"], steps, known["last"])
            values = np.where(self._each(chosen), np.where(self._position < self._each(at), before, after), values)
        return values

    def _line(self, start: Any, first: Any, end: Any, last: Any) -> Any:
        slope = _ratio(last - first, end - start)
        return self._each(first - slope * start) + self._each(slope) * self._position

    def _two_rates(self) -> Any:
        """Return two lines from the first value to the final extreme, which meet where they give the true sum."""
        first, rises = self._known["first"], self._known["last"] > self._known["first"]
        end, final = (np.where(rises, one["max"], one["min"]) for one in (self._at, self._known))
        mean = _ratio(self._sum - final * (self._counts - 1 - end) - (first + final) / 2, end)
        share = np.clip(_ratio(mean - first, final - first), 0, 1)
        knee = end * (1 - share), first + (final - first) * share
        before, after = self._line(np.zeros(len(end)), first, *knee), self._line(*knee, end, final)
        return np.where(self._position < self._each(knee[0]), before, after)

    def _with_signs(self, values: Any) -> Any:
        """Restrict each value to its stored sign."""
        has_signs, strings = self._summaries.runs("signs")
        if not has_signs.any():
            return values
        is_signed, signs = self._each(has_signs), np.ones(len(values), np.int64)
        signs[is_signed] = decode_runs(strings, FieldType.INTEGER, self._counts[has_signs])
        self._is_negative, zero = signs < 0, self._each(-self._origin)
        for name in ("min", "max"):
            # Even spacing can move an extreme to a point that has another sign.
            at, is_match = self._at[name], signs == self._each(np.sign(self._summaries[name]))
            is_wrong = has_signs & ~is_match[self._starts + at]
            is_match[self._starts] = is_match[self._starts + self._counts - 1] = False
            is_match[self._starts + self._at["min"]] &= name == "min"
            cost = np.where(is_match, np.abs(self._position - self._each(at)), np.inf)
            best = np.flatnonzero(cost == self._each(np.minimum.reduceat(cost, self._starts)))
            self._at[name] = np.where(is_wrong, best[best.searchsorted(self._starts)] - self._starts, at)
        least = self._each((self._known["max"] - self._known["min"]) * 1e-15) if self._is_float else 1
        nearest = zero + signs * least
        self._low = np.where(is_signed & (signs >= 0), nearest, self._low)
        self._high = np.where(is_signed & (signs <= 0), nearest, self._high)
        return np.where(is_signed & ~self._each(self._summaries.has_one_direction), zero, values)

    def _with_sums(self, values: Any, shape: Shape) -> Any:
        """Adjust the values so that their sum, and the sum of the negative values, are true."""
        total = self._sum + self._summaries["area"] * shape.area
        total = total if self._is_float else np.rint(total)
        if (mask := self._is_negative) is None:
            return _with_total(values, self._low, self._high, self._starts, total)
        negative = self._summaries["negative"] - self._origin * np.add.reduceat(mask, self._starts)
        negative = np.where(self._summaries["max"] == 0, negative + total - self._sum, negative)
        below = _with_total(values, self._low * mask, self._high * mask, self._starts, negative)
        return below + _with_total(values, self._low * ~mask, self._high * ~mask, self._starts, total - negative)

    def _with_edges(self, values: Any, shape: Shape) -> Any:
        """Restore the values that an integral extends across the points which a condition on the sign omits."""
        has_edges, strings = self._summaries.runs("edges")
        if not has_edges.any():
            return values
        edges, low, high = np.zeros((len(has_edges), 2, 3)), self._low.copy(), self._high.copy()
        edges[has_edges] = decode_runs(strings, FieldType.FLOAT, np.full(len(strings), 6)).reshape(-1, 2, 3)
        for side, mask in enumerate((low + self._each(self._origin) > 0, self._is_negative)):
            rows, groups, _ = sign_edges(mask & self._each(has_edges), self._starts)
            stored = (edges[:, side] - self._origin[:, None]).ravel()[groups]
            self._low[rows] = self._high[rows] = np.clip(stored, low[rows], high[rows])
        values = self._with_sums(values, shape)
        self._low, self._high = low, high  # The sums take precedence if too few other values remain.
        return self._with_sums(values, shape)

    def _sides(self) -> list[Any]:
        return [True] if self._is_negative is None else [self._is_negative, ~self._is_negative]

    def _rounded(self, values: Any, keeps_variance: Any) -> Any:
        """Round to integers without changing the sums, and in some summaries the variance."""
        whole = np.floor(values)
        fractions = values - whole
        for mask in self._sides():
            whole += _carries(fractions * mask, self._starts)
        if keeps_variance.any():
            is_exact = keeps_variance & (np.maximum(-self._known["min"], self._known["max"]) < MAX_EXACT_SUM)
            sides = np.zeros(len(whole), np.bool_) if self._is_negative is None else self._is_negative
            m2 = np.where(is_exact, self._summaries["m2"], np.nan)
            restore_variance(whole, self._low, self._high, sides, self._counts, m2)
        return np.clip(whole, -_MAX_INTEGER, _MAX_INTEGER).astype(np.int64) + self._each(self._origin)

    def _sort(self, values: Any, never_falls: Any) -> None:
        """Remove the decreases that rounding has caused, because a query would take each of them for a reset."""
        falls = np.append(False, values[1:] < values[:-1]) & (self._position > 0)
        rows = np.flatnonzero(self._each(never_falls & np.logical_or.reduceat(falls, self._starts)))
        values[rows] = values[rows][np.lexsort((values[rows], rows - self._position[rows]))]

    # --- variation within buckets

    def _swing(self, swing: str, points: Any, whole: Any) -> Any:
        """Return the average swing of a number of consecutive points, by interpolating between the known swings."""
        pair = self._mean_step / (np.sqrt(2) if swing == "deviation" else 2)
        fewer, small, more, large = np.full(len(whole), 2), pair, self._counts, whole
        for count in SWING_POINTS:
            stored = decode_swing(self._summaries["swing"], count, swing) * whole
            is_below, is_above = (stored > 0) & (count <= points), (stored > 0) & (count > points) & (count < more)
            fewer, small = np.where(is_below, count, fewer), np.where(is_below, stored, small)
            more, large = np.where(is_above, count, more), np.where(is_above, stored, large)
        share = _ratio(*(np.log(np.log(one) / np.log(fewer)) for one in (points, more)))
        return np.nan_to_num(np.where(points <= 2, pair, small * (large / small) ** share))

    def _with_variation(self, values: Any, time_ns: Int64s, is_divided: Any, shape: Shape) -> Any:
        """Give each bucket the extremes, and if required the variance, that such a bucket had on average."""
        is_start = (np.diff(time_ns // max(shape.bucket_ns, 1), prepend=0) != 0) & self._each(is_divided)
        is_start[self._starts] = True
        starts = np.flatnonzero(is_start)
        sizes, owner = np.diff(starts, append=len(values)), self._starts.searchsorted(starts, "right") - 1
        points = shape.bucket_ns / self._summaries.ages * (self._counts - 1)
        totals, bounds = np.add.reduceat(values, starts), []
        for swing, extreme, sign in (("below", "min", -1), ("above", "max", 1)):
            distance = wanted = self._swing(swing, points, sign * (self._known[extreme] - self._mean))
            limits = [
                np.maximum.reduceat(sign * one, starts) - sign * totals / sizes for one in (self._low, self._high)
            ]
            for _ in range(_CORRECTIONS):  # Known values and bounds fix the distance in some of the buckets.
                reached = np.bincount(owner, np.clip(distance[owner], *limits[::sign]) * sizes) / self._counts
                distance = np.maximum(distance + wanted - reached, 0)
            distance = np.where(is_divided, distance, np.inf)[owner]
            bounds.append(np.clip(np.repeat(totals / sizes + sign * distance, sizes), self._low, self._high))
        low, high = bounds
        has_peaks = is_divided[owner] & (sizes > 1)
        from_middle = np.abs(np.arange(len(values)) - np.repeat(starts + sizes // 2, sizes))
        peaks = _best_rows(high, from_middle, starts)[has_peaks]
        low[peaks] = high[peaks]
        troughs = _best_rows(-low, from_middle, starts)[has_peaks]
        high[troughs] = low[troughs]
        values = self._with_sums(_with_total(values, low, high, starts, totals), shape)
        if not shape.variance:
            return values
        deviation = np.where(is_divided, self._swing("deviation", points, self._deviation), self._deviation)
        low, high = np.minimum(low, values), np.maximum(high, values)
        # Without a phase, the first value of every bucket would move in the same direction.
        phases = np.repeat(time_ns[starts] // max(shape.bucket_ns, 1) % 1000 * _ROUNDING_PHASE % 1, sizes)
        moves = sum(_apart(values * mask, low * mask, high * mask, starts, phases) for mask in self._sides())
        offsets = values - np.repeat(np.add.reduceat(values, starts) / sizes, sizes)
        square, linear, current = (np.add.reduceat(one, starts) for one in (moves**2, moves * offsets, offsets**2))
        missing = np.maximum(deviation[owner] ** 2 * (sizes - 1) - current, 0)
        scale = np.clip(_ratio(np.sqrt(linear**2 + square * missing) - linear, square), 0, 1)
        return np.clip(values + moves * np.repeat(scale, sizes), low, high)

    # --- increases

    def _climb(self) -> Any:
        """Return values that rise steadily by the sum of all increases, and fall only at the last point."""
        peak = self._known["last"] + self._summaries["fall"]
        values = self._line(np.zeros(len(peak)), self._known["first"], self._counts - 2, peak)
        return values if self._is_float else np.rint(values).astype(np.int64) + self._each(self._origin)

    def _counter(self) -> Any:
        """Return the values of a PromQL counter that rises steadily, with one reset that stands for all resets."""
        first, last, reset = (self._each(self._summaries.floats(state)) for state in ("first", "last", "reset"))
        position, steps = self._position, self._each(self._counts - 1)
        has_reset = (reset > 0) & (reset >= first) & (last >= 0)
        peak = np.where(has_reset, reset, last)
        share = _ratio(peak - first, peak - first + last)
        # The sample after the peak must be lower than the peak, or it would not count as a reset.
        at = np.where(has_reset, np.clip(np.rint(share * steps), peak > first, steps - 1 - (last >= peak)), steps)
        before = np.where(position == at, peak, first + (peak - first) * (position / np.maximum(at, 1)))
        after = last * ((position - at) / np.maximum(steps - at, 1))
        return np.where(position <= at, before, np.where((position == at + 1) & (after >= peak), 0, after))


def _with_total(values: Any, low: Any, high: Any, starts: Int64s, totals: Any) -> Any:
    """Move the values of each group towards their lower or upper bounds until they have the group's total."""
    values, sizes = np.clip(values, low, high), np.diff(starts, append=len(values))
    missing = totals - np.add.reduceat(values, starts)
    room = np.where(np.repeat(missing > 0, sizes), high, low) - values
    room *= np.repeat(_ratio(missing, np.add.reduceat(room, starts)), sizes)
    return np.clip(values + room, low, high)


def _carries(fractions: Any, starts: Int64s, phases: Any = _ROUNDING_PHASE) -> Any:
    """Return 1 wherever the running sum of a group's fractions passes a whole number, and 0 elsewhere."""
    sums = np.cumsum(fractions)
    sums -= np.repeat((sums - fractions)[starts], np.diff(starts, append=len(sums)))
    whole = np.floor(sums + phases)
    carries = np.diff(whole, prepend=0)
    carries[starts] = whole[starts]
    return carries


def _apart(values: Any, low: Any, high: Any, starts: Int64s, phases: Any) -> Any:
    """Return the changes that move each value to one of its bounds, reduced so that they cancel in each group."""
    moves = np.where(_carries(_ratio(values - low, high - low), starts, phases) > 0, high, low) - values
    ups, downs = (np.add.reduceat(np.maximum(one, 0), starts) for one in (moves, -moves))
    sizes, common = np.diff(starts, append=len(values)), np.minimum(ups, downs)
    return moves * np.where(moves > 0, np.repeat(_ratio(common, ups), sizes), np.repeat(_ratio(common, downs), sizes))


def _best_rows(values: Any, costs: Any, starts: Int64s) -> Any:
    """Return the row with the highest value in each group. Among equal values, the lowest cost wins."""
    sizes = np.diff(starts, append=len(values))
    costs = np.where(values == np.repeat(np.maximum.reduceat(values, starts), sizes), costs, np.inf)
    rows = np.flatnonzero(costs == np.repeat(np.minimum.reduceat(costs, starts), sizes))
    return rows[rows.searchsorted(starts)]
