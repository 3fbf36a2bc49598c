"""Counts points from the lengths and time bounds in series tables. Series must be unique across measurements."""

from __future__ import annotations

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.inventory.parts import SeriesTable
from dsdbd.storage.inventory.times import Deletes, Matches
from dsdbd.storage.usage.amounts import Amounts

_ROUNDING = 1e-15


def remaining_lengths(runs: SeriesTable, deletes: Deletes, matches: Matches) -> Int64s:
    """Return the lengths without the deleted rows, assuming that the rows of a run are evenly spaced."""
    found = [_deleted(runs, *one) for one in deletes.selecting(runs.measurement, matches)]
    if not found:
        return runs.lengths
    # Deletes can overlap, so count the union of their row ranges.
    deleted_from, starts, ends = np.hstack(found)
    offsets = (runs.lengths.cumsum() - runs.lengths)[deleted_from]
    order = np.argsort(starts + offsets)
    starts, ends = (starts + offsets)[order], np.maximum.accumulate((ends + offsets)[order])
    left = runs.lengths.copy()
    np.subtract.at(left, deleted_from[order], ends - np.maximum(starts, np.append(0, ends)[:-1]))
    return left


def _deleted(runs: SeriesTable, at: Int64s, min_ns: int, max_ns: int, version: int) -> Int64s:
    """Return those of the runs ``at`` that a tombstone overlaps, with the start and the end of the deleted rows."""
    at = at[(runs.newest[at] < version) & (runs.first_ns[at] <= max_ns) & (runs.last_ns[at] >= min_ns)]
    first_ns, last_ns, lengths = runs.first_ns[at], runs.last_ns[at], runs.lengths[at]
    rows_per_ns = (lengths - 1) / np.maximum(last_ns - first_ns, 1)
    before, after = (
        np.maximum(np.ceil(kept_ns * rows_per_ns * (1 - _ROUNDING)), kept_ns > 0).astype(np.int64)
        for kept_ns in (np.maximum(first_ns, min_ns) - first_ns, last_ns - np.minimum(last_ns, max_ns))
    )
    return np.stack([at, before, np.maximum(before, lengths - after)])


def file_amounts(runs: SeriesTable, remaining: Int64s, size_bytes: int, *, is_shared: bool) -> Amounts:
    """Return the amounts of a file that consists of these runs.

    A shared segment has a run for each field, and the longest one counts as the points of the series. Its bytes are
    divided among the measurements by their number of values.
    """
    if not is_shared:
        row = runs.measurement[0], runs.first_ns.min(), runs.last_ns.max(), remaining.sum(), size_bytes, 0
        return Amounts(*np.array([row], np.int64).T)
    longest, run_of = np.zeros((2, int(runs.series.max(initial=0)) + 1), np.int64)
    np.maximum.at(longest, runs.series, remaining)
    run_of[runs.series] = at = np.arange(len(runs.series))
    points = longest[runs.series] * (run_of[runs.series] == at)
    found = Amounts(runs.measurement, runs.first_ns, runs.last_ns, points, runs.lengths, at * 0).by_measurement()
    ends = np.rint(found.file_bytes.cumsum() / max(1, found.file_bytes.sum()) * size_bytes).astype(np.int64)
    return found._replace(file_bytes=np.diff(ends, prepend=0))
