"""Encoding of values of any type as 64-bit words, so that many fields can share one array.

A word holds the bit pattern of a float, an integer, 0 or 1 for a boolean, or the index of a string in a separate Arrow
``string`` array.
"""

from __future__ import annotations

from typing import Any

import numpy as np
import pyarrow as pa

from dsdbd.model.columns import Column, Int64s
from dsdbd.model.field_type import FieldType

NO_TEXTS = pa.array([], pa.string())


def words_of(column: Column) -> tuple[Int64s, Any]:
    """Encode a column that has no missing values as 64-bit words.

    Return the words and, for a string column, the distinct strings that the words index.
    """
    if column.type is FieldType.STRING:
        encoded = column.values.dictionary_encode()
        return encoded.indices.to_numpy().astype(np.int64), encoded.dictionary
    if column.type is FieldType.FLOAT:
        return column.values.view(np.int64), NO_TEXTS
    return column.values.astype(np.int64, copy=False), NO_TEXTS


def column_of(field_type: FieldType, words: Int64s, texts: Any) -> Column:
    """Decode 64-bit words into a column of the given type. For a string column, the words index ``texts``."""
    if field_type is FieldType.FLOAT:
        return Column(field_type, words.view(np.float64))
    if field_type is FieldType.BOOLEAN:
        return Column(field_type, words.astype(np.bool_))
    return Column(field_type, texts.take(pa.array(words)) if field_type is FieldType.STRING else words)
