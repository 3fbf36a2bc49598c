"""Tombstones, which mark rows as deleted by series, time range and version.

A tombstone hides rows from scans immediately, and flushes and compactions drop those rows. The tombstone is kept as
long as a segment or a late write may still contain a row that it deletes.

Deleting individual values can create thousands of tombstones. This structure lets a scan check its rows against all of
them in one vectorised lookup.
"""

from __future__ import annotations

import bisect
import functools
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import msgspec
import numpy as np
from msgspec.structs import replace

from dsdbd.decoding import decode_json
from dsdbd.errors import CorruptData
from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.predicate import AllOf, AnyOf, TagEquals, TagMatches, TagPredicate
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.predicate_index import PredicateIndex
from dsdbd.storage.blocks.row_ranges import expand
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.nonblocking import check_may_read, check_may_scan

NOT_DELETED = -(1 << 63)
"""Sentinel version that is lower than every row version, so it deletes nothing."""
_MAX_NS = (1 << 63) - 1
_FORMAT = 1
_SERIES_PER_PREDICATE = 200
"""The number of series whose tag values can be looked up for the cost of evaluating one predicate."""
_PREDICATE_COST = 2_000
"""The fixed cost of evaluating a predicate, as an equivalent number of values read."""


class DeletedRanges:
    """The time ranges that tombstones have deleted, each with the row version below which the delete applies.

    From timestamp ``edges[i]`` up to the next edge, rows with a version below ``versions[i]`` are deleted. The first
    edge is the minimum int64 timestamp.
    """

    def __init__(self, min_ns: Sequence[int], max_ns: Sequence[int], versions: Sequence[int]) -> None:
        """Combine the inclusive time ranges of deletes. Where ranges overlap, the newest delete (version) applies."""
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


class Tombstone(msgspec.Struct, frozen=True):
    """Delete marker for a measurement's rows in an inclusive time range with versions below ``version``.

    ``predicate`` selects the series; None selects all series. ``files`` identifies the segment files that may still
    contain deleted rows.
    """

    measurement: str
    predicate: TagPredicate | None
    min_ns: int
    max_ns: int
    version: int
    files: frozenset[tuple[int, int]] = frozenset()

    def deletes_all(self, min_ns: int, max_ns: int, newest_version: int) -> bool:
        """Return True if this tombstone deletes every row of a part with these bounds, whatever its series are."""
        is_within = self.min_ns <= min_ns and max_ns <= self.max_ns
        return self.predicate is None and is_within and newest_version < self.version

    def covers(self, other: Tombstone) -> bool:
        """Return True if this tombstone deletes every row that ``other`` deletes."""
        return (
            self.measurement == other.measurement
            and (self.predicate is None or self.predicate == other.predicate)
            and self.min_ns <= other.min_ns
            and self.max_ns >= other.max_ns
            and self.version >= other.version
        )


class _Table(NamedTuple):
    """Tombstones in columns.

    Attributes:
        predicates: Their predicates, and those of the tables that extend this one.
        columns: The predicate IDs, start times, end times and versions.
        ranges: The deleted time ranges by predicate ID, as far as they have been needed.
    """

    predicates: PredicateIndex
    columns: Int64s
    ranges: dict[int, DeletedRanges]

    def extended(self, new: Sequence[Tombstone]) -> _Table:
        """Return a table that also has the ``new`` tombstones."""
        rows = [(self.predicates.add(one.predicate), one.min_ns, one.max_ns, one.version) for one in new]
        ranges = self.ranges.copy()
        for row in rows:
            ranges.pop(row[0], None)
        columns = np.concatenate([self.columns, np.array(rows, np.int64).reshape(-1, 4).T], axis=1)
        return _Table(self.predicates, np.ascontiguousarray(columns), ranges)


