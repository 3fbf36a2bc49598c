"""Finds the time ranges in which files or tables may hold the same points, so that their sums cannot be added."""

from __future__ import annotations

from typing import NamedTuple

import numpy as np

from dsdbd.model.columns import Int64s
from dsdbd.storage.blocks.value_table import fields_of


class Spans(NamedTuple):
    """An inclusive time range for each of a sorted set of IDs."""

    ids: Int64s
    first_ns: Int64s
    last_ns: Int64s

    @staticmethod
    def of(*parts: tuple[Int64s, Int64s, Int64s]) -> Spans:
        """Return the smallest spans that cover the given IDs, first and last times, which may be in any order."""
        ids, first_ns, last_ns = map(np.concatenate, zip(_NO_SPANS, *parts, strict=True))
        order = np.argsort(ids, kind="stable")
        starts = np.flatnonzero(np.diff(ids[order], prepend=-1))
        return Spans(
            ids[order[starts]],
            np.minimum.reduceat(first_ns[order], starts),
            np.maximum.reduceat(last_ns[order], starts),
        )


_NO_SPANS = Spans(*np.empty((3, 0), np.int64))


class Overlaps(NamedTuple):
    """The time ranges of a set of blocks.

    Attributes:
        series: The span of each packed (measurement ID, series ID) pair.
        windows: For each measurement ID, a span that includes every point that is in more than one block.
    """

    series: Spans = _NO_SPANS
    windows: Spans = _NO_SPANS

    def with_block(self, block: Spans) -> Overlaps:
        """Return the result of adding a block, given as the spans of its series."""
        seen = self.series
        if not len(seen.ids):
            return Overlaps(block)
        at = np.minimum(seen.ids.searchsorted(block.ids), len(seen.ids) - 1)
        low, high = np.maximum(seen.first_ns[at], block.first_ns), np.minimum(seen.last_ns[at], block.last_ns)
        both = (seen.ids[at] == block.ids) & (low <= high)
        windows = Spans.of(self.windows, (fields_of(block.ids[both]), low[both], high[both]))
        return Overlaps(Spans.of(seen, block), windows)
