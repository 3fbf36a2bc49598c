"""Compares the time spans of rows. A raw point spans its timestamp, and a summary spans all of its points."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

import numpy as np

from dsdbd.model.digest import series_hashes
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS
from dsdbd.query.downsampling.collisions import first_times

if TYPE_CHECKING:
    from dsdbd.model.columns import Bools, Int64s, Points

_BUCKETS = 1 << 16


class Spans(NamedTuple):
    """The series hash and the inclusive time range of each row."""

    series: Int64s
    first_ns: Int64s
    last_ns: Int64s

    @staticmethod
    def of(points: Points) -> Spans:
        """Return the spans of stored rows."""
        return Spans(
            series_hashes(points.series).view(np.int64)[points.series_index], first_times(points), points.time_ns
        )

    def where(self, mask: Bools) -> Spans:
        """Return the selected spans."""
        return Spans(*(column[mask] for column in self))


class SpanBounds:
    """Bounds on any number of spans, in constant memory. Series with similar hashes share their bounds."""

    def __init__(self) -> None:
        self._first_ns = np.full(_BUCKETS, MAX_TIME_NS, np.int64)
        self._last_ns = np.full(_BUCKETS, MIN_TIME_NS, np.int64)
        self.longest_ns = 0

    def add(self, spans: Spans) -> None:
        """Extend the bounds."""
        buckets = spans.series % _BUCKETS
        np.minimum.at(self._first_ns, buckets, spans.first_ns)
        np.maximum.at(self._last_ns, buckets, spans.last_ns)
        self.longest_ns = int((spans.last_ns - spans.first_ns).max(initial=self.longest_ns))

    def may_overlap(self, spans: Spans) -> Bools:
        """Return a mask that includes every span that overlaps an added span of its series."""
        buckets = spans.series % _BUCKETS
        return (spans.first_ns <= self._last_ns[buckets]) & (spans.last_ns >= self._first_ns[buckets])


class SpanIndex:
    """One or more spans, sorted for repeated searches."""

    def __init__(self, spans: Spans) -> None:
        self.spans = spans
        self._series, numbers = np.unique(spans.series, return_inverse=True)
        self._firsts, self._lasts = np.sort(spans.first_ns), np.sort(spans.last_ns)
        # Unlike a timestamp, its rank is small enough to share an integer with the number of the series.
        self._starts = np.sort((numbers << 32) + self._firsts.searchsorted(spans.first_ns))
        self._ends = np.sort((numbers << 32) + self._lasts.searchsorted(spans.last_ns))

    def overlaps(self, spans: Spans) -> Bools:
        """Return the mask of the spans that overlap an indexed span of their series."""
        numbers = np.minimum(self._series.searchsorted(spans.series), len(self._series) - 1)
        started = self._starts.searchsorted((numbers << 32) + self._firsts.searchsorted(spans.last_ns, "right"))
        ended = self._ends.searchsorted((numbers << 32) + self._lasts.searchsorted(spans.first_ns))
        found: Bools = (started > ended) & (self._series[numbers] == spans.series)
        return found
