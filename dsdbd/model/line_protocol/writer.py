"""Formatting of points as line protocol, one line per row, with nanosecond timestamps.

Parsing the output yields the same points. Field names that line protocol cannot express, such as a name that ends with
a backslash, can only come from query aliases; the receiver rejects such lines.
"""

from __future__ import annotations

import functools
from collections.abc import Mapping
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Column, Int64s, Points
from dsdbd.model.field_type import FieldType, field_of

_FIELD_KEY_ESCAPES = str.maketrans({",": r"\,", " ": r"\ ", "=": r"\=", '"': r"\""})
_TEXT = pa.string()


def format_lines(points: Points, start: int, stop: int) -> Any:
    """Format rows ``start`` to ``stop`` as an Arrow ``string`` array of newline-terminated lines.

    Line protocol cannot express NaN or infinity, so rows without any other value are omitted. Formatting a few thousand
    rows takes a few milliseconds.
    """
    cells = [_cells(_prefix(key), column.slice(start, stop)) for key, column in points.fields.items()]
    if not cells or stop <= start:
        return pa.array([], _TEXT)
    keys, times = _keys(points, start, stop), pa.array(points.time_ns[start:stop]).cast(_TEXT)
    if not any(values.null_count for _, values, _ in cells):
        # Each join copies all characters, so complete rows are joined in one step.
        parts, separator = [keys], " "
        for prefix, values, suffix in cells:
            parts += [separator + prefix, values]
            separator = f"{suffix},"
        return pc.binary_join_element_wise(*parts, f"{separator[:-1]} ", times, "\n", "")
    columns = [pc.binary_join_element_wise(*parts, "") for parts in cells]
    some = functools.reduce(pc.or_, map(pc.is_valid, columns))
    if some.false_count:
        keys, times, *columns = (array.filter(some) for array in (keys, times, *columns))
    if len(keys) == 0:
        return keys
    fields = pc.binary_join_element_wise(*columns, ",", null_handling="skip")
    return pc.binary_join_element_wise(keys, " ", fields, " ", times, "\n", "")


def format_sparse_lines(points: Points, fields: Mapping[str, tuple[Int64s, Any]]) -> Any:
    """Like ``format_lines``, but each field is given as the rows that have it and an Arrow array of their values.

    Every row must have a value, and floats must be finite. The cost follows the number of values.
    """
    cells = pa.concat_arrays([value_texts(values, _prefix(key)) for key, (_, values) in fields.items()])
    rows = np.concatenate([rows for rows, _ in fields.values()])
    order = rows.argsort(kind="stable")
    lists = pa.ListArray.from_arrays(rows[order].searchsorted(np.arange(len(points) + 1)), cells.take(order))
    keys, times = _keys(points, 0, len(points)), pa.array(points.time_ns).cast(_TEXT)
    return pc.binary_join_element_wise(keys, " ", pc.binary_join(lists, ","), " ", times, "\n", "")


def value_texts(values: Any, prefix: str = "") -> Any:
    """Format an Arrow array as field values, each after ``prefix``. NaN and infinity become null."""
    return pc.binary_join_element_wise(*_cells(prefix, Column.from_arrow(values)), "")


def joined(lines: Any) -> bytes:
    """Join all lines of an Arrow ``string`` array."""
    if len(lines) == 0:
        return b""
    _, offsets, data = lines.buffers()
    bounds = np.frombuffer(offsets, dtype=np.int32)
    return bytes(memoryview(data)[int(bounds[lines.offset]) : int(bounds[lines.offset + len(lines)])])


def escaped_field_key(name: str) -> str:
    """Escape a field key for line protocol. A backslash is not escaped, because servers would keep both."""
    return name.translate(_FIELD_KEY_ESCAPES)


def _keys(points: Points, start: int, stop: int) -> Any:
    """Return the series key of each row. Series keys are already escaped as line protocol."""
    places, rows = np.unique(points.series_index[start:stop], return_inverse=True)
    keys = pa.array([points.series[place] for place in places.tolist()], pa.binary())
    return keys.cast(_TEXT).take(pa.array(rows))


def _prefix(key: str) -> str:
    return escaped_field_key(field_of(key)) + "="


def _cells(prefix: str, column: Column) -> tuple[str, Any, str]:
    """Return a field's values as strings (null if missing), with the prefix and suffix that surround each value."""
    values = column.to_arrow()
    if column.type is FieldType.STRING:
        return f'{prefix}"', pc.replace_substring(pc.replace_substring(values, "\\", "\\\\"), '"', '\\"'), '"'
    if column.type is FieldType.INTEGER:
        return prefix, values.cast(_TEXT), "i"
    if column.type is FieldType.BOOLEAN:
        return prefix, pc.if_else(values, "true", "false"), ""
    is_finite = pc.is_finite(values)
    return prefix, (pc.if_else(is_finite, values, None) if is_finite.false_count else values).cast(_TEXT), ""
