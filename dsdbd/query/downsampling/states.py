"""Computes the summaries of one field (see ``model.summaries`` and ``model.summary_details``)."""

from __future__ import annotations

from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Bools, Column, Int64s, non_empty_columns
from dsdbd.model.field_type import FieldType
from dsdbd.model.summaries import marker_columns
from dsdbd.model.summary_details import CONSTANT, DETAILS, SWING_POINTS, encode_runs, encode_swing, sign_edges
from dsdbd.model.summary_fields import state_field
from dsdbd.query.downsampling.stretches import NUMBERS, Stretches
from dsdbd.query.tables.column_ops import take_or_missing


def summary_columns(
    field: str, column: Column, time_ns: Int64s, stretches: Stretches, is_state: Bools | None
) -> dict[str, Column]:
    """Return the marker fields, with a row for each stretch. Strings and booleans must be constant in a stretch."""
    if stretches.is_even:
        return _value_columns(field, column, time_ns, stretches, is_state)
    gaps = stretches.steps(time_ns)
    gaps[stretches.starts] = gaps[stretches.starts + 1]
    is_incomplete = (usual := stretches.low(gaps)) < stretches.high(gaps)
    if is_incomplete.any():
        is_incomplete &= (stretches.mean(gaps) < 2 * usual) & stretches.low(gaps % stretches.each(usual) == 0)
    spacing = {state_field("spacing", field, column.type): _runs(stretches, gaps, is_incomplete)}
    columns = non_empty_columns(spacing) | _value_columns(field, column, time_ns, stretches, is_state)
    is_marked = (usual < stretches.high(gaps)) & ~is_incomplete
    if is_marked.any() and (is_marked := is_marked & ~stretches.high(stretches.changes(column.values))).any():
        # Constant values have the same area at any spacing, so nothing else tells that their times are irregular.
        area = columns.get(key := state_field("area", field, column.type))
        values = np.where(is_marked, 1.0, 0.0 if area is None else area.values)
        columns[key] = Column(FieldType.FLOAT, values, values != 0)
    return columns


def _value_columns(
    field: str, column: Column, time_ns: Int64s, stretches: Stretches, is_state: Bools | None
) -> dict[str, Column]:
    last, last_ns = column.take(stretches.lasts), time_ns[stretches.lasts]
    states = {"count": stretches.counts, "firstage": last_ns - time_ns[stretches.starts]}
    if column.type is FieldType.STRING:
        steps = Column(FieldType.STRING, pa.repeat(CONSTANT, len(last)))
        return marker_columns(field, last, states) | {state_field("steps", field, column.type): steps}
    values = column.values
    states |= {"first": values[stretches.starts], "sum": stretches.total(values)}
    for name, extremes in (("min", stretches.low(values)), ("max", stretches.high(values))):
        rows = np.flatnonzero(values == stretches.each(extremes))
        rows = rows[rows.searchsorted(stretches.starts)]
        states |= {name: values[rows], f"{name}age": last_ns - time_ns[rows]}
    if column.type not in NUMBERS:
        return marker_columns(field, last, states)
    heights = (values - stretches.each(states["min"])).astype(np.float64, copy=False)
    drops = -np.minimum(stretches.steps(values), 0)
    states["fall"] = stretches.total(drops) + 0  # Adding 0 turns -0.0 into the default value.
    states["reset"] = stretches.total(np.roll(values, 1).astype(np.float64, copy=False) * (drops > 0)) + 0
    mean = stretches.mean(heights)
    states["m2"] = stretches.total((heights - stretches.each(mean)) ** 2)
    if column.type is FieldType.INTEGER:
        states["wraps"] = np.rint((stretches.total(values * 1.0) - states["sum"]) / 2.0**64).astype(np.int64)
    assert is_state is not None, "the field is a number"
    varies, has_steps = states["min"] < states["max"], is_state[stretches.starts]
    has_signs = ~has_steps & (np.sign(states["min"]) != np.sign(states["max"]))
    has_swing, numbers = ~has_steps & (states["fall"] > 0), {}
    if has_signs.any():
        numbers["negative"] = stretches.total(np.minimum(values, 0.0)) * has_signs
    numbers["area"] = stretches.extra_area(time_ns, values)
    if has_swing.any():
        wholes = [states["max"] - states["min"] - mean, mean, np.sqrt(states["m2"] / (stretches.counts - 1))]
        numbers["swing"] = _swing(stretches, heights, wholes) * has_swing
    details = {name: Column(DETAILS[name], one, one != 0) for name, one in numbers.items()}
    details["steps"] = _runs(stretches, values, varies & has_steps)
    if has_signs.any():
        details["signs"] = _runs(stretches, np.sign(values).astype(np.int8), has_signs)
        edges = np.hstack([_edges(stretches, values, mask) for mask in (values > 0, values < 0)]).ravel()
        details["edges"] = _runs(Stretches(np.arange(len(edges)) % 6 == 0), edges, has_signs)
    named = {state_field(name, field, column.type): one for name, one in non_empty_columns(details).items()}
    return marker_columns(field, last, states) | named


def _edges(stretches: Stretches, values: Any, has_sign: Bools) -> Any:
    rows, groups, weights = sign_edges(has_sign, stretches.starts)
    sums, totals = (np.bincount(groups, one, 3 * len(stretches.starts)) for one in (values[rows] * weights, weights))
    return np.array([float(f"{one:.3g}") for one in (sums / np.maximum(totals, 1)).tolist()]).reshape(-1, 3)


def _swing(stretches: Stretches, values: Any, wholes: list[Any]) -> Int64s:
    """Return the state ``swing``. ``wholes`` has each of ``SWINGS`` for the whole stretches."""
    ratios = []
    for points in SWING_POINTS:
        counts = stretches.counts // points
        owners = np.repeat(np.arange(len(counts)), counts)
        groups = values.take(stretches.parts(counts, points) + np.arange(points)[:, None])
        groups -= groups.mean(axis=0)
        deviation = np.sqrt(np.einsum("ij,ij->j", groups, groups) / (points - 1))
        for part, whole in zip((groups.max(axis=0), -groups.min(axis=0), deviation), wholes, strict=True):
            ratios.append(np.bincount(owners, part, len(counts)) / counts / whole)
    return encode_swing(ratios)


def _runs(stretches: Stretches, values: Any, is_chosen: Bools) -> Column:
    if not is_chosen.any():
        return Column.missing(FieldType.STRING, len(is_chosen))
    strings = encode_runs(values[stretches.each(is_chosen)], stretches.counts[is_chosen])
    return take_or_missing(Column(FieldType.STRING, strings), np.where(is_chosen, np.cumsum(is_chosen) - 1, -1))
