"""Background compaction of shared segments, which moves large measurements to their own (dedicated) segments."""

from __future__ import annotations

import time
from collections.abc import Iterator, Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.rows import join_fields
from dsdbd.storage.blocks.value_table import ValueTable, concat_values
from dsdbd.storage.compaction.merge import CompactionStopped, Throttle, has_disk_space
from dsdbd.storage.compaction.policy import balanced_suffix
from dsdbd.storage.compaction.shared_merge import SharedSource
from dsdbd.storage.measurement.memory_block import MemoryBlock
from dsdbd.storage.segment.corruption import CorruptFile
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.segment.shared_segment import SharedSegment
from dsdbd.storage.shard.dedicated_flush import flush_blocks
from dsdbd.storage.shard.discards import OverwriteNotes
from dsdbd.storage.shard.placement import Placement
from dsdbd.storage.shard.shared_flush import merged_portions
from dsdbd.storage.shard.state import ShardState

_MAX_SHARED_FILES = 24
"""The number of shared segments at which they are compacted, however few values each measurement has in them."""
_INDEX_MEMORY_DIVISOR = 4
"""Shared segments are also compacted when their column tables use this fraction of the series index's memory."""
_MIN_GROWTH = 3
"""A compaction that only reduces the number of files reads at least this many times the values of its largest input."""
_MIN_VALUES_TO_SEPARATE = 98_304
"""The number of values from which a dedicated segment is cheaper than copying the values between shared segments."""
_DUE_FACTOR = 3
"""A measurement is due at this multiple of the size that makes it large, because much of the cost is per file."""
_DECODED_VALUE_BYTES = 24


