"""In-memory store for the recent values of a shard's small measurements."""

from __future__ import annotations

import itertools
from collections.abc import Iterator
from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import ValueTable, column_order, concat_values, field_bounds
from dsdbd.storage.catalog.field_numbers import FieldNumbers
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS

_PARTS_PER_TIER = 64
"""The number of similarly sized in-memory tables of written values that are concatenated into one.

This keeps both the amount of copying and the number of tables low.
"""
_MAX_LINEAR_SEARCH_VALUES = 16_384
"""The maximum number of unsorted in-memory values that a query searches linearly. More are sorted first."""
_MAX_RESORTED_PART_VALUES = 262_144
"""The maximum number of already sorted in-memory values that are sorted again together with new values.

The limit exists because the sort blocks writes.
"""


class _Sorted(NamedTuple):
    """Consecutive in-memory values, with the permutation (``order``) that sorts them by field and series.

    ``first`` is the position of the first value in arrival order. ``columns`` holds the packed (field, series) IDs in
    sorted order.
    """

    first: int
    values: ValueTable
    order: Int64s
    columns: Int64s

    @staticmethod
    def of(first: int, values: ValueTable) -> _Sorted:
        order = column_order(values.column)
        return _Sorted(first, values, order, values.column[order])


class HeadValues:
    """The unflushed values of all small measurements of a shard, appended in arrival order.

    Access requires the shard's lock. Values are sorted only when a reader requests a single measurement. ``size_bytes``
    is their total memory usage.
    """

    def __init__(self, numbers: FieldNumbers) -> None:
        self._numbers = numbers
        self._sorted: list[_Sorted] = []
        """The oldest values, which have been sorted."""
        self._newer: list[list[ValueTable]] = [[]]
        """The tables of unsorted values, grouped into size tiers, newest tier first.

        A tier with ``_PARTS_PER_TIER`` tables is concatenated into one table of the next tier.
        """
        self._dropped: dict[str, int] = {}
        """For each dropped measurement, the position in arrival order before which its values are deleted."""
        self._listed = np.empty(0, np.int64), np.empty(0, np.int64), np.empty(0, np.int64)
        """The cached time range of each (field, series) pair, which covers the first ``_listed_rows`` values."""
        self._listed_rows = 0
        self._rows = 0
        self.size_bytes = 0

    def __len__(self) -> int:
        return self._rows

    def add(self, values: ValueTable) -> None:
        """Append the values of a write, and concatenate tables of similar size once enough have accumulated."""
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
        """Return a measurement's values that arrived at index ``position`` or later, sorted by field and series."""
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
        if parts := [part for _, part in self._from(max(position, self._sorted_rows))]:
            unsorted = concat_values(parts)
            found.append(unsorted.take(np.isin(unsorted.fields, fields)))
        values = concat_values(found)
        return values.take(np.argsort(values.column, kind="stable"))

    def newest(self, position: int) -> list[ValueTable]:
        """Return the values of all measurements that arrived at index ``position`` or later."""
        found, first = [], self._rows
        for part in reversed(self._newer[0]):
            size = len(part.column)
            first -= size
            found.append(part if first >= position else part.slice(position - first, size))
            if first <= position:
                return found
        return [part for _, part in self._from(position)]

    def columns(self) -> Int64s:
        """Return the sorted column IDs, one for each (field, series) pair that has values. Raises WouldBlock.

        The same array object is returned until a new column appears.
        """
        return self.column_times()[0]

    def column_times(self) -> tuple[Int64s, Int64s, Int64s]:
        """Return the sorted IDs of the (field, series) pairs, and the first and last timestamp of each pair.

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
                # Writes wait for this method, and sorting is several times faster than the hash table of ``np.unique``.
                new = np.sort(columns[is_new])
                new = new[np.append(True, new[1:] != new[:-1])]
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
        """Return the values that arrived at index ``position`` or later, as (index of first value, table) pairs."""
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
        """Sort the newly written values, together with the most recently sorted tables if these are of similar size."""
        first = self._sorted_rows
        values = concat_values([part for _, part in self._from(first)])
        self._newer = [[]]
        while self._sorted and len(self._sorted[-1].values) <= min(2 * len(values), _MAX_RESORTED_PART_VALUES):
            last = self._sorted.pop()
            first, values = last.first, concat_values([last.values, values])
        self._sorted.append(_Sorted.of(first, values))
