"""``to_timestamp`` and ``to_date`` with a format. This module performs no I/O.

PostgreSQL guesses when the input does not match the format. This parser reports an error instead, except that it also
accepts input that ends early, and ignores input after the last pattern.
"""

from __future__ import annotations

import re
from datetime import datetime, timedelta

from dsdbd.sql.catalog.formatting.templates import DAYS, MONTHS, FormatError, Part, parts_of, unsupported

_NUMBERS = {
    "YYYY": ("year", 4),
    "YY": ("year", 2),
    "MM": ("month", 2),
    "DD": ("day", 2),
    "DDD": ("day of year", 3),
    "HH24": ("hour", 2),
    "HH12": ("hour", 2),
    "HH": ("hour", 2),
    "MI": ("minute", 2),
    "SS": ("second", 2),
    "MS": ("microsecond", 3),
    "US": ("microsecond", 6),
    "FF6": ("microsecond", 6),
    "FF3": ("microsecond", 3),
    "TZM": ("zone minute", 2),
}
"""Maps each numeric format pattern to its date/time field and number of digits."""
_NAMES = {
    "MONTH": ("month", MONTHS),
    "MON": ("month", tuple(name[:3] for name in MONTHS)),
    "DAY": ("weekday", DAYS),
    "DY": ("weekday", tuple(name[:3] for name in DAYS)),
    **dict.fromkeys(("AM", "PM"), ("half", ("AM", "PM"))),
    **dict.fromkeys(("A.M.", "P.M."), ("half", ("A.M.", "P.M."))),
}
_DIGITS = re.compile(r"[0-9]{1,9}(?![0-9])")
_ZONE_HOUR = re.compile(r"([+-])([0-9]{2})")
_ZONE = re.compile(r"(?:([+-])([0-9]{2})(?::?([0-9]{2}))?|Z|UTC|GMT)\Z")
_SEPARATOR = re.compile(r"[ -/:-@\[-`{-~]")
_ISO_FORMAT = re.compile(
    r'YYYY-MM-DD(?i:(?: |T|"T")HH(?:24)?:M[IM](?::SS(?:\.(?:S++|F++\d?|MS|US))?)?(?:Z|"Z"|OF|TZ|TZH:TZM)?)'
)
_ISO_TIMESTAMP = re.compile(r"\d{4}-\d\d-\d\d[ T]\d\d:\d\d(?::\d\d(?:\.\d++)?)?(?:Z|[+-]\d\d(?::?\d\d)?)?")
_MAX_OFFSET_HOURS = 15


def parse_timestamp(text: str, template: str) -> str:
    """Return the timestamp in ISO 8601 format, with a UTC offset if the input has one. Raises FormatError."""
    try:
        return _parse(text, template)
    except FormatError:
        # For compatibility, accept an ISO 8601 timestamp with any spelling of its format, such as hh:mm:ss.
        if _ISO_FORMAT.fullmatch(template) and _ISO_TIMESTAMP.fullmatch(text):
            return text
        raise


def _parse(text: str, template: str) -> str:
    parts = parts_of(template)
    for part in parts:
        is_known = part.pattern in _NUMBERS or part.pattern in _NAMES or part.pattern in ("", "TZH", "OF", "TZ")
        if not is_known or part.suffix or part.prefix == "TM":
            raise unsupported(part, "in to_timestamp and to_date; use strptime in the duckdb dialect")
    try:
        return _timestamp(_Reader(text).read(parts))
    except (ValueError, OverflowError) as error:
        raise FormatError(f'"{text[:100]}" does not match the format "{template}": {error}') from None


