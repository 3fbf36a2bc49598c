"""Resolves the time zone of a timestamp literal: a UTC offset, an abbreviation or a name."""

from __future__ import annotations

import functools
import re
from datetime import datetime, timedelta
from importlib import resources
from zoneinfo import ZoneInfo, available_timezones

_OFFSET = re.compile(r"(?>([a-z]{3,}+)?)([+-])(\d{1,2}+(?>:\d\d?+){0,2}+|\d{3,4}+)", re.ASCII)
_MAX_OFFSET_HOURS = 15


def literal_offset_s(zone: str, local: datetime) -> int:
    """Return the UTC offset of a local time, given the lowercased time zone from a timestamp literal.

    An abbreviation takes precedence over a zone name, so ``CET`` is +01 even in summer. Raises ValueError or
    OverflowError.
    """
    meaning = _abbreviations().get(zone)
    if meaning is None:
        is_name = zone[0] not in "+-" and zone in _names()
        return zone_offset_s(_names()[zone], local) if is_name else _fixed_offset_s(zone)
    if "/" not in meaning:
        return _fixed_offset_s(meaning)
    if zone == "msk" and local.replace(tzinfo=ZoneInfo(meaning)).tzname() != "MSK":
        raise ValueError(zone)  # PostgreSQL would search the history of the zone for the offset
    return zone_offset_s(meaning, local)


def abbreviation_offset_s(name: str) -> int | None:
    """Return the UTC offset of an abbreviation such as ``CET``, or None if it is unknown or its offset has changed."""
    meaning = _abbreviations().get(name.lower())
    return None if meaning is None or "/" in meaning else _fixed_offset_s(meaning)


def zone_offset_s(name: str, local: datetime) -> int:
    """Return the UTC offset of a local time in a named zone.

    Like PostgreSQL, use the offset before the transition for a skipped time, and the offset after the transition for
    a repeated time. In both cases that is the smaller offset.
    """
    zone = named_zone(name)
    return min(int((zone.utcoffset(local.replace(fold=fold)) or timedelta()).total_seconds()) for fold in (0, 1))


def named_zone(name: str) -> ZoneInfo:
    """Look up a time zone by name, ignoring case.

    Raises ValueError for an unknown name, even if DuckDB would accept it.
    """
    try:
        return ZoneInfo(name)
    except (KeyError, OSError, ValueError):
        if name.lower() not in _names():
            raise ValueError(name) from None
        return ZoneInfo(_names()[name.lower()])


def zone_names() -> list[str]:
    """Return the names of all time zones, sorted."""
    return sorted(name for name in _names().values() if name != "localtime")


def _fixed_offset_s(text: str) -> int:
    """Parse ``+01``, ``-0330``, ``+05:30``, or the POSIX form ``utc+3``, in which positive means west."""
    match = _OFFSET.fullmatch(text)
    if match is None:
        raise ValueError(text)
    prefix, sign, digits = match.groups()
    is_compact = len(digits) > 2 and ":" not in digits
    if prefix and is_compact:
        raise ValueError(text)
    parts = [digits[:-2], digits[-2:]] if is_compact else digits.split(":")
    hours, minutes, seconds = (int(part) for part in (*parts, "0", "0")[:3])
    if hours > _MAX_OFFSET_HOURS or minutes > 59 or seconds > 59:
        raise OverflowError(text)
    size = hours * 3600 + minutes * 60 + seconds
    return -size if (sign == "-") != bool(prefix) else size


@functools.cache
def _abbreviations() -> dict[str, str]:
    lines = resources.files(__package__).joinpath("abbreviations.txt").read_text().splitlines()[1:]
    return {word.lower(): meaning for meaning, *words in map(str.split, lines) for word in words}


@functools.cache
def _names() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}
