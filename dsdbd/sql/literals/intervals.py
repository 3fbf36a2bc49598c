"""Parses intervals as PostgreSQL 15 does with ``IntervalStyle = postgres``."""

from __future__ import annotations

import re
from typing import NamedTuple

from dsdbd.text.scanning import match_token

SECOND_US = 1_000_000
DAY_US = 86_400 * SECOND_US
_MONTH_DAYS = 30
_MONTHS = {"millennium": 12_000, "century": 1200, "decade": 120, "year": 12}
_MICROSECONDS = {
    "hour": 3600 * SECOND_US,
    "minute": 60 * SECOND_US,
    "second": SECOND_US,
    "millisecond": 1000,
    "microsecond": 1,
}
_SPELLINGS = {
    "millennium": "mil mils millennia millenniums",
    "century": "c cent centuries",
    "decade": "dec decs decades",
    "year": "y yr yrs years",
    "month": "mon mons months",
    "week": "w weeks",
    "day": "d days",
    "hour": "h hr hrs hours",
    "minute": "m min mins minutes",
    "second": "s sec secs seconds",
    "millisecond": "ms msec msecs msecond mseconds milliseconds",
    "microsecond": "us usec usecs usecond useconds microseconds",
}
UNITS = {word: unit for unit, words in _SPELLINGS.items() for word in (unit, *words.split())}
_FIELD = re.compile(
    r"""[\s,@]*+(?:(?P<sign>[+-]?+)\s*+(?:
        (?P<clock>\d++:\d++(?>:\d++)?+(?>\.\d*+)?+)
        |(?P<years>\d++)-(?P<months>\d++)
        |(?P<number>\d++(?>\.\d*+)?+|\.\d++)
    )(?![.:\d+-])\s*+(?>(?P<unit>(?!ago)[a-z]++)?)|(?P<ago>ago))[\s,]*+""",
    re.VERBOSE | re.ASCII,
)
_ISO_NUMBER = r"(-?+(?:\d++(?>\.\d*+)?+|\.\d++))"
_ISO_UNITS = ("year", "month", "week", "day", "hour", "minute", "second")
_ISO_DESIGNATORS = re.compile(
    "P(?>{0}Y)?+(?>{0}M)?+(?>{0}W)?+(?>{0}D)?+(?>T(?>{0}H)?+(?>{0}M)?+(?>{0}S)?+)?+".format(_ISO_NUMBER),  # noqa: UP032
    re.ASCII,
)
_ISO_ALTERNATIVES = (
    re.compile(r"P(?>(\d++)-(\d++)(?>-(\d++))?+)?+(?>T(\d++):(\d++)(?>:(\d++(?>\.\d++)?+))?+)?+", re.ASCII),
    re.compile(r"P(?>(\d{4})(\d\d)(\d\d))?+(?>T(\d\d)(\d\d)(\d\d))?+", re.ASCII),
)


class Interval(NamedTuple):
    """An interval. Months, days and microseconds are separate, because months and days vary in length."""

    months: int = 0
    days: int = 0
    microseconds: int = 0

    def plus(self, other: Interval) -> Interval:
        """Return the sum of two intervals."""
        return Interval(self.months + other.months, self.days + other.days, self.microseconds + other.microseconds)


def parse_interval(text: str) -> Interval:
    """Return the value of an interval literal. Raises ValueError, or OverflowError if it is out of range."""
    found = _parse_iso(text) if text.startswith("P") else _parse_fields(text.lower())
    if max(abs(found.months), abs(found.days)) >= 2**31 or abs(found.microseconds) >= 2**63:
        raise OverflowError(text)
    return found


