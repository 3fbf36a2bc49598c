"""In-memory store for the recent values of a shard's small measurements."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import ValueTable, concat_values, field_bounds
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS

_PARTS_PER_TIER = 64
"""Number of similarly sized parts that are concatenated. This keeps both copying and the number of parts low."""
_MAX_LINEAR_SEARCH_VALUES = 16_384
"""The maximum number of unsorted values to search linearly for a reader's fields. More values are sorted first."""
_MAX_CONCATENATED_VALUES, _MAX_SMALL_PARTS = 2_048, 8
"""The maximum number of values that a read concatenates, and the number of small parts allowed before it does."""
_MAX_RESORTED_PART_VALUES = 262_144
"""The maximum size of a sorted part that may be re-sorted together with new values. The sort blocks writes."""


class _Sorted(NamedTuple):
    """The values from position ``first`` on, with the permutation (``order``) that sorts them by column.

    ``columns`` holds their column IDs in sorted order.
    """

    first: int
    values: ValueTable
    order: Int64s
    columns: Int64s

    @staticmethod
    def of(first: int, values: ValueTable) -> _Sorted:
        order = np.argsort(values.column, kind="stable")
        return _Sorted(first, values, order, values.column[order])


class HeadValues:
    """An append-only sequence of values in arrival order. Access requires the shard's lock.

    Values are sorted only when a reader requests a single measurement. ``size_bytes`` is their total memory usage.
    """

    def __init__(self, numbers: FieldNumbers) -> None:
        self._numbers = numbers
        self._sorted: list[_Sorted] = []
        """The oldest values, which have been sorted."""
        self._newer: list[list[ValueTable]] = [[]]
        """Tiers of unsorted parts, newest first.

        A tier with ``_PARTS_PER_TIER`` parts is concatenated into one part of the next tier.
        """
        self._dropped: dict[str, int] = {}
        """For each dropped measurement, the position before which its values are deleted."""
        self._listed = np.empty(0, np.int64), np.empty(0, np.int64), np.empty(0, np.int64)
        """The result of ``column_times`` for the first ``_listed_rows`` values."""
        self._listed_rows = 0
        self._rows = 0
        self.size_bytes = 0

    def __len__(self) -> int:
        return self._rows

    def add(self, values: ValueTable) -> None:
        """Append a value table, and concatenate any tier of parts that has become full."""
        self._newer[0].append(values)
        self._rows += len(values)
        self.size_bytes += values.size_bytes
        for tier, parts in enumerate(self._newer):
            if len(parts) < _PARTS_PER_TIER:
                return
            if tier + 1 == len(self._newer):
                self._newer.append([])
            self._newer[tier + 1].append(concat_values(parts))
            parts.clear()

    def drop(self, measurement: str) -> None:
        """Mark the current values of a measurement as deleted. Their memory is freed when the head is flushed."""
        self._dropped[measurement] = self._rows

    def parts(self) -> list[ValueTable]:
        """Return all values that have not been dropped, as a list of tables."""
        if not self._dropped:
            return [part for _, part in self._from(0)]
        ends: Int64s = np.zeros(self._numbers.measurement_count, np.int64)
        for name, end in self._dropped.items():
            ends[self._numbers.measurement(name)] = end
        return [
            part.take(np.arange(first, first + len(part)) >= ends[self._numbers.measurements_of(part.fields)])
            for first, part in self._from(0)
        ]

    def since(self, position: int, measurement: str) -> ValueTable:
        """Return a measurement's values from position ``position`` on, sorted by column."""
        fields = self._numbers.of(measurement)
        position = max(position, self._dropped.get(measurement, 0))
        if self._rows - self._sorted_rows > _MAX_LINEAR_SEARCH_VALUES:
            self._sort()
        found = []
        for one in self._sorted:
            if one.first + len(one.values) > position:
                positions = [one.order[start:stop] for start, stop in field_bounds(one.columns, fields) if start < stop]
                if positions:
                    at = np.concatenate(positions)
                    found.append(one.values.take(at[at >= position - one.first]))
        for _, part in self._from(max(position, self._sorted_rows)):
            found.append(part.take(np.isin(part.fields, fields)))
        values = concat_values(found)
        return values.take(np.argsort(values.column, kind="stable"))

    def newest(self, position: int) -> list[ValueTable]:
        """Return the values of all measurements from position ``position`` on, as a short list of tables."""
        parts, start, count = self._newer[0], len(self._newer[0]), 0
        while start and count + len(parts[start - 1].column) <= _MAX_CONCATENATED_VALUES:
            start -= 1
            count += len(parts[start].column)
        if len(parts) - start > _MAX_SMALL_PARTS:
            parts[start:] = [concat_values(parts[start:])]
        found, first = [], self._rows
        for part in reversed(parts):
            size = len(part.column)
            first -= size
            found.append(part if first >= position else part.slice(position - first, size))
            if first <= position:
                return found
        return [part for _, part in self._from(position)]

    def columns(self) -> Int64s:
        """Return the sorted IDs of the columns that have values. Raises WouldBlock.

        The same array object is returned until a new column appears.
        """
        return self.column_times()[0]

    def column_times(self) -> tuple[Int64s, Int64s, Int64s]:
        """Return the sorted column IDs and the first and last timestamp of each column.

        Later calls modify the timestamp arrays in place. Raises WouldBlock.
        """
        if self._listed_rows < self._rows:
            check_may_scan(self._rows - self._listed_rows)
            parts = [part for _, part in self._from(self._listed_rows)]
            columns = np.concatenate([part.column for part in parts])
            known, first_ns, last_ns = self._listed
            positions = known.searchsorted(columns)
            is_new = known[np.minimum(positions, len(known) - 1)] != columns if len(known) else positions == 0
            if is_new.any():
                check_may_scan(len(known))
                new = np.unique(columns[is_new])
                at = known.searchsorted(new)
                known = np.insert(known, at, new)
                first_ns, last_ns = np.insert(first_ns, at, MAX_NS), np.insert(last_ns, at, MIN_NS)
                positions = known.searchsorted(columns)
            time_ns = np.concatenate([part.time_ns for part in parts])
            np.minimum.at(first_ns, positions, time_ns)
            np.maximum.at(last_ns, positions, time_ns)
            self._listed, self._listed_rows = (known, first_ns, last_ns), self._rows
        return self._listed

    @property
    def _sorted_rows(self) -> int:
        return self._sorted[-1].first + len(self._sorted[-1].values) if self._sorted else 0

    def _from(self, position: int) -> Iterator[tuple[int, ValueTable]]:
        """Return the values from position ``position`` on as (start position, table) pairs."""
        # Newest first, because most callers need only the last few parts.
        newer = (part for tier in self._newer for part in reversed(tier))
        found, first = [], self._rows
        for part in itertools.chain(newer, (one.values for one in reversed(self._sorted))):
            if first <= position:
                break
            first -= len(part)
            found.append((position, part.slice(position - first, len(part))) if first < position else (first, part))
        return reversed(found)

    def _sort(self) -> None:
        """Sort the unsorted values, together with any trailing sorted parts of comparable size."""
        first = self._sorted_rows
        values = concat_values([part for _, part in self._from(first)])
        self._newer = [[]]
        while self._sorted and len(self._sorted[-1].values) <= min(2 * len(values), _MAX_RESORTED_PART_VALUES):
            last = self._sorted.pop()
            first, values = last.first, concat_values([last.values, values])
        self._sorted.append(_Sorted.of(first, values))
