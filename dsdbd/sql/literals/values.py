"""Dates, times and intervals as parameter values for DuckDB."""

from __future__ import annotations

from datetime import UTC, date, datetime, time, timedelta
from typing import TypeAlias

import msgspec

from dsdbd.sql.literals.intervals import DAY_US, SECOND_US, Interval, parse_interval
from dsdbd.sql.literals.timestamps import Context, date_text, parse_date, parse_time, parse_timestamp

TEMPORAL_TYPES = frozenset(("date", "interval", "time", "timestamp", "timestamptz"))
"""The types that ``parse_temporal`` can parse. These names are valid in both PostgreSQL and DuckDB."""
MAX_LITERAL_CHARS = 256
"""The maximum length of a date, time or interval literal. PostgreSQL also rejects longer literals."""
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_PYTHON_DAYS = range(-719_162, 2_932_897)
"""The years 1 to 9999, in days since 1970: the range of Python's dates."""
_MIN_DAYS = -2_440_588
"""The earliest date that PostgreSQL supports (4714-11-24 BC), in days since 1970."""
_MAX_DATE_DAYS, _MAX_TIMESTAMP_DAYS = 2_145_042_905, 106_751_990


class TypedText(msgspec.Struct, frozen=True):
    """A value that Python's types cannot represent, as a type name and a DuckDB literal."""

    type: str
    text: str

    def __str__(self) -> str:
        return self.text


Temporal: TypeAlias = TypedText | date | time | timedelta


def parse_temporal(text: str, type_name: str, context: Context) -> Temporal:
    """Parse a literal of one of the ``TEMPORAL_TYPES`` as PostgreSQL does.

    Raises ValueError for invalid syntax and OverflowError for a value that is out of range.
    """
    if len(text) > MAX_LITERAL_CHARS:
        raise ValueError("too long")
    if type_name == "interval":
        return interval_value(parse_interval(text))
    if type_name == "time":
        return time_value(parse_time(text, context))
    if (word := text.strip().lower().removeprefix("+")) in ("infinity", "-infinity"):
        return TypedText(type_name, word)
    if type_name == "date":
        return date_value(parse_date(text, context))
    with_zone = type_name == "timestamptz"
    return timestamp_value(parse_timestamp(text, context, with_zone=with_zone), with_zone=with_zone)


def duckdb_text(value: Temporal) -> str:
    """Return an unquoted literal that DuckDB parses as exactly the given value."""
    if isinstance(value, timedelta):
        return f"{value.days} days {value.seconds * SECOND_US + value.microseconds} microseconds"
    return str(value)


def interval_value(interval: Interval) -> timedelta | TypedText:
    """Convert an interval to a timedelta if that is lossless, and otherwise to a TypedText.

    A timedelta has no months, and would turn 24 hours into a day, which can last 23 or 25 hours.
    """
    months, days, time_us = interval
    if not months and 0 <= time_us < DAY_US and abs(days) <= timedelta.max.days:
        return timedelta(days=days, microseconds=time_us)
    return TypedText("interval", f"{months} months {days} days {time_us} microseconds")


def time_value(time_us: int) -> time | TypedText:
    """Convert microseconds since midnight to a time of day. Raises OverflowError."""
    if not 0 <= time_us <= DAY_US:
        raise OverflowError("time out of range")
    return TypedText("time", "24:00:00") if time_us == DAY_US else (_EPOCH + timedelta(microseconds=time_us)).time()


def date_value(days: int) -> date | TypedText:
    """Convert days since 1970 to a date. Raises OverflowError."""
    if not _MIN_DAYS <= days <= _MAX_DATE_DAYS:
        raise OverflowError("date out of range")
    return _EPOCH.date() + timedelta(days=days) if days in _PYTHON_DAYS else TypedText("date", date_text(days))


def timestamp_value(epoch_us: int, *, with_zone: bool) -> datetime | TypedText:
    """Convert microseconds since 1970 to a timestamp. Raises OverflowError."""
    days, time_us = divmod(epoch_us, DAY_US)
    if days in _PYTHON_DAYS:
        return (_EPOCH + timedelta(microseconds=epoch_us)).replace(tzinfo=UTC if with_zone else None)
    if not _MIN_DAYS <= days <= _MAX_TIMESTAMP_DAYS:
        raise OverflowError("timestamp out of range")
    text = f"{date_text(days)} {time_value(time_us)}"
    return TypedText("timestamptz", f"{text}+00") if with_zone else TypedText("timestamp", text)
