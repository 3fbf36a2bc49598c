"""The in-memory table that holds recent rows of one measurement until they are flushed.

A write only appends the columns of its batch. A reader or a flush later sorts the new rows into a block. Blocks of
similar size are merged, so each row is sorted once and copied a few times, and readers see only a few blocks.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int32s, Int64s, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.rows import OnOverwrite, Overwritten, Rows, column_bytes, concat_fields, concat_rows
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.nonblocking import TemporarilyBlocked, locked, must_not_block

_ROW_BYTES = 24
"""Bytes per unsorted row for the series ID, timestamp and version."""
_PART_BYTES = 200
"""Python object overhead per appended batch, excluding its arrays."""
_COLUMN_BYTES = 300
"""Python object overhead per column of a batch. This dominates the size of single-row batches."""
_MAX_ROWS_FOR_PYTHON_MINMAX = 32
_SINGLE_ROW_INDEX = np.zeros(1, np.int32)
_MIN_UNBUFFERED_BATCH_ROWS = 256
"""The minimum number of rows in a write that is appended directly to a measurement's in-memory table.

Per-batch overhead dominates the cost of smaller writes, so they are buffered and then combined, once
``_MAX_BUFFERED_BATCHES`` have accumulated or a reader needs them.
"""
_MAX_BUFFERED_BATCHES = 64
_MAX_ROWS_PER_SORT = 65_536
"""The number of in-memory rows that are sorted at a time. A sort of this size fits in the CPU cache."""
_MAX_BLOCKS_TO_MERGE = 256
"""The number of in-memory blocks above which no merge is attempted. Only very sparse rows produce so many blocks."""
_MERGE_FAN_IN = 4
"""The number of similarly sized blocks of sorted in-memory rows that are merged into one block."""
_FIRST_TIER_ROWS = 1_024
MAX_READER_MERGE_ROWS = 65_536
"""The maximum size, in rows, of a sorted in-memory block that a query or a digest computation builds by merging.

The limit is raised to one eighth of the measurement's in-memory rows if that is larger. It is low because a reader has
to wait for the merge, and a flush merges all blocks anyway.
"""
_MAX_NONBLOCKING_SORT_VALUES, _MAX_NONBLOCKING_BLOCKS = 20_000, 16
"""The limits up to which a query sorts a measurement's new in-memory rows directly on the event loop.

The first is the number of unsorted values: sorting that many is faster than handing the query to a worker thread. The
second is the number of existing sorted blocks: at that limit, a worker thread takes over and merges the blocks.
"""
_MAX_CELLS_PER_VALUE = 2
_SPARSITY_CHECK_MIN_CELLS = 1 << 18
"""The size (rows times fields) above which an in-memory table must not be sparse.

A larger table may have at most ``_MAX_CELLS_PER_VALUE`` slots per stored value. This prevents rows with very different
fields from being combined into a table that consists mostly of nulls.
"""


class _SmallPart(NamedTuple):
    """A buffered batch of points. ``places`` gives each row's index into the series IDs in ``numbers``."""

    points: Points
    numbers: Int64s
    places: Int32s
    version: int
    """The version of the rows if the points do not carry per-row versions."""


