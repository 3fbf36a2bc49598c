"""Point-in-time snapshots of a measurement's versioned rows, used for digests and replica repair."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.digest.versioned_rows import MeasurementSnapshot, VersionedScan, limits_for
from dsdbd.storage.index.hash_table import INDEX_BATCH_SIZE
from dsdbd.storage.measurement.head_table import MAX_READER_MERGE_ROWS
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.scan.block_reader import BlockReader, ScanSource
from dsdbd.storage.scan.run_selection import WantedSeries
from dsdbd.storage.segment.reader import Segment
from dsdbd.storage.shard.state import ShardState


@contextlib.contextmanager
def open_snapshot(
    state: ShardState, name: str, min_ns: int, max_ns: int, below: int | None = None
) -> Iterator[MeasurementSnapshot | None]:
    """Yield a snapshot of a measurement's rows in an inclusive time range, or None if it has no rows.

    The snapshot is readable until the ``with`` block exits. If ``below`` is set, rows with that version or higher may
    be omitted to avoid sorting them. If a read raises DamagedBlock, the caller should quarantine the block and open a
    new snapshot. Raises OSError.
    """
    state.load()
    snapshot, segments = _pin(state, name, min_ns, max_ns, below)
    try:
        # Matching tombstones to series can be slow, so do it outside the lock that writes wait for.
        yield None if snapshot is None else snapshot.with_deletions()
    finally:
        state.unpin(segments)


def _pin(
    state: ShardState, name: str, min_ns: int, max_ns: int, below: int | None
) -> tuple[MeasurementSnapshot | None, list[Segment]]:
    is_sorted, changed, seen = False, 0, None
    while not state.dropped:
        shared, blocks = state.shared_blocks(name)
        with state.lock:
            measurement = state.find(name)
            if measurement is None:
                break
            if state.shared_rows_of(name) is not shared:
                continue
            if measurement is not seen:
                # Rows that arrive after this point may or may not be in the snapshot.
                seen, changed = measurement, state.last_change(measurement)
            tables = state.head_tables(name)
            numbered = all(segment.run_series is not None for segment in measurement.segments)
            is_whole = not any(table.has_new_rows for table in tables)
            is_sorted = is_sorted or is_whole
            if numbered and is_sorted:
                sources = measurement.sources([*blocks, *(block for table in tables for block in table.snapshot())])
                if not sources:
                    break
                rows = _all_rows(measurement, name, sources, min_ns, max_ns)
                segments = list(measurement.segments)
                state.pin(segments)
                tombstones = state.tombstones.of(name)
                return MeasurementSnapshot(measurement, changed, rows, tombstones, is_whole=is_whole), segments
        if not numbered:
            state.number_series(name)
        if not is_sorted:
            state.sort_new_rows(name, MAX_READER_MERGE_ROWS, below)
            is_sorted = True
    return None, []


def _all_rows(
    measurement: Measurement, name: str, sources: list[ScanSource], min_ns: int, max_ns: int
) -> VersionedScan:
    every = np.arange(len(measurement.index), dtype=np.int64)
    limits = limits_for(len(measurement.types))
    reader = BlockReader(sources, dict(measurement.types), min_ns, max_ns, limits=limits)
    return VersionedScan(measurement.index.subset(name, every), WantedSeries(every, len(every)), reader)


def find_series(measurement: Measurement, keys: Sequence[bytes]) -> Int64s:
    """Return the ID of each series key, or -1 for an unknown series."""
    steps = [measurement.index.find(keys[at : at + INDEX_BATCH_SIZE]) for at in range(0, len(keys), INDEX_BATCH_SIZE)]
    return np.concatenate([np.empty(0, dtype=np.int64), *steps])
