"""Parses a time of day, such as ``03:00 Europe/Berlin``, and finds its occurrences. This module performs no I/O."""

from __future__ import annotations

import datetime as dt
import re
from zoneinfo import ZoneInfo

_TIME = re.compile(r"\s*([01]?[0-9]|2[0-3]):([0-5][0-9])(?::00)?(?:\s+(\S+))?\s*")
_DAY_S = 86_400
_DST_MARGIN_S = 7_200


def parse_time_of_day(text: str) -> dt.time:
    """Return a time with its zone, which is None for the host's zone. Raises ValueError."""
    if (found := _TIME.fullmatch(text)) is None:
        raise ValueError('not a time of day; use the 24-hour form, such as "03:00" or "03:00 Europe/Berlin"')
    try:
        zone = ZoneInfo(found[3]) if found[3] else None
    except (KeyError, OSError, ValueError):
        raise ValueError(f'unknown time zone {found[3]}; use the 24-hour form and a name such as "UTC"') from None
    return dt.time(int(found[1]), int(found[2]), tzinfo=zone)


def next_run_s(at: dt.time, interval_s: float, last_s: float) -> float:
    """Return the Unix time of the run that follows one at ``last_s``.

    Runs take place daily at ``at``, and at multiples of a shorter interval after it. A longer interval skips days.
    """
    after_s = last_s + (interval_s - _DAY_S + _DST_MARGIN_S if interval_s > _DAY_S else 0)
    day = dt.datetime.fromtimestamp(after_s, at.tzinfo).date()
    anchors = [dt.datetime.combine(day + dt.timedelta(days), at).timestamp() for days in (-1, 0, 1)]
    previous_s = max(one for one in anchors if one <= after_s)
    following_s = min(one for one in anchors if one > after_s)
    within_s = previous_s + interval_s * ((after_s - previous_s) // interval_s + 1)
    # A day on which the clocks go back has an additional hour, which must not cause a second run.
    return within_s if within_s < min(previous_s + _DAY_S, following_s) else following_s
