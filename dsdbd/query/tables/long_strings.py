"""Handling of string columns larger than 2 GiB, which Arrow's 32-bit offsets cannot address.

Columns are dictionary-encoded before their concatenation reaches that size. If the distinct strings alone are too
large, the query fails with an error that states the limit.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import ParamSpec, TypeVar

import pyarrow as pa

from dsdbd.errors import RequestError
from dsdbd.limits import MAX_COLUMN_TEXT_BYTES
from dsdbd.model.columns import Column
from dsdbd.model.field_type import FieldType

_Args = ParamSpec("_Args")
_Result = TypeVar("_Result")


def exceeds_string_array(parts: Sequence[Column]) -> bool:
    """Return True if concatenating the columns could exceed the size limit of an Arrow string array."""
    return (
        len(parts) > 1
        and parts[0].type is FieldType.STRING
        and sum(part.values.nbytes for part in parts) > MAX_COLUMN_TEXT_BYTES // 2
    )


def encode_dictionary(column: Column) -> Column:
    """Dictionary-encode strings."""
    if pa.types.is_dictionary(column.values.type):
        return column
    return Column(column.type, column.to_arrow().dictionary_encode(), column.valid)


def within_text_limit(function: Callable[_Args, _Result], *args: _Args.args, **kwargs: _Args.kwargs) -> _Result:
    """Call ``function``, converting an Arrow string array overflow into a RequestError."""
    try:
        return function(*args, **kwargs)
    except (pa.ArrowInvalid, pa.ArrowCapacityError) as error:
        if not isinstance(error, pa.ArrowCapacityError) and "overflow" not in str(error):
            raise
        raise RequestError(
            f"the query exceeds the memory limit of {MAX_COLUMN_TEXT_BYTES >> 30} GiB of distinct strings in one "
            "column; use a shorter time range or fewer series"
        ) from error
