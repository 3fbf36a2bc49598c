"""Chooses the runs that a scan reads, before any row is read. Pure, vectorised."""

from __future__ import annotations

import itertools
from collections.abc import Sequence

import msgspec
import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.storage.blocks.block import Runs
from dsdbd.storage.blocks.row_ranges import expand

MIN_NS = -(1 << 63)
MAX_NS = (1 << 63) - 1
_LOOKUP_SHARE = 8
"""Fewer wanted series than this part of a block's runs are looked up each, more found in a pass over the runs."""
_PORTION_ROWS = 16_384
"""A part with fewer rows in each portion of a block is not cut there: a piece has a cost, too."""
_FIRST: Int64s = np.zeros(1, dtype=np.int64)


class RunLookup:
    """Finds the runs of a block by series number; made once for a block. ``min_ns``, ``max_ns``: times of the block."""

    __slots__ = ("_ascending", "_sorted", "max_ns", "min_ns", "runs")

    def __init__(self, runs: Runs) -> None:
        self.runs = runs
        self.min_ns = int(runs.first_ns.min())
        self.max_ns = int(runs.last_ns.max())
        self._ascending = bool((runs.series[1:] > runs.series[:-1]).all())
        self._sorted: tuple[Int64s, Int64s] | None = None

    def find(self, numbers: Int64s) -> Int64s:
        """The run of each series, -1 where the block has none."""
        series, order = self.by_number()
        at = np.minimum(series.searchsorted(numbers), len(series) - 1)
        found: Int64s = np.where(series[at] == numbers, at if order is None else order[at], -1)
        return found

    def find_one(self, number: int) -> int:
        """As ``find`` for one series."""
        series, order = self.by_number()
        at = int(series.searchsorted(number))
        if at >= len(series) or int(series[at]) != number:
            return -1
        return at if order is None else int(order[at])

    def by_number(self) -> tuple[Int64s, Int64s | None]:
        """Series numbers, ascending, and the run of each; None where the runs are in that order."""
        if self._ascending:
            return self.runs.series, None
        if self._sorted is None:
            order = np.argsort(self.runs.series)
            self._sorted = self.runs.series[order], order
        return self._sorted


class WantedSeries:
    """The series of a scan: ``numbers``, ascending; the position of a series is its place there."""

    __slots__ = ("_count", "_ranks", "numbers")

    def __init__(self, numbers: Int64s, count: int) -> None:
        """``count``: number of all series of the index."""
        self.numbers = numbers
        self._count = count
        self._ranks: Int64s | None = None

    def positions(self, series: Int64s) -> Int64s:
        """Position of each of some series, -1 for those that are not wanted."""
        if len(self.numbers) == self._count:
            return series
        if self._ranks is None:
            self._ranks = np.full(self._count, -1, dtype=np.int64)
            self._ranks[self.numbers] = np.arange(len(self.numbers), dtype=np.int64)
        return self._ranks[series]


