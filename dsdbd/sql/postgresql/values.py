"""Parses literals as PostgreSQL does, and converts them to a form that DuckDB parses without loss."""

from __future__ import annotations

import contextvars
import math
import re
import struct

from dsdbd.sql.interface import SqlError
from dsdbd.sql.literals.intervals import DAY_US, SECOND_US, Interval, parse_interval
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.literals.values import MAX_LITERAL_CHARS, TypedText, duckdb_text, parse_temporal
from dsdbd.sql.postgresql import numeric
from dsdbd.sql.postgresql.errors import bad_argument, out_of_range, unsupported
from dsdbd.sql.postgresql.types import FLOATS, INTEGERS

CONTEXT: contextvars.ContextVar[Context] = contextvars.ContextVar("literal context")
"""The time zone and date style of the session whose statement is being translated."""
INTERVALS: contextvars.ContextVar[dict[int, dict[str, int]]] = contextvars.ContextVar("interval constants")
"""The interval literals of the statement, grouped by total length in microseconds.

Each literal has a variant number that distinguishes it from equally long ones, such as '1 month' and '30 days'.
"""
_SPACE = " \t\n\r\f\v"
_INTEGER = re.compile(r"[+-]?[0-9]++")
_NUMBER = re.compile(r"(?i)[+-]?(?:(?:[0-9]++\.?[0-9]*+|\.[0-9]++)(?:e[+-]?[0-9]{1,9})?|inf|infinity|nan)")
_BOOLEANS = {"true": "true", "yes": "true", "on": "true", "1": "true"} | dict.fromkeys(
    ("false", "no", "off", "0"), "false"
)


def canonical(type_name: str, text: str, context: Context | None = None) -> str:
    """Return the DuckDB literal, without quotes, for a PostgreSQL literal. Raises SqlError."""
    stripped = text.strip(_SPACE)
    try:
        if type_name in (*INTEGERS, *FLOATS, "numeric"):
            return _number(type_name, stripped)
        if type_name == "bool":
            (meaning,) = {value for word, value in _BOOLEANS.items() if word.startswith(stripped.lower())}
            return meaning
        if type_name == "interval" and len(text) <= MAX_LITERAL_CHARS:
            return interval_literal(parse_interval(text))
        value = parse_temporal(text, type_name, context or CONTEXT.get())
    except OverflowError:
        raise out_of_range(f'value "{text[:100]}" is out of range for type {type_name}') from None
    except ValueError:
        raise SqlError(f'invalid input syntax for type {type_name}: "{text[:100]}"', "Conversion") from None
    if isinstance(value, TypedText) and type_name != "time":
        raise unsupported("infinite dates and years outside 1 to 9999")
    return duckdb_text(value).replace("+00:00", "+00")


def _number(type_name: str, text: str) -> str:
    if not (_INTEGER if type_name in INTEGERS else _NUMBER).fullmatch(text):
        raise ValueError(text)
    if type_name == "numeric":
        return numeric.write(numeric.read(text))
    if type_name in INTEGERS:
        limit = 1 << (8 * int(type_name[-1]) - 1)
        if not -limit <= int(text) < limit:
            raise OverflowError(text)
        return str(int(text))
    value = float(text)
    narrowed = struct.unpack(">f", struct.pack(">f", value))[0] if type_name == "float4" else value
    if (narrowed == 0 or math.isinf(narrowed)) and text.lower().partition("e")[0].strip("+-.0infty"):
        raise OverflowError(text)
    return repr(value)


def interval_literal(interval: Interval) -> str:
    """Return an interval with as few units as possible, which is the form that aggregate pushdown recognizes."""
    months, days, time_us = interval
    clock = (time_us, "microseconds") if time_us % SECOND_US else (time_us // SECOND_US, "seconds")
    return (
        " ".join(f"{count} {unit}" for count, unit in ((months, "months"), (days, "days"), clock) if count) or "0 days"
    )


def stride(interval: Interval) -> Interval:
    """Return the bucket width (stride) for ``date_bin``, in which a day is always 24 hours."""
    time_us = interval.days * DAY_US + interval.microseconds
    if interval.months or time_us <= 0:
        raise bad_argument("the stride of date_bin() must be greater than zero and cannot contain months or years")
    return Interval(microseconds=time_us)