class HeadTable:
    """The in-memory rows of one measurement.

    All methods require the shard's lock, except ``sort_new_rows``, which must be called without it. The row count, the
    timestamp and version bounds and ``text_bytes`` cover all rows ever added.

    Attributes:
        values: An upper bound on the number of field values added.
        size_bytes: The current memory usage.
        overwritten: The values that sorting has dropped, until the shard records them (``shard.discards``).
        sort_lock: Held while rows are sorted. Must be acquired before the shard's lock.
    """

    def __init__(self) -> None:
        self.rows = 0
        self.values = 0
        self.text_bytes = 0
        self.oldest_version = (1 << 63) - 1
        self.newest_version = -(1 << 63)
        self.min_ns = (1 << 63) - 1
        self.max_ns = -(1 << 63)
        self.size_bytes = 0
        self._small: list[_SmallPart] = []
        self._new_rows: list[tuple[Rows, int]] = []
        self._blocks: tuple[MemoryBlock, ...] = ()
        self._numbered: tuple[ShardSeries | None, Sequence[bytes], Int64s] = (None, (), np.zeros(0, np.int64))
        self._is_cleared = False
        self.overwritten: list[Overwritten] = []
        self.sort_lock = threading.Lock()

    def add(self, points: Points, version: int, series: ShardSeries) -> None:
        """Append a non-empty batch of points and register its new series in ``series``.

        ``version`` applies if the points do not carry per-row versions.
        """
        versions = (version, version) if points.versions is None else _range(points.versions)
        self._add(_SmallPart(points, *self._numbers(points, series), version), versions)

    def add_rows(self, rows: Rows) -> None:
        """Append a non-empty batch of rows whose series are already registered in the shard."""
        places = np.arange(len(rows), dtype=np.int32)
        points = Points("", (), places, rows.time_ns, rows.fields, rows.version)
        self._add(_SmallPart(points, rows.series, places, 0), _range(rows.version))

    def _add(self, part: _SmallPart, versions: tuple[int, int]) -> None:
        points = part.points
        count = len(points.time_ns)
        low, high = _range(points.time_ns)
        self.rows += count
        self.values += count * len(points.fields)
        self.text_bytes += sum(one.values.nbytes for one in points.fields.values() if one.type is FieldType.STRING)
        self.oldest_version = min(self.oldest_version, versions[0])
        self.newest_version = max(self.newest_version, versions[1])
        self.min_ns = min(self.min_ns, low)
        self.max_ns = max(self.max_ns, high)
        size_bytes = part_bytes(points)
        self.size_bytes += size_bytes
        if count >= _MIN_UNBUFFERED_BATCH_ROWS:
            self._join_small()
            self._new_rows.append((_rows_of([part], types_of([points])), size_bytes))
            return
        self._small.append(part)
        if len(self._small) >= _MAX_BUFFERED_BATCHES:
            known = len(self._new_rows)
            self._join_small()
            for place, (rows, estimated) in enumerate(self._new_rows[known:], known):
                size_bytes = part_bytes(rows)
                self._new_rows[place] = rows, size_bytes
                self.size_bytes += size_bytes - estimated

    def _numbers(self, points: Points, series: ShardSeries) -> tuple[Int64s, Int32s]:
        """Return the series IDs of a batch and each row's index into them.

        The previous batch's IDs are reused if possible, because agents write the same series repeatedly.
        """
        if len(points) == 1:
            return np.array((series.number(points.series[int(points.series_index[0])]),), np.int64), _SINGLE_ROW_INDEX
        known, keys, numbers = self._numbered
        if known is not series or keys != points.series:
            numbers = series.numbers(points.series)
            self._numbered = series, points.series, numbers
        return numbers, points.series_index

    def _join_small(self) -> None:
        """Combine the buffered small batches into one, unless the result would be too sparse."""
        parts = self._small
        if not parts:
            return
        self._small = []
        points = [part.points for part in parts]
        types = types_of(points)
        if is_sparse(sum(map(len, points)), len(types), sum([len(one) * len(one.fields) for one in points])):
            self._new_rows += [(_rows_of([part], types_of([part.points])), part_bytes(part.points)) for part in parts]
        else:
            self._new_rows.append((_rows_of(parts, types), sum([part_bytes(one) for one in points])))

    def clear(self) -> None:
        """Drop all rows permanently. Readers that hold a snapshot can still read its blocks."""
        self._is_cleared = True
        self._small = []
        self._new_rows.clear()
        self._blocks = ()
        self.overwritten = []
        self.size_bytes = 0

    def types(self) -> dict[str, FieldType]:
        """Return the type of each field in the table."""
        self._join_small()
        types = types_of([part for part, _ in self._new_rows])
        for block in self._blocks:
            types.update(block.fields)
        return types

    def all_rows(self) -> list[Rows]:
        """Return all rows as a list of batches, which are not necessarily sorted."""
        self._join_small()
        return [*(block.all_rows() for block in self._blocks), *(rows for rows, _ in self._new_rows)]

    @property
    def has_new_rows(self) -> bool:
        """Whether rows were added since the last ``sort_new_rows``."""
        return bool(self._new_rows or self._small)

    def snapshot(self) -> tuple[MemoryBlock, ...]:
        """Return the in-memory rows as sorted blocks, oldest first.

        The blocks contain all rows that were added before the last sort started.
        """
        return self._blocks

    def sort_new_rows(
        self,
        lock: threading.RLock | threading.Lock,
        add_bytes: Callable[[int], None],
        max_merge_rows: int,
        below: int | None = None,
    ) -> None:
        """Sort the rows that were added since the last call into blocks.

        In a ``nonblocking`` context, only a small number of rows is sorted and no blocks are merged. Raises
        TemporarilyBlocked if more work is needed.

        Args:
            lock: The shard's lock, which the caller must not hold.
            add_bytes: Called with the change in memory usage while ``lock`` is held.
            max_merge_rows: The maximum size of a merged block, unless an eighth of the table is larger.
            below: If set, rows with this version or higher may be left unsorted.
        """
        with locked(self.sort_lock):
            with locked(lock):
                self._join_small()
                taken = _through_last_below(self._new_rows, below)
                blocks = self._blocks
            if not taken:
                return
            merged, lost = list(blocks), list[Overwritten]()
            merges = not must_not_block()
            values = sum([len(rows) * (1 + len(rows.fields)) for rows, _ in taken])
            if not merges and (len(blocks) >= _MAX_NONBLOCKING_BLOCKS or values > _MAX_NONBLOCKING_SORT_VALUES):
                raise TemporarilyBlocked
            for rows in in_portions([part for part, _ in taken]):
                merged.append(MemoryBlock.from_unsorted(rows, lost.append))
                if merges and len(merged) < _MAX_BLOCKS_TO_MERGE:
                    merge_newest(merged, max_merge_rows, lost.append)
            before = sum(size for _, size in taken) + sum(block.size_bytes for block in blocks)
            change = sum(block.size_bytes for block in merged) - before
            change += sum(map(overwritten_bytes, lost))
            with locked(lock):
                if self._is_cleared:
                    return
                del self._new_rows[: len(taken)]
                self._blocks = tuple(merged)
                self.overwritten += lost
                self.size_bytes += change
                add_bytes(change)


