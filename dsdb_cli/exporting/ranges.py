"""Divides the time of a measurement into ranges that one request reads. Pure."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise
from typing import NamedTuple

from dsdb_cli.importing.exports.manifest import Period
from dsdbd.model.timestamps import MAX_TIME_NS, MIN_TIME_NS, PRECISION_NS

_MIN_SHARD_DURATION_NS = PRECISION_NS["h"]
_YEAR_ONE_TO_EPOCH_NS = 719_162 * 24 * PRECISION_NS["h"]
"""Shard groups start at multiples of their duration, counted from 0001-01-01."""
MAX_READS = 200
"""Ranges times measurements of a policy, unless types differ: reading a measurement takes a while even without rows."""


class TimeRange(NamedTuple):
    """Nanoseconds from ``start`` up to, not including, ``stop``."""

    start: int
    stop: int


def divide(groups: Sequence[TimeRange], whole: TimeRange, measurements: int, *, types_differ: bool) -> list[TimeRange]:
    """Ranges that cover every shard group inside ``whole``, for a policy with so many measurements.

    Where the type of a field differs between shards every group is a range of its own: in one group it has one type.
    """
    inside = [TimeRange(max(one.start, whole.start), min(one.stop, whole.stop)) for one in sorted(groups)]
    inside = [one for one in inside if one.start < one.stop]
    together = 1 if types_differ else -(-len(inside) * max(measurements, 1) // MAX_READS)
    return [
        TimeRange(inside[at].start, max(one.stop for one in inside[at : at + together]))
        for at in range(0, len(inside), max(together, 1))
    ]


def periods_of(groups: Sequence[TimeRange], shard_duration_ns: int) -> list[Period]:
    """Return the shard durations with which no new shard group spans a boundary of ``groups``.

    A field has one type per shard group, so an import must not merge groups that were created with an earlier, shorter
    duration. The result is empty if ``shard_duration_ns`` fits every group.
    """
    periods: list[Period] = []
    for group in sorted(groups):
        duration_ns = math.gcd(shard_duration_ns, *(bound + _YEAR_ONE_TO_EPOCH_NS for bound in group))
        if duration_ns < _MIN_SHARD_DURATION_NS:  # For example, at either end of the 64-bit range.
            duration_ns = shard_duration_ns
        if not periods or periods[-1].shard_duration_ns != duration_ns:
            periods.append(Period(group.start if periods else MIN_TIME_NS, duration_ns))
    return periods if any(period.shard_duration_ns != shard_duration_ns for period in periods) else []


def split(whole: TimeRange, periods: Sequence[Period]) -> list[TimeRange]:
    """Split a time range at the start of each period."""
    bounds = [whole.start, *(one.start_ns for one in periods if whole.start < one.start_ns < whole.stop), whole.stop]
    return [TimeRange(start, stop) for start, stop in pairwise(bounds)]


def rounded_up(groups: Sequence[TimeRange]) -> list[TimeRange]:
    """Extend each group by up to a second, without overlap. SHOW SHARD GROUPS truncates its end to whole seconds."""
    ordered = sorted(groups)
    limits = [*(group.start for group in ordered[1:]), MAX_TIME_NS + 1]
    return [
        TimeRange(group.start, min(group.stop + PRECISION_NS["s"], limit))
        for group, limit in zip(ordered, limits, strict=False)
    ]
