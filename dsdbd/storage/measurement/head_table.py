"""HeadTable: recent rows of one measurement in memory, until they are flushed to segments.

A write only appends the columns of its batch. A reader, or the flush, then sorts the new rows into a block. Blocks of
similar size are merged, so a row is sorted once and moved a few times, and a reader meets few blocks.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int32s, Int64s, Points
from dsdbd.model.field_type import FieldType
from dsdbd.storage.blocks.rows import Rows, column_bytes, concat_fields, concat_rows
from dsdbd.storage.measurement.memory_block import MemoryBlock, merge_blocks
from dsdbd.storage.measurement.shard_series import ShardSeries
from dsdbd.storage.nonblocking import TemporarilyBlocked, locked, must_not_block

_ROW_BYTES = 24
"""Series number, time and version of one row that is not sorted yet."""
_PART_BYTES = 200
"""Objects around one part, besides its arrays."""
_COLUMN_BYTES = 300
"""Objects around one column of a part, besides its values: what one-row parts mostly consist of."""
_FEW_ROWS = 32
_FIRST = np.zeros(1, np.int32)
_SMALL_ROWS = 256
"""Smaller parts wait until there are ``_SMALL_PARTS`` of them, or a reader, because work for each part takes much
longer than for its few rows."""
_SMALL_PARTS = 64
_SORT_ROWS = 65_536
"""Rows sorted at once; sorts of this size stay in the processor's cache."""
_MANY_BLOCKS = 256
"""Only rows with quite different fields make so many blocks; these stay apart."""
_FAN = 4
"""Number of blocks of similar size that are merged."""
_FIRST_TIER_ROWS = 1_024
READER_ROWS = 65_536
"""Readers and digests merge blocks up to this size or an eighth of the table: a reader waits for the merge, and a flush
merges all of them anyway."""
_QUICK_VALUES, _QUICK_BLOCKS = 20_000, 16
"""So many new values are sorted in less time than it takes to hand a question to another thread. That merges the blocks
when there are so many."""
_MAX_SPARSE = 2
_DENSE_CELLS = 1 << 18
"""Rows joined to more cells than this may have at most ``_MAX_SPARSE`` times as many as before: rows with quite
different fields stay apart."""


class _SmallPart(NamedTuple):
    """Points as they came; ``places`` says which of the series ``numbers`` each row has."""

    points: Points
    numbers: Int64s
    places: Int32s
    version: int
    """Of rows that have none of their own."""