def _through_last_below(parts: Sequence[tuple[Rows, int]], below: int | None) -> Sequence[tuple[Rows, int]]:
    """Return the unsorted writes up to the last that has a version lower than ``below``, or all if it is None."""
    end = len(parts)
    while below is not None and end and int(parts[end - 1][0].version.min()) >= below:
        end -= 1
    return parts[:end]


def _rows_of(parts: Sequence[_SmallPart], types: Mapping[str, FieldType]) -> Rows:
    """Concatenate buffered batches in order into ``Rows`` with the fields in ``types``."""
    points = [part.points for part in parts]
    counts = [len(one) for one in points]
    fields = dict(concat_fields([(len(one), one.fields) for one in points], types))
    versions = np.repeat(np.array([part.version for part in parts], np.int64), counts)
    if len(parts) == 1:
        own = points[0].versions
        return Rows(parts[0].numbers[parts[0].places], points[0].time_ns, versions if own is None else own, fields)
    starts = np.cumsum([0, *counts])
    for start, one in zip(starts.tolist(), points, strict=False):
        if one.versions is not None:
            versions[start : start + len(one)] = one.versions
    first_numbers = np.cumsum([0, *[len(part.numbers) for part in parts[:-1]]])
    index = np.concatenate([part.places for part in parts]) + np.repeat(first_numbers, counts)
    series = np.concatenate([part.numbers for part in parts])[index]
    return Rows(series, np.concatenate([one.time_ns for one in points]), versions, fields)


