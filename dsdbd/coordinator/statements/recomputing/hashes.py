"""Compares many addresses of values at once, by their 64-bit hashes. An address is a row's hash XOR its field's."""

from __future__ import annotations

from typing import TYPE_CHECKING

import numpy as np

if TYPE_CHECKING:
    from collections.abc import Iterable

    from dsdbd.model.columns import Bools, Int32s, Int64s


def row_hashes(series: Iterable[bytes], series_index: Int32s, times_ns: Int64s) -> Int64s:
    """Hash the series and the timestamp of each row."""
    return np.fromiter(map(hash, series), np.int64)[series_index] + times_ns


class HashSet:
    """An immutable set of hashes."""

    def __init__(self, parts: Iterable[Int64s]) -> None:
        self._sorted = np.sort(np.concatenate([np.zeros(0, np.int64), *parts]))

    def contains(self, hashes: Int64s) -> Bools:
        """Return the mask of the hashes that are in the set."""
        if not len(self._sorted):
            return np.zeros(len(hashes), np.bool_)
        found: Bools = self._sorted.take(np.searchsorted(self._sorted, hashes), mode="clip") == hashes
        return found
