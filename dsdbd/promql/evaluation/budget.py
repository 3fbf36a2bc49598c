"""Limits the size of intermediate results, and lets a running evaluation be cancelled."""

from __future__ import annotations

from collections.abc import Callable

from dsdbd.limits import MAX_PROMQL_CELLS
from dsdbd.promql.errors import TooLarge
from dsdbd.promql.reading.runs import SERIES_COST
from dsdbd.query.cancel import QueryCancelled
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory

_CELL_BYTES = 9
_OPERATION_COST = 1_000
"""The number of values that take as long to process as the overhead of one operation."""


class Budget:
    """The limits of one evaluation. ``held_cells`` is the size of the results that wait for another operand."""

    def __init__(self, cancelled: Callable[[], bool]) -> None:
        self._cancelled = cancelled
        self.held_cells = 0

    def allocate(self, series: int, steps: int) -> None:
        """Account for a matrix before it is created. Raises TooLarge and the errors of ``work`` and ``reserve``."""
        cells = max(series, 1) * steps + self.held_cells
        if cells > MAX_PROMQL_CELLS:
            raise TooLarge(
                f"the query needs {cells} values ({series} series × {steps} steps), but the limit is "
                f"{MAX_PROMQL_CELLS} (MAX_PROMQL_CELLS); select fewer series, or use a larger step or a shorter range"
            )
        self.work(series * (steps + SERIES_COST))
        query_memory.reserve(cells * _CELL_BYTES)

    def work(self, values: int) -> None:
        """Account for processing some values. Raises QueryCancelled, or WouldBlock on the event loop."""
        if self._cancelled():
            raise QueryCancelled("query interrupted")
        check_may_scan(values + _OPERATION_COST)
