"""The aggregate states that downsampling keeps for one field: how they are read and stored.

A summary belongs to the row of its last point. A state is not stored if it equals the state of that point
alone, so a raw point needs no marker fields. The states are:

``count``
    The number of points.
``first``, ``min``, ``max``
    The values of the first point and of the earliest points with the minimum and the maximum.
``firstage``, ``minage``, ``maxage``
    The nanoseconds from each of these points to the last point. ``lastage`` is always 0.
``sum``, ``wraps``
    The sum (of booleans, the number of true values), and the multiples of 2**64 by which an integer sum has overflowed.
``m2``
    The sum of the squared deviations from the mean.
``fall``, ``reset``
    For all points that are greater than their successor, the sum of the decreases and the sum of the values. InfluxQL
    and PromQL, respectively, need these states to compute the increase of a counter.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.errors import RequestError
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summary_fields import PREFIX, interval_of, state_field

_OF_STRINGS = ("count", "first", "firstage")
_OF_BOOLEANS = (*_OF_STRINGS, "min", "minage", "max", "maxage", "sum")
_OF_FLOATS = (*_OF_BOOLEANS, "m2", "fall", "reset")
STATES: Mapping[FieldType, tuple[str, ...]] = {
    FieldType.STRING: _OF_STRINGS,
    FieldType.BOOLEAN: _OF_BOOLEANS,
    FieldType.FLOAT: _OF_FLOATS,
    FieldType.INTEGER: (*_OF_FLOATS, "wraps"),
}
MAX_EXACT_SUM = 2.0**52
"""The limit on the range of a summary's integers times their number, below which floats compute their sum exactly."""
_WRAP = 2.0**64


def stored_states(stored: Mapping[str, FieldType], field: str, states: Iterable[str]) -> list[str]:
    """Return the marker fields among ``stored`` that a scan needs to read some states of a field."""
    kinds = [kind for kind in STATES if state_field("count", field, kind) in stored]
    names = [state_field(state, field, kind) for state in ("count", "firstage", *states) for kind in kinds]
    return [name for name in dict.fromkeys(names) if name in stored]


def has_summaries(chunk: ScanChunk, field: str) -> bool:
    """Return True if a value of a field stands for several points.

    Raises RequestError if the chunk also has one of these points, which can only result from copying summaries.
    """
    column = chunk.fields.get(field)
    ages = None if column is None else chunk.fields.get(state_field("firstage", field, column.type))
    if column is None or ages is None or (ages.valid is not None and not ages.valid.any()):
        return False
    rows: Any = slice(None) if column.valid is None else column.valid
    time_ns, series = chunk.time_ns[rows], np.repeat(np.arange(len(chunk.run_starts)), chunk.run_lengths())[rows]
    first_ns = time_ns - read_state(chunk.fields, field, "firstage").values[rows]
    overlapping = np.flatnonzero((first_ns[1:] <= time_ns[:-1]) & (series[1:] == series[:-1]))
    if len(overlapping):
        raise RequestError(
            f'field "{field}" of measurement "{chunk.series.measurement}" has both raw and downsampled points at '
            f"{np.datetime64(int(time_ns[overlapping[0]]), 'ns')}Z, so points could be counted twice; import or copy "
            "downsampled data only into a time range that has no other points"
        )
    return True


def read_state(fields: Mapping[str, Column], field: str, state: str) -> Column:
    """Return one state of a field for every row. The result is arbitrary for a row in which the field has no value."""
    last = fields[field]
    default, stored = _of_single_points(last, state), fields.get(state_field(state, field, last.type))
    if stored is None or stored.type is not default.type:
        return default
    if stored.valid is None:
        return stored
    if stored.type is FieldType.STRING:
        return Column(stored.type, pc.if_else(pa.array(stored.valid), stored.values, default.values))
    return Column(stored.type, np.where(stored.valid, stored.values, default.values))


def read_float_sums(fields: Mapping[str, Column], field: str) -> Any:
    """Return the sums of a numeric field as floats, corrected for integer overflow."""
    return read_state(fields, field, "sum").values + read_state(fields, field, "wraps").values * _WRAP


def _of_single_points(last: Column, state: str) -> Column:
    if state == "sum" and last.type is FieldType.BOOLEAN:
        return Column(FieldType.INTEGER, last.values.astype(np.int64))
    if state in ("first", "last", "min", "max", "sum"):
        return Column(last.type, last.values)
    if state in ("m2", "reset", "negative", "area") or (state == "fall" and last.type is FieldType.FLOAT):
        return Column(FieldType.FLOAT, np.zeros(len(last.values)))
    return Column(FieldType.INTEGER, np.full(len(last.values), state == "count", np.int64))


def marker_columns(field: str, last: Column, states: Mapping[str, Any]) -> dict[str, Column]:
    """Return the marker fields for some states of a field's summaries, without the default values."""
    columns = {}
    for state, values in states.items():
        default = _of_single_points(last, state)
        is_stored = (values != default.values) | (np.signbit(values) != np.signbit(default.values))
        if is_stored.any():
            columns[state_field(state, field, last.type)] = Column(default.type, values, is_stored)
    return columns


def with_checked_row_counts(fields: Mapping[str, Column]) -> dict[str, Column]:
    """Mark the numbers of raw rows as unknown after a field was dropped, unless a remaining field was in every row."""
    counts = [column for name, column in fields.items() if name.startswith(f"{PREFIX}count_")]
    checked = dict(fields)
    for name in filter(interval_of, fields):
        rows = fields[name]
        is_known = rows.values == 1
        for column in counts:
            is_known |= (column.values == rows.values) & (True if column.valid is None else column.valid)
        checked[name] = Column(rows.type, np.where(is_known, rows.values, -1), rows.valid)
    return checked
