"""Encodes Arrow columns in PostgreSQL's binary format. This module performs no I/O."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.pgsql.values.text import (
    INFINITY_DAYS,
    INFINITY_US,
    interval_parts,
    list_of,
    microseconds,
    to_text,
    valid,
    variable_lists,
)
from dsdbd.pgsql.values.types import is_list
from dsdbd.sql.catalog.types import postgres_type

if TYPE_CHECKING:
    from collections.abc import Sequence

POSTGRES_EPOCH_S = 946_684_800
"""The PostgreSQL epoch, 2000-01-01, in seconds since the Unix epoch."""
_EPOCH_US, _EPOCH_DAYS = POSTGRES_EPOCH_S * 10**6, POSTGRES_EPOCH_S // 86_400
_INTERVAL = np.dtype([("time", ">i8"), ("days", ">i4"), ("months", ">i4")])
_ARRAY_HEADER = np.dtype(
    [("dimensions", ">i4"), ("has_null", ">i4"), ("type", ">i4"), ("length", ">i4"), ("first", ">i4")]
)
_EMPTY_ARRAY_HEADER_BYTES = 12
_NUMERIC_HEADER = np.dtype([("digits", ">i2"), ("weight", ">i2"), ("sign", ">u2"), ("places", ">i2")])
_NEGATIVE = 0x4000
_DIGIT = 10_000
_LIMB_BITS = np.uint64(32)
_LIMB = np.uint64(0xFFFF_FFFF)


def to_binary(values: pa.Array) -> pa.Array:
    """Encode each value of a column in PostgreSQL's binary format."""
    kind = values.type
    if pa.types.is_dictionary(kind):
        return to_binary(values.dictionary_decode())
    if postgres_type(kind).name in ("json", "text"):
        return to_text(values, "")
    if is_list(kind):
        return _list(values)
    if isinstance(values, pa.ExtensionArray) and postgres_type(kind).name == "numeric":
        return pa.array([text and _numeric_of_text(text) for text in values.storage.to_pylist()], pa.binary())
    if isinstance(values, pa.ExtensionArray):
        return values.storage.cast(pa.binary())
    if pa.types.is_binary(kind):
        return values
    if kind == pa.uint64():
        return _numeric(values.cast(pa.decimal128(20)))
    if pa.types.is_decimal(kind):
        return _numeric(values)
    return with_nulls(fixed_size(_numbers(values)), values)


def fixed_size(values: Any) -> pa.Array:
    """Return a binary Arrow array with the raw bytes of each item of a NumPy array."""
    width = values.dtype.itemsize
    whole = pa.Array.from_buffers(pa.binary(width), len(values), [None, pa.py_buffer(np.ascontiguousarray(values))])
    return whole.cast(pa.binary())


def with_nulls(encoded: pa.Array, values: pa.Array) -> pa.Array:
    """Return ``encoded`` with a null in every position where ``values`` is null."""
    return pc.if_else(values.is_valid(), encoded, None) if values.null_count else encoded


def _numbers(values: pa.Array) -> Any:
    """Convert a column of a fixed-size type to a NumPy array in wire format."""
    kind = values.type
    if pa.types.is_boolean(kind):
        return values.cast(pa.uint8()).fill_null(0).to_numpy()
    if pa.types.is_timestamp(kind):
        times_us = microseconds(values)
        moved = np.where(times_us == INFINITY_US, times_us, times_us - _EPOCH_US)
        return np.where(times_us == -INFINITY_US, -INFINITY_US - 1, moved).astype(">i8")
    if pa.types.is_date(kind):
        days = values.cast(pa.int32()).fill_null(0).to_numpy()
        moved = np.where(days == INFINITY_DAYS, days, days - _EPOCH_DAYS)
        return np.where(days == -INFINITY_DAYS, -INFINITY_DAYS - 1, moved).astype(">i4")
    if pa.types.is_time(kind):
        return values.cast(pa.int64()).fill_null(0).to_numpy().astype(">i8")
    if kind == pa.month_day_nano_interval():
        months, days, times = interval_parts(values)
        parts = np.empty(len(values), _INTERVAL)
        parts["time"], parts["days"], parts["months"] = times, days, months
        return parts
    letter = "f" if pa.types.is_floating(kind) else "u" if kind == pa.uint32() else "i"
    return values.fill_null(0).to_numpy().astype(f">{letter}{postgres_type(kind).length}")


