"""Counts points from the lengths and time bounds of runs, which are the values of a series or of one of its fields."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.usage.amounts import Amounts

_ROUNDING = 1e-15


class Runs(NamedTuple):
    """Arrays with an element for each run. ``series`` is unique across measurements, and ``newest`` is a version."""

    measurement: Int64s
    series: Int64s
    lengths: Int64s
    first_ns: Int64s
    last_ns: Int64s
    newest: Int64s

    def remaining(
        self, tombstones: Mapping[int, Iterable[Tombstone]], matches: Callable[[int, TagPredicate, Int64s], Bools]
    ) -> Int64s:
        """Return the lengths without the deleted rows, assuming that the rows of a run are evenly spaced.

        ``tombstones`` are keyed by measurement. ``matches`` evaluates a predicate for some series of a measurement.
        """
        if not tombstones:
            return self.lengths
        order, found = np.argsort(self.measurement, kind="stable"), []
        bounds = self.measurement[order].searchsorted([[number, number + 1] for number in tombstones]).tolist()
        for (number, some), (start, end) in zip(tombstones.items(), bounds, strict=True):
            own = order[start:end]
            selected: dict[TagPredicate | None, Int64s] = {None: own}
            for one in some if len(own) else ():
                if one.predicate is not None and one.predicate not in selected:
                    selected[one.predicate] = own[matches(number, one.predicate, self.series[own])]
                found.append(self._deleted(selected[one.predicate], one))
        if not found:
            return self.lengths
        # Deletes can overlap, so count the union of their row ranges.
        runs, starts, ends = np.hstack(found)
        offsets = (self.lengths.cumsum() - self.lengths)[runs]
        order = np.argsort(starts + offsets)
        starts, ends = (starts + offsets)[order], np.maximum.accumulate((ends + offsets)[order])
        left = self.lengths.copy()
        np.subtract.at(left, runs[order], ends - np.maximum(starts, np.append(0, ends)[:-1]))
        return left

    def _deleted(self, at: Int64s, one: Tombstone) -> Int64s:
        """Return those of the runs ``at`` that a tombstone overlaps, with the start and the end of the deleted rows."""
        at = at[(self.newest[at] < one.version) & (self.first_ns[at] <= one.max_ns) & (self.last_ns[at] >= one.min_ns)]
        first_ns, last_ns, lengths = self.first_ns[at], self.last_ns[at], self.lengths[at]
        rows_per_ns = (lengths - 1) / np.maximum(last_ns - first_ns, 1)
        before, after = (
            np.maximum(np.ceil(kept_ns * rows_per_ns * (1 - _ROUNDING)), kept_ns > 0).astype(np.int64)
            for kept_ns in (np.maximum(first_ns, one.min_ns) - first_ns, last_ns - np.minimum(last_ns, one.max_ns))
        )
        return np.stack([at, before, np.maximum(before, lengths - after)])

    def of_file(self, remaining: Int64s, size_bytes: int, *, is_shared: bool) -> Amounts:
        """Return the amounts of a file that consists of these runs.

        A shared segment has a run for each field, and the longest one counts as the points of the series. Its bytes are
        divided among the measurements by their number of values.
        """
        if not is_shared:
            row = self.measurement[0], self.first_ns.min(), self.last_ns.max(), remaining.sum(), size_bytes, 0
            return Amounts(*np.array([row], np.int64).T)
        longest, run_of = np.zeros((2, int(self.series.max(initial=0)) + 1), np.int64)
        np.maximum.at(longest, self.series, remaining)
        run_of[self.series] = runs = np.arange(len(self.series))
        points = longest[self.series] * (run_of[self.series] == runs)
        found = Amounts(self.measurement, self.first_ns, self.last_ns, points, self.lengths, runs * 0).by_measurement()
        ends = np.rint(found.file_bytes.cumsum() / max(1, found.file_bytes.sum()) * size_bytes).astype(np.int64)
        return found._replace(file_bytes=np.diff(ends, prepend=0))
