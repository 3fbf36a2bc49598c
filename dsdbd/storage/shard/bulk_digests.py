"""Digests all measurements of a loaded shard together, from the sums of its files and from its unflushed values."""

from __future__ import annotations

import itertools
from collections.abc import Collection, Iterable, Iterator
from weakref import WeakKeyDictionary, ref

import numpy as np

from dsdbd.model.columns import Bools, Int64s
from dsdbd.model.digest import Grid, TimeRanges, UInt64s
from dsdbd.storage.blocks.tombstone import NO_TOMBSTONES
from dsdbd.storage.blocks.value_table import ValueTable, column_numbers, concat_values, fields_of
from dsdbd.storage.digest.deletions import ValueDeletions
from dsdbd.storage.digest.digests import segment_sum
from dsdbd.storage.digest.notes import DigestNotes
from dsdbd.storage.digest.overlaps import Overlaps, Spans
from dsdbd.storage.digest.row_filter import ALL_ROWS, RowFilter
from dsdbd.storage.digest.value_hasher import ValueHasher
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.state import ShardState

_MAX_DENSE_VALUES = 4_096
"""The size of a measurement's own in-memory table above which it is faster to digest the measurement separately."""


class _ActiveShard:
    """What successive comparisons of a shard with unflushed rows have in common. It keeps no file alive."""

    def __init__(self, state: ShardState) -> None:
        self.hasher = ValueHasher(state.catalog)
        self.tombstones: object = None
        self.sums: WeakKeyDictionary[Segment | SharedSegment, UInt64s] = WeakKeyDictionary()
        self.overlaps: tuple[object, Overlaps] = None, Overlaps()


_active: WeakKeyDictionary[ShardState, _ActiveShard] = WeakKeyDictionary()


