"""Estimates when a disk will be full. Performs no I/O."""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, NamedTuple

if TYPE_CHECKING:
    from collections.abc import Iterable


class Change(NamedTuple):
    """An expected change in the used space, or in its rate of growth, some days from now."""

    day: float
    size_bytes: float = 0.0
    bytes_per_day: float = 0.0


def steady_growth(bytes_per_day: float, last_day: float) -> list[Change]:
    """Return the changes for growth at a constant rate. ``last_day`` may be infinite."""
    return [Change(0.0, 0.0, bytes_per_day), Change(max(0.0, last_day), 0.0, -bytes_per_day)]


def days_until_full(room_bytes: float, changes: Iterable[Change]) -> float | None:
    """Return the number of days after which the changes have used up the room, or None if they never do."""
    if room_bytes <= 0:
        return 0.0
    day, rate = 0.0, 0
    for change in sorted(changes):
        if rate > 0 and day + room_bytes / rate <= change.day:
            return day + room_bytes / rate
        if math.isinf(change.day):
            break
        room_bytes -= rate * (change.day - day) + change.size_bytes
        day, rate = change.day, rate + round(change.bytes_per_day)  # Integers cancel exactly.
    return None
