from typing import Any

from dsdbd.model.columns import Column, Int32s, Int64s
from dsdbd.query.execution.scan import ScannedRows

def aggregate(
    rows: ScannedRows, functions: list[str], columns: list[Column], interval_ns: int, offset_ns: int
) -> tuple[Int32s, Int64s, dict[str, Column]] | None:
    """Aggregate one or more rows, and return the groups, buckets and columns of the ``AggregateStates``.

    Each function aggregates one of ``columns``, which have no NaN. Return None for an unsupported function or type,
    if a sum of integers overflows, or if most buckets are empty.
    """

def lay_out(
    group: Int32s, bucket: Int64s, first_ns: int, interval_ns: int, steps: int
) -> tuple[Int64s, Int32s, Int64s] | None:
    """Lay out ``steps`` buckets per non-empty group, and return the source row (or -1), group and start of each.

    Return None if a row is not in one of these buckets.
    """

def take_or_missing(column: Column, rows: Int64s) -> Column:
    """Return the rows of a numeric column without missing values, with a missing value for each index of -1."""

def means(sums: Column, counts: Int64s) -> Any:
    """Divide numeric sums by their counts, or by 1 for a count of 0. Return None for a huge integer."""

def rates(plan: Any, position: int, states: Any) -> tuple[Int32s, Int64s, Column] | None:
    """Return the groups, buckets and values of a plain aggregate's derivative, or None for any other call."""

def finish(plan: Any, states: Any, max_rows: int) -> tuple[Any, Any, Any, Any, Any, Any] | None:
    """Return the fields of the ``SeriesBlock`` for a chart of plain aggregates, or None for any other result."""
