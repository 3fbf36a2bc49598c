"""Measurement digests, computed as the sum of the block digests with a correction for overlapping rows."""

from __future__ import annotations

import functools
from collections.abc import Iterable, Mapping, Sequence

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.model.digest import CELLS, Grid, TimeRanges, UInt64s, add_to_cells, row_sums
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.block import Block
from dsdbd.storage.blocks.rows import Rows, fold_for_storage
from dsdbd.storage.blocks.tombstone import MeasurementTombstones, without_deleted
from dsdbd.storage.digest.deletions import Select, hiding
from dsdbd.storage.digest.notes import DigestNotes
from dsdbd.storage.digest.row_filter import RowFilter
from dsdbd.storage.digest.versioned_rows import VersionedScan
from dsdbd.storage.measurement.measurement import CachedDigest, Measurement
from dsdbd.storage.segment.file_digest import BlockSums, FileSums, digest_of_file
from dsdbd.storage.segment.reader import Segment


def cell_sums(hashes: UInt64s, ranges: TimeRanges, batches: Iterable[Rows]) -> UInt64s:
    """Sum the hashes of all values by time interval and series bucket, as uint64[CELLS], given each series' hash."""
    cells: UInt64s = np.zeros(CELLS, dtype=np.uint64)
    for rows in batches:
        series = hashes[rows.series]
        sums = row_sums(series, rows.time_ns, rows.version, rows.fields)
        add_to_cells(cells, ranges.cells(series, rows.time_ns), sums)
    return cells


def digest(scan: VersionedScan, ranges: TimeRanges, rows: RowFilter, notes: DigestNotes) -> Grid | None:
    """Return the checksums by which replicas compare a measurement, or None if no row is selected.

    The scan must have the time range of ``rows``. The per-block digests and the overall digest are cached on the
    measurement. Raises CorruptFile or OSError.
    """
    measurement, sums = scan.measurement, functools.partial(cell_sums, scan.hashes(), ranges)
    if rows.since is not None:
        cells = sums(map(rows.by_version, scan.read_all(None, scan.sources_since(rows.since))))
        return Grid.of(measurement.name, cells) if cells.any() else None
    measurement.ranges = ranges
    cells, whole = np.zeros(CELLS, dtype=np.uint64), []
    select = functools.cache(measurement.index.select)
    for number, source in enumerate(scan.reader.sources):
        if source.lookup.max_ns < rows.min_ns or source.lookup.min_ns > rows.max_ns:
            continue
        bounds = source.lookup.min_ns, source.lookup.max_ns, source.block.newest_version()
        if rows.takes_all(*bounds):
            cells += _block_cells(scan, number, select, ranges, notes)
            whole.append(bounds)
        else:
            cells += sums(map(rows.by_version, scan.read_all(None, [number])))
    for window in scan.windows(scan.overlapping()):
        # Each value was counted once per block that contains it. Replace the duplicates with the highest version.
        every = rows.by_version(scan.reader.sorted_rows(window))
        cells += sums([fold_for_storage(every)]) - sums([every])
    grid = Grid.of(measurement.name, cells) if cells.any() else None
    if scan.changed is not None and len(whole) == len(scan.reader.sources):
        lows, highs, versions = zip(*whole, strict=True)
        measurement.digest = CachedDigest(scan.changed, ranges, (min(lows), max(highs), max(versions)), grid)
    return grid


# --- per-block digests


def _block_cells(scan: VersionedScan, number: int, select: Select, ranges: TimeRanges, notes: DigestNotes) -> UInt64s:
    """Return the row checksums (digest cells) of one segment or in-memory block.

    The result is cached for as long as the shard's time range and the tombstones are unchanged.
    """
    known_sums = scan.measurement.sums
    source = scan.reader.sources[number]
    deletes = hiding(scan.tombstones, select, source.block.runs().series, source.lookup.min_ns, source.lookup.max_ns)
    made_of = ranges, deletes
    found, segment = known_sums.get(source.block), _with_types(source.block, scan.reader.types)
    if found is None or found.made_of != made_of:
        found = None if segment is None else notes.grid(segment.measurement, segment.path, segment.size_bytes, made_of)
    if found is None:
        # Hash the file before reading its rows, so that the read detects any corruption that occurs in between.
        file_digest = b"" if deletes or segment is None else digest_of_file(segment.path)
        cells = cell_sums(scan.hashes(), ranges, scan.read_source(number))
        found = BlockSums(made_of, Grid.of(scan.series.measurement, cells), file_digest)
    known_sums[source.block] = found
    return found.grid.cells


