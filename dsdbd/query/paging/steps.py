"""Steps of the pager, ``Fetch`` and ``Emit``, and estimates of the number of rows in a time range."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Generator, Sequence
from typing import TypeAlias

import msgspec
import numpy as np

from dsdbd.model.scan import Extent
from dsdbd.query.execution.partial_result import PartialResult
from dsdbd.query.logical_plan import SelectPlan


class Fetch(msgspec.Struct, frozen=True):
    """A request for the partial result of a plan, merged across all shards.

    Attributes:
        most_rows: The row limit per node, or 0 for no limit. The reply is None if the limit is exceeded.
        groups: If True, fetch the groups of the plan's series (``run_groups``) instead of their rows.
        onto: An earlier partial result to merge with the fetched result.
    """

    plan: SelectPlan
    most_rows: int = 0
    groups: bool = False
    onto: PartialResult | None = None


class Emit(msgspec.Struct, frozen=True):
    """A part of a statement's result, whose rows ``finish`` computes from ``plan`` and ``partial``.

    ``continues`` is True if the first series continues the last series of the previous part. ``last`` is True if no
    part follows.
    """

    plan: SelectPlan
    partial: PartialResult
    continues: bool = False
    last: bool = False


Steps: TypeAlias = Generator[Fetch | Emit, PartialResult | None, None]
"""The generator type of a paged query.

The caller replies to a ``Fetch`` with its result and to an ``Emit`` with None.
"""


class RowEstimate:
    """An estimate of the number of rows over time, assuming that rows are evenly spread within each shard extent.

    Attributes:
        min_ns: The earliest timestamp. It is greater than ``max_ns`` if there are no rows.
        max_ns: The latest timestamp.
        rows: The estimated total number of rows.
        shard_count: The number of shards that have rows.
    """

    def __init__(self, extents: Sequence[Extent], min_ns: int, max_ns: int) -> None:
        inside = [one for one in extents if one.rows and one.max_ns >= min_ns and one.min_ns <= max_ns]
        self.shard_count = len(inside)
        self.min_ns = max(min((one.min_ns for one in inside), default=1), min_ns)
        self.max_ns = min(max((one.max_ns for one in inside), default=0), max_ns)
        if not inside:
            self.min_ns, self.max_ns = 1, 0
        edges = {self.min_ns, self.max_ns + 1}
        for one in inside:
            edges |= {max(one.min_ns, self.min_ns), min(one.max_ns, self.max_ns) + 1}
        self._times = sorted(edges)
        offsets = np.array([time - self.min_ns for time in self._times], dtype=np.float64)
        total = np.zeros(len(offsets))
        for one in inside:
            width = one.max_ns - one.min_ns + 1
            total += one.rows * np.clip((offsets - float(one.min_ns - self.min_ns)) / width, 0.0, 1.0)
        self._total: list[float] = (total - total[0]).tolist()
        self.rows: float = self._total[-1]

    def rows_between(self, first_ns: int, last_ns: int) -> float:
        """Return the estimated number of rows in an inclusive time range."""
        return max(self._rows_before(last_ns + 1) - self._rows_before(first_ns), 0.0)

    def _rows_before(self, time_ns: int) -> float:
        at = bisect_right(self._times, time_ns)
        if at == 0:
            return 0.0
        if at == len(self._times):
            return self.rows
        left, right = self._times[at - 1], self._times[at]
        share: float = (time_ns - left) / (right - left)
        return self._total[at - 1] + share * (self._total[at] - self._total[at - 1])

    def slice_end(self, from_ns: int, rows: float, *, ascending: bool) -> int:
        """Return the inclusive end of a time range that starts at ``from_ns`` and holds up to about ``rows`` rows."""
        if ascending:
            end_row = self._rows_before(from_ns) + rows
            return (
                self.max_ns if end_row >= self.rows else max(min(self._time_of_row(end_row) - 1, self.max_ns), from_ns)
            )
        end_row = self._rows_before(from_ns + 1) - rows
        return self.min_ns if end_row <= 0 else min(max(self._time_of_row(end_row), self.min_ns), from_ns)

    def _time_of_row(self, rows: float) -> int:
        """Return the estimated timestamp of row number ``rows``, which must be between 0 and the total row count."""
        at = bisect_left(self._total, rows)
        left, right = self._times[at - 1], self._times[at]
        step = self._total[at] - self._total[at - 1]
        return left + int((right - left) * ((rows - self._total[at - 1]) / step))
