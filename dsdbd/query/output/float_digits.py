"""Vectorised computation of the shortest decimal that round-trips to each float.

The product of a 53-bit float and a power of ten, computed with a 64-bit mantissa, is accurate to a small fraction of a
unit in the 17th digit. This nearly always determines which decimal of 15, 16 or 17 digits is the shortest and closest.
The few undecided floats are reported to the caller, which formats them with a slower method.
"""

from __future__ import annotations

from typing import Any

import numpy as np

from dsdbd.model.columns import Bools, Int64s

MIN_VALUE, MAX_VALUE = 1.0, 1e9
"""The half-open range of floats that this module can format."""
FRACTION_DIGITS = 16
_EXTENDED = np.finfo(np.longdouble).nmant >= 63
_INTEGER_POWERS = np.array([10**power for power in range(18)], dtype=np.int64)
_POWERS = _INTEGER_POWERS.astype(np.float64)
_EXTENDED_POWERS = _INTEGER_POWERS.astype(np.longdouble)
_ERROR_17, _ERROR_16 = 2.0**-8, 2.0**-10
"""The error bounds of a float scaled to 17 and to 16 integer digits, in units of the last digit.

The integer part takes 57 or 54 of the 64 mantissa bits, and the error is at most half of the last bit. The second bound
is doubled, because values derived from the scaled float have the same error.
"""


def shortest_digits(values: Any) -> tuple[Int64s, Int64s, Bools]:
    """Return the shortest round-trip decimal of each positive float, as an integer part and a 16-digit fraction.

    The third result is a mask of the floats that must be formatted by a slower method, because they are out of range or
    require more precision.
    """
    if not _EXTENDED:
        zeros = np.zeros(len(values), dtype=np.int64)
        return zeros, zeros, np.ones(len(values), dtype=np.bool_)
    unknown = ~((values >= MIN_VALUE) & (values < MAX_VALUE))
    if bool(unknown.any()):
        values = np.where(unknown, MIN_VALUE, values)
    places = np.searchsorted(_POWERS[1:10], values, side="right") + 1
    fraction_17 = 17 - places
    extended = values.astype(np.longdouble)
    digits, unsure, _ = _round_to_decimals(extended, fraction_17, _ERROR_17)
    digits_16, unsure_16, away = _round_to_decimals(extended, fraction_17 - 1, _ERROR_16)
    reach = np.spacing(values) * 0.5 * _POWERS[fraction_17 - 1]
    reads_back = away < reach
    unsure = np.where(reads_back, unsure_16, unsure) | (np.abs(away - reach) <= _ERROR_16)
    digits = np.where(reads_back, digits_16 * 10, digits)
    # At a power of two, the next lower float is closer than the next higher float, so treat the result as undecided.
    unsure |= np.frexp(values)[0] == 0.5
    # With up to 15 digits, the round trip can be checked exactly by scaling and dividing.
    scale = _POWERS[fraction_17 - 2]
    digits_15 = np.rint(values * scale)
    short = digits_15 / scale == values
    digits = np.where(short, digits_15.astype(np.int64) * 100, digits)
    # Every integer in this range is exactly representable, so the shortest decimal has the same integer part as the
    # float.
    whole = values.astype(np.int64)
    fraction = (digits - whole * _INTEGER_POWERS[fraction_17]) * _INTEGER_POWERS[FRACTION_DIGITS - fraction_17]
    return whole, fraction, unknown | (unsure & ~short)


def _round_to_decimals(extended: Any, decimals: Int64s, error: float) -> tuple[Int64s, Bools, Any]:
    """Round to ``decimals`` places, and return the digits, a mask of ambiguous cases and the rounding error."""
    product = extended * _EXTENDED_POWERS[decimals]
    digits = product.astype(np.int64)
    remainder = (product - digits).astype(np.float64)
    up = remainder > 0.5
    return digits + up, np.abs(remainder - 0.5) <= error, np.where(up, 1.0 - remainder, remainder)
