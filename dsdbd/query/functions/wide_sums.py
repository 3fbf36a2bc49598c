"""Overflow-safe int64 sums and differences, represented as a wrapped value plus a multiple of 2**64.

NumPy integers wrap around, so a sum is correct modulo 2**64. The floating-point sum of the same values is only inexact
in its last digits, so it identifies the missing multiple.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from dsdbd.model.columns import Int64s

_RANGE = 2.0**64
_MAX_EXACT_FLOAT_INTEGER = 1 << 53
"""Integers below this magnitude convert to floats exactly."""


def may_wrap(values: Int64s, count: int) -> bool:
    """Return True if a sum of ``count`` of the given values could overflow int64."""
    return bool(len(values)) and max(int(values.max()), -int(values.min())) * count >= 1 << 63


def missing_multiples(wrapped: Int64s, rounded: Any) -> Int64s:
    """Return how many multiples of 2**64 each int64 result lost to overflow, given the same results as floats."""
    multiples: Int64s = np.rint((rounded - wrapped) / _RANGE).astype(np.int64)
    return multiples


def as_floats(wrapped: Int64s, rounded: Any) -> Any:
    """Convert wrapped int64 results to floats, restoring the multiples of 2**64 that were lost to overflow."""
    return wrapped + missing_multiples(wrapped, rounded) * _RANGE


def means(wrapped: Int64s, multiples: Int64s | None, counts: Int64s) -> Any:
    """Divide overflow-safe integer sums by their positive counts to get means.

    Rounding never moves a mean outside the range of its inputs.
    """
    found = wrapped / counts
    large = (wrapped >= _MAX_EXACT_FLOAT_INTEGER) | (wrapped <= -_MAX_EXACT_FLOAT_INTEGER)
    if multiples is not None:
        large |= multiples != 0
    rows = np.flatnonzero(large)
    if len(rows):
        above = [0] * len(rows) if multiples is None else multiples[rows].tolist()
        sums = zip(wrapped[rows].tolist(), above, counts[rows].tolist(), strict=True)
        # Python's integer division is correctly rounded for operands of any size.
        found[rows] = [(low + (high << 64)) / count for low, high, count in sums]
    return found