class BulkDigests:
    """A snapshot of some measurements (None for all) of a shard. The caller must unpin its ``pinned`` files.

    Methods may raise CorruptFile or OSError. Their results omit the measurements in ``apart``, which the caller
    must then digest separately, for example because their own segments overlap.
    """

    def __init__(self, state: ShardState, names: Collection[str] | None, ranges: TimeRanges) -> None:
        self._state, self._ranges = state, ranges
        self._numbers = numbers = state.catalog.fields
        with state.lock:
            heads = state.heads()
            self._kept = _active.pop(state) if state in _active else _ActiveShard(state)
            if heads:
                _active[state] = self._kept
            wanted = set(state.names()) if names is None else set(names).intersection(state.names())
            # The sums of a shared segment cover all of its measurements, so all tombstones are needed.
            tombstones = state.tombstones.by_measurement
            if tombstones != self._kept.tombstones:
                self._kept.tombstones, self._kept.sums = tombstones, WeakKeyDictionary()
            self._deletions, self._sums = ValueDeletions(tombstones, state.catalog), self._kept.sums
            self.apart = {numbers.field(number).measurement for number in state.fields.refused()}
            for head in heads:
                self.apart.update(name for name, table in head.dense.items() if table.values > _MAX_DENSE_VALUES)
            self.apart &= wanted
            self._names = wanted
            self._unflushed: list[ValueTable] = []
            for head in heads:
                self._unflushed += [*head.dense_values(head.dense.keys() & wanted - self.apart), *head.values.parts()]
            self._count = numbers.measurement_count
            self._shared = [file for file in state.shared if file.values and wanted]
            self._own = [
                (one, tuple(one.segments)) for one in state.made.values() if one.segments and one.name in wanted
            ]
            self.pinned: list[Segment | SharedSegment] = [*self._shared, *(s for _, own in self._own for s in own)]
            state.pin(self.pinned)

    def grids(self, rows: RowFilter) -> dict[str, Grid]:
        """Return the grids of the selected rows, reading only the shared segments that may have such rows."""
        for measurement, segments in self._own:
            if not all(rows.takes_none(*self._bounds(segment)) for segment in segments):
                self.apart.add(measurement.name)
        files = [file for file in self._shared if not rows.takes_none(*self._bounds(file))]
        unflushed = concat_values([rows.candidates(part) for part in self._unflushed])
        grids: dict[str, Grid] = {}
        for values in self._portions(self._mask(self._names - self.apart), files, unflushed):
            grids |= self._kept.hasher.grids(self._deletions.live(rows.winners(rows.candidates(values))), self._ranges)
        return grids

    def sums(self, rows: RowFilter, notes: DigestNotes) -> dict[str, int]:
        """Return the nonzero sum of each measurement's selected rows, which must not be selected by ``since``."""
        hasher, numbers = self._kept.hasher, self._numbers
        sums = self.file_sums(rows, notes)
        unflushed = concat_values([rows.candidates(part) for part in self._unflushed]).in_order()
        unflushed = self._deletions.live(unflushed)
        sums += hasher.sums(unflushed, self._count)
        overlaps = self._overlaps(unflushed)
        if len(overlaps.windows.ids):
            sums -= self._overwritten(overlaps.windows, rows, unflushed)
        found = np.flatnonzero(self._mask(self._names - self.apart) & (sums != 0))
        return dict(zip(map(numbers.measurement_name, found.tolist()), sums[found].tolist(), strict=True))

    # --- the sums of files

    def file_sums(self, rows: RowFilter, notes: DigestNotes) -> UInt64s:
        """Return the sums of the selected rows in all files by measurement ID, hashing the files that have no note."""
        sums: UInt64s = np.zeros(self._count, np.uint64)
        for file in self._shared:
            if rows.takes_all(*self._bounds(file)):
                np.add.at(sums, *self._shared_sums(file, notes))
            elif not rows.takes_none(*self._bounds(file)):
                sums += self._hash_shared(file, rows)
        for measurement, segments in self._own:
            measurement.ranges, name = self._ranges, measurement.name
            tombstones = self._deletions.tombstones.get(name, NO_TOMBSTONES)
            for segment in segments:
                if segment.run_series is None:
                    self._state.number_series(name)
                # A segment that has left the shard since the snapshot may never be indexed.
                is_plain = segment.run_series is not None and measurement.is_fully_visible(segment, ())
                if not (is_plain and rows.takes_all(*self._bounds(segment))):
                    self.apart.add(name)
                    continue
                if (known := self._sums.get(segment)) is None:
                    known = self._sums[segment] = segment_sum(measurement, segment, tombstones, self._ranges, notes)
                number = self._numbers.measurement(name)
                sums[number : number + 1] += known
        return sums

    def _shared_sums(self, file: SharedSegment, notes: DigestNotes) -> tuple[Int64s, UInt64s]:
        """Return the IDs of the measurements in a shared segment, in the file's order, and the sum of each."""
        of_field = self._numbers.measurements_of(file.fields[np.argsort(file.bounds_of(file.fields)[:, 0])])
        measurements = of_field[np.sort(np.unique(of_field, return_index=True)[1])]
        sums = self._sums.get(file)
        if sums is None:
            deletes = self._deletions.hiding(file.columns, *self._bounds(file)[:2])
            if (sums := notes.file_sums(file.path, deletes)) is None:
                sums = self._hash_shared(file, ALL_ROWS)[measurements]
                notes.add_file_sums(file, deletes, sums)
            self._sums[file] = sums
        return measurements, sums

    def _hash_shared(self, file: SharedSegment, rows: RowFilter) -> UInt64s:
        sums: UInt64s = np.zeros(self._count, np.uint64)
        for values in file.read_groups(keep=False):
            sums += self._kept.hasher.sums(self._deletions.live(rows.candidates(values)), self._count)
        return sums

    # --- points that are stored more than once

    def overlapping(self) -> set[str]:
        """Return the measurements in which a point may be stored more than once."""
        numbers, found = self._numbers, set[int]()
        for measurement, _ in self._own:
            self._state.number_series(measurement.name)
        unflushed = concat_values(self._unflushed).in_order(
            None, lambda lost, _: found.update(numbers.measurements_of(lost.fields).tolist())
        )
        found.update(self._overlaps(unflushed).windows.ids.tolist())
        return self.apart | set(map(numbers.measurement_name, found))

    def _overlaps(self, unflushed: ValueTable) -> Overlaps:
        overlaps = self._overlaps_of_files()
        if not len(unflushed):
            return overlaps
        starts, times = unflushed.starts(), unflushed.time_ns
        series = self._kept.hasher.series_ids(unflushed.column[starts])
        return overlaps.with_block(Spans.of((series, times[starts], np.maximum.reduceat(times, starts))))

    def _overlaps_of_files(self) -> Overlaps:
        files, overlaps = self._kept.overlaps
        if files == (current := [ref(file) for file in self.pinned]):
            return overlaps
        overlaps = Overlaps()
        # Segments of different measurements cannot overlap, so one segment of each is added at a time.
        for segments in itertools.zip_longest(*(segments for _, segments in self._own)):
            spans = []
            for segment in segments:
                if segment is not None and segment.run_series is not None:
                    runs, number = segment.runs(), np.int64(self._numbers.measurement(segment.measurement))
                    spans.append((column_numbers(number, runs.series), runs.first_ns, runs.last_ns))
            overlaps = overlaps.with_block(Spans.of(*spans))
        for file in self._shared:
            series = self._kept.hasher.series_ids(file.columns)
            overlaps = overlaps.with_block(Spans.of((series, file.bounds.first_ns, file.bounds.last_ns)))
        self._kept.overlaps = current, overlaps
        return overlaps

    def _overwritten(self, windows: Spans, rows: RowFilter, unflushed: ValueTable) -> UInt64s:
        """Return the sums of the values that other values replace, reading only the files that overlap ``windows``."""
        hasher, numbers = self._kept.hasher, self._numbers
        low, high = np.full(self._count, MAX_NS), np.full(self._count, MIN_NS)
        low[windows.ids], high[windows.ids] = windows.first_ns, windows.last_ns
        for measurement, segments in self._own:
            number = numbers.measurement(measurement.name)
            if any(one.min_ns <= high[number] and low[number] <= one.max_ns for one in segments):
                self.apart.add(measurement.name)
        chosen = self._mask(self._names - self.apart) & (low <= high)

        def in_window(columns: Int64s, first_ns: Int64s, last_ns: Int64s) -> Bools:
            at = numbers.measurements_of(fields_of(columns))
            return chosen[at] & (first_ns <= high[at]) & (low[at] <= last_ns)

        files = [one for one in self._shared if in_window(one.columns, one.bounds.first_ns, one.bounds.last_ns).any()]
        sums: UInt64s = np.zeros(self._count, np.uint64)
        for portion in self._portions(chosen, files, unflushed):
            values = rows.candidates(portion.take(in_window(portion.column, portion.time_ns, portion.time_ns)))
            values = self._deletions.live(values)
            if len(winners := values.in_order()) < len(values):
                sums += hasher.sums(values, self._count) - hasher.sums(winners, self._count)
        return sums

    # --- reading

    def _mask(self, names: Iterable[str]) -> Bools:
        mask = np.zeros(self._count, np.bool_)
        mask[list(map(self._numbers.measurement, names))] = True
        return mask

    def _portions(self, chosen: Bools, files: list[SharedSegment], unflushed: ValueTable) -> Iterator[ValueTable]:
        """Yield the values of the chosen measurements, oldest source first, in batches that never split one."""
        numbers, counts = self._numbers, np.zeros(self._count, np.int64)
        for file in files:
            np.add.at(counts, numbers.measurements_of(fields_of(file.columns)), file.bounds.lengths)
        # Other measurements count too, because a read includes the values between those of the chosen ones.
        order = sorted(np.flatnonzero(counts).tolist(), key=numbers.measurement_name)
        portion_of = np.zeros(self._count, np.int64)
        portion_of[order] = np.cumsum(counts[order]) // self._state.settings.portion_values
        of_unflushed = numbers.measurements_of(unflushed.fields)
        for portion in np.unique(portion_of[chosen]).tolist():
            mask = chosen & (portion_of == portion)
            parts = [file.read_fields(file.fields[mask[numbers.measurements_of(file.fields)]]) for file in files]
            yield concat_values([*parts, unflushed.take(mask[of_unflushed])])

    def _bounds(self, file: Segment | SharedSegment) -> tuple[int, int, int]:
        """Return a file's first and last timestamp and its highest version."""
        if isinstance(file, SharedSegment):
            return int(file.bounds.first_ns.min()), int(file.bounds.last_ns.max()), int(file.bounds.newest.max())
        return file.min_ns, file.max_ns, file.newest_version()
