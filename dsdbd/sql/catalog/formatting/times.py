"""``to_char`` for columns of timestamps, dates, times and intervals. This module performs no I/O.

Each pattern is computed for the whole column as integers, and only the distinct integers are formatted in Python.
"""

from __future__ import annotations

import functools
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any
from zoneinfo import ZoneInfo

import numpy as np
import pyarrow as pa
import pyarrow.compute as pc

from dsdbd.sql.catalog.formatting.templates import (
    DAYS,
    MONTHS,
    FormatError,
    Part,
    ordinal_suffix,
    parts_of,
    unsupported,
)

if TYPE_CHECKING:
    from collections.abc import Callable

_SECOND_US = 1_000_000
_DAY_S = 86_400
_DAY_US = _DAY_S * _SECOND_US
_EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
_EPOCH_JULIAN_DAY = 2_440_588
_ZONE_RANGE_S = (-719_160 * _DAY_S, 2_932_894 * _DAY_S)
"""The range in which Python supports time zones (the years 1 to 9999), in seconds since 1970."""
_INFINITY_US, _INFINITY_DAYS = 2**63 - 1, 2**31 - 1
_INTERVAL = np.dtype([("months", "<i4"), ("days", "<i4"), ("ns", "<i8")])
_ROMAN = ("I", "II", "III", "IV", "V", "VI", "VII", "VIII", "IX", "X", "XI", "XII")


def _quotient(dividend: Any, divisor: int) -> Any:
    """Divide and truncate toward zero."""
    return (dividend - np.fmod(dividend, divisor)) // divisor


class _Fields:
    """The date and time fields (year, hour and so on) of a column of timestamps or intervals, as int64 arrays.

    ``zones`` lists the distinct pairs of UTC offset in seconds and time zone abbreviation.
    """

    def __init__(self, year: Any, month: Any, day: Any, day_of_year: Any, time_us: Any) -> None:
        self.year, self.month, self.day, self.day_of_year = year, month, day, day_of_year
        self.shown_year = year
        self.seconds = _quotient(time_us, _SECOND_US)
        self.hour = _quotient(self.seconds, 3600)
        self.microsecond = np.fmod(time_us, _SECOND_US)
        self.days: Any = None
        """The date of each timestamp in days since 1970, or None if the column holds intervals."""
        self.zones = [(0, "")]
        self.zone: Any = np.zeros_like(time_us)

    @functools.cached_property
    def iso(self) -> _Fields:
        """The date fields of the Thursday in the same week, which determines the ISO year and week."""
        return _calendar((self.days - (self.days + 3) % 7 + 3) * _DAY_US)


def _calendar(local_us: Any) -> _Fields:
    days = local_us // _DAY_US
    dates = days.astype("M8[D]")
    months, years = dates.astype("M8[M]"), dates.astype("M8[Y]")
    fields = _Fields(
        years.astype(np.int64) + 1970,
        months.astype(np.int64) % 12 + 1,
        (dates - months).astype(np.int64) + 1,
        (dates - years).astype(np.int64) + 1,
        local_us % _DAY_US,
    )
    fields.days = days
    fields.shown_year = np.where(fields.year > 0, fields.year, 1 - fields.year)
    return fields


