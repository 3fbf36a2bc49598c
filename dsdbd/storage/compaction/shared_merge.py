"""Merges shared segments and new values into the order of a new shared segment, a portion at a time."""

from __future__ import annotations

import bisect
from collections.abc import Iterator, Mapping, Sequence
from typing import Protocol

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.row_ranges import coalesce
from dsdbd.storage.blocks.tombstone import MeasurementTombstones
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, fields_of
from dsdbd.storage.catalog.series_catalog import SeriesCatalog
from dsdbd.storage.digest.deletions import ValueDeletions
from dsdbd.storage.measurement.column_names import fields_in_file_order
from dsdbd.storage.segment.shared_segment import SharedSegment

_BUFFERED_VALUE_BYTES = 32


class Notes(Protocol):
    """The record of the overwritten values that a merge drops."""

    def add_values(self, lost: ValueTable, by: Int64s) -> None:
        """Note values, with the versions that have replaced them."""

    def save(self) -> None:
        """Make the notes durable."""


class SharedSource:
    """Reads a shared segment from start to end. It holds one row group, so that each is decoded only once."""

    def __init__(self, file: SharedSegment) -> None:
        self.file = file
        self._first = 0
        self._group = ValueTable.empty()

    @staticmethod
    def memory_bytes(file: SharedSegment) -> int:
        """Return the approximate memory that a source for ``file`` needs."""
        return file.group_values * _BUFFERED_VALUE_BYTES

    def read(self, start: int, stop: int) -> Iterator[ValueTable]:
        """Yield the values of a row range in file order. Raises CorruptFile or OSError."""
        while start < stop:
            if not self._first <= start < self._first + len(self._group):
                self._load(start)
            part = self._group.slice(start - self._first, stop - self._first)
            start += len(part)
            yield part

    def _load(self, row: int) -> None:
        starts = self.file.group_starts().tolist()
        at = bisect.bisect_right(starts, row)
        self._first, self._group = starts[at - 1], self.file.read(starts[at - 1], starts[at], keep=False)

    def read_fields(self, fields: Int64s) -> Iterator[ValueTable]:
        """Yield the values of fields that are in file order. Raises CorruptFile or OSError."""
        bounds = self.file.bounds_of(fields)
        starts, stops = coalesce(*bounds[bounds[:, 1] > bounds[:, 0]].T)
        for start, stop in zip(starts.tolist(), stops.tolist(), strict=True):
            for part in self.read(start, stop):
                # Views of scattered fields would keep many row groups in memory.
                yield part if len(starts) == 1 else part.take(np.arange(len(part))).without_unused_strings()


def merged_portions(
    files: Sequence[SharedSegment],
    new: Sequence[ValueTable],
    without: Sequence[int],
    catalog: SeriesCatalog,
    tombstones: Mapping[str, MeasurementTombstones],
    portion_values: int,
    notes: Notes,
) -> Iterator[ValueTable]:
    """Yield the values of ``files`` (oldest first) and the unsorted ``new`` values in file order, without duplicates.

    Deleted values and the files' fields in ``without`` are omitted. ``notes`` is saved before the iterator ends.
    Raises CorruptFile or OSError.
    """
    added, note = concat_values(new), notes.add_values
    stored = np.concatenate([np.empty(0, np.int64), *(file.fields for file in files)])
    fields = np.union1d(stored[~np.isin(stored, without)], np.flatnonzero(np.bincount(added.fields)))
    fields = fields_in_file_order(fields, catalog)
    if not len(fields):
        return
    added = added.in_order(fields, note)
    starts = added.starts()
    counts = np.bincount(fields_of(added.column[starts]), np.diff(starts, append=len(added)), int(fields.max()) + 1)
    counts = counts[fields].astype(np.int64)
    added_bounds = np.append(0, np.cumsum(counts)).tolist()
    for file in files:
        counts += np.diff(file.bounds_of(fields))[:, 0]
    sources = [SharedSource(file) for file in files]
    portion_of = np.cumsum(counts) // portion_values
    for portion in np.unique(portion_of).tolist():
        first, last = portion_of.searchsorted([portion, portion + 1]).tolist()
        some, values = fields[first:last], added.slice(added_bounds[first], added_bounds[last])
        values = concat_values([*(part for source in sources for part in source.read_fields(some)), values])
        yield ValueDeletions(tombstones, catalog).live(values.in_order(some, note) if files else values)
    notes.save()
