"""Restores the variance of estimated integers, which rounding them has changed.

Moving one value up and another down by the same amount keeps their sum. If the first is ``d`` above the second and both
move by ``k``, half the sum of the squared deviations changes by ``k * (k + d)``. This half sum is called a gain here.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    import numpy.typing as npt

    from dsdbd.model.columns import Bools, Int64s

    Floats = npt.NDArray[np.float64]

_MAX_ROUNDS = 64
_PRECISION = 1e-13
"""The relative error to which a sum of squares is known."""


def restore_variance(values: Floats, low: Floats, high: Floats, sides: Bools, counts: Int64s, m2: Floats) -> None:
    """Change whole numbers in place, until the squared deviations in each summary add up to its ``m2``.

    Each value stays between its bounds, and the sum of each summary's values on either of the ``sides`` is unchanged.
    A summary whose ``m2`` is NaN is left alone.
    """
    owner = np.repeat(np.arange(len(counts)), counts)
    means, groups = np.bincount(owner, values) / counts, 2 * owner + sides
    missing = np.rint((m2 - np.bincount(owner, (values - means[owner]) ** 2)) / 2)
    missing[~(np.abs(missing) > _PRECISION * m2)] = 0
    for _ in range(_MAX_ROUNDS):
        rows = np.flatnonzero((missing != 0)[owner] & (low < high))
        rows = rows[np.lexsort((values[rows], groups[rows]))]
        is_inner = (low[rows] < values[rows]) & (values[rows] < high[rows])
        closer = _opposite_pairs(rows[missing[owner[rows]] < 0], groups)
        apart = _adjacent_pairs(rows[(missing[owner[rows]] > 0) & is_inner], groups)
        up, down = np.concatenate([closer, apart], axis=1)
        wanted, distance = missing[owner[up]], values[up] - values[down]
        room = np.minimum(high[up] - values[up], values[down] - low[down])
        # A decrease may overshoot, because the adjacent values can then add small gains.
        exact = (np.sqrt(np.maximum(distance**2 + 4 * wanted, 0)) * np.sign(wanted) - distance) / 2
        steps = np.minimum(np.where(wanted > 0, np.floor(exact), np.minimum(np.ceil(exact), -distance // 2)), room)
        gains = steps * (steps + distance)
        before = _sums_before(np.abs(gains), owner[up])
        steps *= np.where(wanted > 0, before + gains <= wanted, before < -wanted)
        if not steps.any():
            return
        values[up] += steps
        values[down] -= steps
        missing -= np.bincount(owner[up], steps * (steps + distance), len(counts))


def _opposite_pairs(rows: Int64s, groups: Int64s) -> Int64s:
    """Pair the lowest with the highest of each group's sorted rows, the second lowest with the next, and so on."""
    own, places = groups[rows], np.arange(len(rows))
    opposite = own.searchsorted(own, "left") + own.searchsorted(own, "right") - 1 - places
    return np.stack([rows[places < opposite], rows[opposite[places < opposite]]])


def _adjacent_pairs(rows: Int64s, groups: Int64s) -> Int64s:
    """Pair every second of each group's sorted rows with its predecessor."""
    own = groups[rows]
    second = np.flatnonzero((np.arange(len(rows)) - own.searchsorted(own)) % 2)
    return np.stack([rows[second], rows[second - 1]])


def _sums_before(amounts: Floats, owners: Int64s) -> Floats:
    """Return the sum of the earlier amounts with the same owner. The amounts of an owner are consecutive."""
    before = np.cumsum(amounts) - amounts
    is_first = np.diff(owners, prepend=-1) != 0
    sums: Floats = before - before[is_first][np.cumsum(is_first) - 1]
    return sums