class Separator:
    """Compacts the shared segments of a loaded shard. The caller must hold ``merge_lock``.

    Flushes and deletes wait only while a single dedicated segment is written. The inputs are replaced last, so a crash
    leaves some rows in two files, which reads deduplicate.
    """

    def __init__(self, state: ShardState, throttle: Throttle) -> None:
        self._state = state
        self._throttle = throttle
        self._placement = Placement(state)

    def run(self, *, full: bool = False) -> int:
        """Run the compactions that are due, and return their number. Raises OSError or CompactionStopped.

        If ``full`` is True, all large measurements are separated.
        """
        state, began_s, count = self._state, time.time(), 0
        full = full or state.directory.separation_due_s() <= began_s
        with state.lock:
            newest = max((file.high for file in state.shared), default=0)
        try:
            # Later flushes schedule another run, and must not keep this run from ending.
            while (plan := self._reserve(newest, full)) is not None:
                files, names = plan
                size_bytes = sum(file.size_bytes for file in files)
                if not has_disk_space(state.directory.path, size_bytes, state.settings.reserve_bytes):
                    return count
                self._compact(files, names)
                count += 1
        except FileNotFoundError:
            if not state.dropped:
                raise
        finally:
            state.compacting = ()
        with state.files_lock:
            if not state.dropped:
                self._update_deadline(newest, began_s)
        return count

    def _update_deadline(self, newest: int, began_s: float) -> None:
        """Record whether large measurements still have rows in shared segments. Requires ``files_lock``."""
        state, placement, files = self._state, self._placement, self._state.shared
        counts = placement.counts(files)
        is_large = placement.are_large(counts)
        older = [file for file in files if file.low <= newest]
        if any(placement.separable(is_large & (placement.counts(older)[: len(counts)] > 0), files)):
            state.directory.schedule_separation()
        elif any(placement.separable(is_large, files)):
            state.directory.schedule_separation(began_s)
        else:
            state.directory.cancel_separation()

    # --- planning

    def _reserve(self, newest: int, full: bool) -> tuple[Sequence[SharedSegment], list[str]] | None:
        """Return the next inputs and the measurements to move out of them, and stop flushes from merging the inputs."""
        state = self._state
        while True:
            # Planning can index the series of every measurement, so it must not hold the lock that flushes need.
            with state.lock:
                files = [file for file in state.shared if file.low <= newest]
            files, names = self._plan(files, full) if files else ([], [])
            if not files:
                return None
            with state.files_lock:
                if state.dropped:
                    return None
                if set(files) <= set(state.shared):
                    # The output is named after the range of its inputs, and needs a name that differs from theirs.
                    state.compacting = tuple(files) if len(files) > 1 else (files[0], self._file_after(files[0]))
                    return state.compacting, names

    def _file_after(self, file: SharedSegment) -> SharedSegment:
        """Return the next shared segment, which is created empty if there is none. Requires ``files_lock``."""
        state = self._state
        found = next((one for one in state.shared if one.low > file.low), None)
        if found is None:
            number = state.next_shared_number()
            found = state.directory.write_shared((), number, number)
            with state.lock:
                state.add_shared(found)
        return found

    def _plan(self, files: list[SharedSegment], full: bool) -> tuple[list[SharedSegment], list[str]]:
        """Return the adjacent files to compact, if any, and the sorted names of the measurements to move."""
        placement = self._placement
        counts = placement.counts(files)
        is_large = placement.are_large(counts)
        due = np.flatnonzero(is_large if full else counts > _DUE_FACTOR * self._state.directory.max_shared_values)
        # The first test is cheap, and avoids examining each measurement after every flush.
        if self._inputs(files, due, full):
            is_moved = is_large if full else is_large & (counts >= _MIN_VALUES_TO_SEPARATE)
            is_moved[due] = True
            names = sorted(placement.separable(is_moved, files))
            if chosen := self._inputs(files, np.intersect1d(due, self._numbers(names)), full):
                return self._within_memory(chosen), names
        if self._crowding() < 1:
            return [], []
        chosen = self._within_memory(files[balanced_suffix([file.values for file in files], _MIN_GROWTH) :])
        counts = placement.counts(chosen)
        is_moved = (counts >= _MIN_VALUES_TO_SEPARATE) | placement.have_too_many_keys(counts > 0)
        return chosen, sorted(placement.separable(is_moved, chosen))

    def _inputs(self, files: list[SharedSegment], due: Int64s, full: bool) -> list[SharedSegment]:
        """Return the files to rewrite in order to move the measurements ``due``, or none if that does not pay yet."""
        moved = [int(self._placement.counts([file])[due].sum()) for file in files] if len(due) else []
        chosen = files[next((at for at, count in enumerate(moved) if count), len(files)) :]
        # Each value that is copied to another shared segment is paid for by a value that leaves them for good.
        return chosen if full or 2 * sum(moved) >= sum(file.values for file in chosen) else []

    def _within_memory(self, files: list[SharedSegment]) -> list[SharedSegment]:
        """Return the first files whose row groups fit in memory together."""
        sizes = np.cumsum([SharedSource.memory_bytes(file) for file in files])
        return files[: max(_MIN_GROWTH, int(sizes.searchsorted(2 * self._state.settings.merge_memory_bytes)))]

    def _numbers(self, names: Sequence[str]) -> Int64s:
        return np.array([self._state.catalog.fields.measurement(name) for name in names], np.int64)

    def _crowding(self) -> float:
        """Return the number or the index memory of the shared segments relative to its limit, whichever is higher."""
        state = self._state
        memory = state.shared_index_bytes() * _INDEX_MEMORY_DIVISOR / state.settings.series_bytes
        return max(len(state.shared) / _MAX_SHARED_FILES, memory)

    # --- compacting

    def _compact(self, files: Sequence[SharedSegment], names: Sequence[str]) -> None:
        """Move measurements to dedicated segments, and replace ``files`` with one file that has the other rows."""
        state, added = self._state, list[Segment]()
        try:
            sources = [SharedSource(file) for file in files]
            for name in names:
                for values in self._batches(name, sources):
                    added += self._move(name, values)
                    self._rest(values)
            del sources
            self._replace(files, [field for name in names for field in state.catalog.fields.of(name)], added)
        except Exception as error:
            if not isinstance(error, CorruptFile) or all(file.path != error.path for file in files):
                self._undo(files, added)
                raise
            state.quarantine(error)

    def _batches(self, name: str, sources: Sequence[SharedSource]) -> Iterator[ValueTable]:
        """Yield a measurement's values, oldest file first, in batches that fit in memory as a table."""
        fields = np.array(self._state.catalog.fields.of(name), np.int64)
        limit = self._placement.batch_values(name, [source.file for source in sources])
        parts: list[ValueTable] = []
        for source in sources:
            start, stop = source.file.span_of(fields)
            for first in range(start, stop, limit):
                end = min(first + limit, stop)
                if sum(map(len, parts)) + end - first > limit:
                    yield concat_values(parts)
                    parts = []
                parts += source.read(first, end)
        if parts:
            yield concat_values(parts)

    def _move(self, name: str, values: ValueTable) -> list[Segment]:
        """Write a batch of a measurement's values to a dedicated segment, and return it unless they are all deleted."""
        state, numbers = self._state, self._state.catalog.fields
        notes = OverwriteNotes(state)
        values = values.in_order(None, notes.add_values)
        notes.save()
        with state.files_lock:
            if state.dropped:
                raise CompactionStopped
            with state.lock:
                # This registers the measurement's series, which a dedicated segment does not do.
                fields = state.fields.numbers_of(name) if state.shared_rows_of(name) else []
            parts = join_fields(part.rows(numbers.field(field).key) for field, part in values.of_fields(fields))
            segment = flush_blocks(state, name, [MemoryBlock.from_sorted(rows) for rows in parts]) if parts else None
            state.file_changes += 1
        return [] if segment is None else [segment]

    def _replace(self, files: Sequence[SharedSegment], moved: Sequence[int], added: list[Segment]) -> None:
        """Replace ``files`` with one shared segment that lacks the ``moved`` fields.

        The tombstones need no update, because they refer to all shared segments at once.
        """
        state = self._state

        def portions() -> Iterator[ValueTable]:
            for values in merged_portions(state, files, [], moved):
                yield values
                self._rest(values)

        with state.directory.staged_shared(portions(), files[0].low, files[-1].high) as publish, state.files_lock:
            if state.dropped or not set(files) <= set(state.shared):
                return
            state.tombstones.note_removal(state.tombstones.measurements)
            added.clear()  # even a failed rename may survive a crash, so the dedicated segments must remain
            output = publish()
            with state.replacing() as replaced:
                state.remove_shared(files)
                state.add_shared(output)
                replaced += files

    def _undo(self, files: Sequence[SharedSegment], added: Sequence[Segment]) -> None:
        """Remove the segments of a failed compaction, so that retries do not fill the disk with duplicates."""
        state = self._state
        with state.files_lock:
            state.tombstones.note_removal(segment.measurement for segment in added)
            with state.replacing() as replaced:
                for segment in added if set(files) <= set(state.shared) else ():
                    segments = state.measurement(segment.measurement).segments
                    if segment in segments:
                        segments.remove(segment)
                        replaced.append(segment)

    def _rest(self, values: ValueTable) -> None:
        """Apply the rate limit, unless shared segments accumulate faster than it allows them to be compacted."""
        if self._throttle.is_stopped():
            raise CompactionStopped
        if self._crowding() < 2:
            self._throttle.rest(len(values) * _DECODED_VALUE_BYTES)
