"""Vectorised selection of the runs (row ranges of one series) that a scan must read, using only metadata."""

from __future__ import annotations

import itertools
from collections.abc import Iterator, Sequence

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.storage.blocks.block import Runs
from dsdbd.storage.blocks.row_ranges import expand

MIN_NS = -(1 << 63)
MAX_NS = (1 << 63) - 1
_BINARY_SEARCH_RUNS_PER_SERIES = 8
"""The ratio of stored to requested series above which a scan finds its series in a block by binary search.

At lower ratios, the block's series are searched linearly.
"""
_MIN_ROWS_PER_SPLIT = 16_384
"""The minimum average batch size, in rows, at which a scan splits its reads at column array boundaries.

A read that stays within one array is zero-copy.
"""
_SINGLE_SERIES_POSITION: Int64s = np.zeros(1, dtype=np.int64)


class RunLookup:
    """An index that finds the run (row range) of a series in a segment or in-memory block, by series ID.

    ``min_ns`` and ``max_ns`` are the block's time range.
    """

    __slots__ = ("_ascending", "_sorted", "max_ns", "min_ns", "runs")

    def __init__(self, runs: Runs) -> None:
        self.runs = runs
        self.min_ns = int(runs.first_ns.min())
        self.max_ns = int(runs.last_ns.max())
        self._ascending = bool((runs.series[1:] > runs.series[:-1]).all())
        self._sorted: tuple[Int64s, Int64s] | None = None

    def find(self, numbers: Int64s) -> Int64s:
        """Return the index of each series' row range (run) in the block, or -1 if the series is not in the block."""
        series, order = self.by_number()
        at = np.minimum(series.searchsorted(numbers), len(series) - 1)
        found: Int64s = np.where(series[at] == numbers, at if order is None else order[at], -1)
        return found

    def find_one(self, number: int) -> int:
        """Return the index of one series' row range (run) in the block, or -1 if the series is not in the block."""
        series, order = self.by_number()
        at = int(series.searchsorted(number))
        if at >= len(series) or int(series[at]) != number:
            return -1
        return at if order is None else int(order[at])

    def by_number(self) -> tuple[Int64s, Int64s | None]:
        """Return the block's sorted series IDs and the index of each series' row range (run).

        The indexes are None if the block already stores its series in ID order.
        """
        if self._ascending:
            return self.runs.series, None
        if self._sorted is None:
            order = np.argsort(self.runs.series)
            self._sorted = self.runs.series[order], order
        return self._sorted


class WantedSeries:
    """The series requested by a scan. A series' position is its index in the ascending ID array ``numbers``."""

    __slots__ = ("_count", "_ranks", "numbers")

    def __init__(self, numbers: Int64s, count: int) -> None:
        """Create the set of series that a scan requests. ``count`` is the total number of series in the index."""
        self.numbers = numbers
        self._count = count
        self._ranks: Int64s | None = None

    def positions(self, series: Int64s) -> Int64s:
        """Return the position of each series ID among the requested series, or -1 if it was not requested."""
        if len(self.numbers) == self._count:
            return series
        if self._ranks is None:
            self._ranks = np.full(self._count, -1, dtype=np.int64)
            self._ranks[self.numbers] = np.arange(len(self.numbers), dtype=np.int64)
        return self._ranks[series]


class RunSelection(msgspec.Struct, frozen=True):
    """The row ranges that a scan reads from one segment or in-memory block (``source``), in stored order.

    Each of the k ranges lies within one run, which holds the block's rows of one series.

    Attributes:
        position: int64[k], the position of each run's series in the scan.
        starts: int64[k], the first selected row of each run.
        stops: int64[k], the row after the last selected row. Every range is non-empty.
        first_ns: int64[k], a lower bound on the selected timestamps.
        last_ns: int64[k], an upper bound on the selected timestamps.
        times: The timestamps of all selected rows, if they have already been read.
    """

    source: int
    position: Int64s
    starts: Int64s
    stops: Int64s
    first_ns: Int64s
    last_ns: Int64s
    times: Int64s | None = None

    def __len__(self) -> int:
        return len(self.position)

    def rows(self) -> int:
        """Return the number of selected rows."""
        if len(self.position) == 1:
            return int(self.stops[0]) - int(self.starts[0])
        return int((self.stops - self.starts).sum())

    def where(self, mask: Bools) -> RunSelection:
        """Return only the row ranges for which ``mask`` is True."""
        if mask.all():
            return self
        return RunSelection(
            self.source,
            self.position[mask],
            self.starts[mask],
            self.stops[mask],
            self.first_ns[mask],
            self.last_ns[mask],
        )


