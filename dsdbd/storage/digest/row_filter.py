"""The selection of rows that a digest covers."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Bools
from dsdbd.model.versions import NODES
from dsdbd.storage.blocks.rows import Rows
from dsdbd.storage.blocks.value_table import ValueTable
from dsdbd.storage.scan.run_selection import MAX_NS, MIN_NS


class RowFilter(NamedTuple):
    """Selects rows by time and version.

    Attributes:
        min_ns: The inclusive start of the time range.
        max_ns: The inclusive end of the time range.
        below: If set, only rows with a lower version are selected. Must not be combined with ``since``.
        since: If set, only rows with at least this version are selected.
        coordinator: If nonzero and ``since`` is set, only rows written through the node with this ID are selected.
    """

    min_ns: int = MIN_NS
    max_ns: int = MAX_NS
    below: int | None = None
    since: int | None = None
    coordinator: int = 0

    def takes_all(self, min_ns: int, max_ns: int, newest: int) -> bool:
        """Return True if every row within a time range and up to a version is selected."""
        all_versions = self.since is None and (self.below is None or newest < self.below)
        return all_versions and self.min_ns <= min_ns and max_ns <= self.max_ns

    def takes_none(self, min_ns: int, max_ns: int, newest: int) -> bool:
        """Return True if no row within a time range and up to a version is selected."""
        return max_ns < self.min_ns or self.max_ns < min_ns or (self.since is not None and newest < self.since)

    def by_version(self, rows: Rows) -> Rows:
        """Return the rows whose version and coordinator are selected."""
        chosen: Bools = np.ones(len(rows), np.bool_) if self.below is None else rows.version < self.below
        if self.since is not None:
            chosen &= rows.version >= self.since
            if self.coordinator:
                chosen &= rows.version & (NODES - 1) == self.coordinator & (NODES - 1)
        return rows if chosen.all() else rows.take(np.flatnonzero(chosen))

    def candidates(self, values: ValueTable) -> ValueTable:
        """Return the values with selected times and versions, including those that are overwritten."""
        chosen = (values.time_ns >= self.min_ns) & (values.time_ns <= self.max_ns)
        if self.since is not None:
            chosen &= values.version >= self.since
        elif self.below is not None:
            chosen &= values.version < self.below
        return values if chosen.all() else values.take(chosen)

    def winners(self, candidates: ValueTable) -> ValueTable:
        """Return the selected values among ``candidates``, sorted by column."""
        values = candidates.in_order()
        if self.since is not None and self.coordinator:
            return values.take(values.version & (NODES - 1) == self.coordinator & (NODES - 1))
        return values


ALL_ROWS = RowFilter()
