"""Flushes the in-memory rows of a shard to segments."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

import numpy as np

from dsdbd.storage.blocks.tombstone import without_deleted
from dsdbd.storage.digest.digests import sums_of_new_file
from dsdbd.storage.measurement.head import Head
from dsdbd.storage.measurement.head_table import segment_rows
from dsdbd.storage.shard.shared_flush import SharedFlusher
from dsdbd.storage.shard.state import ShardState
from dsdbd.storage.wal.checkpoint import store_checkpoint

_NO_MERGE = 0
"""The size limit that stops a flush from merging sorted in-memory blocks in advance.

Writing the segment merges all blocks anyway.
"""


class HeadFlusher:
    """Flushes the head (in-memory rows) of one shard to segments."""

    def __init__(self, state: ShardState) -> None:
        self._state = state
        self._shared = SharedFlusher(state)

    def flush(self, is_stopped: Callable[[int], bool]) -> int:
        """Flush the in-memory rows and return the number of segments written. Raises OSError.

        ``is_stopped`` is called before each measurement with the number of measurements remaining, and can abort the
        flush. After an abort or a crash, the WAL is replayed, and rows that were already flushed are deduplicated.
        """
        written, state = 0, self._state
        with state.files_lock:
            state.load(is_required=True)
            with state.lock:
                if state.head is not None:
                    state.frozen.append(state.head)
                    state.head = None
                frozen = list(state.frozen)
            for head in frozen:
                own, moved = self._shared.dedicated_measurements(head), []
                for number, name in enumerate(own):
                    if is_stopped(len(own) - number):
                        return written
                    if not state.dropped:
                        if state.is_in_shared_segment(name):
                            moved.append(name)
                        self._flush_tables(head, name)
                        written += 1
                if (head.has_rows or moved) and not state.dropped:
                    if is_stopped(1):
                        return written
                    self._shared.flush(head, moved)
                    written += 1
                with state.lock:
                    state.frozen.remove(head)
                    state.head_bytes -= head.size_bytes
            path = state.directory.path
            if frozen and state.log_id and not state.dropped and not state.damages and path.is_dir():
                with contextlib.suppress(OSError):
                    store_checkpoint(path, state.log_id, frozen[-1].logged)
        return written

    def _flush_tables(self, head: Head, name: str) -> None:
        """Flush the in-memory rows of a measurement to a dedicated segment."""
        state = self._state
        with state.lock:
            measurement = state.measurement(name)
            tables = head.tables(name, measurement.series)
        for table in tables:
            table.sort_new_rows(state.lock, state.add_head_bytes, _NO_MERGE)
        # Include the rows from shared segments, so that external readers find all rows in the measurement's files.
        before = self._shared.blocks_to_move(name)
        with state.lock:
            types = dict(measurement.types)
            number = measurement.allocate_segment_number()
            blocks = [*before, *(block for table in tables for block in table.snapshot())]
        numbers = np.unique(np.concatenate([block.runs().series for block in blocks]))
        order, ranks, series, masks = state.segment_series(measurement, name, numbers)
        rows = without_deleted(masks, segment_rows(blocks, types, ranks))
        segment = None
        if len(rows):
            segment = state.directory.write(measurement.directory, order, series, rows, number, types)
        sums = None if segment is None else sums_of_new_file(measurement, blocks, segment, order, rows)
        with state.lock:
            # Swap under the lock, so that readers always see the rows in either the head or the segment.
            if segment is not None:
                measurement.segments.append(segment)
                if sums is not None:
                    measurement.sums[segment] = sums
            for table in tables:
                head.drop(name, table)
