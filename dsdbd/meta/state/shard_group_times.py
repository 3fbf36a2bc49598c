"""Computes the durations and boundaries of shard groups, as InfluxDB 1.x does. This module performs no I/O."""

from __future__ import annotations

HOUR_NS = 3_600 * 10**9
DAY_NS = 24 * HOUR_NS
MIN_SHARD_GROUP_DURATION_NS = HOUR_NS
"""The minimum shard group duration. Shorter durations are raised to this value, as in InfluxDB 1.x."""

_YEAR_ONE_TO_EPOCH_NS = 719_162 * DAY_NS  # 0001-01-01 to 1970-01-01, both 00:00 UTC
_FIRST_START_NS = -(2**63)
_LAST_END_NS = 2**63 - 1


def default_shard_group_duration(duration_ns: int) -> int:
    """Return the default shard group duration (7 days, 1 day or 1 hour) for a retention period; 0 is infinite."""
    if duration_ns == 0 or duration_ns >= 180 * DAY_NS:
        return 7 * DAY_NS
    return DAY_NS if duration_ns >= 2 * DAY_NS else HOUR_NS


def effective_shard_group_duration(stated_ns: int, duration_ns: int) -> int:
    """Return the shard group duration to use for ``stated_ns``; 0 derives it from the retention period."""
    if stated_ns == 0:
        return default_shard_group_duration(duration_ns)
    return max(stated_ns, MIN_SHARD_GROUP_DURATION_NS)


def shard_group_bounds(time_ns: int, group_duration_ns: int) -> tuple[int, int]:
    """Return the start and exclusive end of the shard group that covers ``time_ns``.

    Groups are aligned to 0001-01-01 UTC, so 7-day groups start on Mondays. Both bounds are clamped to 64 bits, which
    shortens the first and last possible groups.
    """
    start = time_ns - (time_ns + _YEAR_ONE_TO_EPOCH_NS) % group_duration_ns
    return max(start, _FIRST_START_NS), min(start + group_duration_ns, _LAST_END_NS)
