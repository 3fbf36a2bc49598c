"""Conversion of result columns to the buffers that the compiled row writer reads."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType
from dsdbd.query.tables.column_ops import is_dictionary

Buffers = tuple[str, Any, Any, Any, Any, int, int]
"""The memory buffers of one result column, in the format that the C++ JSON writer reads.

``compiled_rows.RowWriter`` documents the format.
"""
_STRING = pa.string()
_NO_TEXT = np.zeros(1, dtype=np.int32)


def buffers_of(data: Sequence[Column], time_column: int | None, unit_ns: int | None) -> list[Buffers] | None:
    """Return the memory buffers of all result columns for the C++ JSON writer.

    Returns None if a column is unsupported, such as a list column from SHOW. ``unit_ns`` is the unit of integer
    timestamps, or None for RFC 3339.
    """
    found: list[Buffers] = []
    for position, column in enumerate(data):
        if position == time_column:
            found.append(("time", np.ascontiguousarray(column.values), None, None, None, 0, unit_ns or 0))
            continue
        valid = None if column.valid is None else np.ascontiguousarray(column.valid)
        if column.type is not FieldType.STRING:
            found.append((column.type._value_, np.ascontiguousarray(column.values), valid, None, None, 0, 0))
        else:
            texts = _text_buffers(column, valid)
            if texts is None:
                return None
            found.append(texts)
    return found


def _text_buffers(column: Column, valid: Any) -> Buffers | None:
    values = column.values
    if valid is None and values.null_count:
        valid = np.asarray(values.is_valid())
    codes, texts = None, values
    if is_dictionary(column):
        texts = values.dictionary
        if values.indices.type != pa.int32():
            return None
        codes = _part(values.indices)
    if texts.type != _STRING:
        return None
    _, offsets, letters = texts.buffers()
    places = _NO_TEXT if offsets is None else np.frombuffer(offsets, np.int32)[texts.offset :]
    return "string", codes, valid, places, b"" if letters is None else letters, len(texts), 0


def _part(indices: Any) -> Any:
    return np.frombuffer(indices.buffers()[1], np.int32)[indices.offset : indices.offset + len(indices)]
