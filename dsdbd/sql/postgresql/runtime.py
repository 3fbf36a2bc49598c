"""The DuckDB settings and functions that translated statements need.

The functions run row by row, and implement operations for which DuckDB's result differs from PostgreSQL's or is
unavailable.
"""

from __future__ import annotations

import math
import re
from collections.abc import Callable
from typing import Any

import msgspec
import pyarrow as pa

from dsdbd.sql.interface import SqlError
from dsdbd.sql.literals.intervals import DAY_US, SECOND_US, Interval
from dsdbd.sql.literals.output import float_text, interval_text
from dsdbd.sql.literals.timestamps import Context
from dsdbd.sql.postgresql import numeric, values
from dsdbd.sql.postgresql.datetimes import field_name, truncation_unit, zone_name
from dsdbd.sql.postgresql.errors import division_by_zero, marked, out_of_range
from dsdbd.sql.postgresql.patterns import extracting_regex, translate_regex, translate_replacement

SETTINGS = {
    "default_null_order": "postgres",
    "integer_division": "true",
    # Clients rely on the order of a subquery, as in SELECT * FROM (… ORDER BY …) t LIMIT 10.
    "preserve_insertion_order": "true",
    "ieee_floating_point_ops": "false",
    # These optimizers merge time + '1 month' with time + '30 days', because the two intervals compare as equal.
    "disabled_optimizers": "common_subexpressions,common_aggregate,common_subplan",
}
"""The DuckDB settings for sessions that use the ``postgresql`` dialect.

They also apply to queries on PostgreSQL's catalogs, which the dialect does not translate.
"""
_MONTH_DAYS, _DAY_S = 30, 86_400
_WORD = re.compile(r"[^\W_]++")
_ARROW_TYPES = {"VARCHAR": pa.string(), "VARCHAR[]": pa.list_(pa.string()), "INTERVAL": pa.month_day_nano_interval()}


class Function(msgspec.Struct, frozen=True):
    """A scalar function that is applied to Arrow arrays row by row. It returns NULL if any argument is NULL."""

    name: str
    parameters: tuple[str, ...]
    result: str
    scalar: Callable[..., Any]

    def apply(self, *columns: Any) -> Any:
        """Apply the function to each row."""
        rows = zip(*(column.to_pylist() for column in columns), strict=True)
        try:
            return pa.array([None if None in row else self.scalar(*row) for row in rows], _ARROW_TYPES[self.result])
        except SqlError as error:
            raise ValueError(marked(error)) from None
        except ArithmeticError:
            raise ValueError(marked(out_of_range("value out of range"))) from None


def _truncated(dividend: int, divisor: int) -> tuple[int, int]:
    """Return the quotient and remainder, truncating toward zero as C does."""
    quotient = abs(dividend) // divisor * (1 if dividend > 0 else -1)
    return quotient, dividend - quotient * divisor


def _scaled(interval: Interval, scale: Callable[[float], float]) -> Interval:
    """Multiply or divide an interval. Fractions of months carry over to days, and fractions of days to seconds."""
    months, days = int(scale(interval.months)), int(scale(interval.days))
    extra_days = round((scale(interval.months) - months) * _MONTH_DAYS * SECOND_US) / SECOND_US
    seconds = round((scale(interval.days) - days + extra_days - int(extra_days)) * _DAY_S * SECOND_US) / SECOND_US
    whole_days = int(seconds / _DAY_S)
    time_us = round(scale(interval.microseconds) + (seconds - whole_days * _DAY_S) * SECOND_US)
    return Interval(months, days + whole_days + int(extra_days), time_us)


def _justified(function: str, interval: Interval) -> Interval:
    months, days, time_us = interval
    if function == "justify_hours":
        return Interval(months, *_truncated(days * DAY_US + time_us, DAY_US))
    if function == "justify_days":
        return Interval(*_truncated(months * _MONTH_DAYS + days, _MONTH_DAYS), time_us)
    days, time_us = _truncated((months * _MONTH_DAYS + days) * DAY_US + time_us, DAY_US)
    return Interval(*_truncated(days, _MONTH_DAYS), time_us)


def _interval(operation: str, value: Any, factor: float) -> tuple[int, int, int]:
    interval = Interval(value.months, value.days, value.nanoseconds // 1000)
    if not math.isfinite(factor):
        raise out_of_range("interval out of range")
    if operation == "/" and not factor:
        raise division_by_zero()
    if operation in "*/":
        result = _scaled(interval, lambda part: part * factor if operation == "*" else part / factor)
    else:
        result = values.stride(interval) if operation == "stride" else _justified(operation, interval)
    return result.months, result.days, result.microseconds * 1000


def _initcap(text: str) -> str:
    def same_length(character: str, converted: str) -> str:
        return converted if len(converted) == 1 else character

    def word(match: re.Match[str]) -> str:
        first, rest = match[0][0], match[0][1:]
        return same_length(first, first.upper()) + "".join(same_length(one, one.lower()) for one in rest)

    return _WORD.sub(word, text)


def _function(name: str, signature: str, scalar: Callable[..., Any]) -> Function:
    *parameters, result = signature.split()
    return Function(f"postgres_{name}", tuple(parameters), result, scalar)


FUNCTIONS = (
    _function("numeric", "VARCHAR VARCHAR VARCHAR VARCHAR", numeric.compute),
    _function("numeric_series", "VARCHAR VARCHAR VARCHAR VARCHAR[]", numeric.series),
    _function("numeric_key", "VARCHAR VARCHAR", numeric.sort_key),
    _function("numeric_aggregate", "VARCHAR VARCHAR[] VARCHAR", numeric.aggregate),
    _function("interval", "VARCHAR INTERVAL DOUBLE INTERVAL", _interval),
    _function("interval_text", "INTERVAL VARCHAR", lambda one: interval_text(one[0], one[1], one[2] // 1000)),
    _function("float8_text", "DOUBLE VARCHAR", float_text),
    _function(
        "input",
        "VARCHAR VARCHAR VARCHAR VARCHAR VARCHAR",
        lambda kind, text, zone, style: values.canonical(kind, text, Context(zone, style)),
    ),
    _function("initcap", "VARCHAR VARCHAR", _initcap),
    _function("regex", "VARCHAR BOOLEAN VARCHAR", lambda text, case: translate_regex(text, ignore_case=case).text),
    _function("extracting_regex", "VARCHAR VARCHAR VARCHAR", lambda text, flags: extracting_regex(text, flags).text),
    _function(
        "replacement",
        "VARCHAR VARCHAR VARCHAR",
        lambda text, pattern: translate_replacement(text, translate_regex(pattern).groups),
    ),
    _function("field", "VARCHAR VARCHAR", field_name),
    _function("size_text", "VARCHAR VARCHAR", numeric.size_text),
    _function("truncation_unit", "VARCHAR VARCHAR", truncation_unit),
    _function("zone", "VARCHAR VARCHAR", zone_name),
)
