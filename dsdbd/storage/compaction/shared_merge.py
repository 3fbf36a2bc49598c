"""Reads the inputs of a compaction of shared segments."""

from __future__ import annotations

import bisect
from collections.abc import Iterator

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.row_ranges import coalesce
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.segment.shared_segment import SharedSegment

_BUFFERED_VALUE_BYTES = 32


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