def _numeric(values: pa.Array) -> pa.Array:
    """Encode decimals as ``numeric``: a header, then base-10,000 digits without leading or trailing zeros."""
    scale = values.type.scale
    is_negative, limbs = _limbs(values, 10 ** (-scale % 4))
    groups: list[Any] = []
    while any(limb.any() for limb in limbs):
        rest = np.zeros(len(values), np.uint64)
        for place in reversed(range(len(limbs))):
            limbs[place], rest = np.divmod(rest << _LIMB_BITS | limbs[place], np.uint64(_DIGIT))
        groups.append(rest)
    digits = np.array(groups[::-1], ">i2").reshape(len(groups), len(values)).T
    used = digits != 0
    # Keep the digits from the first to the last nonzero digit.
    used = np.logical_or.accumulate(used, axis=1) & np.logical_or.accumulate(used[:, ::-1], axis=1)[:, ::-1]
    heads = np.empty(len(values), _NUMERIC_HEADER)
    heads["digits"] = used.sum(axis=1)
    heads["weight"] = np.where(used.any(axis=1), len(groups) - 1 - used.argmax(axis=1) if groups else 0, 0)
    heads["weight"] -= np.where(used.any(axis=1), -(-scale // 4), 0).astype(np.int16)
    heads["sign"] = np.where(is_negative, _NEGATIVE, 0)
    heads["places"] = scale
    places = np.concatenate([[0], np.cumsum(heads["digits"], dtype=np.int32) * 2]).astype(np.int32)
    data = np.ascontiguousarray(digits[used])
    body = pa.Array.from_buffers(pa.binary(), len(values), [None, pa.py_buffer(places), pa.py_buffer(data)])
    return with_nulls(pc.binary_join_element_wise(fixed_size(heads), body, b""), values)


def _numeric_of_text(text: str) -> bytes:
    """Return the binary form of one decimal string."""
    whole, _, fraction = text.lstrip("-").partition(".")
    padded = "0" * (-len(whole) % 4) + whole + fraction + "0" * (-len(fraction) % 4)
    groups = np.array([int(padded[start : start + 4]) for start in range(0, len(padded), 4)], ">i2")
    digits = np.trim_zeros(groups)
    weight = (len(whole) - 1) // 4 - int(groups.astype(bool).argmax()) if len(digits) else 0
    head = np.array((len(digits), weight, _NEGATIVE * text.startswith("-"), len(fraction)), _NUMERIC_HEADER)
    return bytes(head.tobytes() + digits.tobytes())


def _limbs(values: pa.Array, factor: int) -> tuple[Any, list[Any]]:
    """Split 128-bit decimals into signs and 32-bit words, for multi-precision arithmetic in NumPy.

    Return a mask of the negative values, and the words of the absolute values multiplied by ``factor``, least
    significant word first.
    """
    halves = np.frombuffer(values.buffers()[1], "<u8", 2 * len(values), values.offset * 16).reshape(-1, 2)
    halves = np.where(valid(values)[:, None], halves, 0)
    is_negative = halves[:, 1] >> np.uint64(63) == 1
    low = np.where(is_negative, ~halves[:, 0] + np.uint64(1), halves[:, 0])
    high = np.where(is_negative, ~halves[:, 1] + (low == 0), halves[:, 1])
    limbs: list[Any] = []
    carry = np.zeros(len(values), np.uint64)
    for part in (low & _LIMB, low >> _LIMB_BITS, high & _LIMB, high >> _LIMB_BITS):
        product = part * np.uint64(factor) + carry
        limbs.append(product & _LIMB)
        carry = product >> _LIMB_BITS
    return is_negative, [*limbs, carry]


def _list(values: pa.Array) -> pa.Array:
    lists = variable_lists(values)
    elements = sized(to_binary(lists.values))
    joined = pc.binary_join(list_of(lists, elements), b"")
    lengths = lists.value_lengths().fill_null(0).to_numpy()
    heads = np.empty(len(lists), _ARRAY_HEADER)
    heads["dimensions"], heads["first"], heads["length"] = lengths > 0, 1, lengths
    nulls = np.concatenate([[0], np.cumsum(~valid(lists.values))])[lists.offsets.to_numpy()]
    heads["has_null"] = nulls[1:] > nulls[:-1]
    heads["type"] = postgres_type(lists.type.value_type).oid
    whole = fixed_size(heads)
    if not lengths.all():
        whole = pc.if_else(pa.array(lengths > 0), whole, pc.binary_slice(whole, 0, _EMPTY_ARRAY_HEADER_BYTES))
    return pc.binary_join_element_wise(whole, joined, b"")


def sized(values: pa.Array) -> pa.Array:
    """Prefix each encoded value with its length, as PostgreSQL's wire format requires. A null has the length -1."""
    return pc.binary_join_element_wise(*with_lengths([values]), b"", null_handling="replace", null_replacement=b"")


def with_lengths(columns: Sequence[pa.Array]) -> list[pa.Array]:
    """Return two arrays per column: the encoded lengths and the values. Nulls have a length of -1."""
    parts: list[pa.Array] = []
    for column in columns:
        lengths = pc.binary_length(column).fill_null(-1).to_numpy()
        parts += (fixed_size(lengths.astype(">i4")), column)
    return parts
