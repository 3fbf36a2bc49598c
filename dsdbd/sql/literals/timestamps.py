"""Parses dates, times and timestamps as PostgreSQL 15 does."""

from __future__ import annotations

import re
from datetime import date, datetime, timedelta

import msgspec

from dsdbd.sql.literals.intervals import DAY_US, SECOND_US, clock_microseconds
from dsdbd.sql.literals.zones import literal_offset_s, named_zone, zone_offset_s
from dsdbd.text.scanning import match_token

_EPOCH = datetime(1970, 1, 1)
_EPOCH_JULIAN_DAY = 2_440_588
_CYCLE_YEARS, _CYCLE_DAYS = 400, 146_097
"""The period after which the Gregorian calendar repeats, used to handle dates outside Python's years 1 to 9999."""
_HOUR_US = 3600 * SECOND_US
_MONTH_NAMES = "january february march april may june july august september october november december"
_MONTHS = {word: number for number, name in enumerate(_MONTH_NAMES.split(), 1) for word in (name, name[:3])}
_MONTHS["sept"] = 9
_IGNORED = re.compile(r"at|on|(?:sun|mon|fri)(?:day)?|tue(?:s|sday)?|wed(?:s|nesday)?|thu(?:r|rs|rsday)?|sat(?:urday)?")
_RELATIVE_DAYS = {"yesterday": -1, "today": 0, "tomorrow": 1}
_OTHER_ISO_FORMS = re.compile(
    r"\d{4}-?(?:W\d\d-?\d?|\d\d-?\d\d)(?:[T ]\d\d(?::?\d\d){0,2}(?:[.,]\d++)? ?(?:Z|[+-][\d:]++)?)?", re.ASCII
)
"""Matches ISO 8601 dates and timestamps.

The pattern includes week dates, decimal commas and hours without minutes, which DSDB accepts although PostgreSQL does
not.
"""
_MONTH = "(?:" + "|".join(sorted(_MONTHS, key=len, reverse=True)) + ")"
_FIELD = re.compile(
    rf"""[\s,]*+(?:
        t?+(?P<clock>\d++:\d++(?>:\d++)?+(?>\.\d*+)?+)
        |t(?P<compact>\d{{4}}(?>\d\d(?>\.\d++)?+)?+)
        |(?P<date>(?:\d++|{_MONTH})(?P<separator>[-/.])(?:\d++|{_MONTH})(?P=separator)(?:\d++|{_MONTH}))(?!-)
        |(?P<year>\d{{4}})[-.](?P<ordinal>\d{{3}})(?!-)
        |j(?P<julian>\d++)
        |(?P<number>\d{{6}}\.\d++|\d++)
        |(?P<zone>[+-]\s*+\d[\d:]*+|(?![ap]m\+)[a-z]++[/_+-][a-z\d/_+:-]*+|[a-z]{{3}}\d[a-z]{{3}})
        |(?P<word>[a-z]++)
    )(?![\d./:])[\s,]*+""",
    re.VERBOSE | re.ASCII,
)


class Context(msgspec.Struct, frozen=True):
    """The session settings on which the value of a literal depends.

    Attributes:
        time_zone: The zone of timestamps that do not specify one.
        date_style: The ``DateStyle`` setting, which decides whether ``01/02/2026`` is in January or in February.
        transaction_start_us: The start of the session's transaction block, or 0.

    """

    time_zone: str = "UTC"
    date_style: str = "ISO, MDY"
    transaction_start_us: int = 0


def parse_timestamp(text: str, context: Context, *, with_zone: bool) -> int:
    """Return a finite timestamp in microseconds since 1970. Raises ValueError or OverflowError.

    Args:
        text: The literal.
        context: The settings of the session.
        with_zone: Whether to convert to UTC. Otherwise a zone in the literal is ignored, as in PostgreSQL.

    """
    if text.strip().lower() == "epoch":
        return 0
    fields = _timestamp_fields(text, context)
    local_us = fields.days() * DAY_US + fields.time_us()
    offset_s = fields.offset_s(local_us)
    return local_us - offset_s * SECOND_US if with_zone else local_us


def parse_date(text: str, context: Context) -> int:
    """Return a finite date in days since 1970; a time is ignored. Raises ValueError or OverflowError."""
    if text.strip().lower() == "epoch":
        return 0
    fields = _timestamp_fields(text, context)
    fields.offset_s(fields.time_us())  # rejects an invalid time or zone
    return fields.days()


