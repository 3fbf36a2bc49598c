"""Repeats a date or a year that is written only in the first row of its group. This module performs no I/O."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdb_cli.importing.tables.arrays import NO_STRING, to_numpy
from dsdb_cli.importing.tables.times.columns import TimeColumns
from dsdb_cli.importing.tables.times.parts import Times

_REPEATED_ROLES = ("date", "zoned_date", "year", "month", "day", "text")
_DETAILS = ("zone", "half", "millisecond")


class OmittedDates:
    """Completes the times of one pass over a table, block by block.

    A row takes the date of the row above only while the time advances. Otherwise, a new day may have begun.
    """

    def __init__(self, time: TimeColumns) -> None:
        self._time = time
        *larger, (self._smallest, _) = [part for part in time.parts if part[1] not in _DETAILS]
        self._above = {position: "" for position, role in larger if role in _REPEATED_ROLES}
        self._is_filled = np.zeros(0, np.bool_)
        self._latest_ns: float = -np.inf
        self.count = 0
        """The number of rows so far that lack a date."""

    def cells(self, columns: Sequence[Any]) -> Any:
        """Return the time of each row of the next block as one string."""
        columns = list(columns)
        self._is_filled = np.zeros(len(columns[0]), np.bool_)
        may_repeat = to_numpy(pc.not_equal(columns[self._smallest], "")) if self._above else self._is_filled
        for position, above in self._above.items():
            filled = cells = columns[position]
            is_empty = to_numpy(pc.equal(cells, ""))
            may_repeat = may_repeat & is_empty
            if is_empty.any():
                filled = pc.fill_null_forward(pc.if_else(pa.array(is_empty), NO_STRING, cells)).fill_null(above)
                columns[position] = pc.if_else(pa.array(may_repeat), filled, cells)
                self._is_filled |= may_repeat
            self._above[position] = str(filled[-1])
        self.count += int(self._is_filled.sum())
        return self._time.cells(columns)

    def times(self, columns: Sequence[Any], convert: Callable[[Any], Times]) -> Times:
        """Return the times of the next block."""
        times = convert(self.cells(columns))
        is_valid = times.is_valid.copy()
        if not self._above:
            return times
        has_date = to_numpy(pc.not_equal(columns[next(iter(self._above))], ""))
        start = 0 if self._is_filled.any() else int(np.flatnonzero(has_date).max(initial=0))
        for index, time_ns in enumerate(times.time_ns[start:].tolist(), start):
            if has_date[index]:
                self._latest_ns = time_ns if is_valid[index] else -np.inf
            elif is_valid[index]:
                is_valid[index] = time_ns >= self._latest_ns
                self._latest_ns = time_ns if is_valid[index] else np.inf
        return times._replace(is_valid=is_valid)
