"""Limits the size of intermediate results, and lets a running evaluation be cancelled."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from dsdbd.limits import MAX_PROMQL_CELLS, MAX_PROMQL_SAMPLES
from dsdbd.promql.errors import SampleLimitExceeded, TooLarge
from dsdbd.promql.reading.runs import SAMPLE_BYTES, SERIES_COST
from dsdbd.query.cancel import QueryCancelled
from dsdbd.storage.nonblocking import check_may_scan
from dsdbd.system.memory import query_memory

_CELL_BYTES = 9
_OPERATION_COST = 1_000
"""The number of values that take as long to process as the overhead of one operation."""


class Limits(NamedTuple):
    """The number of samples and of values that may be held at once. ``memory`` describes what has lowered them."""

    samples: int = MAX_PROMQL_SAMPLES
    cells: int = MAX_PROMQL_CELLS
    memory: str = ""

    @staticmethod
    def of_node(result_bytes: int, budget: str) -> Limits:
        """Return the limits of a node on which a query can reserve memory for results of the given size."""
        samples, cells = result_bytes * 2 // SAMPLE_BYTES, result_bytes // _CELL_BYTES
        return Limits(min(samples, MAX_PROMQL_SAMPLES), min(cells, MAX_PROMQL_CELLS), budget)

    def at_most(self, samples: int, cells: int) -> Limits:
        """Return lower limits."""
        return Limits(min(samples, self.samples), min(cells, self.cells), self.memory)

    def label_cells(self, series: int) -> int:
        """Return the number of values for which labels count, which is the same part of the limit as for samples."""
        return series * SERIES_COST * min(self.cells, self.samples) // self.samples

    def cells_text(self) -> str:
        """Return the limit on values and its origin, for an error message."""
        return self._text(self.cells, MAX_PROMQL_CELLS, "MAX_PROMQL_CELLS")

    def too_many_samples(self) -> TooLarge:
        """Return the error for samples that exceed the limit and cannot be divided."""
        return SampleLimitExceeded(
            "query processing would load too many samples into memory: the limit for one series, one histogram or a "
            f"result is {self._text(self.samples, MAX_PROMQL_SAMPLES, 'MAX_PROMQL_SAMPLES')}; select fewer series, "
            "or use a shorter range in the selector"
        )

    def _text(self, limit: int, fixed: int, name: str) -> str:
        return f"{limit} ({name})" if limit == fixed else f"{limit} ({name}, lowered to fit the {self.memory})"


class Budget:
    """The limits of one evaluation. ``held_cells`` is the size of the results that wait for another operand."""

    def __init__(self, cancelled: Callable[[], bool], limits: Limits) -> None:
        self._cancelled = cancelled
        self.limits = limits
        self.held_cells = self.peak_cells = self.bucket_cells = 0

    def allocate(self, series: int, steps: int, label_cells: int = 0) -> None:
        """Account for a matrix before it is created. Raises TooLarge and the errors of ``work`` and ``reserve``."""
        cells = max(series, 1) * steps + label_cells + self.held_cells + self.bucket_cells
        if cells > self.peak_cells:
            if cells > self.limits.cells:
                labels = ", plus their labels" if label_cells else ""
                shape = f"{series} series × {steps} steps{labels}"
                shape = f"of which {self.bucket_cells} are histogram buckets" if self.bucket_cells else shape
                raise TooLarge(
                    f"the query needs {cells} values ({shape}), but the limit is "
                    f"{self.limits.cells_text()}; select fewer series, or use a larger step or a shorter range"
                )
            self.peak_cells = cells
        self.work(series * (steps + SERIES_COST))
        query_memory.reserve(cells * _CELL_BYTES)

    def add_buckets(self, added: int, processed: int) -> None:
        """Account for the buckets of native histograms, which are held until the evaluation ends."""
        self.work(processed // 4)
        if added:
            self.bucket_cells += added
            self.allocate(0, 0)

    def work(self, values: int) -> None:
        """Account for processing some values. Raises QueryCancelled, or WouldBlock on the event loop."""
        if self._cancelled():
            raise QueryCancelled("query interrupted")
        check_may_scan(values + _OPERATION_COST)
