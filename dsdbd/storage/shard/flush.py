"""Flushes the in-memory rows of a shard to segments."""

from __future__ import annotations

import contextlib
from collections.abc import Callable

from dsdbd.storage.measurement.head import Head
from dsdbd.storage.shard.dedicated_flush import flush_blocks
from dsdbd.storage.shard.discards import OverwriteNotes
from dsdbd.storage.shard.placement import Placement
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
                own, has_other_large = Placement(state).dedicated_measurements(head)
                # Moving rows rewrites the shared segments, which is left to compaction if that has to run anyway.
                split = [name for name in own if state.is_in_shared_segment(name)]
                moved = [name for name in split if not has_other_large and self._shared.can_move(name)]
                if (has_other_large or moved != split) and not state.dropped:
                    state.directory.schedule_separation()
                for number, name in enumerate(own):
                    if is_stopped(len(own) - number):
                        return written
                    if not state.dropped:
                        self._flush_tables(head, name, is_moved=name in moved)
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

    def _flush_tables(self, head: Head, name: str, *, is_moved: bool) -> None:
        """Flush the in-memory rows of a measurement to a dedicated segment."""
        state = self._state
        with state.lock:
            measurement = state.measurement(name)
            tables = head.tables(name, measurement.series)
        notes = OverwriteNotes(state)
        for table in tables:
            table.sort_new_rows(state.lock, state.add_head_bytes, _NO_MERGE)
            notes.add_table(name, table)
        notes.save()
        # Include the rows from shared segments, so that external readers find all rows in the measurement's files.
        before = state.shared_blocks(name)[1] if is_moved else []
        with state.lock:
            blocks = [*before, *(block for table in tables for block in table.snapshot())]

        def drop_tables() -> None:
            # This runs under the lock, so that readers always see the rows in either the head or the segment.
            for table in tables:
                head.drop(name, table)

        flush_blocks(state, name, blocks, drop_tables)
