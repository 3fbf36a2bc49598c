"""Formats durations and times for tables, settings and messages."""

from datetime import UTC, datetime


def duration_text(duration_ns: int) -> str:
    """Format a duration as Go does: ``0s``, ``168h0m0s``, ``1h30m0s``, ``1.5s``, ``10ms``."""
    if duration_ns < 0:
        return "-" + duration_text(-duration_ns)
    for unit, name in ((1, "ns"), (10**3, "µs"), (10**6, "ms")):
        if 0 < duration_ns < 10**9 and duration_ns < unit * 1000:
            return f"{_decimal(duration_ns, unit)}{name}"
    minutes, rest_ns = divmod(duration_ns, 60 * 10**9)
    hours, minutes = divmod(minutes, 60)
    seconds = f"{_decimal(rest_ns, 10**9)}s"
    if hours:
        return f"{hours}h{minutes}m{seconds}"
    return f"{minutes}m{seconds}" if minutes else seconds


def _decimal(value: int, unit: int) -> str:
    whole, rest = divmod(value, unit)
    digits = len(str(unit)) - 1
    fraction = f"{rest:0{digits}d}".rstrip("0") if rest else ""
    return f"{whole}.{fraction}" if fraction else str(whole)


def time_text(time_ns: int) -> str:
    """Format a timestamp as RFC 3339 in UTC, truncated to the second."""
    return datetime.fromtimestamp(time_ns // 10**9, UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
