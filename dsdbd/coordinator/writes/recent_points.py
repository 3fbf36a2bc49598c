"""Counts the points of the last ten seconds by measurement and by sender, for ``dsdb top`` and the metrics.

The window is divided into slices, so that the oldest slice can be discarded. Clients choose the names, so their number
is unbounded, and a slice with too many names evicts those with the fewest points. A name that accounts for more than
0.1% of a slice's points is almost never evicted. This module performs no I/O.
"""

from __future__ import annotations

import heapq
from collections import Counter, deque
from operator import itemgetter
from typing import TYPE_CHECKING, Generic, TypeVar

from dsdbd.limits import MAX_COUNTED_NAME_CHARS, MAX_COUNTED_NAMES
from dsdbd.model.samples import Samples

if TYPE_CHECKING:
    from collections.abc import Hashable, Mapping, Sequence

    from dsdbd.model.columns import Points

SLICE_S = 2.0
SLICES = 5
"""The number of time slices in the sliding window over which write rates are measured.

The window spans ten seconds, the write interval of most agents. With a shorter window, agents would appear only
intermittently.
"""
_SAMPLING_THRESHOLD_FIELDS = 20_000
"""The number of written fields per time slice above which write rates are estimated from a sample of the writes.

Counting this many fields takes a few milliseconds.
"""
_MAX_UNCOUNTED_SAMPLES = 1_024
"""The number of field values from small writes to buffer before adding them to the write rate statistics.

Counting in bulk is much faster.
"""
_WEIGHT = 8
_GOLDEN_RATIO = 0.618033988749895
"""The step of the sequence that chooses which writes are sampled for the write rate statistics.

The fractional parts of its multiples never repeat, which avoids bias when clients write in a fixed rotation.
"""
Name = TypeVar("Name", bound="Hashable")


class _Slice(dict[Name, int]):
    """The number of points written in one time slice, by measurement or sender.

    Missing keys default to 0, so incrementing a known key needs no extra check.
    """

    def __missing__(self, name: Name) -> int:
        if len(self) >= 2 * MAX_COUNTED_NAMES:
            greatest = _top_counts(self, MAX_COUNTED_NAMES)
            self.clear()
            self.update(greatest)
        return 0


class RecentCounts(Generic[Name]):
    """Counts written points by measurement or sender over a sliding window of time slices. Not thread-safe."""

    def __init__(self) -> None:
        self.now: _Slice[Name] = _Slice()
        """The point counts of the time slice that is in progress."""
        self._slices: deque[tuple[float, Mapping[Name, int]]] = deque(maxlen=SLICES)
        """The duration in seconds and the point counts of each completed time slice in the window."""

    def add(self, name: Name, points: int) -> None:
        """Add written points to the count of a measurement or sender in the current time slice."""
        self.now[name] += points

    def end_slice(self, took_s: float) -> None:
        """Move the sliding window forward: close the current time slice, which lasted ``took_s`` seconds."""
        self._slices.append((took_s, _top_counts(self.now, MAX_COUNTED_NAMES)))
        self.now = _Slice()

    def rates(self, most: int) -> dict[Name, float]:
        """Return the points written per second for the ``most`` busiest measurements or senders, busiest first."""
        total: Counter[Name] = Counter()
        for _, counts in self._slices:
            total.update(counts)
        duration_s = sum(took_s for took_s, _ in self._slices)
        return {name: count / duration_s for name, count in _top_counts(total, most).items()}


class RecentPoints:
    """Counts the points that clients have recently written through this node.

    ``measurements`` counts by database and measurement. ``senders`` counts by user, or by client address or input if
    there is no user.
    """

    def __init__(self) -> None:
        self.measurements: RecentCounts[tuple[str, str]] = RecentCounts()
        self.senders: RecentCounts[str] = RecentCounts()
        self._counted_fields = 0
        self._turn = 0.0
        self._uncounted: list[tuple[str, Samples, int]] = []
        self._uncounted_samples = 0

    def add(self, database: str, points: Sequence[Points]) -> None:
        """Add the points of a write to the per-measurement write rates."""
        now = self.measurements.now
        if type(points) is Samples:
            weight = self._weight(len(points.fields))
            if weight:
                self._uncounted.append((database, points, weight))
                self._uncounted_samples += len(points.time_ns)
                if self._uncounted_samples > _MAX_UNCOUNTED_SAMPLES:
                    self._count_samples()
            return
        for part in points:
            now[database, part.measurement[:MAX_COUNTED_NAME_CHARS]] += len(part.time_ns)

    def _count_samples(self) -> None:
        now = self.measurements.now
        for database, samples, weight in self._uncounted:
            for measurement, count in samples.counts():
                now[database, measurement[:MAX_COUNTED_NAME_CHARS]] += count * weight
        self._uncounted, self._uncounted_samples = [], 0

    def _weight(self, fields: int) -> int:
        """Return the factor by which a write counts in the write rate statistics, which is normally 1.

        Under load, the writes are sampled: one write in eight has a weight of 8 and the others have a weight of 0.
        """
        self._counted_fields += fields
        if self._counted_fields <= _SAMPLING_THRESHOLD_FIELDS:
            return 1
        self._turn = (self._turn + _GOLDEN_RATIO) % 1
        return _WEIGHT if self._turn * _WEIGHT < 1 else 0

    def end_slice(self, took_s: float) -> None:
        """Move the sliding window forward: close the current time slice, which lasted ``took_s`` seconds."""
        self._count_samples()
        self._counted_fields = 0
        self.measurements.end_slice(took_s)
        self.senders.end_slice(took_s)


def _top_counts(counts: Mapping[Name, int], most: int) -> dict[Name, int]:
    """Return the ``most`` names with the highest counts, in descending order."""
    return dict(heapq.nlargest(most, counts.items(), key=itemgetter(1)))
