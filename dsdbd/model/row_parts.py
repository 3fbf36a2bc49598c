"""Assembly of a measurement's ``Points`` tables from rows that have different sets of fields."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Int32s, Int64s, Points, used_series
from dsdbd.model.field_type import FieldType

MOST_CELLS = 4
"""The maximum sparsity at which rows with different fields are combined into one columnar table.

Sparsity is the ratio of rows times columns to non-missing values. Sparser rows are kept in separate tables, so that
memory and CPU time remain proportional to the number of values.
"""
_DTYPES: dict[FieldType, Any] = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64, FieldType.BOOLEAN: np.bool_}


class Part(NamedTuple):
    """The rows of one measurement that have the same set of fields.

    ``rows`` holds each row's position in line order among all rows of the measurement (ascending int64). The other
    attributes are as in ``Points``; ``series_index`` refers to the series list of the whole measurement.
    """

    rows: Int64s
    series_index: Int32s
    time_ns: Int64s
    fields: Mapping[str, Column]


def points_of(measurement: str, series: Sequence[bytes], parts: Sequence[Part]) -> list[Points]:
    """Combine a measurement's rows into one table, or one table per field set if it would be too sparse.

    If several rows have the same series and timestamp, a later row is placed in the same table or a later table.
    """
    if len(parts) == 1:
        (only,) = parts
        return [Points(measurement, series, only.series_index, only.time_ns, only.fields)]
    rows = sum([len(part.time_ns) for part in parts])
    names = {name for part in parts for name in part.fields}
    if rows * len(names) <= MOST_CELLS * sum([len(part.time_ns) * len(part.fields) for part in parts]):
        return [_joined(measurement, series, parts, rows)]
    if len(names) < sum([len(part.fields) for part in parts]):
        parts = _in_order(parts)
    return [Points(measurement, *used_series(series, part.series_index), part.time_ns, part.fields) for part in parts]


def _joined(measurement: str, series: Sequence[bytes], parts: Sequence[Part], rows: int) -> Points:
    """Merge groups of rows that have different fields into one table, in the order of the request's lines."""
    index, time_ns = np.empty(rows, np.int32), np.empty(rows, np.int64)
    columns: dict[str, list[tuple[Int64s, Column]]] = {}
    for part in parts:
        index[part.rows] = part.series_index
        time_ns[part.rows] = part.time_ns
        for name, column in part.fields.items():
            columns.setdefault(name, []).append((part.rows, column))
    return Points(measurement, series, index, time_ns, {name: _spread(held, rows) for name, held in columns.items()})


def _spread(columns: list[tuple[Int64s, Column]], rows: int) -> Column:
    """Scatter the values of several columns into one column of ``rows`` rows. All other rows have no value."""
    field_type = columns[0][1].type
    valid = None
    if sum(len(places) for places, _ in columns) < rows:
        valid = np.zeros(rows, np.bool_)
        for places, _ in columns:
            valid[places] = True
    if field_type is not FieldType.STRING:
        values = np.zeros(rows, _DTYPES[field_type])
        for places, column in columns:
            values[places] = column.values
        return Column(field_type, values, valid)
    source = np.full(rows, -1, np.int64)
    source[np.concatenate([places for places, _ in columns])] = np.arange(sum(len(places) for places, _ in columns))
    texts = pa.concat_arrays([column.values for _, column in columns])
    return Column(field_type, texts.take(pa.array(source, mask=source < 0)), valid)


def _in_order(parts: Sequence[Part]) -> list[Part]:
    """Split and reorder row groups so that rows with the same series and timestamp stay in write order.

    Each group (``Part``) holds rows that have the same set of fields.
    """
    sizes = [len(part.rows) for part in parts]
    rows = np.concatenate([part.rows for part in parts])
    series = np.concatenate([part.series_index for part in parts])
    times = np.concatenate([part.time_ns for part in parts])
    part_of = np.repeat(np.arange(len(parts)), sizes)
    order = np.lexsort((rows, times, series))
    same = (np.diff(series[order]) == 0) & (np.diff(times[order]) == 0)
    if not same.any():
        return list(parts)
    # Assign rows to layers that are output in order. Among rows with the same series and timestamp, a new layer starts
    # whenever the set of fields changes.
    steps = np.cumsum(np.concatenate([[0], same & (np.diff(part_of[order]) != 0)]))
    first = np.concatenate([[True], ~same])
    layer = np.empty(len(rows), np.int64)
    layer[order] = steps - np.maximum.accumulate(np.where(first, steps, 0))
    order = np.lexsort((rows, part_of, layer))
    cuts = np.flatnonzero(np.diff(layer[order]) | np.diff(part_of[order])) + 1
    starts = np.cumsum([0, *sizes])
    return [
        _take(parts[number], chosen - starts[number])
        for chosen in np.split(order, cuts)
        for number in (int(part_of[chosen[0]]),)
    ]


def _take(part: Part, places: Int64s) -> Part:
    if len(places) == len(part.rows):
        return part
    fields = {name: column.take(places) for name, column in part.fields.items()}
    return Part(part.rows[places], part.series_index[places], part.time_ns[places], fields)
