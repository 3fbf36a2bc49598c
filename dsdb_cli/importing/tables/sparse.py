"""Columns that store only the rows that have a cell, so that a table with many rare columns costs what it contains.

Each function also accepts an ordinary array. This module performs no I/O.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Int64s


@dataclass(frozen=True, slots=True)
class Sparse:
    """A column of ``length`` rows. The ascending ``rows`` have the Arrow ``values``, and the others are ``blank``."""

    length: int
    rows: Int64s
    values: Any
    blank: object = None

    def take(self, rows: Int64s) -> Sparse:
        """Return the given rows, which must be ascending."""
        places = rows.searchsorted(self.rows)
        is_kept = rows.searchsorted(self.rows, "right") > places
        return Sparse(len(rows), places[is_kept], self.values.filter(is_kept), self.blank)

    def slice(self, start: int, length: int) -> Any:
        """Return a range of rows as an Arrow array."""
        return dense(self.take(np.arange(start, min(start + length, self.length))))


def dense(column: Any) -> Any:
    """Return a column as an array with one element per row."""
    if not isinstance(column, Sparse):
        return column
    places = np.full(column.length, len(column.rows))
    places[column.rows] = np.arange(len(column.rows))
    return pa.concat_arrays([column.values, pa.array([column.blank], column.values.type)]).take(places)


def stored(column: Any) -> tuple[Any, Any]:
    """Return a NumPy index of the rows that a column stores, and their cells."""
    return (column.rows, column.values) if isinstance(column, Sparse) else (slice(None), column)


def holding(column: Any, values: Any) -> Any:
    """Return a column that has ``values`` in place of the stored cells, and nulls in the other rows."""
    return replace(column, values=values, blank=None) if isinstance(column, Sparse) else values


def present(column: Any) -> tuple[Int64s, Any]:
    """Return the rows of a field that are not null, and their values."""
    values = stored(column)[1]
    places = np.flatnonzero(values.is_valid()) if values.null_count else np.arange(len(values))
    return column.rows[places] if isinstance(column, Sparse) else places, values.drop_null()
