"""Predicates that classify Arrow types as strings, numbers or timestamps."""

from __future__ import annotations

from typing import Any

import pyarrow as pa


def is_text(kind: Any) -> bool:
    """Return True for string types, including dictionary-encoded (categorical) strings."""
    kind = kind.value_type if pa.types.is_dictionary(kind) else kind
    return pa.types.is_string(kind) or pa.types.is_large_string(kind) or pa.types.is_string_view(kind) is True


def is_number(kind: Any) -> bool:
    """Return True for integer, floating-point and decimal types."""
    return pa.types.is_integer(kind) or pa.types.is_floating(kind) or pa.types.is_decimal(kind) is True


def is_time(kind: Any) -> bool:
    """Return True if a column of this type can provide the timestamps of rows."""
    return pa.types.is_timestamp(kind) or pa.types.is_date(kind) or pa.types.is_integer(kind) is True
