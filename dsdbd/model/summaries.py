"""The aggregate states that downsampling keeps for one field: how they are read, merged and stored.

A summary belongs to the row of its interval's last point. A state is not stored if it equals the state of that point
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
from dsdbd.model.columns import Bools, Column, Int64s
from dsdbd.model.field_type import FieldType
from dsdbd.model.scan import ScanChunk
from dsdbd.model.summary_fields import PREFIX, interval_of, state_field

States = dict[str, Column]
"""A column for each state, and ``last`` and ``time`` for the last point. No value is missing."""
_OF_STRINGS = ("count", "first", "firstage")
_OF_BOOLEANS = (*_OF_STRINGS, "min", "minage", "max", "maxage", "sum")
_OF_FLOATS = (*_OF_BOOLEANS, "m2", "fall", "reset")
STATES: Mapping[FieldType, tuple[str, ...]] = {
    FieldType.STRING: _OF_STRINGS,
    FieldType.BOOLEAN: _OF_BOOLEANS,
    FieldType.FLOAT: _OF_FLOATS,
    FieldType.INTEGER: (*_OF_FLOATS, "wraps"),
}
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
    if state in ("m2", "reset") or (state == "fall" and last.type is FieldType.FLOAT):
        return Column(FieldType.FLOAT, np.zeros(len(last.values)))
    return Column(FieldType.INTEGER, np.full(len(last.values), state == "count", np.int64))


def states_of_points(values: Column, time_ns: Int64s) -> States:
    """Return a summary of each single point."""
    states = {state: _of_single_points(values, state) for state in ("last", *STATES[values.type])}
    return states | {"time": Column(FieldType.INTEGER, time_ns)}


def merge_states(states: States, starts: Int64s) -> States:
    """Merge ranges of summaries that start at the rows ``starts``, each of which is in time order without overlaps."""
    time_ns, counts = states["time"].values, states["count"].values
    lengths = np.diff(starts, append=len(time_ns))
    lasts = starts + lengths - 1
    merged = {"time": time_ns[lasts], "last": states["last"].take(lasts).values}
    merged["count"] = np.add.reduceat(counts, starts)
    selected = {"first": starts}
    for name, extreme in (("min", np.minimum), ("max", np.maximum)) if "min" in states else ():
        values = states[name].values
        rows = np.flatnonzero(values == np.repeat(extreme.reduceat(values, starts), lengths))
        selected[name] = rows[rows.searchsorted(starts)]
    for name, rows in selected.items():
        merged[name] = states[name].take(rows).values
        merged[name + "age"] = merged["time"] - time_ns[rows] + states[name + "age"].values[rows]
    if states["last"].type is FieldType.BOOLEAN:
        merged["sum"] = np.add.reduceat(states["sum"].values, starts)
    elif "sum" in states:
        with np.errstate(all="ignore"):
            merged |= _merge_sums(states, starts, lengths, merged["count"]) | _merge_decreases(states, starts)
    return {name: Column(states[name].type, values) for name, values in merged.items()}


def _merge_sums(states: States, starts: Int64s, lengths: Int64s, total_counts: Int64s) -> dict[str, Any]:
    sums, counts = states["sum"].values, states["count"].values
    totals = np.add.reduceat(sums, starts)
    merged = {"sum": totals}
    if "wraps" in states:
        sums = sums + states["wraps"].values * _WRAP
        totals = np.add.reduceat(sums, starts)
        merged["wraps"] = np.rint((totals - merged["sum"]) / _WRAP).astype(np.int64)
    distance = sums / counts - np.repeat(totals / total_counts, lengths)
    return merged | {"m2": np.add.reduceat(states["m2"].values + counts * distance * distance, starts)}


def _merge_decreases(states: States, starts: Int64s) -> dict[str, Any]:
    first, previous = states["first"].values, np.roll(states["last"].values, 1)
    has_fallen = first < previous
    has_fallen[starts] = False
    return {
        "fall": np.add.reduceat(states["fall"].values + (previous - first) * has_fallen, starts),
        "reset": np.add.reduceat(states["reset"].values + previous * has_fallen, starts),
    }


def marker_columns(field: str, states: States) -> dict[str, Column]:
    """Return the marker fields that store a field's summaries."""
    last, columns = states["last"], {}
    for state in STATES[last.type]:
        column = states[state]
        is_stored = _differ(column, _of_single_points(last, state))
        if is_stored.any():
            columns[state_field(state, field, last.type)] = Column(column.type, column.values, is_stored)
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


def _differ(first: Column, second: Column) -> Bools:
    differ: Bools
    if first.type is FieldType.STRING:
        differ = pc.not_equal(first.values, second.values).to_numpy(zero_copy_only=False)
    else:
        differ = (first.values != second.values) | (np.signbit(first.values) != np.signbit(second.values))
    return differ
