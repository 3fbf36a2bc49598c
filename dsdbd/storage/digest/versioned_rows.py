"""Reads the rows of a measurement with their versions, for comparison and exchange between replicas.

For each (series, time, field), the value with the highest version is returned unless it is deleted. Rows with different
versions are not merged, because a write with an intermediate version may still arrive.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence

import msgspec
import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.digest import UInt64s
from dsdbd.model.scan import SeriesSet
from dsdbd.storage.blocks.rows import OnOverwrite, Rows, fold_for_storage, merge_equal_versions
from dsdbd.storage.blocks.tombstone import MeasurementTombstones, without_deleted
from dsdbd.storage.measurement.measurement import Measurement
from dsdbd.storage.scan.block_reader import BlockReader, Limits
from dsdbd.storage.scan.run_selection import (
    MAX_NS,
    MIN_NS,
    RunSelection,
    WantedSeries,
    overlapping_series,
    overlaps,
    select_runs,
    series_groups,
)
from dsdbd.storage.segment.reader import Segment

_TARGET_BATCH_CELLS = 2 << 20
"""The approximate number of values, timestamps and versions read per batch when replicas are compared.

Wider rows therefore make shorter batches.
"""
_MAX_BATCH_ROWS = 65_536
_MAX_STRING_BATCH_ROWS = 16_384
_MIN_BATCH_ROWS = 1_024


def limits_for(fields: int) -> Limits:
    """Return the batch size limits for reading rows that have the given number of fields."""
    rows = max(_MIN_BATCH_ROWS, min(_MAX_BATCH_ROWS, _TARGET_BATCH_CELLS // (fields + 3)))
    return Limits(rows, min(rows, _MAX_STRING_BATCH_ROWS), rows // 4)


class VersionedScan(msgspec.Struct, frozen=True):
    """A scan of all series of a measurement that preserves row versions, for comparing and repairing replicas.

    Because all series are read, a series' position in the scan equals its ID. Every method may raise CorruptFile or
    OSError. ``changed`` is the measurement's change counter if the scan has all of its rows, and otherwise None.
    """

    measurement: Measurement
    changed: int | None
    tombstones: MeasurementTombstones
    series: SeriesSet
    wanted: WantedSeries
    reader: BlockReader

    def sources_since(self, version: int) -> list[int]:
        """Return the indexes of the blocks that may contain rows whose version is at least ``version``.

        Raises CorruptFile or OSError.
        """
        sources = self.reader.sources
        return [number for number, source in enumerate(sources) if source.block.newest_version() >= version]

    def hashes(self) -> UInt64s:
        """Return the hash of each series, indexed by series ID."""
        return self.measurement.index.hashes(len(self.series))

    def select(self, chosen: Bools | None = None, sources: Sequence[int] | None = None) -> list[RunSelection]:
        """Return the runs (row ranges of one series in one block) that overlap the scan's time range.

        ``chosen`` is a mask of the series to read, indexed by ID, and ``sources`` lists the blocks to read. None
        selects all series or all blocks.
        """
        found = []
        for number in range(len(self.reader.sources)) if sources is None else sources:
            part = select_runs(
                number, self.reader.sources[number].lookup, self.wanted, self.reader.min_ns, self.reader.max_ns
            )
            if part is not None and chosen is not None:
                part = part.where(chosen[part.position])
            if part is not None and len(part):
                found.append(part)
        return self.reader.narrow(found, self.reader.min_ns, self.reader.max_ns)

    def windows(self, parts: Sequence[RunSelection]) -> Iterator[Sequence[RunSelection]]:
        """Yield the selected rows in time windows that are small enough for a single read.

        Rows with the same series and timestamp are always in the same window.
        """
        for group in series_groups([part for part in parts if len(part)], len(self.series), self.reader.piece_rows):
            yield from self.reader.windows(group, self.reader.piece_rows)

    def overlapping(self) -> list[RunSelection]:
        """Return the row ranges whose series and timestamps may also occur in another block."""
        parts = self.select()
        if len(parts) < 2:
            return []
        low, high = np.full(len(self.series), MAX_NS), np.full(len(self.series), MIN_NS)
        for part, first, last in overlaps(parts, len(self.series)):
            np.minimum.at(low, part.position[first <= last], first[first <= last])
            np.maximum.at(high, part.position[first <= last], last[first <= last])
        mixed = low <= high
        if not mixed.any():
            return []
        return self.reader.narrow([part.where(mixed[part.position]) for part in parts], low, high)

    def read_all(
        self, chosen: Bools | None = None, sources: Sequence[int] | None = None, *, with_overwritten: bool = False
    ) -> Iterator[Rows]:
        """Yield the rows chosen by ``select`` in batches. Overwritten values are removed, unless they are requested."""
        parts = self.select(chosen, sources)
        overlapping = overlapping_series(parts, len(self.series))
        if overlapping is not None:
            for window in self.windows([part.where(overlapping[part.position]) for part in parts]):
                rows = self.reader.sorted_rows(window)
                yield merge_equal_versions(rows) if with_overwritten else fold_for_storage(rows)
            parts = [part for part in (one.where(~overlapping[one.position]) for one in parts) if len(part)]
        for part in parts:
            for portion in self.reader.portions(part):
                yield self.reader.rows(portion)

    def find_overwritten(self, on_overwrite: OnOverwrite) -> None:
        """Report the overwritten values that the blocks still hold."""
        for window in self.windows(self.overlapping()):
            fold_for_storage(self.reader.sorted_rows(window), on_overwrite)

    def read_source(self, number: int) -> Iterator[Rows]:
        """Yield the non-deleted rows of one block. Segments are read without filling the column cache."""
        source = self.reader.sources[number]
        block = source.block
        if not isinstance(block, Segment):
            yield from self.read_all(None, [number])
            return
        for rows in block.read_groups(block.runs().series):
            fields = {key: column for key, column in rows.fields.items() if self.reader.types.get(key) is column.type}
            yield without_deleted(source.deletions, Rows(rows.series, rows.time_ns, rows.version, fields))