class HeadTable:
    """Rows of one measurement. All but ``sort_new_rows`` needs the shard's lock; that must be called without it.

    ``rows``, ``min_ns``, ``max_ns``, ``oldest_version``, ``newest_version``, ``text_bytes``: of all rows ever added.
    ``values``: at least as many as these rows have. ``size_bytes``: memory now. ``sort_lock``: held while rows are
    sorted; taken before the shard's lock.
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
        self.sort_lock = threading.Lock()

    def add(self, points: Points, version: int, series: ShardSeries) -> None:
        """Append rows (at least one); new series enter ``series``. ``version``: of rows that have none of their own."""
        versions = (version, version) if points.versions is None else _range(points.versions)
        self._add(_SmallPart(points, *self._numbers(points, series), version), versions)

    def add_rows(self, rows: Rows) -> None:
        """Append rows (at least one) whose series the shard has."""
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
        if count >= _SMALL_ROWS:
            self._join_small()
            self._new_rows.append((_rows_of([part], types_of([points])), size_bytes))
            return
        self._small.append(part)
        if len(self._small) >= _SMALL_PARTS:
            known = len(self._new_rows)
            self._join_small()
            for place, (rows, estimated) in enumerate(self._new_rows[known:], known):
                size_bytes = part_bytes(rows)
                self._new_rows[place] = rows, size_bytes
                self.size_bytes += size_bytes - estimated

    def _numbers(self, points: Points, series: ShardSeries) -> tuple[Int64s, Int32s]:
        """Numbers of the series of some points, and which of them each row has.

        Agents send the same series again and again, so that those of the last points are usually right.
        """
        if len(points) == 1:
            return np.array((series.number(points.series[int(points.series_index[0])]),), np.int64), _FIRST
        known, keys, numbers = self._numbered
        if known is not series or keys != points.series:
            numbers = series.numbers(points.series)
            self._numbered = series, points.series, numbers
        return numbers, points.series_index

    def _join_small(self) -> None:
        """Make one part of the small ones; they stay apart where their fields are quite different."""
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
        """Drop all rows, for ever. Readers that have a snapshot keep its blocks."""
        self._is_cleared = True
        self._small = []
        self._new_rows.clear()
        self._blocks = ()
        self.size_bytes = 0

    def types(self) -> dict[str, FieldType]:
        """Fields of the rows with their types."""
        self._join_small()
        types = types_of([part for part, _ in self._new_rows])
        for block in self._blocks:
            types.update(block.fields)
        return types

    def all_rows(self) -> list[Rows]:
        """All rows, in parts; sorted or not."""
        self._join_small()
        return [*(block.all_rows() for block in self._blocks), *(rows for rows, _ in self._new_rows)]

    @property
    def has_new_rows(self) -> bool:
        """Whether rows were added since the last ``sort_new_rows``."""
        return bool(self._new_rows or self._small)

    def snapshot(self) -> tuple[MemoryBlock, ...]:
        """Blocks of sorted rows, oldest first; they hold all rows that were added before the last sorting began."""
        return self._blocks

    def sort_new_rows(
        self,
        lock: threading.RLock | threading.Lock,
        add_bytes: Callable[[int], None],
        max_merge_rows: int,
        below: int | None = None,
    ) -> None:
        """Sort the rows that were added since the last call into blocks.

        ``below``: rows of that version and newer ones may stay as they are.

        ``lock``: the shard's. ``add_bytes`` is called under it with the change of memory. Blocks are merged to at most
        ``max_merge_rows`` rows, or an eighth of the table. Inside ``nonblocking`` only a few rows are sorted, and none
        merged; raises TemporarilyBlocked where that does not do.
        """
        with locked(self.sort_lock):
            with locked(lock):
                self._join_small()
                taken = _through_last_below(self._new_rows, below)
                blocks = self._blocks
            if not taken:
                return
            merged = list(blocks)
            merges = not must_not_block()
            values = sum([len(rows) * (1 + len(rows.fields)) for rows, _ in taken])
            if not merges and (len(blocks) >= _QUICK_BLOCKS or values > _QUICK_VALUES):
                raise TemporarilyBlocked
            for rows in in_portions([part for part, _ in taken]):
                merged.append(MemoryBlock.from_unsorted(rows))
                if merges and len(merged) < _MANY_BLOCKS:
                    merge_newest(merged, max_merge_rows)
            before = sum(size for _, size in taken) + sum(block.size_bytes for block in blocks)
            change = sum(block.size_bytes for block in merged) - before
            with locked(lock):
                if self._is_cleared:
                    return
                del self._new_rows[: len(taken)]
                self._blocks = tuple(merged)
                self.size_bytes += change
                add_bytes(change)


def _through_last_below(parts: Sequence[tuple[Rows, int]], below: int | None) -> Sequence[tuple[Rows, int]]:
    """The parts up to the last one with a lower version; None stands for all."""
    end = len(parts)
    while below is not None and end and int(parts[end - 1][0].version.min()) >= below:
        end -= 1
    return parts[:end]


def _rows_of(parts: Sequence[_SmallPart], types: Mapping[str, FieldType]) -> Rows:
    """The rows of some parts with the fields of ``types``, in order."""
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
    """The smallest and the largest number; of a few, NumPy takes ten times as long to find them."""
    if len(numbers) <= _FEW_ROWS:
        few = numbers.tolist()
        return min(few), max(few)
    return int(numbers.min()), int(numbers.max())


def part_bytes(rows: Rows | Points) -> int:
    """Memory of rows that are not sorted into a block yet."""
    columns = rows.fields.values()
    return _PART_BYTES + len(rows) * _ROW_BYTES + sum(_COLUMN_BYTES + column_bytes(column) for column in columns)


def types_of(parts: Sequence[Rows | Points]) -> dict[str, FieldType]:
    """Fields of some parts with their types; in memory a field has one type."""
    types: dict[str, FieldType] = {}
    for part in parts:
        if part.fields.keys() != types.keys():
            types.update((key, column.type) for key, column in part.fields.items())
    return types


def in_portions(parts: Sequence[Rows]) -> list[Rows]:
    """Parts joined, in order, to about ``_SORT_ROWS`` rows each; those with quite different fields stay apart."""
    portions: list[Rows] = []
    waiting: list[Rows] = []
    types: dict[str, FieldType] = {}
    rows = values = 0

    def join() -> None:
        if waiting:
            portions.append(concat_rows(waiting, types))

    for part in parts:
        more = types if part.fields.keys() == types.keys() else types | types_of([part])
        if rows >= _SORT_ROWS or is_sparse(rows + len(part), len(more), values + len(part) * len(part.fields)):
            join()
            waiting, more, rows, values = [], types_of([part]), 0, 0
        waiting.append(part)
        types = more
        rows += len(part)
        values += len(part) * len(part.fields)
    join()
    return portions


def is_sparse(rows: int, fields: int, values: int) -> bool:
    """Whether so many rows and fields would waste memory as one table."""
    return rows * fields > max(_DENSE_CELLS, _MAX_SPARSE * values)


def merge_newest(blocks: list[MemoryBlock], max_rows: int) -> None:
    """Merge the newest blocks, in place, while there are enough of similar size."""
    while (start := mergeable([block.rows for block in blocks], max_rows)) is not None:
        chosen = blocks[start:]
        types: dict[str, FieldType] = {}
        for block in chosen:
            types.update(block.fields)
        rows = sum(block.rows for block in chosen)
        cells = sum(block.rows * len(block.fields) for block in chosen)
        if is_sparse(rows, len(types), cells):
            return
        blocks[start:] = [MemoryBlock.from_sorted(merge_blocks(chosen, types))]


def mergeable(rows: Sequence[int], max_rows: int) -> int | None:
    """Index of the first of the newest blocks that should become one; None without enough of similar size.

    ``rows``: of each block, oldest first.
    """
    largest = max(max_rows, sum(rows) // 8)
    tier = _FIRST_TIER_ROWS
    while tier <= largest:
        start, total = len(rows), 0
        while start and rows[start - 1] <= tier and total + rows[start - 1] <= largest:
            start -= 1
            total += rows[start]
        if len(rows) - start >= _FAN:
            return start
        tier *= _FAN
    return None


def segment_rows(blocks: Sequence[MemoryBlock], types: Mapping[str, FieldType], ranks: Int64s) -> Rows:
    """Rows of a table as a segment stores them: sorted by the rank of their series, which replaces its number."""
    held = {key for block in blocks for key in block.fields}
    return merge_blocks(blocks, {key: types[key] for key in types if key in held}, ranks)
