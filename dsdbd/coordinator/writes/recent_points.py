"""Counts the points of the last ten seconds by measurement and by sender, for ``dsdb top`` and the metrics. Pure.

The seconds are divided in slices, so that the oldest can be forgotten. Clients choose the names, so that there may be
any number of them: a slice that gets too many forgets those with the fewest points. A name with more than a thousandth
of the points of a slice is hardly ever among these.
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
"""Together ten seconds, the interval in which most agents write: a shorter time would show each only now and then."""
_MOST_COUNTED_FIELDS = 20_000
"""In a slice: to count so many takes some milliseconds of the event loop."""
_MAX_UNCOUNTED_SAMPLES = 1_024
"""Small writes are counted together, which takes a fraction of the time because the code is in the CPU's caches."""
_WEIGHT = 8
_GOLDEN_RATIO = 0.618033988749895
"""Its multiples, without their whole parts, have no rhythm: clients that take turns are counted alike."""
Name = TypeVar("Name", bound="Hashable")


class _Slice(dict[Name, int]):
    """Points by name. A new name begins with 0, so that counting a known one is a single step."""

    def __missing__(self, name: Name) -> int:
        if len(self) >= 2 * MAX_COUNTED_NAMES:
            greatest = _greatest(self, MAX_COUNTED_NAMES)
            self.clear()
            self.update(greatest)
        return 0


class RecentCounts(Generic[Name]):
    """Points by name in the last complete slices; use it on one thread."""

    def __init__(self) -> None:
        self.now: _Slice[Name] = _Slice()
        """The present slice."""
        self._slices: deque[tuple[float, Mapping[Name, int]]] = deque(maxlen=SLICES)
        """Duration and counts of each slice."""

    def add(self, name: Name, points: int) -> None:
        """Count points in the present slice."""
        self.now[name] += points

    def end_slice(self, took_s: float) -> None:
        """Begin the next slice; the present one took so long."""
        self._slices.append((took_s, _greatest(self.now, MAX_COUNTED_NAMES)))
        self.now = _Slice()

    def rates(self, most: int) -> dict[Name, float]:
        """Points per second of the names with the highest rates, the highest first."""
        total: Counter[Name] = Counter()
        for _, counts in self._slices:
            total.update(counts)
        duration_s = sum(took_s for took_s, _ in self._slices)
        return {name: count / duration_s for name, count in _greatest(total, most).items()}


class RecentPoints:
    """Points that clients wrote through this node. ``measurements``: by database and measurement.

    ``senders``: by user, or by address or input where there is no user.
    """

    def __init__(self) -> None:
        self.measurements: RecentCounts[tuple[str, str]] = RecentCounts()
        self.senders: RecentCounts[str] = RecentCounts()
        self._counted_fields = 0
        self._turn = 0.0
        self._uncounted: list[tuple[str, Samples, int]] = []
        self._uncounted_samples = 0

    def add(self, database: str, points: Sequence[Points]) -> None:
        """Count points by measurement."""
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
        """For how many writes of samples one counts: where there are many, one of eight for all."""
        self._counted_fields += fields
        if self._counted_fields <= _MOST_COUNTED_FIELDS:
            return 1
        self._turn = (self._turn + _GOLDEN_RATIO) % 1
        return _WEIGHT if self._turn * _WEIGHT < 1 else 0

    def end_slice(self, took_s: float) -> None:
        """Begin the next slice; the present one took so long."""
        self._count_samples()
        self._counted_fields = 0
        self.measurements.end_slice(took_s)
        self.senders.end_slice(took_s)


def _greatest(counts: Mapping[Name, int], most: int) -> dict[Name, int]:
    """The names with the highest counts, the highest first."""
    return dict(heapq.nlargest(most, counts.items(), key=itemgetter(1)))
