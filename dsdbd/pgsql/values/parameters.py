"""Decodes the text and binary parameters of PostgreSQL clients into values for DuckDB. This module performs no I/O."""

from __future__ import annotations

import decimal
import functools
import math
import re
import struct
import uuid
from decimal import Decimal
from typing import TYPE_CHECKING, Any

from dsdbd.pgsql.sqlstate import PgsqlError, SqlState
from dsdbd.pgsql.values.binary import POSTGRES_EPOCH_S
from dsdbd.pgsql.values.types import type_of_oid
from dsdbd.sql.literals.arrays import array_items
from dsdbd.sql.literals.intervals import SECOND_US, Interval
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.literals.values import (
    TEMPORAL_TYPES,
    TypedText,
    date_value,
    interval_value,
    parse_temporal,
    time_value,
    timestamp_value,
)

if TYPE_CHECKING:
    from collections.abc import Callable

    from dsdbd.sql.catalog.types import PostgresType

_TRUE, _FALSE = ("true", "yes", "on", "1"), ("false", "no", "off", "0")
_STRING_TYPES = frozenset(("bpchar", "char", "cstring", "json", "name", "text", "unknown", "varchar", "xml"))
"""The PostgreSQL types whose binary wire format is identical to their text format."""
_MAX_NUMERIC_DIGITS = 2_000
"""The maximum number of digits on each side of the decimal point in a numeric parameter.

The exact value of any double fits within this limit.
"""
_MAX_PADDING_DIGITS = 40
_ESCAPED_BYTES = re.compile(rb"(?>[^\\]++|\\\\|\\[0-3][0-7]{2})*+")


def decode(data: bytes | None, kind: PostgresType, *, is_binary: bool, context: Context) -> Any:
    """Return the value of a parameter. Raises PgsqlError."""
    if data is None:
        return None
    is_temporal = kind.name.lstrip("_") in TEMPORAL_TYPES
    try:
        return _from_binary(data, kind) if is_binary else _from_text(data.decode(), kind, context)
    except (ValueError, ArithmeticError, struct.error) as error:
        shown = "" if is_binary else f': "{data[:100].decode(errors="replace")}"'
        if isinstance(error, OverflowError):
            state = SqlState.DATETIME_OVERFLOW if is_temporal else SqlState.OUT_OF_RANGE
            raise PgsqlError(state, f"value out of range for type {kind.title}{shown}") from error
        if is_binary:
            raise PgsqlError(SqlState.BAD_BINARY, f"incorrect binary data format for type {kind.title}") from error
        state = SqlState.BAD_DATETIME if is_temporal else SqlState.BAD_TEXT
        raise PgsqlError(state, f"invalid input syntax for type {kind.title}{shown}") from error


def _from_text(text: str, kind: PostgresType, context: Context) -> Any:
    if kind.element:
        element = type_of_oid(kind.element)
        return [None if item is None else _from_text(item, element, context) for item in array_items(text.strip())]
    if kind.name in TEMPORAL_TYPES:
        return parse_temporal(text, kind.name, context)
    return _TEXT_READERS.get(kind.name, str)(text)


def _bool(text: str) -> bool:
    word = text.strip().lower()
    meanings = {one in _TRUE for one in (*_TRUE, *_FALSE) if one.startswith(word)}
    if len(meanings) != 1:
        raise ValueError(text)
    return meanings.pop()


def _bytes(text: str) -> bytes:
    if text.startswith("\\x"):
        return bytes.fromhex(text[2:])
    if not _ESCAPED_BYTES.fullmatch(text.encode()):
        raise ValueError(text)
    # The remaining escapes, for a backslash and for octal numbers, are the same as in Python.
    return text.encode().decode("unicode_escape").encode("latin-1")


def _float8(text: str) -> float:
    return _in_range(float(text), text)


def _float4(text: str) -> float:
    return _in_range(struct.unpack(">f", struct.pack(">f", float(text)))[0], text)


def _in_range(value: float, text: str) -> float:
    """Return the float parsed from ``text``.

    Raise OverflowError if it underflowed to zero or overflowed to infinity.
    """
    if (value == 0 or math.isinf(value)) and any(digit in text.lower().partition("e")[0] for digit in "123456789"):
        raise OverflowError(text)
    return value


def _numeric(text: str) -> Decimal:
    value = Decimal(text)
    if value.is_snan():
        raise ValueError(text)
    if value.is_finite() and max(value.adjusted(), -int(value.as_tuple().exponent)) > _MAX_NUMERIC_DIGITS:
        raise OverflowError(text)
    return value


_TEXT_READERS: dict[str, Callable[[str], Any]] = {
    "bool": _bool,
    "bytea": _bytes,
    "int2": int,
    "int4": int,
    "int8": int,
    "oid": int,
    "float4": _float4,
    "float8": _float8,
    "numeric": _numeric,
    "uuid": lambda text: uuid.UUID(text.strip()),
}


