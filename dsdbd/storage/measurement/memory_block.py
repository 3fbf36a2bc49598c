"""Sorted in-memory rows that implement the same ``Block`` interface as a segment."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence

import numpy as np

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.block import Decoded, Runs
from dsdbd.storage.blocks.row_ranges import expand, gather, gather_column
from dsdbd.storage.blocks.rows import (
    OnOverwrite,
    Rows,
    column_bytes,
    concat_fields,
    fold_for_storage,
    held_types,
    series_starts,
    sort_rows,
)

_RUN_BYTES = 40
_ROW_BYTES = 16


class MemoryBlock:
    """An immutable in-memory ``Block``, sorted by (series ID, time, version).

    ``time_ns``, ``version`` and ``columns`` hold the row data, and ``size_bytes`` is their total memory usage.
    """

    __slots__ = (
        "__weakref__",
        "_runs",
        "columns",
        "fields",
        "live",
        "lookup",
        "rows",
        "size_bytes",
        "time_ns",
        "unique",
        "version",
    )

    is_in_memory = True

    def __init__(self, runs: Runs, time_ns: Int64s, version: Int64s, columns: Mapping[str, Column]) -> None:
        self._runs = runs
        self.lookup = self.live = None
        self.time_ns = time_ns
        self.version = version
        self.columns = columns
        self.rows = len(time_ns)
        self.fields: Mapping[str, FieldType] = {key: column.type for key, column in columns.items()}
        same = time_ns[1:] == time_ns[:-1]
        same[runs.starts[1:] - 1] = False
        self.unique = not same.any()
        self.size_bytes = (
            len(runs.series) * _RUN_BYTES + self.rows * _ROW_BYTES + sum(map(column_bytes, columns.values()))
        )

    @staticmethod
    def from_unsorted(rows: Rows, on_overwrite: OnOverwrite | None = None) -> MemoryBlock:
        """Build a block by sorting and deduplicating a non-empty batch of rows in arrival order."""
        return MemoryBlock.from_sorted(fold_for_storage(sort_rows(rows), on_overwrite))

    @staticmethod
    def from_sorted(rows: Rows) -> MemoryBlock:
        """Build a block from a non-empty batch of rows that are already sorted and deduplicated."""
        return MemoryBlock(runs_of(rows.series, rows.time_ns), rows.time_ns, rows.version, rows.fields)

    @property
    def nullable_fields(self) -> set[str]:
        """The fields that may be null in some rows."""
        return {key for key, column in self.columns.items() if column.valid is not None}

    @property
    def portions(self) -> Int64s:
        """The first row of each contiguous array that stores the rows.

        An in-memory block has one, starting at row 0.
        """
        return self._runs.starts[:1]

    @property
    def piece_rows(self) -> int:
        """The maximum number of rows to read at a time, which is unlimited for in-memory rows."""
        return sys.maxsize

    def runs(self) -> Runs:
        """Return the row range and time range of each series in the block, in ascending order of series ID."""
        return self._runs

    def prepare(self, starts: Int64s, stops: Int64s, fields: Sequence[str]) -> None:
        """Do nothing, because in-memory rows need no prefetching."""

    def times(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the timestamps of the row ranges, in nanoseconds."""
        found: Int64s = gather(self.time_ns, starts, stops)
        return found

    def narrow(self, start: int, stop: int, min_ns: int, max_ns: int) -> tuple[int, int]:
        """Return the row range unchanged, because searching in-memory timestamps is cheap."""
        del min_ns, max_ns
        return start, stop

    def decoded(self, field: str | None, row: int) -> Decoded:
        """Return the entire column of ``field``, or the timestamps if ``field`` is None."""
        del row
        if field is None:
            return 0, self.time_ns, None
        column = self.columns[field]
        return 0, column.values, column.valid

    def decode(self, start: int, stop: int, fields: Sequence[str]) -> None:
        """Do nothing, because in-memory rows need no decoding."""

    def versions(self, starts: Int64s, stops: Int64s) -> Int64s:
        """Return the versions of the rows in the given ranges."""
        found: Int64s = gather(self.version, starts, stops)
        return found

    def newest_version(self) -> int:
        """Return the highest row version."""
        return int(self.version.max())

    def column(self, field: str, starts: Int64s, stops: Int64s) -> Column:
        """Return the values of ``field``, which must exist in the block, for the row ranges."""
        return gather_column(self.columns[field], starts, stops)

    def all_rows(self) -> Rows:
        """Return all rows of the block, with a series ID for each row."""
        return Rows(np.repeat(self._runs.series, self._runs.lengths), self.time_ns, self.version, self.columns)


