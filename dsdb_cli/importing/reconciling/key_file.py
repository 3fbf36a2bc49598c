"""Sorts 64-bit hashes, such as those that identify imported points, when there are more than fit in memory."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import pairwise

import numpy as np

from dsdb_cli.importing.reconciling.point_keys import Keys
from dsdb_cli.importing.scratch_file import ScratchFile
from dsdbd.model.columns import Int64s

RUN_ROWS = 1 << 17
"""The number of keys that are sorted in memory at a time."""
_RANGE_BITS = 12
_RANGE_STARTS = np.arange(1 << _RANGE_BITS, dtype=np.uint64) << np.uint64(64 - _RANGE_BITS)


class KeyFile:
    """A disk-backed multiset of evenly distributed 64-bit keys (hashes), each with ``values`` 64-bit values.

    Keys are sorted in memory, a limited number at a time, and appended to an anonymous temporary file. Reading merges
    these sorted runs, one range of keys at a time.
    """

    def __init__(self, *, values: int = 0) -> None:
        self._width = 1 + values
        self._file = ScratchFile()
        self._run_bounds: list[Int64s] = []
        self._buffered: list[Keys] = []
        self._written = 0
        self.count = 0

    def add(self, *columns: Keys) -> None:
        """Add an array of keys, and an array for each of their values. Raises SourceError if the disk is full."""
        self._buffered.append(np.column_stack(columns))
        self.count += len(columns[0])
        if self.count - self._written >= RUN_ROWS:
            self._write_run()

    def parts(self, total: int = 0) -> Iterator[Keys]:
        """Yield all stored keys in order, in arrays that each cover one range of keys.

        An array has a column of keys and a column for each value. Equal keys are in the same array, ordered by their
        first value. Files that are read with the same ``total`` are split into the same ranges, so that they can be
        compared array by array.
        """
        last, last_bounds = self._sorted_buffer()
        count = min(len(_RANGE_STARTS), (total or self.count) // RUN_ROWS + 1)
        row_bytes = 8 * self._width
        for start, stop in pairwise(np.linspace(0, len(_RANGE_STARTS), count + 1).astype(int).tolist()):
            rows = [last[last_bounds[start] : last_bounds[stop]]]
            for bounds in self._run_bounds:
                size, offset = int(bounds[stop] - bounds[start]), int(bounds[start])
                data = self._file.read(offset * row_bytes, size * row_bytes)
                rows.append(np.frombuffer(data, np.uint64).reshape(size, self._width))
            yield _sorted(np.concatenate(rows))

    def count_distinct(self) -> int:
        """Return the number of distinct keys."""
        return sum(len(distinct(rows[:, 0])) for rows in self.parts())

    def _sorted_buffer(self) -> tuple[Keys, Int64s]:
        """Return the keys and values that are still in memory, sorted, and the index at which each key range starts."""
        rows = _sorted(np.concatenate([np.empty((0, self._width), np.uint64), *self._buffered]))
        return rows, np.append(np.searchsorted(rows[:, 0], _RANGE_STARTS), len(rows))

    def _write_run(self) -> None:
        rows, bounds = self._sorted_buffer()
        self._file.append(rows.data.cast("B"))
        self._run_bounds.append(bounds + self._written)
        self._written, self._buffered = self.count, []


def distinct(keys: Keys) -> Keys:
    """Return a sorted array of keys without its duplicates."""
    return keys[np.append(True, keys[1:] != keys[:-1])] if len(keys) else keys


def _sorted(rows: Keys) -> Keys:
    """Sort rows by key and first value, in place if possible."""
    if rows.shape[1] > 1:
        return rows[np.lexsort((rows[:, 1], rows[:, 0]))]
    rows[:, 0].sort()
    return rows