class MeasurementTombstones(tuple[Tombstone, ...]):
    """The tombstones of one measurement, which are indexed by time range and tag predicate on first use."""

    _indexed: _Table | None = None

    @property
    def _table(self) -> _Table:
        if self._indexed is None:
            check_may_read()
            self._indexed = _Table(PredicateIndex(), np.empty((4, 0), np.int64), {}).extended(self)
        return self._indexed

    def extended(self, new: Sequence[Tombstone]) -> MeasurementTombstones:
        """Return these tombstones followed by ``new``, without indexing the former again."""
        after = MeasurementTombstones((*self, *new))
        if self:
            after._indexed = self._table.extended(new)
        return after

    def deleted_times(self, predicate: TagPredicate | None) -> DeletedRanges:
        """Return the combined time ranges of the tombstones that have exactly this predicate."""
        index, columns, ranges = self._table
        number = index.ids.get(predicate, -1)
        if number not in ranges:
            check_may_read()
            ranges[number] = DeletedRanges(*columns[1:, np.flatnonzero(columns[0] == number)])
        return ranges[number]

    def predicates(self, min_ns: int, max_ns: int, series: SeriesSet | None = None) -> list[TagPredicate | None]:
        """Return the distinct predicates of the tombstones that overlap an inclusive time range.

        If ``series`` is given, predicates that match none of them may be omitted. Raises WouldBlock.
        """
        index, (ids, starts, ends, _), _ = self._table
        in_time = ids[(starts <= max_ns) & (ends >= min_ns)]
        if not len(in_time):
            return []
        wanted: Bools = np.zeros(len(index.predicates), np.bool_)
        wanted[in_time] = True
        if series is None or len(series) > _SERIES_PER_PREDICATE * np.count_nonzero(wanted[1:]):
            return [index.predicates[number] for number in np.flatnonzero(wanted).tolist()]
        found = index.candidates(series)
        return [index.predicates[number] for number in found if number < len(wanted) and wanted[number]]

    def is_independent(self, other: Tombstone) -> bool:
        """Return True if ``other`` neither covers one of these tombstones nor is covered by one."""
        index, (ids, starts, ends, versions), _ = self._table
        same = ids == index.ids.get(other.predicate, -1)
        wider = (starts <= other.min_ns) & (ends >= other.max_ns) & (versions >= other.version)
        narrower = (starts >= other.min_ns) & (ends <= other.max_ns) & (versions <= other.version)
        return not ((wider & (same | (ids == 0))) | (narrower & (same | (other.predicate is None)))).any()

    @functools.cached_property
    def _newest_version(self) -> int:
        return int(self._table.columns[3].max(initial=NOT_DELETED))

    def hides(self, other: Tombstone) -> bool:
        """Return True if the tombstones in this collection together delete every row that ``other`` deletes."""
        if other.version > self._newest_version:
            return False  # A new delete ends here, before any time ranges are combined.
        return any(
            self.deleted_times(predicate).min_version(other.min_ns, other.max_ns) >= other.version
            for predicate in {None, other.predicate}
        )

    @functools.cached_property
    def _distinct(self) -> frozenset[Tombstone]:
        return frozenset(self)

    def covers(self, other: Tombstone) -> bool:
        """Return True if a single tombstone in this collection deletes every row that ``other`` deletes.

        Replicas use this test so that they converge on identical tombstones, not merely equivalent ones.
        """
        return other in self._distinct or (self.hides(other) and any(one.covers(other) for one in self))


NO_TOMBSTONES = MeasurementTombstones()


def by_measurement(tombstones: Iterable[Tombstone]) -> dict[str, MeasurementTombstones]:
    """Group tombstones by measurement name."""
    found: dict[str, list[Tombstone]] = {}
    for one in tombstones:
        found.setdefault(one.measurement, []).append(one)
    return {name: MeasurementTombstones(some) for name, some in found.items()}


class DeletionMask(msgspec.Struct, frozen=True):
    """Deleted time ranges, and a boolean mask (``series``) of the series that they apply to."""

    series: Bools
    times: DeletedRanges


def deletion_masks(
    tombstones: MeasurementTombstones,
    numbers: Int64s,
    select: Callable[[TagPredicate], Int64s],
    min_ns: int,
    max_ns: int,
    series: SeriesSet | None = None,
) -> tuple[DeletionMask, ...]:
    """Return a ``DeletionMask`` (deleted time ranges and affected series) for the relevant tombstones.

    A tombstone is relevant if it may affect the given series in the inclusive time range. ``numbers`` holds distinct
    series IDs in any order, and each mask is aligned with it. ``select`` returns the IDs of the series that match a
    predicate. ``series`` supplies the tags of ``numbers``, by which the tombstones of other series are skipped.
    """
    found = affected_series(tombstones.predicates(min_ns, max_ns, series), numbers, select) if tombstones else ()
    return tuple(DeletionMask(mask, tombstones.deleted_times(predicate)) for predicate, mask in found)


