"""The histograms of a query, as the rows of a sparse matrix."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Any, NamedTuple

import numpy as np

from dsdbd.model.columns import Bools, Int32s, Int64s
from dsdbd.promql.histograms.layout import Layout
from dsdbd.promql.histograms.references import Floats, is_histogram, references, rows_of

HEAD = np.dtype([("count", "f8"), ("sum", "f8"), ("start", "i8"), ("size", "i8"), ("layout", "i4"), ("is_gauge", "i4")])
"""A histogram without its buckets, which are the ``size`` entries from ``start``. Equal to ``Head`` in C++."""
_HEAD_CELLS = 4
_BLOCK_CELLS = 1 << 17


class Block(NamedTuple):
    """Histograms as an array of ``HEAD``, with the keys and counts of their buckets in ascending key order."""

    heads: Any
    keys: Int32s
    counts: Floats

    def owners(self) -> Int64s:
        """Return the index of each bucket's histogram."""
        return np.repeat(np.arange(len(self.heads)), self.heads["size"])

    def where(self, kept: Bools) -> Block:
        """Return the histograms with only some of their buckets."""
        heads = self.heads.copy()
        heads["size"] = np.bincount(self.owners()[kept], minlength=len(heads))
        heads["start"] = starts_of(heads["size"])
        return Block(heads, self.keys[kept], self.counts[kept])


def starts_of(sizes: Int64s) -> Int64s:
    """Return the position at which each of several consecutive ranges starts."""
    return np.cumsum(sizes) - sizes


def spread(starts: Int64s, sizes: Int64s) -> Int64s:
    """Return the concatenation of ranges."""
    return np.repeat(starts - starts_of(sizes), sizes) + np.arange(int(sizes.sum()))


def portions(costs: Int64s) -> Iterator[slice]:
    """Divide items into consecutive slices whose temporary arrays are small. ``costs`` counts their buckets."""
    totals, start = np.cumsum(costs + _HEAD_CELLS), 0
    while start < len(totals):
        stop = int(totals.searchsorted(totals[start] + _BLOCK_CELLS, "right"))
        yield slice(start, stop)
        start = stop


class Table:
    """An append-only list of histograms.

    ``charge`` receives the number of values that are about to be added, and the number that were processed. It may
    raise an error. The arrays have spare capacity.
    """

    def __init__(self) -> None:
        self.heads: Any = np.empty(0, HEAD)
        self.keys: Int32s = np.empty(0, np.int32)
        self.counts: Floats = np.empty(0)
        self.layouts: list[Layout] = []
        self.charge: Callable[[int, int], None] = lambda _added, _processed: None
        self._numbers: dict[Layout, int] = {}
        self._rows = self._buckets = 0

    def __len__(self) -> int:
        return self._rows

    @property
    def cells(self) -> int:
        """The size of the table, as a number of values."""
        return self._buckets + _HEAD_CELLS * self._rows

    def number(self, layout: Layout) -> int:
        """Return the index of a layout in ``layouts``, adding it if necessary."""
        if layout not in self._numbers:
            self._numbers[layout] = len(self.layouts)
            self.layouts.append(layout)
        return self._numbers[layout]

    def shapes(self, rows: Int64s) -> tuple[Int64s, Floats]:
        """Return the schema and the zero threshold of each row."""
        numbers = self.heads["layout"][rows]
        schemas = np.array([one.schema for one in self.layouts], np.int64)
        return schemas[numbers], np.array([one.zero_threshold for one in self.layouts])[numbers]

    def append(self, block: Block) -> Int64s:
        """Take ownership of a block, and return its rows."""
        cells, first = len(block.keys) + _HEAD_CELLS * len(block.heads), self._rows
        self.charge(cells, cells)
        block.heads["start"] += self._buckets
        self.heads = _extended(self.heads, first, block.heads)
        self.keys = _extended(self.keys, self._buckets, block.keys)
        self.counts = _extended(self.counts, self._buckets, block.counts)
        self._rows, self._buckets = first + len(block.heads), self._buckets + len(block.keys)
        return np.arange(first, self._rows)

    def take(self, rows: Int64s) -> Block:
        """Return a copy of some rows."""
        heads = self.heads.take(rows)
        self.charge(0, int(heads["size"].sum()))
        at = spread(heads["start"], heads["size"])
        heads["start"] = starts_of(heads["size"])
        return Block(heads, self.keys[at], self.counts[at])

    def blocks(self, rows: Int64s) -> Iterator[tuple[Int64s, Layout, Block]]:
        """Yield copies of some rows in small blocks that have one layout, each with its positions in ``rows``."""
        numbers = self.heads["layout"][rows]
        for number in np.flatnonzero(np.bincount(numbers)).tolist():
            positions = np.flatnonzero(numbers == number)
            for part in portions(self.heads["size"][rows[positions]]):
                yield positions[part], self.layouts[number], self.take(rows[positions[part]])

    def adopt(self, values: Floats, source: Table | None, present: Bools | bool = True) -> Floats:
        """Copy the histograms of another table to which values refer, and return the values for this table."""
        if not source:
            return values
        mask, values = is_histogram(values) & present, values.copy()
        rows, inverse = np.unique(rows_of(values[mask]), return_inverse=True)
        copies = np.empty_like(rows)
        for at, layout, block in source.blocks(rows):
            block.heads["layout"] = self.number(layout)
            copies[at] = self.append(block)
        values[mask] = references(copies[inverse])
        return values

    def magnitudes(self, values: Floats) -> Floats:
        """Return the values with each histogram replaced by its count."""
        mask, values = is_histogram(values), values.copy()
        values[mask] = self.heads["count"][rows_of(values[mask])]
        return values


def _extended(array: Any, used: int, more: Any) -> Any:
    if not used:
        return more
    if used + len(more) > len(array):
        array, old = np.empty(2 * (used + len(more)), array.dtype), array
        array[:used] = old[:used]
    array[used : used + len(more)] = more
    return array