def parse_time(text: str, context: Context) -> int:
    """Return a time in microseconds since midnight; a date is ignored. Raises ValueError or OverflowError."""
    fields = _Fields(text, context, is_time=True)
    if fields.clock_us is None:
        raise ValueError(text)
    fields.offset_s(fields.days() * DAY_US if fields.parts else 0)  # rejects an invalid date or zone
    return fields.time_us()


def date_text(days: int) -> str:
    """Format a number of days since 1970 as a DuckDB date literal."""
    cycles, rest = divmod(days, _CYCLE_DAYS)
    day = _EPOCH + timedelta(days=rest)
    year = day.year + cycles * _CYCLE_YEARS
    return f"{year:04}-{day:%m-%d}" if year > 0 else f"{1 - year:04}-{day:%m-%d} (BC)"


def _timestamp_fields(text: str, context: Context) -> _Fields:
    try:
        return _Fields(text, context)
    except ValueError:
        text = text.strip().removesuffix(" UTC")
        if not _OTHER_ISO_FORMS.fullmatch(text):
            raise
        return _Fields(datetime.fromisoformat(text).isoformat(), context)


class _Fields:
    """The parsed fields of one date or time literal."""

    def __init__(self, text: str, context: Context, *, is_time: bool = False) -> None:
        self._context = context
        self._is_time = is_time
        self._has_month_name = False
        self._words: dict[str, str] = {}
        """The era (AD or BC), the AM or PM marker, and the time zone."""
        self.parts: dict[str, str] = {}
        """The digits of the year, month and day parsed so far, keyed by ``y``, ``m`` and ``d``."""
        self._days: int | None = None
        """The date in days since 1970, if it was not specified as a year, a month and a day."""
        self.clock_us: int | None = None
        text, start = text.lower(), 0
        while start < len(text):
            field = match_token(_FIELD, text, start)
            if field is None:
                raise ValueError(text)
            self._add(field)
            start = field.end()

    def days(self) -> int:
        """Return the date in days since 1970."""
        is_bc = self._words.get("era") == "bc"
        if self._days is not None and not self.parts and not is_bc:
            return self._days
        if self._days is not None or len(self.parts) < 3:
            raise ValueError("incomplete date")
        year, month, day = (int(self.parts[name]) for name in "ymd")
        if len(self.parts["y"]) <= 2 and not is_bc:
            year += 2000 if year < 70 else 1900
        if year == 0:
            raise OverflowError("there is no year 0")
        return _days_since_epoch(1 - year if is_bc else year, month, day)

    def time_us(self) -> int:
        """Return the time of day, which is at most 24:00:00."""
        time_us = self.clock_us or 0
        if half := self._words.get("half"):
            if time_us >= 13 * _HOUR_US:
                raise OverflowError("hour out of range")
            time_us = time_us % (12 * _HOUR_US) + (12 * _HOUR_US if half == "pm" else 0)
        if time_us > DAY_US:
            raise OverflowError("time out of range")
        return time_us

    def offset_s(self, local_us: int) -> int:
        """Return the UTC offset at a local time."""
        # Offsets are constant before the year 370, and repeat with the calendar after the year 9170.
        cycle_us = _CYCLE_DAYS * DAY_US
        cycles, rest_us = divmod(local_us, cycle_us)
        local = _EPOCH + timedelta(microseconds=min(max(cycles, -4), 18) * cycle_us + rest_us)
        if "zone" in self._words:
            return literal_offset_s(self._words["zone"], local)
        return zone_offset_s(self._context.time_zone, local)

    def _add(self, field: re.Match[str]) -> None:
        if field["clock"]:
            self._set_clock(clock_microseconds(field["clock"]))
        elif field["compact"]:
            self._add_compact_time(field["compact"])
        elif field["date"]:
            if field["date"].islower() and field.string[field.end("date") :][:1].isalpha():
                raise ValueError(field[0])  # PostgreSQL treats the letters as part of the date
            self._add_date(field["date"].split(field["separator"]))
        elif field["ordinal"]:
            if not 1 <= int(field["ordinal"]) <= 366 or not int(field["year"]):
                raise OverflowError(field[0])
            self._set_days(_days_since_epoch(int(field["year"]), 1, 1) + int(field["ordinal"]) - 1)
        elif field["julian"]:
            self._set_days(int(field["julian"]) - _EPOCH_JULIAN_DAY)
        elif field["number"]:
            self._add_number(field["number"], is_before_dash=field.string.startswith("-", field.end("number")))
        elif field["zone"]:
            self._set_word("zone", "".join(field["zone"].split()))
        else:
            self._add_word(field["word"])

    def _add_date(self, parts: list[str]) -> None:
        if self.parts:
            raise ValueError("two dates")
        for part in sorted(parts, key=str.isdigit):
            if part.isdigit():
                self._add_date_part(part)
            else:
                self._add_month_name(part)

    def _add_number(self, digits: str, *, is_before_dash: bool) -> None:
        if self._is_time or self._days is not None or len(self.parts) == 3:
            self._add_compact_time(digits)
        elif is_before_dash:
            raise ValueError(digits)  # PostgreSQL treats the dash as a date separator, not as a sign
        elif len(digits) >= 6 and digits.isdigit() and not self.parts:
            self.parts = {"y": digits[:-4], "m": digits[-4:-2], "d": digits[-2:]}
        elif len(digits) < 6:
            self._add_date_part(digits)
        else:
            raise ValueError(digits)

    def _add_date_part(self, digits: str) -> None:
        """Interpret a number in a date literal as the year, the month or the day.

        The choice depends on the number of digits, the ``DateStyle`` setting and the date parts parsed so far.
        """
        order = self._context.date_style[-3:].lower()
        known = "".join(sorted(self.parts))
        is_year = len(digits) > 2 or order == "ymd"
        if not known:
            name = "y" if is_year else order[0]
        elif known == "m":
            name = "y" if is_year and self._has_month_name else "d"
        elif known == "my" and self._has_month_name and len(digits) > 2 and len(self.parts["y"]) <= 2:
            self.parts["d"], name = self.parts["y"], "y"
        elif known in ("y", "d", "my", "dm") and (len(digits) <= 2 or known == "dm"):
            name = {"y": "m", "d": "m", "my": "d", "dm": "y"}[known]
        else:
            raise ValueError(digits)
        self.parts[name] = digits

    def _add_month_name(self, word: str) -> None:
        if "m" in self.parts:
            if self._has_month_name or "d" in self.parts:
                raise ValueError("two months")
            self.parts["d"] = self.parts["m"]
        self.parts["m"] = str(_MONTHS[word])
        self._has_month_name = True

    def _add_compact_time(self, digits: str) -> None:
        if len(digits.partition(".")[0]) not in (4, 6):
            raise ValueError(digits)
        self._set_clock(clock_microseconds(f"{digits[:2]}:{digits[2:4]}:{digits[4:] or 0}"))

    def _add_word(self, word: str) -> None:
        if word in _MONTHS:
            self._add_month_name(word)
        elif word in ("am", "pm"):
            self._set_word("half", word)
        elif word in ("ad", "bc"):
            self._set_word("era", word)
        elif word == "allballs":
            self._set_clock(0)
            self._set_word("zone", "z")
        elif word == "now" or word in _RELATIVE_DAYS:
            now = datetime.now(named_zone(self._context.time_zone))
            days, time_us = divmod((now.replace(tzinfo=None) - _EPOCH) // timedelta(microseconds=1), DAY_US)
            self._set_days(days + _RELATIVE_DAYS.get(word, 0))
            if word == "now":
                self._set_clock(time_us)
                self._set_word("zone", f"{now:%z}")
        elif not _IGNORED.fullmatch(word):
            self._set_word("zone", word)

    def _set_word(self, name: str, word: str) -> None:
        if name in self._words:
            raise ValueError(word)
        self._words[name] = word

    def _set_clock(self, time_us: int) -> None:
        if self.clock_us is not None:
            raise ValueError("two times")
        self.clock_us = time_us

    def _set_days(self, days: int) -> None:
        if self._days is not None:
            raise ValueError("two dates")
        self._days = days


def _days_since_epoch(year: int, month: int, day: int) -> int:
    """Convert a date to days since 1970. Year 0 means 1 BC. Raises OverflowError."""
    cycles, rest = divmod(year - 1, _CYCLE_YEARS)
    try:
        return cycles * _CYCLE_DAYS + (date(rest + 1, month, day) - _EPOCH.date()).days
    except ValueError as error:
        raise OverflowError(str(error)) from error