def runs_of(series: Int64s, time_ns: Int64s) -> Runs:
    """Compute the row range and time range of each series in a non-empty batch of sorted rows."""
    starts = series_starts(series)
    stops = np.append(starts[1:], len(series))
    return Runs(series[starts], starts, stops - starts, time_ns[starts], time_ns[stops - 1])


def merge_order(keys: Int64s, runs: Sequence[Runs], blocks: Sequence[MemoryBlock]) -> tuple[Int64s, Int64s, Int64s]:
    """Compute the permutation that stably sorts the concatenated rows of blocks by series, time and version.

    A run holds the rows of one series in one block. ``keys`` holds an int64 sort key for each run of each block; runs
    of the same series have the same key. Returns the permutation, the first sorted row of each key, and the distinct
    keys. Individual rows are compared only for keys whose runs overlap in time.
    """
    offsets = np.concatenate([np.zeros(1, dtype=np.int64), np.cumsum([block.rows for block in blocks])])
    starts = np.concatenate([one.starts + offset for one, offset in zip(runs, offsets.tolist(), strict=False)])
    lengths = np.concatenate([one.lengths for one in runs])
    first = np.concatenate([one.first_ns for one in runs])
    last = np.concatenate([one.last_ns for one in runs])
    order = np.lexsort((first, keys))
    keys, starts, lengths, first, last = keys[order], starts[order], lengths[order], first[order], last[order]
    rows = expand(starts, starts + lengths)
    new_key = np.concatenate([np.ones(1, dtype=np.bool_), keys[1:] != keys[:-1]])
    places = np.cumsum(lengths) - lengths
    overlap = ~new_key[1:] & (last[:-1] >= first[1:])
    if overlap.any():
        key_of_run = np.cumsum(new_key) - 1
        mixed = np.zeros(int(key_of_run[-1]) + 1, dtype=np.bool_)
        mixed[key_of_run[1:][overlap]] = True
        chosen = mixed[key_of_run]
        at = expand(places[chosen], places[chosen] + lengths[chosen])
        unsorted = rows[at]
        times = np.concatenate([block.time_ns for block in blocks])[unsorted]
        versions = np.concatenate([block.version for block in blocks])[unsorted]
        # The row's index in the concatenated blocks breaks ties by arrival order.
        by = np.lexsort((unsorted, versions, times, np.repeat(key_of_run[chosen], lengths[chosen])))
        rows[at] = unsorted[by]
    return rows, places[new_key], keys[new_key]


def merge_blocks(
    blocks: Sequence[MemoryBlock],
    types: Mapping[str, FieldType],
    ranks: Int64s | None = None,
    on_overwrite: OnOverwrite | None = None,
) -> Rows:
    """Merge blocks, given oldest first, into sorted and deduplicated rows.

    If ``ranks`` is given, it maps series IDs to sort keys, and the result's ``series`` column contains ranks instead of
    IDs.
    """
    runs = [block.runs() for block in blocks]
    numbers = np.concatenate([one.series for one in runs])
    keys = numbers if ranks is None else ranks[numbers]
    order, starts, run_keys = merge_order(keys, runs, blocks)
    lengths = np.diff(np.append(starts, len(order)))
    parts = [(block.rows, block.columns) for block in blocks]
    columns = {
        key: column.take(order)
        for key, column in concat_fields(parts, held_types(types, [block.fields for block in blocks]))
    }
    times = np.concatenate([block.time_ns for block in blocks])[order]
    versions = np.concatenate([block.version for block in blocks])[order]
    return fold_for_storage(Rows(np.repeat(run_keys, lengths), times, versions, columns), on_overwrite)
