"""Paging of a raw query by time range, for one result series at a time."""

from __future__ import annotations

from collections.abc import Generator

import msgspec

from dsdbd.query.execution.partial_result import PartialResult
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.paging.steps import Emit, Fetch, RowEstimate

MAX_OVERSHOOT = 2
"""The factor by which a page of a query may exceed its target row count before it is split and fetched again."""
_MAX_CORRECTION = 8
"""The maximum factor by which the row estimate of a paged query is corrected after each page."""
_SMALLEST_SHARE = 1e-12


class _SliceWidth(msgspec.Struct):
    """The maximum time span of one page of a query. It is unlimited until a page has had too many rows."""

    goal_rows: int
    max_width_ns: int | None = None
    dense_until: int | None = None
    """The end of the most recent time range that had too many rows for one page of the query."""
    dense_rows: int = 0

    def slice_end(self, at: int, until: int) -> int:
        """Return the end of the page that covers the time from ``at`` to ``until``, capped at the maximum time span.

        The query may run forwards or backwards in time.
        """
        if self.max_width_ns is None or abs(until - at) < self.max_width_ns:
            return until
        return at + self.max_width_ns - 1 if until > at else at - self.max_width_ns + 1

    def shrink(self, at: int, until: int) -> None:
        """Reduce the maximum time span per page after a page of the query had too many rows."""
        self.max_width_ns = max((abs(until - at) + 1) // _MAX_CORRECTION, 1)
        self.dense_until, self.dense_rows = until, 0

    def grow(self, at: int, until: int, rows: int) -> None:
        """Adjust the maximum time span per page based on the row count of the page that was just fetched."""
        if self.max_width_ns is None:
            return
        # Always widen after an empty slice; otherwise a gap could be crossed one nanosecond at a time.
        growth = min(self.goal_rows / rows, _MAX_CORRECTION) if rows else _MAX_CORRECTION
        self.max_width_ns = max(int((abs(until - at) + 1) * growth), 1)
        if self.dense_until is None:
            return
        self.dense_rows += rows
        left_ns = (self.dense_until - until) * (1 if until >= at else -1)
        if left_ns <= 0:
            self.dense_until = None
        elif self.dense_rows < self.goal_rows:
            # The rest of the dense range still has too many rows.
            self.max_width_ns = min(self.max_width_ns, max(left_ns // 2, 1))


def is_filtered(plan: SelectPlan) -> bool:
    """Return True if a plan has a row filter in addition to its time range and tag predicates."""
    return any(m.filter is not None for source in plan.sources for m in source.measurements)


def row_count(partial: PartialResult) -> int:
    """Return the number of raw points in a partial result."""
    table = partial.tables[0]
    return 0 if table is None else len(table)


def correct_share(share: float, rows: int, estimated: float) -> float:
    """Return the ratio of actual to estimated rows of a paged query, updated with the latest page's row count."""
    observed = rows / estimated if estimated > 0 else share
    return max(min(max(observed, share / _MAX_CORRECTION), share * _MAX_CORRECTION), _SMALLEST_SHARE)


def time_slices(
    plan: SelectPlan, estimate: RowEstimate, goal_rows: int, *, share: float = 1.0, final: bool = True
) -> Generator[Fetch | Emit, PartialResult | None, bool]:
    """Yield the steps that page through one result series by time range.

    ``share`` is the estimated fraction of the rows that belong to the plan, and ``final`` is True if no other series
    follows. The generator returns True if the series has any rows before LIMIT and OFFSET are applied.
    """
    limit_left, offset_left = plan.limit, plan.offset
    eager = bool(plan.limit) and not is_filtered(plan)
    width = _SliceWidth(goal_rows)
    has_rows = emitted = False
    at = estimate.min_ns if plan.ascending else estimate.max_ns
    while estimate.min_ns <= at <= estimate.max_ns:
        goal = min(max(4 * (limit_left + offset_left), goal_rows // 128), goal_rows) if eager else goal_rows
        until = width.slice_end(at, estimate.slice_end(at, goal / share, ascending=plan.ascending))
        first, last = min(at, until), max(at, until)
        # OFFSET can be applied only after the rows of all shards are merged.
        limit = limit_left + offset_left if plan.limit else 0
        part = msgspec.structs.replace(plan, min_ns=first, max_ns=last, limit=limit, offset=0, slimit=0, soffset=0)
        reply = yield Fetch(part, MAX_OVERSHOOT * goal_rows if last > first else 0)
        if reply is None:
            width.shrink(at, until)
            continue
        rows = row_count(reply)
        share = correct_share(share, rows, estimate.rows_between(first, last))
        width.grow(at, until, rows)
        has_rows = has_rows or rows > 0
        ended = until == (estimate.max_ns if plan.ascending else estimate.min_ns) or 0 < limit <= rows
        if rows > offset_left:
            shown = msgspec.structs.replace(part, limit=limit_left, offset=offset_left)
            yield Emit(shown, reply, continues=emitted, last=final and ended)
            emitted = True
            limit_left -= min(rows - offset_left, limit_left)
        offset_left = max(offset_left - rows, 0)
        if ended:
            break
        at = until + 1 if plan.ascending else until - 1
    return has_rows
