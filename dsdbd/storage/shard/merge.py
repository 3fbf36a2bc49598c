"""Compacts the segments of a shard and purges deleted rows from them."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import takewhile

import numpy as np
from msgspec.structs import replace

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.tombstone import Tombstone, without_deleted
from dsdbd.storage.compaction.merge import (
    UNTHROTTLED,
    Throttle,
    choose_segments,
    exceeds_period,
    has_disk_space,
    has_disk_space_to_purge,
    merge_segments,
)
from dsdbd.storage.digest.digests import sums_of_parts
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.measurement.shared_rows import SHARED_NUMBERS, SharedRows
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.file_digest import BlockSums, digest_of_file
from dsdbd.storage.segment.file_name import segment_name
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.directory import removed_on_failure
from dsdbd.storage.shard.discards import OverwriteNotes
from dsdbd.storage.shard.separation import Separator
from dsdbd.storage.shard.shared_flush import SharedFlusher
from dsdbd.storage.shard.state import ShardState


class SegmentMerger:
    """Compacts and purges the segments of a loaded shard, concurrently with reads and writes."""

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._shared = SharedFlusher(state)

    def merge(self, throttle: Throttle = UNTHROTTLED, *, full: bool = False) -> int:
        """Compact adjacent segments of similar size and return the number of compactions.

        If ``full`` is True, compact all segments that fit in one file. Raises OSError, CorruptData or
        CompactionStopped.
        """
        state, merges = self._state, 0
        throttle = self._until_dropped(throttle)
        with state.merge_lock:
            merges += Separator(state, throttle).run(full=full)
            for name, measurement in list(state.made.items()):
                if len(measurement.segments) < (2 if full else state.settings.merge_files):
                    continue
                while not state.dropped and self._merge_once(name, throttle, full):
                    merges += 1
            while full and not throttle.is_stopped() and (size_bytes := self._consolidate_small_measurements()):
                merges += 1
                throttle.rest(size_bytes)
            if full and not state.dropped:
                with state.files_lock:
                    merges += self._shared.merge()
        return merges

    def _consolidate_small_measurements(self) -> int:
        with self._state.files_lock:
            return self._shared.consolidate_small_measurements()

    def purge(self, horizon: int, throttle: Throttle = UNTHROTTLED) -> int:
        """Rewrite segments to drop the rows deleted by tombstones older than ``horizon``, and return the count.

        A rewritten file gets a new number, because readers may still be using the old file. Raises OSError, CorruptData
        or CompactionStopped.
        """
        state, purged = self._state, 0
        throttle = self._until_dropped(throttle)
        with state.merge_lock:
            self._unlist_unaffected_files(horizon, throttle)
            if any(one.version < horizon and SHARED_NUMBERS in one.files for one in state.tombstones.all):
                if not self._shared.is_small:
                    # Purging blocks flushes, so first reduce the shared segments to the small measurements.
                    Separator(state, throttle).run(full=True)
                with state.files_lock:
                    self._shared.purge()
                    purged += 1
            for tombstone in state.tombstones.all:
                with state.lock:
                    measurement = state.made.get(tombstone.measurement)
                    all_segments = [] if measurement is None or tombstone.version >= horizon else measurement.segments
                    segments = [segment for segment in all_segments if (segment.low, segment.high) in tombstone.files]
                for segment in segments:
                    if not state.dropped and self._rewrite(tombstone.measurement, [segment], throttle):
                        purged += 1
        return purged

    def _unlist_unaffected_files(self, horizon: int, throttle: Throttle) -> None:
        """Remove files from the tombstones' lists if none of their series is deleted, so that they are not rewritten.

        A delete lists every file in its time range, which for DROP SERIES is the whole history.
        """
        state = self._state
        with state.files_lock:
            checked, shared = set(state.tombstones.all), state.shared
        unaffected: dict[str, set[tuple[int, int]]] = {}
        for name in {one.measurement for one in checked if one.files and one.predicate and one.version < horizon}:
            if throttle.is_stopped():
                return
            unaffected[name] = self._unaffected_files(name, shared)
        with state.files_lock:
            if state.dropped or not any(unaffected.values()):
                return
            # A shared segment that has arrived from another replica in the meantime may have deleted rows.
            added = [file for file in state.shared if file not in shared]
            for name, files in unaffected.items():
                if self._has_deleted_in_shared(name, added):
                    files.discard(SHARED_NUMBERS)
            after = tuple(
                replace(one, files=one.files.difference(unaffected.get(one.measurement, ()))) if one in checked else one
                for one in state.tombstones.all
            )
            if after != state.tombstones.all:
                state.directory.store_tombstones(after)
                state.tombstones.inherit(after)

    def _unaffected_files(self, name: str, shared: Sequence[SharedSegment]) -> set[tuple[int, int]]:
        """Return the numbers of a measurement's files in which no series matches a tombstone."""
        state = self._state
        state.number_series(name, is_required=True)
        with state.lock:
            segments = list(state.measurement(name).segments)
        found = {
            (one.low, one.high)
            for one in segments
            if one.run_series is not None and not self._has_deleted(name, one.run_series)
        }
        return found if self._has_deleted_in_shared(name, shared) else found | {SHARED_NUMBERS}

    def _has_deleted_in_shared(self, name: str, files: Sequence[SharedSegment]) -> bool:
        found = (SharedRows.find(file, name, self._state.catalog.fields) for file in files)
        return any(self._has_deleted(name, rows.series()) for rows in found if rows is not None)

    def _has_deleted(self, name: str, series: Int64s) -> bool:
        index = self._state.catalog.entry(name).index
        return bool(index.deletions(self._state.tombstones.of(name), series, MIN_NS, MAX_NS))

    def _until_dropped(self, throttle: Throttle) -> Throttle:
        return Throttle(throttle.rest, lambda: self._state.dropped or throttle.is_stopped())

    def _merge_once(self, name: str, throttle: Throttle, full: bool) -> bool:
        state = self._state
        with state.lock:
            measurement = state.measurement(name)
            needs_series = exceeds_period(measurement.segments, state.settings)
        if needs_series:
            state.number_series(name, is_required=True)
        with state.lock:
            segments = list(measurement.segments)
        if exceeds_period(segments, state.settings):  # A file that has arrived in the meantime waits for the next run.
            segments = list(takewhile(lambda segment: segment.run_series is not None, segments))
        segments = choose_segments(segments, state.settings, full=full)
        return len(segments) > 1 and self._rewrite(name, segments, throttle)

    def _rewrite(self, name: str, segments: Sequence[Segment], throttle: Throttle) -> bool:
        """Compact adjacent segments into one. Return True on success, or if a corrupt input was quarantined."""
        try:
            return self._write_and_replace(name, segments, throttle)
        finally:
            with self._state.files_lock:
                self._state.tombstones.merge_output = None

    def _write_and_replace(self, name: str, segments: Sequence[Segment], throttle: Throttle) -> bool:
        state = self._state
        with state.lock:
            measurement = state.measurement(name)
        if not self._has_disk_space(measurement, segments):
            return False
        state.number_series(name, is_required=True)
        with state.lock:
            if any(segment.run_series is None or segment not in measurement.segments for segment in segments):
                return False
            state.pin(segments)
        with state.files_lock, state.lock:
            # New tombstones must list the output file from now on: after a crash, it may coexist with its inputs.
            numbers = (
                (segments[0].low, segments[-1].high)
                if len(segments) > 1
                else (measurement.allocate_segment_number(),) * 2
            )
            state.tombstones.merge_output = (name, numbers)
            applied = state.tombstones.all
        try:
            merged = self._write(measurement, name, segments, numbers, throttle)
        except CorruptFile as error:
            if all(segment.path != error.path for segment in segments):
                raise  # The output is corrupt, and has been removed.
            state.quarantine(error)
            return True
        except FileNotFoundError:
            if state.dropped:
                return False
            raise
        finally:
            state.unpin(segments)
        sums = None if merged is None else sums_of_parts(measurement, segments, merged)
        if merged is not None and sums is not None:
            sums = sums._replace(file_digest=digest_of_file(merged.path))
        return self._replace(measurement, segments, merged, sums, applied)

    def _has_disk_space(self, measurement: Measurement, segments: Sequence[Segment]) -> bool:
        size_bytes = sum(segment.size_bytes for segment in segments)
        if len(segments) > 1:
            return has_disk_space(measurement.directory, size_bytes, self._state.settings.reserve_bytes)
        return has_disk_space_to_purge(measurement.directory, size_bytes)

    def _write(
        self,
        measurement: Measurement,
        name: str,
        segments: Sequence[Segment],
        numbers: tuple[int, int],
        throttle: Throttle,
    ) -> Segment | None:
        """Write the compacted segment with the given file numbers. Return None if no rows remain."""
        state = self._state
        every = np.unique(np.concatenate([segment.runs().series for segment in segments]))
        order, ranks, series, masks = state.segment_series(measurement, name, every)
        path = measurement.directory / segment_name(*numbers)
        with state.lock:
            layout = state.directory.layout(dict(measurement.types))
        notes = OverwriteNotes(state)
        with removed_on_failure(path):
            runs = merge_segments(
                segments,
                ranks,
                series,
                path,
                throttle,
                lambda rows: without_deleted(masks, rows),
                layout,
                on_overwrite=lambda lost: notes.add(name, lost.with_series(order)),
                on_merged=notes.save,
            )
            return None if runs is None else state.directory.open_numbered(path, order[runs])

    def _replace(
        self,
        measurement: Measurement,
        segments: Sequence[Segment],
        merged: Segment | None,
        sums: BlockSums | None,
        applied: Sequence[Tombstone],
    ) -> bool:
        """Replace the input segments with the compacted segment. Return False if the result was discarded.

        If a crash interrupts this, the next load removes the inputs. ``sums`` holds the new segment's digests, if
        known, and ``applied`` holds the tombstones at the start of the compaction. Raises OSError.
        """
        state = self._state
        with state.files_lock:
            if not state.dropped and merged is not None:
                with removed_on_failure(merged.path):
                    state.tombstones.replace_files(applied, segments, merged)
            state.tombstones.note_removal([segments[0].measurement])
            with state.replacing() as replaced:
                if merged is not None and sums is not None:
                    measurement.sums[merged] = sums
                if not state.dropped and all(segment in measurement.segments for segment in segments):
                    self._swap(measurement, segments, merged)
                    replaced += segments
                    return True
            # The shard was removed, or an input was quarantined or deleted, so discard the result.
            if merged is not None:
                merged.close()
                merged.path.unlink(missing_ok=True)
            return False

    @staticmethod
    def _swap(measurement: Measurement, segments: Sequence[Segment], merged: Segment | None) -> None:
        at = measurement.segments.index(segments[0])
        measurement.segments[at : at + len(segments)] = []
        if merged is not None:
            # Keep segments ordered by number. A compacted segment inherits the number range of its inputs.
            measurement.segments.append(merged)
            measurement.segments.sort(key=lambda segment: segment.low)
