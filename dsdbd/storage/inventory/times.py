"""What the time bounds of stored rows reveal about the points of each series, taking deletes into account."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.model.predicate import TagPredicate
from dsdbd.storage.blocks.row_ranges import gather
from dsdbd.storage.blocks.tombstone import Tombstone
from dsdbd.storage.inventory.tags import TagTable
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS

Matches = Callable[[TagPredicate, Int64s], Bools]
"""Evaluates a predicate for the series of some runs."""


class RunBounds(NamedTuple):
    """Runs of stored rows: the inventory row of the series, two timestamps, and an upper bound on the versions."""

    rows: Int64s
    first_ns: Int64s
    last_ns: Int64s
    newest: Int64s


class Presence(NamedTuple):
    """Masks of the series that certainly have a point in a time range, and of the others that may have one."""

    certain: Bools
    doubtful: Bools


class Deletes:
    """Applies tombstones to series tables. Those that differ only in their measurement are evaluated together."""

    def __init__(self, tombstones: Iterable[Tombstone], names: Sequence[str]) -> None:
        self._groups: dict[TagPredicate | None, dict[tuple[int, int, int], list[int]]] = {}
        numbers: dict[str, int] = {}
        for one in tombstones:
            numbers = numbers or {name: number for number, name in enumerate(names)}
            if one.measurement in numbers:
                ranges = self._groups.setdefault(one.predicate, {})
                ranges.setdefault((one.min_ns, one.max_ns, one.version), []).append(numbers[one.measurement])
        self._measurement_count = len(names)

    def __bool__(self) -> bool:
        return bool(self._groups)

    def selecting(self, measurements: Int32s | Int64s, matches: Matches) -> Iterator[tuple[Int64s, int, int, int]]:
        """Yield the runs whose series each delete selects, with its inclusive time range and its version."""
        if not self._groups:
            return
        order = np.argsort(measurements, kind="stable")
        bounds = measurements[order].searchsorted(np.arange(self._measurement_count + 1))
        for predicate, ranges in self._groups.items():
            every = np.array(sorted(set[int]().union(*ranges.values())))
            runs = gather(order, bounds[every], bounds[every + 1])
            if predicate is not None and len(runs):
                runs = runs[matches(predicate, runs)]
            owners = measurements[runs]
            for delete, numbers in ranges.items() if len(runs) else ():
                own = np.array(numbers, owners.dtype)
                yield gather(runs, owners.searchsorted(own), owners.searchsorted(own, "right")), *delete

    def apply(self, runs: RunBounds, measurements: Int32s, tags: TagTable) -> tuple[Bools, Bools, Bools]:
        """Return masks of the runs that are deleted entirely, and of those whose first or last row may be deleted."""
        whole, first, last = np.zeros((3, len(runs.rows)), np.bool_)
        selected = self.selecting(measurements[runs.rows], lambda predicate, at: tags.matches(predicate)[runs.rows[at]])
        for at, min_ns, max_ns, version in selected:
            has_first, has_last = _within(runs.first_ns[at], min_ns, max_ns), _within(runs.last_ns[at], min_ns, max_ns)
            whole[at[has_first & has_last & (runs.newest[at] < version)]] = True
            first[at[has_first]] = last[at[has_last]] = True
        return whole, first, last


class SeriesTimes:
    """Two timestamps at which each series has a point, and bounds on the points that deletes may have left.

    ``add`` only widens the bounds, so other threads can read them meanwhile.
    """

    def __init__(self, known: Int64s, possible: Int64s | None = None) -> None:
        """Create the times from int64[2, n] arrays of minimums and maximums."""
        self._known = known
        self._possible = possible
        self._newest_ns = int(known[1].max(initial=MIN_NS))

    @staticmethod
    def empty(count: int) -> SeriesTimes:
        """Return the times of series without points."""
        return SeriesTimes(_no_bounds(count))

    def grown(self, count: int) -> SeriesTimes:
        """Return a copy with ``count`` further series."""
        more = _no_bounds(count)
        return SeriesTimes(*(np.hstack([one, more]) for one in (self._known, self._possible) if one is not None))

    def size_bytes(self) -> int:
        """Return the memory used by the timestamps."""
        return self._known.nbytes * (1 if self._possible is None else 2)

    def add(self, runs: RunBounds, deleted: tuple[Bools, Bools, Bools] | None = None) -> None:
        """Add runs. ``deleted`` is the result of ``Deletes.apply``."""
        self._newest_ns = int(runs.last_ns.max(initial=self._newest_ns))
        if deleted is None:
            _widen(self._known, runs.rows, runs.first_ns, runs.last_ns)
            return
        whole, first, last = deleted
        for is_left, time_ns in ((~first, runs.first_ns), (~last, runs.last_ns)):
            _widen(self._known, runs.rows[is_left], time_ns[is_left], time_ns[is_left])
        if len(at := np.flatnonzero((first | last) & ~whole)):
            if self._possible is None:
                self._possible = _no_bounds(self._known.shape[1])
            _widen(self._possible, runs.rows[at], runs.first_ns[at], runs.last_ns[at])

    def between(self, min_ns: int, max_ns: int) -> Presence:
        """Return the series with points in an inclusive time range."""
        min_ns, max_ns = max(min_ns, MIN_NS + 1), min(max_ns, MAX_NS - 1)
        first_ns, last_ns = self._known
        certain = last_ns >= min_ns
        possible = certain.copy()
        if self._newest_ns > max_ns:  # This must be read after the timestamps, because of concurrent additions.
            certain = _within(first_ns, min_ns, max_ns) | _within(last_ns, min_ns, max_ns)
            possible &= first_ns <= max_ns
        if self._possible is not None:
            possible |= (self._possible[0] <= max_ns) & (self._possible[1] >= min_ns)
        return Presence(certain, possible & ~certain)


def _no_bounds(count: int) -> Int64s:
    return np.repeat(np.array([[MAX_NS], [MIN_NS]], np.int64), count, axis=1)


def _widen(bounds: Int64s, rows: Int64s, first_ns: Int64s, last_ns: Int64s) -> None:
    np.minimum.at(bounds[0], rows, first_ns)
    np.maximum.at(bounds[1], rows, last_ns)


def _within(time_ns: Int64s, min_ns: int, max_ns: int) -> Bools:
    return (time_ns >= min_ns) & (time_ns <= max_ns)
