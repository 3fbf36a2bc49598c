"""Step function that maps a timestamp to the version below which rows are deleted.

Deleting individual values can create thousands of tombstones. This structure lets a scan check its rows against all of
them in one vectorised lookup.
"""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np

from dsdbd.model.columns import Bools, Int64s

NOT_DELETED = -(1 << 63)
"""Sentinel version that is lower than every row version, so it deletes nothing."""
_MAX_NS = (1 << 63) - 1


class DeletedRanges:
    """Deleted time ranges: from ``edges[i]`` up to the next edge, rows older than ``versions[i]`` are deleted.

    The first edge is the minimum int64 timestamp.
    """

    def __init__(self, min_ns: Sequence[int], max_ns: Sequence[int], versions: Sequence[int]) -> None:
        """Combine inclusive time ranges. Where ranges overlap, the highest version applies."""
        low, high, version = (np.array(numbers, dtype=np.int64) for numbers in (min_ns, max_ns, versions))
        behind = high[high < _MAX_NS] + 1
        self.edges: Int64s = np.unique(np.concatenate([np.array([NOT_DELETED], dtype=np.int64), low, behind]))
        self.versions: Int64s = np.full(len(self.edges), NOT_DELETED, dtype=np.int64)
        order = np.argsort(version, kind="stable")
        first = self.edges.searchsorted(low[order])
        stop = self.edges.searchsorted(high[order], side="right")
        for begin, end, number in zip(first.tolist(), stop.tolist(), version[order].tolist(), strict=True):
            self.versions[begin:end] = number
        self._deleted_before = np.concatenate([[0], np.cumsum(self.versions > NOT_DELETED)])

    def versions_at(self, times: Int64s) -> Int64s:
        """Return, for each timestamp, the version below which rows are deleted."""
        found: Int64s = self.versions[self.edges.searchsorted(times, side="right") - 1]
        return found

    def overlaps(self, first_ns: Int64s, last_ns: Int64s) -> Bools:
        """Return, for each inclusive time range, whether it overlaps a deleted range."""
        begin = self.edges.searchsorted(first_ns, side="right") - 1
        found: Bools = (
            self._deleted_before[self.edges.searchsorted(last_ns, side="right")] > self._deleted_before[begin]
        )
        return found

    def min_version(self, min_ns: int, max_ns: int) -> int:
        """Return the version below which all rows in the inclusive time range are deleted."""
        first, last = self.edges.searchsorted(np.array([min_ns, max_ns], dtype=np.int64), side="right").tolist()
        return int(self.versions[first - 1 : last].min())