class _Reader:
    """Reads the date and time fields of one input string. Methods raise ValueError on a mismatch."""

    def __init__(self, text: str) -> None:
        self._rest = text.lstrip(" ")
        self._fields: dict[str, int] = {}

    def read(self, parts: tuple[Part, ...]) -> dict[str, int]:
        """Parse the input according to the format ``parts``, and return the field values by name."""
        for index, part in enumerate(parts):
            following = parts[index + 1] if index + 1 < len(parts) else Part("", "")
            if not self._rest:
                break
            if not part.pattern:
                self._literal(part, following)
                continue
            self._rest = self._rest.lstrip(" ")
            if part.pattern in _NUMBERS:
                self._number(part, following)
            elif part.pattern in _NAMES:
                self._name(part)
            else:
                self._zone(part)
        return self._fields

    def _take(self, pattern: re.Pattern[str], part: Part) -> re.Match[str]:
        found = pattern.match(self._rest)
        if found is None:
            raise ValueError(f'expected "{part.text}" at "{self._rest[:20]}"')
        self._rest = self._rest[found.end() :]
        return found

    def _set(self, field: str, value: int) -> None:
        if self._fields.setdefault(field, value) != value:
            raise ValueError(f"conflicting values for the {field}")

    def _literal(self, part: Part, following: Part) -> None:
        if part.is_quoted or not _SEPARATOR.match(part.text):
            if part.text == " ":
                raise ValueError("spaces in double quotes are not supported")
            self._take(re.compile(re.escape(part.text)), part)
        elif not (following.pattern in ("TZH", "OF", "TZ") and self._rest[0] in "+-"):
            self._take(_SEPARATOR, part)

    def _number(self, part: Part, following: Part) -> None:
        field, width = _NUMBERS[part.pattern]
        # Without a separator, a number has a fixed width.
        is_fixed = not part.prefix and (following.pattern in (*_NUMBERS, "TZH") or following.text.isdigit())
        digits = self._take(re.compile(rf"[0-9]{{{width}}}") if is_fixed else _DIGITS, part)[0]
        value = int(digits)
        if field == "microsecond":
            if len(digits) > width:
                raise ValueError(f'too many digits for "{part.text}"')
            value *= 10 ** (6 - len(digits))
        elif part.pattern == "YY" and len(digits) < 4:
            if len(digits) > width:
                raise ValueError("a year needs two or four digits")
            value += 2000 if value < 70 else 1900
        elif part.pattern in ("HH", "HH12"):
            self._fields["12-hour clock"] = 1
        self._set(field, value)

    def _name(self, part: Part) -> None:
        field, names = _NAMES[part.pattern]
        found = self._take(re.compile("|".join(f"({re.escape(name)})" for name in names), re.IGNORECASE), part)
        self._set(field, found.lastindex or 0)

    def _zone(self, part: Part) -> None:
        sign, hours, *minutes = self._take(_ZONE_HOUR if part.pattern == "TZH" else _ZONE, part).groups("0")
        self._set("zone sign", -1 if sign == "-" else 1)
        self._set("zone hour", int(hours))
        if minutes:
            self._set("zone minute", int(minutes[0]))


def _timestamp(fields: dict[str, int]) -> str:
    """Return the ISO 8601 timestamp for the parsed fields. Raises ValueError."""
    hour = fields.get("hour", 0)
    if "12-hour clock" in fields or "half" in fields:
        if not 1 <= hour <= 12:
            raise ValueError(f"hour {hour} is invalid for the 12-hour clock")
        hour = hour % 12 + 12 * (fields.get("half") == 2)
    year, month, day = (fields.get(name, 1) for name in ("year", "month", "day"))
    minute, second, microsecond = (fields.get(name, 0) for name in ("minute", "second", "microsecond"))
    moment = datetime(year, month, day, hour, minute, second, microsecond)
    if "day of year" in fields:
        moment += timedelta(days=fields["day of year"] - 1)
        if moment.year != fields.get("year") or "month" in fields or "day" in fields:
            raise ValueError("the day of the year is out of range, or is combined with a month or a day")
    # Without a year, PostgreSQL uses 1 BC, which is the year 0 in ISO 8601.
    text = moment.isoformat(" ") if "year" in fields else "0000" + moment.isoformat(" ")[4:]
    if "zone sign" not in fields and "zone minute" not in fields:
        return text
    hours, minutes = fields.get("zone hour", 0), fields.get("zone minute", 0)
    if hours > _MAX_OFFSET_HOURS or minutes >= 60:
        raise ValueError("the UTC offset is out of range")
    return f"{text}{'-' if fields.get('zone sign') == -1 else '+'}{hours:02}:{minutes:02}"
