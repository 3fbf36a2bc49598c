"""Converts the points that a delete finds into per-series time ranges, or counts them. Performs no I/O.

Points arrive as record batches in any order. The first column is the timestamp, followed by one column for each tag
key.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_DELETED_RANGES
from dsdbd.model.predicate import AllOf, TagEquals
from dsdbd.model.summary_fields import interval_of
from dsdbd.query import MAX_NS, MIN_NS, Deletion, MeasurementSchema

if TYPE_CHECKING:
    from collections.abc import Iterator, Sequence

    from dsdbd.model.columns import Bools, Int64s

_TagValues = tuple[str, ...]
"""The value of each tag key in a series; empty if the series does not have the tag."""


class MatchingPoints:
    """The points of one measurement that are to be deleted.

    Call ``add`` for the matching points, then ``deletions``. To delete consecutive points with one range, call
    ``coalesce`` in between, and then ``add_existing`` for every point of the measurement within ``bounds``.
    """

    def __init__(self, measurement: str, tag_keys: Sequence[str]) -> None:
        self.count = 0
        self._measurement = measurement
        self._tag_keys = tag_keys
        self._parts: dict[_TagValues, list[Int64s]] = {}
        self._coalesced: dict[_TagValues, tuple[Int64s, Bools]] = {}
        """For each series, the sorted timestamps to delete, and flags that mark the gaps containing points to keep."""

    def add(self, batches: Sequence[Any]) -> None:
        """Add points that match the DELETE condition."""
        for series, times in _runs(batches):
            self._parts.setdefault(series, []).append(times)
            self.count += len(times)

    def coalesce(self) -> None:
        """Merge the points to delete in each series into one time range, so that fewer tombstones are needed.

        ``add_existing`` must then split the ranges around any points that are to be kept.
        """
        for series, parts in self._parts.items():
            times = np.sort(np.concatenate(parts))
            gaps = np.zeros(len(times) + 1, dtype=np.bool_)
            gaps[[0, -1]] = True
            self._coalesced[series] = times, gaps
        self._parts = {}

    def bounds(self) -> tuple[int, int]:
        """Return the earliest and the latest timestamp of the points to delete. Call after ``coalesce``."""
        found = [times for times, _ in self._coalesced.values()]
        return min(int(times[0]) for times in found), max(int(times[-1]) for times in found)

    def add_existing(self, batches: Sequence[Any]) -> None:
        """Split the time ranges to delete at every given point that does not match the DELETE condition."""
        for series, existing in _runs(batches):
            if series in self._coalesced:
                times, gaps = self._coalesced[series]
                at = times.searchsorted(existing)
                gaps[at[times[np.minimum(at, len(times) - 1)] != existing]] = True

    def deletions(self) -> list[Deletion]:
        """Return the per-series time ranges to delete. Raises RequestError if there are too many."""
        ranges = {series: (np.concatenate(parts),) * 2 for series, parts in self._parts.items()}
        ranges |= {series: (times[gaps[:-1]], times[gaps[1:]]) for series, (times, gaps) in self._coalesced.items()}
        if sum(len(firsts) for firsts, _ in ranges.values()) > MAX_DELETED_RANGES:
            raise RequestError(
                f"nothing was deleted: more than {MAX_DELETED_RANGES} separate points of {self._measurement} match the "
                "condition; delete them in several statements, each with a time range"
            )
        deletions = []
        for series, (firsts, lasts) in ranges.items():
            predicate = AllOf(tuple(map(TagEquals, self._tag_keys, series))) if series else None
            spans = zip(firsts.tolist(), lasts.tolist(), strict=True)
            deletions += [Deletion(self._measurement, predicate, first, last) for first, last in spans]
        return deletions


class PointCount:
    """The points, series and time range that a delete would remove from one measurement.

    A downsampled row counts as the points that it stands for, from the start of its interval. ``series`` holds hashes,
    which need much less memory than tags.
    """

    def __init__(self, measurement: str, schema: MeasurementSchema) -> None:
        self.measurement = measurement
        self.points, self.first_ns, self.last_ns = 0, MAX_NS, MIN_NS
        self.series: set[int] = set()
        self.is_lower_bound = False
        self.row_counts = sorted(filter(interval_of, schema.fields))
        self._tag_keys = sorted(schema.tags)

    def add(self, batches: Sequence[Any]) -> None:
        """Count rows, whose tags are followed by the fields in ``row_counts``."""
        width = 1 + len(self._tag_keys)
        for batch in filter(len, batches):
            for values, _ in _runs([batch.select(range(width))]):
                tags = (pair for pair in zip(self._tag_keys, values, strict=True) if pair[1])
                self.series.add(hash((self.measurement, *tags)))
            times = batch.column(0).to_numpy()
            self.points += len(times)
            self.last_ns = max(self.last_ns, int(times.max()))
            for field, column in zip(self.row_counts, batch.columns[width:], strict=True):
                counts = column.fill_null(1).to_numpy()
                self.points += int(np.abs(counts).sum()) - len(times)
                self.is_lower_bound |= bool(counts.min() < 0)
                times = times - times % interval_of(field) * (counts != 1)
            self.first_ns = min(self.first_ns, int(times.min()))


def _runs(batches: Sequence[Any]) -> Iterator[tuple[_TagValues, Int64s]]:
    """Yield the tag values and timestamps of each run of consecutive rows from the same series."""
    for batch in batches:
        times, tags = batch.column(0).to_numpy(), batch.columns[1:]
        is_start: Bools = np.arange(len(times)) == 0
        for column in tags:
            codes = column.indices.fill_null(-1).to_numpy()
            is_start[1:] |= codes[1:] != codes[:-1]
        starts = np.flatnonzero(is_start)
        values = [column.take(starts).to_pylist() for column in tags]
        for number, run in enumerate(np.split(times, starts)[1:]):
            yield tuple(column[number] or "" for column in values), run