def affected_series(
    predicates: Iterable[TagPredicate | None], numbers: Int64s, select: Callable[[TagPredicate], Int64s]
) -> Iterator[tuple[TagPredicate | None, Bools]]:
    """Yield each predicate that matches any of the series ``numbers``, with a mask of these. Raises WouldBlock."""
    for predicate in predicates:
        check_may_scan(_PREDICATE_COST + len(numbers))
        mask = np.ones(len(numbers), np.bool_) if predicate is None else np.isin(numbers, select(predicate))
        if mask.any():
            yield predicate, mask


def deleted_rows(masks: Sequence[DeletionMask], rows: Rows) -> Bools:
    """Return a boolean mask of the rows that tombstones delete.

    ``rows.series`` must contain positions in the series mask of each ``DeletionMask``, rather than series IDs.
    """
    hidden: Bools = np.zeros(len(rows), dtype=np.bool_)
    if not masks or not len(rows):
        return hidden
    # There may be thousands of single-series masks, so compare each mask only with the rows of its series.
    starts = np.flatnonzero(np.concatenate([[True], rows.series[1:] != rows.series[:-1]]))
    stops, series = np.append(starts[1:], len(rows)), rows.series[starts]
    for one in masks:
        runs = np.flatnonzero(one.series[series])
        if len(runs):
            places = slice(None) if len(runs) == len(starts) else expand(starts[runs], stops[runs])
            hidden[places] |= rows.version[places] < one.times.versions_at(rows.time_ns[places])
    return hidden


def without_deleted(masks: Sequence[DeletionMask], rows: Rows) -> Rows:
    """Return ``rows`` without the rows that tombstones delete, as described by ``DeletionMask`` objects."""
    return rows.take(np.flatnonzero(~hidden)) if masks and (hidden := deleted_rows(masks, rows)).any() else rows


def add_tombstones(known: Sequence[Tombstone], new: Sequence[Tombstone]) -> tuple[Tombstone, ...]:
    """Combine ``known`` and ``new`` tombstones, dropping any tombstone that is covered by another.

    The covering tombstone inherits the files of the dropped one. Deleting individual values can create thousands of
    tombstones per measurement, so a pairwise comparison is avoided.
    """
    names = {one.measurement for one in new}
    kept = [one for one in known if one.measurement not in names]
    some = [one for one in (*known, *new) if one.measurement in names]
    # After sorting, a tombstone can only be covered by an earlier tombstone, so it is enough to check the newest
    # tombstone whose end time is not earlier. Each list holds (end time, negated version, index in ``kept``), with end
    # times ascending and versions descending.
    some.sort(key=lambda one: (one.min_ns, -one.max_ns, -one.version, one.predicate is not None))
    before: dict[tuple[str, TagPredicate | None], list[tuple[int, int, int]]] = {}
    for one in some:
        own = before.setdefault((one.measurement, one.predicate), [])
        for ends in (before.get((one.measurement, None), ()), own):
            at = bisect.bisect_left(ends, (one.max_ns,))
            if at < len(ends) and -ends[at][1] >= one.version:
                place = ends[at][2]
                kept[place] = replace(kept[place], files=kept[place].files | one.files)
                break
        else:
            at = bisect.bisect_right(own, (one.max_ns, 0, len(some) + len(kept)))
            first = at
            while first and -own[first - 1][1] <= one.version:
                first -= 1
            own[first:at] = [(one.max_ns, -one.version, len(kept))]
            kept.append(one)
    return tuple(kept)


def without_expired(
    known: Sequence[Tombstone], measurement: str, files: Iterable[tuple[int, int]], horizon: int
) -> tuple[Tombstone, ...]:
    """Return ``known`` without the tombstones of ``measurement`` that can no longer match any row.

    ``files`` identifies the measurement's current segments. A file that no longer exists was compacted, which removed
    its deleted rows. The caller guarantees that no write with a version below ``horizon`` is in memory or can still
    arrive.
    """
    there = frozenset(files)
    kept = []
    for one in known:
        mine = one.measurement == measurement
        left = one.files & there if mine else one.files
        if left or not mine or one.version > horizon:
            kept.append(replace(one, files=left))
    return tuple(kept)