class RunSelection(msgspec.Struct, frozen=True):
    """Rows of k runs of block number ``source``, in its order. All int64[k].

    ``position``: of the run's series in the scan. ``starts``, ``stops``: the selected rows of the run; at least one.
    ``first_ns``, ``last_ns``: no selected row is earlier or later. ``times``: of all selected rows, if they were read
    already.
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
        """Number of selected rows."""
        if len(self.position) == 1:
            return int(self.stops[0]) - int(self.starts[0])
        return int((self.stops - self.starts).sum())

    def where(self, mask: Bools) -> RunSelection:
        """The selected rows of some of the runs."""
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
    """Runs of a block that are of wanted series and may have rows within inclusive times; None without any."""
    if lookup.max_ns < min_ns or lookup.min_ns > max_ns:
        return None
    runs = lookup.runs
    if len(wanted.numbers) == 1:
        return _choose_one(source, lookup, int(wanted.numbers[0]), min_ns, max_ns)
    if len(wanted.numbers) * _LOOKUP_SHARE < len(runs.series):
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
    return RunSelection(source, _FIRST, starts, starts + runs.lengths[here], first, last)


def overlapping_series(parts: Sequence[RunSelection], series: int) -> Bools | None:
    """bool[series]: which series may have rows of the same time in two parts; None when no series has.

    Includes series whose times in one part lie between those of others, although these may have no time in common.
    """
    if len(parts) < 2:
        return None
    if series == 1:
        times = sorted((int(part.first_ns[0]), int(part.last_ns[0])) for part in parts)
        apart = all(one[1] < other[0] for one, other in itertools.pairwise(times))
        return None if apart else np.ones(1, dtype=np.bool_)
    earliest = np.full(series, MAX_NS, dtype=np.int64)
    latest = np.full(series, MIN_NS, dtype=np.int64)
    found = np.zeros(series, dtype=np.bool_)
    for part in parts:
        at = part.position
        low, high = earliest[at], latest[at]
        # Before its first run the bounds of a series enclose no time.
        found[at] |= (part.first_ns <= high) & (part.last_ns >= low)
        earliest[at] = np.minimum(low, part.first_ns)
        latest[at] = np.maximum(high, part.last_ns)
    return found if found.any() else None


def overlapping_times(parts: Sequence[RunSelection], series: int) -> tuple[Int64s, Int64s]:
    """Inclusive times, int64[series] each, outside of which no series has rows of the same time in two parts.

    The first time is greater than the last where a series has no such rows.
    """
    earliest = np.full(series, MAX_NS, dtype=np.int64)
    latest = np.full(series, MIN_NS, dtype=np.int64)
    low, high = earliest.copy(), latest.copy()
    for part in parts:
        at = part.position
        # The times that a run shares with those before it; none where first > last.
        first, last = np.maximum(part.first_ns, earliest[at]), np.minimum(part.last_ns, latest[at])
        meets = first <= last
        low[at[meets]] = np.minimum(low[at[meets]], first[meets])
        high[at[meets]] = np.maximum(high[at[meets]], last[meets])
        earliest[at] = np.minimum(earliest[at], part.first_ns)
        latest[at] = np.maximum(latest[at], part.last_ns)
    return low, high


def in_time_order(parts: Sequence[RunSelection]) -> list[RunSelection]:
    """Parts by time; all must be of one series, and no two of overlapping times."""
    return sorted(parts, key=lambda part: int(part.first_ns[0]))


def divide(part: RunSelection, rows: int, portions: Int64s) -> list[RunSelection]:
    """Cut a part into pieces of at most ``rows`` rows; a run is cut only when it is long.

    ``portions``: rows of the block at which a part is cut as well, whatever run is there, unless it has few rows.
    """
    lengths = part.stops - part.starts
    ends = np.cumsum(lengths)
    begins = ends - lengths
    total = int(ends[-1])
    fixed = [total]
    inside = portions[(portions > part.starts[0]) & (portions < part.stops[-1])]
    if total >= _PORTION_ROWS * len(inside):
        runs = part.stops.searchsorted(inside, side="right")
        fixed = [*(begins[runs] + np.maximum(inside - part.starts[runs], 0)).tolist(), total]
    if total <= rows and len(fixed) == 1:
        return [part]
    pieces = []
    low = 0
    for end in fixed:
        while low < end:
            high = min(low + rows, end)
            last = int(begins.searchsorted(high, side="left"))
            if high < end and int(begins[last - 1]) > low + rows // 2:
                high = int(begins[last - 1])
            pieces.append(_portion(part, begins, ends, low, high))
            low = high
    return pieces


def _portion(part: RunSelection, begins: Int64s, ends: Int64s, low: int, high: int) -> RunSelection:
    """Rows ``low`` to ``high`` of a part, counted within the part."""
    first = int(ends.searchsorted(low, side="right"))
    last = int(begins.searchsorted(high, side="left"))
    starts, stops = part.starts[first:last].copy(), part.stops[first:last].copy()
    starts[0] += low - int(begins[first])
    stops[-1] -= int(ends[last - 1]) - high
    runs = slice(first, last)
    return RunSelection(part.source, part.position[runs], starts, stops, part.first_ns[runs], part.last_ns[runs])


def series_groups(parts: Sequence[RunSelection], series: int, rows: int) -> list[list[RunSelection]]:
    """Group parts by series, so that each group has about ``rows`` rows, or one series."""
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
    """Split parts into groups that share no timestamp. Each group but the last has at least ``rows`` rows.

    The parts of a group remain in their order, on which the precedence of equal versions depends.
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
    """Order by (position, time) of the rows of parts that were read one after another.

    No series may have overlapping times in two parts. Returns the order of the rows (None: unchanged), and of every
    series its position and its first row in that order.
    """
    position = np.concatenate([part.position for part in parts])
    first = np.concatenate([part.first_ns for part in parts])
    lengths = np.concatenate([part.stops - part.starts for part in parts])
    places = np.cumsum(lengths) - lengths
    order = np.lexsort((first, position))
    new = np.concatenate([np.ones(1, dtype=np.bool_), np.diff(position[order]) != 0])
    begins = (np.cumsum(lengths[order]) - lengths[order])[new]
    if (order[1:] > order[:-1]).all():
        return None, position[order][new], begins
    return expand(places[order], places[order] + lengths[order]), position[order][new], begins
