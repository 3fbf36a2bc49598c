"""Writes in-memory blocks of one measurement to a new dedicated segment."""

from __future__ import annotations

from collections.abc import Callable, Sequence

import numpy as np

from dsdbd.storage.blocks.tombstone import without_deleted
from dsdbd.storage.digest.digests import sums_of_new_file
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.discards import OverwriteNotes
from dsdbd.storage.shard.state import ShardState


def flush_blocks(
    state: ShardState, name: str, blocks: Sequence[MemoryBlock], on_added: Callable[[], None] = lambda: None
) -> Segment | None:
    """Add a segment with the rows of ``blocks`` to the shard. Return None if all rows are deleted. Raises OSError.

    The caller must hold ``files_lock``, so that no delete arrives before the segment is added. ``on_added`` is called
    under the shard's lock at the moment at which the segment becomes visible.
    """
    with state.lock:
        measurement = state.measurement(name)
        types = dict(measurement.types)
        number = measurement.allocate_segment_number()
    numbers = np.unique(np.concatenate([block.runs().series for block in blocks]))
    order, ranks, series, masks = state.segment_series(measurement, name, numbers)
    notes = OverwriteNotes(state)
    rows = merge_blocks(blocks, types, ranks, lambda lost: notes.add(name, lost.with_series(order)))
    rows = without_deleted(masks, rows)
    notes.save()
    segment = None
    if len(rows):
        if not measurement.segments:
            state.directory.create()  # The name of the measurement's directory depends on the shard's file system.
        segment = state.directory.write(measurement.directory, order, series, rows, number, types)
    sums = None if segment is None else sums_of_new_file(measurement, blocks, segment, order, rows)
    with state.lock:
        if segment is not None:
            measurement.segments.append(segment)
            if sums is not None:
                measurement.sums[segment] = sums
        on_added()
    return segment