def _parse_iso(text: str) -> Interval:
    """Parse an ISO 8601 duration, such as ``P1Y2M3DT4H`` or ``P0001-02-03T04:00:00``."""
    match = next(filter(None, (form.fullmatch(text) for form in (_ISO_DESIGNATORS, *_ISO_ALTERNATIVES))), None)
    if match is None or text == "P":
        raise ValueError(text)
    total = Interval()
    units = [unit for unit in _ISO_UNITS if unit != "week" or match.re is _ISO_DESIGNATORS]
    for number, unit in zip(match.groups(), units, strict=True):
        if number:
            value = float(number)
            total = total.plus(_quantity(int(value), value - int(value), unit))
    return total


def _parse_fields(text: str) -> Interval:
    """Parse quantities with units, such as ``1 year -2 days 04:05:06 ago``."""
    fields: list[re.Match[str]] = []
    while not fields or fields[-1].end() < len(text):
        field = match_token(_FIELD, text, fields[-1].end() if fields else 0)
        if field is None:
            raise ValueError(text)
        fields.append(field)
    is_negated = fields[-1]["ago"] is not None
    total = Interval()
    seen: list[str] = []
    # Parse from right to left. A number without a unit is in seconds if it comes last, and in days if it precedes the
    # hours.
    implied = "" if is_negated else "second"
    for field in reversed(fields[:-1] if is_negated else fields):
        value, units = _field_value(field, implied)
        if field["clock"] and total.microseconds:
            raise ValueError(text)  # PostgreSQL would discard the fraction of the days that follow
        total = total.plus(value)
        seen += units
        implied = "day" if "hour" in units else ""
    if not seen or len(seen) != len(set(seen)):
        raise ValueError(text)
    return Interval(*(-part for part in total)) if is_negated else total


def _field_value(field: re.Match[str], implied_unit: str) -> tuple[Interval, list[str]]:
    """Return the value of one field of an interval literal, and the units that the field specifies."""
    sign = -1 if field["sign"] == "-" else 1
    unit = UNITS.get(field["unit"] or implied_unit)
    if field["number"] and unit:
        whole, _, fraction = field["number"].partition(".")
        return _quantity(sign * int(whole or 0), sign * float(f"0.{fraction}"), unit), [unit]
    if field["clock"] and not field["unit"]:
        return Interval(microseconds=sign * clock_microseconds(field["clock"])), list(_MICROSECONDS)
    if field["years"] and not field["unit"] and int(field["months"]) < _MONTHS["year"]:
        return Interval(sign * (int(field["years"]) * _MONTHS["year"] + int(field["months"]))), ["month"]
    raise ValueError(field[0])


def clock_microseconds(text: str) -> int:
    """Convert ``h:m``, ``h:m:s``, ``h:m:s.f`` or ``m:s.f`` to microseconds. Raises OverflowError."""
    whole, point, fraction = text.partition(".")
    parts = [int(part) for part in whole.split(":")]
    hours, minutes, seconds = parts if len(parts) == 3 else (0, *parts) if point else (*parts, 0)
    if minutes > 59 or seconds > 60:
        raise OverflowError(text)
    return (hours * 3600 + minutes * 60 + seconds) * SECOND_US + round(float(f"0.{fraction}") * SECOND_US)


def _quantity(whole: int, fraction: float, unit: str) -> Interval:
    """Return an interval of ``whole + fraction`` units.

    A fraction of a year is rounded to months; other fractions are carried into smaller units.
    """
    if unit in _MONTHS:
        return Interval(whole * _MONTHS[unit] + round(fraction * (_MONTHS[unit] // 12) * 12))
    if unit in _MICROSECONDS:
        return Interval(microseconds=whole * _MICROSECONDS[unit] + _nearest(fraction * _MICROSECONDS[unit]))
    unit_days = {"month": _MONTH_DAYS, "week": 7, "day": 1}[unit]
    days = fraction * unit_days
    rest = Interval(0, int(days), _nearest((days - int(days)) * DAY_US))
    return rest.plus(Interval(months=whole) if unit == "month" else Interval(days=whole * unit_days))


def _nearest(value: float) -> int:
    """Round to the nearest integer, with ties rounded toward zero."""
    return int(value) + round(value - int(value))
