"""Splitting of a scan into time ranges with similar row counts, so that it uses bounded memory."""

from __future__ import annotations

from dsdbd.query.paging.steps import RowEstimate

_GROWTH = 8
"""The maximum factor by which a time slice grows, and the factor by which it shrinks if it has too many rows."""


class RowSlices:
    """A cursor over the time slices of a scan.

    Read the range from ``first_ns`` to ``last_ns``, pass its row count to ``advance``, and repeat until ``done``.
    """

    def __init__(self, estimate: RowEstimate, goal_rows: int) -> None:
        self._estimate = estimate
        self._goal_rows = goal_rows
        self._width_ns: int | None = None
        self.first_ns = estimate.min_ns
        self.last_ns = estimate.max_ns
        self._choose_end()

    def take_whole(self) -> None:
        """Extend the current time slice to the end of the scan, so that all remaining rows are requested together."""
        self.last_ns = self._estimate.max_ns

    @property
    def done(self) -> bool:
        """True once all time slices of the scan have been read."""
        return self.first_ns > self._estimate.max_ns

    @property
    def most_rows(self) -> int:
        """The row count above which the scan's current time slice must be shortened, or 0 if it cannot be."""
        return 2 * self._goal_rows if self.last_ns > self.first_ns else 0

    def advance(self, rows: int | None) -> None:
        """Move to the scan's next time slice after reading ``rows`` rows.

        Pass None if the slice exceeded ``most_rows``; a shorter slice with the same start is then tried.
        """
        length_ns = self.last_ns - self.first_ns + 1
        if rows is None:
            self._width_ns = max(length_ns // _GROWTH, 1)
        else:
            self.first_ns = self.last_ns + 1
            if self._width_ns is not None:
                growth = min(self._goal_rows / rows, _GROWTH) if rows else _GROWTH
                self._width_ns = max(int(length_ns * growth), 1)
        if not self.done:
            self._choose_end()

    def _choose_end(self) -> None:
        self.last_ns = self._estimate.slice_end(self.first_ns, self._goal_rows, ascending=True)
        if self._width_ns is not None:
            self.last_ns = min(self.last_ns, self.first_ns + self._width_ns - 1)
