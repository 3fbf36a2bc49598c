"""Computes the 64-bit hashes that identify points by series and timestamp, for verifying an import.

The hashes are comparable only within one process.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Sequence
from typing import Any

import numpy as np
import numpy.typing as npt

from dsdbd.model.columns import Int32s, Int64s

Keys = npt.NDArray[np.uint64]


def hashes(values: Iterable[Hashable]) -> Keys:
    """Return an evenly distributed 64-bit hash of each value."""
    return scramble(np.fromiter(map(hash, values), np.int64))


def scramble(numbers: npt.NDArray[Any]) -> Keys:
    """Map 64-bit values one-to-one to evenly distributed keys (the finalizer of SplitMix64)."""
    keys: Keys = numbers.view(np.uint64) + np.uint64(0x9E3779B97F4A7C15)
    for shift, factor in ((30, 0xBF58476D1CE4E5B9), (27, 0x94D049BB133111EB)):
        keys ^= keys >> np.uint64(shift)
        keys *= np.uint64(factor)
    keys ^= keys >> np.uint64(31)
    return keys


def point_keys(target: Hashable, series: Sequence[bytes], series_index: Int32s, time_ns: Int64s) -> Keys:
    """Return a 64-bit hash of each point's series, timestamp and ``target`` (database and retention policy)."""
    keys: Keys = hashes((target, key) for key in series)[series_index] ^ scramble(time_ns)
    return keys
