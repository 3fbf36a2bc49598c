"""Conversion between nanoseconds since the Unix epoch and InfluxQL or RFC 3339 timestamp strings."""

from __future__ import annotations

import re
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta, timezone, tzinfo
from types import MappingProxyType
from typing import Final

MIN_TIME_NS: Final = -(2**63) + 2
"""The earliest valid timestamp of a point. As in InfluxDB 1.x, the two lower values are reserved as sentinels."""
MAX_TIME_NS: Final = 2**63 - 2
"""The latest valid timestamp of a point, as in InfluxDB 1.x."""

PRECISION_NS: Final[Mapping[str, int]] = MappingProxyType(
    {
        "n": 1,
        "ns": 1,
        "u": 1_000,
        "us": 1_000,
        "µ": 1_000,
        "ms": 1_000_000,
        "s": 1_000_000_000,
        "m": 60_000_000_000,
        "h": 3_600_000_000_000,
    }
)
"""The length in nanoseconds of each unit accepted by the ``precision`` and ``epoch`` request parameters."""

HOUR_NS: Final = 3_600 * 10**9
DAY_NS: Final = 24 * HOUR_NS
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
_TIME = re.compile(
    r"(?P<date>[0-9]{4}-[0-9]{2}-[0-9]{2})"
    r"(?:(?P<separator>[ T])(?P<clock>(?!24)[0-9]{2}:[0-9]{2}:[0-9]{2})"  # newer Python versions accept 24:00:00
    r"(?:\.(?P<fraction>[0-9]{1,9}))?(?P<zone>Z|[+-][0-9]{2}:[0-9]{2})?)?"
)


def looks_like_time(text: str) -> bool:
    """Return True if a string starts with a date, in which case comparisons treat it as a timestamp."""
    return re.match(r"[0-9]{4}-[0-9]{2}-[0-9]{2}", text) is not None


def parse_time(text: str, zone: tzinfo | None = None) -> int:
    """Parse ``YYYY-MM-DD``, ``YYYY-MM-DD HH:MM:SS[.fraction]`` or RFC 3339 into nanoseconds since the epoch.

    The first two formats are interpreted in ``zone`` (UTC if ``None``); RFC 3339 includes an offset. The fraction may
    have up to nine digits. The result may exceed the int64 range, which the caller must check if necessary.

    Raises:
        ValueError: The string has none of these formats, or the date or time does not exist.
    """
    match = _TIME.fullmatch(text)
    if match is None:
        raise ValueError("invalid timestamp string")
    if (match["separator"] == "T") != (match["zone"] is not None):
        raise ValueError("invalid timestamp string")
    try:
        moment = datetime.fromisoformat(f"{match['date']}T{match['clock'] or '00:00:00'}")
    except ValueError:
        raise ValueError("invalid timestamp string") from None
    moment = moment.replace(tzinfo=_zone_of(match["zone"], zone))
    # A date is the start of its day, as in ``midnight``. Go can resolve a skipped midnight to the previous day.
    if match["zone"] is None and zone is not None and (moment.hour or moment.minute or moment.second):
        moment = _as_go_resolves(moment.replace(tzinfo=UTC), zone)
    return _whole_seconds(moment) * 1_000_000_000 + int((match["fraction"] or "").ljust(9, "0"))


def midnight(time_ns: int, zone: tzinfo | None = None, days: int = 0) -> int:
    """Return the start of the day that contains ``time_ns`` in ``zone`` (default UTC), shifted by ``days``.

    If a clock change skips midnight, the result is the first instant after the gap. If midnight occurs twice, the
    result is the first occurrence. Outside the years 1 to 9999, days are computed in UTC.
    """
    try:
        local = (_EPOCH + timedelta(microseconds=time_ns // 1000)).astimezone(zone or UTC)
        day = local.replace(hour=0, minute=0, second=0, microsecond=0, fold=0) + timedelta(days=days)
        return _whole_seconds(day) * 1_000_000_000
    except OverflowError:
        return time_ns // DAY_NS * DAY_NS + days * DAY_NS


def format_rfc3339nano(time_ns: int) -> str:
    """Format a timestamp as RFC 3339 in UTC without trailing zeros in the fraction, like Go's RFC3339Nano."""
    seconds, fraction_ns = divmod(time_ns, 1_000_000_000)
    moment = (_EPOCH + timedelta(seconds=seconds)).strftime("%Y-%m-%dT%H:%M:%S").rjust(19, "0")
    return f"{moment}.{fraction_ns:09d}".rstrip("0").rstrip(".") + "Z" if fraction_ns else f"{moment}Z"


def _zone_of(text: str | None, zone: tzinfo | None) -> tzinfo:
    if text is None:
        return zone if zone is not None else UTC
    if text == "Z":
        return UTC
    hours, minutes = int(text[1:3]), int(text[4:6])
    if hours > 24 or minutes > 59:
        raise ValueError("invalid timestamp string")
    offset = timedelta(hours=hours, minutes=minutes)
    try:
        return timezone(-offset if text[0] == "-" else offset)
    except ValueError:
        raise ValueError("invalid timestamp string") from None


def _as_go_resolves(local: datetime, zone: tzinfo) -> datetime:
    """Convert a wall-clock time in ``zone`` to UTC, resolving ambiguous and skipped times as Go does.

    ``local`` holds the wall-clock time labelled as UTC. The offset in effect at that UTC instant is used if it is also
    in effect at the resulting instant. Otherwise, the offset at the resulting instant is used.
    """
    try:
        offset = local.astimezone(zone).utcoffset() or timedelta()
        there = (local - offset).astimezone(zone).utcoffset() or timedelta()
        return local - (offset if offset == there else there)
    except OverflowError:  # outside the range of datetime
        return local


def _whole_seconds(moment: datetime) -> int:
    """Return the seconds since the epoch, avoiding float rounding and datetime overflow near year 1."""
    naive = moment.replace(tzinfo=None)
    offset = moment.utcoffset()
    seconds = (naive - datetime(1970, 1, 1)) // timedelta(seconds=1)
    return seconds - (0 if offset is None else int(offset.total_seconds()))