def after_restart(known: Iterable[Tombstone], files: Mapping[str, Iterable[tuple[int, int]]]) -> tuple[Tombstone, ...]:
    """Return the tombstones with their file lists updated to the segments found at startup.

    ``files`` lists the segments of each measurement. After a compaction, the new file is added to the file lists of the
    tombstones that were not applied, but a crash can prevent that update. A compacted file is therefore assumed to
    contain the deleted rows of its inputs.
    """
    return tuple(
        replace(
            one,
            files=frozenset(
                (low, high)
                for low, high in files.get(one.measurement, ())
                if any(low <= first and last <= high for first, last in one.files)
            ),
        )
        for one in known
    )


def after_merge(
    known: Sequence[Tombstone],
    applied: Sequence[Tombstone],
    merged: frozenset[tuple[int, int]],
    result: tuple[int, int],
) -> tuple[Tombstone, ...]:
    """Update tombstones after a compaction, to record that its output file may still contain their deleted rows.

    This affects the tombstones that list an input file but were not ``applied`` by the compaction.
    """
    done = {replace(one, files=frozenset()) for one in applied}
    return tuple(
        replace(one, files=one.files | {result})
        if one.files & merged and replace(one, files=frozenset()) not in done
        else one
        for one in known
    )


class _Wire(msgspec.Struct, array_like=True, forbid_unknown_fields=True):
    measurement: str
    predicate: list[Any] | None
    min_ns: int
    max_ns: int
    version: int
    files: list[tuple[int, int]]


class _File(msgspec.Struct, forbid_unknown_fields=True):
    format: int
    tombstones: list[_Wire]


def encode_tombstones(tombstones: Iterable[Tombstone]) -> bytes:
    """Encode tombstones as JSON, the format used both on disk and between nodes."""
    wires = [
        _Wire(
            one.measurement,
            None if one.predicate is None else _to_wire(one.predicate),
            one.min_ns,
            one.max_ns,
            one.version,
            sorted(one.files),
        )
        for one in tombstones
    ]
    return msgspec.json.encode(_File(_FORMAT, wires))


def decode_tombstones(data: bytes) -> tuple[Tombstone, ...]:
    """Decode the output of ``encode_tombstones``. Raises CorruptData if the data is invalid."""
    try:
        content = decode_json(data, _File)
        if content.format != _FORMAT:
            raise CorruptData(f"unsupported tombstone format {content.format}; this version reads format {_FORMAT}")
        return tuple(
            Tombstone(
                one.measurement,
                None if one.predicate is None else _from_wire(one.predicate),
                one.min_ns,
                one.max_ns,
                one.version,
                frozenset(one.files),
            )
            for one in content.tombstones
        )
    except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError) as error:
        raise CorruptData(str(error)) from error


def decode_tombstone_file(data: bytes) -> tuple[Tombstone, ...]:
    """Decode a shard's tombstone file: one JSON document, followed by a line for each later addition.

    An unterminated last line is ignored, because a crash truncated it before the delete was acknowledged. Raises
    CorruptData.
    """
    first, *lines = data.split(b"\n")
    added = [one for line in lines[:-1] if line for one in decode_tombstones(line)]
    known = decode_tombstones(first)
    return add_tombstones(known, added) if added else known


def _to_wire(predicate: TagPredicate) -> list[Any]:
    match predicate:
        case TagEquals(key, value, negated):
            return ["equals", key, value, negated]
        case TagMatches(key, pattern, negated):
            return ["matches", key, pattern, negated]
        case AllOf(parts):
            return ["all", *map(_to_wire, parts)]
        case AnyOf(parts):
            return ["any", *map(_to_wire, parts)]


def _from_wire(wire: Any) -> TagPredicate:
    match wire:
        case ["equals", str(key), str(value), bool(negated)]:
            return TagEquals(key, value, negated)
        case ["matches", str(key), str(pattern), bool(negated)]:
            return TagMatches(key, pattern, negated)
        case ["all", *parts]:
            return AllOf(tuple(map(_from_wire, parts)))
        case ["any", *parts]:
            return AnyOf(tuple(map(_from_wire, parts)))
    raise CorruptData(f"invalid tag predicate in tombstone: {wire!r:.80}")