def select_runs(source: int, lookup: RunLookup, wanted: WantedSeries, min_ns: int, max_ns: int) -> RunSelection | None:
    """Return a block's row ranges for the requested series and inclusive time range, or None if there are none."""
    if lookup.max_ns < min_ns or lookup.min_ns > max_ns:
        return None
    runs = lookup.runs
    if len(wanted.numbers) == 1:
        return _choose_one(source, lookup, int(wanted.numbers[0]), min_ns, max_ns)
    if len(wanted.numbers) * _BINARY_SEARCH_RUNS_PER_SERIES < len(runs.series):
        at = lookup.find(wanted.numbers)
        position = np.flatnonzero(at >= 0)
        at = at[position]
        if len(at) > 1:
            order = np.argsort(at, kind="stable")
            at, position = at[order], position[order]
    else:
        position = wanted.positions(runs.series)
        at = np.flatnonzero(position >= 0)
        position = position[at]
    if lookup.min_ns < min_ns or lookup.max_ns > max_ns:
        inside = (runs.first_ns[at] <= max_ns) & (runs.last_ns[at] >= min_ns)
        at, position = at[inside], position[inside]
    if not len(at):
        return None
    starts = runs.starts[at]
    return RunSelection(source, position, starts, starts + runs.lengths[at], runs.first_ns[at], runs.last_ns[at])


def _choose_one(source: int, lookup: RunLookup, number: int, min_ns: int, max_ns: int) -> RunSelection | None:
    run = lookup.find_one(number)
    if run < 0:
        return None
    here = slice(run, run + 1)
    runs = lookup.runs
    first, last, starts = runs.first_ns[here], runs.last_ns[here], runs.starts[here]
    if int(first[0]) > max_ns or int(last[0]) < min_ns:
        return None
    return RunSelection(source, _SINGLE_SERIES_POSITION, starts, starts + runs.lengths[here], first, last)


def overlapping_series(parts: Sequence[RunSelection], series: int) -> Bools | None:
    """Return a mask of the series whose selected rows overlap in time between blocks, or None if there are none.

    The test is conservative: it includes a series whose rows in one block fall in a gap between its other rows.
    """
    if len(parts) < 2:
        return None
    if series == 1:
        times = sorted((int(part.first_ns[0]), int(part.last_ns[0])) for part in parts)
        apart = all(one[1] < other[0] for one, other in itertools.pairwise(times))
        return None if apart else np.ones(1, dtype=np.bool_)
    found = np.zeros(series, dtype=np.bool_)
    for part, first, last in overlaps(parts, series):
        found[part.position] |= first <= last
    return found if found.any() else None


def overlaps(parts: Sequence[RunSelection], series: int) -> Iterator[tuple[RunSelection, Int64s, Int64s]]:
    """Yield each part with the inclusive time range in which each of its runs overlaps the earlier parts.

    For a run without overlap, the start of the range is greater than its end.
    """
    earliest, latest = np.full(series, MAX_NS, dtype=np.int64), np.full(series, MIN_NS, dtype=np.int64)
    for part in parts:
        low, high = earliest[part.position], latest[part.position]
        yield part, np.maximum(part.first_ns, low), np.minimum(part.last_ns, high)
        earliest[part.position], latest[part.position] = np.minimum(low, part.first_ns), np.maximum(high, part.last_ns)


def in_time_order(parts: Sequence[RunSelection]) -> list[RunSelection]:
    """Sort the row ranges selected from several blocks by time. They must belong to one series and not overlap."""
    return sorted(parts, key=lambda part: int(part.first_ns[0]))


