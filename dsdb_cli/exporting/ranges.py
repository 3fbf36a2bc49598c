"""Splits the exported time span into ranges that are each read with one query. This module performs no I/O."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from dsdb_cli.importing.exports.manifest import Period
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, PRECISION_NS

_MIN_SHARD_DURATION_NS = PRECISION_NS["h"]
_YEAR_ONE_TO_EPOCH_NS = 719_162 * 24 * PRECISION_NS["h"]
"""The time from 0001-01-01 to the Unix epoch. Shard group boundaries are aligned to 0001-01-01."""
MAX_READS = 200
"""The target number of reads in the export of a retention policy. A read is one measurement in one time range.

Reading a measurement has a fixed cost even if it returns no rows.
"""


class TimeRange(NamedTuple):
    """A time range in nanoseconds, from ``start`` (inclusive) to ``stop`` (exclusive)."""

    start: int
    stop: int


def query_ranges(groups: Sequence[TimeRange], whole: TimeRange, measurements: int) -> list[TimeRange]:
    """Return time ranges that cover every shard group within ``whole``.

    The more ``measurements`` the retention policy has, the more shard groups are combined into one range.
    """
    inside = [TimeRange(max(one.start, whole.start), min(one.stop, whole.stop)) for one in sorted(groups)]
    inside = [one for one in inside if one.start < one.stop]
    together = -(-len(inside) * max(measurements, 1) // MAX_READS)
    return [
        TimeRange(inside[at].start, max(one.stop for one in inside[at : at + together]))
        for at in range(0, len(inside), max(together, 1))
    ]


def periods_of(groups: Sequence[TimeRange], shard_duration_ns: int) -> list[Period]:
    """Return the shard group durations that an import needs to reproduce the boundaries of ``groups``.

    Each duration applies to a period of time. The result is empty if every group matches ``shard_duration_ns``.
    """
    periods: list[Period] = []
    for group in sorted(groups):
        duration_ns = math.gcd(shard_duration_ns, *(bound + _YEAR_ONE_TO_EPOCH_NS for bound in group))
        # The duration can be too short, for example for a shard group at either end of the 64-bit timestamp range.
        if duration_ns < _MIN_SHARD_DURATION_NS:
            duration_ns = shard_duration_ns
        if not periods or periods[-1].shard_duration_ns != duration_ns:
            periods.append(Period(group.start if periods else MIN_TIME_NS, duration_ns))
    return periods if any(period.shard_duration_ns != shard_duration_ns for period in periods) else []


def split(whole: TimeRange, periods: Sequence[Period]) -> list[TimeRange]:
    """Split an exported time range at each point in time where the shard group duration changes."""
    bounds = [whole.start, *(one.start_ns for one in periods if whole.start < one.start_ns < whole.stop), whole.stop]
    return [TimeRange(start, stop) for start, stop in pairwise(bounds)]


def rounded_up(groups: Sequence[TimeRange]) -> list[TimeRange]:
    """Extend each shard group by up to a second, without overlap, because SHOW SHARD GROUPS truncates end times."""
    ordered = sorted(groups)
    limits = [*(group.start for group in ordered[1:]), MAX_TIME_NS + 1]
    return [
        TimeRange(group.start, min(group.stop + PRECISION_NS["s"], limit))
        for group, limit in zip(ordered, limits, strict=False)
    ]
