"""Partial results of raw queries, which select fields without aggregating them."""

from __future__ import annotations

from functools import reduce
from typing import Any

import numpy as np

from dsdbd.query.execution.scan import ScannedRows
from dsdbd.query.logical_plan import SelectPlan
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table, encode_series_keys, sort_table


def raw_point_table(plan: SelectPlan, rows: ScannedRows, *, all_rows: bool = False) -> Table:
    """Return the rows that have a value in at least one selected field, or all rows if ``all_rows`` is set."""
    columns = {f"r{index}": column for index, column in enumerate(rows.columns(plan))}
    series_set = rows.points.series
    series_keys, series_of_run = encode_series_keys(series_set.all_keys, series_set.numbers[rows.run_series])
    series_index, group = rows.repeat_per_row(series_of_run), rows.repeat_per_row(rows.run_group)
    bucket = np.zeros(len(rows), dtype=np.int64)
    table = Table(rows.groups, series_keys, group, bucket, rows.time_ns, series_index, columns)
    masks: list[Any] = [column.valid for ref, column in zip(plan.refs, columns.values(), strict=True) if not ref.is_tag]
    if not all_rows and all(mask is not None for mask in masks):
        table = table.where(reduce(np.logical_or, masks, np.zeros(len(rows), np.bool_)))
    # Sort only to apply LIMIT; the merged result is sorted later anyway.
    return limit_rows(plan, sort_table(table)) if plan.limit else table


def limit_rows(plan: SelectPlan, table: Table) -> Table:
    """Keep only the first LIMIT + OFFSET rows of each group, to avoid sending rows that cannot be in the result."""
    if not plan.limit:
        return table
    keep = plan.limit + plan.offset
    starts = run_starts(table.group)
    lengths = run_lengths(starts, len(table))
    if int(lengths.max(initial=0)) <= keep:
        return table
    place = np.arange(len(table)) - np.repeat(starts, lengths)
    if not plan.ascending:
        place = np.repeat(lengths, lengths) - 1 - place
    return table.where(place < keep)