def _zones_at(times_s: Any, name: str) -> tuple[list[tuple[int, str]], Any]:
    """Return a time zone's distinct (offset, abbreviation) pairs, and the pair index for each timestamp."""
    zone = ZoneInfo(name)
    found: dict[tuple[int, str], int] = {}

    def indexes(seconds: Any) -> Any:
        moments = [(_EPOCH + timedelta(seconds=one)).astimezone(zone) for one in seconds.tolist()]
        pairs = [(round((one.utcoffset() or timedelta()).total_seconds()), one.tzname() or "") for one in moments]
        return np.array([found.setdefault(pair, len(found)) for pair in pairs], np.int64)

    if name != "UTC" and (times_s > _ZONE_RANGE_S[1]).any():
        raise FormatError("to_char supports years after 9999 only in the time zone UTC")
    times_s = np.clip(times_s, *_ZONE_RANGE_S)
    days, day_of = np.unique(times_s // _DAY_S * _DAY_S, return_inverse=True)
    result = indexes(days)[day_of]
    changes = result != indexes(days + _DAY_S - 1)[day_of]
    result[changes] = indexes(times_s[changes])
    return list(found), result


def _fields_of(values: Any) -> tuple[_Fields, Any]:
    """Return the date/time fields of a null-free column, and a mask of its infinite values."""
    kind = values.type
    if pa.types.is_time(kind):
        time_us = values.cast(pa.time64("us"), safe=False).view(pa.int64()).to_numpy()
        zero = np.zeros_like(time_us)
        return _Fields(zero, zero, zero, zero, time_us), zero != 0
    if pa.types.is_interval(kind):
        parts = np.frombuffer(values.buffers()[1], _INTERVAL, len(values), values.offset * _INTERVAL.itemsize)
        months, days = parts["months"].astype(np.int64), parts["days"].astype(np.int64)
        fields = _Fields(_quotient(months, 12), np.fmod(months, 12), days, months * 30 + days, parts["ns"] // 1000)
        return fields, np.zeros(len(values), bool)
    if pa.types.is_date(kind):
        numbers = values.view(pa.int32()).to_numpy().astype(np.int64)
        is_infinite = np.abs(numbers) == _INFINITY_DAYS
        return _calendar(np.where(is_infinite, 0, numbers) * _DAY_US), is_infinite
    numbers = values.view(pa.int64()).to_numpy()
    is_infinite = np.abs(numbers) == _INFINITY_US
    times_us = np.where(is_infinite, 0, numbers)
    times_us = times_us // 1000 if kind.unit == "ns" else times_us * {"s": _SECOND_US, "ms": 1000, "us": 1}[kind.unit]
    if kind.tz is None:
        return _calendar(times_us), is_infinite
    zones, zone = _zones_at(times_us // _SECOND_US, kind.tz)
    fields = _calendar(times_us + np.array([offset for offset, _ in zones])[zone] * _SECOND_US)
    fields.zones, fields.zone = zones, zone
    return fields, is_infinite


def _fraction(digits: int) -> tuple[int, Callable[[_Fields], Any]]:
    return digits, lambda fields: _quotient(fields.microsecond, 10 ** (6 - digits))


def _year(digits: int, *, is_iso: bool) -> tuple[int, Callable[[_Fields], Any]]:
    modulus = 10**digits if digits < 4 else _INFINITY_DAYS
    return digits, lambda fields: np.fmod((fields.iso if is_iso else fields).shown_year, modulus)


_FRACTIONS = {"MS": _fraction(3), "US": _fraction(6)} | {f"FF{digits}": _fraction(digits) for digits in range(1, 7)}
_NUMBERS: dict[str, tuple[int, Callable[[_Fields], Any]]] = {
    **dict.fromkeys(("HH", "HH12"), (2, lambda f: np.where(f.hour % 12 == 0, 12, np.fmod(f.hour, 12)))),
    "HH24": (2, lambda f: f.hour),
    "MI": (2, lambda f: np.fmod(_quotient(f.seconds, 60), 60)),
    "SS": (2, lambda f: np.fmod(f.seconds, 60)),
    **dict.fromkeys(("SSSS", "SSSSS"), (1, lambda f: f.seconds)),
    **_FRACTIONS,
    **{"Y" * digits: _year(digits, is_iso=False) for digits in range(1, 5)},
    "MM": (2, lambda f: f.month),
    "DD": (2, lambda f: f.day),
    "DDD": (3, lambda f: f.day_of_year),
}
"""The numeric ``to_char`` patterns, such as ``DD``, that apply to both timestamps and intervals.

Each entry holds the pattern's width in digits and a function that extracts its value.
"""
_CALENDAR_NUMBERS: dict[str, tuple[int, Callable[[_Fields], Any]]] = {
    **{"I" + "Y" * (digits - 1): _year(digits, is_iso=True) for digits in range(1, 5)},
    "CC": (2, lambda f: np.sign(2 * f.year - 1) * ((f.shown_year + 99) // 100)),
    "D": (1, lambda f: (f.days + 4) % 7 + 1),
    "ID": (1, lambda f: (f.days + 3) % 7 + 1),
    "IDDD": (3, lambda f: (f.iso.day_of_year - 1) // 7 * 7 + (f.days + 3) % 7 + 1),
    "IW": (2, lambda f: (f.iso.day_of_year - 1) // 7 + 1),
    "J": (1, lambda f: f.days + _EPOCH_JULIAN_DAY),
    "Q": (1, lambda f: (f.month + 2) // 3),
    "W": (1, lambda f: (f.day + 6) // 7),
    "WW": (2, lambda f: (f.day_of_year + 6) // 7),
    "Y,YYY": (4, lambda f: f.shown_year),
}
_NAMES: dict[str, tuple[int, tuple[str, ...], Callable[[_Fields], Any]]] = {
    **dict.fromkeys(("AM", "PM"), (0, ("AM", "PM"), lambda f: np.fmod(f.hour, 24) >= 12)),
    **dict.fromkeys(("A.M.", "P.M."), (0, ("A.M.", "P.M."), lambda f: np.fmod(f.hour, 24) >= 12)),
    "FX": (0, ("",), lambda f: f.hour * 0),
}
"""The textual ``to_char`` patterns, such as ``A.M.``, that apply to both timestamps and intervals.

Each entry holds the padded width, the strings that the pattern can print, and a function that returns the index of the
string for a value.
"""
_CALENDAR_NAMES: dict[str, tuple[int, tuple[str, ...], Callable[[_Fields], Any]]] = {
    **dict.fromkeys(("AD", "BC"), (0, ("AD", "BC"), lambda f: f.year <= 0)),
    **dict.fromkeys(("A.D.", "B.C."), (0, ("A.D.", "B.C."), lambda f: f.year <= 0)),
    "DAY": (9, DAYS, lambda f: (f.days + 4) % 7),
    "DY": (0, tuple(name[:3] for name in DAYS), lambda f: (f.days + 4) % 7),
    "MONTH": (9, MONTHS, lambda f: f.month - 1),
    "MON": (0, tuple(name[:3] for name in MONTHS), lambda f: f.month - 1),
    "RM": (4, _ROMAN, lambda f: f.month - 1),
}


def format_times(values: Any, template: str) -> Any:
    """Return ``to_char(value, template)`` for each value of an Arrow array without nulls. Raises FormatError."""
    if not template:
        return pa.nulls(len(values), pa.string())
    fields, is_infinite = _fields_of(values)
    parts = parts_of(template)
    if pa.types.is_date(values.type) and (part := next((one for one in parts if _is_zone(one)), None)):
        raise unsupported(part, "for dates; cast the value to timestamptz")
    texts = [_texts(part, fields) if part.pattern else part.text for part in parts]
    # The first operand turns infinite values into NULL, and ensures one result per row even if the format is only
    # literal text.
    return pc.binary_join_element_wise(pc.if_else(is_infinite, pa.scalar(None, pa.string()), ""), *texts, "")


def _is_zone(part: Part) -> bool:
    return part.pattern in ("OF", "TZ", "TZH", "TZM")


def _texts(part: Part, fields: _Fields) -> Any:
    """Return the output of one ``to_char`` pattern, such as ``YYYY``, for each timestamp or interval in a column."""
    if fields.days is None and part.pattern not in _NUMBERS and part.pattern not in _NAMES:
        raise unsupported(part, "for intervals and times of day")
    if _is_zone(part):
        return pa.array([_zone_text(part, *zone) for zone in fields.zones]).take(fields.zone)
    if named := _NAMES.get(part.pattern) or _CALENDAR_NAMES.get(part.pattern):
        width, names, indexes = named
        is_padded = not part.prefix or (part.prefix, part.pattern) == ("TM", "RM")
        cased = (
            name.upper() if part.text.isupper() else name.lower() if part.text.islower() else name for name in names
        )
        return pa.array([name.ljust(width * is_padded) for name in cased]).take(indexes(fields).astype(np.int64))
    width, numbers = _NUMBERS.get(part.pattern) or _CALENDAR_NUMBERS[part.pattern]
    encoded = pa.array(numbers(fields)).dictionary_encode()
    if part.prefix == "FM" and part.pattern not in _FRACTIONS and part.pattern != "Y,YYY":
        width = 0
    distinct = encoded.dictionary.to_pylist()
    signed = {"YY": fields.year, "YYY": fields.year, "HH": fields.hour, "HH12": fields.hour}.get(part.pattern)
    if fields.days is None and signed is not None and (signed < 0).any():
        raise unsupported(part, "for negative intervals; use YYYY or HH24")
    return pa.array([_number_text(part, number, width) for number in distinct]).take(encoded.indices)


def _number_text(part: Part, number: int, width: int) -> str:
    if number < 0 and part.pattern not in _FRACTIONS and part.pattern not in ("DD", "DDD"):
        width += 1  # the sign does not count as a digit
    text = f"{number:0{width}}"
    if part.pattern == "Y,YYY":
        text = f"{text[:-3]},{text[-3:]}"
    return text + ordinal_suffix(text, part.suffix) if part.suffix in ("TH", "th") else text


def _zone_text(part: Part, offset_s: int, abbreviation: str) -> str:
    if part.pattern == "TZ":
        return abbreviation if part.text.isupper() else abbreviation.lower()
    sign = "-" if offset_s < 0 else "+"
    hours, seconds = divmod(abs(offset_s), 3600)
    if part.pattern == "OF":
        return f"{sign}{hours:0{1 if part.prefix == 'FM' else 2}}" + (f":{seconds // 60:02}" if seconds else "")
    return f"{sign}{hours:02}" if part.pattern == "TZH" else f"{seconds // 60:02}"
