"""The keys that identify the buckets of a histogram, and the bounds for which they stand.

Keys ascend with the bounds. The zero bucket has the key 0, the positive bucket with the index i has ``FIRST + i``, and
its negative counterpart has ``-(FIRST + i)``.
"""

from __future__ import annotations

import math
import sys
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int32s, Int64s
from dsdbd.promql.histograms.references import Floats

FIRST = 1 << 20
"""Exceeds the magnitude of every bucket index whose bounds a float can express."""
CUSTOM = -53
"""The schema of histograms with explicit bounds."""
_FINEST = 8
_ROUNDING_ERROR = 1e-9
_MANTISSAS = np.array([2.0 ** (part / (1 << _FINEST)) for part in range(1 << _FINEST)])


class Layout(NamedTuple):
    """Has 2**schema buckets per power of two outside the zero bucket, or else the upper bounds ``custom``."""

    schema: int
    zero_threshold: float = 0.0
    custom: tuple[float, ...] = ()

    def bounds(self, keys: Int32s) -> tuple[Floats, Floats]:
        """Return the lower and upper bounds of buckets. The zero bucket takes precedence where it overlaps them."""
        if len(keys) and (span := int(keys.max()) - (least := int(keys.min())) + 1) < len(keys):
            lower, upper = self.bounds(np.arange(least, least + span, dtype=np.int32))
            return lower.take(at := keys - least), upper.take(at)
        index = np.abs(keys).astype(np.int64) - FIRST
        if self.schema == CUSTOM:
            edges = np.array([-np.inf, *self.custom, np.inf])
            return edges.take(index, mode="clip"), edges.take(index + 1, mode="clip")
        near, far = (np.maximum(self._upper(index + step), self.zero_threshold) for step in (-1, 0))
        return np.where(keys > 0, near, 0.0 - far), np.where(keys < 0, 0.0 - near, far)

    def has_exponential(self, bound: float) -> bool:
        """Return True if the layout is exponential, and a bucket can start or end at a bound."""
        if self.schema == CUSTOM or math.isinf(bound):
            return False
        is_edge = abs(bound) <= max(self.zero_threshold, math.ulp(0.0))
        return is_edge or abs(math.remainder(math.log2(abs(bound)) * 2.0**self.schema, 1)) < _ROUNDING_ERROR

    def _upper(self, index: Int64s) -> Floats:
        power, part = np.divmod(index << _FINEST - self.schema, 1 << _FINEST)
        with np.errstate(all="ignore"):
            bounds = np.ldexp(_MANTISSAS[part], power)
        return np.where((power == sys.float_info.max_exp) & (part == 0), sys.float_info.max, bounds)

    def keys_in(self, coarser: Layout, keys: Int32s) -> Int32s:
        """Return the buckets of a coarser layout that contain the given buckets."""
        if self.schema == CUSTOM:
            return (np.array(coarser.custom).searchsorted(self.bounds(keys)[1]) + FIRST).astype(np.int32)
        merged: Int32s = np.sign(keys) * (((np.abs(keys) - FIRST - 1) >> self.schema - coarser.schema) + 1 + FIRST)
        if coarser.zero_threshold > self.zero_threshold:
            merged[self.bounds(np.abs(keys))[0] < coarser.zero_threshold] = 0
        return merged
