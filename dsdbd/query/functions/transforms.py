"""Vectorised transformations of a sequence of points, such as derivative, difference and moving average."""

from __future__ import annotations

from collections.abc import Callable

import numpy as np
from numpy.lib.stride_tricks import sliding_window_view
from numpy.typing import NDArray

from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.query.calendar_buckets import ValueTime
from dsdbd.query.cancel import never_cancelled
from dsdbd.query.functions import wide_sums
from dsdbd.query.functions.holt_winters import forecasts
from dsdbd.query.functions.moving_averages import indicator
from dsdbd.query.logical_plan import SelectPlan, Transform
from dsdbd.query.tables.sorting import run_lengths, run_starts
from dsdbd.query.tables.table import Table

POINT_TIME = "point_time"
_SECOND_NS = 1_000_000_000
_RATES = frozenset({"derivative", "non_negative_derivative"})
DIFFERENCES = frozenset({"difference", "non_negative_difference", "cumulative_sum"})
FORECASTS = frozenset({"holt_winters", "holt_winters_with_fit"})
EXPONENTIAL_AVERAGES = frozenset(
    {
        "exponential_moving_average",
        "double_exponential_moving_average",
        "triple_exponential_moving_average",
        "relative_strength_index",
        "triple_exponential_derivative",
    }
)
KAUFMAN_INDICATORS = frozenset({"kaufmans_efficiency_ratio", "kaufmans_adaptive_moving_average"})
INDICATORS = EXPONENTIAL_AVERAGES | KAUFMAN_INDICATORS | {"chande_momentum_oscillator"}
TRANSFORMS = _RATES | DIFFERENCES | INDICATORS | FORECASTS | {"elapsed", "moving_average"}
"""The names of all functions that transform a sequence of points into another sequence."""
_ONE_POINT_PER_TIME = _RATES | DIFFERENCES - {"cumulative_sum"}


def apply_transform(
    plan: SelectPlan,
    transform: Transform,
    table: Table,
    cancelled: Callable[[], bool] = never_cancelled,
    moment: ValueTime | None = None,
) -> Table:
    """Apply a transformation to a table. Input and output rows are grouped and in result order.

    Rows without a value are dropped. If several points share a timestamp, derivatives and differences use only the
    first. Raises QueryCancelled soon after ``cancelled`` returns True.

    A rate measures time by the column ``POINT_TIME`` if the table has it, else by ``moment``, else by the timestamps.
    """
    value = table.columns["value"]
    if value.valid is not None:
        table = table.where(value.valid)
        value = table.columns["value"]
        value = Column(value.type, value.values)
        table = table.with_columns({**table.columns, "value": value})
    if transform.name in _ONE_POINT_PER_TIME and len(starts := run_starts(table.group, table.time)) < len(table):
        table = table.take(starts)
    if transform.name == "cumulative_sum":
        return _cumulative_sum(table)
    if transform.name in FORECASTS:
        return forecasts(plan, transform, table, cancelled)
    if transform.name in INDICATORS:
        return indicator(transform, table)
    if transform.name == "moving_average":
        return _moving_average(table, transform.arg)
    return _differences(plan, transform, table, moment)


def _same_group(table: Table) -> Bools:
    """Return, for each row except the first, whether the previous row is in the same group."""
    same: Bools = table.group[1:] == table.group[:-1]
    return same


def _differences(plan: SelectPlan, transform: Transform, table: Table, moment: ValueTime | None) -> Table:
    if len(table) < 2:
        return table.take(np.zeros(0, dtype=np.int64)).with_columns({"value": _empty(transform, table)})
    keep = _same_group(table)
    values = table.columns["value"].values
    if transform.name == "elapsed":
        unit, elapsed_ns = transform.arg or 1, table.time[1:] - table.time[:-1]
        column = Column(FieldType.INTEGER, np.trunc(elapsed_ns / unit).astype(np.int64) if unit > 1 else elapsed_ns)
    elif "difference" in transform.name:
        column = Column(table.columns["value"].type, values[1:] - values[:-1])
    else:
        units = _elapsed_units(plan, transform, table, moment)
        change = values[1:] - values[:-1]
        if table.columns["value"].type is FieldType.INTEGER:
            change = wide_sums.as_floats(change, values[1:].astype(np.float64) - values[:-1])
        with np.errstate(all="ignore"):
            column = Column(FieldType.FLOAT, change / np.abs(units))
    if transform.name.startswith("non_negative"):
        keep = keep & ~(column.values < 0)  # NaN is kept, as in InfluxDB 1.x
    keys = table.group[1:], table.bucket[1:], table.time[1:], table.series[1:]
    return Table(table.groups, table.series_keys, *keys, {"value": column}).where(keep)


def _elapsed_units(plan: SelectPlan, rate: Transform, table: Table, moment: ValueTime | None) -> NDArray[np.float64]:
    if plan.months and not rate.arg:
        return plan.calendar.distances(table.time)
    unit_ns = rate.arg or plan.interval_ns or _SECOND_NS
    if POINT_TIME in table.columns:
        times_ns: Int64s = table.columns[POINT_TIME].values
        return np.diff(times_ns) / unit_ns
    if moment is None:
        return (table.time[1:] - table.time[:-1]) / unit_ns
    values = table.columns["value"].values
    return moment.elapsed_ns(table.time, (values[1:] > values[:-1]) == plan.ascending) / unit_ns


def _empty(transform: Transform, table: Table) -> Column:
    if transform.name == "elapsed":
        return Column.missing(FieldType.INTEGER, 0)
    return Column.missing(table.columns["value"].type if "difference" in transform.name else FieldType.FLOAT, 0)


def _moving_average(table: Table, window: int) -> Table:
    starts = run_starts(table.group)
    place = np.arange(len(table)) - np.repeat(starts, run_lengths(starts, len(table)))
    ends = np.flatnonzero(place >= window - 1)
    if len(ends) == 0:
        return table.take(ends).with_columns({"value": Column.missing(FieldType.FLOAT, 0)})
    values = table.columns["value"].values
    sums = sliding_window_view(values, window)[ends - (window - 1)].sum(axis=1)
    if table.columns["value"].type is FieldType.INTEGER and wide_sums.may_wrap(values, window):
        rounded = sliding_window_view(values.astype(np.float64), window)[ends - (window - 1)].sum(axis=1)
        sums = wide_sums.as_floats(sums, rounded)
    means = sums / window
    odd = ~np.isfinite(values)
    if bool(odd.any()):
        # InfluxDB 1.x keeps a running sum, which remains NaN after any non-finite value.
        before = np.concatenate([[0], np.cumsum(odd)])
        group_starts = ends - place[ends]
        means[before[ends - (window - 1)] > before[group_starts]] = np.nan
    return table.take(ends).with_columns({"value": Column(FieldType.FLOAT, means)})


def _cumulative_sum(table: Table) -> Table:
    starts = run_starts(table.group)
    value = table.columns["value"]
    # Sum each group separately, because subtracting offsets from one global running sum would lose precision.
    parts = [np.cumsum(part) for part in np.split(value.values, starts[1:])]
    return table.with_columns({"value": Column(value.type, np.concatenate(parts))})