def _with_types(block: Block, types: Mapping[str, FieldType]) -> Segment | None:
    """Return the block if it is a segment whose field types all match ``types``."""
    if isinstance(block, Segment) and all(types.get(key) is kind for key, kind in block.fields.items()):
        return block
    return None


def segment_sum(
    measurement: Measurement,
    segment: Segment,
    tombstones: MeasurementTombstones,
    ranges: TimeRanges,
    notes: DigestNotes,
) -> UInt64s:
    """Return the sum of the live values in an indexed segment, as uint64[1]. Raises CorruptData or OSError."""
    index, series, times = measurement.index, segment.runs().series, (segment.min_ns, segment.max_ns)
    deletes = hiding(tombstones, index.select, series, *times)
    if (stored := notes.file_sums(segment.path, deletes)) is not None:
        return stored
    sums = measurement.sums.get(segment)
    if sums is None or sums.made_of != (ranges, deletes):
        file_digest = b"" if deletes else digest_of_file(segment.path)
        masks = index.deletions(tombstones, series, *times)
        groups = (without_deleted(masks, rows) for rows in segment.read_groups())
        cells = cell_sums(index.hashes(int(series.max()) + 1)[series], ranges, groups)
        sums = BlockSums((ranges, deletes), Grid.of(segment.measurement, cells), file_digest)
        measurement.sums[segment] = sums
    total: UInt64s = np.add.reduce(sums.grid.sums, keepdims=True)
    notes.add_file_sums(segment, deletes, total)
    return total


def note_grids(measurement: Measurement, notes: DigestNotes) -> None:
    """Add the segment grids that are only in memory to ``notes``."""
    for segment in tuple(measurement.segments):
        sums = measurement.sums.get(segment)
        if sums is not None and not sums.is_noted and measurement.is_fully_visible(segment, ()):
            measurement.sums[segment] = sums._replace(is_noted=True)
            notes.add_grid(segment, sums)


def sums_of_new_file(
    measurement: Measurement, blocks: Sequence[Block], segment: Segment, numbers: Int64s, rows: Rows
) -> BlockSums | None:
    """Compute the digests of a newly flushed segment without decoding the file.

    The result is derived from the digests of the flushed ``blocks`` if possible, and otherwise from ``rows``, whose
    ``series`` column indexes the series IDs in ``numbers``. Returns None if the measurement is not being compared with
    a replica.
    """
    ranges = measurement.ranges
    if ranges is None or not measurement.is_fully_visible(segment, ()):
        return None
    sums = sums_of_parts(measurement, blocks, segment)
    if sums is not None:
        return sums._replace(file_digest=digest_of_file(segment.path))
    hashes = measurement.index.hashes(int(numbers.max()) + 1)[numbers]
    cells = cell_sums(hashes, ranges, [rows])
    return BlockSums((ranges, ()), Grid.of(segment.measurement, cells), digest_of_file(segment.path))


def sums_of_parts(measurement: Measurement, parts: Sequence[Block], result: Segment) -> BlockSums | None:
    """Return a segment's digest as the sum of the digests of its input blocks, or None if that is invalid.

    The sum is valid only if the segment contains every input row unchanged and has no duplicate (series, time) keys.
    The file hash in the result is left empty.
    """
    if measurement.ranges is None or not result.unique or sum(part.rows for part in parts) != result.rows:
        return None
    if not measurement.is_fully_visible(result, ()):
        return None
    made_of = measurement.ranges, ()
    cells: UInt64s = np.zeros(CELLS, dtype=np.uint64)
    for part in parts:
        sums = measurement.sums.get(part)
        if sums is None or sums.made_of != made_of:
            return None
        if any(result.fields.get(key) is not kind for key, kind in part.fields.items()):
            return None
        if isinstance(part, Segment) and not sums.file_digest:
            # One of the segment's fields may have been excluded from its sum.
            return None
        cells += sums.grid.cells
    return BlockSums(made_of, Grid.of(result.measurement, cells))


def reusable_sums(measurement: Measurement, segment: Segment) -> FileSums | None:
    """Return a segment's cached file and row checksums, which a replica that copies the file can reuse, or None."""
    sums = measurement.sums.get(segment)
    if sums is None or not sums.file_digest or sums.made_of[1] or not measurement.is_fully_visible(segment, ()):
        return None
    return FileSums(sums.file_digest, sums.made_of[0], sums.grid)