def split_selection(part: RunSelection, rows: int, portions: Int64s) -> list[RunSelection]:
    """Split the row ranges selected from a block into batches of at most ``rows`` rows.

    The range of a single series is only split if it is long. Batches also end at the block rows listed in ``portions``,
    unless they would be too small.
    """
    lengths = part.stops - part.starts
    ends = np.cumsum(lengths)
    offsets = ends - lengths
    total = int(ends[-1])
    fixed = [total]
    inside = portions[(portions > part.starts[0]) & (portions < part.stops[-1])]
    if total >= _MIN_ROWS_PER_SPLIT * len(inside):
        runs = part.stops.searchsorted(inside, side="right")
        fixed = [*(offsets[runs] + np.maximum(inside - part.starts[runs], 0)).tolist(), total]
    if total <= rows and len(fixed) == 1:
        return [part]
    batches = []
    low = 0
    for end in fixed:
        while low < end:
            high = min(low + rows, end)
            last = int(offsets.searchsorted(high, side="left"))
            if high < end and int(offsets[last - 1]) > low + rows // 2:
                high = int(offsets[last - 1])
            batches.append(_portion(part, offsets, ends, low, high))
            low = high
    return batches


def _portion(part: RunSelection, offsets: Int64s, ends: Int64s, low: int, high: int) -> RunSelection:
    """Return rows ``low`` to ``high`` of the selected row ranges, counting the ranges as if concatenated."""
    first = int(ends.searchsorted(low, side="right"))
    last = int(offsets.searchsorted(high, side="left"))
    starts, stops = part.starts[first:last].copy(), part.stops[first:last].copy()
    starts[0] += low - int(offsets[first])
    stops[-1] -= int(ends[last - 1]) - high
    runs = slice(first, last)
    return RunSelection(part.source, part.position[runs], starts, stops, part.first_ns[runs], part.last_ns[runs])


def series_groups(parts: Sequence[RunSelection], series: int, rows: int) -> list[list[RunSelection]]:
    """Regroup the row ranges selected from several blocks by series, to bound the memory needed to merge them.

    Each group has about ``rows`` rows or a single series.
    """
    weights = np.zeros(series, dtype=np.int64)
    for part in parts:
        np.add.at(weights, part.position, part.stops - part.starts)
    ends = np.cumsum(weights)
    if not len(ends) or int(ends[-1]) <= rows:
        return [list(parts)] if parts else []
    numbers = (ends - 1) // rows
    groups: list[list[RunSelection]] = [[] for _ in range(int(numbers[-1]) + 1)]
    for part in parts:
        of_run = numbers[part.position]
        for number in np.unique(of_run).tolist():
            groups[number].append(part.where(of_run == number))
    return [group for group in groups if group]


def time_groups(parts: Sequence[RunSelection], rows: int) -> list[list[RunSelection]]:
    """Split the row ranges selected from several blocks into groups that do not overlap in time.

    All groups but the last have at least ``rows`` rows. The order of the blocks within a group is preserved, because it
    breaks ties between equal versions.
    """
    spans = sorted((int(part.first_ns.min()), int(part.last_ns.max()), at) for at, part in enumerate(parts))
    groups: list[list[int]] = [[]]
    group_rows, end_ns = 0, MIN_NS
    for first_ns, last_ns, at in spans:
        if group_rows >= rows and first_ns > end_ns:
            groups.append([])
            group_rows = 0
        groups[-1].append(at)
        group_rows, end_ns = group_rows + parts[at].rows(), max(end_ns, last_ns)
    return [[parts[at] for at in sorted(group)] for group in groups]


def in_series_order(parts: Sequence[RunSelection]) -> tuple[Int64s | None, Int64s, Int64s]:
    """Compute the permutation that sorts the concatenated rows selected from several blocks by series and time.

    A series must not overlap in time between blocks. Returns the permutation (None if the rows are already sorted), the
    position of each series in the scan, and its first row in the sorted order.
    """
    position = np.concatenate([part.position for part in parts])
    first = np.concatenate([part.first_ns for part in parts])
    lengths = np.concatenate([part.stops - part.starts for part in parts])
    places = np.cumsum(lengths) - lengths
    order = np.lexsort((first, position))
    new = np.concatenate([np.ones(1, dtype=np.bool_), np.diff(position[order]) != 0])
    offsets = (np.cumsum(lengths[order]) - lengths[order])[new]
    if (order[1:] > order[:-1]).all():
        return None, position[order][new], offsets
    return expand(places[order], places[order] + lengths[order]), position[order][new], offsets