def _from_binary(data: bytes, kind: PostgresType) -> Any:
    if kind.element:
        return _array_from_binary(data, type_of_oid(kind.element))
    if kind.name in _FIXED_SIZE_READERS:
        layout, convert = _FIXED_SIZE_READERS[kind.name]
        return convert(*struct.unpack(layout, data))
    if kind.name in _STRING_TYPES:
        return data.decode()
    if kind.name == "jsonb":
        return data.removeprefix(b"\1").decode()
    if kind.name == "numeric":
        return _numeric_from_binary(data)
    if kind.name == "bytea":
        return data
    message = f"binary parameters of type {kind.title} are not supported"
    raise PgsqlError(SqlState.NOT_SUPPORTED, message, "Send the value as text.")


def _numeric_from_binary(data: bytes) -> Decimal:
    count, weight, sign, places = struct.unpack_from(">HhHH", data)
    if sign & 0xC000 == 0xC000:
        return Decimal({0xD000: "Infinity", 0xF000: "-Infinity"}.get(sign, "NaN"))
    groups = struct.unpack(f">{count}H", data[8:])
    if max(groups, default=0) > 9999:
        raise ValueError("invalid base-10000 digit")
    digits = "".join(f"{group:04}" for group in groups)
    value = Decimal(f"{'-' if sign else ''}{digits or '0'}E{(weight + 1 - count) * 4}")
    if (weight + 1) * 4 + places > len(digits) + _MAX_PADDING_DIGITS:
        return _numeric(str(value))  # padding with zeros would expand a few input bytes to kilobytes
    exact = decimal.Context(prec=decimal.MAX_PREC, rounding=decimal.ROUND_DOWN)
    return _numeric(str(value.quantize(Decimal(f"1E-{places}"), context=exact)))


def _array_from_binary(data: bytes, element: PostgresType) -> list[Any]:
    dimensions, _, element_oid = struct.unpack_from(">iiI", data)
    if not dimensions:
        return []
    if dimensions != 1:
        raise PgsqlError(SqlState.NOT_SUPPORTED, "array parameters with more than one dimension are not supported")
    if element_oid != element.oid and not {element.name, type_of_oid(element_oid).name} <= _STRING_TYPES:
        raise ValueError("wrong element type")
    count, _ = struct.unpack_from(">ii", data, 12)
    values: list[Any] = []
    start = 20
    for _ in range(count):
        (length,) = struct.unpack_from(">i", data, start)
        start += 4
        values.append(None if length < 0 else _from_binary(data[start : start + length], element))
        start += max(length, 0)
    if start != len(data):
        raise ValueError("wrong length")
    return values


def _date(days: int) -> Any:
    return _infinity(days, 31, "date") or date_value(days + POSTGRES_EPOCH_S // 86_400)


def _timestamp(type_name: str, time_us: int) -> Any:
    epoch_us = time_us + POSTGRES_EPOCH_S * SECOND_US
    return _infinity(time_us, 63, type_name) or timestamp_value(epoch_us, with_zone=type_name == "timestamptz")


def _infinity(number: int, bits: int, type_name: str) -> TypedText | None:
    """Return ``infinity`` or ``-infinity`` if a binary date or timestamp parameter encodes it, otherwise None.

    PostgreSQL encodes these values as the maximum and the minimum integer.
    """
    text = {2**bits - 1: "infinity", -(2**bits): "-infinity"}.get(number)
    return None if text is None else TypedText(type_name, text)


def _time_with_zone(time_us: int, west_s: int) -> TypedText:
    minutes, seconds = divmod(abs(west_s), 60)
    offset = f"{'-' if west_s > 0 else '+'}{minutes // 60:02}:{minutes % 60:02}:{seconds:02}"
    return TypedText("timetz", f"{time_value(time_us)}{offset}")


_FIXED_SIZE_READERS: dict[str, tuple[str, Callable[..., Any]]] = {
    "bool": (">?", bool),
    "int2": (">h", int),
    "int4": (">i", int),
    "int8": (">q", int),
    "oid": (">I", int),
    "float4": (">f", float),
    "float8": (">d", float),
    "date": (">i", _date),
    "time": (">q", time_value),
    "timetz": (">qi", _time_with_zone),
    "timestamp": (">q", functools.partial(_timestamp, "timestamp")),
    "timestamptz": (">q", functools.partial(_timestamp, "timestamptz")),
    "interval": (">qii", lambda time_us, days, months: interval_value(Interval(months, days, time_us))),
    "uuid": ("16s", lambda data: uuid.UUID(bytes=data)),
}