def _range(numbers: Int64s) -> tuple[int, int]:
    """Return the minimum and maximum. For short arrays, plain Python is ten times faster than NumPy."""
    if len(numbers) <= _MAX_ROWS_FOR_PYTHON_MINMAX:
        few = numbers.tolist()
        return min(few), max(few)
    return int(numbers.min()), int(numbers.max())


def part_bytes(rows: Rows | Points) -> int:
    """Return the estimated memory usage of an unsorted batch, in bytes."""
    columns = rows.fields.values()
    return _PART_BYTES + len(rows) * _ROW_BYTES + sum(_COLUMN_BYTES + column_bytes(column) for column in columns)


def overwritten_bytes(lost: Overwritten) -> int:
    """Return the estimated memory usage of an entry of ``HeadTable.overwritten``, in bytes."""
    return part_bytes(lost.rows) + 2 * _COLUMN_BYTES + lost.by.nbytes + lost.values.nbytes


def types_of(parts: Sequence[Rows | Points]) -> dict[str, FieldType]:
    """Return the type of each field in the batches. A field has only one type in memory."""
    types: dict[str, FieldType] = {}
    for part in parts:
        if part.fields.keys() != types.keys():
            types.update((key, column.type) for key, column in part.fields.items())
    return types


def in_portions(parts: Sequence[Rows]) -> list[Rows]:
    """Combine consecutive batches into groups of about ``_MAX_ROWS_PER_SORT`` rows, avoiding sparse groups."""
    portions: list[Rows] = []
    waiting: list[Rows] = []
    types: dict[str, FieldType] = {}
    rows = values = 0

    def join() -> None:
        if waiting:
            portions.append(concat_rows(waiting, types))

    for part in parts:
        more = types if part.fields.keys() == types.keys() else types | types_of([part])
        if rows >= _MAX_ROWS_PER_SORT or is_sparse(rows + len(part), len(more), values + len(part) * len(part.fields)):
            join()
            waiting, more, rows, values = [], types_of([part]), 0, 0
        waiting.append(part)
        types = more
        rows += len(part)
        values += len(part) * len(part.fields)
    join()
    return portions


def is_sparse(rows: int, fields: int, values: int) -> bool:
    """Return True if a dense table of ``rows`` by ``fields`` would waste memory on only ``values`` values."""
    return rows * fields > max(_SPARSITY_CHECK_MIN_CELLS, _MAX_CELLS_PER_VALUE * values)


def merge_newest(blocks: list[MemoryBlock], max_rows: int, on_overwrite: OnOverwrite | None = None) -> None:
    """Merge the newest blocks of sorted in-memory rows in place, for as long as enough have a similar size."""
    while (start := mergeable([block.rows for block in blocks], max_rows)) is not None:
        chosen = blocks[start:]
        types: dict[str, FieldType] = {}
        for block in chosen:
            types.update(block.fields)
        rows = sum(block.rows for block in chosen)
        cells = sum(block.rows * len(block.fields) for block in chosen)
        if is_sparse(rows, len(types), cells):
            return
        blocks[start:] = [MemoryBlock.from_sorted(merge_blocks(chosen, types, None, on_overwrite))]


def mergeable(rows: Sequence[int], max_rows: int) -> int | None:
    """Return the list index from which the newest sorted in-memory blocks should be merged, or None if not due.

    ``rows`` holds the row count of each block, oldest first.
    """
    largest = max(max_rows, sum(rows) // 8)
    tier = _FIRST_TIER_ROWS
    while tier <= largest:
        start, total = len(rows), 0
        while start and rows[start - 1] <= tier and total + rows[start - 1] <= largest:
            start -= 1
            total += rows[start]
        if len(rows) - start >= _MERGE_FAN_IN:
            return start
        tier *= _MERGE_FAN_IN
    return None
