"""Operations on single columns: casts, dictionary-encoded strings, missing values."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.model.columns import Bools, Column, Int32s, Int64s, concat_columns
from dsdbd.model.field_type import FieldType
from dsdbd.query.tables.long_strings import encode_dictionary, exceeds_string_array

_NUMBERS = frozenset({FieldType.FLOAT, FieldType.INTEGER})
_DTYPES: dict[FieldType, Any] = {FieldType.FLOAT: np.float64, FieldType.INTEGER: np.int64}


def cast_column(column: Column, field_type: FieldType) -> Column:
    """Cast a column to another type. Integers and floats are converted; all other values become missing."""
    if column.type is field_type:
        return column
    if can_cast(column.type, field_type):
        with np.errstate(invalid="ignore"):  # as in InfluxDB, a float outside the integer range is not an error
            return Column(field_type, column.values.astype(_DTYPES[field_type]), column.valid)
    return Column.missing(field_type, len(column))


def can_cast(stored: FieldType, field_type: FieldType) -> bool:
    """Return True if values of type ``stored`` can be converted to ``field_type``."""
    return stored is field_type or (stored in _NUMBERS and field_type in _NUMBERS)


def dictionary_column(texts: Any, codes: Int32s) -> Column:
    """Build a dictionary-encoded string column in which row i is ``texts[codes[i]]``, or missing for code -1.

    ``texts`` is an Arrow string array and ``codes`` is an int32 array.
    """
    present = codes >= 0
    if bool(present.all()):
        return Column(FieldType.STRING, pa.DictionaryArray.from_arrays(pa.array(codes), texts))
    indices = pa.array(codes, pa.int32(), mask=~present)
    return Column(FieldType.STRING, pa.DictionaryArray.from_arrays(indices, texts), present)


def is_dictionary(column: Column) -> bool:
    """Return True if the column holds dictionary-encoded strings."""
    return column.type is FieldType.STRING and pa.types.is_dictionary(column.values.type)


def is_string_list(column: Column) -> bool:
    """Return True if the column holds lists of strings, as the results of some SHOW statements do."""
    return column.type is FieldType.STRING and pa.types.is_list(column.values.type)


def decode_dictionary(column: Column) -> Column:
    """Decode a dictionary-encoded string column. Any other column is returned unchanged."""
    return Column(column.type, column.values.cast(pa.string()), column.valid) if is_dictionary(column) else column


def concat(parts: Sequence[Column]) -> Column:
    """Concatenate one or more columns of the same type, which may differ in their string encoding."""
    if parts[0].type is not FieldType.STRING:
        return concat_columns(list(parts))
    if exceeds_string_array(parts):
        parts = [encode_dictionary(part) for part in parts]
    elif len(parts) > 1 and len({is_dictionary(part) for part in parts}) > 1:
        parts = [decode_dictionary(part) for part in parts]
    return concat_columns(list(parts))


def take_or_missing(column: Column, rows: Int64s) -> Column:
    """Return the rows at the given indices, with a missing value for each index of -1."""
    absent = rows < 0
    if not bool(absent.any()):
        return column.take(rows)
    if len(column) == 0:
        return Column.missing(column.type, len(rows))
    taken = column.take(np.where(absent, 0, rows))
    valid = ~absent if taken.valid is None else taken.valid & ~absent
    return Column(taken.type, taken.values, valid)


def fill_missing(column: Column, value: int | float) -> Column:
    """Replace missing values with a number, or with "" for strings and false for booleans, as in InfluxDB 1.x."""
    if column.valid is None:
        return column
    valid: Bools = column.valid
    if column.type is FieldType.STRING:
        return Column(column.type, pc.if_else(pa.array(valid), decode_dictionary(column).values, ""))
    constant: Any = False
    if column.type is not FieldType.BOOLEAN:
        constant = float(value) if column.type is FieldType.FLOAT else int(value)
    return Column(column.type, np.where(valid, column.values, constant))
